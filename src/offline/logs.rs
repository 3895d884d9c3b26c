//! Cross-checks the rows and batches of one data directory.
//!
//! The checks cover what `docs/internals/formats.md` specifies and `storage/` relies on. Every row decodes. Each batch
//! is the one that its row references, with valid checksums and readable records. Batches are contiguous from the log's
//! start to its end (with gaps only where keys are compacted), and each has the leader epoch that the epoch history
//! gives for it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::directory::Names;
use super::verify::Counts;
use ottla_base::ids::{Offset, TopicIdPartition};
use ottla_encryption::{KeyError, KeyRing};
use ottla_records::{BatchHeader, EndMarker};
use ottla_storage::aborted::AbortedTransaction;
use ottla_storage::dirs::{FORMAT_VERSION_MIN, FORMAT_VERSIONS_PACKED};
use ottla_storage::engine::{Batch, ReadOnlyEngine, StorageFailure};
use ottla_storage::envelope;
use ottla_storage::epochs::Epochs;
use ottla_storage::findings::Finding;
use ottla_storage::keys::{self, Family, LogNumber, RowKind};
use ottla_storage::producers::Producers;
use ottla_storage::retention::Chunk;
use ottla_storage::rewrite_progress::RewriteProgress;
use ottla_storage::state::{self, LogRole, LogState};

/// A log as described by its state rows.
struct DescribedLog {
    number: LogNumber,
    state: LogState,
    name: String,
    epochs: Epochs,
    chunks: Vec<Chunk>,
    /// Keyed by the offset of the abort marker.
    aborted: BTreeMap<Offset, AbortedTransaction>,
    /// Offsets may be missing between batches, because keys are compacted or were once.
    compacted: bool,
}

/// Checks everything under the `records` directory, except the internals of RocksDB and the value log.
pub(super) struct LogCheck<'a> {
    pub frozen: &'a ReadOnlyEngine,
    /// The directory that holds the rows.
    pub rows: PathBuf,
    pub names: &'a Names,
    pub ring: Option<&'a KeyRing>,
    /// Encrypted batches are not decrypted, because the keys are unavailable.
    pub skips_decryption: bool,
    pub findings: &'a mut Vec<Finding>,
    pub counts: &'a mut Counts,
    /// Increased by the size of every batch that is read.
    pub read_bytes: &'a AtomicU64,
}

impl LogCheck<'_> {
    pub(super) fn run(mut self) -> Result<(), StorageFailure> {
        let logs = self.logs()?;
        for log in logs.values() {
            self.counts.logs += 1;
            if let Some(what) = self.names.unclaimed(log.state.id) {
                self.findings.push(Finding::note(&self.rows, None, what).of_partition(&log.name, None));
            }
            self.check_small_rows(log);
            self.batches(log)?;
        }
        let known: BTreeSet<LogNumber> = logs.keys().copied().collect();
        self.report_orphans(&known)
    }

    fn damage(&mut self, what: impl Into<String>) {
        self.findings.push(Finding::damage(&self.rows, None, what));
    }

    fn of_log(&mut self, log: &DescribedLog, offsets: Option<(Offset, Offset)>, what: impl Into<String>) {
        let finding = Finding::damage(&self.rows, None, what).of_partition(&log.name, offsets);
        self.findings.push(finding);
    }

    /// Loads every log with its state rows, and reports rows that do not decode.
    fn logs(&mut self) -> Result<BTreeMap<LogNumber, DescribedLog>, StorageFailure> {
        let mut logs = BTreeMap::new();
        let mut broken = Vec::new();
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Log), &mut |row| {
            match (keys::log_of(row.key), LogState::decode(row.value)) {
                (Some(number), Some(state)) => {
                    let name = self.names.of(state.id);
                    let compacted = self.names.is_compacted(state.id);
                    let epochs = Epochs::default();
                    let chunks = Vec::new();
                    let aborted = BTreeMap::new();
                    logs.insert(number, DescribedLog { number, state, name, epochs, chunks, aborted, compacted });
                }
                (number, _) => broken.push(format!("malformed partition log state (storage ID {number:?})")),
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Epochs), &mut |row| {
            let log = keys::log_of(row.key).and_then(|number| logs.get_mut(&number));
            match (log, Epochs::decode(row.value)) {
                (Some(log), Some(epochs)) => log.epochs = epochs,
                (None, Some(_)) => {}
                (_, None) => broken.push(format!("the leader epoch index entry {:?} is malformed", row.key)),
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Chunk), &mut |row| {
            let log = keys::log_of(row.key).and_then(|number| logs.get_mut(&number));
            match (log, state::decode_chunk(row.value)) {
                (Some(log), Some(chunk)) if keys::number_of(row.key) == Some(chunk.base_offset) => {
                    log.chunks.push(chunk);
                }
                (None, Some(_)) => {}
                _ => broken.push(format!("the index entry {:?} for a log segment is malformed", row.key)),
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Aborted), &mut |row| {
            let log = keys::log_of(row.key).and_then(|number| logs.get_mut(&number));
            let aborted = keys::number_of(row.key).and_then(|marker| AbortedTransaction::decode(marker, row.value));
            match (log, aborted) {
                (Some(log), Some(aborted)) => drop(log.aborted.insert(aborted.last_offset, aborted)),
                (None, Some(_)) => {}
                (_, None) => broken.push(format!("the aborted transaction index entry {:?} is malformed", row.key)),
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Cleaned), &mut |row| {
            let log = keys::log_of(row.key).and_then(|number| logs.get_mut(&number));
            match (log, state::decode_cleaned(row.value)) {
                (Some(log), Some(_)) => log.compacted = true,
                (None, Some(_)) => {}
                (_, None) => {
                    broken.push(format!("a log's compaction checkpoint is malformed (RocksDB key {:?})", row.key))
                }
            }
            true
        })?;
        self.check_other_rows(&mut broken)?;
        let next = self.check_format_row(&mut broken)?;
        broken.extend(next.zip(logs.keys().last()).and_then(|(next, last)| check_id_counter(next, *last).err()));
        for what in broken {
            self.damage(what);
        }
        Ok(logs)
    }

    /// Decodes the log rows that need no further checks, and reports the malformed ones.
    fn check_other_rows(&self, broken: &mut Vec<String>) -> Result<(), StorageFailure> {
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Role), &mut |row| {
            if LogRole::decode(row.value).is_none() {
                broken.push(format!("the index entry {:?} for a move between log directories is malformed", row.key));
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Rewritten), &mut |row| {
            if RewriteProgress::decode(row.value).is_none() {
                broken.push(format!(
                    "a log's erasure and encryption checkpoint is malformed (RocksDB key {:?})",
                    row.key
                ));
            }
            true
        })?;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Producer), &mut |row| {
            let id = Producers::default().decode_one(row.value);
            if id.ok() != keys::number_of(row.key) {
                broken.push(format!("a log's producer state is malformed (RocksDB key {:?})", row.key));
            }
            true
        })
    }

    /// Checks the format row, and returns the number that the next log will get.
    fn check_format_row(&self, broken: &mut Vec<String>) -> Result<Option<LogNumber>, StorageFailure> {
        let mut next = None;
        self.frozen.scan(Family::State, keys::kind_range(RowKind::Format), &mut |row| {
            match row.value.split_first_chunk().map(|(version, number)| (version, <[u8; 4]>::try_from(number))) {
                Some((version, Ok(number)))
                    if (FORMAT_VERSION_MIN..=FORMAT_VERSIONS_PACKED[1]).contains(&u16::from_be_bytes(*version)) =>
                {
                    next = Some(u32::from_be_bytes(number));
                }
                _ => broken.push(format!(
                    "the storage format version in the index is malformed or unsupported: {:?}",
                    row.value
                )),
            }
            true
        })?;
        Ok(next)
    }

    fn check_small_rows(&mut self, log: &DescribedLog) {
        let state = &log.state;
        if log.epochs.entries().last().is_some_and(|last| last.start > state.log_end) {
            self.of_log(log, None, format!("a leader epoch starts after the log end offset {}", state.log_end));
        }
        let all: Vec<&Chunk> = log.chunks.iter().chain([&state.open]).collect();
        for pair in all.windows(2) {
            let gap = if log.compacted {
                pair[0].next_offset > pair[1].base_offset
            } else {
                pair[0].next_offset != pair[1].base_offset
            };
            if gap {
                let what = format!(
                    "the log segments at offsets {} and {} are not contiguous",
                    pair[0].base_offset, pair[1].base_offset
                );
                self.of_log(log, None, what);
            }
        }
        let bytes: u64 = all.iter().map(|chunk| chunk.bytes).sum();
        if bytes != state.bytes {
            self.of_log(
                log,
                None,
                format!("the log's segments total {bytes} bytes, but the recorded log size is {}", state.bytes),
            );
        }
        if state.open.next_offset != state.log_end {
            let what = format!(
                "the active segment ends at offset {}, but the log ends at {}",
                state.open.next_offset, state.log_end
            );
            self.of_log(log, None, what);
        }
    }

    fn batches(&mut self, log: &DescribedLog) -> Result<(), StorageFailure> {
        let range = (keys::batch(log.number, 0), keys::batches_end(log.number));
        let mut next = None;
        let mut found = Vec::new();
        let mut producers = Producers::default();
        let chunks: Vec<&Chunk> = log.chunks.iter().chain([&log.state.open]).collect();
        let mut chunk_bytes = vec![0; chunks.len()];
        let frozen = self.frozen;
        let counts = &mut *self.counts;
        let mut opener =
            BatchVerifier { ring: self.ring, skips: self.skips_decryption, id: log.state.id, retired: None };
        let rows = &self.rows;
        let read_bytes = self.read_bytes;
        frozen.scan(Family::Batches, range, &mut |row| {
            let Some(base) = keys::base_of_batch(log.number, row.key) else {
                found.push(
                    Finding::damage(rows, None, "a batch's index entry has a malformed key")
                        .of_partition(&log.name, None),
                );
                return true;
            };
            let Some(batch) = row.batch() else {
                let finding = Finding::damage(rows, None, "a batch has a malformed index entry");
                found.push(finding.of_partition(&log.name, Some((base, base))));
                return true;
            };
            counts.batches += 1;
            let (path, at) = frozen.place(batch);
            let mut report = |offsets: (Offset, Offset), what: String| {
                found.push(Finding::damage(&path, at, what).of_partition(&log.name, Some(offsets)));
            };
            match opener.verify_batch(frozen, batch, base) {
                Err(what) => {
                    report((base, base), what);
                    next = None;
                }
                Ok(header) => {
                    counts.records += u64::from(header.records_count.max(0).unsigned_abs());
                    counts.bytes += header.size_bytes() as u64;
                    read_bytes.fetch_add(header.size_bytes() as u64, Ordering::Relaxed);
                    if let Some(bytes) = chunk_bytes.get_mut(chunks.partition_point(|chunk| chunk.next_offset <= base))
                    {
                        *bytes += header.size_bytes() as u64;
                    }
                    let offsets = (base, header.last_offset());
                    for what in position_errors(log, &header, next) {
                        report(offsets, what);
                    }
                    let marker = header.is_control().then(|| frozen.read(batch).ok());
                    let marker = marker.flatten().and_then(|batch| EndMarker::read(&batch).ok()?);
                    let aborted = producers.note_stored(&header, marker, 0);
                    if let Some(what) = aborted.and_then(|aborted| missing_row(log, &aborted)) {
                        report(offsets, what);
                    }
                    next = Some(header.next_offset());
                }
            }
            true
        })?;
        found.extend(found.is_empty().then(|| find_size_mismatch(rows, log, &chunks, &chunk_bytes)).flatten());
        let state = &log.state;
        let reached = next.unwrap_or(state.log_start);
        // A log whose records were all deleted has no batches. After a damaged batch, the end is unknown.
        if found.is_empty() && reached < state.log_end && !log.compacted {
            let missing = (reached.max(state.log_start), state.log_end - 1);
            let finding = Finding::damage(rows, None, "the batches at the end of the log are missing");
            found.push(finding.of_partition(&log.name, Some(missing)));
        }
        self.findings.extend(found.into_iter().chain(opener.note(rows, &log.name)));
        Ok(())
    }

    /// Reports batches left over from deleted logs. They are harmless, but worth a note.
    fn report_orphans(&mut self, known: &BTreeSet<LogNumber>) -> Result<(), StorageFailure> {
        let mut left: BTreeMap<LogNumber, u64> = BTreeMap::new();
        let (first, end) = keys::all_batches();
        let starts = std::iter::once(first).chain(known.iter().map(|log| keys::batches_end(*log)));
        for between_logs in starts.zip(known.iter().map(|log| keys::batch(*log, 0)).chain([end])) {
            self.frozen.scan(Family::Batches, between_logs, &mut |row| {
                let number = row.key.first_chunk::<4>().map(|number| u32::from_be_bytes(*number));
                number.into_iter().for_each(|number| *left.entry(number).or_default() += 1);
                true
            })?;
        }
        for (number, batches) in left {
            let what = format!("{batches} batches remain from a deleted partition log (storage ID {number})");
            self.findings.push(Finding::note(&self.rows, None, what));
        }
        Ok(())
    }
}

/// Finds the first chunk whose recorded size differs from the total of its batches. A chunk with deleted records may
/// have fewer bytes.
fn find_size_mismatch(rows: &Path, log: &DescribedLog, chunks: &[&Chunk], found: &[u64]) -> Option<Finding> {
    let is_wrong =
        |(chunk, bytes): &(&&Chunk, &u64)| chunk.base_offset >= log.state.log_start && chunk.bytes != **bytes;
    let (chunk, bytes) = chunks.iter().zip(found).find(is_wrong)?;
    let what = format!("the batches in a log segment total {bytes} bytes, but the index says {}", chunk.bytes);
    Some(Finding::damage(rows, None, what).of_partition(&log.name, Some((chunk.base_offset, chunk.next_offset - 1))))
}

/// Checks the batches of one log, and tracks those whose keys were retired, which does not count as damage.
struct BatchVerifier<'a> {
    ring: Option<&'a KeyRing>,
    skips: bool,
    id: TopicIdPartition,
    /// The first and the last offset of such batches.
    retired: Option<(Offset, Offset)>,
}

impl BatchVerifier<'_> {
    /// Reads a batch, and checks that it is valid and is the one that its row references. Returns its header as stored.
    fn verify_batch(&mut self, frozen: &ReadOnlyEngine, batch: Batch<'_>, base: Offset) -> Result<BatchHeader, String> {
        if !frozen.is_within_a_group(batch) {
            return Err("the batch's index entry points to data that is damaged or was not completely written".into());
        }
        let stored = frozen.read(batch)?;
        if !envelope::is_envelope(&stored) {
            return open_batch(self.ring, self.id, stored, base).map(|(header, _)| header);
        }
        let header = check_frame(&stored, base)?;
        match (!self.skips).then(|| envelope::open(self.ring, self.id, stored)) {
            None => {}
            Some(Ok(plain)) => drop(check_batch(&plain, base)?),
            Some(Err(KeyError::Retired(_))) => {
                self.retired = Some((self.retired.map_or(base, |(first, _)| first), header.last_offset()));
            }
            Some(Err(error)) => return Err(format!("cannot read the batch: {error}")),
        }
        Ok(header)
    }

    fn note(&self, rows: &Path, partition: &str) -> Option<Finding> {
        let what = "these batches are encrypted with retired keys and are permanently unreadable";
        self.retired.map(|offsets| Finding::note(rows, None, what).of_partition(partition, Some(offsets)))
    }
}

/// Decrypts a stored batch if necessary, and validates it in full.
pub(super) fn open_batch(
    ring: Option<&KeyRing>,
    id: TopicIdPartition,
    stored: Bytes,
    base: Offset,
) -> Result<(BatchHeader, Bytes), String> {
    if envelope::is_envelope(&stored) {
        check_frame(&stored, base)?;
    }
    let batch = envelope::open(ring, id, stored).map_err(|error| error.to_string())?;
    Ok((check_batch(&batch, base)?, batch))
}

/// Validates a plaintext batch in full.
pub(super) fn check_batch(bytes: &Bytes, base: Offset) -> Result<BatchHeader, String> {
    let header = check_frame(bytes, base)?;
    match ottla_records::find_out_of_order(bytes).map_err(|error| error.to_string())? {
        Some(offset_delta) => Err(format!("record {offset_delta} in the batch is out of order")),
        None => Ok(header),
    }
}

/// Validates everything in a stored batch except its records.
fn check_frame(bytes: &[u8], base: Offset) -> Result<BatchHeader, String> {
    let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
    if header.base_offset != base || header.size_bytes() != bytes.len() {
        let offset = header.base_offset;
        let size = header.size_bytes();
        return Err(format!(
            "the batch at offset {base} has an inconsistent header (base offset {offset}, size {size} bytes)"
        ));
    }
    if !ottla_records::crc_matches(bytes) {
        return Err("batch checksum mismatch".into());
    }
    if header.magic != ottla_records::MAGIC {
        return Err(format!("the batch has unsupported magic value {}", header.magic));
    }
    Ok(header)
}

/// Reports problems with a valid batch's position in its log. `next` is the offset after the previous batch.
fn position_errors(log: &DescribedLog, header: &BatchHeader, next: Option<Offset>) -> Vec<String> {
    let state = &log.state;
    let mut wrong = Vec::new();
    if header.next_offset() > state.log_end {
        wrong.push(format!("the batch extends past the log end offset {}", state.log_end));
    }
    let base = header.base_offset;
    match next {
        Some(next) if base < next => {
            wrong.push(format!("the batch overlaps the previous one, which ends at offset {}", next - 1))
        }
        Some(next) if base > next && base > state.log_start && !log.compacted => {
            wrong.push(format!(
                "the log has a gap before this batch: offsets {} to {} are missing",
                next.max(state.log_start),
                base - 1
            ));
        }
        None if base > state.log_start && !log.compacted => {
            wrong.push(format!(
                "the log has a gap before this batch: offsets {} to {} are missing",
                state.log_start,
                base - 1
            ));
        }
        _ => {}
    }
    let live = header.next_offset() > state.log_start;
    let at = base.max(state.log_start);
    if let Some(epoch) = log.epochs.epoch_of(at).filter(|&epoch| live && epoch != header.leader_epoch) {
        wrong.push(format!(
            "the batch has leader epoch {}, but the leader epoch index has {epoch} for this offset",
            header.leader_epoch
        ));
    }
    wrong
}

/// Reports a missing or wrong row for a transaction that the log shows as aborted.
fn missing_row(log: &DescribedLog, aborted: &AbortedTransaction) -> Option<String> {
    // The transaction may have begun before the first remaining batch.
    let is_known =
        |row: &AbortedTransaction| row.producer_id == aborted.producer_id && row.first_offset <= aborted.first_offset;
    let first = aborted.first_offset;
    let missing = !log.aborted.get(&aborted.last_offset).is_some_and(is_known);
    missing.then(|| {
        format!(
            "the transaction that started at offset {first} has an abort marker, but is missing from the \
             aborted transaction index"
        )
    })
}

/// Where the rows of `directory` are.
pub(super) fn rows_directory(directory: &Path) -> PathBuf {
    directory.join("records").join("rows")
}

/// Fails unless `next`, the ID of the next partition log, is above `last`, the highest ID in use.
fn check_id_counter(next: LogNumber, last: LogNumber) -> Result<(), String> {
    if last < next {
        return Ok(());
    }
    Err(format!(
        "the storage ID counter is too low: the next partition log would get ID {next}, but ID {last} is already in use"
    ))
}
