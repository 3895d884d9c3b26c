//! The order in which partitions are uploaded. Pure.
//!
//! Invariant: however early the rounds are interrupted, copies and tiered partitions take turns, and so do the
//! partitions within each kind.

use ottla_base::ids::TopicIdPartition;
use ottla_metadata::tier::RemoteKind;

/// The kind, lifetime class and partition of an upload. Runs that expire at about the same time share packs, so that
/// whole packs become dead at once.
pub type UploadSortKey = (RemoteKind, u32, TopicIdPartition);

/// Where the interrupted rounds stopped.
#[derive(Default)]
pub struct UploadCursor {
    /// The last tiered partition that was served, and the last copy.
    served: [Option<UploadSortKey>; 2],
    stopped_in_copies: bool,
}

impl UploadCursor {
    /// The sort key that determines the upload order.
    pub fn key(&self, rank: UploadSortKey) -> (bool, bool, UploadSortKey) {
        let is_copy = rank.0 != RemoteKind::Tiered;
        (is_copy == self.stopped_in_copies, Some(rank) <= self.served[usize::from(is_copy)], rank)
    }

    pub fn record_served(&mut self, rank: UploadSortKey) {
        self.stopped_in_copies = rank.0 != RemoteKind::Tiered;
        self.served[usize::from(self.stopped_in_copies)] = Some(rank);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RemoteKind::{Copy, Tiered};
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn rounds_of_one_upload_serve_all() {
        let rank = |(kind, partition)| (kind, 0, TopicIdPartition { topic: KafkaUuid(1), partition });
        let due = [(Tiered, 0), (Tiered, 1), (Tiered, 2), (Copy, 3), (Copy, 4)];
        let mut turns = UploadCursor::default();
        for expected in [3, 0, 4, 1, 3, 2, 4, 0] {
            let next = due.map(rank).into_iter().min_by_key(|rank| turns.key(*rank)).unwrap();
            assert_eq!(next.2.partition, expected);
            turns.record_served(next);
        }
    }
}
