//! The offsets that an instance commits, and the positions that it reads from.

use std::collections::BTreeMap;

use serde_json::json;

use super::call::{V2Call, V2Response};
use super::consumers::{illegal_state, instance_of};
use super::fields::{self, BodyFields};
use crate::errors::kafka_error;
use crate::instances::RestInstanceGuard;
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;
use ottla_base::timestamps::parse_timestamp;
use ottla_client::{ClientError, GroupPosition, PartitionName, SeekTarget};
use ottla_schemas::json::Json;
use ottla_web::{WebError, WebResponse};

const OFFSET_FIELDS: &[&str] = &["topic", "partition", "offset", "metadata"];

/// Commits offsets. The body specifies the last processed offsets, so each is committed plus one.
pub(super) async fn commit(mut call: V2Call) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    let position = |entry: &BodyFields<'_>| {
        let offset = entry.natural::<i64>("offset")?.saturating_add(1);
        let metadata = entry.text("metadata")?.unwrap_or_default().to_owned();
        if metadata.len() > i16::MAX as usize {
            return Err(entry.wrong("metadata", "be shorter than 32 KiB"));
        }
        Ok((entry.partition_name()?, GroupPosition { offset, metadata }))
    };
    let listed = BodyFields::of(&body, &["offsets"])?.objects("offsets", OFFSET_FIELDS)?;
    let offsets = listed.map(|entries| entries.iter().map(position).collect::<Result<_, WebError>>()).transpose()?;
    instance.turn(&call.proxy.env).await?.consumer.commit(offsets).await.map_err(instance_error)?;
    call.json(&json!([]))
}

pub(super) async fn committed(mut call: V2Call) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    if body == Json::Null {
        return Err(WebError::new(40402, "No partitions specified: the request body must list the partitions."));
    }
    let names = fields::partitions(&body)?;
    let found = instance.turn(&call.proxy.env).await?.consumer.committed(&names).await.map_err(instance_error)?;
    // A partition can be listed many times. Each time, its metadata is held both as a JSON value and as escaped text.
    let metadata_bytes: usize = names.iter().filter_map(|name| Some(found.get(name)?.metadata.len())).sum();
    let _memory = call.request.caller.memory().reserve(8 * metadata_bytes).await?;
    let offsets = names.iter().filter_map(|name| {
        let GroupPosition { offset, metadata } = found.get(name)?;
        Some(json!({ "topic": name.topic, "partition": name.partition, "offset": offset, "metadata": metadata }))
    });
    call.json(&json!({ "offsets": offsets.collect::<Vec<_>>() }))
}

pub(super) async fn seek(mut call: V2Call) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    let fields = BodyFields::of(&body, &["offsets", "timestamps"])?;
    if body == Json::Null {
        return Err(fields.wrong("offsets", "be specified unless the timestamps field is set"));
    }
    let mut targets = BTreeMap::new();
    for entry in fields.objects("offsets", OFFSET_FIELDS)?.unwrap_or_default() {
        targets.insert(entry.partition_name()?, SeekTarget::Offset(entry.natural("offset")?));
    }
    for entry in fields.objects("timestamps", &["topic", "partition", "timestamp", "metadata"])?.unwrap_or_default() {
        let at_ms = entry.text("timestamp")?.and_then(parse_time);
        let at_ms = at_ms.ok_or_else(|| entry.wrong("timestamp", "be a time such as 2030-01-31T12:00:00Z"))?;
        targets.insert(entry.partition_name()?, SeekTarget::Time(at_ms));
    }
    move_to(instance.turn(&call.proxy.env).await?, targets).await
}

pub(super) async fn seek_to_beginning(call: V2Call) -> V2Response {
    seek_all(call, SeekTarget::Beginning).await
}

pub(super) async fn seek_to_end(call: V2Call) -> V2Response {
    seek_all(call, SeekTarget::End).await
}

/// Like [`kafka_error`], but for the errors of a consumer instance.
pub(super) fn instance_error(error: ClientError) -> WebError {
    match error.code() {
        ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
            illegal_state(&format!(
                "the consumer instance is not a current member of its group ({error}). Fetch records to rejoin \
                the group, then retry"
            ))
        }
        ErrorCode::TopicAuthorizationFailed => {
            WebError::new(40301, format!("Not authorized to access topics: {}", String::from(error)))
        }
        ErrorCode::MessageTooLarge | ErrorCode::CorruptMessage => WebError::new(
            40801,
            format!("Error deserializing {}. Seek past the record to continue.", String::from(error)),
        ),
        // 40403 would mean that the instance no longer exists.
        ErrorCode::UnknownTopicOrPartition => WebError::new(40402, String::from(error)),
        ErrorCode::GroupIdNotFound => WebError::new(40002, String::from(error)),
        _ => kafka_error(error),
    }
}

/// An empty list stands for all assigned partitions.
async fn seek_all(mut call: V2Call, target: SeekTarget) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    let names = fields::partitions(&body)?;
    let turn = instance.turn(&call.proxy.env).await?;
    let names = if names.is_empty() { turn.consumer.assignment() } else { names };
    move_to(turn, names.into_iter().map(|name| (name, target)).collect()).await
}

async fn move_to(mut turn: RestInstanceGuard, targets: BTreeMap<PartitionName, SeekTarget>) -> V2Response {
    let assigned = turn.consumer.assignment();
    if let Some(name) = targets.keys().find(|name| assigned.binary_search(name).is_err()) {
        return Err(illegal_state(&format!("No current assignment for partition {name}")));
    }
    turn.consumer.seek(targets).await.map_err(instance_error)?;
    Ok(WebResponse::empty(204))
}

/// Parses a time in RFC 3339 format, or in seconds since the epoch.
fn parse_time(text: &str) -> Option<WallMillis> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite());
    seconds.map(|seconds| (seconds * 1000.0).round() as WallMillis).or_else(|| parse_timestamp(text))
}
