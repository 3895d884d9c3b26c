//! The erasure proof for data directories and backups. It searches the topic's logs first, then every byte of every
//! file.
//!
//! A plaintext batch that no row references does not identify its partition. If it contains an erased key, it is a
//! finding, unless a log here still has the same batch. In that case, the batch belongs to another topic or was already
//! counted.
//!
//! Only controllers store topic names. A log without a known name is searched too, unless its directory has the
//! receipt's topic: that broker knows of the earlier deletion, and has deleted those logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::loose_batches::visit_batches;
use super::topic_names::{TopicNames, TopicRelation};
use super::{ErasureClaim, Proof, count};
use crate::directory;
use crate::kafka::at;
use ottla_base::ids::{Offset, TopicId, TopicIdPartition};
use ottla_encryption::{KeyError, KeyRing, KeySettings};
use ottla_records::BatchHeader;
use ottla_storage::dirs::Identity;
use ottla_storage::engine::ReadOnlyEngine;
use ottla_storage::envelope;
use ottla_storage::findings::Severity;
use ottla_storage::keys::{self, Family, LogNumber, RowKind};
use ottla_storage::state::LogState;

/// How many partitions are tried when decrypting a batch of another topic with the same name, whose partition count is
/// not recorded.
const SAME_NAME_PARTITIONS_MAX: usize = 10_000;
const NAME_REMEDY: &str =
    "To resolve topic names, also specify a controller's data directory, or a controller backup taken at the same time";

/// The base offset and the CRC of a stored batch.
type BatchFingerprint = (Offset, u32);

/// The search of one data directory.
struct DirectorySearch<'a> {
    claim: &'a ErasureClaim,
    names: &'a TopicNames<'a>,
    path: &'a Path,
    ring: Option<&'a KeyRing>,
    frozen: ReadOnlyEngine,
    logs: BTreeMap<LogNumber, TopicIdPartition>,
}

/// Searches the data directories of stopped nodes, or backups, and reports progress in `read_bytes`. The error explains
/// why the search is not possible.
pub fn verify_directories(
    claim: &ErasureClaim,
    paths: &[PathBuf],
    keys: &KeySettings,
    read_bytes: &AtomicU64,
) -> Result<Proof, String> {
    let paths = directory::directories(paths)?;
    let mut proof = Proof::default();
    let rings = directory::rings(&paths, keys).map_err(|why| format!("{why}. For a backup, add --key-ring FILE"))?;
    let mut names = claim.names();
    let mut unnamed = BTreeSet::new();
    for (path, ring) in paths.iter().zip(&rings) {
        let _lock = directory::lock(path)?;
        // Metadata that cannot be read leaves topics unnamed, which widens the search.
        if let Ok(Some(stored)) = directory::metadata(path, ring.as_ref(), &mut Vec::new()) {
            names.learn(&stored.image);
        }
    }
    for (path, ring) in paths.iter().zip(rings) {
        let _lock = directory::lock(path)?;
        if let Some(other) = Identity::read(path)?.filter(|identity| identity.cluster_id != claim.cluster_id) {
            return Err(at(path)(format!(
                "belongs to cluster {}, but the erasure receipt is for cluster {}",
                other.cluster_id, claim.cluster_id
            )));
        }
        let kept = claim.destroyed_keys.iter().filter(|id| ring.as_ref().is_some_and(|ring| ring.key(**id).is_ok()));
        proof.findings.extend(kept.map(|id| at(path)(format!("the key ring still contains key {id:016x}"))));
        if path.join("records").is_dir() {
            let search = DirectorySearch::open(claim, &names, path, ring.as_ref()).map_err(at(path))?;
            let live = search.search_logs(&mut proof, &mut unnamed).map_err(at(path))?;
            search.search_files(&live, read_bytes, &mut proof).map_err(at(path))?;
        }
    }
    claim.conclude(proof, &unnamed, NAME_REMEDY)
}

impl<'a> DirectorySearch<'a> {
    fn open(
        claim: &'a ErasureClaim,
        names: &'a TopicNames<'a>,
        path: &'a Path,
        ring: Option<&'a KeyRing>,
    ) -> Result<DirectorySearch<'a>, String> {
        let mut findings = Vec::new();
        let mut logs = BTreeMap::new();
        let mut is_sound = true;
        let frozen = ReadOnlyEngine::open(&path.join("records"), false, &mut findings).map_err(|failure| failure.0)?;
        let scanned = frozen.scan(Family::State, keys::kind_range(RowKind::Log), &mut |row| {
            let log = keys::log_of(row.key).zip(LogState::decode(row.value).map(|state| state.id));
            is_sound = log.is_some();
            logs.extend(log);
            is_sound
        });
        scanned.map_err(|failure| failure.0)?;
        if !is_sound || findings.iter().any(|finding| finding.severity == Severity::Damage) {
            return Err("cannot verify the erasure because the directory is corrupt. For details, run `ottla \
                verify` without --receipt"
                .into());
        }
        Ok(DirectorySearch { claim, names, path, ring, frozen, logs })
    }

    /// Returns the batches found in the topic's logs. Adds to `unnamed` the topics without a known name that contain
    /// erased keys.
    fn search_logs(
        &self,
        proof: &mut Proof,
        unnamed: &mut BTreeSet<TopicId>,
    ) -> Result<BTreeSet<BatchFingerprint>, String> {
        let mut live = BTreeSet::new();
        let has_topic = self.logs.values().any(|id| id.topic == self.claim.topic);
        for (&number, &id) in &self.logs {
            let place = format!("{}: partition {}", self.path.display(), id.partition);
            match self.names.relation(id.topic) {
                TopicRelation::Unrelated => {}
                TopicRelation::Unnamed if has_topic => {}
                TopicRelation::Unnamed => {
                    if self.search_log(number, id, &mut live, &mut Proof::default())? > 0 {
                        unnamed.insert(id.topic);
                    }
                }
                TopicRelation::Same => {
                    let records = self.search_log(number, id, &mut live, proof)?;
                    proof.note(place, records);
                }
                TopicRelation::Earlier | TopicRelation::Later => {
                    let records = self.search_log(number, id, &mut live, proof)?;
                    proof.note(
                        format_args!("{place} of another topic with the same name (topic ID {})", id.topic),
                        records,
                    );
                }
            }
        }
        Ok(live)
    }

    /// Counts the erased records in a log.
    fn search_log(
        &self,
        number: LogNumber,
        id: TopicIdPartition,
        live: &mut BTreeSet<BatchFingerprint>,
        proof: &mut Proof,
    ) -> Result<u64, String> {
        let relation = self.names.relation(id.topic);
        let mut records = 0;
        self.visit_log(number, 0..Offset::MAX, &mut |header, stored| {
            live.insert(fingerprint_of(header));
            match envelope::open(self.ring, id, stored) {
                Ok(batch) => {
                    proof.opened += 1;
                    records += self.claim.count_in(relation, id, &batch)?;
                }
                Err(KeyError::Retired(_)) => proof.closed += 1,
                Err(why) => return Err(why.to_string()),
            }
            Ok(())
        })
        .map_err(|why| format!("partition {} of topic ID {}: {why}", id.partition, id.topic))?;
        proof.places += 1;
        Ok(records)
    }

    /// Searches the bytes that are not among the `live` batches.
    fn search_files(
        &self,
        live: &BTreeSet<BatchFingerprint>,
        read_bytes: &AtomicU64,
        proof: &mut Proof,
    ) -> Result<(), String> {
        let passed = |bytes| _ = read_bytes.fetch_add(bytes, Ordering::Relaxed);
        let end = if self.has_same_name_topics() { Offset::MAX } else { self.claim.all_partitions.end() };
        let mut files = files_below(&self.path.join("records")).map_err(|error| error.to_string())?;
        // A broker that was killed during a backup has links to older files until its next startup.
        let staged = self.path.join(ottla_storage::backups::STAGING).join("records");
        if staged.exists() {
            files.extend(files_below(&staged).map_err(|error| error.to_string())?);
        }
        for file in files {
            let mut suspects = Vec::new();
            let mut visit = |header: &BatchHeader, stored: Bytes| {
                if !live.contains(&fingerprint_of(header)) {
                    suspects.extend(Some((fingerprint_of(header), self.count_orphaned(stored))).filter(|it| it.1 > 0));
                }
            };
            visit_batches(&file, end, &passed, &mut visit).map_err(at(&file))?;
            let mut records = 0;
            for (mark, count) in suspects {
                records += if self.is_in_a_log(mark)? { 0 } else { count };
            }
            proof.note(
                format_args!("{}: data outside any log (not part of a current partition)", file.display()),
                records,
            );
        }
        Ok(())
    }

    /// Counts the erased records in a batch whose partition is unknown. An encrypted batch can be decrypted only for
    /// its own partition.
    fn count_orphaned(&self, stored: Bytes) -> u64 {
        let DirectorySearch { claim, names, ring, .. } = *self;
        let Some(key) = envelope::key_id(&stored) else {
            let is_unbounded = self.has_same_name_topics() && claim.predates_job(&stored);
            return count(if is_unbounded { &claim.unbounded } else { &claim.all_partitions }, &stored).unwrap_or(0);
        };
        let key_of = |topic| ring.and_then(|ring| ring.writing_key(topic, ring.generation_of(key)?));
        let same_name_ids = names.same_name_ids().map(|topic| (topic, SAME_NAME_PARTITIONS_MAX));
        let mut topics = std::iter::once((claim.topic, claim.erasures.len())).chain(same_name_ids);
        let owner = topics.find(|(topic, _)| key_of(*topic).is_some_and(|it| it.id() == key));
        let Some((topic, partitions)) = owner else { return 0 };
        let mut ids = (0..).take(partitions).map(|partition| TopicIdPartition { topic, partition });
        let opened = ids.find_map(|id| Some((id, envelope::open(ring, id, stored.clone()).ok()?)));
        opened.and_then(|(id, batch)| claim.count_in(names.relation(topic), id, &batch).ok()).unwrap_or(0)
    }

    fn has_same_name_topics(&self) -> bool {
        self.names.same_name_ids().next().is_some()
    }

    fn is_in_a_log(&self, mark: BatchFingerprint) -> Result<bool, String> {
        let mut is_found = false;
        for number in self.logs.keys() {
            self.visit_log(*number, mark.0..mark.0 + 1, &mut |header, _| {
                is_found |= fingerprint_of(header) == mark;
                Ok(())
            })?;
        }
        Ok(is_found)
    }

    /// Visits the stored batches of a log that begin at these offsets.
    fn visit_log(
        &self,
        number: LogNumber,
        offsets: std::ops::Range<Offset>,
        visit: &mut dyn FnMut(&BatchHeader, Bytes) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut outcome = Ok(());
        let range = (keys::batch(number, offsets.start), keys::batch(number, offsets.end));
        let scanned = self.frozen.scan(Family::Batches, range, &mut |row| {
            let stored = row.batch().ok_or("malformed row".to_owned()).and_then(|it| self.frozen.read(it));
            outcome = stored.and_then(|stored| match BatchHeader::parse(&stored) {
                Ok(header) if ottla_records::crc_matches(&stored) => visit(&header, stored),
                _ => Err("cannot verify the erasure because a batch is corrupt. For details, run `ottla verify` \
                        without --receipt"
                    .into()),
            });
            outcome.is_ok()
        });
        outcome.and(scanned.map_err(|failure| failure.0))
    }
}

fn fingerprint_of(header: &BatchHeader) -> BatchFingerprint {
    (header.base_offset, header.crc)
}

fn files_below(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        match entry?.path() {
            path if path.is_dir() => files.extend(files_below(&path)?),
            path => files.extend(path.is_file().then_some(path)),
        }
    }
    files.sort();
    Ok(files)
}
