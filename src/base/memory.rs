//! The memory budget of a broker: its limit, the share of each use, and the pools from which responses reserve.
//!
//! Invariant: the limit is divided once, before the data directories open. Until then, and in programs that are no
//! broker, the shares are those of [`ASSUMED_LIMIT_BYTES`].

mod allowance;
mod fair_pool;
mod pool;
mod shares;

use parking_lot::Mutex;

pub use allowance::StateAllowance;
pub use fair_pool::{FairPermit, FairPool};
pub use pool::{Reservation, ResponsePool};
pub use shares::{MemorySettings, MemoryShares, http_bytes, http_record_bytes, schema_bytes, sorting_bytes};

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
}

impl Default for MemoryBudget {
    fn default() -> MemoryBudget {
        let shares = MemoryShares::of(ASSUMED_LIMIT_BYTES, &MemorySettings::default());
        MemoryBudget {
            consumers: ResponsePool::new(shares.consumer_response_bytes),
            followers: ResponsePool::new(shares.follower_response_bytes),
            http: FairPool::new(http_bytes(shares.limit_bytes)),
            shares: Mutex::new(shares),
        }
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
    }
}
