//! Asks the active controller for its plan: once, or until the work has come to an end.

use std::time::Duration;

use super::error::BalancingError;
use ottla_admin::balancing::{BalancingReport, BalancingRequest};
use ottla_client::{ClientError, Destination, KafkaClient, RetryPolicy, is_retriable};

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The controller plans afresh for each question, so the pause is this many times as long as the answer took.
const PAUSE_FACTOR: u32 = 5;
/// An answer that has waited for an election says nothing of the cost of a plan.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// An election takes less, and is not worth a word.
const QUIET_RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(5), ..RetryPolicy::DEFAULT };
/// A cluster that gives no answer for so long is not waited for.
const SILENCE_MAX: Duration = Duration::from_secs(600);

/// The work as it is, or as it would be with the requests of `inquiry`.
pub async fn report(client: &KafkaClient, request: &BalancingRequest) -> Result<BalancingReport, BalancingError> {
    Ok(client.ask(Destination::Any, request).await?)
}

/// Returns the first report for which `is_over` holds. `show` gets those before it, and the errors that are retried.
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
            Err(ClientError::TimedOut { last, .. }) if env.now() - answered > SILENCE_MAX => {
                return Err(ClientError::TimedOut { after: SILENCE_MAX, last }.into());
            }
            Err(error) if is_retriable(error.code()) => show(Err(&error)),
            Err(error) => return Err(error.into()),
        }
    }
}
