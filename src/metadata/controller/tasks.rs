//! The tasks of the active controller: handling registrations and heartbeats, and running periodic work.
//!
//! Invariant: a heartbeat renews the session from the moment it arrives, however long the round that decides it takes.

use std::sync::Arc;
use std::time::Duration;

use crate::controller::balancing::state::BalancerState;
use crate::controller::elections::{BalanceLeaders, ELECTIONS_PER_PASS_MAX, ElectUncleanly};
use crate::controller::heartbeats::{BrokerHeartbeat, FenceExpired, HeartbeatReply};
use crate::controller::queue::RequestQueue;
use crate::controller::registrations::{RegisterBroker, Registration};
use crate::controller::round::ControllerRequest;
use crate::controller::rules::ControllerSettings;
use crate::controller::sessions::{Heartbeat, Sessions};
use crate::controller::tokens::{SWEPT_MAX, SweepDelegationTokens};
use crate::quorum::published::Published;
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_peer::Connector;

/// The number of checks for expired sessions per session timeout (`QuorumController`, `maybeFenceStaleBroker`).
const CHECKS_PER_SESSION: u32 = 8;

/// The interval between scans for partitions that need an unclean election (`unclean.leader.election.interval.ms`).
const UNCLEAN_INTERVAL: Duration = Duration::from_secs(300);

/// The tasks that this node's controller runs while it is active. Cheap to clone.
#[derive(Clone)]
pub struct ControllerTasks {
    pub connector: Connector,
    pub requests: RequestQueue,
    pub published: Arc<Published>,
    pub sessions: Sessions,
    pub settings: Arc<ControllerSettings>,
    pub balancer: Arc<BalancerState>,
}

impl ControllerTasks {
    pub fn env(&self) -> &Env {
        self.connector.env()
    }

    /// Registers a broker and returns its epoch. `own` is true if the broker runs in this process.
    pub async fn register(
        &self,
        registration: Registration,
        cluster_id: Option<String>,
        own: bool,
    ) -> Result<i64, ApiError> {
        let sessions = self.sessions.clone();
        let now = self.env().now();
        self.requests.request(RegisterBroker { registration, cluster_id, own, sessions, now }).await?
    }

    /// Handles a heartbeat. `connection` is the connection that it arrived on, or `None` for the broker in this
    /// process.
    pub async fn heartbeat(&self, heartbeat: Heartbeat, connection: Option<u64>) -> Result<HeartbeatReply, ApiError> {
        self.sessions.note_heartbeat(&self.published.image(), &heartbeat, connection, self.env().now());
        let Heartbeat { id, epoch, .. } = heartbeat;
        let response = self.requests.request(BrokerHeartbeat { heartbeat, sessions: self.sessions.clone() }).await;
        if response.as_ref().is_err_and(|refused| refused.code == ErrorCode::RequestTimedOut) {
            self.sessions.record_timeout();
        }
        let response = response??;
        if response.shut_down {
            // The broker is fenced and about to exit, so its id is free for the next process, wherever that runs.
            self.sessions.end(id, epoch, self.env().now());
        }
        Ok(response)
    }

    /// Periodically fences brokers whose sessions have expired, elects preferred leaders, runs unclean elections where
    /// topics allow them, and removes expired delegation tokens. Runs forever.
    pub async fn run_periodic_tasks(self) {
        let pause = self.settings.session_timeout / CHECKS_PER_SESSION;
        let mut balanced = self.env().now();
        let mut elected = self.env().now();
        let mut swept = self.env().now();
        loop {
            self.env().sleep(pause).await;
            if !self.requests.is_active() {
                continue;
            }
            self.fence_expired_brokers().await;
            let due = |since, interval| self.env().now().duration_since(since) >= interval;
            if self.settings.rebalance_interval.is_some_and(|interval| due(balanced, interval)) {
                self.elect_preferred_leaders().await;
                balanced = self.env().now();
            }
            if due(elected, UNCLEAN_INTERVAL) {
                let warn =
                    |elected: usize| tracing::warn!(elected, "unclean leader election: committed records may be lost");
                self.elect(|| ElectUncleanly, warn).await;
                elected = self.env().now();
            }
            if due(swept, self.settings.tokens.sweep_interval) {
                self.sweep_delegation_tokens().await;
                swept = self.env().now();
            }
        }
    }

    /// Makes preferred replicas the leaders wherever they are in sync.
    pub async fn elect_preferred_leaders(&self) {
        self.elect(|| BalanceLeaders, |elected| tracing::info!(elected, "preferred leader election completed")).await;
    }

    /// Removes the delegation tokens that have expired.
    async fn sweep_delegation_tokens(&self) {
        loop {
            let swept = match self.requests.request(SweepDelegationTokens { now_ms: self.env().wall_ms() }).await {
                Ok(swept) => swept,
                Err(refused) => return tracing::debug!(%refused, "cannot remove expired delegation tokens"),
            };
            for (id, owner) in &swept {
                tracing::info!("Delegation token expired for token: {id} for owner: {owner}");
            }
            if swept.len() < SWEPT_MAX {
                return;
            }
        }
    }

    /// Fences the brokers whose sessions have expired.
    pub async fn fence_expired_brokers(&self) {
        let timeout = self.settings.session_timeout;
        while self.sessions.expired(&self.published.image(), timeout, self.env().now()).is_some() {
            let request = FenceExpired { sessions: self.sessions.clone(), now: self.env().now() };
            match self.requests.request(request).await {
                Ok(Some(broker)) => {
                    tracing::warn!(%broker, "fencing broker: session expired or connection refused");
                }
                Ok(None) => return,
                Err(refused) => return tracing::debug!(%refused, "cannot fence brokers with expired sessions"),
            }
        }
    }

    /// Repeats an election request until one elects fewer leaders than the limit for a pass.
    async fn elect<R: ControllerRequest<Answer = usize>>(&self, request: impl Fn() -> R, log: impl Fn(usize)) {
        loop {
            match self.requests.request(request()).await {
                Ok(0) => return,
                Ok(count) => {
                    log(count);
                    if count < ELECTIONS_PER_PASS_MAX {
                        return;
                    }
                }
                Err(refused) => return tracing::debug!(%refused, "cannot elect leaders"),
            }
        }
    }
}
