//! The state that the balancer task shares with queries from brokers, and the conditions under which the balancer must
//! wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::presence::LivenessTracker;
use super::report::{ReportInputs, report};
use super::requests::{BalanceGoals, BalancePolicy, run_factor};
use super::usage::ClusterUsage;
use ottla_admin::balancing::{BalancingReport, BalancingRequest, MOVES_LISTED_MAX};
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_base::sabotage;
use ottla_image::ClusterImage;
use ottla_image::balancing::BalancerNote;

/// How long continuous balancing waits after a broker joins or leaves, because others may follow.
const SETTLE_DELAY: Duration = Duration::from_secs(10);
/// How long a new controller waits for the brokers' disk usage reports. Brokers on older releases send none.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new plan waits for usage reports that reflect the latest moves.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// A partition whose only replica has been down for longer than this is reported as an obstacle that will not resolve
/// itself.
const RESTART_MAX: Duration = Duration::from_secs(30);
/// The minimum time that moves wait for a broker to catch up.
const CATCHING_UP_MIN: Duration = Duration::from_mins(30);
/// How long no move starts after a user has cancelled one.
pub const CANCEL_PAUSE: Duration = Duration::from_secs(600);

/// Returns the effective balancing settings.
pub type BalancePolicySource = Box<dyn Fn() -> BalancePolicy + Send + Sync>;

/// The balancer state of one node.
#[derive(Default)]
pub struct BalancerState {
    pub policy: OnceLock<BalancePolicySource>,
    pub seen: Mutex<BalancerObservations>,
    /// Held while a plan is computed for a query.
    query_lock: tokio::sync::Mutex<()>,
}

/// What this controller has seen since it became active.
#[derive(Clone, Default)]
pub struct BalancerObservations {
    pub liveness: LivenessTracker,
    pub usage: ClusterUsage,
    /// When each broker last reported its disk usage.
    pub reported: BTreeMap<BrokerId, Instant>,
}

impl BalancerState {
    /// Computes a plan for a query, using the latest image at the time the query gets its turn. Returns `None` while
    /// the node is starting.
    pub async fn respond(
        &self,
        env: &Env,
        image: impl FnOnce() -> Arc<ClusterImage>,
        request: BalancingRequest,
    ) -> Option<BalancingReport> {
        let _turn = self.query_lock.lock().await;
        let policy = self.policy.get()?();
        let image = image();
        let now = env.now();
        let mut seen = self.seen.lock().clone();
        let planned = env.blocking(move || {
            seen.liveness.observe(&image, now);
            let mut goals = BalanceGoals::of(&image, &policy, seen.liveness.gone(&image, policy.gone_after, now));
            goals.draining.extend(request.drain.iter().map(|id| BrokerId(*id)));
            if request.balance {
                goals = BalanceGoals { balance: true, factor: request.replication_factor, remembers: false, ..goals };
            }
            let absent = seen.absent(&image, &policy, now);
            let named = request.moves_named.min(MOVES_LISTED_MAX);
            let inputs =
                ReportInputs { image: &image, goals: &goals, policy: &policy, usage: &seen.usage, absent: &absent };
            let report = report(inputs, named);
            let resting = seen.resting(&image, &goals, &policy, now).filter(|_| !goals.is_empty());
            BalancingReport { resting, ..report }
        });
        Some(planned.await)
    }
}

impl BalancerObservations {
    /// True if an active broker has not reported since moves ended at `ended`, so its reported disk usage is stale.
    pub fn is_outdated(&self, image: &ClusterImage, ended: Instant, now: Instant) -> bool {
        let is_old = |(id, at): (&BrokerId, &Instant)| image.brokers.is_active(*id) && *at < ended;
        now.duration_since(ended) < REPORT_TIMEOUT && self.reported.iter().any(is_old)
    }

    /// Returns the brokers that have been down for longer than a restart takes.
    pub fn absent(&self, image: &ClusterImage, policy: &BalancePolicy, now: Instant) -> BTreeSet<BrokerId> {
        self.liveness.gone(image, RESTART_MAX.min(policy.gone_after), now)
    }

    /// Returns the brokers that are not worth waiting for. A broker with a full disk cannot catch up, and only moves
    /// can free its space.
    pub fn stalled(&self, policy: &BalancePolicy, now: Instant) -> Vec<BrokerId> {
        let overfull = self.usage.overfull(policy.disk_percent_max);
        let is_fresh = |at: &Instant| now.duration_since(*at) < REPORT_TIMEOUT;
        let full = |id| self.reported.get(&id).copied().filter(|at| is_fresh(at) && overfull.contains(&id));
        self.liveness.stalled(full, policy.gone_after.max(CATCHING_UP_MIN), now)
    }

    /// Returns a message that explains why no move may start, or `None` if moves may start.
    pub fn resting(
        &self,
        image: &ClusterImage,
        goals: &BalanceGoals,
        policy: &BalancePolicy,
        now: Instant,
    ) -> Option<String> {
        if BalancerNote::Paused.of(image).is_some() {
            let minutes = CANCEL_PAUSE.as_secs() / 60;
            return Some(format!(
                "balancing is paused for {minutes} minutes because a user cancelled a reassignment; run `ottla \
                 balance` to resume now"
            ));
        }
        let restart = self.liveness.restart(image, goals, &self.stalled(policy, now));
        let restart = restart.filter(|_| !sabotage::on(sabotage::MovedDuringRestart));
        let steady = self.liveness.stable_for(now);
        let is_silent = |id: &BrokerId| image.brokers.is_active(*id) && self.usage.of(*id).is_none();
        let silent = goals.members(image).into_iter().find(is_silent);
        let silent = silent.filter(|_| steady < USAGE_TIMEOUT && image.brokers.len() > 1);
        let is_requested = run_factor(image).is_some() || !goals.draining.is_empty() || !goals.remembers;
        let settles =
            goals.balance && !is_requested && steady < SETTLE_DELAY && !sabotage::on(sabotage::MovedDuringRestart);
        restart
            .or_else(|| silent.map(|id| format!("broker {id} has not reported its disk usage yet")))
            .or_else(|| settles.then(|| "a broker just joined or left; waiting for the cluster to settle".to_owned()))
    }
}
