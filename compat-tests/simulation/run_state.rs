//! What the clients and nodes of one run share: the clock, the checkers, the trace, the first broken invariant.
//!
//! Invariants: one thread; no borrow is held across an await; nothing here comes from the real world.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::checkers::{Checkers, Verdict};

/// Lines of the trace that a failure shows.
const LINES_SHOWN: usize = 60;

/// What happened, as a hash of all of it and as text of the last of it.
#[derive(Default)]
struct Trace {
    hash: DefaultHasher,
    events: u64,
    last: VecDeque<String>,
}

/// What the clients and nodes of one run share: the clock, the checkers, the trace and the first broken invariant.
pub struct RunState {
    load_ends_ms: Cell<u64>,
    now_ms: Cell<u64>,
    starts: Cell<u32>,
    moves: Cell<u64>,
    tier_reads: Cell<u64>,
    checkers: RefCell<Checkers>,
    trace: RefCell<Trace>,
    broken: RefCell<Option<String>>,
    prints_trace: bool,
}

impl RunState {
    /// The state at the beginning. Clients load the brokers until `load_ends_ms`. With `prints_trace`, every event is
    /// printed.
    pub fn new(load_ends_ms: u64, prints_trace: bool) -> RunState {
        RunState {
            load_ends_ms: Cell::new(load_ends_ms),
            now_ms: Cell::new(0),
            starts: Cell::new(0),
            moves: Cell::new(0),
            tier_reads: Cell::new(0),
            checkers: RefCell::default(),
            trace: RefCell::default(),
            broken: RefCell::default(),
            prints_trace,
        }
    }

    /// Simulated time since the beginning, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.now_ms.get()
    }

    pub fn set_now_ms(&self, now_ms: u64) {
        self.now_ms.set(now_ms);
    }

    /// A broker starts.
    pub fn count_start(&self) {
        self.starts.set(self.starts.get() + 1);
    }

    /// How many times brokers were started.
    pub fn starts(&self) -> u32 {
        self.starts.get()
    }

    /// The controller begins a reassignment by itself.
    pub fn count_move(&self) {
        self.moves.set(self.moves.get() + 1);
    }

    /// How many reassignments the controller has begun by itself.
    pub fn moves(&self) -> u64 {
        self.moves.get()
    }

    /// A fetch has brought records that its broker has only in the tier.
    pub fn count_tier_read(&self) {
        self.tier_reads.set(self.tier_reads.get() + 1);
    }

    /// How many fetches have brought records from the tier.
    pub fn tier_reads(&self) -> u64 {
        self.tier_reads.get()
    }

    /// True until the clients are to come to an end.
    pub fn is_loading(&self) -> bool {
        self.now_ms() < self.load_ends_ms.get()
    }

    /// New clients may load the brokers until `end_ms`.
    pub fn load_until(&self, end_ms: u64) {
        self.load_ends_ms.set(end_ms);
    }

    pub fn checkers(&self) -> RefMut<'_, Checkers> {
        self.checkers.borrow_mut()
    }

    /// Adds an event to the trace.
    pub fn note(&self, client: &str, event: fmt::Arguments<'_>) {
        let line = format!("{:>6} {client}: {event}", self.now_ms());
        if self.prints_trace {
            println!("{line}");
        } else {
            tracing::debug!(target: "ottla::trace", "{line}");
        }
        let mut trace = self.trace.borrow_mut();
        line.hash(&mut trace.hash);
        trace.events += 1;
        if trace.last.len() == LINES_SHOWN {
            trace.last.pop_front();
        }
        trace.last.push_back(line);
    }

    /// Ends the run if `verdict` is an error, and keeps the first of them.
    pub fn judge(&self, client: &str, verdict: Verdict) {
        if let Err(message) = verdict {
            self.note(client, format_args!("BROKEN: {message}"));
            self.broken.borrow_mut().get_or_insert(message);
        }
    }

    /// The first broken invariant.
    pub fn broken(&self) -> Option<String> {
        self.broken.borrow().clone()
    }

    /// Number of events and their hash.
    pub fn fingerprint(&self) -> (u64, u64) {
        let trace = self.trace.borrow();
        (trace.events, trace.hash.finish())
    }

    /// The last lines of the trace.
    pub fn last_lines(&self) -> String {
        self.trace.borrow().last.iter().map(|line| format!("{line}\n")).collect()
    }
}

/// Adds an event of a client to the trace.
macro_rules! note {
    ($client:expr, $($arg:tt)*) => {
        $client.run.note(&$client.name, format_args!($($arg)*))
    };
}
pub(crate) use note;
