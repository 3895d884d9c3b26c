//! Summarizes a cluster's nodes, and describes its problems in human-readable sentences. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use ottla_admin::nodes::{
    BrokerSummary, ClusterSummary, DiskStatus, NodeCondition, NodeDiagnostics, UnhealthyPartition, UnhealthyPartitions,
};
use ottla_base::phrases::{byte_size, counted};

/// A disk is nearly full when its free space is below both this fraction of its size and this number of bytes.
const FREE_FRACTION_MIN: f64 = 0.05;
const FREE_BYTES_MIN: u64 = 10 << 30;
/// A sentence lists at most this many nodes. Beyond that, it gives their count.
const NODES_NAMED_MAX: usize = 4;
const NO_CONTROLLER: &str = "no_controller";
const CATCHING_UP: &str = "catching_up";
/// This condition is taken from the quorum description, which also covers controller-only nodes.
const VOTER_SILENT: &str = "voter_silent";
const DISK_STALLED: &str = "disk_stalled";
/// The conditions whose details differ from node to node.
const PER_NODE_CONDITIONS: [&str; 6] =
    [DISK_STALLED, "disk_probation", "records_unreadable", "index_damaged", "replica_damaged", "task_panicked"];

/// The health of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterHealthLevel {
    Well,
    /// Clients are served, but something needs attention.
    Degraded,
    /// Some requests fail.
    Impaired,
}

/// One problem in a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterProblem {
    pub grade: ClusterHealthLevel,
    pub subject: ProblemSubject,
    /// None of the texts ends with a period.
    pub sentence: String,
    pub details: Vec<String>,
    /// Some of the affected partitions, each from a different topic.
    pub partitions: Vec<UnhealthyPartition>,
    pub advice: String,
}

/// Where to look for more details.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSubject {
    Partitions,
    Nodes,
    Disks,
}

/// A broker, a controller, or both.
#[derive(Clone, Debug, Serialize)]
pub struct NodeOverview {
    pub id: i32,
    pub standing: NodeServingState,
    /// Why the node is unresponsive or not ready.
    pub why: Option<String>,
    pub address: Option<String>,
    pub is_controller: bool,
    pub is_silent_voter: bool,
    /// `None` for a node that is not a broker.
    pub broker: Option<BrokerSummary>,
    /// The status that the node reported, except for its disks.
    pub facts: Option<NodeDiagnostics>,
    pub disks: Vec<DiskStatus>,
}

/// Whether a node is serving requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeServingState {
    Up,
    NotReady,
    Stopping,
    /// The node does not respond, and is not fenced.
    Silent,
    /// The controller has lost contact with the node, and has moved its partition leadership elsewhere.
    Fenced,
    /// A controller-only node, while the quorum has no leader that could report its state.
    Unknown,
}

/// The inputs from which problems are detected.
pub(super) struct ProblemFinder<'a> {
    pub nodes: &'a [NodeOverview],
    pub survey: &'a ClusterSummary,
    pub has_quorum: bool,
    pub lost_quorum: Option<&'a str>,
}

impl NodeOverview {
    pub(super) fn new(id: i32, standing: NodeServingState) -> NodeOverview {
        let (why, address, is_controller, is_silent_voter, broker, facts, disks) = Default::default();
        NodeOverview { id, standing, why, address, is_controller, is_silent_voter, broker, facts, disks }
    }

    /// The node's state, as shown in tables.
    pub fn state(&self) -> &'static str {
        match self.standing {
            NodeServingState::Up if self.condition(CATCHING_UP).is_some() => "catching up",
            NodeServingState::Up => "up",
            NodeServingState::NotReady => "not ready",
            NodeServingState::Stopping => "stopping",
            NodeServingState::Silent => "unresponsive",
            NodeServingState::Fenced => "down",
            NodeServingState::Unknown => "unknown",
        }
    }

    /// The node's roles, as shown in tables.
    pub fn roles(&self) -> &'static str {
        match (&self.broker, self.is_controller) {
            (Some(_), true) => "broker, controller",
            (Some(_), false) => "broker",
            (None, _) => "controller",
        }
    }

    /// Whether the node seems safe to restart, as shown in tables.
    pub fn restart(&self) -> Option<&'static str> {
        self.facts.as_ref().map(|facts| match facts.seems_safe_to_restart {
            true if facts.restart_notes.is_empty() => "safe",
            true => "causes an outage",
            false if facts.restart_notes.is_empty() => "unknown",
            false => "not now",
        })
    }

    fn details_of(&self, name: &str) -> Vec<String> {
        let found = self.facts.iter().flat_map(|facts| &facts.conditions).filter(|condition| condition.name == name);
        found.map(|condition| format!("node {}: {}", self.id, condition.details)).collect()
    }

    fn condition(&self, name: &str) -> Option<&NodeCondition> {
        self.facts.as_ref()?.conditions.iter().find(|condition| condition.name == name)
    }
}

/// Returns a disk's state, as shown in tables, and its severity.
pub fn disk_state(disk: &DiskStatus) -> (&'static str, ClusterHealthLevel) {
    let is_short =
        |(free, total): (u64, u64)| free < FREE_BYTES_MIN && (free as f64) < total as f64 * FREE_FRACTION_MIN;
    match disk {
        DiskStatus { is_offline: true, .. } => ("offline", ClusterHealthLevel::Degraded),
        DiskStatus { is_full: true, .. } => ("full", ClusterHealthLevel::Impaired),
        _ if disk.free_bytes.zip(disk.total_bytes).is_some_and(is_short) => {
            ("nearly full", ClusterHealthLevel::Degraded)
        }
        _ => ("online", ClusterHealthLevel::Well),
    }
}

impl ClusterProblem {
    fn new(grade: ClusterHealthLevel, subject: ProblemSubject, sentence: String, advice: &str) -> ClusterProblem {
        ClusterProblem { grade, subject, sentence, details: Vec::new(), partitions: Vec::new(), advice: advice.into() }
    }
}

impl ProblemFinder<'_> {
    /// Returns all problems, most severe first. Within one severity, a client-visible symptom comes before its cause.
    pub(super) fn all(&self) -> Vec<ClusterProblem> {
        let mut problems = Vec::from_iter(self.quorum());
        problems.extend(self.partitions().chain(self.disks()).chain(self.absent_nodes()).chain(self.conditions()));
        problems.sort_by_key(|problem| Reverse(problem.grade));
        problems
    }

    fn quorum(&self) -> Option<ClusterProblem> {
        let cut_off: Vec<_> = self.nodes.iter().filter(|node| node.condition(NO_CONTROLLER).is_some()).collect();
        let condition = cut_off.first().and_then(|node| node.condition(NO_CONTROLLER));
        let details = condition.map(|condition| condition.details.as_str()).or(self.lost_quorum)?;
        let (grade, sentence, advice) = if self.has_quorum {
            let sentence = format!("{} cannot reach the active controller", capitalize(named(&cut_off)));
            (ClusterHealthLevel::Degraded, sentence, "Check the network and the controller listener")
        } else {
            let sentence = "The quorum is lost: leaders cannot be elected and topics cannot be changed".into();
            (ClusterHealthLevel::Impaired, sentence, "Start the missing controllers: a majority of voters is required")
        };
        let problem = ClusterProblem::new(grade, ProblemSubject::Nodes, sentence, advice);
        Some(ClusterProblem { details: vec![details.to_owned()], ..problem })
    }

    fn partitions(&self) -> impl Iterator<Item = ClusterProblem> {
        use ClusterHealthLevel::{Degraded, Impaired};
        let ClusterSummary { offline, under_min_isr, under_replicated, .. } = self.survey;
        let kinds = [
            (offline, Impaired, ["is offline", "are offline"]),
            (under_min_isr, Impaired, ["is rejecting writes with acks=all", "are rejecting writes with acks=all"]),
            (under_replicated, Degraded, ["is under-replicated", "are under-replicated"]),
        ];
        kinds.into_iter().filter(|(troubled, ..)| troubled.count > 0).map(|(troubled, grade, verbs)| {
            let subject = counted(troubled.count, "partition");
            let verb = verbs[usize::from(troubled.count > 1)];
            let (cause, advice) = self.cause(troubled);
            let sentence = format!("{subject} {verb} because {cause}");
            let problem = ClusterProblem::new(grade, ProblemSubject::Partitions, sentence, advice);
            ClusterProblem { partitions: troubled.named.clone(), ..problem }
        })
    }

    /// Explains why partitions are missing replicas, and what to do about it.
    fn cause(&self, troubled: &UnhealthyPartitions) -> (String, &'static str) {
        type NodePredicate = fn(&NodeOverview) -> bool;
        let causes: [(NodePredicate, [&str; 2], &str); 7] = [
            (
                |node| node.standing == NodeServingState::Fenced,
                ["is down", "are down"],
                "Start the missing nodes; their replicas will catch up automatically",
            ),
            (
                |node| node.standing == NodeServingState::Stopping,
                ["is stopping", "are stopping"],
                "Do not stop any more nodes until these replicas are back in sync",
            ),
            (
                |node| node.standing == NodeServingState::Silent,
                ["is not responding", "are not responding"],
                "Check the node's log",
            ),
            (
                |node| node.disks.iter().any(|disk| disk.is_offline),
                ["has a failed disk", "have failed disks"],
                "Replace the disk and restart the node",
            ),
            (
                |node| node.condition(DISK_STALLED).is_some(),
                ["has a stalled disk", "have stalled disks"],
                "Check the disk. The replicas will rejoin the ISR when the disk recovers",
            ),
            (
                |node| node.disks.iter().any(|disk| disk.is_full),
                ["has a full disk", "have full disks"],
                "Free some disk space. The replicas will then catch up and rejoin the ISR",
            ),
            (
                |_| true,
                ["has not caught up", "have not caught up"],
                "If this persists, check the disks and the network",
            ),
        ];
        for (applies, verbs, advice) in causes {
            let nodes = self.nodes.iter().filter(|node| troubled.missing.contains_key(&node.id) && applies(node));
            if let nodes @ [_, ..] = &nodes.collect::<Vec<_>>()[..] {
                return (format!("{} {}", named(nodes), verbs[usize::from(nodes.len() > 1)]), advice);
            }
        }
        (
            "no replica is known to have every record".into(),
            "Start the broker that most recently led the affected partitions",
        )
    }

    fn disks(&self) -> impl Iterator<Item = ClusterProblem> {
        let disks = self.nodes.iter().flat_map(|node| node.disks.iter().map(|disk| (node.id, disk)));
        disks.filter(|(_, disk)| disk_state(disk).1 > ClusterHealthLevel::Well).map(|(node, disk)| {
            let make_room = "Reduce the retention of large topics, delete records, or expand the disk";
            let (what, advice) = match disk.free_bytes.unwrap_or(0) {
                _ if disk.is_offline => {
                    ("has failed".into(), "Check the node's log, fix the disk, and restart the node")
                }
                _ if disk.is_full => ("is full and is rejecting writes".into(), make_room),
                free => (format!("is nearly full: {} free", byte_size(free)), make_room),
            };
            let sentence = format!("A disk on node {node} {what}");
            let problem = ClusterProblem::new(disk_state(disk).1, ProblemSubject::Disks, sentence, advice);
            ClusterProblem { details: vec![disk.path.clone()], ..problem }
        })
    }

    fn absent_nodes(&self) -> impl Iterator<Item = ClusterProblem> {
        self.nodes.iter().filter_map(|node| {
            let led = node.broker.as_ref().map_or(0, |broker| broker.led);
            let mut grade = ClusterHealthLevel::Degraded;
            let look = "Check the node's log and network connection";
            let (what, advice) = match node.standing {
                NodeServingState::Fenced => (
                    "is down: the controller has fenced it".into(),
                    "Start the node. If it is permanently lost, reassign its replicas and unregister it",
                ),
                NodeServingState::Stopping => ("is stopping".into(), "Do not stop another node until this one is back"),
                NodeServingState::NotReady => ("is not ready".into(), look),
                NodeServingState::Silent if led > 0 => {
                    grade = ClusterHealthLevel::Impaired;
                    (format!("is not responding but is still the leader of {}", counted(led, "partition")), look)
                }
                NodeServingState::Silent if node.broker.is_some() => ("is not responding".into(), look),
                _ if node.is_silent_voter => (
                    "is not responding, so the quorum can tolerate one fewer failure".into(),
                    "Start the node. With a dynamic quorum, you can instead remove it from the voters. Do not stop \
                     another voter until you have done one or the other",
                ),
                _ => return None,
            };
            let problem = ClusterProblem::new(grade, ProblemSubject::Nodes, format!("Node {} {what}", node.id), advice);
            Some(ClusterProblem { details: Vec::from_iter(node.why.clone()), ..problem })
        })
    }

    /// The remaining health conditions, each reported once with all the nodes that have it.
    fn conditions(&self) -> impl Iterator<Item = ClusterProblem> {
        let mut by_name = BTreeMap::<&str, (&NodeCondition, Vec<&NodeOverview>)>::new();
        for node in self.nodes {
            for condition in node.facts.iter().flat_map(|facts| &facts.conditions) {
                let (_, nodes) = by_name.entry(&condition.name).or_insert((condition, Vec::new()));
                nodes.extend(Some(node).filter(|_| nodes.last().is_none_or(|last| last.id != node.id)));
            }
        }
        by_name.retain(|name, _| ![NO_CONTROLLER, VOTER_SILENT].contains(name));
        by_name.into_iter().map(|(name, (condition, nodes))| {
            let subject = capitalize(named(&nodes));
            let several = usize::from(nodes.len() > 1);
            let sentence = match name {
                CATCHING_UP => format!("{subject} {} catching up", ["is", "are"][several]),
                _ => format!("{subject} {}: {}", ["reports", "report"][several], condition.text),
            };
            let grade = if condition.is_critical { ClusterHealthLevel::Impaired } else { ClusterHealthLevel::Degraded };
            let problem = ClusterProblem::new(grade, ProblemSubject::Nodes, sentence, &condition.solution);
            let details = match PER_NODE_CONDITIONS.contains(&name) {
                true => nodes.iter().flat_map(|node| node.details_of(name)).collect(),
                false => vec![condition.details.clone()],
            };
            ClusterProblem { details, ..problem }
        })
    }
}

/// Formats nodes as, for example, `node 3`, `nodes 1, 2 and 3` or `7 nodes`.
fn named(nodes: &[&NodeOverview]) -> String {
    let ids: Vec<_> = nodes.iter().map(|node| node.id.to_string()).collect();
    match &ids[..] {
        [only] => format!("node {only}"),
        [first @ .., last] if ids.len() <= NODES_NAMED_MAX => format!("nodes {} and {last}", first.join(", ")),
        _ => counted(ids.len(), "node"),
    }
}

fn capitalize(mut text: String) -> String {
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}
