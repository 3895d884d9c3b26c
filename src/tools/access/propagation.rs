//! The wait between a change at the controller and the moment when a broker shows it.

use std::time::Duration;

use ottla_client::{ClientError, KafkaClient, RetryPolicy};

/// How long a change may take to reach the broker that is asked next.
const PROPAGATION: RetryPolicy = RetryPolicy {
    backoff_min: Duration::from_millis(10),
    backoff_max: Duration::from_millis(200),
    timeout: Duration::from_secs(5),
    ..RetryPolicy::DEFAULT
};

/// Waits until a broker shows a change that the controller has made. False if none has in time.
pub(crate) async fn becomes_visible<F>(client: &KafkaClient, look: impl Fn() -> F) -> bool
where
    F: Future<Output = Result<bool, ClientError>>,
{
    let mut backoff = PROPAGATION.begin(client.env());
    // The change may have taken away the right to look.
    while !look().await.unwrap_or(true) {
        if !backoff.wait().await {
            return false;
        }
    }
    true
}
