//! Admission control for state that outlives a request: producer IDs, transactional IDs, groups, members, offsets, ACLs
//! and group settings.
//!
//! Invariants: only state that does not exist yet is rejected. While half of a limit is free, no lookup is made. If a
//! coordinator cannot report what exists, the request proceeds and gets the coordinator's own error.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::Context;
use crate::delay_topics::{check_group, check_membership, check_transactional_id};
use crate::offset_commits::CheckedOffsets;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{ProducerId, TopicIdPartition};
use ottla_base::memory::{StateLimit, acl_bytes};
use ottla_base::phrases::byte_size;
use ottla_broker::principal::owner_of;
use ottla_coordinator::group::{
    CommitTopic, FetchOffsets, FetchedTopic, GROUP_BYTES, MEMBER_BYTES, OFFSET_BYTES, ReadGroupStandings,
};
use ottla_coordinator::transaction::{DescribeTransaction, TRANSACTIONAL_ID_BYTES, TransactionTopic};
use ottla_metadata::{
    ClusterImage, ResourceKind, SettingAlteration, memory_of_acls, memory_of_group, memory_of_groups, memory_of_new_acl,
};
use ottla_partitions::{Partition, new_producer_bytes};
use ottla_records::BatchHeader;
use ottla_security::acl::Acl;

const PRODUCERS: &str = "producer IDs and transactional IDs";
const GROUPS: &str = "groups and offsets";
/// The metadata of an existing offset may always grow to this size.
const TYPICAL_METADATA_BYTES: usize = 256;
/// An existing member may always join again with this much metadata.
const TYPICAL_JOIN_BYTES: usize = 16 << 10;

/// Rejects the first batch of a producer in a partition if there is no memory for its state.
pub(crate) fn admit_producer(ctx: &Context, partition: &Partition, batch: &[u8]) -> Result<(), ApiError> {
    let state = &ctx.services.env.memory().producers;
    if state.has_headroom() {
        return Ok(());
    }
    let header = BatchHeader::parse(batch).ok().filter(BatchHeader::has_producer);
    let more = header.and_then(|header| new_producer_bytes(partition, header.producer_id));
    more.map_or(Ok(()), |more| admit(ctx, state, PRODUCERS, more))
}

/// Rejects partitions for a transaction if there is no memory for the state that its markers would create. Only the
/// partitions that this broker leads are known here.
pub(crate) fn admit_transaction(
    ctx: &Context,
    producer: ProducerId,
    topics: &[TransactionTopic],
) -> Result<(), ApiError> {
    let state = &ctx.services.env.memory().producers;
    let image = ctx.services.metadata.image();
    let ids = topics
        .iter()
        .filter(|_| !state.has_headroom())
        .filter_map(|it| Some((image.topics.by_name(&it.topic)?.id, it)));
    let ids =
        ids.flat_map(|(topic, it)| it.partitions.iter().map(move |&partition| TopicIdPartition { topic, partition }));
    match ids.filter_map(|id| new_producer_bytes(&*ctx.services.partitions.hosted(id).ok()?, producer)).sum() {
        0 => Ok(()),
        more => admit(ctx, state, PRODUCERS, more),
    }
}

pub(crate) async fn admit_transactional_id(ctx: &Context, id: &str) -> Result<(), ApiError> {
    check_transactional_id(ctx, id)?;
    let state = &ctx.services.env.memory().producers;
    let coordinator = &ctx.services.transactions.coordinator;
    if state.has_headroom() || !matches!(coordinator.send(id, DescribeTransaction(id.into())).await, Ok(None)) {
        return Ok(());
    }
    admit(ctx, state, PRODUCERS, TRANSACTIONAL_ID_BYTES + id.len())
}

/// Rejects a new member, or any member with unusually large `offered_bytes`, if there is no memory for it or its group.
pub(crate) async fn admit_member(
    ctx: &Context,
    group: &str,
    is_new: bool,
    offered_bytes: usize,
) -> Result<(), ApiError> {
    let state = &ctx.services.env.memory().members;
    if !state.has_headroom() && (is_new || offered_bytes > TYPICAL_JOIN_BYTES) {
        admit(ctx, state, "group members", MEMBER_BYTES + offered_bytes)?;
    }
    if is_new { admit_group(ctx, group).await } else { check_membership(ctx, group) }
}

/// Rejects a request that would create `group` if there is no memory for it.
pub(crate) async fn admit_group(ctx: &Context, group: &str) -> Result<(), ApiError> {
    check_membership(ctx, group)?;
    let state = &ctx.services.env.memory().groups;
    if state.has_headroom() {
        return Ok(());
    }
    match ctx.services.groups.send(group, ReadGroupStandings::Of(group.into())).await {
        Ok(found) if found.is_empty() => admit(ctx, state, GROUPS, GROUP_BYTES + group.len()),
        _ => Ok(()),
    }
}

/// Removes the partitions for which `group` has no offset yet from a commit, if there is no memory for them.
pub(crate) async fn admit_offsets(ctx: &Context, group: &str, mut offsets: CheckedOffsets) -> CheckedOffsets {
    if let Err(rejected) = check_group(ctx, group) {
        offsets.reject(rejected.code, |_, _| true);
        return offsets;
    }
    let state = &ctx.services.env.memory().groups;
    if state.has_headroom() {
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
    if state.used() > state.limit() / 2 * 3 {
        reject_grown_metadata(&stored, &mut offsets);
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

/// Rejects offsets whose metadata has grown. This is the last defense against offsets that were admitted while small
/// and then filled with metadata.
fn reject_grown_metadata(stored: &[FetchedTopic], offsets: &mut CheckedOffsets) {
    let sizes =
        stored.iter().flat_map(|topic| topic.partitions.iter().map(|it| ((&topic.topic, it.index), it.metadata.len())));
    let sizes: BTreeMap<_, _> = sizes.collect();
    let mut grown = BTreeSet::new();
    for topic in &offsets.known {
        let bytes_max = |index| sizes.get(&(&topic.name, index)).map_or(0, |bytes| *bytes).max(TYPICAL_METADATA_BYTES);
        let larger = topic.partitions.iter().filter(|it| it.metadata.len() > bytes_max(it.index));
        grown.extend(larger.map(|it| (topic.name.clone(), it.index)));
    }
    offsets.reject(ErrorCode::OffsetMetadataTooLarge, |topic, index| grown.contains(&(topic.clone(), index)));
}

/// Rejects a request if there is no memory for the new ACLs in it.
pub(crate) fn admit_acls(ctx: &Context, acls: &[Acl]) -> Result<(), ApiError> {
    let image = ctx.services.metadata.image();
    admit_to_image(ctx, &image, acls.iter().map(|acl| memory_of_new_acl(&image.acls, acl)).sum(), 0)
}

/// Rejects the settings of a group that has none if there is no memory for them. `pending` is what the request has
/// added so far.
pub(crate) fn admit_settings(
    ctx: &Context,
    requested: &SettingAlteration,
    pending: &mut usize,
) -> Result<(), ApiError> {
    let image = ctx.services.metadata.image();
    let current = image.settings.of(requested.kind, &requested.name);
    if requested.kind != ResourceKind::Group {
        return Ok(());
    }
    let [before, after] =
        [&*current, &requested.alteration.applied(&current)].map(|it| memory_of_group(&requested.name, it));
    let more =
        Some(after.saturating_sub(before)).filter(|more| before == 0 || *more > TYPICAL_METADATA_BYTES).unwrap_or(0);
    admit_to_image(ctx, &image, more, *pending).inspect(|()| *pending += more)
}

fn admit_to_image(ctx: &Context, image: &ClusterImage, more: usize, pending: usize) -> Result<(), ApiError> {
    let memory = ctx.services.env.memory();
    let used = memory_of_acls(&image.acls) + memory_of_groups(&image.settings) + pending;
    let limit = acl_bytes(memory.shares().limit_bytes);
    match more == 0 || memory.acls.admit(&owner_of(&ctx.principal), more, (used, limit)) {
        true => Ok(()),
        false => Err(rejection(ctx, "ACLs and group settings", used, limit)),
    }
}

fn admit(ctx: &Context, state: &StateLimit, kind: &str, more: usize) -> Result<(), ApiError> {
    match state.admit(&owner_of(&ctx.principal), more) {
        true => Ok(()),
        false => Err(rejection(ctx, kind, state.used(), state.limit())),
    }
}

/// Builds the error for rejected state. Also logs the reason, because several responses have no field for it.
fn rejection(ctx: &Context, kind: &str, used: usize, limit: usize) -> ApiError {
    let used = byte_size(used as u64);
    let limit = byte_size(limit as u64);
    let reason = format!(
        "This broker has no memory left for new {kind} from {}: {used} of {limit} is in use. The last 20% is reserved \
         for principals that use little of this memory. Raise ottla.memory.bytes, delete unused {kind}, or wait for \
         them to expire.",
        ctx.principal
    );
    if ctx.services.env.memory().should_log_rejection(ctx.services.env.wall_ms()) {
        tracing::warn!(
            client_id = &*ctx.request.client_id,
            reason,
            "new client state rejected: not enough memory to track more producers, groups or other client resources"
        );
    }
    ApiError::new(ErrorCode::PolicyViolation, reason)
}
