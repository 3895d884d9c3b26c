//! A consumer of tiered topics: it reads them from their start again and again, at the leader or another replica, with
//! and without what was aborted, and looks up times.
//!
//! It takes leaders from the newest metadata, which saves requests. A replica may be behind: it answers only for what
//! it had when it was asked.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_response::PartitionData;
use ottla::ids::TopicIdPartition;
use rand::Rng;
use rand::seq::IndexedRandom;

use crate::checkers::committed::CommittedLog;
use crate::checkers::{TopicPartition, ensure};
use crate::client::{Client, NOT_LEADING};
use crate::cluster::mirroring::FRAGILE;
use crate::cluster::tiering::{REMADE, TieredPartition, tiered_partitions};
use crate::requests::{self, FetchHow, Named, code, version};
use crate::run_state::note;

const EARLIEST: i64 = -2;
/// For so long an audit may get no further.
const PATIENCE_MS: u64 = 40_000;

/// Runs until the load is over.
pub async fn run(mut client: Client, isolation: i8) {
    let all: Vec<TopicPartition> = tiered_partitions().collect();
    let mut positions: BTreeMap<TopicIdPartition, i64> = BTreeMap::new();
    while client.run.is_loading() {
        client.rest(40).await;
        let tp = *all.choose(&mut client.rng).expect("a partition");
        let Some(mut partition) = TieredPartition::at_leader(&client.cluster, tp) else { continue };
        let position = positions.entry(partition.id).or_default();
        match client.rng.random_range(0..20) {
            0..2 => *position = earliest(&mut client, &partition).await.unwrap_or(*position),
            2 => *position = client.rng.random_range(0..=partition.high_watermark),
            3 | 4 => look_up(&mut client, &partition).await,
            5..8 => {
                let node = client.any_broker();
                partition = partition.at(&client.cluster, node);
            }
            _ => {}
        }
        // A read from the tier may outlive its fetch, so a consumer has to stay for a while.
        for _ in 0..3 {
            *position = match fetch(&mut client, &partition, *position, isolation).await {
                Some(Ok(next)) => next,
                Some(Err(code::OFFSET_OUT_OF_RANGE)) => earliest(&mut client, &partition).await.unwrap_or(*position),
                _ => break,
            };
            if *position >= partition.high_watermark {
                break;
            }
        }
    }
}

/// Reads every partition from its start to its end.
pub async fn audit(mut client: Client) -> turmoil::Result {
    for tp in tiered_partitions() {
        let mut position = None;
        let mut moved_ms = client.run.now_ms();
        while let Some(partition) = TieredPartition::at_leader(&client.cluster, tp) {
            let from = match position {
                Some(from) if from >= partition.high_watermark => break,
                Some(from) => Some(from),
                None => earliest(&mut client, &partition).await,
            };
            position = match from {
                Some(from) => fetch(&mut client, &partition, from, 1).await.and_then(Result::ok),
                None => None,
            };
            if position > from {
                moved_ms = client.run.now_ms();
            }
            let is_in_time = client.run.now_ms() < moved_ms + PATIENCE_MS;
            ensure(is_in_time, || format!("{tp:?}: all is well, and a consumer gets no further than {from:?}"))?;
        }
    }
    Ok(())
}

/// While the bucket is away, a fetch from the tier is answered, and local records are read.
pub async fn probe(client: &mut Client, partition: &TieredPartition) -> Result<(), String> {
    let tp = partition.tp;
    let start = earliest(client, partition).await.unwrap_or(0);
    let response = fetch(client, partition, start, 0).await;
    ensure(response.is_some(), || format!("{tp:?}: without the bucket, a fetch from {start} is not answered"))?;
    let last = partition.high_watermark - 1;
    let response = fetch(client, partition, last, 0).await;
    let is_read = matches!(response, Some(Ok(next)) if next > last)
        || partition.at(&client.cluster, partition.node).local_start > last;
    ensure(is_read, || format!("{tp:?}: without the bucket, a fetch of the local record {last} gives {response:?}"))
}

/// The offset to go on with, or the error; `None` if there is no answer.
async fn fetch(client: &mut Client, partition: &TieredPartition, from: i64, isolation: i8) -> Option<Result<i64, i16>> {
    let tp = partition.tp;
    let node = partition.node;
    let topic = Named { name: tp.0, id: partition.id.topic.into(), by_id: tp.0 == REMADE || client.rng.random() };
    let bytes_max = if client.run.is_loading() { client.rng.random_range(1..20_000) } else { 1 << 20 };
    let how = FetchHow { wait_ms: 50, bytes_max, isolation, session: (0, -1), leader_epoch: -1 };
    let response = client.ask(node, topic.fetch_version(), requests::fetch(how, &[(topic, tp.1, from)])).await?;
    let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
    let error = data.error_code;
    let start = data.log_start_offset;
    let outcome = match error {
        code::NONE => judge(client, partition, |log| read(log, partition, (from, isolation), &data)).map(Ok),
        code::OFFSET_OUT_OF_RANGE => {
            let had = if tp.0 == FRAGILE { partition.tier_end - 1 } else { partition.high_watermark };
            judge(client, partition, |log| {
                ensure(from < log.deletable || from > had, || {
                    format!("{from} is out of range: a consumer would skip it")
                })
            });
            None
        }
        _ => {
            let again = [code::OFFSET_NOT_AVAILABLE, code::REPLICA_NOT_AVAILABLE];
            client.expect("a fetch", error, &[&NOT_LEADING[..], &again].concat());
            None
        }
    };
    if matches!(outcome, Some(Ok(next)) if from < next.min(partition.local_start)) {
        client.run.count_tier_read();
    }
    note!(client, "{tp:?} at {} from {from}: error {error}, start {start}, {outcome:?}", client.host(node));
    Some(outcome.unwrap_or(Err(error)))
}

fn read(
    log: &mut CommittedLog,
    of: &TieredPartition,
    requested: (i64, i8),
    data: &PartitionData,
) -> Result<i64, String> {
    let (from, isolation) = requested;
    // A follower may hear of a new local start before it hears of the first upload.
    if of.leads() {
        log.starts_at(data.log_start_offset, 0)?;
    }
    if of.tp.0 == FRAGILE {
        // Unclean elections may replace what is not in the tier.
        let next = log.fetched(from, Some(of.tier_end), data)?;
        return Ok(if next >= of.tier_end { next.max(of.high_watermark) } else { next });
    }
    let next = log.fetched(from, None, data)?;
    if isolation == 1 {
        log.filtered(from..next, data)?;
    }
    Ok(next)
}

async fn earliest(client: &mut Client, partition: &TieredPartition) -> Option<i64> {
    let start = list(client, partition, EARLIEST).await?;
    judge(client, partition, |log| log.starts_at(start, partition.deleted));
    Some(start)
}

async fn look_up(client: &mut Client, partition: &TieredPartition) {
    let offset = client.rng.random_range(0..=partition.high_watermark);
    let timestamp = judge(client, partition, |log| Ok(log.timestamp_at(offset))).flatten();
    let Some(timestamp) = timestamp.filter(|_| partition.tp.0 != FRAGILE) else { return };
    let Some(found) = list(client, partition, timestamp).await else { return };
    judge(client, partition, |log| log.looked_up(timestamp, partition.high_watermark, found));
}

/// ListOffsets, which names its topic: the answer counts only if the name still means the same one.
async fn list(client: &mut Client, partition: &TieredPartition, timestamp: i64) -> Option<i64> {
    let tp = partition.tp;
    let node = partition.node;
    let response = client.ask(node, version::LIST_OFFSETS, requests::list_offsets(tp, timestamp)).await?;
    let found = response.topics.into_iter().next()?.partitions.into_iter().next()?;
    note!(client, "{tp:?} at {} has {timestamp} at {}: error {}", client.host(node), found.offset, found.error_code);
    let own = [code::NONE, code::OFFSET_NOT_AVAILABLE, code::REPLICA_NOT_AVAILABLE, code::REQUEST_TIMED_OUT];
    client.expect("ListOffsets", found.error_code, &[&NOT_LEADING[..], &own].concat());
    (found.error_code == code::NONE && partition.still_leads(&client.cluster)).then_some(found.offset)
}

/// Holds an answer against what is committed by now. `None` if it is wrong, or if nothing can be said of it.
fn judge<T>(
    client: &Client,
    partition: &TieredPartition,
    check: impl FnOnce(&mut CommittedLog) -> Result<T, String>,
) -> Option<T> {
    let cluster = &client.cluster;
    let mut checker = cluster.tier_checker();
    let tp = partition.tp;
    client.judge(checker.check(cluster, true));
    if tp.0 == FRAGILE && !partition.still_leads(cluster) {
        return None;
    }
    let verdict = check(checker.log(partition.id)?);
    verdict.map_err(|why| client.judge_partition(tp, Err(format!("{}: {why}", client.host(partition.node))))).ok()
}
