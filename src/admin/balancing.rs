//! Balancing status: the replicas that the active controller is moving, plans to move, or cannot move. Pure.
//!
//! Any broker forwards the request to the active controller. It requires Describe on the cluster, and the response
//! lists only topics that the client may describe. Balancing is started and stopped by changing the cluster settings
//! whose keys are defined here.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::PartitionIndex;

/// The list of brokers to drain of their replicas. The controller removes a broker from it when that broker is
/// unregistered.
pub const DRAIN_BROKERS: &str = "ottla.drain.brokers";
/// Enables continuous balancing.
pub const BALANCE_ENABLE: &str = "ottla.balance.enable";
/// Starts a one-time balancing run. The controller deletes this key and `BALANCE_ONCE_FACTOR` when nothing is left to
/// move.
pub const BALANCE_ONCE: &str = "ottla.balance.once";
/// The minimum replication factor that the one-time run gives every partition.
pub const BALANCE_ONCE_FACTOR: &str = "ottla.balance.once.replication.factor";
/// Bytes per second that a broker sends, and that it receives, for moves.
pub const BALANCE_THROTTLE: &str = "ottla.balance.throttle.bytes.per.second";

/// The maximum number of planned moves listed in a response.
pub const MOVES_LISTED_MAX: usize = 100_000;

/// Requests the current balancing plan, or previews the plan that additional operations would produce.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancingRequest {
    /// Previews the plan as if these brokers were also draining.
    pub drain: Vec<i32>,
    /// Previews the plan as if a balancing run had been started.
    pub balance: bool,
    /// The minimum replication factor of the previewed run; 0 leaves replication factors unchanged.
    pub replication_factor: usize,
    /// How many of the planned moves to list.
    pub moves_named: usize,
}

impl AdminRequest for BalancingRequest {
    const NAME: &'static str = "balancing";
    type Answer = BalancingReport;
}

/// The active controller's response.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancingReport {
    /// This field and `is_running_once` report the effective settings, regardless of what the request previews.
    pub is_continuous: bool,
    pub is_running_once: bool,
    pub throttle_bytes_per_second: u64,
    /// Why new moves are currently paused, as a sentence without a full stop. The pause ends without intervention.
    pub resting: Option<String>,
    /// The reason in `resting` is that the feature gate does not allow balancing yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_gated: bool,
    /// The brokers that are registered or have replicas, ordered by ID.
    pub brokers: Vec<BrokerBalance>,
    /// The reassignments in progress that the controller itself started.
    pub under_way: Vec<PartitionMove>,
    /// The first of the planned moves, in the order in which they start.
    pub planned: Vec<PartitionMove>,
    /// The number of partitions that are being moved or will be, including those that only get a new preferred leader.
    /// 0 means that all possible work is complete.
    pub partitions_left: usize,
    /// The number of replicas that must be copied for the remaining partitions. `bytes_left` estimates their uncopied
    /// bytes.
    pub replicas_left: usize,
    pub bytes_left: u64,
    /// What the plan cannot do.
    pub obstacles: Vec<ReassignmentBlocker>,
    /// Topics that a user reassigned while balancing was enabled. They are not moved until the next run is started.
    pub pinned_topics: Vec<String>,
}

/// A broker's current state and its state at the end of the plan.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerBalance {
    pub id: i32,
    pub rack: Option<String>,
    pub is_registered: bool,
    /// The broker is neither fenced nor shutting down.
    pub is_active: bool,
    /// The broker is listed in [`DRAIN_BROKERS`], regardless of what the request previews.
    pub is_draining: bool,
    /// The broker has been down for `ottla.balance.broker.gone.ms`.
    pub is_gone: bool,
    pub is_cordoned: bool,
    /// Includes replicas that are being added or removed.
    pub replicas: usize,
    pub leaders: usize,
    pub planned_replicas: usize,
    pub planned_leaders: usize,
    /// The size of the broker's replicas. `disk_percent` is that size as a percentage of itself plus the free space.
    /// `None` until the broker has reported.
    pub log_bytes: Option<u64>,
    pub disk_percent: Option<u8>,
}

/// A partition's replicas before and after a move. The first replica is the preferred leader.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionMove {
    pub topic: String,
    pub partition: PartitionIndex,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The estimated size of one replica. `copied_bytes` estimates how much the new replica has so far.
    pub bytes: u64,
    pub copied_bytes: u64,
}

/// A reason why some partitions cannot be moved.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ReassignmentBlocker {
    /// `brokers`, `racks`, `room`, `offline` or `reassigning`.
    pub kind: String,
    /// The broker that keeps the replicas; `None` for replicas that cannot be added.
    pub broker: Option<i32>,
    pub partitions: usize,
    /// The first affected partition.
    pub example: Option<(String, PartitionIndex)>,
    /// The cause and the remedy, in sentences that name no topic.
    pub text: String,
    /// The obstacle is temporary and clears without user action.
    pub is_passing: bool,
}
