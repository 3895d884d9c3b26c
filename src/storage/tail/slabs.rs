//! The slab allocator of the tail cache: slabs are filled one after the other, and reused in the same order.
//!
//! A separate allocation per batch would be freed much later, mostly by another thread. The allocator would then keep
//! taking fresh pages and returning old ones to the kernel, which costs more than copying the batch.
//!
//! Invariants: a slab is reused only when none of its batches is referenced. A batch keeps its whole slab alive, so
//! small batches get an allocation of their own.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::BytesMut;

const SLAB_BYTES: usize = 512 << 10;
/// The sizes of batches that go into slabs. At most an eighth of a slab stays unused at its end.
pub(super) const SHARED_BYTES: RangeInclusive<usize> = SLAB_BYTES / 64..=SLAB_BYTES / 8;
/// Slabs that are kept beyond those that the cache fills.
const SPARE_SLABS: usize = 2;

#[derive(Default)]
pub(super) struct Slabs {
    /// The unused remainder of each slab, oldest first; the last slab is being filled.
    remainders: VecDeque<BytesMut>,
}

impl Slabs {
    /// An empty buffer with capacity `bytes`, which is within [`SHARED_BYTES`]. The cache holds `cached_bytes`.
    pub(super) fn take(&mut self, bytes: usize, cached_bytes: usize) -> BytesMut {
        let mut slab = self.remainders.pop_back_if(|rest| rest.capacity() >= bytes).unwrap_or_else(|| {
            let unused = self.remainders.pop_front_if(|oldest| oldest.try_reclaim(SLAB_BYTES));
            self.shrink_to(cached_bytes);
            unused.unwrap_or_else(|| BytesMut::with_capacity(SLAB_BYTES))
        });
        self.remainders.push_back(slab.split_off(bytes));
        slab
    }

    /// Releases the oldest slabs beyond those that a cache of `cached_bytes` needs. Each is freed with its last batch.
    pub(super) fn shrink_to(&mut self, cached_bytes: usize) {
        let needed = cached_bytes / (SLAB_BYTES - SHARED_BYTES.end()) + SPARE_SLABS;
        self.remainders.drain(..self.remainders.len().saturating_sub(needed));
    }

    /// Frees slabs without batches, as when producers have changed to batches of other sizes.
    pub(super) fn free_unused(&mut self) {
        while self.remainders.pop_front_if(|oldest| oldest.try_reclaim(SLAB_BYTES)).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const BATCH_BYTES: usize = 15_000;

    #[test]
    fn a_batch_that_is_held_keeps_its_bytes_and_holds_up_no_other_slab() {
        let mut slabs = Slabs::default();
        let mut cached = VecDeque::<Bytes>::new();
        let mut held = Vec::new();
        for number in 0..5000 {
            let mut batch = slabs.take(BATCH_BYTES, cached.len() * BATCH_BYTES);
            assert_eq!((batch.len(), batch.capacity()), (0, BATCH_BYTES));
            batch.resize(BATCH_BYTES, number as u8);
            cached.push_back(batch.freeze());
            if number % 701 == 0 {
                held.push((number as u8, cached[cached.len() - 1].clone()));
            }
            cached.drain(..cached.len().saturating_sub(100));
            assert!(slabs.remainders.len() <= 4 + SPARE_SLABS);
        }
        assert!(held.iter().all(|(number, batch)| batch.iter().all(|byte| byte == number)));
        drop((cached, held));
        slabs.free_unused();
        assert!(slabs.remainders.is_empty());
    }
}
