//! Loading the logs of a data directory at startup. Only state rows are read, no batches.
//!
//! Rows of one kind are adjacent, whichever log they belong to, so each kind is scanned once. A lookup per log would
//! dominate startup with many partitions, most of which have no such rows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::{Chunk, LogDirContext, PartitionLog};
use crate::aborted::AbortedTransactions;
use crate::engine::StorageFailure;
use crate::epochs::Epochs;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::producers::Producers;
use crate::rewrite_progress::RewriteProgress;
use crate::state::{self, LogRole, LogState};
use ottla_base::ids::Offset;

/// The rows of all logs other than their state rows, by log number.
#[derive(Default)]
struct LogRows {
    epochs: BTreeMap<LogNumber, Epochs>,
    producers: BTreeMap<LogNumber, Producers>,
    /// The logs that have aborted transactions.
    aborted: BTreeSet<LogNumber>,
    closed: BTreeMap<LogNumber, VecDeque<Chunk>>,
    cleaned_to: BTreeMap<LogNumber, Offset>,
    roles: BTreeMap<LogNumber, LogRole>,
    rewritten: BTreeMap<LogNumber, Box<RewriteProgress>>,
}

impl PartitionLog {
    /// Loads every log of a directory. Blocking.
    pub fn open_all(home: &Arc<LogDirContext>) -> Result<Vec<PartitionLog>, StorageFailure> {
        let mut rows = LogRows::read(home)?;
        let mut logs = Vec::new();
        visit(home, RowKind::Log, "state", &mut |number, _, row| {
            let Some(state) = LogState::decode(row) else { return false };
            logs.push(rows.log(home.clone(), number, state));
            true
        })?;
        Ok(logs)
    }
}

impl LogRows {
    fn read(home: &LogDirContext) -> Result<LogRows, StorageFailure> {
        let mut rows = LogRows::default();
        let LogRows { epochs, producers, aborted, closed, cleaned_to, roles, rewritten } = &mut rows;
        visit(home, RowKind::Epochs, "epochs", &mut |log, _, row| {
            Epochs::decode(row).map(|history| epochs.insert(log, history)).is_some()
        })?;
        visit(home, RowKind::Producer, "producer", &mut |log, key, row| {
            let decoded = producers.entry(log).or_default().decode_one(row).ok();
            decoded.is_some() && decoded == keys::number_of(key)
        })?;
        *aborted = logs_with(home, RowKind::Aborted)?;
        visit(home, RowKind::Chunk, "chunk", &mut |log, _, row| {
            let chunk = state::decode_chunk(row);
            chunk.map(|chunk| closed.entry(log).or_default().push_back(chunk)).is_some()
        })?;
        visit(home, RowKind::Cleaned, "cleaned", &mut |log, _, row| {
            state::decode_cleaned(row).map(|offset| cleaned_to.insert(log, offset)).is_some()
        })?;
        visit(home, RowKind::Role, "role", &mut |log, _, row| {
            LogRole::decode(row).map(|role| roles.insert(log, role)).is_some()
        })?;
        visit(home, RowKind::Rewritten, "rewritten", &mut |log, _, row| {
            RewriteProgress::decode(row).map(|progress| rewritten.insert(log, Box::new(progress))).is_some()
        })?;
        Ok(rows)
    }

    fn log(&mut self, home: Arc<LogDirContext>, number: LogNumber, state: LogState) -> PartitionLog {
        let cleaned_to = self.cleaned_to.remove(&number);
        let mut producers = self.producers.remove(&number).unwrap_or_default();
        producers.release_completed(state.high_watermark.max(state.log_start));
        PartitionLog {
            home,
            number,
            epochs: self.epochs.remove(&number).unwrap_or_default(),
            producers,
            aborted: AbortedTransactions::stored(self.aborted.contains(&number)),
            closed: self.closed.remove(&number).unwrap_or_default(),
            open_since: if state.open.bytes > 0 { state.open.max_timestamp } else { -1 },
            cleaned_to: cleaned_to.unwrap_or_default(),
            compacted: cleaned_to.is_some(),
            is_erased: false,
            role: self.roles.remove(&number).unwrap_or(LogRole::Settled),
            rewritten: self.rewritten.remove(&number),
            state,
        }
    }
}

/// The logs that have rows of a kind. There may be very many such rows, so only the first of each log is read.
fn logs_with(home: &LogDirContext, kind: RowKind) -> Result<BTreeSet<LogNumber>, StorageFailure> {
    let (mut from, end) = keys::kind_range(kind);
    let mut found = BTreeSet::new();
    loop {
        let mut next = None;
        home.engine.scan(Family::State, (from, end), &mut |key, _| {
            next = keys::log_of(key);
            false
        })?;
        let Some(log) = next else { return Ok(found) };
        found.insert(log);
        from = keys::log_range(kind, log).1;
    }
}

/// A visitor that gets a row's log number, key and value, and returns false if the row is malformed.
type VisitRow<'a> = dyn FnMut(LogNumber, &[u8], &[u8]) -> bool + 'a;

/// Visits every row of a kind.
fn visit(home: &LogDirContext, kind: RowKind, what: &str, take: &mut VisitRow<'_>) -> Result<(), StorageFailure> {
    let mut broken = None;
    home.engine.scan(Family::State, keys::kind_range(kind), &mut |key, row| {
        let log = keys::log_of(key);
        if !log.is_some_and(|log| take(log, key, &row)) {
            broken =
                Some(format!("a partition log has a malformed {what} entry in the RocksDB index (storage ID {log:?})"));
        }
        broken.is_none()
    })?;
    broken.map_or(Ok(()), |reason| Err(StorageFailure(reason)))
}
