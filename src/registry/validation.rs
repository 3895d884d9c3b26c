//! Broker-side schema validation: every key or value in a batch must reference a schema that is registered under its
//! subject.
//!
//! Invariants: the payload is never read, and null passes. A batch is rejected for an unknown schema only based on a
//! state that has caught up; without such a state, the error is one that producers retry. Validation never waits for
//! work on HTTP requests.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::record_names::NameSource;
use crate::registry::SchemaRegistry;
use crate::state::RegistryState;
use crate::worker::SchemaWorker;
use crate::{Framed, SchemaRef};
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_config::SubjectStrategy;
use ottla_records::{BatchHeader, BatchRecordSelection, Codec, ProduceRejected, Record, visit_records};
use ottla_schemas::SchemaType;

/// A larger batch is not read on its connection's thread.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// The maximum number of records that a rejection lists.
const RECORD_ERRORS_MAX: usize = 100;
const PARTS: [&str; 2] = ["key", "value"];

/// One batch, and the validation that its topic requires.
struct BatchCheck {
    topic: String,
    /// The subject name strategies for keys and for values.
    strategies: [Option<SubjectStrategy>; 2],
    batch: Bytes,
}

/// Cached validation results, keyed by part (0 for the key, 1 for the value), schema and message indexes.
type SchemaValidationCache = BTreeMap<(usize, SchemaRef, Vec<i32>), Result<(), String>>;

impl SchemaRegistry {
    /// Validates a batch. The batch must already have passed the format checks, so that it decodes within the topic's
    /// limits.
    pub fn check_batch(
        &self,
        topic: String,
        strategies: [Option<SubjectStrategy>; 2],
        batch: Bytes,
    ) -> BoxFuture<'static, Result<(), ProduceRejected>> {
        Box::pin(self.clone().check(Arc::new(BatchCheck { topic, strategies, batch })))
    }

    async fn check(self, check: Arc<BatchCheck>) -> Result<(), ProduceRejected> {
        if let Some(state) = self.0.follower.loaded()
            && self.faults(&check, state).await?.is_empty()
        {
            return Ok(());
        }
        let unavailable =
            |message| ProduceRejected { code: ErrorCode::NotEnoughReplicas, message, records: Vec::new() };
        let state = self.caught_up().await.map_err(|why| unavailable(why.message))?;
        let records = self.faults(&check, state).await?;
        let Some((_, first)) = records.first() else { return Ok(()) };
        self.0.rejected_records.fetch_add(records.len() as u64, Ordering::Relaxed);
        let message = format!("Records were rejected by schema validation. {}", first.as_deref().unwrap_or_default());
        Err(ProduceRejected { code: ErrorCode::InvalidRecord, message, records })
    }

    async fn faults(
        &self,
        check: &Arc<BatchCheck>,
        state: Arc<RegistryState>,
    ) -> Result<Vec<(i32, Option<String>)>, ProduceRejected> {
        let is_plain = BatchHeader::parse(&check.batch).is_ok_and(|header| header.codec() == Ok(Codec::None));
        let parses = check.strategies.iter().flatten().any(|strategy| *strategy != SubjectStrategy::Topic);
        let faults = |worker: Option<SchemaWorker>| {
            let registry = self.clone();
            let check = Arc::clone(check);
            let state = Arc::clone(&state);
            move || check.faults(&mut NameSource { names: &registry.0.validation, state: &state, worker })
        };
        let found = match is_plain && check.batch.len() <= INLINE_BYTES_MAX {
            true => faults(None)()?,
            false => self.0.follower.parts.env.blocking(faults(None)).await?,
        };
        if parses && !found.is_empty() {
            return self.0.validation.thread.run(faults(Some(self.worker()))).await;
        }
        Ok(found)
    }
}

impl BatchCheck {
    /// The invalid records, by their index in the batch.
    fn faults(&self, names: &mut NameSource<'_>) -> Result<Vec<(i32, Option<String>)>, ProduceRejected> {
        let mut faults = Vec::new();
        let mut verdicts = SchemaValidationCache::new();
        let mut index = 0;
        visit_records(&self.batch, &BatchRecordSelection::since(i64::MIN), |record| {
            let checked = |part: usize| self.check(names, &mut verdicts, &record, part).map_err(|why| (part, why));
            if let Err((part, why)) = (0..2).try_for_each(checked) {
                faults.push((index, Some(format!("The {} of record {index} is invalid: {why}", PARTS[part]))));
            }
            index += 1;
            if faults.len() < RECORD_ERRORS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(faults)
    }

    fn check(
        &self,
        names: &mut NameSource<'_>,
        verdicts: &mut SchemaValidationCache,
        record: &Record,
        part: usize,
    ) -> Result<(), String> {
        let (Some(strategy), Some(data)) = (self.strategies[part], [&record.key, &record.value][part]) else {
            return Ok(());
        };
        let state = names.state;
        let header = record.headers.iter().rfind(|header| header.key == Framed::HEADERS[part]);
        let framed = Framed::parse(data, header.and_then(|header| header.value.as_deref())).map_err(|why| why.0)?;
        let known = || match framed.schema {
            SchemaRef::Id(id) => state.with_id("", id).next(),
            SchemaRef::Guid(guid) => state.with_guid(guid).next(),
        };
        let mut indexes = Vec::new();
        if strategy != SubjectStrategy::Topic
            && known().is_some_and(|one| one.content.known_type() == Ok(SchemaType::Protobuf))
        {
            indexes = framed.open(SchemaType::Protobuf).map_err(|why| why.0)?.0;
        }
        let verdict = verdicts.entry((part, framed.schema, indexes)).or_insert_with_key(|(_, schema, indexes)| {
            let one = known().ok_or_else(|| format!("schema {schema} is not registered"))?;
            let subject = match strategy {
                SubjectStrategy::Topic => format!("{}-{}", self.topic, PARTS[part]),
                SubjectStrategy::Record => names.record_name(one, indexes)?,
                SubjectStrategy::TopicRecord => format!("{}-{}", self.topic, names.record_name(one, indexes)?),
            };
            let target = state.resolve_alias(&subject);
            let is_there = match *schema {
                SchemaRef::Id(id) => state.with_id_in(&target, id).is_some(),
                SchemaRef::Guid(guid) => state.with_guid_in(&target, guid).next().is_some(),
            };
            is_there.then_some(()).ok_or_else(|| format!("schema {schema} is not registered under subject {subject}"))
        });
        verdict.clone()
    }
}
