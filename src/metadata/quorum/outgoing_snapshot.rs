//! A large image that observers pull in chunks.
//!
//! Invariants: only one encoded image is kept at a time, shared by all observers, and only while they keep requesting
//! it. Encoding continues even if the request that started it has timed out, so the next attempt finds the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::quorum::messages::PullPayload;
use ottla_base::env::Env;
use ottla_image::{ClusterImage, ImageIndex};

/// The size of one chunk in bytes. A smaller image is sent whole.
const CHUNK_BYTES: usize = 4 << 20;
const RETAINED_FOR: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct OutgoingSnapshot {
    kept: Mutex<Option<EncodedImage>>,
    encoding: Mutex<()>,
    is_wanted: AtomicBool,
}

#[derive(Clone)]
struct EncodedImage {
    index: ImageIndex,
    /// The first entry of the Raft log that is not part of this image.
    next_entry: u64,
    bytes: Bytes,
}

impl OutgoingSnapshot {
    /// Returns the payload for an observer at `behind`, based on `image` or on a recently encoded one, together with
    /// the first entry that is not part of that image.
    pub async fn offer(
        self: &Arc<Self>,
        env: &Env,
        image: Arc<ClusterImage>,
        next_entry: u64,
        behind: ImageIndex,
    ) -> (u64, PullPayload) {
        let this = self.clone();
        let timer = env.clone();
        let encode = move || {
            let _one_at_a_time = this.encoding.lock();
            let kept = this.kept.lock().clone().filter(|kept| kept.index.next_offset > behind.next_offset);
            this.is_wanted.store(true, Ordering::Relaxed);
            kept.unwrap_or_else(|| {
                let encoded = EncodedImage { index: image.index, next_entry, bytes: image.encode_snapshot().into() };
                if encoded.bytes.len() > CHUNK_BYTES && this.kept.lock().replace(encoded.clone()).is_none() {
                    timer.spawn(this.clone().expire(timer.clone()));
                }
                encoded
            })
        };
        let EncodedImage { index, next_entry, bytes } = env.priority_blocking(encode).await;
        match bytes.len() > CHUNK_BYTES {
            true => (next_entry, PullPayload::Pieces { end: index.next_offset, total_bytes: bytes.len() as u64 }),
            false => (next_entry, PullPayload::Snapshot(bytes)),
        }
    }

    /// Returns the chunk at byte `at` of the image that ends at the offset `end`.
    pub fn piece(&self, end: i64, at: u64) -> Result<Bytes, String> {
        self.is_wanted.store(true, Ordering::Relaxed);
        let kept = self.kept.lock().clone().filter(|it| it.index.next_offset == end && at < it.bytes.len() as u64);
        let bytes = kept.ok_or("the metadata snapshot was replaced during its transfer")?.bytes.slice(at as usize..);
        Ok(bytes.slice(..bytes.len().min(CHUNK_BYTES)))
    }

    async fn expire(self: Arc<Self>, env: Env) {
        while self.is_wanted.swap(false, Ordering::Relaxed) {
            env.sleep(RETAINED_FOR).await;
        }
        *self.kept.lock() = None;
    }
}
