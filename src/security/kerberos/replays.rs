//! The authenticators that a node has accepted, so that a recorded authentication cannot be replayed. Pure.
//!
//! Invariants: a reused authenticator is rejected for as long as its timestamp is acceptable. When the cache is full,
//! only the principals with the most entries are affected.

use std::collections::{BTreeMap, BTreeSet};

use super::names::KerberosName;

/// About 12 MB, which is enough for 800 authentications per second with the default clock skew.
const ENTRIES_MAX: usize = 250_000;
const SWEEP_INTERVAL_MS: i64 = 10_000;

/// The replay cache, shared by all listeners of a node.
#[derive(Default, Debug)]
pub struct ReplayCache {
    by_client: BTreeMap<KerberosName, ClientAuthenticators>,
    entry_count: usize,
    swept_ms: i64,
}

#[derive(Default, Debug)]
struct ClientAuthenticators {
    /// The expiry time and hash of each authenticator.
    seen: BTreeSet<(i64, u128)>,
    /// Authenticators that expire at or before this time may have been evicted.
    evicted_ms: i64,
}

impl ReplayCache {
    /// Records an authenticator. Returns false if it was, or may have been, seen before.
    pub(super) fn admit(&mut self, client: &KerberosName, hash: u128, expires_ms: i64, now_ms: i64) -> bool {
        if now_ms.abs_diff(self.swept_ms) >= SWEEP_INTERVAL_MS.unsigned_abs() {
            self.sweep(now_ms);
        }
        if self.entry_count >= ENTRIES_MAX {
            self.evict();
        }
        let of_client = self.by_client.entry(client.clone()).or_default();
        let is_new = expires_ms > of_client.evicted_ms && of_client.seen.insert((expires_ms, hash));
        self.entry_count += usize::from(is_new);
        is_new
    }

    fn sweep(&mut self, now_ms: i64) {
        // Concurrent authentications read the clock at slightly different times.
        let before_ms = now_ms - SWEEP_INTERVAL_MS;
        self.by_client.retain(|_, of_client| {
            of_client.seen = of_client.seen.split_off(&(before_ms, 0));
            !of_client.seen.is_empty() || of_client.evicted_ms >= before_ms
        });
        self.entry_count = self.by_client.values().map(|of_client| of_client.seen.len()).sum();
        self.swept_ms = now_ms;
    }

    /// Drops the older half of the entries of each principal that has more than half as many as the largest. This way
    /// one scan frees enough space, even if very many principals have few entries each.
    fn evict(&mut self) {
        let most = self.by_client.values().map(|of_client| of_client.seen.len()).max().unwrap_or(0);
        for large in self.by_client.values_mut().filter(|of_client| of_client.seen.len() * 2 > most) {
            for _ in 0..large.seen.len().div_ceil(2) {
                large.evicted_ms = large.seen.pop_first().map_or(large.evicted_ms, |(expires_ms, _)| expires_ms);
                self.entry_count -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_makes_no_replay_possible_and_stops_no_other_client() {
        let [busy, quiet] = ["busy@A", "quiet@A"].map(|name| KerberosName::parse(name, None).unwrap());
        let mut cache = ReplayCache::default();
        assert!(cache.admit(&quiet, 1, 1000, 0));
        for number in 0..ENTRIES_MAX as i64 + 10 {
            assert!(cache.admit(&busy, 7, 1000 + number, 0));
        }
        assert!(cache.entry_count < ENTRIES_MAX);
        assert!(!cache.admit(&busy, 7, 1000, 0) && !cache.admit(&quiet, 1, 1000, 0) && cache.admit(&quiet, 2, 1000, 0));
        assert!(cache.admit(&quiet, 3, 2_000_000, 1_000_000));
        assert_eq!((cache.entry_count, cache.by_client.len()), (1, 1));
    }
}
