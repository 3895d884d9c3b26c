//! Keeps consumer group offsets from following a source that no longer has the copied records.
//!
//! A restored source has old offsets, which look like a reset, and its later offsets refer to other records. They can
//! be read before the partition fails, and a paused partition does not fail at all.
//!
//! Invariant: an offset is lowered or deleted only after the logs were compared in the same round.

use std::collections::{BTreeMap, BTreeSet};

use super::ends::known_ends;
use crate::identity::check_last_batches;
use crate::link::MirrorLink;
use ottla_base::ids::Offset;
use ottla_client::{KafkaClient, PartitionName};
use ottla_metadata::MirroredTopic;

/// What is known about the source's logs.
#[derive(Default)]
pub struct OffsetGuard {
    /// The partitions whose log differed from the copy when the two were last compared.
    diverged: BTreeSet<PartitionName>,
    /// The partitions in the FAILED state. Some failures leave the source's offsets valid.
    failed: BTreeSet<PartitionName>,
    /// The comparisons of this round: true if the source is known to have the copied records.
    verdicts: BTreeMap<PartitionName, bool>,
}

impl OffsetGuard {
    /// Discards the verdicts of the previous round. `topics` are those whose offsets are copied.
    pub fn begin_round(&mut self, topics: &BTreeMap<String, MirroredTopic>) {
        self.diverged.retain(|name| topics.contains_key(&name.topic));
        self.verdicts.clear();
        self.failed.clear();
        for (topic, note) in topics {
            self.failed.extend(note.failures.keys().map(|index| PartitionName::new(topic, *index)));
        }
    }

    /// The guard for a forced cutover, which cannot compare logs.
    pub fn without_source(&self) -> OffsetGuard {
        OffsetGuard { diverged: self.diverged.clone(), ..OffsetGuard::default() }
    }

    /// True if an offset must not change from `here` to `new`. `None` is no offset.
    pub fn holds(&self, name: &PartitionName, here: Option<Offset>, new: Option<Offset>) -> bool {
        let is_doubtful = new < here || self.failed.contains(name) || self.diverged.contains(name);
        new != here && is_doubtful && self.verdicts.get(name) != Some(&true)
    }

    /// Compares the logs of these partitions with the source's, once in each round.
    pub async fn compare(&mut self, link: &MirrorLink, local: &KafkaClient, mut names: BTreeSet<PartitionName>) {
        names.retain(|name| !self.verdicts.contains_key(name));
        if names.is_empty() {
            return;
        }
        let names = Vec::from_iter(names);
        let copied = known_ends(local, &names).await;
        let at_source = known_ends(&link.source, &names).await;
        let batches = check_last_batches(link, local, Vec::from_iter(copied.clone())).await;
        for name in names {
            // The comparison of batches accepts a source that ends before the batch.
            let is_shorter = at_source.get(&name).zip(copied.get(&name)).map(|(source, copy)| source < copy);
            let is_same = match (is_shorter, batches.get(&name)) {
                (Some(true), _) | (_, Some(Ok(false))) => Some(false),
                (Some(false), Some(Ok(true))) => Some(true),
                _ => None,
            };
            match is_same {
                Some(true) => drop(self.diverged.remove(&name)),
                Some(false) => drop(self.diverged.insert(name.clone())),
                None => {}
            }
            self.verdicts.insert(name, is_same == Some(true));
        }
    }
}
