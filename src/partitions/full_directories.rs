//! Tracks the full data directories of this broker and of its followers, which report theirs in every fetch request.
//!
//! The leader of a partition removes replicas without free space from the ISR, itself included, and does not let them
//! rejoin. Invariant: it does so only while `min.insync.replicas` other replicas remain. If all disks fill up together,
//! no leadership moves. Internal topics may use half of the reserve, so their replicas stay in sync for longer.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::{BufMut, Bytes, BytesMut};

use ottla_base::ids::{BrokerId, KafkaUuid, internal_topics};
use ottla_metadata::{PartitionRegistration, directory};
use ottla_storage::append_origin::AppendOrigin;
use ottla_storage::dirs::DataDir;

/// The encoded size of one directory: its ID and its [`DirectoryFullness`].
const ENTRY_BYTES: usize = 17;
/// The maximum number of directories per follower. Any more are ignored.
const DIRECTORIES_MAX: usize = 1024;

/// What a data directory rejects for lack of space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DirectoryFullness {
    /// Records from producers.
    ForClients = 1,
    /// Records of internal topics as well.
    ForAll = 2,
}

impl DirectoryFullness {
    /// `None` if the directory accepts all records.
    pub(crate) fn of(directory: &DataDir) -> Option<DirectoryFullness> {
        if directory.engine().is_full() || !directory.reserve().admits(AppendOrigin::Coordinator) {
            return Some(DirectoryFullness::ForAll);
        }
        directory.is_full().then_some(DirectoryFullness::ForClients)
    }

    fn affects(self, topic: &str) -> bool {
        self == DirectoryFullness::ForAll || !internal_topics::is_internal(topic)
    }
}

type BrokerDirectories = BTreeMap<KafkaUuid, DirectoryFullness>;

/// The full directories by broker. A broker without any has no entry.
#[derive(Default)]
pub(crate) struct FullDirectories(ArcSwap<BTreeMap<BrokerId, BrokerDirectories>>);

impl FullDirectories {
    /// Records the state of one of this broker's own directories.
    pub(crate) fn set(&self, broker: BrokerId, directory: KafkaUuid, fullness: Option<DirectoryFullness>) {
        self.change(broker, |held| {
            let others = held.iter().map(|(id, it)| (*id, *it)).filter(|(id, _)| *id != directory);
            others.chain(fullness.map(|it| (directory, it))).collect()
        });
    }

    /// The field for the fetch requests of `broker`; `None` if none of its directories is full.
    pub(crate) fn encode(&self, broker: BrokerId) -> Option<Bytes> {
        let all = self.0.load();
        let directories = all.get(&broker)?;
        let mut field = BytesMut::new();
        for (id, fullness) in directories {
            field.put_u128(id.0);
            field.put_u8(*fullness as u8);
        }
        Some(field.freeze())
    }

    /// Records the field of a follower's fetch request, which is empty if the request has none.
    pub(crate) fn note_fetch(&self, follower: BrokerId, field: &[u8]) {
        let entry = |entry: &[u8]| {
            let (id, rest) = entry.split_first_chunk()?;
            let known = [DirectoryFullness::ForClients, DirectoryFullness::ForAll];
            Some((KafkaUuid(u128::from_be_bytes(*id)), known.into_iter().find(|it| rest == [*it as u8])?))
        };
        self.change(follower, |_| field.chunks(ENTRY_BYTES).take(DIRECTORIES_MAX).filter_map(entry).collect());
    }

    /// True if a replica of `topic` in this directory of `broker` rejects records. If the controller does not know the
    /// replica's directory yet, every directory of the broker is considered.
    pub(crate) fn rejects(&self, broker: BrokerId, home: KafkaUuid, topic: &str) -> bool {
        let all = self.0.load();
        let mut full = all.get(&broker).into_iter().flatten();
        full.any(|(id, fullness)| (*id == home || directory::is_reserved(home)) && fullness.affects(topic))
    }

    /// True if the leader rejects records, and enough other in-sync replicas would accept them.
    pub(crate) fn has_better_leader(&self, topic: &str, partition: &PartitionRegistration, min_isr: usize) -> bool {
        let rejects = |broker: &BrokerId| self.rejects(*broker, partition.directory(*broker), topic);
        partition.leader.as_ref().is_some_and(rejects)
            && partition.isr.iter().filter(|broker| !rejects(broker)).count() >= min_isr.max(1)
    }

    fn change(&self, broker: BrokerId, next: impl Fn(&BrokerDirectories) -> BrokerDirectories) {
        let none = BrokerDirectories::new();
        let all = self.0.load();
        let held = all.get(&broker).unwrap_or(&none);
        if next(held) == *held {
            return;
        }
        self.0.rcu(|all| {
            let mut changed = BTreeMap::clone(all);
            changed.insert(broker, next(all.get(&broker).unwrap_or(&none)));
            changed.retain(|_, directories| !directories.is_empty());
            Arc::new(changed)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryFullness::*;
    use super::*;

    fn home(broker: i32) -> KafkaUuid {
        KafkaUuid(1000 + broker as u128)
    }

    /// Whether broker 1 gives up the leadership of three in-sync replicas, if these brokers are full.
    fn check(full: &[(i32, DirectoryFullness)], topic: &str, min_isr: usize) -> bool {
        let known = FullDirectories::default();
        for (broker, fullness) in full {
            let own = FullDirectories::default();
            own.set(BrokerId(*broker), home(*broker), Some(*fullness));
            known.note_fetch(BrokerId(*broker), &own.encode(BrokerId(*broker)).unwrap());
        }
        let replicas = [1, 2, 3].map(BrokerId).to_vec();
        let partition = PartitionRegistration {
            isr: replicas.clone(),
            replicas,
            directories: [1, 2, 3].map(home).to_vec(),
            leader: Some(BrokerId(1)),
            ..PartitionRegistration::default()
        };
        known.has_better_leader(topic, &partition, min_isr)
    }

    #[test]
    fn a_full_leader_resigns_only_if_enough_replicas_have_space() {
        assert!(check(&[(1, ForClients)], "orders", 2));
        assert!(check(&[(1, ForClients), (2, ForClients)], "orders", 1));
        assert!(!check(&[(2, ForClients)], "orders", 1), "only a follower is full");
        assert!(!check(&[(1, ForClients), (2, ForClients)], "orders", 2));
        assert!(!check(&[(1, ForAll), (2, ForAll), (3, ForAll)], "orders", 1));
    }

    #[test]
    fn internal_topics_stay_until_their_half_of_the_reserve_is_used() {
        assert!(!check(&[(1, ForClients)], internal_topics::CONSUMER_OFFSETS, 2));
        assert!(check(&[(1, ForAll), (2, ForClients)], internal_topics::CONSUMER_OFFSETS, 2));
    }

    #[test]
    fn a_report_affects_one_directory_and_is_replaced_by_the_next() {
        let known = FullDirectories::default();
        known.set(BrokerId(1), home(1), Some(ForAll));
        let homes = [home(1), home(2), directory::UNASSIGNED];
        assert_eq!(homes.map(|home| known.rejects(BrokerId(1), home, "orders")), [true, false, true]);
        known.note_fetch(BrokerId(1), &[0; ENTRY_BYTES + 3]);
        assert_eq!(known.encode(BrokerId(1)), None, "malformed entries are ignored");
    }
}
