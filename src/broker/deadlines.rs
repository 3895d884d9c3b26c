//! The `TimeoutMs` of requests that change metadata or partitions.
//!
//! Invariant: a timeout only ends the waiting. The change continues and may still succeed, as in Kafka.

use std::future::Future;
use std::time::Duration;

use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;

/// The minimum timeout of a write, which leaves time for the leader's own disk.
const WRITE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// How long a client waits for a write to partitions. In Kafka the timeout applies only to the other replicas: the
/// leader responds before the write is on its disk, so a client may send a timeout of 0. Ottla writes to disk before it
/// responds.
pub fn write_timeout(timeout_ms: i32) -> Duration {
    millis(timeout_ms).max(WRITE_TIMEOUT_MIN)
}

/// Converts a request field in milliseconds to a duration. Negative values become zero.
pub fn millis(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0))
}

/// The outcome of a metadata change, or `RequestTimedOut` after `timeout_ms`. Waits until this broker has applied the
/// change, so that a client that sent its request here finds its new topic hosted.
pub async fn within<T>(
    env: &Env,
    metadata: &Metadata,
    partitions: &Partitions,
    timeout_ms: i32,
    change: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let acted_upon = async {
        let response = change.await;
        if response.is_ok() {
            reconciled(metadata, partitions).await;
        }
        response
    };
    let timed_out = Err(ErrorCode::RequestTimedOut.into());
    env.timeout(millis(timeout_ms), acted_upon).await.unwrap_or(timed_out)
}

/// Waits until the partitions of this broker have the roles that the current metadata gives them.
pub async fn reconciled(metadata: &Metadata, partitions: &Partitions) {
    let current = metadata.image().index.next_offset;
    partitions.reconciled_to(current).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_timeouts_are_zero() {
        assert_eq!(millis(-1), Duration::ZERO);
        assert_eq!(millis(1500), Duration::from_millis(1500));
    }

    #[test]
    fn a_write_has_time_for_the_disk() {
        assert_eq!(write_timeout(0), WRITE_TIMEOUT_MIN);
        assert_eq!(write_timeout(30_000), Duration::from_secs(30));
    }
}
