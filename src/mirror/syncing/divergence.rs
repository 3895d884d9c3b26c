//! Checks where the two logs of a failback diverge, before anything is saved or truncated.

use std::collections::BTreeMap;

use super::ends::{PartitionEnds, known_ends};
use crate::identity::{check_last_batches, last_epochs};
use crate::link::MirrorLink;
use ottla_admin::standby::Takeover;
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use ottla_client::{KafkaClient, PartitionName};
use ottla_metadata::{MirrorEdit, edit_mirror};

/// The leader epochs of one partition after the failover. Each cluster has counted them independently since.
#[derive(Clone, Copy)]
pub struct DivergedEpochs {
    /// The first epoch in which clients could write at the source.
    pub source_first: LeaderEpoch,
    /// The epoch and offset of the last record that only this cluster has.
    pub local_last: Option<(LeaderEpoch, Offset)>,
}

/// Compares the last common batch of each partition in `cuts`. If it differs, as after an unclean leader election, the
/// whole partition counts as diverged.
pub async fn check(
    link: &MirrorLink,
    local: &KafkaClient,
    mut cuts: PartitionEnds,
    takeover: &Takeover,
) -> Result<BTreeMap<PartitionName, DivergedEpochs>, String> {
    let ends = local_ends(local, &cuts).await?;
    let common = cuts.iter().map(|(name, cut)| (name.clone(), ends[name].min(*cut))).filter(|(_, end)| *end > 0);
    let mut different = BTreeMap::<String, Vec<PartitionIndex>>::new();
    for (name, agrees) in check_last_batches(link, local, common.collect()).await {
        if !agrees.map_err(|why| format!("cannot compare {name} with the source: {why}"))? {
            different.entry(name.topic.clone()).or_default().push(name.partition);
            cuts.insert(name, 0);
        }
    }
    if !different.is_empty() {
        let edit = MirrorEdit::DivergedEntirely(different.into_iter().collect());
        edit_mirror(&link.parts.metadata, &link.name, edit).await.map_err(|why| why.to_string())?;
    }
    epochs_up_to(link, local, &cuts, ends, takeover).await
}

/// Returns the diverged epochs of partitions whose `cuts` have already been checked.
pub async fn epochs(
    link: &MirrorLink,
    local: &KafkaClient,
    cuts: &PartitionEnds,
    takeover: &Takeover,
) -> Result<BTreeMap<PartitionName, DivergedEpochs>, String> {
    epochs_up_to(link, local, cuts, local_ends(local, cuts).await?, takeover).await
}

async fn epochs_up_to(
    link: &MirrorLink,
    local: &KafkaClient,
    cuts: &PartitionEnds,
    ends: PartitionEnds,
    takeover: &Takeover,
) -> Result<BTreeMap<PartitionName, DivergedEpochs>, String> {
    let diverged = Vec::from_iter(ends.clone().into_iter().filter(|(name, end)| *end > cuts[name]));
    let last_epochs = last_epochs(link, local, &diverged).await?;
    let mut epochs = BTreeMap::new();
    for topic in &takeover.topics {
        for (index, (_, source_first)) in (0..).zip(&topic.stops) {
            let name = PartitionName::new(&topic.name, index);
            let local_last = last_epochs.get(&name).map(|epoch| (*epoch, ends[&name] - 1));
            epochs.insert(name, DivergedEpochs { source_first: *source_first, local_last });
        }
    }
    Ok(epochs)
}

async fn local_ends(local: &KafkaClient, cuts: &PartitionEnds) -> Result<PartitionEnds, String> {
    let ends = known_ends(local, &Vec::from_iter(cuts.keys().cloned())).await;
    match cuts.keys().find(|name| !ends.contains_key(name)) {
        Some(name) => Err(format!("the end offset of {name} in this cluster is unknown")),
        None => Ok(ends),
    }
}
