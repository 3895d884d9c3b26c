//! Which part of the memory budget a shard counts against. It is no method, because the trait `Shard` is exported.

use std::any::Any;

use crate::group::GroupShard;
use crate::transaction::TransactionShard;
use ottla_base::memory::{MemoryBudget, StateLimit};

/// The limit of the shard's state and its size; `None` for a shard that is not counted.
pub(crate) fn memory_of<'a>(shard: &dyn Any, budget: &'a MemoryBudget) -> Option<(&'a StateLimit, usize)> {
    let groups = shard.downcast_ref::<GroupShard>().map(|it| (&budget.groups, it.bytes()));
    groups.or_else(|| shard.downcast_ref::<TransactionShard>().map(|it| (&budget.producers, it.bytes())))
}
