//! Determines which topic IDs a receipt covers. A job has one topic ID, but its user means the topic name, which other
//! topics may have had.
//!
//! Invariant: an ID counts as unrelated only if some metadata gives it a different name. Pure.

use std::collections::BTreeMap;

use ottla_base::ids::TopicId;
use ottla_metadata::{ClusterImage, deleted_names, is_recovered_name, previous_ids};

/// The name that version 0.1 snapshots give to every deleted topic.
const LOST_NAME: &str = "deleted";

/// How a topic id relates to the topic of a receipt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TopicRelation {
    Same,
    /// It had the name before, so all its records are older than the job.
    Earlier,
    /// It got the name afterwards, and may have been filled from a backup.
    Later,
    /// It has another name.
    Unrelated,
    /// No metadata that was read has its name.
    Unnamed,
}

/// The relations of topic IDs, according to the metadata read so far.
pub(super) struct TopicNames<'a> {
    id: TopicId,
    name: &'a str,
    relations: BTreeMap<TopicId, TopicRelation>,
}

impl<'a> TopicNames<'a> {
    pub(super) fn new(id: TopicId, name: &'a str) -> TopicNames<'a> {
        TopicNames { id, name, relations: BTreeMap::from([(id, TopicRelation::Same)]) }
    }

    /// Adds the live and the deleted topics of an image.
    pub(super) fn learn(&mut self, image: &ClusterImage) {
        let topics = &image.topics;
        let earlier = previous_ids(topics, self.name, self.id);
        let deleted = deleted_names(topics).filter(|(_, name)| *name != LOST_NAME);
        for (id, name) in deleted.chain(topics.iter().map(|topic| (topic.id, &*topic.name))) {
            let relation = if name != self.name && !is_recovered_name(name, self.name, id) {
                TopicRelation::Unrelated
            } else if topics.was_deleted(self.id) && !earlier.contains(&id) {
                TopicRelation::Later
            } else {
                TopicRelation::Earlier
            };
            self.relations.entry(id).or_insert(relation);
        }
    }

    pub(super) fn relation(&self, id: TopicId) -> TopicRelation {
        self.relations.get(&id).copied().unwrap_or(TopicRelation::Unnamed)
    }

    /// The other ids that are known to have had the name.
    pub(super) fn same_name_ids(&self) -> impl Iterator<Item = TopicId> {
        let is_namesake = |relation| matches!(relation, TopicRelation::Earlier | TopicRelation::Later);
        self.relations.iter().filter(move |(_, relation)| is_namesake(**relation)).map(|(id, _)| *id)
    }
}
