//! A cache of the blocks that fetches will need next, so that one index lookup serves several fetches. Pure.
//!
//! Invariant: every commit that does more than append clears the cache, because it may have moved or deleted any block.

use std::collections::BTreeMap;
use std::ops::Range;

use super::batch_rows::BatchId;
use super::blocks::SealedBlock;
use super::plan::{BatchSource, ReadPlan};

/// The cache capacity: 4 MB, which is enough for a thousand partitions that are read concurrently.
const BLOCKS_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct KnownBlocks {
    /// The number of times that the cache was cleared.
    pub generation: u64,
    /// Fully live blocks, keyed by their first batch. Each has an ID up to which no further batch follows the block.
    blocks: BTreeMap<BatchId, (SealedBlock, BatchId)>,
}

impl KnownBlocks {
    /// Caches the blocks of a complete `plan` that was started in `generation`.
    pub(super) fn add(&mut self, generation: u64, plan: &ReadPlan) {
        if self.blocks.len() >= BLOCKS_MAX {
            self.blocks.clear();
        }
        let ends = plan.located.iter().skip(1).map(|next| next.ids().start).chain([plan.end]);
        for (source, end) in plan.located.iter().zip(ends).filter(|_| generation == self.generation) {
            if let BatchSource::Block(block) = source
                && block.is_whole()
            {
                self.blocks.insert(block.first, (block.clone(), end));
            }
        }
    }

    /// A plan for at least `bytes` of `ids`, or for all of them; `None` unless all its blocks are known.
    pub(super) fn plan(&self, ids: Range<BatchId>, mut bytes: u64) -> Option<ReadPlan> {
        let mut plan = ReadPlan { located: Vec::new(), end: ids.start };
        while bytes > 0 && plan.end < ids.end {
            let (block, end) = self.blocks.get(&plan.end).filter(|(block, _)| block.last < ids.end)?;
            bytes = bytes.saturating_sub(block.place.length.into());
            plan.located.push(BatchSource::Block(block.clone()));
            plan.end = ids.end.min(*end);
        }
        Some(plan)
    }

    pub(super) fn clear(&mut self) {
        *self = KnownBlocks { generation: self.generation + 1, blocks: BTreeMap::new() };
    }
}
