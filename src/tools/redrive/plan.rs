//! What a redrive run should send, and the progress that it reports. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::origin::DeadLetterOrigin;
use ottla_base::ids::{Offset, PartitionIndex};

/// The options of a redrive run.
#[derive(Clone, Default, Debug)]
pub struct RedrivePlan {
    /// The dead-letter topic.
    pub topic: String,
    /// A destination for all records, instead of their original topics.
    pub to: Option<String>,
    /// The consumer group that stores which records have been sent.
    pub memory: String,
    /// Also send what an earlier run has sent.
    pub again: bool,
    pub is_dry_run: bool,
    /// The rate limit in records per second.
    pub rate: Option<u32>,
    pub records_max: Option<u64>,
    pub filter: Filter,
    /// Remedies name the fields of the console's form instead of flags.
    pub is_from_console: bool,
}

/// Selects dead-letter records. An empty field matches every record.
#[derive(Clone, Default, Debug)]
pub struct Filter {
    pub origins: Vec<String>,
    pub readers: Vec<String>,
    pub error: String,
    /// Skip records that have already been redriven this many times.
    pub attempts_max: Option<u32>,
}

/// Narrows a run beyond its plan.
#[derive(Clone, Default, Debug)]
pub struct RedriveScope {
    /// Only these offsets, and no other partition.
    pub offsets: Option<BTreeMap<PartitionIndex, Range<Offset>>>,
    /// Only records whose cause has one of these IDs; all records if it is empty.
    pub causes: BTreeSet<u64>,
}

/// The progress of a run.
#[derive(Clone, Copy, Default, Debug)]
pub struct RedriveProgress {
    /// The number of offsets scanned so far, out of the total for the run.
    pub scanned_offsets: i64,
    pub total: i64,
    pub sent: u64,
    /// True if the group has no progress from an earlier run.
    pub is_first_run: bool,
}

impl RedrivePlan {
    /// A plan that sends all records of a topic that the group `redrive-TOPIC` has not recorded as sent.
    pub fn of(topic: &str) -> RedrivePlan {
        RedrivePlan { topic: topic.to_owned(), memory: format!("redrive-{topic}"), ..RedrivePlan::default() }
    }
}

impl RedriveScope {
    /// The part of a partition's offsets that is in the scope.
    pub(super) fn narrow(&self, partition: PartitionIndex, offsets: Range<Offset>) -> Option<Range<Offset>> {
        let Some(chosen) = &self.offsets else { return Some(offsets) };
        chosen.get(&partition).map(|chosen| offsets.start.max(chosen.start)..offsets.end.min(chosen.end))
    }

    pub(super) fn has(&self, origin: &DeadLetterOrigin) -> bool {
        self.causes.is_empty() || self.causes.contains(&origin.cause().id())
    }
}

impl Filter {
    /// Whether the filter selects a record. An error says why that cannot be determined.
    pub(super) fn selects(&self, origin: &DeadLetterOrigin) -> Result<bool, String> {
        let names = |wanted: &[String], name: &str| wanted.is_empty() || wanted.iter().any(|one| one == name);
        let may_pick = names(&self.origins, &origin.topic) && origin.error.contains(&self.error);
        if may_pick && !self.readers.is_empty() && origin.reader.is_empty() {
            return Err(
                "the headers do not identify the consumer group, so --group cannot select these records. Use --from \
                 TOPIC to select records by their original topic instead"
                    .into(),
            );
        }
        Ok(may_pick && names(&self.readers, &origin.reader))
    }
}
