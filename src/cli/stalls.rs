//! What `ottla produce` does while the cluster rejects its writes with retriable errors, such as for a full disk.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::streaming::warn;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::format_duration;
use ottla_client::diagnostics::ProblemSubject;
use ottla_client::{ClientError, KafkaClient, RetryPolicy, is_retriable, take_retriable_error};
use ottla_tools::records::StopRequest;

/// A retry policy that, after a signal, stops retrying errors that persist until an operator intervenes. It still waits
/// for a leader election, so that the command can report exactly what was written.
pub(super) const INTERRUPTIBLE: RetryPolicy = RetryPolicy {
    is_retriable: |code| {
        let is_lasting = matches!(code, ErrorCode::KafkaStorageError | ErrorCode::NotEnoughReplicas);
        is_retriable(code) && !(is_lasting && IS_INTERRUPTED.load(Ordering::Relaxed))
    },
    ..RetryPolicy::DEFAULT
};
/// How often to check for a stall. This exceeds the longest backoff, so that a stall causes an error in every interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(1500);

/// True once a signal has arrived. This is a static because a retry policy cannot hold state.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Runs `work`, and prints one warning for each stall of `client`.
pub(super) async fn watching_stalls<T>(client: &KafkaClient, stop: &StopRequest, work: impl Future<Output = T>) -> T {
    let watch = async {
        stop.unless_requested(report_stalls(client)).await;
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        outcome = work => outcome,
        never = Box::pin(watch) => match never {},
    }
}

async fn report_stalls(client: &KafkaClient) -> Infallible {
    let mut intervals = 0u64;
    loop {
        client.env().sleep(CHECK_INTERVAL).await;
        let error = take_retriable_error(client);
        intervals = if error.is_some() { intervals + 1 } else { 0 };
        if let Some(error) = error.filter(|_| intervals == 2) {
            let limit = format_duration(INTERRUPTIBLE.timeout.as_millis() as i64);
            let cause = cause_of(client, error).await;
            warn(&format!("waiting for the cluster to accept records: {cause}. Retrying for up to {limit}"));
        }
    }
}

async fn cause_of(client: &KafkaClient, error: ClientError) -> String {
    if error.code() != ErrorCode::KafkaStorageError {
        return error.to_string();
    }
    let problems = client.cluster_status(false).await.map(|status| status.problems).unwrap_or_default();
    match problems.iter().find(|problem| problem.subject == ProblemSubject::Disks) {
        Some(problem) => format!("{error}. {} ({})", problem.sentence, problem.details.join(", ")),
        None => format!("{error}. The broker's disk is full or offline"),
    }
}
