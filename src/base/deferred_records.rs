//! Records that a response refers to without holding them in memory. They are read, or sent directly from their file,
//! when that part of the response is written.
//!
//! Invariant: the response has already announced their length, so they are sent byte for byte or the connection is
//! closed.

use std::fmt;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::env::{BoxFuture, SenderThreads};

/// Consecutive batches of one partition.
#[derive(Clone)]
pub struct DeferredRecords {
    pub bytes: usize,
    pub source: Arc<dyn RecordSource>,
    /// A faster way to send the batches, directly from their file, for as long as the range is valid.
    pub range: Option<Arc<dyn VerifiedRange>>,
}

/// A source from which batches can be read again.
pub trait RecordSource: Send + Sync {
    /// The batches, verified; `None` if they were deleted or changed, or cannot be read.
    fn load(&self, is_follower: bool) -> BoxFuture<'_, Option<Vec<Bytes>>>;
}

/// Verified bytes in a data file. They need not be contiguous there.
pub trait VerifiedRange: Send + Sync {
    /// The sender threads of the range's data directory. Only they may call [`VerifiedRange::transfer`].
    fn threads(&self) -> &Arc<SenderThreads>;

    /// True if a socket may be given the file's pages. Otherwise they must be copied, because the file may be reused.
    fn is_zero_copy(&self) -> bool;

    /// Calls `transfer` with the file and the location of the first contiguous bytes of `part`. Returns `None` without
    /// calling it unless the verification is still valid and those bytes are in the page cache.
    fn transfer(&self, part: Range<usize>, transfer: &mut FileTransfer<'_>) -> Option<io::Result<usize>>;

    /// True if a response that still holds this range must be aborted: reads from its data directory hang, or its file
    /// was deleted by an erasure or for lack of space.
    fn is_revoked(&self) -> bool;
}

/// Reads or sends at most the given number of bytes from a position of a file, and returns how many.
pub type FileTransfer<'a> = dyn FnMut(&File, u64, usize) -> io::Result<usize> + 'a;

/// A part of a response.
#[derive(Clone, Debug)]
pub enum ResponsePart {
    Bytes(Bytes),
    Deferred(DeferredRecords),
}

impl ResponsePart {
    /// Its size on the wire.
    pub fn bytes(&self) -> usize {
        match self {
            ResponsePart::Bytes(bytes) => bytes.len(),
            ResponsePart::Deferred(records) => records.bytes,
        }
    }
}

impl fmt::Debug for DeferredRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of deferred records", self.bytes)
    }
}
