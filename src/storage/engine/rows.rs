//! The ordered store that holds the engine's rows: RocksDB, or its model on a simulated disk.
//!
//! Invariants: changes are applied in order, each list whole or not at all. A crash loses any suffix of the lists that
//! were applied since the last flush; the value log has them.

use std::path::Path;

use super::full::Failure;
use super::row_changes::RowChange;
use super::write::StorageFailure;
use crate::keys::{Family, Key};

/// A visitor that gets a row's key and value, and returns whether to go on.
pub(super) type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;

/// A function that passes row changes to its argument, in order.
pub(super) type ChangeList<'a> = dyn FnMut(&mut dyn FnMut(RowChange<'_>)) + 'a;

/// The rows of one data directory.
pub(super) trait RowStore: Send + Sync {
    fn apply(&self, list: &mut ChangeList<'_>) -> Result<(), Failure>;
    /// The rows as they are now. Later changes do not show in it.
    fn view(&self) -> Box<dyn RowView + '_>;
    /// Makes the rows of all families durable, together.
    fn flush(&self, wait: bool) -> Result<(), Failure>;
    /// Removes the deleted batch rows in a range from the disk.
    fn purge(&self, range: (Key, Key));
    /// Copies the rows to the folder `to`.
    fn checkpoint(&self, to: &Path) -> Result<(), StorageFailure>;
    /// Bytes that flushes and compactions have written.
    fn written_bytes(&self) -> u64;
    /// Fails if a disk quota leaves no space for a flush.
    fn check_quota(&self) -> Result<(), Failure>;
    /// Reads every stored byte, and calls `pace` with their number until it returns false. See [`RowStore::damage`].
    fn scrub(&self, _pace: &dyn Fn(u64) -> bool) {}
    /// True if an error has ended all writes, and with them the reads that need the newest rows.
    fn is_stopped(&self) -> bool {
        false
    }
    /// How many calls have returned an I/O error of the disk.
    fn io_errors(&self) -> u64 {
        0
    }
    /// The first error that showed stored bytes to be wrong.
    fn damage(&self) -> Option<String> {
        None
    }
    /// Ends background work.
    fn stop(&self);
}

/// Rows at one moment.
pub(super) trait RowView {
    /// Visits rows `from ≤ key < to` in order.
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure>;

    /// Visits the last row with `from ≤ key < to`, if there is one.
    fn visit_last(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure> {
        let mut last = None;
        self.visit(family, range, &mut |key, row| {
            last = Some((key.to_vec(), row.to_vec()));
            true
        })?;
        last.into_iter().for_each(|(key, row)| _ = visit(&key, &row));
        Ok(())
    }

    /// The value of one row.
    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure>;
}

/// Visits decoded rows in order, until `visit` returns false. A row that `decode` refuses is an error.
pub(super) fn visit_decoded<T>(
    view: &dyn RowView,
    (family, range): (Family, (Key, Key)),
    decode: impl Fn(&[u8], &[u8]) -> Option<T>,
    mut visit: impl FnMut(T) -> bool,
) -> Result<(), StorageFailure> {
    let mut malformed = None;
    view.visit(family, range, &mut |key, row| match decode(key, row) {
        Some(decoded) => visit(decoded),
        None => {
            malformed = Some(StorageFailure(format!(
                "the RocksDB index has a malformed entry (column family {family:?}, key {key:?})"
            )));
            false
        }
    })?;
    malformed.map_or(Ok(()), Err)
}
