//! How far a long command is, on stderr.
//!
//! Invariants: nothing is printed for work that ends within [`QUIET`]. A terminal has one line, which is erased at the
//! end; anything else gets a line every [`LOG_PAUSE`].

use std::io::{IsTerminal, Write};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const QUIET: Duration = Duration::from_secs(2);
const TERMINAL_PAUSE: Duration = Duration::from_millis(500);
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// Erases the line of a terminal.
const ERASE: &str = "\r\x1b[K";

/// Does `work`, and meanwhile shows under the name of the `command` what `measure` says: the bytes that are done, and
/// about how many there are in all.
pub(super) fn with_progress<T>(command: &str, measure: impl Fn() -> (u64, u64) + Send, work: impl FnOnce() -> T) -> T {
    let (working, ended) = mpsc::sync_channel::<()>(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let is_terminal = std::io::stderr().is_terminal();
            let (before, after, pause) = if is_terminal { (ERASE, "", TERMINAL_PAUSE) } else { ("", "\n", LOG_PAUSE) };
            let mut next = QUIET;
            // The pipe may be closed.
            while ended.recv_timeout(next) == Err(RecvTimeoutError::Timeout) {
                let _ = write!(std::io::stderr(), "{before}{command}: {}{after}", share(measure()));
                next = pause;
            }
            if next != QUIET {
                let _ = write!(std::io::stderr(), "{before}");
            }
        });
        let _working = working;
        work()
    })
}

/// The total is an estimate, so work that goes on is never shown as complete.
fn share((done, total): (u64, u64)) -> String {
    let percent = (u128::from(done) * 100 / u128::from(total.max(1))).min(99);
    format!("{percent} %, {} of about {} MB", done / 1_000_000, total.max(done).div_ceil(1_000_000))
}
