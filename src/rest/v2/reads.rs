//! A consumer read, which collects records until it has enough or its timeout expires.
//!
//! Invariants: a read waits for records and for memory until its timeout, and for the schema registry at most one
//! second longer. Records count as consumed only once the response is complete, so a request that is abandoned earlier
//! loses none. An error is returned only if no record precedes it; otherwise the next read encounters it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::call::{V2Call, V2Response};
use super::consumers::{illegal_state, instance_of};
use super::positions::instance_error;
use super::rendering::{self, RecordSchemas, RenderedRecords};
use crate::format::{EmbeddedFormat, PLAIN};
use crate::instances::{InstanceReadSettings, RestInstance};
use crate::proxy::compute;
use ottla_base::error::ErrorCode;
use ottla_base::memory::{FairPermit, http_record_bytes};
use ottla_client::{ConsumedRecord, ConsumerPoll, take_within};
use ottla_registry::{SchemaRef, SchemaSelector};
use ottla_web::{Method, Operation, ResourceType, WebError, WebResponse, json_tree_cost};

/// Without this grace period, reads with a short timeout could never fetch a schema that this node has to request, or
/// decode records.
const SCHEMA_GRACE: Duration = Duration::from_millis(500);
const SMALL_RECORD_BYTES: usize = 16 << 10;
const RECORD_BYTES_MAX: usize = 32 << 20;
/// Memory use as a multiple of the record size: the record, its batch, and its Base64 text.
const RECORD_COPIES: usize = 4;
/// The amount that a read may take regardless of free memory. The connection limit bounds the number of such responses.
const SMALL_READ_BYTES: usize = 16 << 10;

/// The limits of one read.
struct ReadBounds {
    deadline: Instant,
    bytes_max: usize,
    habits: InstanceReadSettings,
}

/// A response body, which holds its memory reservation until it is sent.
#[derive(Default)]
struct RecordsBody {
    text: String,
    room: Vec<OwnedSemaphorePermit>,
    /// Held instead of the last part of `room` if the pool had no free memory for it.
    work_permits: Option<FairPermit>,
    /// The reservation for a first record that is larger than `work_permits` covers.
    large_record_permit: Option<FairPermit>,
}

pub(super) async fn read(call: V2Call) -> V2Response {
    if call.request.method == Method::HEAD {
        return Err(WebError::new(
            405,
            "HTTP 405 Method Not Allowed: HEAD is not supported, because fetching advances the consumer's position",
        ));
    }
    let instance = instance_of(&call)?;
    let query = &call.request.query;
    let habits = instance.habits;
    let content_type = content_type(&call, habits.format)?;
    let positive = |name| Ok::<_, WebError>(query.number(name)?.filter(|number| *number > 0).map(|it| it as u64));
    let timeout = positive("timeout")?.map_or(Duration::MAX, Duration::from_millis).min(habits.timeout);
    let bytes_max = positive("max_bytes")?.map_or(usize::MAX, |bytes| bytes as usize);
    let bytes_max = bytes_max.min(call.proxy.instances.settings.response_bytes_max);
    let bounds = ReadBounds { deadline: call.proxy.env.now() + timeout, bytes_max, habits };
    let mut body = tokio::select! {
        biased;
        error = instance.ended() => return Err(error),
        body = Box::pin(gather(&call, &instance, &bounds)) => body?,
    };
    // Each record begins with a comma.
    body.text.replace_range(..body.text.len().min(1), "[");
    body.text.push(']');
    Ok(WebResponse::new(200, content_type, Bytes::from_owner(body)).irrevocable())
}

/// Negotiates the response's media type. As in Confluent's proxy, the three schema formats are interchangeable.
fn content_type(call: &V2Call, format: EmbeddedFormat) -> Result<&'static str, WebError> {
    let mut offered = vec![format.media_type()];
    match format {
        EmbeddedFormat::Binary => offered.push(PLAIN),
        EmbeddedFormat::Json => {}
        EmbeddedFormat::Schema(_) => {
            let others = EmbeddedFormat::ALL.into_iter().filter(|other| matches!(other, EmbeddedFormat::Schema(_)));
            offered.extend(others.map(EmbeddedFormat::media_type));
        }
    }
    let why =
        || format!("This consumer instance uses format {}, so the Accept header must be {}", format.name(), offered[0]);
    call.request.accepted(&offered).map_err(|_| WebError::new(40601, why()))
}

async fn gather(call: &V2Call, instance: &Arc<RestInstance>, bounds: &ReadBounds) -> Result<RecordsBody, WebError> {
    let env = &call.proxy.env;
    let instances = &call.proxy.instances;
    let mut body = RecordsBody::default();
    let Some(turn) = env.timeout(bounds.deadline - env.now(), instance.turn(env)).await else { return Ok(body) };
    let mut turn = turn?;
    if turn.consumer.interest().is_none() && turn.consumer.assignment().is_empty() {
        return Err(illegal_state("the instance has neither a subscription nor an assignment"));
    }
    let mut reading = turn.consumer.read();
    let mut count = 0;
    let mut data_bytes = 0;
    loop {
        if !reading.wait(bounds.deadline).await.map_err(instance_error)? {
            break;
        }
        let work_permits =
            env.timeout(bounds.deadline - env.now(), instances.work_permits.take(call.request.caller.owner(), 1));
        let Some(work_permits) = work_permits.await else { break };
        call.request.caller.check_login().await?;
        // Clients that do not read their responses may hold all memory. Others then get small responses.
        let bytes_max =
            bounds.bytes_max.min(SMALL_READ_BYTES.max(instances.memory.available_permits() / RECORD_COPIES));
        let Some(records) = take(call, &mut reading, bytes_max, &mut body.large_record_permit).await? else { break };
        data_bytes += records.iter().map(ConsumedRecord::data_bytes).sum::<usize>();
        let (rendered, is_whole) = render(call, bounds, &mut reading, records).await;
        count += rendered.count;
        if let Some(error) = rendered.failure.filter(|_| count == 0) {
            return Err(error);
        }
        let room = Arc::clone(&instances.memory).try_acquire_many_owned(rendered.text.len() as u32).ok();
        let has_enough = room.is_none() || bounds.habits.bytes_min.is_some_and(|bytes_min| data_bytes > bytes_min);
        body.work_permits =
            (room.is_none() && rendered.text.len() > SMALL_READ_BYTES * RECORD_COPIES).then_some(work_permits);
        body.room.extend(room);
        body.text = if body.text.is_empty() { rendered.text } else { body.text + &rendered.text };
        if has_enough || !is_whole || env.now() >= bounds.deadline {
            break;
        }
    }
    reading.finish();
    instances.consumed_records.fetch_add(count as u64, Ordering::Relaxed);
    Ok(body)
}

/// The next records. If the first is too large for an ordinary read, `memory` gets a reservation for it.
async fn take(
    call: &V2Call,
    reading: &mut ConsumerPoll<'_>,
    bytes_max: usize,
    memory: &mut Option<FairPermit>,
) -> Result<Option<Vec<ConsumedRecord>>, WebError> {
    let mut record_bytes_max = http_record_bytes(call.proxy.env.memory().shares().limit_bytes);
    let mut taken = reading.take(bytes_max).await;
    while taken.as_ref().is_err_and(|error| error.code() == ErrorCode::MessageTooLarge)
        && record_bytes_max < RECORD_BYTES_MAX
    {
        record_bytes_max = RECORD_BYTES_MAX.min(2 * record_bytes_max);
        *memory = None;
        match call.request.caller.memory().reserve(RECORD_COPIES * record_bytes_max).await {
            Err(error) if error.status == 413 => break,
            reserved => *memory = Some(reserved?),
        }
        taken = take_within(reading, bytes_max, record_bytes_max).await;
    }
    taken.map_err(instance_error)
}

/// Renders as many records as possible as JSON, and returns whether that was all of them. The others are put back.
async fn render(
    call: &V2Call,
    bounds: &ReadBounds,
    reading: &mut ConsumerPoll<'_>,
    records: Vec<ConsumedRecord>,
) -> (RenderedRecords, bool) {
    let records = Arc::new(records);
    let format = bounds.habits.format;
    let mut schemas = RecordSchemas::new();
    let mut topics = BTreeSet::new();
    let mut ready = 0;
    let mut failure = None;
    for record in records.iter() {
        failure = prepare(call, bounds, record, &mut topics, &mut schemas).await.err();
        if failure.is_some() {
            break;
        }
        ready += 1;
    }
    let shared = Arc::clone(&records);
    let mut rendered = match format {
        EmbeddedFormat::Schema(_) => {
            let env = call.proxy.env.clone();
            let end = bounds.deadline + SCHEMA_GRACE;
            let is_late = move || env.now() >= end;
            let registry = call.proxy.registry.on_behalf_of(&call.request.caller);
            let job = registry.work(move |it| rendering::render_with_schemas(&shared[..ready], &schemas, it, is_late));
            let env = &call.proxy.env;
            env.timeout(end + SCHEMA_GRACE - env.now(), job).await.unwrap_or_default()
        }
        _ => {
            let bytes = records.iter().map(|record| record.data_bytes() + 100).sum();
            let (count, room) = reserve_for_parsing(call, &records, format).await;
            (ready, failure) = if count < ready { (count, room.as_ref().err().cloned()) } else { (ready, failure) };
            compute(&call.request.caller, bytes, move || (rendering::plain(&shared[..ready], format), room).0).await
        }
    };
    rendered.failure = rendered.failure.or(failure.filter(|_| rendered.count == ready));
    reading.put_back(&records[rendered.count..]);
    let is_whole = rendered.count == records.len();
    (rendered, is_whole)
}

/// Returns how many of the records can be parsed as JSON, and a memory reservation for the largest. The read's own
/// permit covers small records.
async fn reserve_for_parsing(
    call: &V2Call,
    records: &Arc<Vec<ConsumedRecord>>,
    format: EmbeddedFormat,
) -> (usize, Result<Option<FairPermit>, WebError>) {
    let is_large = |record: &ConsumedRecord| format == EmbeddedFormat::Json && record.data_bytes() > SMALL_RECORD_BYTES;
    let Some(first_large) = records.iter().position(is_large) else { return (records.len(), Ok(None)) };
    let memory = call.request.caller.memory();
    let shared = Arc::clone(records);
    let cost_of = |record: &ConsumedRecord| record.key.iter().chain(&record.value).map(|it| json_tree_cost(it)).sum();
    let costs: Vec<usize> = memory.compute(move || shared.iter().map(cost_of).collect()).await;
    if let Ok(room) = memory.reserve_within(costs.iter().copied().max().unwrap_or(0), Duration::ZERO).await {
        return (records.len(), Ok(Some(room)));
    }
    let room = memory.reserve(costs[first_large]).await;
    (first_large + usize::from(room.is_ok()), room.map(Some))
}

/// Checks that the caller of this request may read the record, which may have been fetched for an earlier request, and
/// looks up its schemas. `topics` holds the topics that were already checked.
async fn prepare<'r>(
    call: &V2Call,
    bounds: &ReadBounds,
    record: &'r ConsumedRecord,
    topics: &mut BTreeSet<&'r str>,
    schemas: &mut RecordSchemas,
) -> Result<(), WebError> {
    let topic = &record.source.topic;
    let caller = &call.request.caller;
    let env = &call.proxy.env;
    if topics.insert(topic) && !caller.may(Operation::Read, ResourceType::Topic, topic) {
        return Err(WebError::new(40301, format!("Not authorized to access topics: [{topic}]")));
    }
    let EmbeddedFormat::Schema(schema_type) = bounds.habits.format else { return Ok(()) };
    for part in rendering::PARTS {
        let Some(framed) = rendering::framed(record, part)? else { continue };
        let key = rendering::schema_key(&framed.schema);
        if schemas.contains_key(&key) {
            continue;
        }
        let subject = &format!("{topic}-{part}");
        let wanted = match framed.schema {
            SchemaRef::Id(id) => SchemaSelector::Id { id, subject },
            SchemaRef::Guid(guid) => SchemaSelector::Guid(guid),
        };
        let found = env.timeout(bounds.deadline - env.now() + SCHEMA_GRACE, call.proxy.registry.find(caller, wanted));
        let found = found.await.ok_or_else(|| WebError::new(50003, "The schema registry request timed out"))?;
        let found = found.map_err(|error| match error.status {
            404 | 422 => rendering::undecodable(record, part, error),
            _ => error,
        })?;
        if found.schema_type != schema_type {
            let why = format!("the schema type is {}, not {}", found.schema_type.name(), schema_type.name());
            return Err(rendering::undecodable(record, part, why));
        }
        schemas.insert(key, found);
    }
    Ok(())
}

impl AsRef<[u8]> for RecordsBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
