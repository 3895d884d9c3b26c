//! Counts of open connections in total, by listener and by address, and the choice of which to close if there are too
//! many.
//!
//! Invariant: a slot is released when it is dropped, so that no way of ending a connection leaks it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The open connections. Cheap to clone: clones share one set.
#[derive(Clone, Default)]
pub struct ConnectionSlots(Arc<SlotsState>);

#[derive(Default)]
struct SlotsState {
    open: Mutex<OpenConnections>,
    released: Notify,
}

#[derive(Default)]
struct OpenConnections {
    total: usize,
    by_listener: BTreeMap<Arc<str>, usize>,
    entries: BTreeMap<u64, EvictionCandidate>,
    next_entry_id: u64,
    by_ip: BTreeMap<IpAddr, usize>,
}

/// One connection's entry in the counts. Dropping it releases the entry.
pub struct ConnectionSlot {
    slots: ConnectionSlots,
    entry_id: u64,
    listener: Arc<str>,
    address: IpAddr,
    used: Arc<ConnectionActivity>,
}

/// The data by which a connection is chosen for closing when there are too many.
struct EvictionCandidate {
    listener: Arc<str>,
    used: Arc<ConnectionActivity>,
}

/// When a connection was last used, and the signal that closes it. Shared with the connection's task.
#[derive(Default)]
pub struct ConnectionActivity {
    /// The time of its last request. Relaxed ordering suffices, since the LRU order may be approximate.
    last: AtomicU64,
    close: Notify,
}

impl ConnectionActivity {
    /// Records a request at the monotonic time `now`.
    pub fn touch(&self, now: u64) {
        self.last.store(now, Ordering::Relaxed);
    }

    /// Waits until the connection must close.
    pub async fn await_eviction(&self) {
        self.close.notified().await;
    }
}

impl ConnectionSlots {
    /// Waits until the open connections are below both `limits`: the total, and that of this listener. `limits` is
    /// called again whenever a connection ends or [`ConnectionSlots::recheck_limits`] is called.
    pub async fn below(&self, listener: &str, limits: impl Fn() -> (usize, usize)) {
        loop {
            // Created before the count is read, so that a release in between is not missed.
            let released = self.0.released.notified();
            let (total_max, listener_max) = limits();
            {
                let open = self.0.open.lock();
                if open.total < total_max && open.by_listener.get(listener).copied().unwrap_or(0) < listener_max {
                    return;
                }
            }
            released.await;
        }
    }

    /// Makes waiting listeners check their limits again.
    pub fn recheck_limits(&self) {
        self.0.released.notify_waiters();
    }

    /// Closes the connections beyond `limit`, the least recently used first; never those of the listener `protected`.
    pub fn shrink_to(&self, limit: usize, protected: Option<&str>) {
        let open = self.0.open.lock();
        let excess = open.total.saturating_sub(limit);
        if excess == 0 {
            return;
        }
        let may_go = open.entries.values().filter(|entry_id| Some(&*entry_id.listener) != protected);
        let mut by_use: Vec<(u64, &Arc<ConnectionActivity>)> =
            may_go.map(|entry_id| (entry_id.used.last.load(Ordering::Relaxed), &entry_id.used)).collect();
        by_use.sort_by_key(|(last, _)| *last);
        for (_, used) in by_use.into_iter().take(excess) {
            used.close.notify_one();
        }
    }

    /// Takes a slot for a connection from `address`, or returns `None` if that address already has `limit` connections.
    pub fn take(&self, listener: &Arc<str>, address: IpAddr, limit: usize) -> Option<ConnectionSlot> {
        let mut open = self.0.open.lock();
        let of_address = open.by_ip.get(&address).copied().unwrap_or(0);
        if of_address >= limit {
            return None;
        }
        open.by_ip.insert(address, of_address + 1);
        *open.by_listener.entry(Arc::clone(listener)).or_default() += 1;
        open.total += 1;
        let entry_id = open.next_entry_id;
        open.next_entry_id += 1;
        let used = Arc::new(ConnectionActivity::default());
        open.entries.insert(entry_id, EvictionCandidate { listener: Arc::clone(listener), used: Arc::clone(&used) });
        Some(ConnectionSlot { slots: self.clone(), entry_id, listener: Arc::clone(listener), address, used })
    }
}

impl ConnectionSlot {
    /// The last use of its connection.
    pub fn used(&self) -> Arc<ConnectionActivity> {
        Arc::clone(&self.used)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let inner = &self.slots.0;
        let mut open = inner.open.lock();
        open.total -= 1;
        open.entries.remove(&self.entry_id);
        if let Some(count) = open.by_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        let of_address = open.by_ip.get(&self.address).copied().unwrap_or(0);
        if of_address > 1 {
            open.by_ip.insert(self.address, of_address - 1);
        } else {
            open.by_ip.remove(&self.address);
        }
        drop(open);
        inner.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn slots_are_counted_by_address_and_in_all() {
        let slots = ConnectionSlots::default();
        let one = IpAddr::from([10, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 2]);
        let listener: Arc<str> = Arc::from("L");
        let first = slots.take(&listener, one, 1).unwrap();
        assert!(slots.take(&listener, one, 1).is_none());
        let second = slots.take(&listener, other, 1).unwrap();
        let mut waiting = Box::pin(slots.below("L", || (2, usize::MAX)));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waiting.as_mut().now_or_never().is_some());
        assert!(slots.take(&listener, one, 1).is_some(), "the place is free again");
        drop(second);
        assert!(slots.0.open.lock().by_ip.is_empty());
    }

    #[test]
    fn a_listener_has_a_limit_of_its_own_and_limits_change() {
        let slots = ConnectionSlots::default();
        let listener: Arc<str> = Arc::from("L");
        let other: Arc<str> = Arc::from("M");
        let address = IpAddr::from([10, 0, 0, 1]);
        let _held = slots.take(&listener, address, 9).unwrap();
        let limit = std::cell::Cell::new(1);
        let mut waiting = Box::pin(slots.below(&listener, || (9, limit.get())));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(slots.below(&other, || (9, 1)).now_or_never().is_some(), "the other listener has room");
        limit.set(2);
        slots.recheck_limits();
        assert!(waiting.as_mut().now_or_never().is_some());
    }

    #[test]
    fn the_least_recently_used_connections_are_closed_first() {
        let slots = ConnectionSlots::default();
        let listener: Arc<str> = Arc::from("L");
        let safe: Arc<str> = Arc::from("SAFE");
        let take = |listener, last| {
            let slot = slots.take(listener, IpAddr::from([10, 0, 0, 1]), 9).unwrap();
            slot.used().touch(last);
            slot
        };
        let held = [take(&listener, 7), take(&listener, 3), take(&safe, 1), take(&listener, 5)];
        slots.shrink_to(4, Some("SAFE"));
        let told = || held.iter().map(|slot| slot.used().await_eviction().now_or_never().is_some()).collect::<Vec<_>>();
        assert_eq!(told(), [false; 4], "there is room for all");
        slots.shrink_to(2, Some("SAFE"));
        assert_eq!(told(), [false, true, false, true]);
    }
}
