//! The resources that the logs of one data directory share.

use std::sync::Arc;

use crate::append_origin::AppendOrigin;
use crate::engine::Engine;
use crate::reserve::Reserve;
use crate::tail::TailCache;
use ottla_base::error::ErrorCode;
use ottla_base::ids::KafkaUuid;

/// The resources that all logs of a data directory share.
pub struct LogHome {
    /// The id of the directory.
    pub directory: KafkaUuid,
    pub engine: Engine,
    pub tail: Arc<TailCache>,
    pub reserve: Arc<Reserve>,
}

impl LogHome {
    /// Refuses an append if the disk is full, or the reserve does not admit its origin.
    pub(super) fn check_space(&self, origin: AppendOrigin) -> Result<(), ErrorCode> {
        match !self.engine.is_full() && self.reserve.admits(origin) {
            true => Ok(()),
            false => Err(origin.no_room()),
        }
    }
}
