//! Throttling: a client that exceeds a quota gets its response immediately, with a throttle time, and its connection is
//! not read for that time (KIP-219). If several throttle times apply, the longest wins.
//!
//! The handlers for Produce, Fetch and topic mutations record their quota usage. Dispatch records the time that each
//! request took.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::Context;
use crate::delay_topics::DELAY_SERVICE;
use ottla_base::env::Env;
use ottla_broker::quotas::{BoundedMeter, Quotas, Resource};
use ottla_metadata::MutationQuota;

/// The time until which a connection is not read.
#[derive(Default)]
pub struct ThrottledUntil {
    /// False if the time has passed, which avoids reading the clock.
    set: AtomicBool,
    until: Mutex<Option<Instant>>,
}

impl ThrottledUntil {
    /// Throttles until `until`, unless a later time is already set.
    pub fn extend(&self, until: Instant) {
        let mut current = self.until.lock();
        *current = (*current).max(Some(until));
        self.set.store(true, Ordering::Release);
    }

    /// Returns the time at which throttling ends, or `None` if it has passed.
    pub fn get(&self, now: impl FnOnce() -> Instant) -> Option<Instant> {
        if !self.set.load(Ordering::Acquire) {
            return None;
        }
        let mut until = self.until.lock();
        *until = until.filter(|until| *until > now());
        self.set.store(until.is_some(), Ordering::Release);
        *until
    }
}

/// The time that threads spend on one request, without the time that it waits.
pub struct RequestTime {
    env: Env,
    state: Mutex<RequestTimeState>,
}

struct RequestTimeState {
    total: Duration,
    since: Option<Instant>,
    charged: bool,
}

impl RequestTime {
    /// Starts measuring at `since`.
    pub fn since(env: &Env, since: Instant) -> Arc<RequestTime> {
        let state = RequestTimeState { total: Duration::ZERO, since: Some(since), charged: false };
        Arc::new(RequestTime { env: env.clone(), state: Mutex::new(state) })
    }

    fn resume(&self) {
        self.state.lock().since.get_or_insert_with(|| self.env.now());
    }

    pub(crate) fn pause(&self) {
        let mut state = self.state.lock();
        if let Some(since) = state.since.take() {
            state.total += self.env.now() - since;
        }
    }

    /// Returns the time measured so far, or `None` if it was already taken.
    fn take(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let current = state.since.map_or(Duration::ZERO, |since| self.env.now() - since);
        (!std::mem::replace(&mut state.charged, true)).then_some(state.total + current)
    }
}

/// Runs `work` and adds its processing time to `spent`, if given.
pub async fn timed<F: Future>(spent: Option<&RequestTime>, work: F) -> F::Output {
    match spent {
        None => work.await,
        Some(spent) => Timed { spent, work: std::pin::pin!(work) }.await,
    }
}

struct Timed<'a, F> {
    spent: &'a RequestTime,
    work: Pin<&'a mut F>,
}

impl<F: Future> Future for Timed<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<F::Output> {
        self.spent.resume();
        let polled = self.work.as_mut().poll(task);
        self.spent.pause();
        polled
    }
}

/// The limit of a fetch without a quota.
const NO_LIMIT: usize = usize::MAX;

impl Context {
    /// Records the bytes of a Produce request; returns the throttle time for its response, in milliseconds.
    pub fn throttle_produce(&self) -> i32 {
        let Some(measured) = self.measured(Resource::Produce) else { return 0 };
        let wait_ms = self.services.quotas.record(Resource::Produce, &measured, self.request_bytes as f64);
        self.throttle(Resource::Produce, &measured, wait_ms)
    }

    /// Records the time that this request took so far, once; returns the throttle time in milliseconds.
    pub fn throttle_request(&self) -> i32 {
        let Some(spent) = self.spent.as_ref().and_then(|spent| spent.take()) else { return 0 };
        let Some(measured) = self.measured(Resource::Request) else { return 0 };
        let percent_seconds = spent.as_secs_f64() * 100.0;
        let wait_ms = self.services.quotas.record(Resource::Request, &measured, percent_seconds);
        self.throttle(Resource::Request, &measured, wait_ms)
    }

    /// Records a Fetch response of `bytes` and its request time, and returns the throttle time in milliseconds. If that
    /// is not 0, the response must be empty, and its bytes are not charged to the quota.
    pub fn throttle_fetch(&self, bytes: usize) -> i32 {
        let by_time = self.throttle_request();
        let Some(measured) = self.measured(Resource::Fetch) else { return by_time };
        let quotas = &self.services.quotas;
        let wait_ms = quotas.record(Resource::Fetch, &measured, bytes as f64);
        if by_time > 0 || wait_ms > 0 {
            quotas.take_back(&measured, bytes as f64);
        }
        by_time.max(self.throttle(Resource::Fetch, &measured, wait_ms))
    }

    /// Records a response with `bytes` of records that cannot be withheld, and its request time. Returns the throttle
    /// time in milliseconds.
    pub fn charge_fetch(&self, bytes: usize) -> i32 {
        self.registered().inspect(|client| client.received(bytes));
        let by_time = self.throttle_request();
        let Some(measured) = self.measured(Resource::Fetch) else { return by_time };
        let wait_ms = self.services.quotas.record(Resource::Fetch, &measured, bytes as f64);
        by_time.max(self.throttle(Resource::Fetch, &measured, wait_ms))
    }

    /// The largest Fetch response that the client's quota can ever allow.
    pub fn fetch_bytes_max(&self) -> usize {
        let burst = self.measured(Resource::Fetch).and_then(|measured| self.services.quotas.burst(&measured));
        burst.map_or(NO_LIMIT, |bytes| bytes as usize)
    }

    /// Returns the quota for the partitions that this request creates and deletes. From version `strict_since` on, a
    /// change that exceeds the quota is rejected. In earlier versions it is applied and the client is throttled.
    pub fn mutations(&self, strict_since: i16) -> MutationThrottle {
        MutationThrottle {
            quotas: Arc::clone(&self.services.quotas),
            measured: self.measured(Resource::ControllerMutation).map(Arc::new),
            strict: self.request.version >= strict_since,
            wait: Arc::default(),
        }
    }

    /// Returns the client's quota account for `resource`. Delayed delivery is exempt, because it works for all users,
    /// who would share one account. Their records were already counted when they were produced.
    fn measured(&self, resource: Resource) -> Option<BoundedMeter> {
        if self.principal.is_service() && &*self.principal.name == DELAY_SERVICE {
            return None;
        }
        self.services.quotas.measured(resource, &self.principal.name, &self.request.client_id)
    }

    fn throttle(&self, resource: Resource, measured: &BoundedMeter, wait_ms: u64) -> i32 {
        if wait_ms > 0 {
            self.services.quotas.throttled(measured, wait_ms);
            self.record_throttle(resource, wait_ms);
            self.connection.throttled_until.extend(self.services.env.now() + Duration::from_millis(wait_ms));
        }
        i32::try_from(wait_ms).unwrap_or(i32::MAX)
    }
}

/// The quota for partitions that one request creates and deletes (KIP-599).
pub struct MutationThrottle {
    quotas: Arc<Quotas>,
    measured: Option<Arc<BoundedMeter>>,
    strict: bool,
    /// The throttle time in milliseconds, after the latest change.
    wait: Arc<AtomicI64>,
}

impl MutationThrottle {
    /// Returns the quota in the form that the controller checks.
    pub fn quota(&self) -> MutationQuota {
        let Some(measured) = self.measured.clone() else { return MutationQuota::default() };
        let quotas = Arc::clone(&self.quotas);
        let wait = Arc::clone(&self.wait);
        let strict = self.strict;
        MutationQuota::new(move |partitions| {
            let wait_ms = quotas.mutate(&measured, partitions, strict);
            if wait_ms > 0 {
                wait.store(i64::try_from(wait_ms).unwrap_or(i64::MAX), Ordering::Relaxed);
            }
            wait_ms == 0 || !strict
        })
    }

    /// Throttles the client; returns the throttle time in milliseconds.
    pub fn throttle(&self, ctx: &Context) -> i32 {
        let wait_ms = self.wait.load(Ordering::Relaxed) as u64;
        self.measured.as_ref().map_or(0, |measured| ctx.throttle(Resource::ControllerMutation, measured, wait_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_latest_time_holds() {
        let env = Env::real();
        let throttled = ThrottledUntil::default();
        let now = || env.now();
        assert_eq!(throttled.get(now), None);
        let start = now();
        throttled.extend(start + Duration::from_secs(5));
        throttled.extend(start + Duration::from_secs(2));
        assert_eq!(throttled.get(now), Some(start + Duration::from_secs(5)));
        env.sleep(Duration::from_secs(5)).await;
        assert_eq!(throttled.get(now), None);
        throttled.extend(start);
        assert_eq!(throttled.get(now), None, "the time has passed");
    }
}
