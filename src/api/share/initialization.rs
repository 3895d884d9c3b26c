//! Has the share coordinators keep state of partitions that a share group is about to read.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::Services;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::group::{ShareInitialization, SharedPartitionsChanged};
use ottla_coordinator::share::{InitializeShareState, SharePartitionKey};

impl Services {
    /// Asks the share coordinators, and tells the coordinator of the group what they have answered, partition by
    /// partition.
    pub async fn initialize_share_state(
        &self,
        initialization: ShareInitialization,
    ) -> Vec<(TopicIdPartition, Result<(), ErrorCode>)> {
        let ShareInitialization { group, state_epoch, partitions } = initialization;
        let state = |(id, start)| InitializeShareState { key: SharePartitionKey::new(&group, id), state_epoch, start };
        let ids: Vec<_> = partitions.keys().copied().collect();
        let answers = self.ask_share_coordinators(partitions.into_iter().map(state).collect()).await;
        let answers: Vec<_> = ids.into_iter().zip(answers).collect();
        let with = |is_ok: bool| answers.iter().filter(move |(_, answer)| answer.is_ok() == is_ok).map(|(id, _)| *id);
        let changed = SharedPartitionsChanged {
            group: group.clone(),
            initialized: with(true).collect(),
            failed: with(false).collect(),
            deleted: BTreeSet::new(),
        };
        if let Err(code) = self.groups.send(&group, changed).await {
            // A heartbeat to the next coordinator asks for the partitions again.
            tracing::debug!(group = &*group, %code, "the coordinator of a share group has changed");
        }
        answers
    }

    /// Does so in the background.
    pub fn begin_share_initialization(self: &Arc<Self>, initialization: ShareInitialization) {
        let services = Arc::clone(self);
        self.env.spawn(async move { services.initialize_share_state(initialization).await });
    }
}
