//! The settings of delay topics, and Ottla's own settings of share groups. Pure.

use std::collections::BTreeMap;

use super::layers::Config;
use super::table::{LaterGroupSettings, LaterTopicSettings, TopicSettings, group_row, topic_row};
use ottla_base::ids::{Offset, check_topic_name};

/// The topic setting that makes a topic a delay topic.
pub const DELAY_TARGET: &str = "ottla.delay.target";
/// The topic setting that pauses the delivery.
pub const DELAY_PAUSED: &str = "ottla.delay.paused";
/// The group setting that limits the records of a share fetch.
pub const SHARE_POLL_RECORDS: &str = "ottla.share.max.poll.records";
/// Starts the name of every setting of a delay topic.
pub const DELAY_PREFIX: &str = "ottla.delay.";

/// The settings of a topic that has a target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelaySettings {
    pub target: String,
    pub delay_ms: i64,
    pub delay_ms_max: i64,
    pub is_paused: bool,
}

/// The delay target in a topic's overrides, if it has one.
pub fn delay_target(own: &BTreeMap<String, String>) -> Option<&str> {
    own.get(DELAY_TARGET).map(|target| target.trim()).filter(|target| !target.is_empty())
}

/// The metadata to commit with `offset` in a delay topic's group, so that all records from there on are delivered.
pub fn cursor_metadata_at(offset: Offset) -> String {
    format!("1;{offset};-1")
}

/// The initial and maximum back-off, in milliseconds, of a share group with the overrides `own`.
pub fn share_backoff_ms(config: &Config, own: &BTreeMap<String, String>) -> (u64, u64) {
    let settings = LaterGroupSettings::read(&|name: &str| config.override_or_inherited(group_row(name)?, own));
    let first_ms = settings.ottla_share_backoff_ms.unsigned_abs();
    (first_ms, settings.ottla_share_backoff_max_ms.unsigned_abs().max(first_ms))
}

/// The maximum number of records that one fetch acquires for a share group with the overrides `own`, if it has a limit.
pub fn share_poll_records_max(config: &Config, own: &BTreeMap<String, String>) -> Option<i64> {
    let settings = LaterGroupSettings::read(&|name: &str| config.override_or_inherited(group_row(name)?, own));
    Some(i64::from(settings.ottla_share_max_poll_records)).filter(|records| *records > 0)
}

impl DelaySettings {
    /// Returns `None` if the topic with the overrides `own` is not a delay topic.
    pub fn of(config: &Config, own: &BTreeMap<String, String>) -> Option<DelaySettings> {
        let target = delay_target(own)?.to_owned();
        let settings = LaterTopicSettings::read(&|name: &str| config.override_or_inherited(topic_row(name)?, own));
        Some(DelaySettings {
            target,
            delay_ms: settings.ottla_delay_ms,
            delay_ms_max: settings.ottla_delay_max_ms,
            is_paused: settings.ottla_delay_paused,
        })
    }

    /// Checks the settings against the other settings of their topic.
    pub(super) fn check(&self, config: &Config, topic: &TopicSettings) -> Result<(), String> {
        let DelaySettings { target, delay_ms, delay_ms_max, .. } = self;
        check_topic_name(target).map_err(|why| format!("Invalid value for {DELAY_TARGET}: {why}"))?;
        if config.is_own_topic(target) {
            Err(format!("Invalid value for {DELAY_TARGET}: {target} is an internal topic."))
        } else if topic.cleanup_policy.compact {
            Err(format!("A topic with {DELAY_TARGET} cannot be compacted, because compaction deletes waiting records."))
        } else if topic.remote_storage_enable {
            Err(format!("A topic with {DELAY_TARGET} cannot use tiered storage. Its target can."))
        } else if delay_ms > delay_ms_max {
            Err(format!("ottla.delay.ms is {delay_ms}, which exceeds ottla.delay.max.ms ({delay_ms_max})."))
        } else {
            Ok(())
        }
    }
}
