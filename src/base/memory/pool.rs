//! The memory for the records in fetch responses, from before they are read until they are written to the socket.
//!
//! A fetch from a network client never waits here ([`RecordMemory`]): records that it cannot hold in memory are read
//! again as they are sent. A fetch from inside the broker needs all its records at once. It reserves memory before it
//! reads, reads no more than it reserved, and waits in arrival order if not even the minimum is free. However much
//! network clients hold, they reduce the pool for internal fetches by at most half.
//!
//! Invariants: used + streamed = Σ reservations. Small reservations are always granted, because the number of
//! connections bounds them. A fetch holds no memory while it waits.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Larger responses gain no throughput.
const SHARE_BYTES_MAX: usize = 8 << 20;
/// In-flight responses share at most this much, even in a larger pool. The rest is for slow clients and large batches.
const SHARED_BYTES_MAX: usize = 32 << 20;
/// Holds a whole block of sorted batches. Smaller responses cause each block to be read from disk more than once.
const SHARE_BYTES_EFFICIENT: usize = 256 << 10;
/// A socket buffers this much, so a client that reads slowly holds no memory with a response of this size.
const SHARE_BYTES_MIN: usize = 128 << 10;
/// Reservations up to this size never wait.
const SMALL_BYTES: usize = 16 << 10;

/// The memory for the responses to one kind of client. Cheap to clone: clones refer to the same pool.
#[derive(Clone)]
pub struct ResponsePool(Arc<Mutex<PoolState>>);

/// Memory that is reserved for one response until this is dropped.
pub struct Reservation {
    pool: ResponsePool,
    bytes: usize,
    /// True if this reservation belongs to a [`RecordMemory`].
    is_streamed: bool,
}

/// The memory for records that can be read again. It is granted immediately or not at all.
pub struct RecordMemory(Reservation);

#[derive(Default)]
struct PoolState {
    size: usize,
    used: usize,
    /// The bytes that network clients hold. They are not included in `used`.
    streamed: usize,
    /// The number of non-empty reservations.
    holders: usize,
    /// The size of a batch that recently exceeded its reservation. It decays with each reservation.
    large_batch_bytes: usize,
    /// At most one entry for each fetch in progress.
    waiting: VecDeque<(ReservationSpec, oneshot::Sender<Reservation>)>,
}

/// The amounts that a fetch requests from the pool: `needed ≤ most`.
#[derive(Clone, Copy)]
struct ReservationSpec {
    /// The fetch waits until this much is free.
    needed: usize,
    /// The fetch gets this much even above its share, provided that as much is left for others.
    preferred: usize,
    most: usize,
}

impl ResponsePool {
    /// A pool of `size` bytes.
    pub fn new(size: usize) -> ResponsePool {
        ResponsePool(Arc::new(Mutex::new(PoolState { size, ..PoolState::default() })))
    }

    /// Reads for a fetch with these `min_bytes` and `max_bytes`, once memory is available. `read` receives the byte
    /// limit, and returns what it read and its size. It may exceed the limit by reading one large batch, and is then
    /// called again if the pool cannot hold the excess. `readable_bytes` is called only while memory is low.
    pub async fn read<T, F: Future<Output = (T, usize)>>(
        &self,
        (bytes_min, bytes_max): (usize, usize),
        readable_bytes: impl FnOnce() -> usize,
        read: impl Fn(usize) -> F,
    ) -> (T, Reservation) {
        let mut memory = match self.try_reserve(bytes_min, bytes_max) {
            Some(memory) => memory,
            None if readable_bytes() <= SMALL_BYTES => self.reserve(0, bytes_min, SMALL_BYTES).await,
            None => self.reserve(0, bytes_min, bytes_max).await,
        };
        loop {
            let (records, bytes) = read(memory.bytes().min(bytes_max)).await;
            if memory.try_resize_to_read(bytes) {
                return (records, memory);
            }
            drop((records, memory));
            memory = self.reserve(bytes, bytes_min, bytes_max).await;
        }
    }

    /// Reserves the share of a fetch with these `min_bytes` and `max_bytes`, if that is possible without waiting.
    fn try_reserve(&self, bytes_min: usize, bytes_max: usize) -> Option<Reservation> {
        let bytes = self.0.lock().take_in_order(ReservationSpec::of(0, bytes_min, bytes_max))?;
        Some(Reservation { pool: self.clone(), bytes, is_streamed: false })
    }

    /// Waits for the share of a fetch with these `min_bytes` and `max_bytes`, and at least for `batch_bytes`.
    pub async fn reserve(&self, batch_bytes: usize, bytes_min: usize, bytes_max: usize) -> Reservation {
        let spec = ReservationSpec::of(batch_bytes, bytes_min, bytes_max);
        let granted = {
            let mut state = self.0.lock();
            if let Some(bytes) = state.take_in_order(spec) {
                return Reservation { pool: self.clone(), bytes, is_streamed: false };
            }
            let (grant, granted) = oneshot::channel();
            state.waiting.push_back((spec, grant));
            granted
        };
        granted.await.expect("the pool answers every fetch that still waits")
    }

    /// Bytes that are reserved.
    pub fn used(&self) -> usize {
        let state = self.0.lock();
        state.used + state.streamed
    }

    /// The number of waiting fetches.
    pub fn waiting(&self) -> usize {
        self.0.lock().waiting.len()
    }

    pub(super) fn resize(&self, size: usize) {
        self.0.lock().size = size;
    }

    /// Serves waiting fetches while memory is available. Each is handed its reservation directly, so a fetch that is
    /// polled late does not delay the others.
    fn grant_waiters(&self) {
        loop {
            let Some((bytes, grant)) = self.0.lock().take_for_next() else { return };
            if let Err(mut unwanted) = grant.send(Reservation { pool: self.clone(), bytes, is_streamed: false }) {
                // Its destructor would recurse, once for each cancelled fetch.
                self.0.lock().change(std::mem::take(&mut unwanted.bytes), 0);
            }
        }
    }
}

impl Reservation {
    /// The bytes that are reserved.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the reservation to the `bytes` actually read, which a large first batch may have increased. Returns
    /// false if they do not fit: the fetch must then drop them and wait for that amount.
    fn try_resize_to_read(&mut self, bytes: usize) -> bool {
        if bytes > self.bytes.max(SMALL_BYTES) {
            let mut state = self.pool.0.lock();
            state.large_batch_bytes = bytes.min(state.size / 8).min(SHARE_BYTES_MAX);
            // Waiting fetches keep the pool full, so overcommitting by a quarter is allowed, which avoids most second
            // reads. This must not starve a fetch that is waiting for a large batch.
            let is_fair = state.waiting.front().is_none_or(|(spec, _)| spec.needed <= state.size / 4);
            let others = state.used - self.bytes;
            if others > 0 && !(is_fair && others + bytes <= state.size + state.size / 4) {
                return false;
            }
        }
        self.settle(bytes);
        true
    }

    /// Resizes the reservation to `bytes`, whether or not they fit.
    pub fn settle(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        let has_waiting = {
            let mut state = self.pool.0.lock();
            let before = std::mem::replace(&mut self.bytes, bytes);
            match self.is_streamed {
                true => state.streamed = state.streamed - before + bytes,
                false => state.change(before, bytes),
            }
            !state.waiting.is_empty()
        };
        if has_waiting {
            self.pool.grant_waiters();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.settle(0);
    }
}

impl RecordMemory {
    /// Creates an empty reservation.
    pub fn new(pool: &ResponsePool) -> RecordMemory {
        RecordMemory(Reservation { pool: pool.clone(), bytes: 0, is_streamed: true })
    }

    /// The bytes still available to responses that are waiting for their clients. They get half of the pool. The other
    /// half is for records that are being sent, and for fetches from inside the broker.
    pub fn available_bytes(&self) -> usize {
        let state = self.0.pool.0.lock();
        (state.size / 2).saturating_sub(state.streamed)
    }

    /// Takes `bytes` more, if they are available or the total stays small.
    pub fn try_add(&mut self, bytes: usize) -> bool {
        let total = self.0.bytes + bytes;
        let mut state = self.0.pool.0.lock();
        let fits = total <= SMALL_BYTES || state.streamed + bytes <= state.size / 2;
        if fits {
            state.streamed += bytes;
            self.0.bytes = total;
        }
        fits
    }

    /// Changes the amount to `bytes` that are in memory already.
    pub fn set(&mut self, bytes: usize) {
        self.0.settle(bytes);
    }

    /// True if the pool is overcommitted, so holders should release what they can.
    pub fn is_overcommitted(&self) -> bool {
        let state = self.0.pool.0.lock();
        state.used + state.streamed > state.size
    }

    /// The reservation, for the response to keep.
    pub fn into_reservation(self) -> Reservation {
        self.0
    }
}

impl ReservationSpec {
    fn of(batch_bytes: usize, bytes_min: usize, bytes_max: usize) -> ReservationSpec {
        let needed = SHARE_BYTES_MIN.min(bytes_max).max(batch_bytes);
        // Reads end at whole batches, so exactly `bytes_min` would give less than that.
        ReservationSpec { needed, preferred: bytes_min.saturating_mul(2), most: bytes_max.max(needed) }
    }
}

impl PoolState {
    fn take_in_order(&mut self, spec: ReservationSpec) -> Option<usize> {
        if self.waiting.is_empty() || spec.most <= SMALL_BYTES { self.take(spec) } else { None }
    }

    fn take_for_next(&mut self) -> Option<(usize, oneshot::Sender<Reservation>)> {
        while self.waiting.pop_front_if(|(_, grant)| grant.is_closed()).is_some() {}
        let bytes = self.take(self.waiting.front()?.0)?;
        self.waiting.pop_front().map(|(_, grant)| (bytes, grant))
    }

    fn take(&mut self, spec: ReservationSpec) -> Option<usize> {
        let size = self.size - self.streamed.min(self.size / 2);
        let free = size.saturating_sub(self.used);
        // A reservation that is too small for the first batch costs a second read.
        let needed = spec.needed.max(self.large_batch_bytes.min(spec.most));
        // A batch that is larger than the pool cannot wait for the pool to be empty, because small reservations keep
        // being granted.
        if spec.most > SMALL_BYTES && free < needed.min(size / 4 * 3) {
            return None;
        }
        let share = (self.size / 2).min(SHARED_BYTES_MAX) / (self.holders + self.waiting.len() + 1);
        // Do not round up from the last eighth of the pool, because a stalled client holds on to a share that its
        // socket cannot buffer.
        let share = if free > self.size / 8 { share.max(SHARE_BYTES_EFFICIENT) } else { share };
        let bytes = share.min(SHARE_BYTES_MAX).max(spec.preferred).min(free / 2).clamp(needed, spec.most);
        self.large_batch_bytes -= self.large_batch_bytes.div_ceil(256);
        self.change(0, bytes);
        Some(bytes)
    }

    fn change(&mut self, from: usize, to: usize) {
        self.used = self.used - from + to;
        self.holders = self.holders + usize::from(to > 0) - usize::from(from > 0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    fn fill(pool: &ResponsePool) -> Vec<Reservation> {
        std::iter::from_fn(|| pool.try_reserve(1, 50 * MIB)).collect()
    }

    #[test]
    fn shares_shrink_until_the_pool_is_used_up() {
        let pool = ResponsePool::new(32 * MIB);
        let held = fill(&pool);
        assert!(held.is_sorted_by(|one, next| one.bytes() >= next.bytes()));
        assert_eq!((held[0].bytes(), held[held.len() - 1].bytes()), (SHARE_BYTES_MAX, SHARE_BYTES_MIN));
        assert!(pool.used() <= 32 * MIB);
        assert_eq!(pool.try_reserve(1, 100).map(|small| small.bytes()), Some(100));
        drop(held);
        assert_eq!(pool.used(), 0);
        assert_eq!(pool.try_reserve(6 * MIB, 50 * MIB).map(|large| large.bytes()), Some(12 * MIB));
    }

    #[test]
    fn shares_hold_a_whole_block_until_an_eighth_is_left() {
        let pool = ResponsePool::new(128 * MIB);
        let _other_consumers: Vec<_> = (0..500).map(|_| pool.try_reserve(1, 100)).collect();
        let held = fill(&pool);
        let smaller = held.iter().map(Reservation::bytes).filter(|bytes| *bytes < SHARE_BYTES_EFFICIENT);
        let smaller_bytes: usize = smaller.sum();
        assert!((15 * MIB..=16 * MIB).contains(&smaller_bytes), "{smaller_bytes}");
    }

    #[test]
    fn after_a_large_batch_reservations_have_room_for_the_next_ones() {
        let pool = ResponsePool::new(16 * MIB);
        assert_eq!(fill(&pool).last().map(Reservation::bytes), Some(SHARE_BYTES_MIN));
        assert!(pool.try_reserve(1, SHARE_BYTES_MIN).unwrap().try_resize_to_read(MIB));
        assert!(fill(&pool).iter().all(|reservation| reservation.bytes() > MIB / 10 * 9));
    }

    #[test]
    fn fetches_wait_in_order_even_for_a_batch_above_the_size() {
        let pool = ResponsePool::new(MIB);
        let mut held = fill(&pool);
        assert!(!held[0].try_resize_to_read(3 * MIB));
        let mut gone = Box::pin(pool.reserve(0, 1, MIB));
        let mut large = Box::pin(pool.reserve(3 * MIB, 1, MIB));
        let mut later = Box::pin(pool.reserve(0, 1, MIB));
        assert!([&mut gone, &mut large, &mut later].into_iter().all(|fetch| fetch.now_or_never().is_none()));
        drop((gone, held.pop()));
        assert!(later.as_mut().now_or_never().is_none() && pool.try_reserve(1, MIB).is_none());
        drop(held);
        let mut large = large.now_or_never().unwrap();
        assert!(large.try_resize_to_read(3 * MIB) && later.as_mut().now_or_never().is_none());
        drop(large);
        assert!(later.now_or_never().is_some());
        assert_eq!((pool.used(), pool.waiting()), (0, 0));
    }
}
