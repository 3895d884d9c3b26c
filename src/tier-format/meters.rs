//! Counters and recent failures of a broker's tiered storage operations, for metrics and health checks.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use ottla_base::ids::{TopicId, WallMillis};

/// A kind of work in the tier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TierOperation {
    Copy,
    Fetch,
    /// Advancing the log start offset.
    Delete,
    /// Initializing a new replica from the tier.
    Start,
    /// Claiming the bucket, writing restore points and deleting objects.
    Keep,
    /// Searching and rewriting packs, and writing indexes.
    Rewrite,
    /// Comparing the bucket with the manifest, and unwrapping its keys.
    Audit,
}

/// How many objects in the bucket depend on one root key.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RootKeyUsage {
    pub keys: u64,
    pub restore_points: u64,
}

/// Counters since the broker started.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct TierCounts {
    pub requests: u64,
    pub bytes: u64,
    pub errors: u64,
}

/// Why a kind of work fails.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TierFailure {
    /// The times of the first and the latest failure since the last success.
    pub since_ms: WallMillis,
    pub last_ms: WallMillis,
    pub why: String,
}

#[derive(Default)]
struct TierMetricValues {
    by_topic: BTreeMap<(TopicId, TierOperation), TierCounts>,
    totals: BTreeMap<TierOperation, TierCounts>,
    failures: BTreeMap<TierOperation, TierFailure>,
    restore_point_ms: Option<WallMillis>,
    written_ms: Option<WallMillis>,
    root_keys: Option<BTreeMap<u64, RootKeyUsage>>,
}

/// The meters of one broker's tier.
#[derive(Default)]
pub struct TierMetrics(Mutex<TierMetricValues>);

impl TierMetrics {
    /// Counts a request for a topic, with its size. If `bytes` is `None`, the request is counted as failed.
    pub fn count(&self, work: TierOperation, topic: TopicId, bytes: Option<u64>) {
        let readings = &mut *self.0.lock();
        for counts in [readings.by_topic.entry((topic, work)).or_default(), readings.totals.entry(work).or_default()] {
            counts.requests += 1;
            counts.bytes += bytes.unwrap_or(0);
            counts.errors += u64::from(bytes.is_none());
        }
    }

    pub fn of_topic(&self, work: TierOperation, topic: TopicId) -> TierCounts {
        self.0.lock().by_topic.get(&(topic, work)).copied().unwrap_or_default()
    }

    pub fn total(&self, work: TierOperation) -> TierCounts {
        self.0.lock().totals.get(&work).copied().unwrap_or_default()
    }

    /// Forgets the counts of the topics that are not `kept`.
    pub fn keep_topics(&self, kept: impl Fn(TopicId) -> bool) {
        self.0.lock().by_topic.retain(|(topic, _), _| kept(*topic));
    }

    /// Records the outcome of an attempt. Logs when the work starts failing, once a minute while it fails, and when it
    /// recovers.
    pub fn note(&self, work: TierOperation, now_ms: WallMillis, failure: Option<String>) {
        let failures = &mut self.0.lock().failures;
        match (failure, failures.remove(&work)) {
            (Some(why), before) => {
                if before.as_ref().is_none_or(|before| before.last_ms / 60_000 != now_ms / 60_000) {
                    tracing::warn!(?work, why, "tiered storage request failed, retrying");
                }
                let since_ms = before.map_or(now_ms, |before| before.since_ms);
                failures.insert(work, TierFailure { since_ms, last_ms: now_ms, why });
            }
            (None, Some(_)) => tracing::debug!(?work, "tiered storage has recovered"),
            (None, None) => {}
        }
    }

    /// The kinds of work whose last attempt failed.
    pub fn failures(&self) -> Vec<(TierOperation, TierFailure)> {
        self.0.lock().failures.iter().map(|(work, failure)| (*work, failure.clone())).collect()
    }

    /// On the tier maintainer: when it last wrote a restore point or, if it has not, when it became the tier
    /// maintainer.
    pub fn restore_point_ms(&self) -> Option<WallMillis> {
        self.0.lock().restore_point_ms
    }

    /// Like `restore_point_ms`, but `None` until this tier maintainer has written a restore point.
    pub fn written_restore_point_ms(&self) -> Option<WallMillis> {
        let readings = self.0.lock();
        readings.written_ms.filter(|_| readings.written_ms == readings.restore_point_ms)
    }

    /// On the tier maintainer, once it has checked the bucket: the root keys that the bucket's objects need, by id.
    pub fn root_keys(&self) -> Option<BTreeMap<u64, RootKeyUsage>> {
        self.0.lock().root_keys.clone()
    }

    pub fn set_root_keys(&self, root_keys: Option<BTreeMap<u64, RootKeyUsage>>) {
        self.0.lock().root_keys = root_keys;
    }

    pub fn set_restore_point_ms(&self, at_ms: Option<WallMillis>) {
        self.0.lock().restore_point_ms = at_ms;
    }

    pub fn note_restore_point(&self, at_ms: WallMillis) {
        let mut readings = self.0.lock();
        readings.restore_point_ms = Some(at_ms);
        readings.written_ms = Some(at_ms);
    }
}
