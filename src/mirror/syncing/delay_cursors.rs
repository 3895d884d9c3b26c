//! Holds back the progress of a delay topic until the deliveries that it covers have been copied.
//!
//! Invariant: a cursor is released only when the copy of the target has committed everything that the source's target
//! had after the cursor was read. A forced cutover may therefore repeat a delivery, but does not skip one.

use std::collections::BTreeMap;

use super::ends::{PartitionEnds, known_ends};
use super::offset_writer::GroupRound;
use crate::link::MirrorLink;
use ottla_base::ids::Offset;
use ottla_client::{IsolationLevel, KafkaClient, LATEST, PartitionName, StoredCommit, StoredCommits};
use ottla_config::queues::delay_target;
use ottla_metadata::{MirroredTopic, ResourceKind};

/// For each partition, the oldest cursor that is held back, and the end offset of its target at the source. A copy that
/// always lags would never reach the newest one.
#[derive(Default)]
pub struct HeldCursors(BTreeMap<PartitionName, (StoredCommit, Offset)>);

/// The cursors of one delay topic.
pub struct TopicCursors<'a> {
    pub topic: &'a str,
    /// The cursors that the source has just reported.
    pub newest: &'a mut StoredCommits,
    /// The cursors that were released in the previous round.
    pub released: &'a StoredCommits,
}

impl HeldCursors {
    /// Replaces each of the newest cursors with the latest one that may be committed here. True if any is held back.
    pub async fn hold_back(
        &mut self,
        link: &MirrorLink,
        local: &KafkaClient,
        TopicCursors { topic, newest, released }: TopicCursors<'_>,
        round: GroupRound,
    ) -> bool {
        self.0.retain(|name, _| name.topic != topic || newest.contains_key(name));
        let image = link.parts.metadata.image();
        let settings = image.settings.of(ResourceKind::Topic, topic);
        let Some(target) = delay_target(&settings) else { return false };
        let is_copied = MirroredTopic::named(&image, target).is_some_and(|note| note.is_closed());
        if !is_copied && round == GroupRound::Last {
            // The target was cut over earlier, so the source's later deliveries will never arrive.
            return false;
        }
        let changed = newest.iter().filter(|(name, cursor)| name.topic == topic && released.get(*name) != Some(cursor));
        // A partition that the target lacks has delivered nothing.
        let partitions = image.topics.by_name(target).map_or(usize::MAX, |it| it.partitions.len());
        let changed = changed.filter(|(name, _)| usize::try_from(name.partition).is_ok_and(|index| index < partitions));
        let changed = Vec::from_iter(changed.map(|(name, cursor)| (name.clone(), cursor.clone())));
        let target_of = |name: &PartitionName| PartitionName::new(target, name.partition);
        let targets = Vec::from_iter(changed.iter().filter(|_| is_copied).map(|(name, _)| target_of(name)));
        let source_ends = known_ends(&link.source, &targets).await;
        let copied = stable_ends(local, &targets).await;
        let mut is_any_held = false;
        for (name, cursor) in changed {
            let is_reached = |end: Offset| copied.get(&target_of(&name)).is_some_and(|copied| *copied >= end);
            let source_end = source_ends.get(&target_of(&name)).copied();
            if source_end.is_some_and(is_reached) {
                self.0.remove(&name);
                continue;
            }
            is_any_held = true;
            let reached = self.0.get(&name).is_some_and(|(_, end)| is_reached(*end));
            let earlier = if reached { self.0.remove(&name).map(|(cursor, _)| cursor) } else { None };
            if let Some(end) = source_end {
                self.0.entry(name.clone()).or_insert((cursor, end));
            }
            match earlier.or_else(|| released.get(&name).cloned()) {
                Some(earlier) => newest.insert(name, earlier),
                None => newest.remove(&name),
            };
        }
        is_any_held
    }
}

/// A forced cutover aborts the transactions that are open in the copy, so only the last stable offset counts.
async fn stable_ends(local: &KafkaClient, partitions: &[PartitionName]) -> PartitionEnds {
    let times = partitions.iter().map(|name| (name.clone(), LATEST)).collect();
    let found = local.offsets_at(&times, IsolationLevel::Committed).await;
    found.into_iter().filter_map(|(name, end)| Some((name, end.ok()?))).collect()
}
