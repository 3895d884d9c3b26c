//! One rule of a topic policy, and the values of a topic that rules are about. Pure.
//!
//! Invariant: values are compared in canonical form, in which a list is a sorted set.

use std::collections::BTreeMap;

use crate::layers::Config;
use crate::table::{SettingRow, TOPIC_ROWS, topic_row};
use crate::value::SettingValue;
use ottla_base::phrases::{byte_size, format_duration};

/// The subject of a rule about the number of partitions.
pub const PARTITIONS: &str = "partitions";
/// The subject of a rule about the number of replicas.
pub const REPLICATION_FACTOR: &str = "replication_factor";

/// If set, it overrides `segment.bytes`.
const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";

/// The properties of a topic that policies check.
#[derive(Clone, Default, Debug)]
pub struct TopicPolicyInput {
    pub partitions: usize,
    pub replication_factor: usize,
    pub settings: BTreeMap<String, String>,
}

/// The allowed values of the partition count, of the replication factor or of one topic setting.
#[derive(Debug)]
pub(super) enum PolicyRule {
    /// Both bounds are inclusive, and at least one is present.
    Range { subject: &'static str, min: Option<String>, max: Option<String> },
    /// There is at least one value.
    OneOf { subject: &'static str, values: Vec<String> },
}

impl TopicPolicyInput {
    /// Turns the topic's own settings into its effective settings on a node with this configuration.
    pub fn with_defaults(self, config: &Config) -> TopicPolicyInput {
        let effective =
            |row: &SettingRow| Some((row.name.to_owned(), config.override_or_inherited(row, &self.settings)?));
        let settings = TOPIC_ROWS.iter().filter_map(effective).collect();
        TopicPolicyInput { partitions: self.partitions, replication_factor: self.replication_factor, settings }
    }

    /// `None` for a setting that has neither a value nor a default.
    fn value(&self, subject: &str) -> Option<String> {
        match subject {
            PARTITIONS => Some(self.partitions.to_string()),
            REPLICATION_FACTOR => Some(self.replication_factor.to_string()),
            "segment.bytes" if self.settings.contains_key(INTERNAL_SEGMENT_BYTES) => self.value(INTERNAL_SEGMENT_BYTES),
            key => {
                let value = canonical(key, self.settings.get(key)?);
                match fallback_key(key, &value) {
                    Some(other) => self.value(other),
                    None => Some(value),
                }
            }
        }
    }
}

impl PolicyRule {
    pub(super) fn subject(&self) -> &'static str {
        match self {
            PolicyRule::Range { subject, .. } | PolicyRule::OneOf { subject, .. } => subject,
        }
    }

    /// The value of `after` in words, if the rule does not allow it and it is worse than the value of `before`.
    pub(super) fn rejected_value(&self, before: Option<&TopicPolicyInput>, after: &TopicPolicyInput) -> Option<String> {
        let subject = self.subject();
        let old = before.map(|topic| topic.value(subject));
        let new = after.value(subject);
        let is_rejected = match self {
            PolicyRule::OneOf { values, .. } => {
                new.as_ref().is_none_or(|value| !values.contains(value)) && old.as_ref() != Some(&new)
            }
            PolicyRule::Range { min, max, .. } => {
                let number = |text: Option<&str>| amount(subject, text?);
                let previous = number(old.flatten().as_deref());
                let value = number(new.as_deref())?;
                let is_too_low = number(min.as_deref()).is_some_and(|min| value < min);
                let is_too_high = number(max.as_deref()).is_some_and(|max| value > max);
                (is_too_low && previous.is_none_or(|previous| value < previous))
                    || (is_too_high && previous.is_none_or(|previous| value > previous))
            }
        };
        is_rejected.then(|| new.map_or_else(|| "unset".to_owned(), |value| describe_value(subject, &value)))
    }

    /// The phrase that follows "must be" in a message.
    pub(super) fn allowed(&self) -> String {
        let words = |value: &String| describe_value(self.subject(), value);
        match self {
            PolicyRule::OneOf { values, .. } => Vec::from_iter(values.iter().map(words)).join(" or "),
            PolicyRule::Range { min, max, .. } => match (min.as_ref().map(words), max.as_ref().map(words)) {
                (Some(min), Some(max)) if min == max => min,
                (Some(min), Some(max)) => format!("between {min} and {max}"),
                (Some(min), None) => format!("at least {min}"),
                (None, max) => format!("at most {}", max.unwrap_or_default()),
            },
        }
    }
}

/// The canonical form of a setting's value.
pub(super) fn canonical(key: &str, text: &str) -> String {
    match topic_row(key).map(|row| row.kind.parse(text)) {
        Some(Ok(SettingValue::List(mut items))) => {
            items.sort_unstable();
            items.dedup();
            items.join(",")
        }
        Some(Ok(value)) => value.to_string(),
        _ => text.to_owned(),
    }
}

/// The setting whose value applies instead, if `value` only refers to it.
pub(super) fn fallback_key(key: &str, value: &str) -> Option<&'static str> {
    match (key, value) {
        ("local.retention.ms", "-2") => Some("retention.ms"),
        ("local.retention.bytes", "-2") => Some("retention.bytes"),
        ("remote.copy.lag.ms", "-1") => Some("local.retention.ms"),
        ("remote.copy.lag.bytes", "-1") => Some("local.retention.bytes"),
        _ => None,
    }
}

/// The number that bounds are compared with. An unlimited value is above every other.
pub(super) fn amount(subject: &str, value: &str) -> Option<f64> {
    let number: f64 = value.parse().ok()?;
    let may_be_unlimited = subject.contains("retention.")
        || subject.starts_with("remote.copy.lag.")
        || subject == "ottla.max.decompressed.batch.bytes";
    Some(if may_be_unlimited && number < 0.0 { f64::INFINITY } else { number })
}

/// A value with its meaning, such as `604800000 (7 d)`.
fn describe_value(subject: &str, value: &str) -> String {
    let meaning = match value.parse::<i64>() {
        _ if value.is_empty() => return "empty".to_owned(),
        Ok(number) if number == i64::MAX || amount(subject, value).is_some_and(f64::is_infinite) => {
            "unlimited".to_owned()
        }
        Ok(ms @ 1000..) if subject.ends_with(".ms") => format_duration(ms),
        Ok(bytes @ 1024..) if subject.ends_with(".bytes") => byte_size(bytes.unsigned_abs()),
        _ => return value.to_owned(),
    };
    format!("{value} ({meaning})")
}
