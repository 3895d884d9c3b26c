//! Broker heartbeats: the state that a broker requests, the state that it is granted, and the effect on partitions
//! (KIP-631).
//!
//! ```text
//! fenced ──caught up, does not want to be fenced──> unfenced ──wants to shut down, leads──> controlled shutdown
//!    ^                                              │  │                                      │
//!    └──session expired, or wants to be fenced──────┘  └─leads nothing──> shutdown now <──────┘
//!                                                        leads nothing, and all others know
//! ```
//!
//! Invariants: fencing does not end a broker epoch; a broker is fenced before it is allowed to shut down.

use tokio::time::Instant;

use crate::controller::elections;
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::sessions::{Heartbeat, Sessions};
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset};
use ottla_image::ClusterImage;
use ottla_image::brokers::{Broker, BrokerChange};
use ottla_image::record::MetadataRecord;

/// The controller's response to a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatReply {
    /// The broker has applied its own registration.
    pub caught_up: bool,
    pub fenced: bool,
    /// The broker may stop now.
    pub shut_down: bool,
}

/// The state of a broker (`BrokerControlState`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BrokerState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

/// A heartbeat that has been recorded in the broker sessions.
pub struct BrokerHeartbeat {
    pub heartbeat: Heartbeat,
    pub sessions: Sessions,
}

impl ControllerRequest for BrokerHeartbeat {
    type Answer = Result<HeartbeatReply, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let applied_by_all = self.sessions.applied_by_all(round.image());
        decide_heartbeat(round, &self.heartbeat, applied_by_all)
    }
}

/// Fences the first broker whose session has expired. Brokers are fenced one at a time, so that each decision sees the
/// result of the previous one.
pub struct FenceExpired {
    pub sessions: Sessions,
    pub now: Instant,
}

impl ControllerRequest for FenceExpired {
    /// The broker that was fenced.
    type Answer = Option<BrokerId>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let timeout = round.rules().controller.session_timeout;
        let expired = self.sessions.expired(round.image(), timeout, self.now)?;
        fence(round, &expired);
        Some(expired.id)
    }
}

/// Decides the outcome of a heartbeat. Every active broker has applied the metadata records up to `applied_by_all`.
pub fn decide_heartbeat(
    round: &mut Round,
    heartbeat: &Heartbeat,
    applied_by_all: Offset,
) -> Result<HeartbeatReply, ApiError> {
    let broker = round.broker(heartbeat.id, heartbeat.epoch)?;
    let next = next_state(round.image(), &broker, heartbeat, applied_by_all);
    match next {
        BrokerState::Fenced | BrokerState::ShutdownNow => fence(round, &broker),
        BrokerState::Unfenced => unfence(round, &broker),
        BrokerState::ControlledShutdown => begin_shutdown(round, &broker),
    }
    change_directories(round, &broker, heartbeat);
    Ok(HeartbeatReply {
        caught_up: heartbeat.metadata_offset >= broker.epoch,
        fenced: matches!(next, BrokerState::Fenced | BrokerState::ShutdownNow),
        shut_down: next == BrokerState::ShutdownNow,
    })
}

fn next_state(image: &ClusterImage, broker: &Broker, heartbeat: &Heartbeat, applied_by_all: Offset) -> BrokerState {
    let caught_up = heartbeat.metadata_offset >= broker.epoch;
    if broker.fenced {
        return match heartbeat.want_shut_down {
            true => BrokerState::ShutdownNow,
            false if caught_up && !heartbeat.want_fence => BrokerState::Unfenced,
            false => BrokerState::Fenced,
        };
    }
    if let Some(since) = broker.shutting_down {
        let done = !leads(image, broker.id) && applied_by_all >= since;
        return if done { BrokerState::ShutdownNow } else { BrokerState::ControlledShutdown };
    }
    match (heartbeat.want_fence, heartbeat.want_shut_down) {
        (true, true) => BrokerState::ShutdownNow,
        (true, false) => BrokerState::Fenced,
        (false, true) if leads(image, broker.id) => BrokerState::ControlledShutdown,
        (false, true) => BrokerState::ShutdownNow,
        (false, false) => BrokerState::Unfenced,
    }
}

fn leads(image: &ClusterImage, id: BrokerId) -> bool {
    image.topics.iter().any(|topic| topic.partitions.iter().any(|partition| partition.leader == Some(id)))
}

fn fence(round: &mut Round, broker: &Broker) {
    if !broker.fenced {
        elections::remove_from_isrs(round, broker.id);
        accept(round, BrokerChange { fenced: Some(true), ..BrokerChange::of(broker.id, broker.epoch) });
    }
}

fn unfence(round: &mut Round, broker: &Broker) {
    if broker.fenced {
        // A broker that was fenced during its controlled shutdown and has returned is no longer shutting down.
        let shutting_down = broker.shutting_down.map(|_| false);
        accept(round, BrokerChange { fenced: Some(false), shutting_down, ..BrokerChange::of(broker.id, broker.epoch) });
        elections::elect_unfenced(round, broker.id);
    }
}

/// Moves the broker's leaderships to other replicas where there are any. The remaining ones are retried on each
/// heartbeat.
fn begin_shutdown(round: &mut Round, broker: &Broker) {
    if broker.shutting_down.is_none() {
        accept(round, BrokerChange { shutting_down: Some(true), ..BrokerChange::of(broker.id, broker.epoch) });
    }
    elections::remove_from_isrs(round, broker.id);
}

/// Records directories that have failed or are cordoned (accept no new partitions).
fn change_directories(round: &mut Round, broker: &Broker, heartbeat: &Heartbeat) {
    let failed = |id: &&KafkaUuid| heartbeat.offline_dirs.contains(id);
    let offline: Vec<KafkaUuid> = broker.log_dirs.iter().filter(failed).copied().collect();
    let mut change = BrokerChange::of(broker.id, broker.epoch);
    if !offline.is_empty() {
        elections::remove_offline_replicas(round, broker.id, &offline);
        change.log_dirs = Some(broker.log_dirs.iter().filter(|id| !offline.contains(id)).copied().collect());
    }
    let caught_up = heartbeat.metadata_offset >= broker.epoch;
    let cordoned = heartbeat.cordoned_dirs.as_ref().filter(|_| caught_up);
    change.cordoned_dirs = cordoned.filter(|dirs| **dirs != broker.cordoned_dirs).cloned();
    if change.log_dirs.is_some() || change.cordoned_dirs.is_some() {
        accept(round, change);
    }
}

fn accept(round: &mut Round, change: BrokerChange) {
    round.accept(vec![MetadataRecord::BrokerChange(change)]);
}
