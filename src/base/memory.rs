//! The memory budget of a broker: its limit, the share of each use, and the pools from which responses reserve memory.
//!
//! Invariant: the limit is divided once, before the data directories open. Until then, and in processes that are not
//! brokers, the shares are those of [`ASSUMED_LIMIT_BYTES`].

mod allowance;
mod fair_pool;
mod pool;
mod shares;
mod state_limit;

use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

pub use allowance::StateAllowance;
pub use fair_pool::{FairPermit, FairPool};
pub use pool::{RecordMemory, Reservation, ResponsePool};
pub use shares::{MemorySettings, MemoryShares, acl_bytes, http_bytes, http_record_bytes, schema_bytes, sorting_bytes};
pub use state_limit::StateLimit;

/// The limit if none is known, as in a simulation.
pub const ASSUMED_LIMIT_BYTES: usize = 8 << 30;

/// The memory budget of one broker.
pub struct MemoryBudget {
    shares: Mutex<MemoryShares>,
    /// For the records in responses to consumers and share consumers.
    pub consumers: ResponsePool,
    /// For the records in responses to followers, which never wait for consumers.
    pub followers: ResponsePool,
    /// For the requests and responses of the console, the schema registry and the REST proxy.
    pub http: FairPool,
    /// The threads that parse and convert data for HTTP requests.
    pub(crate) http_threads: FairPool,
    /// For the producer state of all partitions, and for transactional IDs.
    pub producers: StateLimit,
    /// For the groups and offsets of the coordinator.
    pub groups: StateLimit,
    /// For group members. Consumers therefore keep working when `groups` is full.
    pub members: StateLimit,
    /// For ACLs and group settings, whose size is tracked by the metadata image.
    pub acls: StateAllowance,
    rejection_logged_ms: AtomicI64,
}

impl Default for MemoryBudget {
    fn default() -> MemoryBudget {
        let shares = MemoryShares::of(ASSUMED_LIMIT_BYTES, &MemorySettings::default());
        let budget = MemoryBudget {
            consumers: ResponsePool::new(shares.consumer_response_bytes),
            followers: ResponsePool::new(shares.follower_response_bytes),
            http: FairPool::new(http_bytes(shares.limit_bytes)),
            http_threads: FairPool::new(http_threads(&shares)),
            shares: Mutex::new(shares),
            producers: StateLimit::default(),
            groups: StateLimit::default(),
            members: StateLimit::default(),
            acls: StateAllowance::default(),
            rejection_logged_ms: AtomicI64::new(0),
        };
        budget.limit_state(shares.limit_bytes);
        budget
    }
}

impl MemoryBudget {
    /// The limit, and how it is divided.
    pub fn shares(&self) -> MemoryShares {
        *self.shares.lock()
    }

    /// The pool for the responses to a follower, or to a consumer.
    pub fn pool(&self, is_follower: bool) -> &ResponsePool {
        if is_follower { &self.followers } else { &self.consumers }
    }

    pub(crate) fn divide(&self, shares: MemoryShares) {
        *self.shares.lock() = shares;
        self.consumers.resize(shares.consumer_response_bytes);
        self.followers.resize(shares.follower_response_bytes);
        self.http.set_size(http_bytes(shares.limit_bytes));
        self.http_threads.set_size(http_threads(&shares));
        self.limit_state(shares.limit_bytes);
    }

    fn limit_state(&self, limit_bytes: usize) {
        self.producers.set_limit(limit_bytes / 8);
        self.groups.set_limit(limit_bytes / 8);
        self.members.set_limit(limit_bytes / 8);
    }

    /// True if new state was rejected in the last minute.
    pub fn has_rejected_recently(&self, now_ms: i64) -> bool {
        let last_ms = self.rejection_logged_ms.load(Ordering::Relaxed);
        last_ms != 0 && now_ms.abs_diff(last_ms) < 60_000
    }

    /// True at most once every ten seconds, because a client whose new state is rejected may retry without backoff.
    pub fn should_log_rejection(&self, now_ms: i64) -> bool {
        let is_due = |last_ms: i64| (now_ms.abs_diff(last_ms) >= 10_000).then_some(now_ms);
        self.rejection_logged_ms.fetch_update(Ordering::Relaxed, Ordering::Relaxed, is_due).is_ok()
    }
}

fn http_threads(shares: &MemoryShares) -> usize {
    (shares.blocking_threads / 4).min(32)
}
