//! Reads the ledger as consumers of committed records do: up to the last stable offset, without what was aborted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use rand::Rng;
use uuid::Uuid;

use super::committer;
use crate::checkers::transactions::{LEDGER, ledger_partitions};
use crate::client::{Client, NOT_LEADING};
use crate::requests::{self, FetchHow, Named, code};
use crate::run_state::note;

/// The transactional ids of the run. Each commits offsets for a group of the same name.
pub const TRANSACTIONAL_IDS: [&str; 2] = ["payer", "payee"];
/// How often the end is asked for before a transaction counts as one that nobody ends.
const ATTEMPTS: usize = 400;

/// What one answer holds of a partition.
struct CommittedRead {
    records: Vec<(i64, Bytes)>,
    next: i64,
    last_stable: i64,
    high_watermark: i64,
}

/// Runs until the load is over.
pub async fn run(mut client: Client) {
    let mut positions = [0; LEDGER.1 as usize];
    while client.run.is_loading() {
        client.rest(300).await;
        if client.run.checkers().topics.known(LEDGER.0).is_none() {
            continue;
        }
        let partition = client.rng.random_range(0..LEDGER.1);
        let from = &mut positions[partition as usize];
        let Some(read) = read(&mut client, partition, *from).await else { continue };
        *from = read.next;
        for (offset, value) in &read.records {
            let verdict = client.run.checkers().transactions.read(partition, *offset, value);
            client.judge(verdict);
        }
    }
}

/// Reads everything that is committed, once no transaction is open, and has it checked. `None` if there is no end.
/// Returns how many records there are.
pub async fn audit(client: &mut Client) -> Option<usize> {
    if client.run.checkers().topics.known(LEDGER.0).is_none() {
        return Some(0);
    }
    let mut found = BTreeMap::new();
    for (_, partition) in ledger_partitions() {
        let mut next = 0;
        let mut attempts = 0;
        loop {
            attempts += 1;
            if attempts > ATTEMPTS || client.run.broken().is_some() {
                client.judge(Err(format!("ledger-{partition}: a transaction is still open behind {next}")));
                return None;
            }
            let Some(read) = read(client, partition, next).await else {
                client.rest(100).await;
                client.refresh().await;
                continue;
            };
            next = read.next;
            found.extend(read.records.into_iter().map(|(offset, value)| ((partition, offset), value)));
            if next >= read.high_watermark && read.last_stable == read.high_watermark {
                break;
            }
            client.rest(100).await;
        }
    }
    let mut offsets = BTreeMap::new();
    for id in TRANSACTIONAL_IDS {
        offsets.insert(id, committed_offset(client, id).await?);
    }
    let verdict = client.run.checkers().transactions.audit(&found, &offsets);
    client.judge(verdict);
    Some(found.len())
}

async fn committed_offset(client: &mut Client, group: &str) -> Option<i64> {
    for _ in 0..ATTEMPTS {
        let any = client.any_broker();
        let Some(node) = committer::find_coordinator(client, any, group).await else {
            client.rest(100).await;
            continue;
        };
        let request = requests::offset_fetch_of(group, &[LEDGER]).with_require_stable(true);
        let response = client.ask(node, requests::version::OFFSET_FETCH, request).await;
        let found = response.and_then(|response| {
            let group = response.groups.into_iter().next().filter(|group| group.error_code == code::NONE)?;
            let at = group.topics.first()?.partitions.first()?;
            (at.error_code == code::NONE).then_some(at.committed_offset)
        });
        if found.is_some() {
            return found;
        }
        client.rest(100).await;
    }
    client.judge(Err(format!("the offsets of {group} never became stable")));
    None
}

async fn read(client: &mut Client, partition: i32, from: i64) -> Option<CommittedRead> {
    let leader = client.leader((LEDGER.0, partition)).await?;
    let id = client.run.checkers().topics.known(LEDGER.0).map_or(Uuid::nil(), |topic| topic.id);
    let topic = Named { name: LEDGER.0, id, by_id: client.rng.random() };
    let how = FetchHow { wait_ms: 50, bytes_max: 2_000, isolation: 1, session: (0, -1), leader_epoch: -1 };
    let response = client.ask(leader, topic.fetch_version(), requests::fetch(how, &[(topic, partition, from)])).await?;
    let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
    if data.error_code != code::NONE {
        let again = [&NOT_LEADING[..], &[code::OFFSET_NOT_AVAILABLE, code::OFFSET_OUT_OF_RANGE]].concat();
        client.expect("a fetch of committed records", data.error_code, &again);
        client.refresh().await;
        return None;
    }
    match committed(data, from) {
        Ok(read) => {
            note!(client, "ledger-{partition}: {from}..{} below {}", read.next, read.last_stable);
            Some(read)
        }
        Err(message) => {
            client.judge(Err(message));
            None
        }
    }
}

/// Leaves out the records of aborted transactions, as the answer names them.
fn committed(data: PartitionData, from: i64) -> Result<CommittedRead, String> {
    let mut aborted: BTreeSet<(i64, i64)> =
        data.aborted_transactions.iter().flatten().map(|gone| (gone.first_offset, gone.producer_id.0)).collect();
    let mut skipped = BTreeSet::new();
    let mut bytes = data.records.unwrap_or_default();
    let mut records = Vec::new();
    let mut next = from;
    while !bytes.is_empty() {
        let batch = RecordBatchDecoder::decode(&mut bytes).map_err(|error| format!("ledger: {error}"))?;
        for record in batch.records {
            while aborted.first().is_some_and(|(first, _)| *first <= record.offset) {
                skipped.extend(aborted.pop_first().map(|(_, producer)| producer));
            }
            next = record.offset + 1;
            if record.control {
                if is_abort(&record) {
                    skipped.remove(&record.producer_id);
                }
            } else if !skipped.contains(&record.producer_id) && record.offset >= from {
                records.push((record.offset, record.value.unwrap_or_default()));
            }
        }
    }
    let last_stable = data.last_stable_offset;
    let high_watermark = data.high_watermark;
    if next > from && next > last_stable {
        return Err(format!("ledger: a read up to {next} with the last stable offset {last_stable}"));
    }
    Ok(CommittedRead { records, next, last_stable, high_watermark })
}

/// The key of a marker is a version and a type, of which 0 is an abort.
fn is_abort(record: &Record) -> bool {
    record.key.as_deref().and_then(|key| key.get(2..4)) == Some(&[0, 0])
}
