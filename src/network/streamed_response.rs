//! Sends a response that has deferred records.
//!
//! A file range is sent by the threads of its data directory: with `sendfile`, or in small chunks under TLS or if its
//! blocks are small. Any other records, and a range that is no longer cached and verified, are read again here.
//!
//! Invariant: while memory is low, a connection that waits for its client keeps only a small part of what it read.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::stream::{SharedStream, yield_before_copy};
use ottla_base::deferred_records::{DeferredRecords, ResponsePart, VerifiedRange};
use ottla_base::env::{Env, SenderThreads};
use ottla_base::memory::RecordMemory;

/// The maximum bytes per `sendfile` call. Their pages are looked up before each call.
const SENDFILE_BYTES_MAX: usize = 256 << 10;
/// The bytes that a connection copies from a range at a time, and that it keeps of a small batch while it waits.
const PIECE_BYTES: usize = 64 << 10;
/// The maximum number of times that a large batch is read because of a slow client.
const READS_MAX: usize = 16;
/// If a client reads nothing for this long, its connection keeps at most `PIECE_BYTES`.
const PARKED_AFTER: Duration = Duration::from_secs(5);
/// How often a response that waits for a data directory checks whether a range was revoked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of buffers that the kernel accepts in one call.
const SLICES_MAX: usize = 1024;

/// The unsent parts of a response.
pub(super) struct StreamedResponse {
    parts: VecDeque<ResponsePart>,
    /// The bytes of the first part that were sent, if it is deferred.
    sent: usize,
}

/// Aborts a task that is still sending when its connection closes.
struct SendingTask<'a> {
    task: Option<JoinHandle<()>>,
    stream: &'a SharedStream,
}

impl StreamedResponse {
    pub(super) fn new(parts: VecDeque<ResponsePart>) -> StreamedResponse {
        StreamedResponse { parts, sent: 0 }
    }

    pub(super) async fn send(mut self, env: &Env, stream: &Arc<SharedStream>, is_follower: bool) -> io::Result<()> {
        while let Some(first) = self.parts.front() {
            match (self.next_range(), first) {
                (Some(range), _) => self = self.send_from_directory(env, stream, range).await?,
                (None, ResponsePart::Bytes(_)) => self.write_buffers(stream).await?,
                (None, ResponsePart::Deferred(records)) => {
                    let count = send_loaded(env, stream, is_follower, records, self.sent).await?;
                    self.advance(count);
                    yield_before_copy().await;
                }
            }
        }
        Ok(())
    }

    /// The range of the next deferred records, if they have one and at most a header comes before them.
    fn next_range(&self) -> Option<Arc<dyn VerifiedRange>> {
        self.parts.iter().take(3).find(|part| matches!(part, ResponsePart::Deferred(_))).and_then(range_of)
    }

    /// Lets the threads of the range's directory send as much as they can.
    async fn send_from_directory(
        mut self,
        env: &Env,
        stream: &Arc<SharedStream>,
        range: Arc<dyn VerifiedRange>,
    ) -> io::Result<StreamedResponse> {
        let (report, mut outcome) = oneshot::channel();
        let shared = stream.clone();
        let threads = range.threads().clone();
        // The socket still references the pages of ranges that were already sent, so those ranges are checked too.
        let ranges: Vec<_> = self.parts.iter().filter_map(range_of).collect();
        stream.release_writer();
        let task = range.threads().spawn(async move {
            let sent = self.send_ranges(&shared, &threads).await;
            shared.release_writer();
            let _ = report.send(sent.map(|()| self));
        });
        let mut sending = SendingTask { task, stream };
        loop {
            match env.timeout(CHECK_INTERVAL, &mut outcome).await {
                Some(outcome) => {
                    sending.task = None;
                    return outcome.map_err(io::Error::other)?;
                }
                None if ranges.iter().any(|range| range.is_revoked()) => {
                    return Err(closing(stream, "the response has records of a deleted file or of a stalled disk"));
                }
                None => {}
            }
        }
    }

    /// Sends until the next records have no range in the directory of `threads`.
    async fn send_ranges(&mut self, stream: &SharedStream, threads: &Arc<SenderThreads>) -> io::Result<()> {
        let mut buffer = Vec::new();
        while let Some(first) = self.parts.front() {
            let ResponsePart::Deferred(DeferredRecords { bytes, range, .. }) = first else {
                self.write_buffers(stream).await?;
                continue;
            };
            let Some(range) = range.as_ref().filter(|range| Arc::ptr_eq(range.threads(), threads)) else { break };
            let left = *bytes - self.sent;
            let transferred = if let Some(socket) = stream.plaintext_socket().filter(|_| range.is_zero_copy()) {
                let part = self.sent..self.sent + left.min(SENDFILE_BYTES_MAX);
                let mut send = |file: &File, at, bytes| socket.try_send_file(file, at, bytes);
                let sent = socket.send_with(|| range.transfer(part.clone(), &mut send).transpose()).await;
                sent.transpose().map(|sent| sent.inspect(|count| stream.record_written(*count)))
            } else {
                buffer.resize(left.min(PIECE_BYTES), 0);
                let is_copied = copy_range(&**range, self.sent, &mut buffer);
                if is_copied {
                    stream.write_all(&buffer).await?;
                }
                is_copied.then_some(Ok(buffer.len()))
            };
            match transferred {
                Some(Ok(count @ 1..)) => self.advance(count),
                Some(Err(error))
                    if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
                {
                    return Err(error);
                }
                _ => self.invalidate_ranges(),
            }
        }
        Ok(())
    }

    /// Forces all records to be read again, which verifies them and reports any disk fault. Reading only the next ones
    /// would reload evicted pages of the others, and those pages would then be mistaken for verified.
    fn invalidate_ranges(&mut self) {
        for part in &mut self.parts {
            if let ResponsePart::Deferred(records) = part {
                records.range = None;
            }
        }
    }

    /// Writes some of the in-memory buffers at the front of the response.
    async fn write_buffers(&mut self, stream: &SharedStream) -> io::Result<()> {
        let buffers = self.parts.iter().take(SLICES_MAX).map_while(|part| match part {
            ResponsePart::Bytes(bytes) => Some(IoSlice::new(bytes)),
            ResponsePart::Deferred(_) => None,
        });
        let slices: Vec<_> = buffers.collect();
        let count = match stream.plaintext_socket().filter(|_| slices.len() < self.parts.len()) {
            Some(socket) => socket.write_prefix(&slices).await.inspect(|count| stream.record_written(*count))?,
            None => stream.write_vectored(&slices).await?,
        };
        self.advance(count);
        Ok(())
    }

    fn advance(&mut self, count: usize) {
        self.sent += count;
        while let Some(first) = self.parts.pop_front_if(|first| first.bytes() <= self.sent) {
            self.sent -= first.bytes();
        }
        if let Some(ResponsePart::Bytes(bytes)) = self.parts.front_mut() {
            bytes.advance(std::mem::take(&mut self.sent));
        }
    }
}

/// Reads `records` again, and sends some of them, starting at byte `from`. Returns the number of bytes sent.
async fn send_loaded(
    env: &Env,
    stream: &SharedStream,
    is_follower: bool,
    records: &DeferredRecords,
    from: usize,
) -> io::Result<usize> {
    let Some(mut batches) = records.source.load(is_follower).await else {
        return Err(closing(stream, "records were deleted, changed or unreadable before the client had received them"));
    };
    let mut unsent = batches.pop_if(|last| last.len() == records.bytes).unwrap_or_else(|| batches.concat().into());
    drop(batches);
    let mut memory = RecordMemory::new(env.memory().pool(is_follower));
    memory.set(unsent.len());
    unsent.advance(from);
    let mut kept_max = PIECE_BYTES.max(records.bytes / READS_MAX);
    let mut held = records.bytes;
    let mut sent = 0;
    while !unsent.is_empty() {
        let written = match stream.write(&unsent).now_or_never() {
            Some(written) => Some(written),
            None => {
                if held > kept_max && memory.is_overcommitted() {
                    unsent = Bytes::copy_from_slice(&unsent[..unsent.len().min(kept_max)]);
                    held = unsent.len();
                    memory.set(held);
                }
                env.timeout(PARKED_AFTER, stream.write(&unsent)).await
            }
        };
        match written.transpose()? {
            Some(count) => {
                unsent.advance(count);
                sent += count;
            }
            None => kept_max = PIECE_BYTES,
        }
    }
    Ok(sent)
}

/// Fills `buffer` from byte `from` of `range`. Returns false if the records have to be read again.
fn copy_range(range: &dyn VerifiedRange, from: usize, buffer: &mut [u8]) -> bool {
    let mut filled = 0;
    while filled < buffer.len() {
        let part = from + filled..from + buffer.len();
        match range.transfer(part, &mut |file, at, bytes| file.read_at(&mut buffer[filled..filled + bytes], at)) {
            Some(Ok(count @ 1..)) => filled += count,
            _ => return false,
        }
    }
    true
}

fn range_of(part: &ResponsePart) -> Option<Arc<dyn VerifiedRange>> {
    match part {
        ResponsePart::Bytes(_) => None,
        ResponsePart::Deferred(records) => records.range.clone(),
    }
}

fn closing(stream: &SharedStream, why: &'static str) -> io::Error {
    tracing::info!(peer = %stream.peer, "connection closed: {why}");
    io::Error::other(why)
}

impl Drop for SendingTask<'_> {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
            self.stream.abort();
        }
    }
}
