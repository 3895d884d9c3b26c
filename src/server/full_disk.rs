//! A broker with a full disk asks the controller to fence it (`WantFence` of BrokerHeartbeat), so that other replicas
//! lead its partitions until there is free space.
//!
//! Kafka's broker takes the directory offline and needs a restart. Here the broker is unfenced as soon as it has free
//! space, catches up and rejoins the ISRs. If some partition has no other replica that could lead, the broker stays
//! unfenced: it refuses records and serves consumers.

use std::time::Duration;

use tokio::time::Instant;

use ottla_base::ids::BrokerId;
use ottla_metadata::{ClusterImage, PartitionRegistration};

/// How long a disk has to be full, or no longer full, before the broker asks to be fenced or unfenced. Retention often
/// frees space sooner.
const DELAY: Duration = Duration::from_secs(5);

/// Decides whether this broker asks to be fenced.
#[derive(Default)]
pub(super) struct FullDiskFencing {
    is_fenced: bool,
    /// Since when the opposite should hold.
    opposite_since: Option<Instant>,
}

impl FullDiskFencing {
    /// True if `me` asks to be fenced now.
    pub(super) fn wants_fence(&mut self, now: Instant, is_full: bool, image: &ClusterImage, me: BrokerId) -> bool {
        let should = is_full && has_other_leaders(image, me);
        // A broker without which some partition has no leader is unfenced at once.
        let is_needed = self.is_fenced && is_full && !should;
        if should == self.is_fenced {
            self.opposite_since = None;
        } else if now - *self.opposite_since.get_or_insert(now) >= DELAY || is_needed {
            (self.is_fenced, self.opposite_since) = (should, None);
            match should {
                true => tracing::warn!(
                    "the disk is full; asking the controller to fence this broker so that leadership moves to other \
                     brokers"
                ),
                false => tracing::info!(is_needed, "asking the controller to unfence this broker"),
            }
        }
        self.is_fenced
    }
}

/// True if every partition that `me` leads, or could lead, has another live replica that may lead.
fn has_other_leaders(image: &ClusterImage, me: BrokerId) -> bool {
    let is_alive = |id: &BrokerId| *id != me && image.brokers.is_active(*id);
    let needs_me = |partition: &PartitionRegistration| match partition.leader {
        Some(leader) => leader == me && !partition.isr.iter().any(is_alive),
        None => {
            let mut eligible = partition.isr.iter().chain(&partition.elr);
            eligible.clone().any(|id| *id == me) && !eligible.any(is_alive)
        }
    };
    let mut partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
    image.brokers.iter().any(|broker| is_alive(&broker.id)) && !partitions.any(needs_me)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{Broker, MetadataRecord};

    const ME: BrokerId = BrokerId(1);

    fn broker(id: i32, fenced: bool) -> MetadataRecord {
        MetadataRecord::RegisterBroker(Broker { fenced, ..Broker::plain(id) })
    }

    /// A cluster of three brokers, the third fenced, with partitions of a leader and an ISR (or ELR without a leader).
    fn cluster(partitions: &[(Option<i32>, &[i32])]) -> ClusterImage {
        let mut records = vec![broker(1, false), broker(2, false), broker(3, true)];
        records.push(MetadataRecord::Topic { id: KafkaUuid(7), name: "orders".into() });
        for (index, (leader, in_sync)) in (0..).zip(partitions) {
            let ids: Vec<BrokerId> = in_sync.iter().copied().map(BrokerId).collect();
            let (isr, elr) = if leader.is_some() { (ids, Vec::new()) } else { (Vec::new(), ids) };
            let registration = PartitionRegistration {
                replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
                isr,
                elr,
                leader: leader.map(BrokerId),
                ..PartitionRegistration::default()
            };
            records.push(MetadataRecord::Partition { topic: KafkaUuid(7), index, registration });
        }
        ClusterImage::default().replay(&records)
    }

    #[test]
    fn every_partition_needs_another_leader() {
        assert!(has_other_leaders(&cluster(&[]), ME));
        assert!(has_other_leaders(&cluster(&[(Some(1), &[1, 2]), (Some(2), &[2])]), ME));
        assert!(!has_other_leaders(&cluster(&[(Some(1), &[1, 2]), (Some(1), &[1, 3])]), ME), "3 is fenced");
        assert!(!has_other_leaders(&cluster(&[(None, &[1])]), ME));
        assert!(has_other_leaders(&cluster(&[(None, &[1, 2])]), ME));
        let alone = ClusterImage::default().replay(&[broker(1, false)]);
        assert!(!has_other_leaders(&alone, ME));
        let last = ClusterImage::default().replay(&[broker(1, false), broker(2, true)]);
        assert!(!has_other_leaders(&last, ME));
    }

    #[tokio::test(start_paused = true)]
    async fn fencing_and_unfencing_are_delayed() {
        let spared = cluster(&[(Some(1), &[1, 2])]);
        let mut fencing = FullDiskFencing::default();
        let began = Env::real().now();
        assert!(!fencing.wants_fence(began, true, &spared, ME));
        assert!(!fencing.wants_fence(began + DELAY / 2, false, &spared, ME), "retention made room");
        assert!(!fencing.wants_fence(began + DELAY, true, &spared, ME));
        assert!(fencing.wants_fence(began + DELAY * 2, true, &spared, ME));
        assert!(fencing.wants_fence(began + DELAY * 2, false, &spared, ME));
        assert!(!fencing.wants_fence(began + DELAY * 3, false, &spared, ME));
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_without_another_leader_is_unfenced_at_once() {
        let mut fencing = FullDiskFencing { is_fenced: true, opposite_since: None };
        assert!(!fencing.wants_fence(Env::real().now(), true, &cluster(&[(None, &[1, 3])]), ME));
    }
}
