//! What the active controller moves, what it plans to move, and why it cannot. Pure.
//!
//! Any broker passes the question on to the active controller. It needs Describe on the cluster, and names only topics
//! that the client may describe. Work is started and stopped by changing the cluster's settings, whose keys are here.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::PartitionIndex;

/// The list of the brokers that give up their replicas. The controller takes out a broker that is unregistered.
pub const DRAIN_BROKERS: &str = "ottla.drain.brokers";
/// Balancing is continuous.
pub const BALANCE_ENABLE: &str = "ottla.balance.enable";
/// The cluster is balanced once. The controller deletes this key and the next when nothing is left to move.
pub const BALANCE_ONCE: &str = "ottla.balance.once";
/// That run gives every partition at least this many replicas.
pub const BALANCE_ONCE_FACTOR: &str = "ottla.balance.once.replication.factor";
/// Bytes per second that a broker sends, and that it receives, for moves.
pub const BALANCE_THROTTLE: &str = "ottla.balance.throttle.bytes.per.second";

/// Most planned moves that an answer names.
pub const MOVES_NAMED_MAX: usize = 100_000;

/// Asks for the work as it is, or as it would be with further orders.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancingRequest {
    /// As if these brokers were draining too.
    pub drain: Vec<i32>,
    /// As if a run had been started.
    pub balance: bool,
    /// The least replication factor of that run; 0 leaves all as they are.
    pub replication_factor: usize,
    /// How many of the planned moves to name.
    pub moves_named: usize,
}

impl AdminRequest for BalancingRequest {
    const NAME: &'static str = "balancing";
    type Answer = BalancingReport;
}

/// The answer of the active controller.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancingReport {
    /// These two say what is in force, whatever the question supposes.
    pub is_continuous: bool,
    pub is_running_once: bool,
    pub throttle_bytes_per_second: u64,
    /// Why no move starts for now, as a sentence without a full stop. It ends by itself.
    pub resting: Option<String>,
    /// The reason in `resting` is that the feature gate does not allow balancing yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_gated: bool,
    /// By id: those that are registered, and those that have replicas.
    pub brokers: Vec<BrokerBalance>,
    /// The controller's own reassignments.
    pub under_way: Vec<PartitionMove>,
    /// The first of the planned moves, in the order in which they start.
    pub planned: Vec<PartitionMove>,
    /// Partitions that are being moved or will be, also those that only get another preferred leader. At 0, all that
    /// can be done is done.
    pub partitions_left: usize,
    /// The replicas that have to be copied for them, and their estimated bytes that are not copied yet.
    pub replicas_left: usize,
    pub bytes_left: u64,
    /// What the plan cannot do.
    pub obstacles: Vec<Obstacle>,
    /// Topics that a user has reassigned while balancing was on. They are left alone until the next run is started.
    pub pinned_topics: Vec<String>,
}

/// One broker now, and at the end of the plan.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerBalance {
    pub id: i32,
    pub rack: Option<String>,
    pub is_registered: bool,
    /// It is neither fenced nor shutting down.
    pub is_active: bool,
    /// It is in [`DRAIN_BROKERS`], whatever the question supposes.
    pub is_draining: bool,
    /// It has been down for `ottla.balance.broker.gone.ms`.
    pub is_gone: bool,
    pub is_cordoned: bool,
    /// Also those that are being added or removed.
    pub replicas: usize,
    pub leaders: usize,
    pub planned_replicas: usize,
    pub planned_leaders: usize,
    /// The bytes of its replicas, and their share of these and the free space together. `None` before it has reported.
    pub log_bytes: Option<u64>,
    pub disk_percent: Option<u8>,
}

/// The replicas of a partition before and after; the first is the preferred leader.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionMove {
    pub topic: String,
    pub partition: PartitionIndex,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// Estimates: of one replica, and of what the new replica has so far.
    pub bytes: u64,
    pub copied_bytes: u64,
}

/// One reason for which partitions stay as they are.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Obstacle {
    /// `brokers`, `racks`, `room`, `offline` or `reassigning`.
    pub kind: String,
    /// The broker that keeps the replicas; `None` for replicas that cannot be added.
    pub broker: Option<i32>,
    pub partitions: usize,
    /// The first of them.
    pub example: Option<(String, PartitionIndex)>,
    /// What stands in the way and what helps, in sentences that name no topic.
    pub text: String,
    /// It ends without the user's doing.
    pub is_passing: bool,
}
