//! Admission of state that outlasts a request: producer IDs, transactional IDs, groups, offsets and ACLs.
//!
//! Invariants: only what does not exist yet is rejected. While half of a limit is free, nothing is looked up. If a
//! coordinator cannot say what exists, the request goes on and gets the coordinator's own error.

use std::collections::BTreeSet;

use crate::context::Context;
use crate::offset_commits::CheckedOffsets;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::memory::{StateLimit, acl_bytes};
use ottla_base::phrases::byte_size;
use ottla_broker::principal::owner_of;
use ottla_coordinator::group::{CommitTopic, FetchOffsets, GROUP_BYTES, OFFSET_BYTES, ReadGroupStandings};
use ottla_coordinator::transaction::{DescribeTransaction, TRANSACTIONAL_ID_BYTES};
use ottla_metadata::{memory_of_acls, memory_of_new_acl};
use ottla_partitions::{Partition, new_producer_bytes};
use ottla_records::BatchHeader;
use ottla_security::acl::Acl;

const PRODUCERS: &str = "producer IDs and transactional IDs";
const GROUPS: &str = "groups and offsets";

/// Rejects the first batch of a producer in a partition if there is no memory for its state.
pub(crate) fn admit_producer(ctx: &Context, partition: &Partition, batch: &[u8]) -> Result<(), ApiError> {
    let state = &ctx.services.env.memory().producers;
    if state.is_ample() {
        return Ok(());
    }
    let header = BatchHeader::parse(batch).ok().filter(BatchHeader::has_producer);
    let more = header.and_then(|header| new_producer_bytes(partition, header.producer_id));
    more.map_or(Ok(()), |more| admit(ctx, state, PRODUCERS, more))
}

pub(crate) async fn admit_transactional_id(ctx: &Context, id: &str) -> Result<(), ApiError> {
    let (state, coordinator) = (&ctx.services.env.memory().producers, &ctx.services.transactions.coordinator);
    if state.is_ample() || !matches!(coordinator.send(id, DescribeTransaction(id.into())).await, Ok(None)) {
        return Ok(());
    }
    admit(ctx, state, PRODUCERS, TRANSACTIONAL_ID_BYTES + id.len())
}

/// Rejects a request that would create `group` if there is no memory for it.
pub(crate) async fn admit_group(ctx: &Context, group: &str) -> Result<(), ApiError> {
    let state = &ctx.services.env.memory().groups;
    if state.is_ample() {
        return Ok(());
    }
    match ctx.services.groups.send(group, ReadGroupStandings::Of(group.into())).await {
        Ok(found) if found.is_empty() => admit(ctx, state, GROUPS, GROUP_BYTES + group.len()),
        _ => Ok(()),
    }
}

/// Takes the partitions for which `group` has no offset out of a commit if there is no memory for them.
pub(crate) async fn admit_offsets(ctx: &Context, group: &str, mut offsets: CheckedOffsets) -> CheckedOffsets {
    let state = &ctx.services.env.memory().groups;
    if state.is_ample() {
        return offsets;
    }
    let indexes = |topic: &CommitTopic| (topic.name.clone(), topic.partitions.iter().map(|it| it.index).collect());
    let topics = Some(offsets.known.iter().map(indexes).collect());
    let stored = FetchOffsets { group: group.into(), topics, require_stable: true, member: None };
    let Ok(stored) = ctx.services.groups.send(group, stored).await else { return offsets };
    let mut new = BTreeSet::new();
    for topic in &stored {
        let absent = topic.partitions.iter().filter(|it| it.offset == -1 && it.code == ErrorCode::None);
        new.extend(absent.map(|it| (topic.topic.clone(), it.index)));
    }
    let mut more = 0;
    for topic in &offsets.known {
        let added = topic.partitions.iter().filter(|it| new.contains(&(topic.name.clone(), it.index)));
        more += added.map(|it| OFFSET_BYTES + it.metadata.len()).sum::<usize>();
    }
    if more > 0 && new.len() == stored.iter().map(|topic| topic.partitions.len()).sum::<usize>() {
        more += GROUP_BYTES + group.len();
    }
    if more > 0 && admit(ctx, state, GROUPS, more).is_err() {
        offsets.reject(ErrorCode::PolicyViolation, |topic, index| new.contains(&(topic.clone(), index)));
    }
    offsets
}

/// Rejects a request if there is no memory for those of its ACLs that do not exist.
pub(crate) fn admit_acls(ctx: &Context, acls: &[Acl]) -> Result<(), ApiError> {
    let (image, memory) = (ctx.services.metadata.image(), ctx.services.env.memory());
    let more: usize = acls.iter().map(|acl| memory_of_new_acl(&image.acls, acl)).sum();
    let (used, limit) = (memory_of_acls(&image.acls), acl_bytes(memory.shares().limit_bytes));
    match more == 0 || memory.acls.admit(&owner_of(&ctx.principal), more, (used, limit)) {
        true => Ok(()),
        false => Err(rejection(ctx, "ACLs", (used, limit))),
    }
}

fn admit(ctx: &Context, state: &StateLimit, kind: &str, more: usize) -> Result<(), ApiError> {
    match state.admit(&owner_of(&ctx.principal), more) {
        true => Ok(()),
        false => Err(rejection(ctx, kind, (state.used(), state.limit()))),
    }
}

/// Also logs the reason, because several responses have no field for it.
fn rejection(ctx: &Context, kind: &str, (used, limit): (usize, usize)) -> ApiError {
    let (used, limit) = (byte_size(used as u64), byte_size(limit as u64));
    let reason = format!(
        "This broker has no memory for new {kind} of {}: they take {used} of {limit}, and the last fifth is \
         reserved for principals that have added little. Raise ottla.memory.bytes, or let unused ones expire or \
         delete them.",
        ctx.principal
    );
    if ctx.services.env.memory().should_log_rejection(ctx.services.env.wall_ms()) {
        tracing::warn!(client_id = &*ctx.request.client_id, reason, "new client state rejected");
    }
    ApiError::new(ErrorCode::PolicyViolation, reason)
}
