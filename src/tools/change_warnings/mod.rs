//! Warnings about changes that a broker accepts, but that immediately delete records or leave a setting pointing at an
//! unusable topic. The CLI, the console and `ottla apply` show them before making the change.
//!
//! Invariants: nothing is changed, and no error is returned. Anything that cannot be checked is reported as unknown, so
//! a missing permission never prevents a change. The changes of one call are evaluated together, as if all were
//! applied. Topics are looked up in batches, except for the partition sizes that a lower `retention.bytes` needs.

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

/// An offline partition delays a change by about this long, instead of by the client's default minute of retries.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(2), ..RetryPolicy::DEFAULT };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The warnings for applying all `changes`, the most serious first. Sends no request for changes that cannot cause a
/// warning.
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
