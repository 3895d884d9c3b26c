//! Which parts of the memory budget a shard counts against. It is no method, because the trait `Shard` is exported.

use std::any::Any;

use crate::group::GroupShard;
use crate::share::ShareStateShard;
use crate::transaction::TransactionShard;
use ottla_base::memory::MemoryBudget;

/// What the budget has counted for one shard: as groups, as members, and as producers.
#[derive(Default)]
pub(crate) struct CountedMemory([usize; 3]);

impl CountedMemory {
    /// Counts `shard` as it is now. Anything that is not a known shard counts as nothing.
    pub(crate) fn update(&mut self, shard: &dyn Any, budget: &MemoryBudget) {
        let [groups, members] = shard.downcast_ref().map_or([0, 0], GroupShard::bytes);
        let shares = shard.downcast_ref().map_or(0, ShareStateShard::bytes);
        let now = [groups + shares, members, shard.downcast_ref().map_or(0, TransactionShard::bytes)];
        for (part, limit) in [&budget.groups, &budget.members, &budget.producers].into_iter().enumerate() {
            limit.change(self.0[part], now[part]);
        }
        self.0 = now;
    }
}
