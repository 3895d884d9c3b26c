//! Coordinates the nodes of a restore: the first node writes a plan to the bucket, and the others read it from there.
//!
//! `restoring/<generation>` holds the plan as a line of JSON, followed by a copy of the restore point, because the
//! restored cluster deletes the original while a late node may still need it. `restoring/<generation>-<node>` marks a
//! node as done.
//!
//! Invariants: a plan is created only if it does not exist, and before its generation is claimed. The last node removes
//! it. A plan that may be left over from an earlier loss is joined only on explicit request.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use ottla_base::ids::{BrokerId, KafkaUuid, WallMillis};
use ottla_base::timestamps::timestamp_text;
use ottla_metadata::tier::TierOwner;
use ottla_tier_format::Packs;
use ottla_tier_store::BucketError;

const FOLDER: &str = "restoring";
/// For how long after its start a restore can be joined without `--generation`.
const JOIN_MS_MAX: i64 = 24 * 3_600_000;

/// The parameters that all nodes of a restore must share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RestorePlan {
    pub owner: TierOwner,
    pub begun_ms: WallMillis,
    pub brokers: BTreeSet<BrokerId>,
    /// The brokers and the controllers.
    pub nodes: BTreeSet<BrokerId>,
    /// The controller that stores the metadata. The other nodes replicate it from there.
    pub voter: BrokerId,
    /// Topics that are restored empty.
    pub skipped: BTreeSet<String>,
}

/// The newest restore that some node has not finished.
pub(super) struct OpenRestore {
    pub plan: RestorePlan,
    pub point: Bytes,
    pub done: BTreeSet<BrokerId>,
}

impl OpenRestore {
    pub(super) async fn find(packs: &Packs) -> Result<Option<OpenRestore>, String> {
        let objects = objects(packs).await?;
        let Some(generation) = objects.iter().filter(|(_, node)| node.is_none()).map(|it| it.0).max() else {
            return Ok(None);
        };
        let name = name_of(generation, None);
        let bytes = packs.bucket().get(&name).await.map_err(failed(&name))?;
        let read = || {
            let length = bytes.iter().position(|byte| *byte == b'\n')?;
            let plan: RestorePlan = serde_json::from_slice(&bytes[..length]).ok()?;
            let done = objects.iter().filter_map(|(of, node)| node.filter(|_| *of == generation)).collect();
            let is_sound = plan.owner.generation == generation && !plan.brokers.is_empty();
            is_sound.then(|| OpenRestore { plan, point: bytes.slice(length + 1..), done })
        };
        let open = read().ok_or_else(|| {
            format!(
                "the saved plan of an earlier restore is corrupt. Delete {name} from the bucket, then start a new \
                 restore"
            )
        })?;
        Ok(Some(open).filter(|open| !open.plan.nodes.is_subset(&open.done)))
    }

    /// Returns the reason why `node` must not join automatically, if any. `brokers` is the list from its command line.
    pub(super) fn join_blocker(
        &self,
        node: BrokerId,
        brokers: &BTreeSet<BrokerId>,
        now_ms: WallMillis,
    ) -> Option<String> {
        if !brokers.is_empty() && *brokers != self.plan.brokers {
            Some(format!("the restore in progress uses a different broker list ({})", id_list(&self.plan.brokers)))
        } else if !self.plan.nodes.contains(&node) {
            Some(format!("the restore in progress includes only nodes {}", id_list(&self.plan.nodes)))
        } else if self.done.contains(&node) {
            Some(format!("node {node} has already been restored"))
        } else {
            let begun = self.plan.begun_ms;
            (now_ms.saturating_sub(begun) > JOIN_MS_MAX)
                .then(|| format!("it started more than a day ago, at {}", timestamp_text(begun)))
        }
    }
}

impl RestorePlan {
    /// Stores the plan. Returns false if another node stored one first.
    pub(super) async fn create(&self, packs: &Packs, point: &[u8]) -> Result<bool, String> {
        let name = name_of(self.owner.generation, None);
        let line = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        match packs.bucket().create(&name, [&line[..], b"\n", point].concat().into()).await {
            Err(BucketError::Exists) => Ok(false),
            outcome => outcome.map(|()| true).map_err(failed(&name)),
        }
    }

    /// Claims the bucket prefix. From then on, the old cluster neither uploads nor deletes, even if it is still
    /// running.
    pub(super) async fn claim(&self, packs: &Packs) -> Result<(), String> {
        let TierOwner { generation, token, .. } = self.owner;
        packs.claim(generation, token).await.map_err(|error| error.to_string())?;
        let (newest, holder): (i64, KafkaUuid) = packs.owner().await.map_err(|error| error.to_string())?;
        if newest == generation && holder != token {
            let next = generation.saturating_add(1);
            return Err(format!(
                "a running cluster has taken ownership of the bucket while this restore (ID {generation}) was in \
                 progress. Stop that cluster, then start a new restore with --generation {next}"
            ));
        }
        Ok(())
    }

    /// Notes that `node` is done, and returns the nodes that are not.
    pub(super) async fn finish(&self, packs: &Packs, node: BrokerId) -> Result<BTreeSet<BrokerId>, String> {
        let bucket = packs.bucket();
        let generation = self.owner.generation;
        let name = name_of(generation, Some(node));
        bucket.put(&name, vec![Bytes::from_static(b"done\n")]).await.map_err(failed(&name))?;
        let objects = objects(packs).await?;
        // If the plan was deleted, another node has seen that all nodes are done.
        let is_left =
            |node: &&BrokerId| objects.contains(&(generation, None)) && !objects.contains(&(generation, Some(**node)));
        let left: BTreeSet<BrokerId> = self.nodes.iter().filter(is_left).copied().collect();
        // Delete older plans first, and each plan before its completion markers, so that no restore appears unfinished
        // in between.
        for (generation, node) in objects.iter().filter(|(of, _)| left.is_empty() && *of <= generation) {
            let name = name_of(*generation, *node);
            bucket.delete(&name).await.map_err(failed(&name))?;
        }
        Ok(left)
    }
}

/// Formats IDs as `1, 2, 3`.
pub(super) fn id_list(ids: &BTreeSet<BrokerId>) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Lists the plans and completion markers: the generation of each, and the node of a marker.
async fn objects(packs: &Packs) -> Result<BTreeSet<(i64, Option<BrokerId>)>, String> {
    let parse = |name: &str| match name.split_once('-') {
        Some((generation, node)) => Some((generation.parse().ok()?, Some(BrokerId(node.parse().ok()?)))),
        None => Some((name.parse().ok()?, None)),
    };
    let listed = packs.bucket().list(FOLDER).await.map_err(failed(FOLDER))?;
    Ok(listed.iter().filter_map(|object| parse(&object.name)).collect())
}

fn name_of(generation: i64, node: Option<BrokerId>) -> String {
    format!("{FOLDER}/{generation:010}{}", node.map(|node| format!("-{node}")).unwrap_or_default())
}

fn failed(name: &str) -> impl Fn(BucketError) -> String + '_ {
    move |error| format!("ottla.tier.url: {name}: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_joins_unasked_only_a_recent_restore_that_waits_for_it() {
        let ids = |ids: &[i32]| BTreeSet::from_iter(ids.iter().copied().map(BrokerId));
        let owner = TierOwner::default();
        let voter = BrokerId(1);
        let plan = RestorePlan {
            owner,
            begun_ms: 0,
            brokers: ids(&[2, 3]),
            nodes: ids(&[1, 2, 3]),
            voter,
            skipped: [].into(),
        };
        let open = OpenRestore { plan, point: Bytes::new(), done: ids(&[2]) };
        let joins = |node, brokers: &[i32], now_ms| open.join_blocker(BrokerId(node), &ids(brokers), now_ms).is_none();
        assert!(joins(1, &[], 0) && joins(3, &[2, 3], JOIN_MS_MAX));
        assert!(!joins(2, &[], 0) && !joins(4, &[], 0) && !joins(3, &[3], 0) && !joins(3, &[], JOIN_MS_MAX + 1));
    }
}
