//! Producer ids: brokers reserve them in blocks and give them to producers one by one.

use std::ops::Range;

use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, ProducerId};
use ottla_image::record::MetadataRecord;

/// Producer ids in one block (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const PRODUCER_IDS_PER_BLOCK: i64 = 1000;

/// Reserves a block of producer ids.
pub struct AllocateProducerIds {
    /// The requesting broker, and the epoch under which it is registered.
    pub broker: BrokerId,
    pub epoch: i64,
}

impl ControllerRequest for AllocateProducerIds {
    type Answer = Result<Range<ProducerId>, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.broker(self.broker, self.epoch)?;
        let first = round.image().producer_ids;
        let next = first.checked_add(PRODUCER_IDS_PER_BLOCK).ok_or(ErrorCode::UnknownServerError)?;
        round.accept(vec![MetadataRecord::ProducerIds { next }]);
        Ok(first..next)
    }
}
