//! Charges a shard's memory to the parts of the memory budget. This is not a method of the `Shard` trait, because that
//! trait is exported.

use std::any::Any;

use crate::group::GroupShard;
use crate::share::ShareStateShard;
use crate::transaction::TransactionShard;
use ottla_base::memory::MemoryBudget;

/// The memory charged to the budget for one shard, in three parts: groups, members and producers.
#[derive(Default)]
pub(crate) struct ShardMemoryUsage([usize; 3]);

impl ShardMemoryUsage {
    /// Updates the charge to the current size of `shard`. An unknown shard type counts as zero.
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
