//! Progress reporting for long-running commands, on stderr.
//!
//! Invariants: no progress figures are printed for work that completes within [`INITIAL_DELAY`]. On a terminal,
//! progress uses a single line, which is erased at the end. Any other output gets a new line every [`LOG_INTERVAL`].

use std::io::{IsTerminal, Write};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::time::Instant;

use ottla_base::phrases::printable;

const INITIAL_DELAY: Duration = Duration::from_secs(2);
const TERMINAL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The escape sequence that erases the current terminal line.
const ERASE: &str = "\r\x1b[K";

/// A progress line that the command updates whenever it has new information. Dropping it erases the terminal line.
pub(super) struct ProgressLine {
    command: &'static str,
    is_terminal: bool,
    due: Instant,
    is_on_terminal: bool,
    /// The notes that were printed last.
    notes: Vec<String>,
}

impl ProgressLine {
    pub(super) fn new(command: &'static str, now: Instant) -> ProgressLine {
        let is_terminal = std::io::stderr().is_terminal();
        ProgressLine { command, is_terminal, due: now + INITIAL_DELAY, is_on_terminal: false, notes: Vec::new() }
    }

    /// Shows `figures`, which must fit on one line. Each of the `notes` is printed immediately, only once, and is not
    /// erased.
    pub(super) fn show(&mut self, now: Instant, figures: &str, notes: Vec<String>) {
        let command = self.command;
        let before = if self.is_terminal { ERASE } else { "" };
        // The pipe may be closed.
        for note in notes.iter().filter(|note| !self.notes.contains(note)) {
            let _ = writeln!(std::io::stderr(), "{before}{command}: {}", printable(note));
        }
        self.notes = notes;
        if now >= self.due {
            let (after, pause) = if self.is_terminal { ("", Duration::ZERO) } else { ("\n", LOG_INTERVAL) };
            let _ = write!(std::io::stderr(), "{before}{command}: {figures}{after}");
            self.due = now + pause;
            self.is_on_terminal = self.is_terminal;
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_on_terminal {
            let _ = write!(std::io::stderr(), "{ERASE}");
        }
    }
}

/// Runs `work` while showing its progress, labeled with `command`. `measure` returns the number of bytes completed and
/// the estimated total.
pub(super) fn with_progress<T>(command: &str, measure: impl Fn() -> (u64, u64) + Send, work: impl FnOnce() -> T) -> T {
    let (working, ended) = mpsc::sync_channel::<()>(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let is_terminal = std::io::stderr().is_terminal();
            let (before, after, pause) =
                if is_terminal { (ERASE, "", TERMINAL_INTERVAL) } else { ("", "\n", LOG_INTERVAL) };
            let mut next = INITIAL_DELAY;
            // The pipe may be closed.
            while ended.recv_timeout(next) == Err(RecvTimeoutError::Timeout) {
                let _ = write!(std::io::stderr(), "{before}{command}: {}{after}", share(measure()));
                next = pause;
            }
            if next != INITIAL_DELAY {
                let _ = write!(std::io::stderr(), "{before}");
            }
        });
        let _working = working;
        work()
    })
}

/// Formats the progress. The total is an estimate, so work that is still running is never shown as 100% complete.
fn share((done, total): (u64, u64)) -> String {
    let percent = (u128::from(done) * 100 / u128::from(total.max(1))).min(99);
    format!("{percent} %, {} of about {} MB", done / 1_000_000, total.max(done).div_ceil(1_000_000))
}
