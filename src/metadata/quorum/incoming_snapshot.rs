//! Reassembles a snapshot that arrives in chunks. Invariants: only one transfer is in progress at a time; it uses no
//! more memory than the data received so far.

use bytes::BytesMut;
use parking_lot::Mutex;

use crate::quorum::messages::SnapshotChunk;
use crate::quorum::types::{RaftSnapshot, SnapshotMeta, Vote, VoterId};

/// The largest snapshot that is accepted.
pub const SNAPSHOT_BYTES_MAX: u64 = u32::MAX as u64;

/// The chunks of a snapshot that have been received so far.
#[derive(Default)]
pub struct IncomingSnapshot(Mutex<Option<SnapshotChunks>>);

struct SnapshotChunks {
    from: VoterId,
    vote: Vote,
    meta: SnapshotMeta,
    bytes: BytesMut,
}

impl IncomingSnapshot {
    /// Adds a chunk, and returns the snapshot once it is complete. The error is a message for the sender, which starts
    /// over.
    pub fn add(&self, from: VoterId, part: SnapshotChunk) -> Result<Option<RaftSnapshot>, String> {
        let SnapshotChunk { vote, meta, total_bytes, at, bytes } = part;
        let end = at.saturating_add(bytes.len() as u64);
        if total_bytes > SNAPSHOT_BYTES_MAX || end > total_bytes {
            return Err(format!("invalid snapshot size: {total_bytes} bytes declared, {end} sent"));
        }
        let mut pieces = self.0.lock();
        if at == 0 {
            *pieces = Some(SnapshotChunks { from, vote, meta: meta.clone(), bytes: BytesMut::new() });
        }
        let fits = |known: &&mut SnapshotChunks| {
            (known.from, known.vote, &known.meta, known.bytes.len() as u64) == (from, vote, &meta, at)
        };
        let known = pieces.as_mut().filter(fits).ok_or("snapshot chunk received out of order")?;
        known.bytes.extend_from_slice(&bytes);
        if end < total_bytes {
            return Ok(None);
        }
        let snapshot = pieces.take().map(|whole| whole.bytes.freeze()).unwrap_or_default();
        Ok(Some(RaftSnapshot { meta, snapshot }))
    }
}
