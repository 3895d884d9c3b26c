//! The tier of a running broker: its objects, the cache of its readers, and its meters.

use std::sync::Arc;

use crate::cache::{RunCache, TierRead, TierReading};
use crate::meters::TierMeters;
use crate::packs::Packs;
use ottla_base::env::Env;
use ottla_bucket::Bucket;

/// The tier of one broker. Cheap to clone.
#[derive(Clone)]
pub struct Tier {
    packs: Packs,
    meters: Arc<TierMeters>,
    cache: Arc<RunCache>,
}

impl Tier {
    /// Its readers hold at most `cache_bytes`.
    pub fn new(env: &Env, packs: Packs, cache_bytes: usize) -> Tier {
        let meters = Arc::new(TierMeters::default());
        Tier { cache: Arc::new(RunCache::new(env, packs.clone(), meters.clone(), cache_bytes)), packs, meters }
    }

    pub fn packs(&self) -> &Packs {
        &self.packs
    }

    pub fn bucket(&self) -> &Bucket {
        self.packs.bucket()
    }

    pub fn meters(&self) -> &TierMeters {
        &self.meters
    }

    /// Reads from memory, and has what is missing there fetched. Never waits.
    pub fn read(&self, reading: &TierReading<'_>) -> TierRead {
        self.cache.read(reading)
    }

    /// Frees what no reader has used for a while.
    pub fn free_idle(&self) {
        self.cache.free_idle();
    }
}
