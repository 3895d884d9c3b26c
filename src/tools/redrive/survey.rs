//! Counts the contents of a dead-letter topic by source and error.
//!
//! Invariant: at most [`CAUSES_MAX`] causes are kept, and their texts are truncated.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::letters::{Letter, read_dead_letters};
use super::memory::RedrivenOffsets;
use super::origin::{DeadLetterOrigin, LetterCause};
use super::plan::RedrivePlan;
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;
use ottla_client::{ClientError, KafkaClient};

const CAUSES_MAX: usize = 500;

/// A summary of the dead-letter records that a run would scan.
#[derive(Default, Debug)]
pub struct DeadLetterSummary {
    pub causes: BTreeMap<LetterCause, CauseCount>,
    /// The number of records whose causes exceeded the limit on distinct causes.
    pub others: u64,
    /// The number of offsets that were skipped because an earlier run sent them.
    pub sent_before: u64,
    /// Offsets that were not reached in time.
    pub unread: u64,
    /// True if the client may not read the group's progress, so all records are counted.
    pub is_progress_hidden: bool,
}

/// The dead-letter records with one cause.
#[derive(Debug)]
pub struct CauseCount {
    pub letters: u64,
    pub last_ms: WallMillis,
    /// Their error message, if it is the same for all of them.
    pub error: Option<String>,
}

/// Counts the records of the plan's dead-letter topic, in the same order as a run, until `deadline`. The plan's filter
/// is not applied.
pub async fn survey(
    client: &KafkaClient,
    plan: &RedrivePlan,
    partitions: usize,
    deadline: Instant,
) -> Result<DeadLetterSummary, ClientError> {
    let topic = &*plan.topic;
    let mut survey = DeadLetterSummary::default();
    let unreadable = |why| ClientError::Unavailable { code: ErrorCode::InvalidRecord, why };
    for partition in (0..).take(partitions) {
        let (first, end) = client.ends(topic, partition).await?;
        let mut memory = RedrivenOffsets::default();
        if first < end && !plan.again && !survey.is_progress_hidden {
            match client.committed(&plan.memory, topic, partition).await {
                Ok(found) => memory = RedrivenOffsets::read(found.offset, &found.metadata).map_err(unreadable)?,
                Err(error) if error.code() == ErrorCode::GroupAuthorizationFailed => survey.is_progress_hidden = true,
                Err(error) => return Err(error),
            }
        }
        let mut at = memory.start().min(end).max(first);
        survey.sent_before += at.abs_diff(first);
        while at < end && client.env().now() < deadline {
            let (mut letters, next) = read_dead_letters(client, topic, partition, at..end).await?;
            if next == at {
                break;
            }
            let read = letters.len();
            letters.retain(|letter| !memory.has(letter.offset));
            survey.sent_before += (read - letters.len()) as u64;
            (survey, at) = (ottla_client::client_blocking(client.env(), move || survey.with(&letters)).await, next);
        }
        survey.unread += end.saturating_sub(at).max(0) as u64;
    }
    Ok(survey)
}

impl DeadLetterSummary {
    /// The total number of dead-letter records counted.
    pub fn letters(&self) -> u64 {
        self.causes.values().map(|count| count.letters).sum::<u64>() + self.others
    }

    fn with(mut self, letters: &[Letter]) -> DeadLetterSummary {
        for letter in letters {
            let origin = DeadLetterOrigin::read(&letter.headers);
            let cause = origin.cause();
            let error = origin.error_line();
            let last_ms = letter.timestamp_ms;
            if self.causes.len() >= CAUSES_MAX && !self.causes.contains_key(&cause) {
                self.others += 1;
                continue;
            }
            let first = || CauseCount { letters: 0, last_ms, error: Some(error.to_owned()) };
            let count = self.causes.entry(cause).or_insert_with(first);
            count.letters += 1;
            count.last_ms = count.last_ms.max(last_ms);
            count.error.take_if(|known| known != error);
        }
        self
    }
}
