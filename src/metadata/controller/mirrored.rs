//! What the requests of clients mean for a topic that is a mirror. Pure.

use crate::controller::round::Round;
use crate::mirror_notes::MirroredTopic;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_image::topics::Topic;

/// The record that goes with the deletion of a topic. While its mirror exists, a stopped one is remembered.
pub fn on_deletion(round: &Round, topic: &Topic) -> Option<MetadataRecord> {
    let note = MirroredTopic::of(round.image(), topic)?;
    (note.is_closed() || note.mirror.is_empty()).then(|| MirroredTopic::record(&topic.name, None))
}

/// Refuses to add partitions to a topic that has those of its source.
pub fn check_not_mirrored(round: &Round, topic: &Topic) -> Result<(), ApiError> {
    let Some(note) = MirroredTopic::of(round.image(), topic).filter(MirroredTopic::is_closed) else { return Ok(()) };
    let why =
        format!("Topic {} is managed by mirror {}: add the partitions on the source cluster.", topic.name, note.mirror);
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}
