//! Tracks which brokers are down and since when, and which have not caught up since they returned.
//!
//! A new controller has none of this state: it measures time from its own start, and treats every broker as if it had
//! just returned. The metadata log records only that a broker is considered permanently lost. Pure: time is passed as
//! an argument.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::requests::{BalanceGoals, has_replicas};
use ottla_base::ids::BrokerId;
use ottla_image::ClusterImage;
use ottla_image::balancing::{BalancerNote, parse_brokers};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BrokerLiveness {
    Down { since: Instant },
    CatchingUp { since: Instant },
    InSync,
}

/// The availability of the brokers, as observed by one controller.
#[derive(Clone, Default, Debug)]
pub struct LivenessTracker {
    /// Each broker's state, with the broker epoch that it applies to.
    brokers: BTreeMap<BrokerId, (i64, BrokerLiveness)>,
    /// When a broker last joined, left or caught up.
    changed: Option<Instant>,
    /// The brokers that have not rejoined all their ISRs since they started, because some partitions had no leader.
    returning: BTreeSet<BrokerId>,
}

impl LivenessTracker {
    /// Updates the state from a metadata image. Returns true if a broker has caught up as of this image.
    pub fn observe(&mut self, image: &ClusterImage, now: Instant) -> bool {
        let mut brokers = BTreeMap::new();
        let mut has_returned = false;
        for broker in image.brokers.iter() {
            let presence = match (self.brokers.get(&broker.id), image.brokers.is_active(broker.id)) {
                (Some((_, down @ BrokerLiveness::Down { .. })), false) => *down,
                (_, false) => BrokerLiveness::Down { since: now },
                (Some((epoch, up @ (BrokerLiveness::CatchingUp { .. } | BrokerLiveness::InSync))), true)
                    if *epoch == broker.epoch =>
                {
                    *up
                }
                (_, true) => BrokerLiveness::CatchingUp { since: now },
            };
            self.returning.extend(matches!(presence, BrokerLiveness::CatchingUp { .. }).then_some(broker.id));
            brokers.insert(broker.id, (broker.epoch, presence));
        }
        self.returning.retain(|id| image.brokers.is_active(*id));
        if !self.returning.is_empty() {
            let waiting = behind(image, false);
            let behind = behind(image, true);
            for (id, (_, presence)) in brokers.iter_mut().filter(|(id, _)| !behind.contains(id)) {
                if matches!(presence, BrokerLiveness::CatchingUp { .. }) {
                    *presence = BrokerLiveness::InSync;
                    has_returned = true;
                }
                has_returned |= !waiting.contains(id) && self.returning.remove(id);
            }
        }
        if brokers != self.brokers {
            self.brokers = brokers;
            self.changed = Some(now);
        }
        has_returned
    }

    /// Returns the registered brokers that have been down for at least `after`.
    pub fn gone(&self, image: &ClusterImage, after: Duration, now: Instant) -> BTreeSet<BrokerId> {
        let noted: Vec<BrokerId> = parse_brokers(&BalancerNote::Gone.of(image).unwrap_or_default()).collect();
        let is_gone = |id: &BrokerId| match self.brokers.get(id) {
            Some((_, BrokerLiveness::Down { since })) => noted.contains(id) || now.duration_since(*since) >= after,
            _ => false,
        };
        self.brokers.keys().copied().filter(is_gone).collect()
    }

    /// Returns the time since a broker last joined or left.
    pub fn stable_for(&self, now: Instant) -> Duration {
        self.changed.map_or(Duration::ZERO, |changed| now.duration_since(changed))
    }

    /// Returns a message that describes the broker restart that moves have to wait for, if any. Moves do not wait for
    /// the `excused` brokers.
    pub fn restart(&self, image: &ClusterImage, goals: &BalanceGoals, excused: &[BrokerId]) -> Option<String> {
        let is_awaited = |id| !goals.draining.contains(id) && !goals.gone.contains(id) && !excused.contains(id);
        self.brokers.iter().filter(|(id, _)| is_awaited(*id)).find_map(|(id, (_, presence))| match presence {
            BrokerLiveness::Down { .. } if has_replicas(image, *id) => Some(format!(
                "broker {id} is down; if it is permanently lost, drain it to rebuild its replicas on other brokers"
            )),
            BrokerLiveness::CatchingUp { .. } => Some(format!("broker {id} is catching up after startup")),
            BrokerLiveness::Down { .. } | BrokerLiveness::InSync => None,
        })
    }

    /// The brokers that the controller no longer waits for: those that have not caught up within `catch_up_max`, and
    /// those that have reported a full disk since they were fenced or came back. `full` has the time of that report.
    pub fn stalled(
        &self,
        full: impl Fn(BrokerId) -> Option<Instant>,
        catch_up_max: Duration,
        now: Instant,
    ) -> Vec<BrokerId> {
        let is_stalled = |(id, (_, presence)): &(&BrokerId, &(i64, BrokerLiveness))| match *presence {
            BrokerLiveness::CatchingUp { since } => {
                full(**id) > Some(since) || now.duration_since(since) >= catch_up_max
            }
            BrokerLiveness::Down { since } => full(**id) > Some(since),
            BrokerLiveness::InSync => false,
        };
        self.brokers.iter().filter(is_stalled).map(|(id, _)| *id).collect()
    }
}

/// Returns the brokers that have a replica outside its ISR, among the partitions with or without a leader, as selected
/// by `has_leader`. A replica that is being added is ignored, because it was never in the ISR.
fn behind(image: &ClusterImage, has_leader: bool) -> BTreeSet<BrokerId> {
    let mut behind = BTreeSet::new();
    let partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
    for partition in partitions.filter(|it| it.leader.is_some() == has_leader && it.isr.len() < it.replicas.len()) {
        let has_log =
            |id: &BrokerId| image.brokers.by_id(*id).is_some_and(|it| it.has_online(partition.directory(*id)));
        let missing = |id: &BrokerId| !partition.isr.contains(id) && !partition.adding.contains(id);
        behind.extend(partition.replicas.iter().copied().filter(missing).filter(has_log));
    }
    behind
}
