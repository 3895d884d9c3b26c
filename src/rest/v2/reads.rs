//! A read: the records that arrive until its timeout, or until it has enough.
//!
//! Invariants: a read waits for records and for memory until its timeout, and for the schema registry a second longer
//! at most. Records count as handed out only once the answer is whole, so a request that is abandoned before loses
//! none. An error is the answer only if no record came before it; else the next read meets it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::call::{V2Answer, V2Call};
use super::consumers::{illegal_state, instance_of};
use super::positions::instance_error;
use super::rendering::{self, RecordSchemas, RenderedRecords};
use crate::format::{EmbeddedFormat, PLAIN};
use crate::instances::{ReadHabits, RestInstance};
use ottla_client::{ConsumedRecord, ConsumerReading};
use ottla_registry::{SchemaRef, WantedSchema};
use ottla_web::{Operation, ResourceType, WebError, WebResponse};

/// Without it, reads with a short timeout would never get a schema that this node has to ask for, nor decode.
const SCHEMA_GRACE: Duration = Duration::from_millis(500);

/// The limits of one read.
struct ReadBounds {
    deadline: Instant,
    bytes_max: usize,
    habits: ReadHabits,
}

/// The body of an answer, which holds its memory until it is sent.
#[derive(Default)]
struct RecordsBody {
    text: String,
    room: Vec<OwnedSemaphorePermit>,
}

pub(super) async fn read(call: V2Call) -> V2Answer {
    let (instance, query) = (instance_of(&call)?, &call.request.query);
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
    Ok(WebResponse::new(200, content_type, Bytes::from_owner(body)))
}

/// As at Confluent, the three formats with a schema may stand for each other.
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
    let why = || format!("This consumer instance has the format {}: Accept must be {}", format.name(), offered[0]);
    call.request.accepted(&offered).map_err(|_| WebError::new(40601, why()))
}

async fn gather(call: &V2Call, instance: &Arc<RestInstance>, bounds: &ReadBounds) -> Result<RecordsBody, WebError> {
    let (env, instances, mut body) = (&call.proxy.env, &call.proxy.instances, RecordsBody::default());
    let Some(turn) = env.timeout(bounds.deadline - env.now(), instance.turn(env)).await else { return Ok(body) };
    let mut turn = turn?;
    if turn.consumer.interest().is_none() && turn.consumer.assignment().is_empty() {
        return Err(illegal_state("the instance has neither a subscription nor an assignment"));
    }
    let (mut reading, mut count, mut data_bytes) = (turn.consumer.read(), 0, 0);
    loop {
        if !reading.wait(bounds.deadline).await.map_err(instance_error)? {
            break;
        }
        let at_work = env.timeout(bounds.deadline - env.now(), Arc::clone(&instances.at_work).acquire_owned());
        let Some(Ok(at_work)) = at_work.await else { break };
        let Some(records) = reading.take(bounds.bytes_max).await.map_err(instance_error)? else { break };
        data_bytes += records.iter().map(ConsumedRecord::data_bytes).sum::<usize>();
        let (rendered, is_whole) = render(call, bounds, &mut reading, records).await;
        count += rendered.count;
        if let Some(error) = rendered.failure.filter(|_| count == 0) {
            return Err(error);
        }
        let room = Arc::clone(&instances.memory).try_acquire_many_owned(rendered.text.len() as u32).ok();
        let has_enough = room.is_none() || bounds.habits.bytes_min.is_some_and(|bytes_min| data_bytes > bytes_min);
        body.room.push(room.unwrap_or(at_work));
        body.text.push_str(&rendered.text);
        if has_enough || !is_whole || env.now() >= bounds.deadline {
            break;
        }
    }
    reading.finish();
    instances.consumed_records.fetch_add(count as u64, Ordering::Relaxed);
    Ok(body)
}

/// The JSON of as many records as can be shown, and whether that is all. The others are put back.
async fn render(
    call: &V2Call,
    bounds: &ReadBounds,
    reading: &mut ConsumerReading<'_>,
    records: Vec<ConsumedRecord>,
) -> (RenderedRecords, bool) {
    let (records, format) = (Arc::new(records), bounds.habits.format);
    let (mut schemas, mut topics) = (RecordSchemas::new(), BTreeSet::new());
    let (mut ready, mut failure) = (0, None);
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
            let (env, end) = (call.proxy.env.clone(), bounds.deadline + SCHEMA_GRACE);
            let is_late = move || env.now() >= end;
            let job =
                call.proxy.registry.work(move |it| rendering::by_schemas(&shared[..ready], &schemas, it, is_late));
            let env = &call.proxy.env;
            env.timeout(end + SCHEMA_GRACE - env.now(), job).await.unwrap_or_default()
        }
        _ => {
            let bytes = records.iter().map(|record| record.data_bytes() + 100).sum();
            call.proxy.compute(bytes, move || rendering::plain(&shared[..ready], format)).await
        }
    };
    rendered.failure = rendered.failure.or(failure.filter(|_| rendered.count == ready));
    reading.put_back(&records[rendered.count..]);
    let is_whole = rendered.count == records.len();
    (rendered, is_whole)
}

/// Checks that the caller of this request may read the record, which may have been fetched for an earlier one, and
/// finds its schemas. `topics` are those that were checked before.
async fn prepare<'r>(
    call: &V2Call,
    bounds: &ReadBounds,
    record: &'r ConsumedRecord,
    topics: &mut BTreeSet<&'r str>,
    schemas: &mut RecordSchemas,
) -> Result<(), WebError> {
    let (topic, caller, env) = (&record.source.topic, &call.request.caller, &call.proxy.env);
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
            SchemaRef::Id(id) => WantedSchema::Id { id, subject },
            SchemaRef::Guid(guid) => WantedSchema::Guid(guid),
        };
        let found = env.timeout(bounds.deadline - env.now() + SCHEMA_GRACE, call.proxy.registry.find(caller, wanted));
        let found = found.await.ok_or_else(|| WebError::new(50003, "The schema registry did not answer in time"))?;
        let found = found.map_err(|error| match error.status {
            404 | 422 => rendering::undecodable(record, part, error),
            _ => error,
        })?;
        if found.schema_type != schema_type {
            let why = format!("its schema is {}, not {}", found.schema_type.name(), schema_type.name());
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
