//! The handlers that create and delete a consumer instance, and manage its subscription and assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::call::{V2Call, V2Response};
use super::fields::{self, BodyFields};
use crate::format::EmbeddedFormat;
use crate::instances::{InstanceKey, InstanceReadSettings, RestInstance, RestInstanceGuard};
use ottla_base::ids::check_topic_name;
use ottla_client::{
    GroupConsumer, GroupConsumerSettings, IsolationLevel, OffsetResetPolicy, TopicSubscription, matching_within,
};
use ottla_schemas::json::Json;
use ottla_web::{Operation, ResourceType, WebError, WebResponse, encode_segment};

/// The maximum length of a group name, an instance name or a topic pattern.
const NAME_BYTES_MAX: usize = 1000;
/// The maximum number of topics in a subscription, and of partitions in a manual assignment.
const LISTED_MAX: usize = 10_000;
const BYTES_MIN: [&str; 2] = ["fetch.min.bytes", "responseMinBytes"];
const BYTES_MIN_MAX: i32 = 10_000_000;
const TIMEOUT: [&str; 2] = ["consumer.request.timeout.ms", "requestWaitMs"];
const SETTINGS: &[&str] = &[
    "id",
    "name",
    "format",
    "auto.offset.reset",
    "auto.commit.enable",
    "isolation.level",
    BYTES_MIN[0],
    BYTES_MIN[1],
    TIMEOUT[0],
    TIMEOUT[1],
];

pub(super) async fn create(mut call: V2Call) -> V2Response {
    if call.parameters[0].len() > NAME_BYTES_MAX {
        return Err(WebError::new(422, format!("The group name must not exceed {NAME_BYTES_MAX} bytes")));
    }
    may_consume(&call)?;
    let body = call.body().await?;
    let instances = &call.proxy.instances;
    let caller = &call.request.caller;
    let group = &call.parameters[0];
    let fields = BodyFields::of(&body, SETTINGS)?;
    let name = match fields.text("id")?.or(fields.text("name")?) {
        Some(name) if (1..=NAME_BYTES_MAX).contains(&name.len()) => name.to_owned(),
        Some(_) => return Err(fields.wrong("name", format_args!("be 1 to {NAME_BYTES_MAX} bytes long"))),
        None => format!("rest-consumer-{}", call.proxy.env.random_text()),
    };
    let resets = [
        ("latest", OffsetResetPolicy::Latest),
        ("earliest", OffsetResetPolicy::Earliest),
        ("none", OffsetResetPolicy::Fail),
    ];
    let mut levels = [("read_uncommitted", IsolationLevel::Everything), ("read_committed", IsolationLevel::Committed)];
    levels.rotate_left(usize::from(instances.settings.reads_committed));
    let settings = GroupConsumerSettings {
        group: group.clone(),
        reset: choice(&fields, "auto.offset.reset", &resets)?,
        commits_itself: choice(&fields, "auto.commit.enable", &[("true", true), ("false", false)])?,
        visible: choice(&fields, "isolation.level", &levels)?,
        memory: Arc::clone(&instances.memory),
    };
    let habits = habits(&fields, instances.settings.request_timeout)?;
    let [for_group, for_records] = [(); 2].map(|()| caller.own_client("ottla-rest-consumer"));
    let key = InstanceKey { principal: Arc::clone(caller.owner()), group: group.clone(), name: name.clone() };
    instances.add(key, caller, habits, GroupConsumer::new(for_group, for_records, settings))?;
    let path = format!("consumers/{}/instances/{}", encode_segment(group), encode_segment(&name));
    call.json(&json!({ "instance_id": name, "base_uri": format!("{}/{path}", call.proxy.base_url(&call.request)) }))
}

/// Deletes an instance. This requires no permission, so that an instance that has lost its permissions can still be
/// deleted.
pub(super) async fn delete(call: V2Call) -> V2Response {
    call.proxy.instances.remove(&key_of(&call)).await?;
    Ok(WebResponse::empty(204))
}

pub(super) async fn subscribe(mut call: V2Call) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    // A short pattern can take long to compile.
    let memory = call.request.caller.memory();
    let (interest, bytes) = memory.compute(move || parse_sized_subscription(&body)).await?;
    let held = memory.reserve(bytes).await?;
    let mut turn = instance.turn(&call.proxy.env).await?;
    match (turn.consumer.interest(), interest) {
        (_, TopicSubscription::Listed(topics)) if topics.is_empty() => turn.consumer.unsubscribe().await,
        (None, _) if !turn.consumer.assignment().is_empty() => return Err(exclusive()),
        (Some(TopicSubscription::Listed(_)), TopicSubscription::Matching(..))
        | (Some(TopicSubscription::Matching(..)), TopicSubscription::Listed(_)) => return Err(exclusive()),
        (_, interest) => turn.consumer.subscribe(interest),
    }
    *instance.subscription_memory.lock() = Some(held);
    Ok(WebResponse::empty(204))
}

pub(super) async fn subscription(call: V2Call) -> V2Response {
    let topics = lock_instance(&call).await?.consumer.topics();
    call.json(&json!({ "topics": topics }))
}

pub(super) async fn unsubscribe(call: V2Call) -> V2Response {
    lock_instance(&call).await?.consumer.unsubscribe().await;
    Ok(WebResponse::empty(204))
}

pub(super) async fn assign(mut call: V2Call) -> V2Response {
    let instance = instance_of(&call)?;
    let body = call.body().await?;
    let partitions = fields::partitions(&body)?;
    if partitions.len() > LISTED_MAX {
        return Err(WebError::new(422, format!("partitions must not have more than {LISTED_MAX} entries")));
    }
    let mut turn = instance.turn(&call.proxy.env).await?;
    if turn.consumer.interest().is_some() && !partitions.is_empty() {
        return Err(exclusive());
    }
    turn.consumer.assign(partitions.into_iter().collect()).await;
    Ok(WebResponse::empty(204))
}

pub(super) async fn assignment(call: V2Call) -> V2Response {
    let names = lock_instance(&call).await?.consumer.assignment();
    let partitions = names.iter().map(|name| json!({ "topic": name.topic, "partition": name.partition }));
    call.json(&json!({ "partitions": partitions.collect::<Vec<_>>() }))
}

/// Looks up the instance in the path. Its clients use the address of the request that created it, so this request is
/// authorized too.
pub(super) fn instance_of(call: &V2Call) -> Result<Arc<RestInstance>, WebError> {
    let instance = call.proxy.instances.find(&key_of(call), &call.request.caller)?;
    may_consume(call).map(|()| instance)
}

/// The error for a request that the instance cannot serve in its current state.
pub(super) fn illegal_state(why: &str) -> WebError {
    WebError::new(40903, format!("Illegal state: {why}"))
}

async fn lock_instance(call: &V2Call) -> Result<RestInstanceGuard, WebError> {
    instance_of(call)?.turn(&call.proxy.env).await
}

fn key_of(call: &V2Call) -> InstanceKey {
    let group = call.parameters[0].clone();
    let name = call.parameters[1].clone();
    InstanceKey { principal: Arc::clone(call.request.caller.owner()), group, name }
}

fn may_consume(call: &V2Call) -> Result<(), WebError> {
    let group = &call.parameters[0];
    match call.request.caller.may(Operation::Read, ResourceType::Group, group) {
        true => Ok(()),
        false => Err(WebError::new(40301, format!("Not authorized to read group {group}"))),
    }
}

fn exclusive() -> WebError {
    illegal_state(
        "topics, topic_pattern and partitions are mutually exclusive. To switch between them, delete the \
        subscription first",
    )
}

/// Parses a setting whose value must be one of `words`. The first entry is the default.
fn choice<T: Copy>(fields: &BodyFields<'_>, name: &str, words: &[(&str, T)]) -> Result<T, WebError> {
    let given = fields.text(name)?.unwrap_or(words[0].0).trim();
    words.iter().find(|(word, _)| word.eq_ignore_ascii_case(given)).map(|(_, meant)| *meant).ok_or_else(|| {
        let known = words.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
        WebError::new(42204, format!("Invalid consumer configuration: {name} must be one of {known}"))
    })
}

fn habits(fields: &BodyFields<'_>, timeout: Duration) -> Result<InstanceReadSettings, WebError> {
    let formats = EmbeddedFormat::ALL.map(|format| (format.name(), format));
    let number = |[name, alias]: [&str; 2]| Ok::<_, WebError>(fields.number::<i32>(name)?.or(fields.number(alias)?));
    let given = number(TIMEOUT)?.map(|timeout_ms| Duration::from_millis(timeout_ms.max(0) as u64));
    let bytes_min = number(BYTES_MIN)?.unwrap_or(-1);
    if !(-1..=BYTES_MIN_MAX).contains(&bytes_min) {
        let why = format!("Invalid consumer configuration: fetch.min.bytes must be from -1 to {BYTES_MIN_MAX}");
        // Confluent's code for this error does not begin with its HTTP status.
        return Err(WebError { status: 422, ..WebError::new(40001, why) });
    }
    Ok(InstanceReadSettings {
        format: choice(fields, "format", &formats).map_err(|error| WebError::new(422, error.message))?,
        bytes_min: usize::try_from(bytes_min).ok(),
        timeout: given.unwrap_or(timeout),
    })
}

/// Parses the subscription, and returns it with an approximate upper bound on the memory of its compiled pattern.
fn parse_sized_subscription(body: &Json) -> Result<(TopicSubscription, usize), WebError> {
    let within = |bytes| parse_subscription(body, bytes).map(|interest| (interest, 4 * bytes));
    within(16 << 10).or_else(|_| within(256 << 10)).or_else(|_| within(4 << 20))
}

fn parse_subscription(body: &Json, automaton_bytes: usize) -> Result<TopicSubscription, WebError> {
    let fields = BodyFields::of(body, &["topics", "topic_pattern"])?;
    match (fields.list("topics")?, fields.text("topic_pattern")?) {
        (Some(topics), _) if topics.len() > LISTED_MAX => {
            Err(fields.wrong("topics", format_args!("not have more than {LISTED_MAX} entries")))
        }
        (Some(topics), _) => {
            let named = topics.iter().map(|topic| {
                let name = topic.as_str().ok_or_else(|| fields.wrong("topics", "be a list of strings"))?;
                check_topic_name(name)
                    .map_err(|why| fields.wrong("topics", format_args!("contain valid topic names: {why}")))?;
                Ok(name.to_owned())
            });
            Ok(TopicSubscription::Listed(named.collect::<Result<BTreeSet<_>, WebError>>()?))
        }
        (None, Some(pattern)) if (1..=NAME_BYTES_MAX).contains(&pattern.len()) => {
            matching_within(pattern, automaton_bytes)
                .map_err(|why| fields.wrong("topic_pattern", format_args!("be a regular expression: {why}")))
        }
        (None, Some(_)) => Err(fields.wrong("topic_pattern", format_args!("be 1 to {NAME_BYTES_MAX} bytes long"))),
        (None, None) => Err(fields.wrong("topics", "be specified unless topic_pattern is set")),
    }
}
