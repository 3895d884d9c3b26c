//! A bounded queue between the threads that log and the output, so that an unread pipe does not block the broker.
//!
//! Invariants: lines are written whole and in order. While the output keeps up, [`LogQueue::push`] returns after its
//! line was written, so a crash loses none. Once a write takes longer than `WRITE_TIMEOUT` no caller waits, and lines
//! beyond `QUEUED_BYTES_MAX` are dropped and counted.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::env::Env;

const WRITE_TIMEOUT: Duration = Duration::from_millis(100);
const QUEUED_BYTES_MAX: usize = 1 << 20;

static PROCESS_QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// The state of the log output.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct LogOutputStats {
    /// Lines that were dropped since startup.
    pub dropped_lines: u64,
    /// The queue has overflowed, and no write has completed since.
    pub is_dropping: bool,
}

#[derive(Default)]
struct QueuedLines {
    bytes: Vec<u8>,
    /// The number of lines queued and written so far.
    queued: u64,
    written: u64,
    /// A caller has timed out, and the queue has not been empty since.
    is_slow: bool,
    figures: LogOutputStats,
}

/// The queue of one output.
#[derive(Default)]
pub struct LogQueue {
    lines: Mutex<QueuedLines>,
    changed: Condvar,
}

impl LogQueue {
    /// Starts the thread that writes to `output`.
    pub fn start(env: &Env, output: impl Write + Send + 'static) -> io::Result<Arc<LogQueue>> {
        let queue = Arc::new(LogQueue::default());
        let of_thread = queue.clone();
        env.thread("ottla-log", move || of_thread.write_all(output))?;
        Ok(queue)
    }

    /// Makes this the queue that [`log_output_stats`] describes.
    pub fn install_global(self: &Arc<Self>) {
        PROCESS_QUEUE.get_or_init(|| self.clone());
    }

    /// Queues one line, which includes its line feed.
    pub fn push(&self, line: &[u8]) {
        let mut lines = self.lines.lock();
        if !lines.bytes.is_empty() && lines.bytes.len() + line.len() > QUEUED_BYTES_MAX {
            lines.figures = LogOutputStats { dropped_lines: lines.figures.dropped_lines + 1, is_dropping: true };
            return;
        }
        lines.bytes.extend_from_slice(line);
        lines.queued += 1;
        let number = lines.queued;
        self.changed.notify_all();
        let is_pending = |lines: &mut QueuedLines| lines.written < number && !lines.is_slow;
        lines.is_slow |= self.changed.wait_while_for(&mut lines, is_pending, WRITE_TIMEOUT).timed_out();
    }

    /// Waits at most `timeout` until all lines are written. Returns false if the output is still blocked.
    pub fn flush(&self, timeout: Duration) -> bool {
        let is_pending = |lines: &mut QueuedLines| lines.written < lines.queued;
        !self.changed.wait_while_for(&mut self.lines.lock(), is_pending, timeout).timed_out()
    }

    fn write_all(&self, mut output: impl Write) {
        loop {
            let (bytes, queued) = {
                let mut lines = self.lines.lock();
                self.changed.wait_while(&mut lines, |lines| lines.written == lines.queued);
                (std::mem::take(&mut lines.bytes), lines.queued)
            };
            // The output may be closed.
            let _ = output.write_all(&bytes).and_then(|()| output.flush());
            let mut lines = self.lines.lock();
            lines.written = queued;
            lines.figures.is_dropping = false;
            lines.is_slow &= lines.written < lines.queued;
            self.changed.notify_all();
        }
    }
}

/// The state of this process's log output.
pub fn log_output_stats() -> LogOutputStats {
    PROCESS_QUEUE.get().map(|queue| queue.lines.lock().figures).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn an_unread_pipe_drops_lines_and_blocks_nobody() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(&Env::real(), writer).unwrap();
        let sent = 4 * QUEUED_BYTES_MAX as u64 / 1000;
        (0..sent).for_each(|number| queue.push(format!("{number:0999}\n").as_bytes()));
        let figures = queue.lines.lock().figures;
        assert!(figures.is_dropping && figures.dropped_lines > 0 && !queue.flush(Duration::ZERO), "{figures:?}");
        let kept = (sent - figures.dropped_lines) as usize;
        let read: Vec<u64> = BufReader::new(reader).lines().take(kept).map(|it| it.unwrap().parse().unwrap()).collect();
        assert!(read.is_sorted() && read[0] == 0);
        assert!(queue.flush(Duration::from_secs(60)) && !queue.lines.lock().figures.is_dropping);
    }
}
