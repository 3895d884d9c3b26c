//! Startup of a node on directories that `ottla restore` created.
//!
//! Invariants: the only voter of a cluster is recovered before its quorum starts, as `ottla recover` would do. A copy
//! of a dynamic voter does not start at another address, where it would take the voter's place.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use ottla_base::env::Env;
use ottla_metadata::{
    MetaStore, Metadata, QuorumSettings, Recovery, StoredMetadata, StoredPayload, recover_only_voter,
};
use ottla_partitions::Partitions;
use ottla_storage::dirs::{RESTORED, is_unrecovered_copy, note_recovered};

const ADVICE: &str = "To use this node as a single-node cluster, first run `ottla recover --alone`. To recover the \
                      whole cluster instead, run `ottla recover` on one node, then run `ottla recover --rejoin` on the \
                      other nodes";

/// Recovers a restored node that is the only voter, and therefore starts without `ottla recover`.
pub(super) async fn recover(
    env: &Env,
    partitions: &Partitions,
    store: &Arc<dyn MetaStore>,
    quorum: &QuorumSettings,
    is_broker: bool,
) -> Result<(), String> {
    let paths = partitions.log_dirs().paths().map(|(_, path)| path.to_owned());
    let copies: Vec<PathBuf> = paths.filter(|path| is_unrecovered_copy(path)).collect();
    if copies.is_empty() || !quorum.controller {
        return Ok(());
    }
    let recovery = Recovery {
        node: partitions.node(),
        directories: partitions.log_dirs().paths().map(|(id, _)| id).filter(|_| is_broker).collect(),
        kraft_version: 0,
        is_alone: false,
        id: env.random_uuid(),
        now_ms: env.wall_ms(),
    };
    let store = Arc::clone(store);
    let endpoints = quorum.endpoints.clone();
    let recover = move || {
        let is_due = |stored: &StoredMetadata| is_broker || !has_run_since_restore(stored, &copies[0]);
        if recover_only_voter(&*store, recovery, endpoints, is_due)? {
            copies.iter().try_for_each(|path| note_recovered(path))?;
            tracing::info!("this node was restored from a backup, so its epochs and IDs were advanced");
        }
        Ok(())
    };
    env.blocking(recover).await.map_err(|error: std::io::Error| format!("cannot recover this restored node: {error}"))
}

/// A broker deletes the restore marker when it registers, but controllers of earlier versions left it in place.
fn has_run_since_restore(stored: &StoredMetadata, directory: &Path) -> bool {
    let restored = fs::metadata(directory.join(RESTORED)).and_then(|marker| marker.modified()).ok();
    let Some(restored) = restored.and_then(|time| time.duration_since(UNIX_EPOCH).ok()) else { return false };
    let is_later = |wall_ms: i64| u128::try_from(wall_ms).is_ok_and(|ms| ms > restored.as_millis());
    stored
        .entries
        .iter()
        .any(|entry| matches!(entry.payload, StoredPayload::Round { wall_ms, .. } if is_later(wall_ms)))
}

/// Fails startup for a restored copy that would disrupt its cluster, and warns about one that has to wait for its
/// cluster.
pub(super) fn check(partitions: &Partitions, metadata: &Metadata, quorum: &QuorumSettings) -> Result<(), String> {
    let Some((_, path)) = partitions.log_dirs().paths().find(|(_, path)| is_unrecovered_copy(path)) else {
        return Ok(());
    };
    let path = path.display();
    let voters = metadata.controllers();
    if voters.iter().all(|(node, _)| *node == partitions.node()) {
        return Ok(());
    }
    let has_moved = voters.iter().any(|(node, known)| *node == partitions.node() && *known != quorum.endpoints);
    if has_moved && quorum.voters.len() <= 1 {
        return Err(format!(
            "log.dirs: {path} was restored from a backup of a controller in a quorum with other voters, so this node \
             cannot start with an address that differs from the original. {ADVICE}"
        ));
    }
    tracing::warn!(
        %path,
        "this node was restored from a backup and is waiting for the other nodes of its cluster. {ADVICE}"
    );
    Ok(())
}
