//! Evaluates this node's health from the leader's description of the quorum. Pure.
//!
//! Invariant: times are compared on the leader's clock only.

use crate::health::finding::HealthFinding;
use ottla_admin::nodes::{QuorumDiagnostics, QuorumMemberStatus};
use ottla_base::ids::{BrokerId, KafkaUuid, Offset, WallMillis};
use ottla_metadata::{ClusterImage, QuorumReplica, QuorumState};
use ottla_metrics::Condition;

/// A broker outside the quorum fetches metadata at least this often.
pub const PULL_INTERVAL_MS: i64 = 1000;

/// This node's identity in the quorum.
#[derive(Clone, Copy)]
pub struct OwnIdentity {
    pub node: BrokerId,
    /// `None` if this node is not a controller.
    pub directory: Option<KafkaUuid>,
}

/// A description of the quorum, and the thresholds that a healthy voter must meet.
#[derive(Clone)]
pub struct QuorumView {
    pub state: QuorumState,
    /// A voter counts as responsive if the leader has heard from it since this time.
    pub contact_cutoff_ms: WallMillis,
    /// A node outside the quorum counts as responsive if it has fetched metadata since this time.
    pub pull_cutoff_ms: WallMillis,
    /// A voter is lagging if its log ends before this offset, which is the high watermark of an earlier description.
    pub committed: Offset,
}

/// The voters that are unresponsive or lagging.
#[derive(Default)]
pub struct UnhealthyVoters {
    pub silent: Vec<BrokerId>,
    pub lagging: Vec<BrokerId>,
}

impl OwnIdentity {
    fn is(self, voter: &QuorumReplica) -> bool {
        // Static voters, which come from the configuration, have no directory id on either side.
        voter.id == self.node && self.directory == Some(voter.directory)
    }
}

impl QuorumView {
    /// Creates a view in which a voter may go `silence_ms` without responding.
    pub fn new(state: QuorumState, silence_ms: i64, committed: Offset) -> QuorumView {
        let view = QuorumView { state, contact_cutoff_ms: 0, pull_cutoff_ms: 0, committed };
        let contact_cutoff_ms = view.now_ms().saturating_sub(silence_ms).max(0);
        QuorumView { contact_cutoff_ms, pull_cutoff_ms: contact_cutoff_ms - PULL_INTERVAL_MS, ..view }
    }

    /// The time at which the leader described the quorum. The leader's own fetch time is always current.
    pub fn now_ms(&self) -> WallMillis {
        self.state.voters.iter().map(|voter| voter.fetched_ms).max().unwrap_or(0)
    }

    /// True if a majority of voters responds to the leader. Without a majority, the leader cannot commit anything.
    pub fn has_majority(&self) -> bool {
        self.state.voters.iter().filter(|voter| self.is_responsive(voter)).count() >= self.majority()
    }

    /// True if every voter is responding.
    pub fn is_complete(&self) -> bool {
        self.state.voters.iter().all(|voter| self.is_responsive(voter))
    }

    /// The voters and the observers, for the overview.
    pub fn diagnostics(&self) -> QuorumDiagnostics {
        let QuorumState { leader, leader_epoch, high_watermark, voters, observers, nodes } = &self.state;
        let member = |replica: &QuorumReplica, is_voter: bool| {
            let endpoint = nodes.iter().find(|(id, _)| *id == replica.id).and_then(|(_, endpoints)| endpoints.first());
            QuorumMemberStatus {
                node: replica.id.0,
                is_voter,
                address: endpoint.map(|endpoint| endpoint.address.to_string()),
                answers: if is_voter { self.is_responsive(replica) } else { replica.fetched_ms >= self.pull_cutoff_ms },
                heard_ms: (replica.fetched_ms >= 0).then(|| self.now_ms().saturating_sub(replica.fetched_ms).max(0)),
                behind: (replica.log_end >= 0).then(|| high_watermark.saturating_sub(replica.log_end).max(0)),
            }
        };
        let members = voters.iter().map(|one| member(one, true)).chain(observers.iter().map(|one| member(one, false)));
        let members = members.collect();
        QuorumDiagnostics { leader: leader.0, epoch: *leader_epoch, high_watermark: *high_watermark, members }
    }

    /// The health conditions that concern the voters.
    pub fn findings(&self, me: OwnIdentity) -> Vec<HealthFinding> {
        let mut found = Vec::new();
        if me.directory.is_some() && self.own_voter(me).is_none() {
            let details = match self.state.voters.iter().find(|voter| voter.id == me.node) {
                Some(old) if old.directory.is_zero() => {
                    "controller.quorum.voters is not set, but the quorum lists this controller as a static voter. \
                     Restore that setting, or convert the quorum by upgrading kraft.version to 1"
                        .to_owned()
                }
                Some(old) => {
                    format!(
                        "this controller's disk was replaced, but the quorum still lists its old voter entry, {}. \
                         Remove that voter, then add this controller again",
                        named(old)
                    )
                }
                None => "add this controller to the quorum so that it can vote".to_owned(),
            };
            found.push(HealthFinding { condition: &Condition::OBSERVER, details });
        }
        let count = self.state.voters.len();
        for voter in &self.state.voters {
            if !self.is_responsive(voter) {
                let details = format!(
                    "{} (one of {count} voters) is not responding to controller {}",
                    named(voter),
                    self.state.leader
                );
                found.push(HealthFinding { condition: &Condition::VOTER_SILENT, details });
            } else if self.lags(voter) {
                let behind = self.state.high_watermark.saturating_sub(voter.log_end.max(0));
                let details = format!("{} is {behind} metadata entries behind", named(voter));
                found.push(HealthFinding { condition: &Condition::VOTER_LAGS, details });
            }
        }
        found
    }

    /// The voters that [`QuorumView::findings`] reports as silent or lagging.
    pub fn unhealthy_voters(&self) -> UnhealthyVoters {
        let unhealthy = || self.state.voters.iter().filter(|voter| !self.counts(voter));
        UnhealthyVoters {
            silent: unhealthy().filter(|voter| !self.is_responsive(voter)).map(|voter| voter.id).collect(),
            lagging: unhealthy().filter(|voter| self.is_responsive(voter)).map(|voter| voter.id).collect(),
        }
    }

    /// Why this node's voter has not caught up. A controller that is not a voter, never was one and does not join
    /// automatically has nothing to wait for.
    pub fn voter_behind(&self, me: OwnIdentity, joins: bool) -> Option<&'static str> {
        me.directory?;
        match self.own_voter(me) {
            Some(own) => (!self.counts(own)).then_some("this controller has not caught up with the metadata log"),
            None => (joins || self.has_voter(me.node)).then_some("this controller is not a voter yet"),
        }
    }

    /// True if a voter has this node id, regardless of its directory id.
    pub fn has_voter(&self, node: BrokerId) -> bool {
        self.state.voters.iter().any(|voter| voter.id == node)
    }

    /// True if this is the only node in the cluster.
    pub fn is_alone(&self, me: OwnIdentity, image: &ClusterImage) -> bool {
        self.state.voters.iter().all(|voter| me.is(voter)) && image.brokers.iter().all(|broker| broker.id == me.node)
    }

    /// The reasons not to stop this node that follow from the quorum's state.
    pub fn stop_blockers(&self, me: OwnIdentity, image: &ClusterImage) -> Vec<String> {
        if self.is_alone(me, image) {
            return Vec::new();
        }
        let mut stop_blockers = Vec::new();
        // A node that is shutting down keeps responding until it exits.
        let stays = |id: BrokerId| image.brokers.by_id(id).is_none() || image.brokers.is_active(id);
        let others = self.state.voters.iter().filter(|voter| !me.is(voter));
        let left = others.filter(|voter| self.counts(voter) && stays(voter.id)).count();
        let all = self.state.voters.len();
        let needed = self.majority();
        if left < needed {
            stop_blockers
                .push(format!("the quorum would be lost: it needs {needed} of {all} voters, and {left} would remain"));
        }
        // An unavailable broker stays in every ISR until it is fenced.
        let unfenced = image.brokers.iter().filter(|broker| !broker.fenced && broker.id != me.node);
        for broker in unfenced.filter(|broker| self.is_gone(broker.id)) {
            stop_blockers.push(format!("broker {} is not responding and is not fenced yet", broker.id));
        }
        stop_blockers
    }

    /// True if the leader has not heard from `node` recently, either as a voter or as an observer.
    fn is_gone(&self, node: BrokerId) -> bool {
        let voters = self.state.voters.iter().map(|voter| (voter.id, self.is_responsive(voter)));
        let observers = self.state.observers.iter().map(|one| (one.id, one.fetched_ms >= self.pull_cutoff_ms));
        !voters.chain(observers).any(|(id, is_heard)| id == node && is_heard)
    }

    fn own_voter(&self, me: OwnIdentity) -> Option<&QuorumReplica> {
        self.state.voters.iter().find(|voter| me.is(voter))
    }

    fn majority(&self) -> usize {
        self.state.voters.len() / 2 + 1
    }

    fn is_responsive(&self, voter: &QuorumReplica) -> bool {
        voter.fetched_ms >= self.contact_cutoff_ms
    }

    fn lags(&self, voter: &QuorumReplica) -> bool {
        voter.log_end < self.committed.min(self.state.high_watermark)
    }

    fn counts(&self, voter: &QuorumReplica) -> bool {
        self.is_responsive(voter) && !self.lags(voter)
    }
}

/// Formats a voter with the ids that `remove-controller` requires.
fn named(voter: &QuorumReplica) -> String {
    match voter.directory.is_zero() {
        true => format!("voter {}", voter.id),
        false => format!("voter {} with directory {}", voter.id, voter.directory),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::{Broker, MetadataRecord};

    const NOW_MS: i64 = 100_000;
    const ME: OwnIdentity = OwnIdentity { node: BrokerId(1), directory: Some(KafkaUuid(101)) };

    /// Voters 1, 2 and so on, each with how long it is silent and where its log ends; 10 entries are committed.
    fn view(voters: &[(i64, Offset)]) -> QuorumView {
        let voter = |(id, (silent_ms, log_end)): (i32, &(i64, Offset))| QuorumReplica {
            id: BrokerId(id),
            directory: KafkaUuid(100 + id as u128),
            log_end: *log_end,
            fetched_ms: NOW_MS - silent_ms,
            caught_up_ms: -1,
        };
        let voters = (1..).zip(voters).map(voter).collect();
        let observers = Vec::new();
        let nodes = Vec::new();
        let state = QuorumState { leader: BrokerId(1), leader_epoch: 1, high_watermark: 10, voters, observers, nodes };
        QuorumView::new(state, 2000, 10)
    }

    fn with_broker(id: i32) -> ClusterImage {
        ClusterImage::default().replay(&[MetadataRecord::RegisterBroker(Broker { fenced: false, ..Broker::plain(id) })])
    }

    #[test]
    fn a_voter_may_stop_if_most_voters_stay_and_have_everything() {
        let may_stop = |voters: &[(i64, Offset)]| view(voters).stop_blockers(ME, &with_broker(1)).is_empty();
        let good = (0, 10);
        let silent = (2001, 10);
        let behind = (0, 9);
        assert!(may_stop(&[good]) && may_stop(&[good; 3]) && may_stop(&[good, good, good, good, silent]));
        assert!(may_stop(&[behind, good, good]), "nothing depends on this one");
        assert!(!may_stop(&[good; 2]) && !may_stop(&[good, good, silent]) && !may_stop(&[good, good, behind]));
        assert!(!view(&[good]).stop_blockers(ME, &with_broker(2)).is_empty(), "broker 2 needs its controller");
        let unfenced = view(&[good, good, good, good, silent]).stop_blockers(ME, &with_broker(5));
        assert_eq!(unfenced, ["broker 5 is not responding and is not fenced yet"]);
        assert_eq!(view(&[good; 3]).stop_blockers(ME, &with_broker(4)).len(), 1, "the leader has never heard of it");
        let leaving = Broker { shutting_down: Some(5), ..Broker::plain(3) };
        let image = ClusterImage::default().replay(&[MetadataRecord::RegisterBroker(leaving)]);
        assert_eq!(view(&[good; 3]).stop_blockers(ME, &image).len(), 1, "voter 3 is about to end");
    }

    #[test]
    fn silent_and_lagging_voters_and_a_replaced_disk_are_found() {
        let conditions =
            |view: &QuorumView, me| view.findings(me).iter().map(|one| one.condition.name).collect::<Vec<_>>();
        let seen = view(&[(5000, 10), (0, 10), (0, 3)]);
        assert_eq!(conditions(&seen, ME), ["voter_silent", "voter_lags"]);
        assert_eq!(seen.unhealthy_voters().silent, [BrokerId(1)]);
        assert_eq!(seen.unhealthy_voters().lagging, [BrokerId(3)]);
        assert!(seen.findings(ME)[1].details.ends_with("is 7 metadata entries behind"));
        let replaced = OwnIdentity { directory: Some(KafkaUuid(999)), ..ME };
        assert_eq!(conditions(&seen, replaced)[0], "only_observer");
        assert!(seen.voter_behind(replaced, false).is_some() && seen.voter_behind(ME, false).is_some());
        let mut of_static_quorum = seen.clone();
        of_static_quorum.state.voters.iter_mut().for_each(|voter| voter.directory = KafkaUuid(0));
        assert!(seen.findings(replaced)[0].details.contains("disk was replaced"));
        assert!(of_static_quorum.findings(ME)[0].details.starts_with("controller.quorum.voters is not set"));
        let new = OwnIdentity { node: BrokerId(4), ..replaced };
        assert!(seen.voter_behind(new, false).is_none() && seen.voter_behind(new, true).is_some());
        assert!(seen.has_majority() && !view(&[(0, 10), (5000, 10), (5000, 10)]).has_majority());
    }
}
