//! Checks for requests that involve delay topics: setting a target, producing, and modifying the delivery state.
//!
//! Invariant: the broker writes to a target topic only if the target was set by a principal that may both read the
//! delay topic and write to the target.

use std::sync::Arc;

use bytes::Bytes;

use crate::context::{Context, Services};
use ottla_admin::delays::DelayedPartition;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::DELAY_GROUP_PREFIX;
use ottla_config::queues::{DELAY_TARGET, DelaySettings, delay_target};
use ottla_config::{CompressionType, TimestampType, TopicSettings};
use ottla_metadata::delay_topics::delay_chain;
use ottla_metadata::{ResourceKind, SettingAlteration, SettingMap};
use ottla_partitions::{AppendRejected, Partition};
use ottla_records::due::{DueRules, check_due};
use ottla_security::acl::{Operation, ResourceType};

/// The service principal and client ID that deliver delayed records.
pub const DELAY_SERVICE: &str = "ottla-delay";

/// Registers the callback behind [`delayed_partitions`], because delivery runs in a layer above this crate. Later calls
/// have no effect.
pub fn set_delay_reporter(services: &Services, reporter: Box<dyn Fn() -> Vec<DelayedPartition> + Send + Sync>) {
    services.delays.get_or_init(|| reporter);
}

/// The partitions of delay topics that this broker delivers.
pub fn delayed_partitions(services: &Services) -> Vec<DelayedPartition> {
    services.delays.get().map(|report| report()).unwrap_or_default()
}

/// Checks that the client has the permissions that delivery from `topic` to `target` uses: Read on the former and Write
/// on the latter.
pub(crate) fn authorize_target(ctx: &Context, topic: &str, target: &str) -> Result<(), ApiError> {
    let denied = |_| {
        let why = format!(
            "Setting {DELAY_TARGET} requires the Read permission on topic {topic}, and the Write permission on topic \
             {target}."
        );
        ApiError::new(ErrorCode::TopicAuthorizationFailed, why)
    };
    ctx.require(Operation::Read, ResourceType::Topic, topic).map_err(denied)?;
    ctx.require(Operation::Write, ResourceType::Topic, target).map_err(denied)
}

/// As [`authorize_target`], if an alteration sets a target. It is checked even if it seems unchanged, because this
/// node's metadata may be behind.
pub(crate) fn authorize_change(ctx: &Context, requested: &SettingAlteration) -> Result<(), ApiError> {
    match delay_target(&requested.alteration.applied(&SettingMap::new()))
        .filter(|_| requested.kind == ResourceKind::Topic)
    {
        Some(target) => authorize_target(ctx, &requested.name, target),
        None => Ok(()),
    }
}

/// Rejects a client's change to the group in which a delay topic keeps its cursor.
pub(crate) fn check_group(ctx: &Context, group: &str) -> Result<(), ApiError> {
    let Some(topic) = group.strip_prefix(DELAY_GROUP_PREFIX).filter(|_| !ctx.principal.is_service()) else {
        return Ok(());
    };
    let why = format!("This group records which records of the delay topic {topic} have been delivered.");
    let is_used = delay_target(&ctx.services.metadata.image().settings.of(ResourceKind::Topic, topic)).is_some();
    if is_used { Err(ApiError::new(ErrorCode::GroupAuthorizationFailed, why)) } else { Ok(()) }
}

/// Rejects group membership and share groups under a group ID that a delay topic uses now or may use later. Either
/// would prevent the delivery from committing its cursor. Offset commits are not rejected here, because a restore
/// commits offsets before it sets the target.
pub(crate) fn check_membership(ctx: &Context, group: &str) -> Result<(), ApiError> {
    if !group.starts_with(DELAY_GROUP_PREFIX) || ctx.principal.is_service() {
        return Ok(());
    }
    let why = format!("Group IDs that start with {DELAY_GROUP_PREFIX} are reserved for delay topics.");
    Err(ApiError::new(ErrorCode::GroupAuthorizationFailed, why))
}

/// Rejects a client's use of the transactional IDs that are reserved for delay topic delivery.
pub(crate) fn check_transactional_id(ctx: &Context, id: &str) -> Result<(), ErrorCode> {
    let is_reserved = id.starts_with(DELAY_GROUP_PREFIX) && !ctx.principal.is_service();
    if is_reserved { Err(ErrorCode::TransactionalIdAuthorizationFailed) } else { Ok(()) }
}

/// Rejects a batch that has no valid due times, or that would block the partition because the target rejects it.
pub(crate) async fn check_produced(
    services: &Services,
    partition: &Arc<Partition>,
    delay: &DelaySettings,
    batch: &Bytes,
) -> Result<(), AppendRejected> {
    partition.check_format(batch).await?;
    let config = services.config.load_full();
    let image = services.metadata.image();
    let settings = |name: String| (config.topic(&image.settings.of(ResourceKind::Topic, &name)), name);
    let targets = Vec::from_iter(delay_chain(&image, &delay.target).into_iter().map(settings));
    drop(image);
    let rules = DueRules {
        now_ms: services.env.wall_ms(),
        delay_ms_max: delay.delay_ms_max,
        has_append_time: partition.settings().message_timestamp_type == TimestampType::LogAppendTime,
        target_bytes_max: targets.iter().map(|(target, _)| uncompressed_bytes_max(target)).min().unwrap_or(0),
        is_target_compacted: targets.iter().any(|(target, _)| target.cleanup_policy.compact),
    };
    let checked = batch.clone();
    services.env.blocking(move || check_due(&checked, &rules)).await?;
    for (target, name) in targets {
        let strategies = target.schema_validation();
        if strategies != [None; 2] {
            let check_schemas = services.schema_check.get().ok_or(ErrorCode::NotEnoughReplicas)?;
            check_schemas(name, strategies, batch.clone()).await?;
        }
    }
    Ok(())
}

/// The largest batch size that fits the topic even if the topic's compression codec enlarges the batch.
fn uncompressed_bytes_max(topic: &TopicSettings) -> usize {
    const FRAME_BYTES: usize = 128;
    let limit = usize::try_from(topic.max_message_bytes).unwrap_or(0);
    match topic.compression_type {
        CompressionType::Producer | CompressionType::Uncompressed => limit,
        CompressionType::Snappy => limit.saturating_sub(limit / 7 + FRAME_BYTES),
        _ => limit.saturating_sub(limit / 128 + FRAME_BYTES),
    }
}
