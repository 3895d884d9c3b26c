//! Keeps consumer group offsets from following a source that no longer has the copied records.
//!
//! A restored source has old offsets, which look like a reset, and its later offsets refer to other records. They can
//! be read before the partition fails, and a paused partition does not fail at all.
//!
//! Invariant: an offset is lowered or deleted only after the logs were compared in the same round. To raise it, an
//! earlier comparison is enough if the partition has been copied without interruption since.

use std::collections::{BTreeMap, BTreeSet};

use super::ends::known_ends;
use crate::identity::check_last_batches;
use crate::link::MirrorLink;
use ottla_admin::mirrors::MirrorState;
use ottla_base::ids::Offset;
use ottla_client::{KafkaClient, PartitionName};
use ottla_metadata::MirroredTopic;

/// What is known about the source's logs.
#[derive(Default)]
pub struct OffsetGuard {
    /// The partitions whose log differed from the copy when the two were last compared.
    diverged: BTreeSet<PartitionName>,
    /// The partitions whose log matched, and whose fetchers would have noticed a change since then.
    trusted: BTreeSet<PartitionName>,
    /// The topics that are paused or have a failed partition. Some failures leave the source's offsets valid.
    halted: BTreeSet<String>,
    /// True for a forced cutover, which raises offsets unless the logs are known to differ.
    lacks_source: bool,
    /// The comparisons of this round: true if the source is known to have the copied records.
    comparisons: BTreeMap<PartitionName, bool>,
}

impl OffsetGuard {
    /// Discards the verdicts of the previous round. `topics` are those whose offsets are copied.
    pub fn begin_round(&mut self, topics: &BTreeMap<String, MirroredTopic>) {
        let halted = topics.iter().filter(|(_, note)| note.state == MirrorState::Paused || !note.failures.is_empty());
        self.halted = halted.map(|(topic, _)| topic.clone()).collect();
        self.trusted.retain(|name| topics.contains_key(&name.topic) && !self.halted.contains(&name.topic));
        self.diverged.retain(|name| topics.contains_key(&name.topic));
        self.comparisons.clear();
    }

    /// Called while the source is unavailable, because it may come back with different logs.
    pub fn record_outage(&mut self) {
        self.trusted.clear();
    }

    /// The guard for a forced cutover, which cannot compare logs.
    pub fn without_source(&self) -> OffsetGuard {
        OffsetGuard { diverged: self.diverged.clone(), lacks_source: true, ..OffsetGuard::default() }
    }

    /// True if an offset must not change from `here` to `new`. `None` means that there is no offset.
    pub fn holds(&self, name: &PartitionName, here: Option<Offset>, new: Option<Offset>) -> bool {
        let may_rise = if self.lacks_source { !self.diverged.contains(name) } else { self.trusted.contains(name) };
        (new < here || (new > here && !may_rise)) && self.comparisons.get(name) != Some(&true)
    }

    /// Compares the logs of these partitions with the source's, once in each round.
    pub async fn compare(&mut self, link: &MirrorLink, local: &KafkaClient, mut names: BTreeSet<PartitionName>) {
        names.retain(|name| !self.comparisons.contains_key(name));
        if names.is_empty() {
            return;
        }
        let names = Vec::from_iter(names);
        let copied = known_ends(local, &names).await;
        let at_source = known_ends(&link.source, &names).await;
        let written = copied.iter().filter(|(_, end)| **end > 0).map(|(name, end)| (name.clone(), *end));
        let batches = check_last_batches(link, local, written.collect()).await;
        for name in names {
            // The comparison of batches accepts a source that ends before the batch.
            let is_shorter = at_source.get(&name).zip(copied.get(&name)).map(|(source, copy)| source < copy);
            let is_same = match (is_shorter, batches.get(&name)) {
                _ if copied.get(&name) == Some(&0) => Some(true),
                (Some(true), _) | (_, Some(Ok(false))) => Some(false),
                (Some(false), Some(Ok(true))) => Some(true),
                _ => None,
            };
            self.record_comparison(name, is_same);
        }
    }

    /// `is_same` is `None` if the comparison failed.
    fn record_comparison(&mut self, name: PartitionName, is_same: Option<bool>) {
        self.trusted.remove(&name);
        match is_same {
            Some(true) => {
                self.diverged.remove(&name);
                if !self.halted.contains(&name.topic) {
                    self.trusted.insert(name.clone());
                }
            }
            Some(false) => drop(self.diverged.insert(name.clone())),
            None => {}
        }
        self.comparisons.insert(name, is_same == Some(true));
    }
}
