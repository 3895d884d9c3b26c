//! Queries the active controller's balancing plan, either once or repeatedly until the work ends.

use std::time::Duration;

use super::error::BalancingError;
use ottla_admin::balancing::{BalancingReport, BalancingRequest};
use ottla_client::{ClientError, Destination, KafkaClient, RetryPolicy, is_retriable};

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The controller recomputes the plan for each request, so the pause between polls is this multiple of the response
/// time.
const PAUSE_FACTOR: u32 = 5;
/// Caps the pause, because a response delayed by an election does not reflect the cost of planning.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Retries silently for longer than an election takes, since an election is not worth reporting.
const QUIET_RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(5), ..RetryPolicy::DEFAULT };
/// Polling gives up if the cluster does not respond for this long.
const UNRESPONSIVE_MAX: Duration = Duration::from_secs(600);

/// Reports the current plan, or the plan that would result from the requests in `request`.
pub async fn report(client: &KafkaClient, request: &BalancingRequest) -> Result<BalancingReport, BalancingError> {
    Ok(client.ask(Destination::Any, request).await?)
}

/// Polls until `is_over` holds for a report, and returns that report. `show` receives the earlier reports and the
/// errors that are retried.
pub async fn follow(
    client: &KafkaClient,
    is_over: impl Fn(&BalancingReport) -> bool,
    mut show: impl FnMut(Result<&BalancingReport, &ClientError>),
) -> Result<BalancingReport, BalancingError> {
    let env = client.env();
    let client = client.with_retries(QUIET_RETRIES);
    let mut answered = env.now();
    loop {
        let requested = env.now();
        match client.ask(Destination::Any, &BalancingRequest::default()).await {
            Ok(report) if is_over(&report) => return Ok(report),
            Ok(report) => {
                answered = env.now();
                show(Ok(&report));
                env.sleep(((answered - requested) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            }
            Err(ClientError::TimedOut { last, .. }) if env.now() - answered > UNRESPONSIVE_MAX => {
                return Err(ClientError::TimedOut { after: UNRESPONSIVE_MAX, last }.into());
            }
            Err(error) if is_retriable(error.code()) => show(Err(&error)),
            Err(error) => return Err(error.into()),
        }
    }
}
