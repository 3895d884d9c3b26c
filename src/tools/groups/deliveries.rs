//! Findings about the deliveries of a share group: failed dead-letter writes, discarded records, expired locks and
//! redeliveries. Pure.

use super::finding::{GroupFinding, GroupHealth, RecordPosition, finding};
use ottla_admin::delays::{
    DeadLetterCause, DeadLetterFailure, RECENT_DELIVERIES_MS, RecordRange, ShareProblem, ShareRetries,
};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{counted, format_duration, shell_quote};

/// The recent problems of a group, the most severe first.
pub(super) fn problems(group: &str, retries: &ShareRetries, now_ms: WallMillis) -> Vec<GroupFinding> {
    let age = |problem| retries.age_ms(problem, now_ms).map(|ms| format_duration(ms - ms % 1000));
    let failure = retries.last_dead_letter_failure.as_ref().zip(age(ShareProblem::DeadLettersFailing));
    let found = [
        failure.map(|(failure, age)| failed_dead_letters(retries, failure, &age)),
        age(ShareProblem::DiscardingRecords).map(|age| discarded(retries, &age)),
        age(ShareProblem::LocksExpiring).map(|age| expired_locks(group, retries, &age)),
    ];
    found.into_iter().flatten().collect()
}

pub(super) fn waiting(retries: &ShareRetries) -> Option<GroupFinding> {
    let sentence = format!("The group has {} waiting for a retry", counted(retries.waiting, "record"));
    let advice = "They are delivered again when their back-off ends.";
    (retries.waiting > 0).then(|| finding(GroupHealth::Neutral, &sentence, advice))
}

/// Recent redeliveries, unless the finding about expired locks reports them.
pub(super) fn redeliveries(retries: &ShareRetries, now_ms: WallMillis) -> Option<GroupFinding> {
    let age_ms = now_ms.saturating_sub(retries.last_redelivery_ms?);
    if age_ms >= RECENT_DELIVERIES_MS || retries.age_ms(ShareProblem::LocksExpiring, now_ms).is_some() {
        return None;
    }
    let advice = format!(
        "The last was {} ago. A record is delivered again if its consumer releases it, or exits without acknowledging \
         it.",
        format_duration(age_ms - age_ms % 1000)
    );
    let sentence = format!("The group has had {}", counted(retries.redeliveries, "repeated delivery attempt"));
    Some(finding(GroupHealth::Neutral, &sentence, &advice))
}

pub(super) fn incomplete() -> GroupFinding {
    let advice = "A broker did not respond, or runs an earlier version that does not count them.";
    finding(GroupHealth::Neutral, "Expired locks and failed dead-letter writes may be missing from this report", advice)
}

fn failed_dead_letters(retries: &ShareRetries, failure: &DeadLetterFailure, age: &str) -> GroupFinding {
    let records = counted(retries.failed_dead_letters, "record");
    let sentence = format!("{records} could not be written to the dead-letter topic {}", failure.topic);
    // The other causes can apply to some partitions or records only.
    let is_setting = matches!(
        failure.cause,
        DeadLetterCause::MissingTopic
            | DeadLetterCause::NotEnabled
            | DeadLetterCause::WrongPrefix
            | DeadLetterCause::FeatureDisabled
    );
    let is_fixed = is_setting && retries.last_dead_letter_ms > Some(failure.at_ms);
    let (remedy, command) = if is_fixed { ("Later writes have succeeded.", None) } else { remedy(failure) };
    let advice = format!(
        "The last write failed {age} ago: {}. {remedy} The group does not receive these records again, but they stay \
         in their original topic until retention deletes them. {}",
        failure.message.trim_end_matches('.'),
        locations(retries)
    );
    let first = retries.failed_ranges.first();
    let read = first.map(|RecordRange { topic, partition, first, last, .. }| {
        let until = last.saturating_add(1);
        format!("ottla consume {} --partition {partition} --from {first} --until {until}", shell_quote(topic))
    });
    GroupFinding {
        commands: command.into_iter().chain(read).collect(),
        record: first.map(|it| RecordPosition { topic: it.topic.clone(), partition: it.partition, offset: it.first }),
        ..finding(GroupHealth::Losing, &sentence, advice.trim_end())
    }
}

/// What to do about a failure, and the command that does it.
fn remedy(failure: &DeadLetterFailure) -> (&'static str, Option<String>) {
    const ENABLE: &str = "errors.deadletterqueue.group.enable=true";
    let topic = shell_quote(&failure.topic);
    match failure.cause {
        DeadLetterCause::MissingTopic => (
            "Create the topic, or correct the group's errors.deadletterqueue.topic.name.",
            Some(format!("ottla topics create {topic} --config {ENABLE}")),
        ),
        DeadLetterCause::NotEnabled => {
            ("Enable that setting on the topic.", Some(format!("ottla topics alter {topic} --config {ENABLE}")))
        }
        DeadLetterCause::WrongPrefix => ("Configure the group with a dead-letter topic that has this prefix.", None),
        DeadLetterCause::FeatureDisabled => ("Run `kafka-features upgrade --feature share.version=2`.", None),
        DeadLetterCause::Denied => (
            "Grant the brokers' principal Write permission on the topic.",
            Some(format!("ottla refusals --topic {topic}")),
        ),
        DeadLetterCause::Unavailable => (
            "Check that the topic's partitions have a leader and enough in-sync replicas.",
            Some(format!("ottla topics describe {topic}")),
        ),
        DeadLetterCause::Rejected => (
            "Check that the topic's settings allow these records, such as max.message.bytes and cleanup.policy.",
            Some(format!("ottla refusals --topic {topic}")),
        ),
    }
}

/// A sentence with the offsets of the records that have no dead-letter record; empty if none is known.
fn locations(retries: &ShareRetries) -> String {
    let ranges = &retries.failed_ranges;
    let text = |RecordRange { topic, partition, first, last, .. }: &RecordRange| match first == last {
        true => format!("{topic}-{partition} at offset {first}"),
        false => format!("{topic}-{partition} at offsets {first} to {last}"),
    };
    let list = Vec::from_iter(ranges.iter().map(text)).join(", ");
    let listed: i128 = ranges.iter().map(|range| i128::from(range.last) - i128::from(range.first) + 1).sum();
    match listed {
        0 => String::new(),
        _ if listed >= retries.failed_dead_letters.into() => format!("They are in {list}."),
        _ => format!("The latest are in {list}. The brokers log all of them as \"dead-letter write failed\"."),
    }
}

fn discarded(retries: &ShareRetries, age: &str) -> GroupFinding {
    let records = counted(retries.discarded, "record");
    let advice = format!(
        "The last was discarded {age} ago. Such records are not delivered again, but are copied to the group's \
         dead-letter topic if it has one. To retry for longer, set ottla.share.backoff.ms."
    );
    let sentence = format!("The group has discarded {records} that reached share.delivery.count.limit");
    finding(GroupHealth::Losing, &sentence, &advice)
}

fn expired_locks(group: &str, retries: &ShareRetries, age: &str) -> GroupFinding {
    let sentence = format!("{} expired, so jobs may have run more than once", counted(retries.expired_locks, "lock"));
    let advice = format!(
        "The last expired {age} ago, and the group has had {}. A consumer must acknowledge all records of a poll \
         within share.record.lock.duration.ms. If a single job takes longer, renew its lock or increase that setting. \
         If a poll returns several slow jobs, limit it with ottla.share.max.poll.records.",
        counted(retries.redeliveries, "repeated delivery attempt")
    );
    let limit = format!("ottla configs set --group {} ottla.share.max.poll.records=1", shell_quote(group));
    GroupFinding { commands: vec![limit], ..finding(GroupHealth::Troubled, &sentence, &advice) }
}
