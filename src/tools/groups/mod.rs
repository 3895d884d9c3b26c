//! Describes, resets and deletes groups of all four types, for `ottla groups`, `kafka-consumer-groups` and the console.
//!
//! Invariant: everything works with Kafka's Admin API alone. Ottla's diagnostics add times, trends and rebalance
//! history.

mod choice;
mod deliveries;
mod failure;
mod finding;
mod findings;
mod idle;
pub mod kafka_text;
mod lag_causes;
pub mod plan_file;
mod report;
mod reset;

pub use choice::{TopicSelector, partition_list};
pub use failure::GroupChangeError;
pub use finding::{GroupFinding, GroupHealth, RecordPosition, finding};
pub use findings::{rebalance_details, topic_list};
pub use idle::{IdleGroup, delete_group, delete_offsets};
pub use ottla_admin::group_pages::{is_rebalancing, type_name};
pub use report::{BacklogKeys, GroupReport, ReportedMember, ReportedPartition, log_ends, overviews_by_admin_api};
pub use reset::{GroupOffsetChange, PlannedReset, ResetPlan, ResetTarget, apply_reset, plan_reset};
