//! Checks at startup that a single-node cluster is not missing any data.
//!
//! In a larger cluster, other nodes have copies, but a single node would serve the remaining data as if it were
//! complete. Invariant: nothing is written to a data directory before this check, so an operator can put a disk back
//! after a failed startup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::disks::UNCLEAN_START_ADVICE;
use ottla_base::ids::KafkaUuid;
use ottla_metadata::{ClusterImage, directory};
use ottla_partitions::{DirRegistration, Partitions};

/// The maximum number of partitions listed in an error.
const NAMED_MAX: usize = 5;

/// Fails startup if data is missing, with an error that identifies the data. Blocking.
pub(super) fn check(partitions: &Partitions, image: &ClusterImage) -> Result<(), String> {
    let stored = partitions.log_dirs().registrations();
    let found = stale(&stored).or_else(|| forgotten(&stored, image)).or_else(|| missing(partitions, &stored, image));
    match found {
        Some(problem) => Err(format!("log.dirs: {problem} Nothing was changed. {UNCLEAN_START_ADVICE}")),
        None => Ok(()),
    }
}

/// Finds a directory that is older than its siblings, although all of them stored the newest broker epoch together.
fn stale(stored: &[DirRegistration]) -> Option<String> {
    let newest = stored.iter().filter_map(|dir| dir.siblings.as_ref()).max_by_key(|siblings| siblings.epoch)?;
    let is_stale = |dir: &&DirRegistration| {
        let was_there = newest.directories.iter().any(|(id, _)| *id == dir.id);
        was_there && dir.epoch.is_some_and(|epoch| epoch < newest.epoch && epoch >= 0)
    };
    let stale = stored.iter().find(is_stale)?;
    let path = stale.path.display();
    Some(format!(
        "{path} is older than the other data directories and may be missing acknowledged records. If it was \
         restored from an old copy, restore the latest copy instead."
    ))
}

/// Detects metadata that is older than the records it describes.
fn forgotten(stored: &[DirRegistration], image: &ClusterImage) -> Option<String> {
    let newest = stored.iter().max_by_key(|dir| dir.epoch)?;
    let epoch = newest.epoch.filter(|&epoch| epoch >= image.index.next_offset)?;
    Some(format!(
        "the metadata was restored from an old copy, so topics created since that copy are missing. The metadata ends \
         at offset {}, but data directory {} was already in use at metadata offset {epoch}. Restore the latest copy of \
         the metadata.",
        image.index.next_offset,
        newest.path.display()
    ))
}

/// Detects missing directories that hold the only copy of some partitions.
fn missing(partitions: &Partitions, stored: &[DirRegistration], image: &ClusterImage) -> Option<String> {
    // A failed disk affects only its own partitions.
    let lost = partitions.log_dirs().lost_ids()?;
    let present: BTreeSet<KafkaUuid> = stored.iter().map(|dir| dir.id).chain(lost).collect();
    let mut missing: BTreeMap<KafkaUuid, Vec<String>> = BTreeMap::new();
    for topic in image.topics.iter() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let home = partition.directory(partitions.node());
            let is_only_copy = partition.replicas == [partitions.node()];
            if is_only_copy && !directory::is_reserved(home) && !present.contains(&home) {
                missing.entry(home).or_default().push(format!("{}-{index}", topic.name));
            }
        }
    }
    let (id, held) = missing.into_iter().next()?;
    let known = stored.iter().filter_map(|dir| dir.siblings.as_ref()).flat_map(|siblings| &siblings.directories);
    let path = known.into_iter().find(|(known, _)| *known == id).map(|(_, path)| path.as_path());
    let path = path.unwrap_or(Path::new("a data directory")).display();
    let more = if held.len() > NAMED_MAX { ", ..." } else { "" };
    Some(format!(
        "{path} (directory.id {id}) is missing. It holds the only copy of {} partitions ({}{more}). Check that the \
         disk is mounted and that the directory is listed in log.dirs.",
        held.len(),
        held.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ")
    ))
}
