//! Group offset and lag metrics, with the same names as in kafka_exporter. The group's coordinator reports them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::series::set;
use ottla_base::ids::{Offset, PartitionIndex, TopicName};
use ottla_broker::diagnostics::groups::GroupTopicLag;
use ottla_coordinator::group::GroupId;
use ottla_metrics as table;

/// How long a scrape waits for the groups.
pub const GROUPS_TIMEOUT: Duration = Duration::from_secs(1);

/// The offset and lag of a group of any type in one partition.
pub struct GroupProgress {
    pub group: GroupId,
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// `None` if the partition's end offset is unknown.
    pub lag: Option<i64>,
}

/// Sets the time lag of groups, and the partitions in which they are stalled.
pub fn collect_time_lags(lags: &[GroupTopicLag]) {
    for GroupTopicLag { group, topic, time_ms, stalled, .. } in lags {
        if let Some(time_ms) = time_ms {
            set(&table::GROUP_LAG_SECONDS, &[group, topic], *time_ms as f64 / 1000.0);
        }
        for partition in stalled {
            set(&table::GROUP_STALLED, &[group, topic, &partition.to_string()], 1.0);
        }
    }
}

/// Sets the series of each partition, and their sums by topic. Lags are summed only if all of them are known.
pub fn collect<'a>(progress: impl Iterator<Item = &'a GroupProgress>) {
    let mut sums: BTreeMap<[&str; 2], (f64, Option<f64>)> = BTreeMap::new();
    for GroupProgress { group, topic, partition, offset, lag } in progress {
        let labels: &[&str] = &[group, topic, &partition.to_string()];
        set(&table::GROUP_OFFSET, labels, *offset as f64);
        if let Some(lag) = lag {
            set(&table::GROUP_LAG, labels, *lag as f64);
        }
        let (offsets, lags) = sums.entry([group, topic]).or_insert((0.0, Some(0.0)));
        *offsets += *offset as f64;
        *lags = lags.zip(*lag).map(|(sum, lag)| sum + lag as f64);
    }
    for (labels, (offsets, lags)) in sums {
        set(&table::GROUP_OFFSET_SUM, &labels, offsets);
        if let Some(lags) = lags {
            set(&table::GROUP_LAG_SUM, &labels, lags);
        }
    }
}
