//! Merges the reports of a cluster's nodes into one status, with a one-sentence summary. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use super::problems::{ClusterHealthLevel, ClusterProblem, NodeOverview, NodeServingState, ProblemFinder};
use ottla_admin::nodes::{
    ClusterSummary, DiskStatus, HISTORY_STEP_MS, HistoryPoint, NodeDiagnostics, NodeReport, QuorumDiagnostics,
};
use ottla_base::phrases::counted;

/// A snapshot of a cluster's status.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterStatus {
    pub cluster_id: String,
    pub grade: ClusterHealthLevel,
    /// States that the cluster is healthy, or else its first problem. Has no final period.
    pub sentence: String,
    /// Most severe first.
    pub problems: Vec<ClusterProblem>,
    pub source: StatusSource,
    /// Without the internal topics.
    pub topics: usize,
    pub partitions: usize,
    /// Brokers and controllers, sorted by ID.
    pub nodes: Vec<NodeOverview>,
    pub quorum: Option<QuorumDiagnostics>,
    /// Metrics for the last ten seconds, from the nodes that responded.
    pub now: Option<HistoryPoint>,
    /// Metrics for the last hour, if requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<HistoryPoint>,
}

/// The data on which a status is based.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StatusSource {
    /// Diagnostics from at least one node.
    Facts,
    /// Metadata, DescribeLogDirs and DescribeQuorum: the brokers run Kafka or an earlier Ottla version.
    AdminApi,
    /// Metadata alone: the client lacks Describe on the cluster, or no node responded to any other request.
    Metadata,
}

/// A live broker's response to the status request.
pub(super) enum NodeReply {
    Diagnostics(Box<NodeReport>),
    WithoutDiagnostics,
    NotAllowed,
    Silent(String),
}

/// All the information collected about a cluster.
pub(super) struct ClusterFindings {
    pub cluster_id: String,
    pub source: StatusSource,
    pub replies: BTreeMap<i32, NodeReply>,
    pub survey: ClusterSummary,
    pub disks: BTreeMap<i32, Vec<DiskStatus>>,
    pub quorum: Option<QuorumDiagnostics>,
    /// Why no controller responds, as reported by a broker that does not support diagnostics.
    pub lost_quorum: Option<String>,
}

impl ClusterFindings {
    /// Takes the newest survey and the newest quorum that any node has.
    pub(super) fn of(cluster_id: String, replies: BTreeMap<i32, NodeReply>) -> ClusterFindings {
        let reports = || replies.iter().filter_map(|(node, reply)| Some((*node, reply.report()?)));
        let surveys = reports().map(|(_, report)| &report.cluster);
        let survey = surveys.max_by_key(|survey| survey.metadata_offset).cloned();
        let quorums = reports().filter_map(|(_, report)| report.quorum.as_ref());
        let quorum = quorums.max_by_key(|quorum| (quorum.epoch, quorum.high_watermark)).cloned();
        let disks = reports().map(|(node, report)| (node, report.own.disks.clone())).collect();
        let source = match survey {
            Some(_) => StatusSource::Facts,
            None if replies.values().any(|reply| matches!(reply, NodeReply::WithoutDiagnostics)) => {
                StatusSource::AdminApi
            }
            None => StatusSource::Metadata,
        };
        let survey = survey.unwrap_or_default();
        ClusterFindings { cluster_id, source, replies, survey, disks, quorum, lost_quorum: None }
    }

    pub(super) fn judge(self, with_history: bool) -> ClusterStatus {
        let nodes = self.nodes();
        let history = joined(self.replies.values().filter_map(NodeReply::report));
        let has_quorum = self.quorum.is_some();
        let lost_quorum = self.lost_quorum.as_deref();
        let problems = ProblemFinder { nodes: &nodes, survey: &self.survey, has_quorum, lost_quorum }.all();
        let (grade, sentence) = match problems.first() {
            Some(first) => (first.grade, first.sentence.clone()),
            None => (ClusterHealthLevel::Well, self.healthy_summary(nodes.len())),
        };
        let ClusterFindings { cluster_id, source, quorum, survey: ClusterSummary { topics, partitions, .. }, .. } =
            self;
        let now = history.last().copied();
        let history = if with_history { history } else { Vec::new() };
        ClusterStatus { cluster_id, grade, sentence, problems, source, topics, partitions, nodes, quorum, now, history }
    }

    fn healthy_summary(&self, nodes: usize) -> String {
        let scope =
            if self.source == StatusSource::Metadata { ", based on what you are authorized to see" } else { "" };
        let nodes = if nodes == 1 { "its node is up".into() } else { format!("all {nodes} nodes are up") };
        let partitions = match self.survey.partitions {
            0 => String::new(),
            1 => ", and its partition is in sync".into(),
            count => format!(", and all {} are in sync", counted(count, "partition")),
        };
        format!("The cluster is healthy{scope}: {nodes}{partitions}")
    }

    fn nodes(&self) -> Vec<NodeOverview> {
        let mut nodes = BTreeMap::new();
        for (&id, broker) in &self.survey.brokers {
            let reply = self.replies.get(&id);
            let facts = reply.and_then(NodeReply::report).map(|report| report.own.clone());
            let not_ready = facts.as_ref().and_then(|facts| facts.not_ready.clone());
            let (standing, why) = match reply {
                _ if broker.is_fenced => (NodeServingState::Fenced, None),
                _ if broker.is_stopping => (NodeServingState::Stopping, None),
                Some(NodeReply::Silent(why)) => (NodeServingState::Silent, Some(why.clone())),
                _ if not_ready.is_some() => (NodeServingState::NotReady, not_ready),
                _ => (NodeServingState::Up, None),
            };
            let mut node = NodeOverview::new(id, standing);
            node.is_controller = facts.as_ref().is_some_and(|facts| facts.is_controller);
            node.disks = self.disks.get(&id).cloned().unwrap_or_default();
            node.why = why;
            node.address = broker.address.clone();
            node.broker = Some(broker.clone());
            node.facts = facts.map(|facts| NodeDiagnostics { disks: Vec::new(), ..facts });
            nodes.insert(id, node);
        }
        for voter in self.quorum.iter().flat_map(|quorum| &quorum.members).filter(|member| member.is_voter) {
            // A controller-only node accepts no client requests, so its state comes from the quorum leader.
            let standing = if voter.answers { NodeServingState::Up } else { NodeServingState::Silent };
            let node = nodes.entry(voter.node).or_insert_with(|| NodeOverview::new(voter.node, standing));
            (node.is_controller, node.is_silent_voter) = (true, node.is_silent_voter || !voter.answers);
            node.address = node.address.take().or_else(|| voter.address.clone());
        }
        let reports = self.replies.values().filter_map(NodeReply::report).filter(|_| self.quorum.is_none());
        for &voter in reports.flat_map(|report| &report.voters) {
            nodes.entry(voter).or_insert_with(|| NodeOverview::new(voter, NodeServingState::Unknown)).is_controller =
                true;
        }
        nodes.into_values().collect()
    }
}

impl NodeReply {
    fn report(&self) -> Option<&NodeReport> {
        if let NodeReply::Diagnostics(report) = self { Some(report) } else { None }
    }
}

/// Merges the histories of all nodes. The result ends before any point that a node is still about to record.
fn joined<'a>(reports: impl Iterator<Item = &'a NodeReport> + Clone) -> Vec<HistoryPoint> {
    let ends = reports.clone().filter_map(|report| Some(report.history.last()?.at_ms));
    let newest_ms = ends.clone().max().unwrap_or(0);
    let end_ms = ends.filter(|end_ms| *end_ms >= newest_ms.saturating_sub(2 * HISTORY_STEP_MS)).min().unwrap_or(0);
    let mut points = BTreeMap::new();
    for point in reports.flat_map(|report| &report.history).filter(|point| point.at_ms <= end_ms) {
        points.entry(point.at_ms).or_insert(HistoryPoint { at_ms: point.at_ms, ..HistoryPoint::default() }).join(point);
    }
    points.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::nodes::{BrokerSummary, NodeCondition, QuorumMemberStatus};

    /// Brokers 1 to 3 and the controller 9. Each broker reports what `change` makes of a cluster that is well.
    fn status(silent: &[i32], change: impl Fn(i32, &mut NodeReport)) -> ClusterStatus {
        let reply = |node| {
            let broker = BrokerSummary { led: 2, hosted: 6, ..BrokerSummary::default() };
            let brokers = (1..=3).map(|id| (id, broker.clone())).collect();
            let voter = QuorumMemberStatus { node: 9, is_voter: true, answers: true, ..QuorumMemberStatus::default() };
            let mut report = NodeReport {
                cluster: ClusterSummary { brokers, topics: 1, partitions: 6, ..ClusterSummary::default() },
                quorum: Some(QuorumDiagnostics { leader: 9, members: vec![voter], ..QuorumDiagnostics::default() }),
                ..NodeReport::default()
            };
            change(node, &mut report);
            if silent.contains(&node) {
                NodeReply::Silent("refused".into())
            } else {
                NodeReply::Diagnostics(report.into())
            }
        };
        ClusterFindings::of("id".into(), (1..=3).map(|node| (node, reply(node))).collect()).judge(true)
    }

    fn check(silent: &[i32], change: impl Fn(i32, &mut NodeReport), grade: ClusterHealthLevel, sentence: &str) {
        let status = status(silent, change);
        assert_eq!((status.grade, status.sentence.as_str()), (grade, sentence));
    }

    fn fence(report: &mut NodeReport) {
        report.cluster.brokers.get_mut(&3).unwrap().is_fenced = true;
        (0..6).for_each(|_| report.cluster.under_replicated.note(("t", 0), [3], String::new));
    }

    fn lose_controller(report: &mut NodeReport) {
        report.quorum = None;
        report.own.conditions.push(NodeCondition { name: "no_controller".into(), ..NodeCondition::default() });
    }

    #[test]
    fn the_sentence_names_the_gravest_problem_and_its_cause() {
        use ClusterHealthLevel::*;
        check(&[], |_, _| {}, Well, "The cluster is healthy: all 4 nodes are up, and all 6 partitions are in sync");
        check(&[2], |_, _| {}, Impaired, "Node 2 is not responding but is still the leader of 2 partitions");
        check(&[3], |_, report| fence(report), Degraded, "6 partitions are under-replicated because node 3 is down");
        let offline = |_, report: &mut NodeReport| {
            fence(report);
            report.cluster.offline.note(("t", 0), [3], String::new);
        };
        check(&[3], offline, Impaired, "1 partition is offline because node 3 is down");
        let lost = "The quorum is lost: leaders cannot be elected and topics cannot be changed";
        check(&[2, 3], |_, report| lose_controller(report), Impaired, lost);
        let cut_off = |node, report: &mut NodeReport| {
            if node == 1 {
                lose_controller(report)
            }
        };
        check(&[], cut_off, Degraded, "Node 1 cannot reach the active controller");
        let full = |node, report: &mut NodeReport| {
            report.own.disks.push(DiskStatus { is_full: node == 2, ..DiskStatus::default() });
        };
        check(&[], full, Impaired, "A disk on node 2 is full and is rejecting writes");
        let voter = |_, report: &mut NodeReport| report.quorum.as_mut().unwrap().members[0].answers = false;
        check(&[], voter, Degraded, "Node 9 is not responding, so the quorum can tolerate one fewer failure");
    }

    #[test]
    fn a_controller_stays_in_the_list_when_the_quorum_is_lost() {
        let lost = status(&[], |_, report| {
            lose_controller(report);
            report.voters = vec![9];
        });
        assert_eq!(lost.nodes.last().map(|it| (it.id, it.roles(), it.state())), Some((9, "controller", "unknown")));
    }

    #[test]
    fn a_node_with_older_metadata_does_not_decide() {
        let stale = |node, report: &mut NodeReport| match node {
            1 => fence(report),
            _ => report.cluster.metadata_offset = 1,
        };
        assert_eq!(status(&[], stale).grade, ClusterHealthLevel::Well);
    }

    #[test]
    fn histories_add_up_to_the_last_point_that_all_have() {
        let history = |node, report: &mut NodeReport| {
            let point = |step: i64| HistoryPoint { at_ms: step * 10_000, bytes_in: 1.0, ..HistoryPoint::default() };
            report.history = [1..4, 2..5, 0..0][node as usize - 1].clone().map(point).collect();
        };
        let points = status(&[], history).history;
        assert!(points.iter().map(|it| (it.at_ms, it.bytes_in)).eq([(10_000, 1.0), (20_000, 2.0), (30_000, 2.0)]));
    }
}
