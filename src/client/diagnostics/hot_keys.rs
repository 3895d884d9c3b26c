//! Finds the most frequent keys of a topic by sampling its recent records.
//!
//! The sample is fetched like a consumer without a group would fetch it. It therefore adds no cost for producers,
//! requires Read on the topic, counts against quotas, and also works with Kafka.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::key_sample::{CountedKey, KeyCounts, SampledRange, sample_ranges};
use super::loads::{PartitionSkew, SKEW_RECORDS_MIN, percent};
use crate::client::{KafkaClient, client_blocking};
use crate::error::{ClientError, Refusal};
use crate::fetcher::{EARLIEST, FETCH_VERSIONS, FetchedBatches, IsolationLevel, LATEST, fetch_request};
use crate::leaders::PartitionName;
use crate::retry::RetryPolicy;
use crate::routes::Destination;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{counted, format_duration, printable};

/// The sample covers the first of these time windows that has enough records, or else all stored records.
const WINDOWS_MS: [i64; 2] = [5 * 60_000, 60 * 60_000];
const KEYS_SHOWN: usize = 20;
/// A key is hot if it has at least this share of the records, and also three times the mean of the other keys.
const HOT_FRACTION: f64 = 0.1;
const SAMPLE_RANGE_BYTES: i32 = 128 << 10;
const CONCURRENT_FETCHES: usize = 4;
/// The timeout for each request, and for all fetches together.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of sampling a topic's keys.
#[derive(Clone, Default, Debug, Serialize)]
pub struct HotKeys {
    /// The sampled time window, ending now. `None` means all stored records.
    pub window_ms: Option<i64>,
    /// The number of offsets in that window, by partition.
    pub offsets: BTreeMap<PartitionIndex, u64>,
    pub skew: Option<PartitionSkew>,
    /// The number of records that were read, and of distinct keys among them.
    pub sampled: u64,
    pub distinct_keys: usize,
    /// The share of records without a key, from 0 to 1.
    pub keyless_share: f64,
    /// The most frequent first.
    pub keys: Vec<FrequentKey>,
    /// Why a part of the topic is missing from the sample.
    pub incomplete: Option<String>,
}

/// One key of a sample.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct FrequentKey {
    /// As text, or as `0x` and hexadecimal digits. A key of more than 128 bytes is truncated and ends in `…`.
    pub key: String,
    /// The key's estimated share of all records, from 0 to 1.
    pub share: f64,
    /// The number of sampled records with this key.
    pub seen: u64,
    pub partitions: Vec<PartitionIndex>,
    pub is_hot: bool,
}

/// Samples a range of one partition with at most four fetches, which is cheap enough for a page that refreshes itself.
pub async fn range_keys(
    client: &KafkaClient,
    topic: &str,
    partition: PartitionIndex,
    offsets: Range<Offset>,
) -> Result<HotKeys, ClientError> {
    let all = sample_ranges(&BTreeMap::from([(partition, offsets)]));
    let step = all.len().div_ceil(CONCURRENT_FETCHES).max(1);
    client.for_sampling().count_keys(topic, all.into_iter().step_by(step).collect(), HotKeys::default()).await
}

impl KafkaClient {
    /// Samples the recent records of a topic: at most 64 fetches and 64,000 records.
    pub async fn hot_keys(&self, topic: &str) -> Result<HotKeys, ClientError> {
        let client = self.for_sampling();
        let mut found = HotKeys::default();
        let recent = client.recent_offsets(topic, &mut found).await?;
        found.offsets = recent.iter().map(|(partition, range)| (*partition, range.end.abs_diff(range.start))).collect();
        found.skew = PartitionSkew::of(found.offsets.iter().map(|(partition, count)| (*partition, *count as f64)));
        client.count_keys(topic, sample_ranges(&recent), found).await
    }

    fn for_sampling(&self) -> KafkaClient {
        let client = self.with_retries(RetryPolicy { attempts_max: 2, timeout: RESPONSE_TIMEOUT, ..self.retries });
        client.with_request_timeout(RESPONSE_TIMEOUT)
    }

    /// Reads the sampled ranges, and adds their keys to `found`.
    async fn count_keys(
        &self,
        topic: &str,
        sample_ranges: Vec<SampledRange>,
        mut found: HotKeys,
    ) -> Result<HotKeys, ClientError> {
        let fetches: Vec<_> = sample_ranges.into_iter().map(|one| self.fetch_sample_range(topic, one)).collect();
        let planned = fetches.len();
        let deadline = self.env().now() + RESPONSE_TIMEOUT;
        let mut fetches = stream::iter(fetches).buffered(CONCURRENT_FETCHES);
        let mut counts = KeyCounts::default();
        let mut read = 0;
        let time_left = || deadline.saturating_duration_since(self.env().now());
        while let Some(Some((stretch, fetched))) = self.env().timeout(time_left(), fetches.next()).await {
            let batches = match fetched {
                Err(error) if error.code() == ErrorCode::TopicAuthorizationFailed => return Err(error),
                fetched => fetched.unwrap_or_default(),
            };
            let is_read;
            (is_read, counts) = client_blocking(self.env(), move || (counts.add(&stretch, batches), counts)).await;
            read += usize::from(is_read);
        }
        if read < planned {
            let why = format!("{} of {} timed out", planned - read, counted(planned, "read"));
            found.incomplete.get_or_insert(why);
        }
        Ok(found.with_keys(counts))
    }

    /// Returns the offsets to sample. Records their time window in `found`, along with what is missing.
    async fn recent_offsets(
        &self,
        topic: &str,
        found: &mut HotKeys,
    ) -> Result<BTreeMap<PartitionIndex, Range<Offset>>, ClientError> {
        let unknown = || ClientError::Unavailable {
            code: ErrorCode::UnknownTopicOrPartition,
            why: format!("topic {} does not exist", printable(topic)),
        };
        let partitions = self.topic(topic).await?.ok_or_else(unknown)?.partitions;
        let all: Vec<_> = partitions.iter().map(|partition| partition.partition_index).collect();
        let ends = self.offsets_of_topic(topic, &all, LATEST).await?;
        let answering = Vec::from_iter(ends.keys().copied());
        let mut recent = BTreeMap::new();
        for window_ms in WINDOWS_MS.map(Some).into_iter().chain([None]) {
            let since = window_ms.map_or(EARLIEST, |window_ms| (self.env().wall_ms() - window_ms).max(0));
            let starts = self.offsets_of_topic(topic, &answering, since).await?;
            let range = |start: Offset, end: Offset| if start < 0 { end..end } else { start.min(end)..end };
            recent = starts.into_iter().map(|(index, start)| (index, range(start, ends[&index]))).collect();
            found.window_ms = window_ms;
            if recent.values().map(|range| (range.end - range.start) as f64).sum::<f64>() >= SKEW_RECORDS_MIN {
                break;
            }
        }
        if recent.len() < all.len() {
            found.incomplete = Some(format!("{} did not respond", counted(all.len() - recent.len(), "partition")));
        }
        Ok(recent)
    }

    /// Returns the offsets of the partitions that respond. Fails only if none does.
    async fn offsets_of_topic(
        &self,
        topic: &str,
        partitions: &[PartitionIndex],
        time: i64,
    ) -> Result<BTreeMap<PartitionIndex, Offset>, ClientError> {
        let times = partitions.iter().map(|partition| (PartitionName::new(topic, *partition), time)).collect();
        let mut offsets = BTreeMap::new();
        let mut failure = None;
        for (name, offset) in self.offsets_at(&times, IsolationLevel::Everything).await {
            match offset {
                Ok(offset) => drop(offsets.insert(name.partition, offset)),
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| offsets.is_empty()).map_or(Ok(offsets), Err)
    }

    async fn fetch_sample_range(
        &self,
        topic: &str,
        stretch: SampledRange,
    ) -> (SampledRange, Result<Bytes, ClientError>) {
        let names = [PartitionName::new(topic, stretch.partition)];
        let from = stretch.offsets.start;
        let request =
            fetch_request(&names, |_| (from, SAMPLE_RANGE_BYTES), IsolationLevel::Everything, SAMPLE_RANGE_BYTES);
        let fetched = self.call(Destination::Leader(topic, stretch.partition), FETCH_VERSIONS, &request, |response| {
            Refusal::check(response.error_code, topic)?;
            let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
            Ok(FetchedBatches::of(found.ok_or_else(|| Refusal::missing(topic))?, topic)?.unwrap_or_default().records)
        });
        let fetched = fetched.await;
        (stretch, fetched)
    }
}

impl HotKeys {
    /// The most frequent key, if it is hot.
    pub fn hottest(&self) -> Option<&FrequentKey> {
        self.keys.first().filter(|key| key.is_hot)
    }

    /// Describes what the sample covers, as a sentence without a final period.
    pub fn basis(&self) -> String {
        let sampled = counted(self.sampled, "record");
        let offsets = counted(self.offsets.values().sum::<u64>(), "offset");
        let time =
            self.window_ms.map_or("in the topic".into(), |ms| format!("written in the last {}", format_duration(ms)));
        let gap = self.incomplete.as_ref().map(|why| format!(". The sample is incomplete: {why}")).unwrap_or_default();
        format!("Based on a sample of {sampled} from the {offsets} {time}{gap}")
    }

    fn with_keys(self, KeyCounts(mut counts): KeyCounts) -> HotKeys {
        let sampled = counts.values().map(|tally| tally.seen).sum();
        let all = counts.values().map(|tally| tally.estimated).sum::<f64>().max(f64::MIN_POSITIVE);
        let keyless_share = counts.remove(&None).map_or(0.0, |tally| tally.estimated / all);
        let mut keys: Vec<_> = counts.into_iter().filter_map(|(key, tally)| Some((key?, tally))).collect();
        keys.sort_by(|(_, a), (_, b)| b.estimated.total_cmp(&a.estimated));
        let distinct_keys = keys.len();
        let keys = keys.into_iter().take(KEYS_SHOWN).map(|(key, tally)| {
            let share = tally.estimated / all;
            let others = (1.0 - keyless_share - share) / (distinct_keys.max(2) - 1) as f64;
            let is_hot = share >= HOT_FRACTION && share >= 3.0 * others && tally.seen >= 10;
            let partitions = tally.partitions.into_iter().collect();
            FrequentKey { key: key_text(&key), share, seen: tally.seen, partitions, is_hot }
        });
        HotKeys { sampled, distinct_keys, keyless_share, keys: keys.collect(), ..self }
    }
}

/// The finding, as a sentence without a final period.
impl fmt::Display for HotKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(FrequentKey { key, share, partitions, .. }) = self.hottest() {
            write!(
                f,
                "The key \"{}\" is hot: it accounts for about {} of the records",
                printable(key),
                percent(*share)
            )?;
            return match partitions[..] {
                [only] if self.offsets.len() > 1 => write!(f, ", all in partition {only}"),
                _ => Ok(()),
            };
        }
        match self.skew.filter(|skew| skew.is_skewed) {
            _ if self.offsets.values().all(|count| *count == 0) => f.write_str("The topic has no records"),
            _ if self.sampled == 0 => f.write_str("The sample has no records"),
            // The hot key may be in a part that was not read.
            _ if self.incomplete.is_some() => {
                f.write_str("No hot key found, but part of the topic could not be sampled")
            }
            Some(skew) => write!(f, "{skew}, but no hot key was found"),
            None if self.keys.is_empty() => f.write_str("The records have no keys"),
            None => f.write_str("No hot key found"),
        }
    }
}

fn key_text(key: &CountedKey) -> String {
    let bytes = &key.beginning;
    let is_cut = key.beginning.len() < key.length;
    let readable = match std::str::from_utf8(bytes) {
        // Truncation may have split a character.
        Err(error) if is_cut && error.error_len().is_none() => std::str::from_utf8(&bytes[..error.valid_up_to()]).ok(),
        text => text.ok(),
    };
    let hexadecimal = || bytes.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}"));
    let text = readable.filter(|text| !text.contains('\0')).map_or_else(hexadecimal, str::to_owned);
    if is_cut { text + "…" } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::BatchBuilder;

    /// The sample of one partition out of two, which has each key so many times.
    fn sample(keys: &[(Option<&[u8]>, u64)]) -> HotKeys {
        let mut builder = BatchBuilder::new(0);
        keys.iter().for_each(|(key, count)| (0..*count).for_each(|_| builder.push(0, *key, None, &[])));
        let mut counts = KeyCounts::default();
        let all = keys.iter().map(|(_, count)| count).sum::<u64>();
        counts.add(&SampledRange { partition: 1, offsets: 0..all as i64, weight: all as f64 }, builder.build());
        HotKeys { offsets: BTreeMap::from([(0, 0), (1, all)]), ..HotKeys::default() }.with_keys(counts)
    }

    #[test]
    fn a_key_is_hot_if_it_stands_out() {
        let hot = sample(&[(Some(b"a"), 10), (Some(b"big\n"), 70), (Some(b"\xff\x01"), 15), (None, 5)]);
        assert_eq!(
            hot.to_string(),
            "The key \"big\\n\" is hot: it accounts for about 70 % of the records, all in partition 1"
        );
        assert_eq!((hot.keys[1].key.as_str(), hot.keys[1].is_hot, hot.keyless_share), ("0xff01", false, 0.05));
        assert_eq!(hot.basis(), "Based on a sample of 100 records from the 100 offsets in the topic");
        assert_eq!(sample(&[(Some(b"a"), 40), (Some(b"b"), 30), (Some(b"c"), 30)]).to_string(), "No hot key found");
        assert_eq!(sample(&[(Some(b"a"), 1)]).to_string(), "No hot key found");
        assert_eq!(sample(&[(None, 9)]).to_string(), "The records have no keys");
        let partial = HotKeys { incomplete: Some("too slow".into()), ..sample(&[(Some(b"a"), 1)]) };
        assert_eq!(partial.to_string(), "No hot key found, but part of the topic could not be sampled");
    }
}
