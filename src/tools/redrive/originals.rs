//! Reads the original records that a share group's dead-letter records refer to, from the topics in which they failed.
//!
//! A dead-letter record gives the topic, partition and offset, but no topic ID. If the topic was recreated, a different
//! record is at that position.
//!
//! Invariant: a dead-letter record that contains a copy is sent with that copy's key and value, whatever the topic
//! holds. Without a copy, only timestamps can help: a record that is newer than its dead-letter record is not the one
//! that failed.

use std::collections::BTreeSet;

use super::letters::{Letter, letters};
use super::origin::DeadLetterOrigin;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{ClientError, IsolationLevel, KafkaClient};

/// How far a producer's clock may be ahead of the clock of the broker that wrote a dead-letter record.
const CLOCK_SKEW_MS: i64 = 60_000;

/// The maximum number of nonexistent partitions that are cached.
const MISSING_PARTITIONS_MAX: usize = 10_000;

/// A cache of original records from the most recently read partition.
#[derive(Default)]
pub struct OriginalRecords {
    place: (String, PartitionIndex),
    /// All records from this offset to the last of `records` are cached.
    from: Offset,
    records: Vec<Letter>,
    /// True if the records come after an open transaction, so the outcome of any transactional ones is unknown.
    are_unstable: bool,
    /// Partitions known not to exist. Without this cache, each dead-letter record for them would cost a Metadata
    /// request.
    missing: BTreeSet<(String, PartitionIndex)>,
}

impl OriginalRecords {
    /// The record to redrive for a dead-letter record. The inner error says why there is none.
    pub async fn record_of(
        &mut self,
        client: &KafkaClient,
        letter: &Letter,
        origin: &DeadLetterOrigin,
    ) -> Result<Result<Letter, String>, String> {
        if !origin.lacks_headers {
            return Ok(Ok(letter.clone()));
        }
        let found = match (origin.partition, origin.offset) {
            (Some(partition), Some(offset)) => self.find(client, (origin.topic.clone(), partition), offset).await?,
            _ => None,
        };
        if letter.key.is_some() || letter.value.is_some() {
            // Only the original has the headers.
            let same = found.filter(|found| (&found.key, &found.value) == (&letter.key, &letter.value));
            return Ok(Ok(same.unwrap_or_else(|| letter.clone())));
        }
        let topic = &origin.topic;
        Ok(match found {
            None => Err(format!(
                "the original records are no longer in topic {topic}, and the dead-letter records do not contain \
                 copies of them"
            )),
            Some(found) if found.is_transactional && self.are_unstable => Err(format!(
                "the original records in topic {topic} are blocked by an open transaction, so they cannot be read for \
                 the redrive. Try again after the transaction completes"
            )),
            Some(found) if self.is_written_after(client, &found, letter).await? => Err(format!(
                "the records at the original offsets in topic {topic} are newer than the dead-letter records, so they \
                 may not be the records that failed. Check whether the topic was recreated or its producers use future \
                 timestamps"
            )),
            Some(found) => Ok(found),
        })
    }

    /// The record that a dead-letter record's headers refer to, if it can be read and has the same key and value.
    pub async fn find_original(
        &mut self,
        client: &KafkaClient,
        letter: &Letter,
        origin: &DeadLetterOrigin,
    ) -> Option<Letter> {
        let found = self.find(client, (origin.topic.clone(), origin.partition?), origin.offset?).await.ok()?;
        found.filter(|found| (&found.key, &found.value) == (&letter.key, &letter.value))
    }

    /// True if `record` was written after `letter`. A small difference is attributed to clock skew, if the partition
    /// existed earlier.
    async fn is_written_after(&self, client: &KafkaClient, record: &Letter, letter: &Letter) -> Result<bool, String> {
        match record.timestamp_ms.saturating_sub(letter.timestamp_ms) {
            ..=0 => Ok(false),
            1..=CLOCK_SKEW_MS => {
                let first = client.offset_at(&self.place.0, self.place.1, 0).await?;
                Ok(first.is_none_or(|(_, first_ms)| first_ms > letter.timestamp_ms))
            }
            _ => Ok(true),
        }
    }

    async fn find(
        &mut self,
        client: &KafkaClient,
        place: (String, PartitionIndex),
        offset: Offset,
    ) -> Result<Option<Letter>, String> {
        if self.missing.contains(&place) {
            return Ok(None);
        }
        let reaches = self.records.last().is_some_and(|last| (self.from..=last.offset).contains(&offset));
        if self.place != place || !reaches {
            self.read(client, place, offset).await?;
        }
        Ok(self.records.iter().find(|record| record.offset == offset).cloned())
    }

    async fn read(
        &mut self,
        client: &KafkaClient,
        place: (String, PartitionIndex),
        from: Offset,
    ) -> Result<(), String> {
        let topic = &*place.0;
        let partition = place.1;
        let mut fetched = match client.fetch(topic, partition, from, IsolationLevel::Committed).await {
            Err(ClientError::NoSuchPartition { .. }) => {
                if self.missing.len() < MISSING_PARTITIONS_MAX {
                    self.missing.insert(place.clone());
                }
                None
            }
            fetched => fetched?,
        };
        let are_unstable = fetched.as_ref().is_some_and(|fetched| fetched.unstable.contains(&from));
        if are_unstable {
            fetched = client.fetch(topic, partition, from, IsolationLevel::Everything).await?;
        }
        let found =
            ottla_client::client_blocking(client.env(), move || letters(fetched.unwrap_or_default(), from)).await;
        let records = found.map_err(|why| format!("{topic}-{partition}: {why}"))?.0;
        self.place = place;
        self.from = from;
        self.records = records;
        self.are_unstable = are_unstable;
        Ok(())
    }
}
