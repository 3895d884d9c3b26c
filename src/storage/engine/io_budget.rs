//! Estimates how much disk bandwidth producers leave unused, and divides it among the I/O classes. Pure: time is an
//! argument.
//!
//! Commits and consumers are never delayed. Background I/O shares one rate limit, which falls while most commits take
//! much longer than the recent best latency, and rises again when they do not. The classes draw from it in priority
//! order. Commits can also be slow for other reasons, such as a busy CPU, so a latency that throttling does not reduce
//! is accepted.
//!
//! Invariants: without producers, nothing is throttled. Every class keeps a minimum rate.

use std::time::Duration;

use tokio::time::Instant;

const MB: f64 = 1e6;
/// The limit is adjusted after each interval.
const INTERVAL: Duration = Duration::from_millis(100);
/// The base latency is the lowest mean of an interval in the last one or two periods of this length.
const BASE_PERIOD: Duration = Duration::from_secs(60);
/// A commit is late if it takes this much longer than one and a half times the base latency.
const LATENCY_SLACK: Duration = Duration::from_millis(1);
/// A large commit may take as long as its bytes need at this rate.
const EXPECTED_BYTES_PER_SECOND: f64 = 500.0 * MB;
/// A disk with this base latency is probably a network volume, where a large operation delays every commit behind it.
pub(super) const SLOW_DISK: Duration = Duration::from_micros(700);
/// Producers count as active for this time after a commit.
const ACTIVE_PERIOD: Duration = Duration::from_millis(500);
/// I/O below this rate is assumed not to cause late commits.
const HARMLESS_RATE: f64 = 4.0 * MB;
/// If the limit and the I/O stay below this rate for this time, the remaining latency is taken to have another cause.
const INEFFECTIVE_RATE: f64 = 16.0 * MB;
const INEFFECTIVE_AFTER: Duration = Duration::from_secs(3);
/// The other cause of latency is considered over once no interval has been late for this long, relative to the base
/// latency.
const RECOVERED_AFTER: Duration = Duration::from_secs(1);
/// Above this producer write rate, the minimum rates of the classes grow, and may themselves delay commits.
const LIGHT_WRITE_RATE: f64 = 32.0 * MB;
/// The limit rises slowly for this long after it was lowered, and is removed once it exceeds the maximum rate.
const SLOW_RAMP_PERIOD: Duration = Duration::from_secs(1);
const LIMIT_MAX: f64 = 2000.0 * MB;
/// An operation costs at least this many bytes, because volumes also limit the operations per second.
const OPERATION_BYTES: u64 = 32 << 10;
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Background operations are split into slices of this size, so that commits do not queue behind them: 2 ms on a volume
/// with 125 MB/s. A slice also fits in the CPU cache, and needs no huge page in the page cache.
pub(super) const SLICE_BYTES: usize = 256 << 10;
/// Producers are considered disk-bound if commits of this size follow each other without a gap.
const FULL_COMMIT_BYTES: u64 = 256 << 10;

/// The priority of a read or a write, highest first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IoClass {
    /// In-sync replication, repairs and lookups. Like commits, they never wait.
    Immediate,
    /// Fetches by consumers and out-of-sync replicas. They never wait, but leave less bandwidth for the lower classes.
    Consumer,
    /// Work that frees space or must complete: rewriting files, compaction, erasure, uploads and moves.
    Reclaim,
    /// Sorting, merging and scrubbing.
    Optional,
}

/// One value for each [`IoClass`].
pub type PerClass<T> = [T; 4];

/// The load that producers and consumers put on a disk, averaged over about half a second.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct DiskLoad {
    /// Bytes per second.
    pub write_rate: f64,
    pub read_rate: f64,
    /// The fraction of time during which producers could have written more.
    pub backlog_share: f64,
    /// When producers last wrote more than a trickle.
    pub last_burst: Option<Instant>,
}

impl DiskLoad {
    pub(super) fn is_heavy(self) -> bool {
        self.write_rate >= 12.0 * MB
    }
}

#[derive(Default)]
struct Interval {
    commits: u32,
    late_commits: u32,
    /// The total duration of the commits, with and without the expected transfer time of their bytes.
    busy: Duration,
    latency: Duration,
    written: u64,
    used: PerClass<u64>,
}

/// The totals of consecutive intervals in which the limit was below `INEFFECTIVE_RATE`.
#[derive(Default)]
struct ThrottledPeriod {
    elapsed: Duration,
    commits: u32,
    late_commits: u32,
    latency: Duration,
    used_bytes: f64,
}

/// A latency that is tolerated in place of the base latency.
#[derive(Clone, Copy)]
struct AcceptedLatency {
    latency: Duration,
    until: Instant,
    /// How long the intervals have been on time even without this tolerance.
    unneeded: Duration,
}

/// The state of one disk's I/O scheduler.
pub(super) struct IoBudget {
    interval: Interval,
    interval_start: Instant,
    /// The base latency of the current period and of the previous one.
    base: [Duration; 2],
    period_start: Instant,
    last_commit: Option<Instant>,
    load: DiskLoad,
    /// The rates of the last interval.
    used: PerClass<f64>,
    /// The rate that all classes share, and when it was last lowered.
    limit: Option<(f64, Instant)>,
    throttled: ThrottledPeriod,
    accepted: Option<AcceptedLatency>,
    next_turn: PerClass<Instant>,
    /// Set while storage maintenance is freeing space: the bytes that producers may still write before maintenance is
    /// considered to be lagging. It then gets twice the producers' rate, which is enough to rewrite files that are
    /// three quarters dead.
    pub reclaim_slack_bytes: Option<u64>,
}

impl IoBudget {
    pub(super) fn new(now: Instant) -> IoBudget {
        IoBudget {
            interval: Interval::default(),
            interval_start: now,
            base: [Duration::MAX; 2],
            period_start: now,
            last_commit: None,
            load: DiskLoad::default(),
            used: [0.0; 4],
            limit: None,
            throttled: ThrottledPeriod::default(),
            accepted: None,
            next_turn: [now; 4],
            reclaim_slack_bytes: None,
        }
    }

    /// Records a commit that appended `bytes` of batches.
    pub(super) fn note_commit(&mut self, now: Instant, bytes: u64, taken: Duration) {
        let latency = latency_of(bytes, taken);
        let base = self.base_latency().max(self.accepted.map_or(Duration::ZERO, |accepted| accepted.latency));
        let interval = &mut self.interval;
        interval.commits += 1;
        interval.late_commits += u32::from(is_late(latency, base));
        interval.busy += taken;
        interval.latency += latency;
        interval.written += bytes;
        if interval.written as f64 >= HARMLESS_RATE * INTERVAL.as_secs_f64() {
            self.load.last_burst = Some(now);
        }
        self.last_commit = Some(now);
        self.reclaim_slack_bytes = self.reclaim_slack_bytes.map(|left| left.saturating_sub(bytes));
        self.advance(now);
    }

    /// Counts an operation of `bytes`, and returns how long it has to wait.
    pub(super) fn reserve(&mut self, now: Instant, class: IoClass, bytes: u64) -> Duration {
        self.advance(now);
        let cost = bytes.max(OPERATION_BYTES);
        self.interval.used[class as usize] += cost;
        let Some(rate) = self.rate_of(class).filter(|_| self.has_producers(now)) else { return Duration::ZERO };
        // Small operations are charged only their actual size until they have slowed down producers.
        let cost = if self.limit.is_some() { cost } else { bytes };
        let turn = self.next_turn[class as usize].clamp(now, now + WAIT_MAX);
        self.next_turn[class as usize] = turn + Duration::from_secs_f64(cost as f64 / rate);
        turn - now
    }

    pub(super) fn load(&mut self, now: Instant) -> DiskLoad {
        self.advance(now);
        self.load
    }

    pub(super) fn has_producers(&self, now: Instant) -> bool {
        self.last_commit.is_some_and(|last| now < last + ACTIVE_PERIOD)
    }

    fn base_latency(&self) -> Duration {
        self.base[0].min(self.base[1])
    }

    fn rate_of(&self, class: IoClass) -> Option<f64> {
        let above: f64 = self.used[IoClass::Consumer as usize..(class as usize).max(1)].iter().sum();
        let left = self.limit.map(|(limit, _)| limit - above);
        // A steady stream disturbs producers less than bursts do, even if the disk could handle the bursts.
        let steady = (4.0 * self.load.write_rate).max(128.0 * MB);
        let behind_min = if self.reclaim_slack_bytes == Some(0) { 2.0 * self.load.write_rate } else { 0.0 };
        let reclaim_min = behind_min.max(self.load.write_rate / 8.0).max(HARMLESS_RATE);
        match class {
            IoClass::Immediate | IoClass::Consumer => None,
            IoClass::Reclaim => Some(left.unwrap_or(f64::MAX).clamp(reclaim_min, 2.0 * steady)),
            IoClass::Optional => Some(left.unwrap_or(f64::MAX).clamp(MB, steady)),
        }
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.interval_start);
        if elapsed < INTERVAL {
            return;
        }
        let ended = std::mem::take(&mut self.interval);
        let seconds = elapsed.as_secs_f64();
        self.interval_start = now;
        self.used = ended.used.map(|bytes| bytes as f64 / seconds);
        let is_loaded =
            |fifths, bytes| ended.busy >= elapsed * fifths / 5 && ended.written >= u64::from(ended.commits) * bytes;
        // On a slow disk, small commits spend their time on latency, and leave most of the bandwidth unused.
        let is_backlogged =
            is_loaded(4, FULL_COMMIT_BYTES) || (self.base_latency() < SLOW_DISK && is_loaded(3, FULL_COMMIT_BYTES / 4));
        let weight = 1.0 - (-2.0 * seconds).exp();
        let average = |mean: &mut f64, sample: f64| *mean += (sample - *mean) * weight;
        average(&mut self.load.write_rate, ended.written as f64 / seconds);
        average(&mut self.load.read_rate, self.used[IoClass::Consumer as usize]);
        average(&mut self.load.backlog_share, f64::from(is_backlogged));
        if ended.commits > 0 {
            if now >= self.period_start + BASE_PERIOD {
                self.base = [Duration::MAX, self.base[0]];
                self.period_start = now;
            }
            self.base[0] = self.base[0].min(ended.latency / ended.commits);
        }
        self.accept_lasting_latency(now, &ended, elapsed);
        self.limit = self.next_limit(now, &ended, elapsed);
    }

    /// Accepts a persistent latency that throttling does not reduce. Without this, one fast interval per minute would
    /// keep all classes at their minimum rates on a busy machine.
    fn accept_lasting_latency(&mut self, now: Instant, ended: &Interval, elapsed: Duration) {
        let is_light = self.load.write_rate < LIGHT_WRITE_RATE && self.load.backlog_share < 0.5;
        let base = self.base_latency();
        if let Some((accepted, mean)) = self.accepted.as_mut().zip(ended.latency.checked_div(ended.commits)) {
            accepted.unneeded = if is_late(mean, base) { Duration::ZERO } else { accepted.unneeded + elapsed };
        }
        self.accepted.take_if(|accepted| !is_light || now >= accepted.until || accepted.unneeded >= RECOVERED_AFTER);
        let mut period = std::mem::take(&mut self.throttled);
        if !is_light || self.limit.is_none_or(|(limit, _)| limit >= INEFFECTIVE_RATE) {
            return;
        }
        period.elapsed += elapsed;
        period.commits += ended.commits;
        period.late_commits += ended.late_commits;
        period.latency += ended.latency;
        period.used_bytes += ended.used[IoClass::Consumer as usize..].iter().sum::<u64>() as f64;
        if period.elapsed < INEFFECTIVE_AFTER {
            self.throttled = period;
            return;
        }
        // On a small volume, the limit stays low even though throttling works. The tolerance must not grow with every
        // period there.
        let is_futile = self.accepted.is_none() || 2 * period.late_commits > period.commits;
        if is_futile && period.used_bytes < INEFFECTIVE_RATE * period.elapsed.as_secs_f64() {
            let accept = |latency| AcceptedLatency { latency, until: now + BASE_PERIOD, unneeded: Duration::ZERO };
            self.accepted = period.latency.checked_div(period.commits).map(accept);
        }
    }

    fn next_limit(&self, now: Instant, ended: &Interval, elapsed: Duration) -> Option<(f64, Instant)> {
        let used: f64 = self.used[IoClass::Consumer as usize..].iter().sum();
        if 2 * ended.late_commits > ended.commits {
            let lowered = |limit: f64| (limit * 0.6, now);
            return match self.limit {
                Some((limit, _)) => Some(lowered(if used >= HARMLESS_RATE { limit.min(used) } else { limit })),
                None => (used >= HARMLESS_RATE).then(|| lowered(used)),
            };
        }
        let (limit, lowered) = self.limit?;
        let factor: f64 = if now < lowered + SLOW_RAMP_PERIOD { 1.05 } else { 1.25 };
        let raised = (limit + MB) * factor.powf(elapsed.div_duration_f64(INTERVAL));
        (raised < LIMIT_MAX).then_some((raised, lowered))
    }
}

/// The duration of a commit, minus the expected transfer time of its `bytes`.
pub(super) fn latency_of(bytes: u64, taken: Duration) -> Duration {
    taken.saturating_sub(Duration::from_secs_f64(bytes as f64 / EXPECTED_BYTES_PER_SECOND))
}

fn is_late(latency: Duration, base: Duration) -> bool {
    latency > base.saturating_add(base / 2).saturating_add(LATENCY_SLACK)
}

#[cfg(test)]
mod tests;
