//! How a broker reports its usage to the balancer, and asks for its plan: a call in this process, or a message of the
//! private API to the active controller.
//!
//! A message and its answer are [`MESSAGE_MARK`] and JSON. A controller of an older release takes the mark for an
//! unknown version of the quorum's messages, and refuses it.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::controller::balancing::MESSAGE_MARK;
use crate::controller::balancing::orders::{BalancePolicy, Goals};
use crate::controller::balancing::report::report;
use crate::controller::balancing::usage::BrokerUsage;
use crate::controller::queue::not_controller;
use crate::node::{Metadata, NodeRole};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::BrokerId;
use ottla_facts::balancing::{BalancingInquiry, BalancingReport, MOVES_NAMED_MAX};
use ottla_wire::PRIVATE_API;

const TIMEOUT: Duration = Duration::from_secs(15);
/// A partition whose only replica has been down for longer counts as an obstacle that does not pass by itself.
const RESTART_MAX: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize)]
enum BalancerMessage {
    Usage { broker: i32, usage: BrokerUsage },
    Inquiry(BalancingInquiry),
}

impl Metadata {
    /// Lets this node's controller drain and balance by these settings, whenever it is active.
    pub fn balance_by(&self, policy: impl Fn() -> BalancePolicy + Send + Sync + 'static) {
        if let NodeRole::Controller { tasks, .. } = &self.role {
            tasks.balancer.policy.get_or_init(|| Box::new(policy));
        }
    }

    /// Tells the active controller how full this broker is.
    pub async fn report_usage(&self, usage: BrokerUsage) -> Result<(), ApiError> {
        self.tell_balancer(BalancerMessage::Usage { broker: self.registration.id.0, usage }).await.map(drop)
    }

    /// The plan of the active controller, and its progress.
    pub async fn balancing(&self, inquiry: BalancingInquiry) -> Result<BalancingReport, ApiError> {
        self.tell_balancer(BalancerMessage::Inquiry(inquiry)).await?.ok_or(ErrorCode::UnknownServerError.into())
    }

    /// Answers a message that begins with the mark.
    pub(crate) async fn answer_balancer_message(&self, body: &[u8]) -> Bytes {
        let answer = match decode(body) {
            Some(message) => self.serve_balancer_message(message).await,
            None => Err(other_release()),
        };
        encode(&answer.map_err(|why| (why.code.code(), why.message)))
    }

    async fn tell_balancer(&self, message: BalancerMessage) -> Result<Option<BalancingReport>, ApiError> {
        if self.is_active() {
            return self.serve_balancer_message(message).await;
        }
        let (_, address) = self.active_controller().ok_or_else(not_controller)?;
        let client_id = format!("broker-{}-to-balancer", self.registration.id);
        let peer = self.connections.balancer.to(&self.connector, address, &client_id);
        let answer = peer.call_raw(PRIVATE_API, 0, encode(&message), TIMEOUT).await;
        let answer = answer.map_err(|failed| ApiError::new(ErrorCode::RequestTimedOut, failed.to_string()))?;
        let answer: Result<_, (i16, String)> = decode(&answer).ok_or_else(other_release)?;
        answer.map_err(|(code, message)| ApiError::new(ErrorCode::from_code(code), message))
    }

    async fn serve_balancer_message(&self, message: BalancerMessage) -> Result<Option<BalancingReport>, ApiError> {
        match message {
            BalancerMessage::Usage { broker, usage } => {
                let tasks = self.active_tasks()?;
                if self.image().brokers.by_id(BrokerId(broker)).is_some() {
                    let mut seen = tasks.balancer.seen.lock();
                    seen.usage.note(BrokerId(broker), usage);
                    seen.reported.insert(BrokerId(broker), self.env.now());
                }
                Ok(None)
            }
            BalancerMessage::Inquiry(inquiry) => self.plan_for(inquiry).await.map(Some),
        }
    }

    async fn plan_for(&self, inquiry: BalancingInquiry) -> Result<BalancingReport, ApiError> {
        let state = &self.active_tasks()?.balancer;
        let _turn = state.answering.lock().await;
        let policy = state.policy.get().ok_or_else(not_controller)?();
        let (image, now, mut seen) = (self.image(), self.env.now(), state.seen.lock().clone());
        let planned = self.env.blocking(move || {
            seen.presences.observe(&image, now);
            let mut goals = Goals::of(&image, &policy, seen.presences.gone(&image, policy.gone_after, now));
            goals.draining.extend(inquiry.drain.iter().map(|id| BrokerId(*id)));
            if inquiry.balance {
                goals = Goals { balance: true, factor: inquiry.replication_factor, remembers: false, ..goals };
            }
            let absent = seen.presences.gone(&image, RESTART_MAX.min(policy.gone_after), now);
            let report =
                report(&image, (&goals, &policy), &seen.usage, &absent, inquiry.moves_named.min(MOVES_NAMED_MAX));
            BalancingReport { resting: seen.resting(&image, &goals, now).filter(|_| !goals.is_empty()), ..report }
        });
        Ok(planned.await)
    }
}

fn encode(value: &impl Serialize) -> Bytes {
    [vec![MESSAGE_MARK], serde_json::to_vec(value).unwrap_or_default()].concat().into()
}

fn decode<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Option<T> {
    serde_json::from_slice(body.strip_prefix(&[MESSAGE_MARK])?).ok()
}

fn other_release() -> ApiError {
    ApiError::new(ErrorCode::UnsupportedVersion, "the active controller runs a release that does not drain or balance")
}
