//! What a run is to send back, and what it tells while it runs. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::origin::LetterOrigin;
use ottla_base::ids::{Offset, PartitionIndex};

/// What is to be sent back.
#[derive(Clone, Default, Debug)]
pub struct RedrivePlan {
    /// The topic with the dead letters.
    pub topic: String,
    /// Where everything goes, instead of the original topics.
    pub to: Option<String>,
    /// The consumer group that remembers what was sent.
    pub memory: String,
    /// Also send what an earlier run has sent.
    pub again: bool,
    pub is_dry_run: bool,
    /// Records each second.
    pub rate: Option<u32>,
    pub records_max: Option<u64>,
    pub filter: Filter,
    /// Remedies name the fields of the console's form instead of flags.
    pub is_from_console: bool,
}

/// Which dead letters are picked; what is empty asks for nothing.
#[derive(Clone, Default, Debug)]
pub struct Filter {
    pub origins: Vec<String>,
    pub readers: Vec<String>,
    pub error: String,
    /// Leave records that were sent back this often.
    pub attempts_max: Option<u32>,
}

/// Narrows a run beyond its plan.
#[derive(Clone, Default, Debug)]
pub struct RedriveScope {
    /// Only these offsets, and no other partition.
    pub offsets: Option<BTreeMap<PartitionIndex, Range<Offset>>>,
    /// Only letters whose cause has one of these ids; all if there is none.
    pub causes: BTreeSet<u64>,
}

/// How far a run is.
#[derive(Clone, Copy, Default, Debug)]
pub struct RedriveProgress {
    /// Offsets: those that were looked at, and all of the run.
    pub looked_at: i64,
    pub total: i64,
    pub sent: u64,
    /// The group remembers no earlier run.
    pub is_first_run: bool,
}

impl RedrivePlan {
    /// Sends all letters of a topic that the group `redrive-TOPIC` does not remember.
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

    pub(super) fn has(&self, origin: &LetterOrigin) -> bool {
        self.causes.is_empty() || self.causes.contains(&origin.cause().id())
    }
}

impl Filter {
    /// The error says why that cannot be known.
    pub(super) fn picks(&self, origin: &LetterOrigin) -> Result<bool, String> {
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
