//! Warnings about changes that a broker accepts, but that delete records at once or leave a setting pointing at a topic
//! that cannot serve it. The CLI, the console and `ottla apply` show them before they make the change.
//!
//! Invariants: nothing is changed, and no failure is returned: what cannot be checked is reported as unknown, so a
//! missing permission never prevents a change. The changes of one call are judged together, as if all were applied.
//! Topics are looked up in batches, except for the partition sizes that a lower `retention.bytes` needs.

mod cluster_state;
mod deleted_records;
mod retention;
mod topic_references;
mod warning;

use std::time::Duration;

use futures_util::future::BoxFuture;

use cluster_state::ClusterState;
use ottla_client::{KafkaClient, RetryPolicy};

pub use retention::inherited_value;
pub use warning::{ChangeWarning, PlannedChange, WarningKind};

/// An offline partition delays a change by about this long, instead of by the client's minute of retries.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(2), ..RetryPolicy::DEFAULT };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The warnings about making all `changes`, the most serious first. Sends no request for changes that cannot have any.
pub fn change_warnings<'a>(client: &KafkaClient, changes: &'a [PlannedChange]) -> BoxFuture<'a, Vec<ChangeWarning>> {
    let client = client.with_retries(RETRIES).with_request_timeout(REQUEST_TIMEOUT);
    Box::pin(async move {
        let mut cluster = ClusterState::new(client, changes).await;
        let mut warnings = retention::warnings(&mut cluster).await;
        warnings.extend(topic_references::delay_warnings(&mut cluster).await);
        warnings.extend(topic_references::dead_letter_warnings(&mut cluster).await);
        warnings.sort_by_key(|warning| warning.kind);
        warnings
    })
}
