//! Adapters that are compiled into `ottla-broker`, and the private operations that the adapters of `Services` need.

#![allow(deprecated)]

mod broker_peers;

use std::sync::Arc;

use tokio::time::Instant;

pub use self::broker_peers::BrokerPeers;
use crate::share::{HostedSharePartition, ShareGroups, ShareMemberId, ShareOffsets};
pub use crate::transactions::legacy::TransactionConnections;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::group::ShareInitialization;
use ottla_partitions::share::Acknowledgement;

impl ShareGroups {
    #[deprecated(note = "share partitions time their locks themselves")]
    pub fn now_ms(&self, _env: &Env) -> u64 {
        self.elapsed_ms()
    }

    #[deprecated(note = "share partitions time their locks themselves")]
    pub fn instant(&self, at_ms: u64) -> Instant {
        self.instant_at(at_ms)
    }

    #[deprecated(note = "`acknowledge` counts acknowledgements")]
    pub fn count(&self, acknowledgements: &[Acknowledgement]) {
        self.count_acknowledged(acknowledgements);
    }

    #[deprecated(note = "a share partition removes itself when it closes")]
    pub fn forget(&self, closed: &Arc<HostedSharePartition>) {
        self.remove_closed(closed);
    }
}

#[deprecated(note = "use `ShareGroups::end_session`")]
pub fn leave_share_group(groups: &Arc<ShareGroups>, member: &ShareMemberId) {
    groups.leave(member);
}

#[deprecated(note = "use `ShareOffsets::begin_initialization`")]
pub async fn initialize_share_state(
    offsets: &ShareOffsets,
    initialization: ShareInitialization,
) -> Vec<(TopicIdPartition, Result<(), ErrorCode>)> {
    offsets.initialize(initialization).await
}
