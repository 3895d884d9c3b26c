//! The ordered store that holds the engine's rows: RocksDB, or a model of it on a simulated disk.
//!
//! Invariants: changes are applied in order, and each list of changes is atomic. A crash may lose any suffix of the
//! lists that were applied since the last flush; the value log still contains them.

use std::path::Path;

use super::full::Failure;
use super::row_changes::RowChange;
use super::write::StorageFailure;
use crate::keys::{Family, Key};

/// A row.
pub type KeyAndValue = (Vec<u8>, Vec<u8>);

/// A visitor that receives a row's key and value, and returns whether to continue.
pub(super) type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;

/// A function that passes row changes to its argument, in order.
pub(super) type ChangeList<'a> = dyn FnMut(&mut dyn FnMut(RowChange<'_>)) + 'a;

/// The rows of one data directory.
pub(super) trait RowStore: Send + Sync {
    fn apply(&self, list: &mut ChangeList<'_>) -> Result<(), Failure>;
    /// A snapshot of the current rows. Later changes are not visible in it.
    fn view(&self) -> Box<dyn RowView + '_>;
    /// Atomically makes the rows of all families durable.
    fn flush(&self, wait: bool) -> Result<(), Failure>;
    /// Removes the deleted batch rows in a range from the disk.
    fn purge(&self, range: (Key, Key));
    /// Copies the rows to the directory `to`.
    fn checkpoint(&self, to: &Path) -> Result<(), StorageFailure>;
    /// Bytes that flushes and compactions have written.
    fn written_bytes(&self) -> u64;
    /// Fails if a disk quota leaves no space for a flush.
    fn check_quota(&self) -> Result<(), Failure>;
    /// Reads every stored byte, passing the number of bytes read to `pace`, and stops if that returns false. See
    /// [`RowStore::damage`].
    fn scrub(&self, _pace: &dyn Fn(u64) -> bool) {}
    /// True if an error has stopped all writes, and therefore also the reads that need the newest rows.
    fn is_stopped(&self) -> bool {
        false
    }
    /// The number of calls that have returned a disk I/O error.
    fn io_errors(&self) -> u64 {
        0
    }
    /// The first error that indicated corruption of stored bytes.
    fn damage(&self) -> Option<String> {
        None
    }
    /// Ends background work.
    fn stop(&self);
}

/// A point-in-time view of the rows.
pub(super) trait RowView {
    /// Visits rows `from ≤ key < to` in order.
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure>;

    /// The last row with `from ≤ key < to`.
    fn last(&self, family: Family, range: (Key, Key)) -> Result<Option<KeyAndValue>, StorageFailure> {
        let mut last = None;
        self.visit(family, range, &mut |key, row| {
            last = Some((key.to_vec(), row.to_vec()));
            true
        })?;
        Ok(last)
    }

    /// The value of one row.
    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure>;
}

/// Visits decoded rows in order, until `visit` returns false. A row that `decode` rejects is an error.
pub(super) fn visit_decoded<T>(
    view: &dyn RowView,
    family: Family,
    range: (Key, Key),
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
