//! Per-API counters of requests, latencies and errors.
//!
//! Invariants: counters only increase. They are read without blocking writers, so the values in one reading may be off
//! by a request. Counting takes no lock, and allocates only on an API's first error.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_base::error::ErrorCode;
use ottla_metrics::{HistogramSnapshot, TimeHistogram};

/// Above the highest API key of Kafka 4.4 (94).
const API_KEYS: usize = 128;

/// Counters of every API, by its key.
pub struct ApiStats {
    by_key: Vec<Counters>,
}

#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    response_times: TimeHistogram,
    /// In the order of [`ErrorCode::ALL`].
    errors: OnceLock<Box<[AtomicU64]>>,
}

/// A reading of one API's counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ApiStatsSnapshot {
    /// Requests that reached their handler.
    pub requests: u64,
    /// The time from the last byte of a request to its encoded response. Requests that expect no response are not
    /// included.
    pub answers: HistogramSnapshot,
}

impl Default for ApiStats {
    fn default() -> ApiStats {
        ApiStats { by_key: std::iter::repeat_with(Counters::default).take(API_KEYS).collect() }
    }
}

impl ApiStats {
    /// Records that a request was passed to its handler.
    pub fn requested(&self, api_key: i16) {
        if let Some(counters) = self.counters(api_key) {
            counters.requests.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records that a response was encoded, `taken` after its request arrived.
    pub fn answered(&self, api_key: i16, taken: Duration) {
        if let Some(counters) = self.counters(api_key) {
            counters.response_times.note(taken);
        }
    }

    /// Records an error in a response or in one of its parts. `NONE` is ignored.
    pub fn failed(&self, api_key: i16, code: ErrorCode) {
        if code.is_error()
            && let (Some(counters), Ok(place)) = (self.counters(api_key), ErrorCode::ALL.binary_search(&code))
        {
            let errors = counters.errors.get_or_init(|| ErrorCode::ALL.iter().map(|_| AtomicU64::new(0)).collect());
            errors[place].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the error codes that an API has returned, with their counts.
    pub fn errors(&self, api_key: i16) -> impl Iterator<Item = (ErrorCode, u64)> {
        let counts = self.counters(api_key).and_then(|counters| counters.errors.get()).into_iter().flatten();
        let counts = counts.map(|count| count.load(Ordering::Relaxed));
        ErrorCode::ALL.iter().copied().zip(counts).filter(|(_, count)| *count > 0)
    }

    /// The counters of one API; all zero for a key that does not exist.
    pub fn read(&self, api_key: i16) -> ApiStatsSnapshot {
        let Some(counters) = self.counters(api_key) else { return ApiStatsSnapshot::default() };
        ApiStatsSnapshot {
            requests: counters.requests.load(Ordering::Relaxed),
            answers: counters.response_times.read(),
        }
    }

    fn counters(&self, api_key: i16) -> Option<&Counters> {
        self.by_key.get(usize::try_from(api_key).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_add_up() {
        let stats = ApiStats::default();
        stats.requested(3);
        stats.requested(3);
        stats.answered(3, Duration::from_micros(5));
        stats.answered(3, Duration::from_micros(2));
        stats.requested(-1);
        stats.requested(i16::MAX);
        let ApiStatsSnapshot { requests, answers: responses } = stats.read(3);
        assert_eq!((requests, responses.count(), responses.micros), (2, 2, 7));
        ErrorCode::ALL.iter().for_each(|code| stats.failed(3, *code));
        let errors = ErrorCode::ALL.iter().filter(|code| code.is_error()).map(|code| (*code, 1));
        assert!(stats.errors(3).eq(errors) && stats.errors(4).next().is_none());
        assert_eq!(stats.read(4), ApiStatsSnapshot::default());
    }
}
