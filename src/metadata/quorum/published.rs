//! The newest image, for all readers on this node, and the newest rounds, for observers.
//!
//! Invariants: an image is replaced only by a newer one, whether it comes from Raft or from a pull. The retained rounds
//! are contiguous and end at the newest image, or there are none.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::policies::PolicyCache;
use crate::quorum::figures::QuorumMetrics;
use crate::quorum::types::EncodedRound;
use ottla_image::{ClusterImage, ImageIndex};

/// How many bytes of rounds are retained. An observer that is further behind gets the whole image.
const RETAINED_BYTES: usize = 4 << 20;

/// How many bytes of rounds are sent in one response, unless a single round is larger.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The fixed overhead counted for each round, in addition to its bytes.
const ROUND_OVERHEAD_BYTES: usize = 64;

/// The newest image.
pub struct Published {
    image: ArcSwap<ClusterImage>,
    changes: watch::Sender<Arc<ClusterImage>>,
    /// The first entry of the raft log that is not part of the image.
    next_entry: AtomicU64,
    /// Entries of this node's own log are part of the image.
    has_log: AtomicBool,
    kept: Mutex<RecentRounds>,
    /// The size of the log that a restart would have to replay.
    pub(super) replay_bytes: AtomicU64,
    /// The size of the snapshot that a restart would also have to read.
    pub(super) snapshot_bytes: AtomicU64,
    pub figures: QuorumMetrics,
    /// The parsed topic policies of an image, which the controller and the broker of this node share.
    pub(crate) policies: Arc<PolicyCache>,
}

/// The newest rounds, each with the index of the image that it was applied to.
#[derive(Default)]
struct RecentRounds {
    rounds: VecDeque<(ImageIndex, EncodedRound)>,
    /// The image index after the last round.
    end: ImageIndex,
    bytes: usize,
}

impl Published {
    pub fn new(image: ClusterImage, next_entry: u64, snapshot_bytes: u64) -> Arc<Published> {
        let image = Arc::new(image);
        Arc::new(Published {
            image: ArcSwap::new(image.clone()),
            changes: watch::Sender::new(image),
            next_entry: AtomicU64::new(next_entry),
            has_log: AtomicBool::new(next_entry > 0),
            kept: Mutex::default(),
            replay_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(snapshot_bytes),
            figures: QuorumMetrics::default(),
            policies: Arc::default(),
        })
    }

    /// The newest image.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.image.load_full()
    }

    /// Returns a receiver that is notified of every newer image. Intermediate images may be skipped.
    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.changes.subscribe()
    }

    /// Returns true once each time the log has grown larger than both the snapshot and `at_least`.
    pub fn snapshot_is_due(&self, at_least: u64) -> bool {
        let limit = self.snapshot_bytes.load(Ordering::Relaxed).max(at_least);
        self.replay_bytes.load(Ordering::Relaxed) > limit && self.replay_bytes.swap(0, Ordering::Relaxed) > limit
    }

    /// Publishes an image unless there is a newer one.
    pub fn publish(&self, image: Arc<ClusterImage>) {
        self.changes.send_if_modified(|newest| {
            let is_newer = image.index.next_offset > newest.index.next_offset;
            if is_newer {
                self.image.store(image.clone());
                *newest = image;
            }
            is_newer
        });
    }

    /// Keeps a round that was decided from `stamp` and led to `next`.
    pub fn keep(&self, stamp: ImageIndex, round: EncodedRound, next: ImageIndex) {
        let mut kept = self.kept.lock();
        if kept.end != stamp {
            *kept = RecentRounds::default();
        }
        kept.bytes += round.0.len() + ROUND_OVERHEAD_BYTES;
        kept.rounds.push_back((stamp, round));
        kept.end = next;
        // A round that is larger than all the others together is retained as long as a small one would be.
        while kept
            .rounds
            .front()
            .is_some_and(|(_, oldest)| kept.bytes - oldest.0.len() - ROUND_OVERHEAD_BYTES > RETAINED_BYTES)
        {
            let Some((_, oldest)) = kept.rounds.pop_front() else { return };
            kept.bytes -= oldest.0.len() + ROUND_OVERHEAD_BYTES;
        }
    }

    /// Returns the retained rounds after `index`, up to the limit for one response, and whether they include the newest
    /// one. Returns `None` if `index` is too old.
    pub fn since(&self, index: ImageIndex) -> Option<(Vec<EncodedRound>, bool)> {
        let kept = self.kept.lock();
        let first = kept.rounds.binary_search_by_key(&index.next_offset, |(stamp, _)| stamp.next_offset).ok()?;
        if kept.rounds[first].0 != index {
            return None;
        }
        let mut rounds = Vec::new();
        let mut bytes = 0;
        for (_, round) in kept.rounds.range(first..) {
            if bytes > RESPONSE_BYTES_MAX {
                return Some((rounds, false));
            }
            bytes += round.0.len() + ROUND_OVERHEAD_BYTES;
            rounds.push(round.clone());
        }
        Some((rounds, true))
    }

    /// The first entry of the raft log that is not part of the image.
    pub fn next_entry(&self) -> u64 {
        self.next_entry.load(Ordering::Acquire)
    }

    /// True if this node has applied entries of its own log; otherwise it has only pulled images.
    pub fn has_log(&self) -> bool {
        self.has_log.load(Ordering::Acquire)
    }

    /// Records that an image produced from this node's own log has been published.
    pub(super) fn record_log_image(&self) {
        self.has_log.store(true, Ordering::Release);
    }

    /// Notes how far the raft log has been applied.
    pub fn applied(&self, next_entry: u64) {
        self.next_entry.fetch_max(next_entry, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(next_offset: i64) -> ImageIndex {
        ImageIndex { controller_epoch: 1, next_offset }
    }

    fn round(bytes: usize) -> EncodedRound {
        EncodedRound(vec![0; bytes])
    }

    #[test]
    fn observers_get_rounds_unless_they_are_far_behind() {
        let published = Published::new(ClusterImage::default(), 0, 0);
        for at in 0..10 {
            published.keep(index(at), round(at as usize), index(at + 1));
        }
        let lengths = |from: i64| {
            published.since(index(from)).map(|(rounds, _)| rounds.iter().map(|round| round.0.len()).collect::<Vec<_>>())
        };
        assert_eq!(lengths(7), Some(vec![7, 8, 9]));
        assert_eq!(lengths(10), None, "nothing comes after the newest");
        assert_eq!(lengths(-1), None);
        let other_epoch = ImageIndex { controller_epoch: 2, next_offset: 7 };
        assert!(published.since(other_epoch).is_none());
        published.keep(index(20), round(1), index(21));
        assert_eq!((lengths(7), lengths(20)), (None, Some(vec![1])), "a gap takes what was before it");
    }

    #[test]
    fn what_is_kept_and_handed_out_is_bounded() {
        let published = Published::new(ClusterImage::default(), 0, 0);
        for at in 0..100 {
            published.keep(index(at), round(RETAINED_BYTES / 10), index(at + 1));
        }
        assert!(published.since(index(80)).is_none());
        let (rounds, all) = published.since(index(95)).unwrap();
        assert!(!all && rounds.len() == 3, "{}", rounds.len());
        assert!(published.since(index(99)).unwrap().1);
    }

    #[test]
    fn an_older_image_replaces_nothing() {
        let image = |at: i64| Arc::new(ClusterImage { index: index(at), ..ClusterImage::default() });
        let published = Published::new(ClusterImage::default(), 0, 0);
        published.publish(image(5));
        published.publish(image(3));
        assert_eq!((published.image().index, published.watch().borrow().index), (index(5), index(5)));
    }
}
