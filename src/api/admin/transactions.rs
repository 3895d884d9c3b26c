//! Reports open transactions, both in the partitions that this broker leads and for the transactional IDs that it
//! coordinates.
//!
//! Invariant: a shard is considered complete only if it has responded to every request. A transaction is reported even
//! to a client that may not see its transactional ID, because a transaction without an owner can be aborted.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::context::Context;
use ottla_admin::transactions::{
    TransactionOwner, TransactionOwners, TransactionOwnersRequest, UNSTABLE_WRITES_MAX, UnstableWrite, UnstableWrites,
    UnstableWritesRequest,
};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{PartitionIndex, ProducerId, internal_topics};
use ottla_coordinator::transaction::{DescribeTransaction, ListTransactions, TransactionDescription, TransactionState};
use ottla_partitions::Partition;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const IN_PROGRESS_STATES: [TransactionState; 3] =
    [TransactionState::Ongoing, TransactionState::PrepareCommit, TransactionState::PrepareAbort];
/// How long to wait for a shard. A shard responds only after its decisions are committed, which may never happen.
const SHARD_TIMEOUT: Duration = Duration::from_secs(2);

/// Takes the lock of each hosted partition once, on a blocking thread.
pub(super) async fn unstable(ctx: &Context, requested: UnstableWritesRequest) -> Result<UnstableWrites, ApiError> {
    let of_task = ctx.clone();
    let found = ctx.services.env.blocking(move || {
        let ctx = &of_task;
        let image = of_task.services.metadata.image();
        let hosted = match requested.topics {
            None => ctx.services.partitions.all(),
            Some(names) => {
                let ids: BTreeSet<_> = names.iter().filter_map(|name| Some(image.topics.by_name(name)?.id)).collect();
                ids.into_iter().flat_map(|id| ctx.services.partitions.of_topic(id)).collect()
            }
        };
        let mut found = UnstableWrites::default();
        for partition in &hosted {
            found.writes.extend(writes_in(ctx, partition));
            if found.writes.len() > 2 * UNSTABLE_WRITES_MAX {
                retain_most_idle(&mut found);
            }
        }
        retain_most_idle(&mut found);
        found
    });
    Ok(found.await)
}

pub(super) async fn owners(ctx: &Context, requested: TransactionOwnersRequest) -> Result<TransactionOwners, ApiError> {
    let image = ctx.services.metadata.image();
    let wanted = BTreeSet::from_iter(requested.producer_ids);
    let shards =
        image.topics.by_name(internal_topics::TRANSACTION_STATE).map_or(&[][..], |topic| &topic.partitions[..]);
    let led = (0..).zip(shards).filter(|(_, shard)| shard.leader == Some(ctx.services.node)).map(|(index, _)| index);
    let wanted = &wanted;
    let requested = led.map(|shard| async move {
        let owners = ctx.services.env.timeout(SHARD_TIMEOUT, owners_in(ctx, shard, wanted)).await;
        Some((shard, owners?.ok()?))
    });
    let (shards_answered, owners): (Vec<_>, Vec<_>) = join_all(requested).await.into_iter().flatten().unzip();
    Ok(TransactionOwners { owners: owners.concat(), shards: shards_answered, shard_count: shards.len() })
}

fn writes_in(ctx: &Context, partition: &Arc<Partition>) -> Vec<UnstableWrite> {
    let Some((offsets, producers)) = partition.open_transactions() else { return Vec::new() };
    let may = |operation| ctx.may(operation, ResourceType::Topic, partition.topic());
    let is_operator = || ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    if !(may(Operation::Read) || (may(Operation::Describe) && is_operator())) {
        return Vec::new();
    }
    let now_ms = ctx.services.env.wall_ms();
    let writes = producers.into_iter().filter_map(|producer| {
        Some(UnstableWrite {
            topic: partition.topic().to_string(),
            partition: partition.index(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch,
            first_offset: producer.txn_first_offset?,
            idle_ms: now_ms.saturating_sub(producer.last_seen_ms).max(0),
            last_stable: offsets.last_stable,
            end: offsets.high_watermark,
        })
    });
    writes.collect()
}

fn retain_most_idle(found: &mut UnstableWrites) {
    found.writes.sort_by_key(|write| Reverse(write.idle_ms));
    found.left_out += found.writes.len().saturating_sub(UNSTABLE_WRITES_MAX);
    found.writes.truncate(UNSTABLE_WRITES_MAX);
}

async fn owners_in(
    ctx: &Context,
    shard: PartitionIndex,
    wanted: &BTreeSet<ProducerId>,
) -> Result<Vec<TransactionOwner>, ErrorCode> {
    let coordinator = &ctx.services.transactions.coordinator;
    let list = ListTransactions { states: IN_PROGRESS_STATES.to_vec(), producer_ids: Vec::new(), duration_ms: None };
    let mut owners = Vec::new();
    for listed in coordinator.send_to_partition(shard, list).await? {
        if wanted.contains(&listed.producer_id) {
            let described = coordinator.send_to_partition(shard, DescribeTransaction(listed.id.clone())).await?;
            let under_way = described.filter(|described| IN_PROGRESS_STATES.contains(&described.state));
            owners.extend(under_way.map(|described| owner(ctx, &listed.id, described)));
        }
    }
    Ok(owners)
}

fn owner(ctx: &Context, id: &str, described: TransactionDescription) -> TransactionOwner {
    let may_describe = |resource_type, name: &str| ctx.may(Operation::Describe, resource_type, name);
    let topics = described.topics.into_iter().filter(|topic| may_describe(ResourceType::Topic, &topic.topic));
    TransactionOwner {
        producer_id: described.producer.id,
        transactional_id: may_describe(ResourceType::TransactionalId, id).then(|| id.to_owned()),
        state: described.state.name().to_owned(),
        age_ms: ctx.services.env.wall_ms().saturating_sub(described.start_ms).max(0),
        timeout_ms: (described.timeout_ms < i32::MAX).then_some(described.timeout_ms.into()),
        topics: topics.map(|topic| (topic.topic.to_string(), topic.partitions)).collect(),
    }
}
