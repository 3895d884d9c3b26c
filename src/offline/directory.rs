//! Helpers for finding and locking data directories, and for resolving the names of the partitions in them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use ottla_base::ids::{TopicIdPartition, internal_topics};
use ottla_config::Config;
use ottla_encryption::{EncryptedStore, KeyRing, KeySettings, RING_MARKER_FILE};
use ottla_metadata::{ClusterImage, ResourceKind, StoredMetadata};
use ottla_storage::backups::Manifest;
use ottla_storage::dirs::{LockedDir, NotTaken};
use ottla_storage::engine::ReadOnlyMetaStore;
use ottla_storage::findings::Finding;
use ottla_storage::survey::{UNFINISHED_IMPORT, UNFINISHED_RESTORE};

const RETRY_ADVICE: &str = "Run `ottla import` or `ottla restore-cluster` again";
/// The entries that an otherwise empty data directory may have.
pub(super) const IGNORED_ENTRIES: [&str; 2] = [".lock", "lost+found"];

/// Resolves `paths` to data directories. A path to a backup expands to the directories in that backup.
pub(super) fn directories(paths: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for path in paths {
        match Manifest::read(path)? {
            None => found.push(path.clone()),
            Some(manifest) => found.extend(manifest.folders(path)),
        }
    }
    for path in &found {
        if path.join(UNFINISHED_IMPORT).exists() {
            return Err(format!("{}: contains an unfinished import. {RETRY_ADVICE}", path.display()));
        }
        check_restore_finished(path)?;
        if !path.join("records").is_dir() && !path.join("meta.properties").is_file() {
            return Err(format!("{}: not a data directory (meta.properties is missing)", path.display()));
        }
    }
    Ok(found)
}

pub(super) fn check_restore_finished(path: &Path) -> Result<(), String> {
    if path.join(UNFINISHED_RESTORE).exists() {
        return Err(format!("{}: contains an unfinished restore. Run `ottla restore` again", path.display()));
    }
    Ok(())
}

/// Deletes a file, or a directory with its contents.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

/// True if one of these data directories or backups needs keys.
pub fn is_encrypted(paths: &[PathBuf]) -> bool {
    let found = directories(paths).unwrap_or_else(|_| paths.to_vec());
    found.iter().any(|path| path.join(RING_MARKER_FILE).exists())
}

/// Returns the key locations for a node with this configuration.
pub fn key_settings(config: &Config) -> KeySettings {
    let broker = config.broker();
    let keys = KeySettings::new(broker.root_key_source(), &broker.ottla_encryption_key_ring);
    KeySettings { accepts_older_ring: broker.ottla_unclean_start_enable, ..keys }
}

/// The key ring of each of the data directories `paths` that is encrypted.
pub(super) fn rings(paths: &[PathBuf], keys: &KeySettings) -> Result<Vec<Option<KeyRing>>, String> {
    keys.find_rings(paths).map_err(|why| format!("{why}. Specify the node's configuration with --config or --override"))
}

/// Locks a directory for read-only inspection.
pub(super) fn lock(path: &Path) -> Result<LockedDir, String> {
    LockedDir::take_to_examine(path).map_err(NotTaken::why)
}

/// Reads the metadata store below `path`; `None` if the directory has none.
pub(super) fn metadata(
    path: &Path,
    ring: Option<&KeyRing>,
    findings: &mut Vec<Finding>,
) -> Result<Option<StoredMetadata>, String> {
    let folder = path.join("metadata");
    if !folder.is_dir() {
        return Ok(None);
    }
    let store = ReadOnlyMetaStore::open(&folder).map_err(|failure| failure.0)?;
    store.check_files(findings).map_err(|failure| failure.0)?;
    let rows = EncryptedStore::plain_rows(store.rows().map_err(|failure| failure.0)?, ring);
    let stored = StoredMetadata::read(&rows.map_err(|why| format!("{}: {why}", folder.display()))?);
    findings.extend(stored.wrong.iter().map(|what| Finding::damage(&folder, None, what)));
    Ok(Some(stored))
}

/// Resolves partition names using the newest metadata image.
#[derive(Clone, Default)]
pub(super) struct Names(pub Arc<ClusterImage>);

impl Names {
    /// `topic-partition`, or the topic's id if its name is not known any more.
    pub(super) fn of(&self, id: TopicIdPartition) -> String {
        match self.0.topics.by_id(id.topic) {
            Some(topic) => format!("{}-{}", topic.name, id.partition),
            None => format!("{}-{}", id.topic, id.partition),
        }
    }

    /// Why a broker would not serve the log of this partition; `None` if it would, or if there is no metadata here.
    pub(super) fn unclaimed(&self, id: TopicIdPartition) -> Option<&'static str> {
        if self.0.cluster_id.is_none() || self.0.topics.by_id(id.topic).is_some() {
            return None;
        }
        Some(match self.0.topics.was_deleted(id.topic) {
            true => "the topic was deleted, so this log will be removed at the next startup",
            false => {
                "the topic is not in the cluster metadata. The broker keeps this log in case the topic reappears in \
                 the metadata"
            }
        })
    }

    /// True if offsets may be missing between batches, because keys are compacted.
    pub(super) fn is_compacted(&self, id: TopicIdPartition) -> bool {
        let Some(topic) = self.0.topics.by_id(id.topic) else { return true };
        let of = |kind, name: &str| self.0.settings.of(kind, name).get("cleanup.policy").cloned();
        let policy = of(ResourceKind::Topic, &topic.name);
        internal_topics::is_internal(&topic.name) || policy.is_some_and(|policy| policy.contains("compact"))
    }
}
