//! The start of a node of a cluster on directories that `ottla restore` has made.
//!
//! Invariant: a copy of a dynamic voter does not start at another address, where it would take the voter's place.

use ottla_metadata::{Metadata, QuorumSettings};
use ottla_partitions::Partitions;
use ottla_storage::dirs::is_unrecovered_copy;

const ADVICE: &str = "To use this node as a single-node cluster, first run `ottla recover --alone`. To recover the \
                      whole cluster instead, run `ottla recover` on one node, then run `ottla recover --rejoin` on the \
                      other nodes";

/// True for a restored node that is the only voter, and therefore starts without `ottla recover`.
pub(super) fn is_single_node_copy(partitions: &Partitions, metadata: &Metadata) -> bool {
    let is_copy = partitions.log_dirs().paths().any(|(_, path)| is_unrecovered_copy(path));
    is_copy && metadata.controllers().iter().map(|(node, _)| *node).eq([partitions.node()])
}

/// Refuses a copy that would disturb its cluster, and warns of one that needs it.
pub(super) fn check(partitions: &Partitions, metadata: &Metadata, quorum: &QuorumSettings) -> Result<(), String> {
    let Some((_, path)) = partitions.log_dirs().paths().find(|(_, path)| is_unrecovered_copy(path)) else {
        return Ok(());
    };
    let (path, voters) = (path.display(), metadata.controllers());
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
