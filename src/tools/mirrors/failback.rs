//! The client's part of a failback: it saves the records that the source never received, and then lets the brokers drop
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;

use bytes::Bytes;

use super::following::MirrorStatusPoller;
use super::words;
use crate::error::ToolError;
use crate::records::{StoredRecordRef, write_json_line};
use ottla_admin::mirrors::{FailbackPhase, MirrorDetails, MirroredTopicStatus};
use ottla_base::ids::{Offset, ProducerId};
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};
use ottla_records::{BatchHeader, EndMarker, batches, records};

/// For each partition, the first offset of the transactions that the source aborted when it took over, and the offsets
/// that it never received.
pub type DivergedOffsets = BTreeMap<PartitionName, (Offset, Range<Offset>)>;

/// Waits until all `topics` that have yet to be saved can be read. Meanwhile, `waits_for` is set to the reason why they
/// cannot.
pub async fn await_diverged(
    client: &KafkaClient,
    (mirror, topics): (&str, &BTreeSet<String>),
    waits_for: &mut String,
) -> Result<DivergedOffsets, ToolError> {
    let mut watch = MirrorStatusPoller::new(client, mirror);
    loop {
        let facts = watch.next(drop).await?;
        let unsaved = |it: &&MirroredTopicStatus| it.failback.is_some_and(|phase| phase <= FailbackPhase::Saving);
        let chosen = facts.topics.iter().filter(|it| topics.contains(&it.name));
        let ranges = chosen.filter(unsaved).flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let diverged = it.progress.as_ref().filter(|_| topic.failback == Some(FailbackPhase::Saving));
                let name = PartitionName::new(&topic.name, it.partition);
                let why = format!(
                    "{name} is not ready for failback yet. The partition needs a leader, and its records must be fully \
                     replicated. If records were erased on the source with `ottla erase`, they must first be erased in \
                     this cluster too"
                );
                diverged.and_then(|it| it.aborted_from.zip(it.diverged.clone())).map(|found| (name, found)).ok_or(why)
            })
        });
        match ranges.collect() {
            // A lagging broker may not have seen the failback yet.
            Ok(ranges) if !facts.started.is_empty() => return Ok(ranges),
            outcome => *waits_for = obstacle(&facts, false).or(outcome.err()).unwrap_or_default(),
        }
    }
}

/// Waits until the `topics` have dropped their diverged records. A partition that fails meanwhile is an error.
pub async fn await_truncated(
    client: &KafkaClient,
    (mirror, topics): (&str, &BTreeSet<String>),
    waits_for: &mut String,
) -> Result<(), ToolError> {
    let mut watch = MirrorStatusPoller::new(client, mirror);
    loop {
        let facts = watch.next(drop).await?;
        let running =
            Vec::from_iter(facts.topics.iter().filter(|it| it.failback.is_some() && topics.contains(&it.name)));
        let mut partitions = running.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
        if let Some((topic, why)) = partitions.clone().find_map(|(topic, it)| Some((topic, it.failure.as_ref()?))) {
            return Err(format!("Failback of {topic} failed. {}", why.trim_end_matches('.')).into());
        }
        if running.is_empty() {
            return Ok(());
        }
        let stuck =
            partitions.find_map(|(topic, it)| Some(format!("{topic}: {}", it.progress.as_ref()?.error.as_ref()?)));
        *waits_for =
            obstacle(&facts, true).or(stuck).unwrap_or_else(|| format!("{} is being truncated", running[0].name));
    }
}

fn obstacle(mirror: &MirrorDetails, is_saved: bool) -> Option<String> {
    let mut errors = mirror.sync.iter().flat_map(|sync| &sync.notices).filter(|it| it.is_error && it.topic.is_none());
    errors.find(|it| ["source", "failback"].contains(&&*it.area) && (is_saved || it.group.is_none())).map(words::notice)
}

/// Writes the records that the source lacks or has aborted as JSON lines, and returns their count. Records that were
/// also aborted in this cluster are omitted.
pub async fn save_diverged(
    client: &KafkaClient,
    diverged: &DivergedOffsets,
    out: &mut dyn Write,
) -> Result<u64, ToolError> {
    let mut count = 0;
    for (name, (aborted_from, diverged)) in diverged {
        let offsets = &(diverged.start.min(*aborted_from)..diverged.end);
        // A transaction that is still open may have been committed at its coordinator, so only a marker counts.
        let mut markers: BTreeMap<(ProducerId, Offset), bool> = BTreeMap::new();
        let mut note_marker = |header: &BatchHeader, batch: &Bytes| {
            let marker =
                if header.is_control() { EndMarker::read(batch).map_err(|why| why.to_string())? } else { None };
            markers.extend(marker.map(|it| ((header.producer_id, header.base_offset), it.committed)));
            Ok(())
        };
        visit_batches(client, name, offsets, &mut note_marker).await?;
        let mut write = |header: &BatchHeader, batch: &Bytes| {
            let end =
                markers.range((header.producer_id, header.base_offset)..=(header.producer_id, Offset::MAX)).next();
            let is_lost = match end {
                _ if !header.is_transactional() => header.next_offset() > diverged.start,
                Some(((_, offset), committed)) => *committed && *offset >= diverged.start,
                None => true,
            };
            if header.is_control() || !is_lost {
                return Ok(());
            }
            let mut lines = Vec::new();
            for record in
                records(batch).map_err(|why| why.to_string())?.iter().filter(|it| it.offset(header) >= offsets.start)
            {
                write_json_line(&mut lines, &StoredRecordRef::new(&name.topic, name.partition, header, record));
                count += 1;
            }
            out.write_all(&lines).map_err(|why| format!("cannot write: {why}"))
        };
        visit_batches(client, name, offsets, &mut write).await?;
    }
    Ok(count)
}

async fn visit_batches(
    client: &KafkaClient,
    name: &PartitionName,
    offsets: &Range<Offset>,
    visit: &mut dyn FnMut(&BatchHeader, &Bytes) -> Result<(), String>,
) -> Result<(), String> {
    let mut next = offsets.start;
    while next < offsets.end {
        let from = next;
        let fetched = client.fetch(&name.topic, name.partition, next, IsolationLevel::Everything).await?;
        for (header, batch) in batches(fetched.unwrap_or_default().records).map_while(Result::ok) {
            visit(&header, &batch).map_err(|why| format!("{name} at offset {}: {why}", header.base_offset))?;
            next = next.max(header.next_offset());
        }
        if next == from {
            return Err(format!("cannot read {name} at offset {from}"));
        }
    }
    Ok(())
}
