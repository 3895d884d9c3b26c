//! Rate limits log lines about rejected requests and clients, so that a flood of them neither fills a disk nor slows
//! down other clients.
//!
//! Invariant: suppressed lines are counted, and the next line that is written reports their number. Pure.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The rate limit for one kind of log line, such as the authorizer's (`ottla.authorizer.log.rate.max`).
pub struct AuditLimit {
    /// The maximum number of lines in each period.
    lines_max: u64,
    period: Duration,
    written: Mutex<AuditPeriod>,
}

/// The counters of the current period.
#[derive(Default)]
struct AuditPeriod {
    began: Option<Instant>,
    lines: u64,
    left_out: u64,
}

impl AuditLimit {
    pub fn new(lines_per_second: i32) -> AuditLimit {
        let lines_max = u64::try_from(lines_per_second).unwrap_or(0);
        AuditLimit { lines_max, period: Duration::from_secs(1), written: Mutex::default() }
    }

    /// Allows one line in each `period`.
    pub fn one_in(period: Duration) -> AuditLimit {
        AuditLimit { lines_max: 1, period, written: Mutex::default() }
    }

    /// Returns `None` if the line must be suppressed. Otherwise returns the number of lines suppressed since the
    /// previous one.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        let mut written = self.written.lock();
        if written.began.is_none_or(|began| now.duration_since(began) >= self.period) {
            written.began = Some(now);
            written.lines = 0;
        }
        if written.lines >= self.lines_max {
            written.left_out += 1;
            return None;
        }
        written.lines += 1;
        Some(std::mem::take(&mut written.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    #[test]
    fn lines_above_the_rate_are_counted() {
        let limit = AuditLimit::new(2);
        let began = Env::real().now();
        let at = |millis| limit.admit(began + Duration::from_millis(millis));
        assert_eq!([at(0), at(500), at(600), at(999)], [Some(0), Some(0), None, None]);
        assert_eq!([at(1000), at(1500), at(1600)], [Some(2), Some(0), None]);
        assert_eq!(at(9000), Some(1));
    }
}
