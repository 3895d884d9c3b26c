//! The one retry policy: which errors are retried, after which backoff, and for how long.
//!
//! Invariants: no attempt begins after the timeout of the policy; one that has begun keeps its request timeout. Jitter
//! only shortens a backoff.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::ClientError;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;

/// When a failed request is sent again.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// Says which codes are retried. A request without a response has the code `NetworkException`.
    pub is_retriable: fn(ErrorCode) -> bool,
    /// The wait before the second attempt. It doubles with each attempt, up to `backoff_max`.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    pub attempts_max: u64,
    /// Measured from the start of the first attempt.
    pub timeout: Duration,
}

/// The backoff between the attempts of one call.
pub struct Backoff<'a> {
    env: &'a Env,
    policy: RetryPolicy,
    began: Instant,
    next: Duration,
    attempts: u64,
}

impl RetryPolicy {
    /// The defaults of Kafka's admin client: `retry.backoff.ms`, `retry.backoff.max.ms`, `default.api.timeout.ms`.
    pub const DEFAULT: RetryPolicy = RetryPolicy {
        is_retriable,
        backoff_min: Duration::from_millis(100),
        backoff_max: Duration::from_secs(1),
        attempts_max: u64::MAX,
        timeout: Duration::from_secs(60),
    };

    /// One attempt, whatever its outcome.
    pub const NEVER: RetryPolicy = RetryPolicy { is_retriable: |_| false, attempts_max: 1, ..RetryPolicy::DEFAULT };

    /// Runs `attempt` until it succeeds, fails with an error that is not retriable, or may not be repeated any more.
    pub async fn run<T, F>(self, env: &Env, mut attempt: impl FnMut() -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut backoff = self.begin(env);
        loop {
            let error = match attempt().await {
                Err(error) if self.retries(&error) => error,
                outcome => return outcome,
            };
            if !backoff.wait().await {
                return Err(backoff.given_up(error));
            }
        }
    }

    /// Starts the backoff for a new call. This is for a caller with its own retry loop, which repeats only part of its
    /// request.
    pub fn begin(self, env: &Env) -> Backoff<'_> {
        Backoff { env, policy: self, began: env.now(), next: self.backoff_min.min(self.backoff_max), attempts: 1 }
    }

    pub(crate) fn retries(&self, error: &ClientError) -> bool {
        let is_final = matches!(error, ClientError::NoSuchPartition { .. } | ClientError::TimedOut { .. });
        !is_final && (self.is_retriable)(error.code())
    }
}

impl Backoff<'_> {
    /// Waits before the next attempt. Returns false at once if the policy allows none.
    pub async fn wait(&mut self) -> bool {
        let RetryPolicy { backoff_max, attempts_max, timeout, .. } = self.policy;
        if self.attempts >= attempts_max || (self.env.now() - self.began).saturating_add(self.next) > timeout {
            return false;
        }
        // Jitter of up to a fifth, so that clients that failed together do not retry together.
        let jitter_ms = self.env.random_below(u64::try_from(self.next.as_millis() / 5).unwrap_or(0));
        self.env.sleep(self.next - Duration::from_millis(jitter_ms)).await;
        self.next = self.next.saturating_mul(2).min(backoff_max);
        self.attempts += 1;
        true
    }

    /// The error to return when the `last` attempt may not be retried.
    pub(crate) fn given_up(&self, last: ClientError) -> ClientError {
        match self.attempts < self.policy.attempts_max {
            true => ClientError::TimedOut { after: self.policy.timeout, last: Box::new(last) },
            false => last,
        }
    }
}

/// True if the same request may succeed a little later, or at another broker.
pub fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotController
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
    )
}
