//! Tiered storage access for a running broker: its objects, its read cache, and its metrics.

use std::sync::Arc;

use crate::cache::{RunCache, TierRead, TierReadRequest};
use crate::index_reader::{IndexReader, RunQuery};
use crate::meters::TierMetrics;
use crate::packs::Packs;
use ottla_base::env::Env;
use ottla_image::tier::{RemoteLog, TierIndexes};
use ottla_tier_store::Bucket;

/// The tier of one broker. Cheap to clone.
#[derive(Clone)]
pub struct Tier {
    packs: Packs,
    meters: Arc<TierMetrics>,
    cache: Arc<RunCache>,
    indexes: Arc<IndexReader>,
}

impl Tier {
    /// Creates the tier with a read cache of at most `cache_bytes`.
    pub fn new(env: &Env, packs: Packs, cache_bytes: usize) -> Tier {
        let meters = Arc::new(TierMetrics::default());
        let cache = Arc::new(RunCache::new(env, packs.clone(), meters.clone(), cache_bytes));
        Tier { cache, indexes: Arc::new(IndexReader::new(env, packs.clone())), packs, meters }
    }

    pub fn packs(&self) -> &Packs {
        &self.packs
    }

    pub fn bucket(&self) -> &Bucket {
        self.packs.bucket()
    }

    pub fn meters(&self) -> &TierMetrics {
        &self.meters
    }

    /// Reads from the cache, and starts fetching whatever is missing. Never waits.
    pub fn read(&self, reading: &TierReadRequest<'_>) -> TierRead {
        self.cache.read(reading)
    }

    /// Like `read`, but for an offset in the log's span, whose runs are listed in `indexes`.
    pub fn read_indexed(&self, indexes: &TierIndexes, reading: &TierReadRequest<'_>) -> TierRead {
        let query = RunQuery::at(reading.id, reading.from);
        let takes_errors = reading.bytes_max > 0;
        match self.indexes.try_locate(indexes, &self.meters, query, &reading.wake, takes_errors) {
            Ok(runs) => {
                let log = &RemoteLog { runs, ..reading.log.clone() };
                self.read(&TierReadRequest { log, wake: reading.wake.clone(), ..*reading })
            }
            Err(outcome) => outcome,
        }
    }

    pub fn indexes(&self) -> &IndexReader {
        &self.indexes
    }

    /// Evicts cached data that no reader has used recently.
    pub fn free_idle(&self) {
        self.cache.free_idle();
    }
}
