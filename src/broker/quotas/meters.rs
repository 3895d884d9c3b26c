//! The recent usage of every account, for one resource.
//!
//! Invariants: finding a meter takes no lock; recording briefly takes the meter's own lock. At most [`METERS_MAX`]
//! meters are held, and their names total at most [`NAME_BYTES_MAX`]. Meters unused for [`IDLE_MS`] are removed, and if
//! that is not enough, the least recently used ones are too.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use imbl::OrdMap;
use parking_lot::Mutex;

use super::limits::QuotaAccount;
use super::window::{Samples, TokenBucket, Windows};

/// The maximum number of accounts for one resource. Clients choose their client IDs, and so control the number of
/// accounts.
pub const METERS_MAX: usize = 10_000;
/// A client id can be 32 KB long.
const NAME_BYTES_MAX: usize = 16 << 20;
/// How long an unused meter is kept (`ClientQuotaManager.INACTIVE_SENSOR_EXPIRATION_TIME_SECONDS`).
const IDLE_MS: u64 = 3_600_000;
/// The minimum time between two sweeps for idle meters.
const SWEEP_MS: u64 = 60_000;
/// Throttle times are averaged over two windows of 30 seconds, as any metric of Kafka is.
const THROTTLE_WINDOWS: Windows = Windows { count: 2, window_ms: 30_000 };

/// The recent usage of one account.
pub struct Meter {
    last_used_ms: AtomicU64,
    state: Mutex<MeterState>,
}

#[derive(Default)]
struct MeterState {
    rate: Samples,
    tokens: TokenBucket,
    throttled: Samples,
}

/// The values of a meter.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Reading {
    /// Units per second.
    pub rate: f64,
    /// Tokens left, where the account has a bound.
    pub tokens: Option<f64>,
    /// Mean throttle time in milliseconds.
    pub throttle_ms: Option<f64>,
}

impl Meter {
    fn new(now_ms: u64) -> Meter {
        Meter { last_used_ms: AtomicU64::new(now_ms), state: Mutex::default() }
    }

    /// Records the use of `value`; returns the throttle time in milliseconds if the rate is above `bound` per second.
    pub fn record(&self, windows: Windows, value: f64, bound: Option<f64>, now_ms: u64) -> u64 {
        self.last_used_ms.store(now_ms, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.rate.record(windows, value, now_ms);
        bound.map_or(0, |bound| state.rate.wait_ms(windows, bound, now_ms))
    }

    /// Takes tokens, and returns the throttle time in milliseconds if the bucket is in debt. With `strict`, no tokens
    /// are taken while it is in debt.
    pub fn take(&self, windows: Windows, count: f64, bound: f64, strict: bool, now_ms: u64) -> u64 {
        self.last_used_ms.store(now_ms, Ordering::Relaxed);
        let mut state = self.state.lock();
        if strict {
            let wait_ms = state.tokens.wait_ms(windows, bound, now_ms);
            if wait_ms > 0 {
                return wait_ms;
            }
        }
        state.rate.record(windows, count, now_ms);
        state.tokens.take(windows, bound, count, now_ms);
        if strict { 0 } else { state.tokens.wait_ms(windows, bound, now_ms) }
    }

    /// Records a throttle time.
    pub fn throttled(&self, wait_ms: u64, now_ms: u64) {
        self.state.lock().throttled.record(THROTTLE_WINDOWS, wait_ms as f64, now_ms);
    }

    fn read(&self, windows: Windows, bound: Option<f64>, now_ms: u64) -> Reading {
        let mut state = self.state.lock();
        Reading {
            rate: state.rate.rate(windows, now_ms),
            tokens: bound.map(|bound| state.tokens.tokens(windows, bound, now_ms)),
            throttle_ms: state.throttled.mean(THROTTLE_WINDOWS, now_ms),
        }
    }

    fn is_idle(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_used_ms.load(Ordering::Relaxed)) > IDLE_MS
    }
}

#[derive(Default)]
struct MeterAdmissionState {
    /// The time of the last sweep for idle meters.
    swept_ms: u64,
    /// Bytes of all names.
    name_bytes: usize,
}

/// The meters of one resource.
#[derive(Default)]
pub struct AccountMeters {
    by_account: ArcSwap<ByAccount>,
    /// Locked while a meter is added.
    adding: Mutex<MeterAdmissionState>,
}

impl AccountMeters {
    pub fn of(&self, account: &QuotaAccount, now_ms: u64) -> Arc<Meter> {
        match self.by_account.load().get(account) {
            Some(meter) => Arc::clone(meter),
            None => self.add(account, now_ms),
        }
    }

    fn add(&self, account: &QuotaAccount, now_ms: u64) -> Arc<Meter> {
        let mut adding = self.adding.lock();
        let mut meters = ByAccount::clone(&self.by_account.load());
        if let Some(meter) = meters.get(account) {
            return Arc::clone(meter);
        }
        if now_ms.saturating_sub(adding.swept_ms) > SWEEP_MS {
            adding.swept_ms = now_ms;
            meters = kept(&meters, |meter| !meter.is_idle(now_ms));
            adding.name_bytes = meters.keys().map(name_bytes).sum();
        }
        adding.name_bytes += name_bytes(account);
        while meters.len() >= METERS_MAX || (adding.name_bytes > NAME_BYTES_MAX && !meters.is_empty()) {
            meters = without_lru(&meters);
            adding.name_bytes = meters.keys().map(name_bytes).sum::<usize>() + name_bytes(account);
        }
        let meter = Arc::new(Meter::new(now_ms));
        meters.insert(account.clone(), Arc::clone(&meter));
        self.by_account.store(Arc::new(meters));
        meter
    }

    /// Every account with its meter reading, in order. `bound` returns an account's quota.
    pub fn read(
        &self,
        windows: Windows,
        bound: impl Fn(&QuotaAccount) -> Option<f64>,
        now_ms: u64,
    ) -> Vec<(QuotaAccount, Reading)> {
        let meters = self.by_account.load();
        meters.iter().map(|(account, meter)| (account.clone(), meter.read(windows, bound(account), now_ms))).collect()
    }
}

type ByAccount = OrdMap<QuotaAccount, Arc<Meter>>;

fn name_bytes(account: &QuotaAccount) -> usize {
    account.user.len() + account.client.len()
}

fn kept(meters: &ByAccount, mut stays: impl FnMut(&Meter) -> bool) -> ByAccount {
    let kept = meters.iter().filter(|(_, meter)| stays(meter));
    kept.map(|(account, meter)| (account.clone(), Arc::clone(meter))).collect()
}

/// Returns the meters without the least recently used tenth.
fn without_lru(meters: &ByAccount) -> ByAccount {
    let surplus = meters.len() / 10 + 1;
    let mut last_used_ms: Vec<u64> = meters.values().map(|meter| meter.last_used_ms.load(Ordering::Relaxed)).collect();
    last_used_ms.sort_unstable();
    let oldest_ms = last_used_ms[surplus - 1];
    let mut goes = surplus;
    kept(meters, |meter| {
        let stays = goes == 0 || meter.last_used_ms.load(Ordering::Relaxed) > oldest_ms;
        goes -= usize::from(!stays);
        stays
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: Windows = Windows { count: 11, window_ms: 1000 };

    fn account(client: &str) -> QuotaAccount {
        QuotaAccount { user: Arc::default(), client: client.into() }
    }

    #[test]
    fn meters_are_kept_while_used_and_their_number_is_bounded() {
        let meters = AccountMeters::default();
        let first = meters.of(&account("a"), 0);
        assert!(Arc::ptr_eq(&first, &meters.of(&account("a"), 5)));
        meters.of(&account("b"), 10).record(WINDOWS, 1.0, None, IDLE_MS);
        meters.of(&account("c"), IDLE_MS + 1);
        assert_eq!(meters.by_account.load().len(), 2);
        assert!(!Arc::ptr_eq(&first, &meters.of(&account("a"), IDLE_MS + 1)), "it went, and came back afresh");
        for client in 0..2 * METERS_MAX {
            meters.of(&account(&client.to_string()), IDLE_MS + 2);
        }
        let held = meters.by_account.load().len();
        assert!((METERS_MAX * 8 / 10..=METERS_MAX).contains(&held), "{held}");
        for client in 0..2 * NAME_BYTES_MAX / 32_000 {
            meters.of(&account(&format!("{client:032000}")), IDLE_MS + 3);
        }
        let name_bytes: usize = meters.by_account.load().keys().map(super::name_bytes).sum();
        assert!((NAME_BYTES_MAX / 2..=NAME_BYTES_MAX).contains(&name_bytes), "{name_bytes}");
    }

    #[test]
    fn strict_askers_take_nothing_from_a_debt() {
        let meter = Meter::new(0);
        let take = |count: f64, strict: bool, now_ms: u64| meter.take(WINDOWS, count, 1.0, strict, now_ms);
        assert_eq!(take(10.0, true, 0), 0);
        assert_eq!(take(3.0, true, 0), 0, "one token is left, so the burst still passes");
        assert_eq!(take(1.0, true, 0), 2000);
        assert_eq!(take(1.0, false, 0), 3000, "without `strict` the debt grows");
        assert_eq!(take(1.0, true, 2999), 1);
        assert_eq!(take(1.0, true, 3000), 0);
    }
}
