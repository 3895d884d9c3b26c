//! `ottla verify`: checks that every byte of the data directories is as it was written.
//!
//! The whole value log is read once, group by group; the group checksums cover every byte. Every RocksDB table is read
//! with its checksums. Ottla reads the write-ahead log and manifests itself, because RocksDB treats damage at their end
//! as the result of a crash. Finally, rows, batches, metadata and identity are cross-checked.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::directory::{self, Names};
use super::logs::{LogCheck, rows_directory};
use ottla_base::ids::KafkaUuid;
use ottla_encryption::{KeyRing, KeySettings, RING_MARKER_FILE};
use ottla_metadata::StoredMetadata;
use ottla_storage::dirs::Identity;
use ottla_storage::engine::{ReadOnlyEngine, ReadOnlyMetaStore};
use ottla_storage::findings::{Finding, Severity};

/// Totals of the data that was verified.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Counts {
    pub logs: u64,
    pub batches: u64,
    pub records: u64,
    /// Bytes of batches.
    pub bytes: u64,
}

/// What was found in data directories.
#[derive(Default, Debug)]
pub struct Report {
    pub counts: Counts,
    pub findings: Vec<Finding>,
}

impl Report {
    /// True if something is not as it was written.
    pub fn is_damaged(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == Severity::Damage)
    }
}

/// Examines data directories of one node, or a backup of them. The error says why that is not possible, for example
/// because a broker is running on one.
pub fn verify(paths: &[PathBuf]) -> Result<Report, String> {
    verify_with_progress(paths, &AtomicU64::default())
}

/// As [`verify`]; adds to `read_bytes` as it goes. Records are read twice: as the value log, and as batches.
pub fn verify_with_progress(paths: &[PathBuf], read_bytes: &AtomicU64) -> Result<Report, String> {
    verify_with_keys(paths, Some(&KeySettings::default()), read_bytes)
}

/// As [`verify_with_progress`], for directories that may be encrypted. Without `keys`, only the checksums of what is
/// encrypted are checked.
pub fn verify_with_keys(
    paths: &[PathBuf],
    keys: Option<&KeySettings>,
    read_bytes: &AtomicU64,
) -> Result<Report, String> {
    let paths = directory::directories(paths)?;
    let _locks = paths.iter().map(|path| directory::lock(path)).collect::<Result<Vec<_>, _>>()?;
    verify_unlocked(&paths, keys, read_bytes)
}

/// As [`verify_with_keys`], for data directories that no broker uses.
pub(super) fn verify_unlocked(
    paths: &[PathBuf],
    keys: Option<&KeySettings>,
    read_bytes: &AtomicU64,
) -> Result<Report, String> {
    let mut report = Report::default();
    let mut metadata: Option<(PathBuf, StoredMetadata)> = None;
    let rings = keys.map_or_else(|| Ok(vec![None; paths.len()]), |keys| directory::rings(paths, keys))?;
    for (path, ring) in paths.iter().zip(&rings) {
        let read = match ring.is_none() && path.join(RING_MARKER_FILE).exists() {
            true => check_without_keys(path, &mut report.findings).map(|()| None),
            false => directory::metadata(path, ring.as_ref(), &mut report.findings),
        };
        match read {
            Ok(Some(stored)) => metadata = metadata.or(Some((path.clone(), stored))),
            Ok(None) => {}
            Err(why) => report.findings.push(Finding::damage(&path.join("metadata"), None, why)),
        }
    }
    let names = Names(Arc::new(metadata.as_ref().map(|(_, stored)| stored.image.clone()).unwrap_or_default()));
    for (path, ring) in paths.iter().zip(&rings) {
        let logs_before = report.counts.logs;
        if path.join("records").is_dir() {
            check_records(path, &names, ring.as_ref(), &mut report, read_bytes);
        }
        let file = path.join("meta.properties");
        let wrong = match Identity::read(path) {
            Err(why) => vec![why],
            Ok(None) => vec!["the file is missing".to_owned()],
            Ok(Some(identity)) => {
                let has_logs = report.counts.logs > logs_before;
                let mut wrong = Vec::from_iter(check_meta_properties(&file, &identity));
                if let Some((home, stored)) = &metadata {
                    wrong.extend(check_identity(&identity, stored, home == path, has_logs));
                }
                wrong
            }
        };
        report.findings.extend(wrong.into_iter().map(|what| Finding::damage(&file, None, what)));
    }
    report.findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    Ok(report)
}

/// Checks the files of an encrypted directory's metadata, and says what cannot be checked.
fn check_without_keys(path: &Path, findings: &mut Vec<Finding>) -> Result<(), String> {
    let what = "only checksums are verified, because the directory is encrypted and its contents cannot be read \
        without keys";
    findings.push(Finding::note(path, None, what));
    let folder = path.join("metadata");
    let check = |store: ReadOnlyMetaStore| store.check_files(findings).and_then(|()| store.rows().map(drop));
    if folder.is_dir() { ReadOnlyMetaStore::open(&folder).and_then(check).map_err(|failure| failure.0) } else { Ok(()) }
}

fn check_records(path: &Path, names: &Names, ring: Option<&KeyRing>, report: &mut Report, read_bytes: &AtomicU64) {
    let Report { counts, findings } = report;
    let records = path.join("records");
    let frozen = match ReadOnlyEngine::open_counting(&records, true, findings, read_bytes) {
        Ok(frozen) => frozen,
        Err(failure) => {
            findings.push(Finding::damage(&records, None, format!("cannot open: {}", failure.0)));
            return;
        }
    };
    let checked = frozen.check_tables(findings).and_then(|()| {
        let rows = rows_directory(path);
        let skips_decryption = ring.is_none() && path.join(RING_MARKER_FILE).exists();
        LogCheck { frozen: &frozen, rows, names, ring, skips_decryption, findings, counts, read_bytes }.run()
    });
    if let Err(failure) = checked {
        report.findings.push(Finding::damage(&records, None, failure.0));
    }
}

/// `meta.properties` has no checksum: it must be exactly what we write.
fn check_meta_properties(file: &Path, identity: &Identity) -> Option<String> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    // Kafka's own tool starts the file with an empty comment and the date.
    (text != identity.text() && !text.starts_with("#\n#")).then(|| "the file is damaged or was edited".to_owned())
}

/// Reports conflicts between the metadata and a directory's identity. `is_home` is true if the directory holds the
/// metadata. The metadata may not list a directory: it may belong to a non-voting controller, or be a new disk whose
/// broker has not registered.
fn check_identity(identity: &Identity, stored: &StoredMetadata, is_home: bool, has_logs: bool) -> Vec<String> {
    let Identity { cluster_id, node_id, directory_id } = identity;
    let mut wrong = Vec::new();
    let mut differs = |what: &str, ours: &dyn Display, theirs: String| {
        wrong.push(format!("{what} is {ours}, but the cluster metadata has {theirs}"));
    };
    let cluster = &stored.image.cluster_id;
    if !cluster.is_none() && *cluster_id != cluster.to_string() {
        differs("cluster.id", cluster_id, cluster.to_string());
    }
    let brokers = || stored.image.brokers.iter();
    let of_brokers = brokers().flat_map(|broker| broker.log_dirs.iter().map(|id| (broker.id.0, *id)));
    let known: Vec<(i32, KafkaUuid)> = of_brokers.chain(stored.voters.iter().copied()).collect();
    let owner = known.iter().find(|(_, id)| id == directory_id).map(|(node, _)| *node);
    // Static voters have no directory id, and no other controller has their log.
    let is_static = !stored.voters.is_empty() && stored.voters.iter().all(|(_, id)| id.is_zero());
    if let Some(owner) = owner.filter(|owner| owner != node_id) {
        differs("node.id", node_id, owner.to_string());
    } else if is_static && stored.voters.iter().all(|(node, _)| node != node_id) {
        differs("node.id", node_id, one_of(stored.voters.iter().map(|(node, _)| node)));
    }
    let registered = brokers().find(|broker| broker.id.0 == *node_id).map(|broker| &broker.log_dirs[..]);
    match (&stored.voters[..], registered) {
        ([(node, id)], _) if is_home && !is_static && node == node_id && id != directory_id => {
            differs("directory.id", directory_id, id.to_string());
        }
        (_, Some(ids)) if has_logs && !ids.is_empty() && !ids.contains(directory_id) => {
            differs("directory.id", directory_id, one_of(ids.iter()));
        }
        _ => {}
    }
    wrong
}

fn one_of(values: impl Iterator<Item = impl Display>) -> String {
    values.map(|value| value.to_string()).collect::<Vec<_>>().join(" or ")
}
