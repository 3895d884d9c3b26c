//! Waits for a change to propagate from the controller to a broker.

use std::time::Duration;

use ottla_client::{ClientError, KafkaClient, RetryPolicy};

/// How long a change may take to reach the broker that is queried next.
const PROPAGATION: RetryPolicy = RetryPolicy {
    backoff_min: Duration::from_millis(10),
    backoff_max: Duration::from_millis(200),
    timeout: Duration::from_secs(5),
    ..RetryPolicy::DEFAULT
};

/// Waits until a change made by the controller is visible on a broker. Returns false on timeout.
pub(crate) async fn await_propagation<F>(client: &KafkaClient, look: impl Fn() -> F) -> bool
where
    F: Future<Output = Result<bool, ClientError>>,
{
    let mut backoff = PROPAGATION.begin(client.env());
    // The change itself may have revoked the permission to check it.
    while !look().await.unwrap_or(true) {
        if !backoff.wait().await {
            return false;
        }
    }
    true
}
