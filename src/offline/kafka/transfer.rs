//! The inputs and the report of an import or an export.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_base::ids::BrokerId;
use ottla_base::phrases::{byte_size, counted};
use ottla_config::Config;
use ottla_metadata::ClusterImage;

/// The maximum number of items that a message lists.
const LISTED_MAX: usize = 5;

/// The directories to read, and the node that will start on the copy.
pub struct Transfer<'a> {
    pub sources: Vec<PathBuf>,
    /// The node's configuration. Its `log.dirs` are the target directories.
    pub config: &'a Config,
    /// Where its controller listens: listener, host, port.
    pub endpoints: Vec<(String, String, u16)>,
    /// The feature levels that Ottla supports, both ends inclusive.
    pub supported: BTreeMap<String, (i16, i16)>,
    pub progress: &'a TransferProgress,
}

/// The bytes of batches copied so far, and the approximate total.
#[derive(Default)]
pub struct TransferProgress {
    done: AtomicU64,
    total: AtomicU64,
}

/// What was copied.
#[derive(Debug)]
pub struct TransferReport {
    /// The metadata that was written.
    pub image: ClusterImage,
    pub bytes: u64,
    /// The most replicas that a partition had in the source.
    pub replication_factor: usize,
    /// Messages about what was skipped.
    pub notes: Vec<String>,
}

impl Transfer<'_> {
    pub(crate) fn node(&self) -> BrokerId {
        BrokerId(self.config.broker().node_id)
    }

    pub(crate) fn targets(&self) -> Vec<PathBuf> {
        self.config.broker().log_dirs.iter().map(PathBuf::from).collect()
    }

    pub(super) fn check_roles(&self) -> Result<(), String> {
        if self.config.has_role("broker") && self.config.has_role("controller") {
            return Ok(());
        }
        Err("process.roles: import and export create a single node that is both broker and controller. Set the roles \
            to broker,controller and add a controller listener. You can add dedicated controllers afterwards; see \
            docs/migrate/import-export.md"
            .into())
    }
}

impl TransferProgress {
    /// Returns the bytes copied so far, and the approximate total.
    pub fn read(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }

    pub(super) fn expect(&self, bytes: u64) {
        self.total.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.done.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Display for TransferReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TransferReport { image, bytes, .. } = self;
        let parts = [
            counted(image.topics.len(), "topic"),
            counted(image.topics.partition_count(), "partition"),
            byte_size(*bytes),
            counted(image.acls.iter().count(), "ACL"),
            counted(image.scram_credentials.iter().count(), "SCRAM credential"),
        ];
        write!(f, "cluster {}: {}", image.cluster_id, parts.join(", "))
    }
}

/// Formats the first few items of `all`, followed by the number of remaining items.
pub(super) fn listed(all: &[impl Display]) -> String {
    let first = all.iter().take(LISTED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if all.len() > LISTED_MAX { format!("{first} and {} more", all.len() - LISTED_MAX) } else { first }
}

/// Puts the path in front of an error.
pub(crate) fn at<E: Display>(path: &Path) -> impl Fn(E) -> String + '_ {
    move |error| format!("{}: {error}", path.display())
}
