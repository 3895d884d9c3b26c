//! Queries brokers for diagnostics beyond Kafka's APIs ([`ottla_admin`]), and merges their responses.
//!
//! Invariant: an admin request is sent only to a broker whose ApiVersions response lists the private API, so never to
//! Kafka.

mod asking;
mod clients;
mod delays;
mod groups;
mod hot_keys;
mod jobs;
mod key_sample;
mod loads;
mod mirrors;
mod problems;
mod refusals;
mod status;
mod tier;
mod transactions;
mod verdict;

pub use clients::ConnectedClients;
pub use delays::{DelayOverview, delay_overview, share_problems, share_retries};
pub use groups::{GroupOverviews, group_rows, lag_history};
pub use hot_keys::{FrequentKey, HotKeys, range_keys};
pub use jobs::{StartedJob, all_jobs};
pub use loads::{PartitionLoads, PartitionSkew, TopicLoads, percent};
pub use mirrors::{ClusterMirrors, MirrorProgressStats};
pub use ottla_admin::loads::{PartitionLoad, TopicLoad};
pub use problems::{ClusterHealthLevel, ClusterProblem, NodeOverview, NodeServingState, ProblemSubject, disk_state};
pub use refusals::ClusterRefusals;
pub use tier::TierOverview;
pub use transactions::{OngoingTransaction, OpenTransactions, TransactionLiveness, abort_write, evaluate_transactions};
pub use verdict::{ClusterStatus, StatusSource};
