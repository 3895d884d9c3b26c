//! How client requests affect a mirrored topic. Pure.

use crate::controller::round::Round;
use crate::mirror_notes::MirroredTopic;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_image::topics::Topic;

/// Returns the record that accompanies the deletion of a mirrored topic. A topic that was cut over is remembered as
/// long as its mirror exists.
pub fn on_deletion(round: &Round, topic: &Topic) -> Option<MetadataRecord> {
    let note = MirroredTopic::of(round.image(), topic)?;
    (note.is_closed() || note.mirror.is_empty()).then(|| MirroredTopic::record(&topic.name, None))
}

/// Rejects adding partitions to a mirrored topic, whose partitions follow its source.
pub fn check_not_mirrored(round: &Round, topic: &Topic) -> Result<(), ApiError> {
    let Some(note) = MirroredTopic::of(round.image(), topic).filter(MirroredTopic::is_closed) else { return Ok(()) };
    let why =
        format!("Topic {} is managed by mirror {}: add the partitions on the source cluster.", topic.name, note.mirror);
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}
