//! Checks the source cluster's logs: read permission, message formats, size and read throughput.
//!
//! Invariant: reads one batch of each partition, plus at most about [`SAMPLE_BYTES`] to measure the throughput.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;

use super::report::{CopyRate, MigrationCheckReport};
use super::rules::{OLD_FORMATS, UNREADABLE};
use crate::migrate::inventory::TopicInventory;
use ottla_base::ids::Offset;
use ottla_client::{ClientError, FetchedBatches, IsolationLevel, KafkaClient, PartitionName};
use ottla_records::{MAGIC, batches, layout, old_formats};

const CONCURRENT_PROBES: usize = 32;
/// Limits on the size and duration of the throughput sample, which reads the longest partitions from the start.
const SAMPLE_BYTES: u64 = 256 << 20;
const SAMPLE_TIME: Duration = Duration::from_secs(3);
const SAMPLE_PARTITIONS: usize = 16;
const SAMPLE_FETCH_BYTES: i32 = 16 << 20;

/// The offset ranges of the readable partitions.
pub(super) type ReadableLogs = BTreeMap<PartitionName, Range<Offset>>;

/// Reads the first batch of every partition.
pub(super) async fn probe(
    client: &KafkaClient,
    inventory: &TopicInventory,
    report: &mut MigrationCheckReport,
) -> ReadableLogs {
    let mut answered = Vec::new();
    let mut readable = ReadableLogs::new();
    for (name, extent) in inventory.extents(client).await {
        report.partitions += 1;
        match extent {
            Ok(extent) => answered.push((name, extent)),
            Err(why) => report.find_at(UNREADABLE, name.to_string(), why),
        }
    }
    for logs in answered.chunks(CONCURRENT_PROBES) {
        let magics = join_all(logs.iter().map(|(name, extent)| magic_at(client, name, extent.start))).await;
        for ((name, extent), magic) in logs.iter().zip(magics) {
            report.offsets = report.offsets.saturating_add(extent.end.abs_diff(extent.start));
            match magic {
                Err(error) => drop(report.lacks("Read on topics", error.code()).insert(name.topic.clone())),
                Ok(magic) => {
                    if let Some(old) = magic.filter(|magic| *magic < MAGIC) {
                        report.find_at(OLD_FORMATS, format!("v{old}"), name);
                    }
                    readable.insert(name.clone(), extent.clone());
                }
            }
        }
    }
    readable
}

/// Records the size of the topics and the time to copy them, at `rate` or else at a measured rate.
pub(super) async fn estimate(
    client: &KafkaClient,
    inventory: &TopicInventory,
    logs: &ReadableLogs,
    rate: Option<u64>,
    report: &mut MigrationCheckReport,
) {
    let Some(sizes) = report.ok_or_report(
        "the size of the source's data, and whether ACLs hide any source topics",
        inventory.sizes.as_ref().map_err(Clone::clone),
    ) else {
        return;
    };
    let mut once = 0_u64;
    let mut all = 0_u64;
    for topic in &inventory.topics {
        for partition in &topic.partitions {
            let name = PartitionName::new(&topic.name, partition.index);
            let replicas = || partition.replicas.iter().filter_map(|id| sizes.get(id)?.get(&name).copied());
            once = once.saturating_add(replicas().max().unwrap_or(0));
            all = replicas().fold(all, u64::saturating_add);
        }
    }
    report.rate = match rate {
        Some(bytes_per_second) => Some(CopyRate { bytes_per_second, sample_bytes: None }),
        None => measure(client, logs).await,
    };
    let time_ms = |rate: CopyRate| u128::from(once) * 1000 / u128::from(rate.bytes_per_second.max(1));
    report.copy_ms = report.rate.map(|rate| time_ms(rate).try_into().unwrap_or(i64::MAX));
    report.bytes = Some(once);
    report.bytes_with_replicas = Some(all);
}

/// The message format of the batch at an offset. Fetches one partition at a time, because a leader exceeds the one-byte
/// limit only for the first partition.
async fn magic_at(client: &KafkaClient, name: &PartitionName, offset: Offset) -> Result<Option<i8>, ClientError> {
    let mut fetched =
        client.fetch_many(&BTreeMap::from([(name.clone(), (offset, 1))]), IsolationLevel::Everything, 1).await;
    let fetched = fetched.remove(name).transpose()?.flatten();
    Ok(fetched.and_then(|fetched| fetched.records.get(layout::MAGIC).map(|magic| magic.cast_signed())))
}

/// Measures the read throughput. `None` if nothing could be read.
async fn measure(client: &KafkaClient, logs: &ReadableLogs) -> Option<CopyRate> {
    let mut longest: Vec<_> = logs.iter().filter(|(_, extent)| !extent.is_empty()).collect();
    longest.sort_by_key(|(_, extent)| Reverse(extent.end.abs_diff(extent.start)));
    longest.truncate(SAMPLE_PARTITIONS);
    let limit = SAMPLE_FETCH_BYTES / longest.len().max(1) as i32;
    let mut wanted: BTreeMap<_, _> =
        longest.into_iter().map(|(name, log)| (name.clone(), (log.start, limit))).collect();
    let mut bytes = 0;
    let mut took = Duration::ZERO;
    while !wanted.is_empty() && bytes < SAMPLE_BYTES && took < SAMPLE_TIME {
        let began = client.env().now();
        let fetched = client.fetch_many(&wanted, IsolationLevel::Everything, SAMPLE_FETCH_BYTES).await;
        took += client.env().now() - began;
        wanted.clear();
        for (name, fetched) in fetched.into_iter().filter_map(|(name, outcome)| Some((name, outcome.ok()??))) {
            bytes += fetched.records.len() as u64;
            let next = next_offset(fetched).filter(|next| logs[&name].contains(next));
            wanted.extend(next.map(|next| (name, (next, limit))));
        }
    }
    let bytes_per_second = (bytes as f64 / took.as_secs_f64().max(1e-6)) as u64;
    (bytes > 0).then_some(CopyRate { bytes_per_second, sample_bytes: Some(bytes) })
}

fn next_offset(fetched: FetchedBatches) -> Option<Offset> {
    let (last, _) = batches(old_formats::upgrade(fetched.records, 0).ok()?).last()?.ok()?;
    Some(last.next_offset())
}
