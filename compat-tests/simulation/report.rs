//! What comes of a run: a report, or the first broken invariant.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::str::FromStr;
use std::sync::Once;

use crate::run_state::RunState;

/// What a run without a broken invariant leaves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub events: u64,
    /// Of every event with its time.
    pub hash: u64,
    pub simulated_ms: u64,
    pub starts: u32,
    pub acknowledged: usize,
    /// Reassignments that the controller began by itself.
    pub moves: u64,
    /// Fetches that brought records from the tier.
    pub tier_reads: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { events, hash, simulated_ms, starts, acknowledged, moves, tier_reads } = self;
        write!(f, "events={events} hash={hash} simulated_ms={simulated_ms} starts={starts} ")?;
        write!(f, "acknowledged={acknowledged} moves={moves} tier_reads={tier_reads}")
    }
}

impl FromStr for Report {
    type Err = String;

    fn from_str(line: &str) -> Result<Report, String> {
        let mut numbers =
            line.split(' ').map(|field| field.split_once('=').and_then(|(_, number)| number.parse().ok()));
        let mut next = || numbers.next().flatten().ok_or_else(|| format!("not a report: {line}"));
        let events: u64 = next()?;
        let hash: u64 = next()?;
        let simulated_ms: u64 = next()?;
        let starts: u64 = next()?;
        let acknowledged: u64 = next()?;
        let moves: u64 = next()?;
        let starts = starts as u32;
        let acknowledged = acknowledged as usize;
        Ok(Report { events, hash, simulated_ms, starts, acknowledged, moves, tier_reads: next()? })
    }
}

/// A broken invariant.
#[derive(Debug)]
pub struct BrokenInvariant {
    test: &'static str,
    pub seed: u64,
    pub message: String,
    pub last_lines: String,
}

impl fmt::Display for BrokenInvariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BrokenInvariant { test, seed, message, last_lines } = self;
        write!(
            f,
            "{last_lines}seed {seed}: {message}\nonce more, with the whole trace:\n  OTTLA_SEED={seed} cargo \
             optimised-test --test simulation {test} -- --nocapture"
        )
    }
}

thread_local! {
    static IS_SIMULATING: Cell<bool> = const { Cell::new(false) };
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Panics of a simulated world are kept instead of printed: a runtime swallows what its tasks had to say.
fn keep_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if IS_SIMULATING.get() {
                PANIC.with_borrow_mut(|kept| _ = kept.get_or_insert(panic.to_string()));
            } else {
                print(panic);
            }
        }));
    });
}

/// The first panic of this thread's world.
pub fn panicked() -> Option<String> {
    PANIC.with_borrow(Clone::clone)
}

/// Runs `play` and returns what came of it. `test` is the beginning of the name of the test that plays this seed alone.
pub fn report(
    test: &'static str,
    seed: u64,
    run: &RunState,
    play: impl FnOnce() -> Result<u64, String>,
) -> Result<Report, BrokenInvariant> {
    keep_panics();
    IS_SIMULATING.set(true);
    let played = std::panic::catch_unwind(AssertUnwindSafe(play));
    IS_SIMULATING.set(false);
    let outcome = match (PANIC.take(), played) {
        (Some(panic), _) => Err(format!("panic: {panic}")),
        (None, Ok(outcome)) => outcome,
        (None, Err(_)) => Err("panic without a word".to_owned()),
    };
    match outcome {
        Ok(simulated_ms) => {
            let (events, hash) = run.fingerprint();
            let acknowledged = run.checkers().logs.values().map(|log| log.acknowledged_count()).sum();
            let starts = run.starts();
            let moves = run.moves();
            let tier_reads = run.tier_reads();
            Ok(Report { events, hash, simulated_ms, starts, acknowledged, moves, tier_reads })
        }
        Err(message) => Err(BrokenInvariant { test, seed, message, last_lines: run.last_lines() }),
    }
}
