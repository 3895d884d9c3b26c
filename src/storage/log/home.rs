//! The resources that the logs of one data directory share.

use std::sync::Arc;

use crate::append_origin::AppendOrigin;
use crate::engine::{Engine, StorageFailure};
use crate::keys::{self, LogNumber};
use crate::reserve::Reserve;
use crate::tail::TailCache;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset};
use ottla_records::BatchHeader;

/// The resources that all logs of a data directory share.
pub struct LogDirContext {
    /// The id of the directory.
    pub directory: KafkaUuid,
    pub engine: Engine,
    pub tail: Arc<TailCache>,
    pub reserve: Arc<Reserve>,
}

impl LogDirContext {
    /// The start of the batch of a log that holds `offset`; `offset` itself if that is between two batches. Blocking.
    pub(super) fn batch_start(&self, log: LogNumber, offset: Offset) -> Result<Offset, StorageFailure> {
        let Some(before) = offset.checked_sub(1).filter(|&before| before >= 0) else { return Ok(offset) };
        let mut start = Ok(offset);
        let range = (keys::batch(log, 0), keys::batch(log, offset));
        self.engine.batches_from_floor(range, keys::batch(log, before), 1, &mut |key, batch| {
            match (BatchHeader::parse(&batch), keys::base_of_batch(log, key)) {
                (Ok(header), Some(base)) if header.next_offset() > offset => start = Ok(base),
                (Ok(_), _) => {}
                (Err(error), _) => start = Err(StorageFailure(format!("log {log}: {error}"))),
            }
            false
        })?;
        start
    }

    /// Rejects an append if the disk is full, if it is stalled with a full queue, or if the reserve does not admit the
    /// append's origin.
    pub(super) fn check_space(&self, origin: AppendOrigin) -> Result<(), ErrorCode> {
        match !self.engine.is_full() && !self.engine.is_overloaded() && self.reserve.admits(origin) {
            true => Ok(()),
            false => Err(origin.no_room()),
        }
    }
}
