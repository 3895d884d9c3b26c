//! The unit of writing: an atomic set of row changes, and the error with which it may fail.

use bytes::Bytes;

use crate::keys::{Family, Key};

/// The directory's engine has failed and accepts no more writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageFailure(pub String);

impl std::fmt::Display for StorageFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "data directory is offline: {}", self.0)
    }
}

impl std::error::Error for StorageFailure {}

/// The message prefix that marks a failure caused by corrupt or missing stored bytes. [`StorageFailure`] is exported,
/// so it cannot gain a field.
pub(super) const CORRUPT: &str = "corrupt data:";

/// Adds `context` to an error of the file system.
pub(super) fn io_failure(context: &str) -> impl Fn(std::io::Error) -> StorageFailure + '_ {
    move |failure| StorageFailure(format!("{context}: {failure}"))
}

/// One change of one row or range.
#[derive(Clone, Debug)]
pub enum Op {
    Put(Family, Key, Bytes),
    /// Puts a batch whose CRC has been verified or computed since it was loaded into memory. The batch must go into a
    /// range that the same write has deleted, or at the end of its log. Only a deletion of all later keys lowers that
    /// end.
    PutChecked(Key, Bytes),
    Delete(Family, Key),
    /// Deletes `from ≤ key < to`.
    DeleteRange(Family, Key, Key),
    /// Deletes the rows of the batches in a range, which the same write has put into blocks. Only the engine uses it.
    #[doc(hidden)]
    Sealed(Key, Key),
    /// Removes the range tombstone for a range of batches, since no block is left in it. Only the engine uses it.
    #[doc(hidden)]
    Uncut(Key, Key),
}

/// Called once with the outcome of a write.
pub type WhenDone = Box<dyn FnOnce(Result<(), StorageFailure>) + Send>;

/// A set of row changes that are applied atomically.
#[derive(Default)]
pub struct Write {
    pub ops: Vec<Op>,
    pub done: Option<WhenDone>,
    pub(super) bytes: usize,
}

impl Write {
    pub fn new() -> Write {
        Write::default()
    }

    pub fn put(&mut self, family: Family, key: Key, value: Bytes) {
        self.bytes += key.as_slice().len() + value.len();
        self.ops.push(Op::Put(family, key, value));
    }

    /// Like [`Write::put`], for a batch whose CRC is known to be valid: its records are not read again.
    pub fn put_checked(&mut self, key: Key, batch: Bytes) {
        self.bytes += key.as_slice().len() + batch.len();
        self.ops.push(Op::PutChecked(key, batch));
    }

    pub fn delete(&mut self, family: Family, key: Key) {
        self.ops.push(Op::Delete(family, key));
    }

    pub fn delete_range(&mut self, family: Family, range: (Key, Key)) {
        self.ops.push(Op::DeleteRange(family, range.0, range.1));
    }

    pub fn when_done(mut self, done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static) -> Write {
        self.done = Some(Box::new(done));
        self
    }
}
