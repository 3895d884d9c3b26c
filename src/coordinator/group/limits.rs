//! The broker's group settings, which are read again for each decision (pure).

use std::ops::RangeInclusive;

use crate::shard::DecisionContext;
use ottla_base::ids::WallMillis;
use ottla_config::GroupSettings;
use ottla_image::ResourceKind;

/// The broker's settings for groups.
pub struct GroupLimits {
    /// `group.min.session.timeout.ms` to `group.max.session.timeout.ms`
    pub session_timeout_ms: RangeInclusive<i32>,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i64,
    /// `group.max.size`, in members.
    pub max_size: usize,
    /// `offset.metadata.max.bytes`; counted in UTF-16 units, as Kafka does.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub expiry_interval_ms: i64,
}

impl GroupLimits {
    pub fn of(context: &DecisionContext<'_>) -> GroupLimits {
        let settings = context.config.broker();
        GroupLimits {
            session_timeout_ms: settings.group_min_session_timeout_ms..=settings.group_max_session_timeout_ms,
            initial_rebalance_delay_ms: i64::from(settings.group_initial_rebalance_delay_ms.max(0)),
            max_size: usize::try_from(settings.group_max_size).unwrap_or(0),
            offset_metadata_max_bytes: usize::try_from(settings.offset_metadata_max_bytes).unwrap_or(0),
            offsets_retention_ms: i64::from(settings.offsets_retention_minutes) * 60_000,
            expiry_interval_ms: settings.offsets_retention_check_interval_ms,
        }
    }
}

pub(super) fn group_settings(context: &DecisionContext<'_>, group: &str) -> GroupSettings {
    context.config.group(&context.image.settings.of(ResourceKind::Group, group))
}

/// Returns the time `timeout_ms` after `moment`. Timeouts come from clients, so a negative one is treated as zero and a
/// huge one as infinite.
pub(super) fn after(moment: WallMillis, timeout_ms: impl Into<i64>) -> WallMillis {
    moment.saturating_add(timeout_ms.into().max(0))
}
