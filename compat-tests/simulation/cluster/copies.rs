//! Checks a mirror on the state of both clusters. It knows nothing of the mirror's tasks.
//!
//! Invariants checked: a copy has the source's batches at their offsets and no others, under a leader epoch above
//! theirs. After its initial copy, it skips or drops records only when the operator has accepted that. It fails only if
//! the source has lost some. All topics stop together. A drained stop has all that was committed at the source when it
//! was ordered, and no open transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla::ids::{KafkaUuid, TopicIdPartition};
use ottla::metadata::{MirroredTopic, PartitionStop as CutoverPoint};
use ottla::partitions::{LogOffsets, Partition};
use ottla::records::BatchHeader;

use super::Cluster;
use super::mirroring::{FRAGILE, MIRROR, Migration};
use crate::checkers::transactions::ledger_partitions;
use crate::checkers::{TopicPartition, Verdict, ensure, topic_partitions};

/// Checks the mirror between two steps of the simulation, and at the end.
#[derive(Default)]
pub struct CopyChecker {
    /// Where each leader epoch of the source begins.
    epoch_starts: BTreeMap<(TopicIdPartition, i32), i64>,
    /// The leaders of the copy after the last step, by node.
    leaders: BTreeMap<(usize, TopicIdPartition), CopyLeader>,
    /// The largest high watermark of each partition of the source.
    source_ends: BTreeMap<TopicIdPartition, i64>,
    /// The ends of logs at which the operator has accepted a loss.
    accepted: BTreeSet<(TopicIdPartition, i64)>,
    /// The metadata of the copy is checked up to here.
    metadata_offset: i64,
    /// What was committed at the source when the stop was first ordered.
    ends_at_order: BTreeMap<TopicPartition, i64>,
}

#[derive(Clone, Copy)]
struct CopyLeader {
    offsets: LogOffsets,
    /// It began with an empty log, and has not yet copied all that the source has committed.
    is_initial: bool,
}

/// The partitions of which the source loses nothing.
pub fn checked_partitions() -> impl Iterator<Item = TopicPartition> {
    topic_partitions().chain(ledger_partitions())
}

impl CopyChecker {
    /// The stop is about to be ordered.
    pub fn stop_requested(&mut self, source: &Cluster) {
        for tp in checked_partitions() {
            self.ends_at_order.entry(tp).or_insert_with(|| source.checker.borrow().committed_end(tp));
        }
    }

    pub fn check_step(&mut self, migration: &Migration) -> Verdict {
        if migration.has_moved.get() {
            return Ok(());
        }
        self.check_metadata(&migration.copy)?;
        for (_, partition, epoch, offsets) in leaders(&migration.source) {
            let of_epoch = (offsets.log_start..offsets.log_end).rev().take_while(|at| partition.epoch_at(*at) == epoch);
            self.epoch_starts
                .entry((partition.id(), epoch))
                .or_insert_with(|| of_epoch.min().unwrap_or(offsets.log_end));
            let end = self.source_ends.entry(partition.id()).or_default();
            *end = offsets.high_watermark.max(*end);
        }
        let before = std::mem::take(&mut self.leaders);
        for (node, partition, epoch, now) in leaders(&migration.copy) {
            if partition.mirrored_epoch().is_none() {
                continue;
            }
            let key = (node, partition.id());
            let verdict = before.get(&key).map_or(Ok(()), |was| self.check_leader(&partition, epoch, *was, now));
            verdict.map_err(|message| format!("the copy of {}-{}: {message}", partition.topic(), partition.index()))?;
            let is_behind = now.log_start == now.log_end || Some(&now.log_end) < self.source_ends.get(&key.1);
            let is_initial = now.log_end == 0 || (is_behind && before.get(&key).is_some_and(|was| was.is_initial));
            self.leaders.insert(key, CopyLeader { offsets: now, is_initial });
        }
        Ok(())
    }

    /// Holds all that the copy has committed against the source, once the mirror has stopped.
    pub fn check_copies(&self, migration: &Migration) -> Verdict {
        let source = migration.source.checker.borrow();
        let copy = migration.copy.checker.borrow();
        for tp in checked_partitions() {
            let note = migration.note(tp.0).ok_or("a stopped topic is forgotten")?;
            let stop = note.stops.get(tp.1 as usize).ok_or("a stopped partition is forgotten")?;
            let least = self.ends_at_order.get(&tp).copied().filter(|_| !note.is_forced);
            let verdict = check_copy(source.committed(tp), copy.committed(tp), stop, least);
            verdict.map_err(|message| format!("the copy of {tp:?}, with {stop:?}: {message}"))?;
        }
        Ok(())
    }

    fn check_metadata(&mut self, copy: &Cluster) -> Verdict {
        let image = copy.checker.borrow().newest();
        if std::mem::replace(&mut self.metadata_offset, image.index.next_offset) == image.index.next_offset {
            return Ok(());
        }
        let mut closed = BTreeMap::new();
        for (name, note) in MirroredTopic::all(&image, MIRROR) {
            ensure(name == FRAGILE || note.failures.is_empty(), || {
                format!("the source has lost nothing of {name}, and its copy has failed: {:?}", note.failures)
            })?;
            let id = |partition: &i32| TopicIdPartition { topic: KafkaUuid(note.id), partition: *partition };
            self.accepted.extend(note.accepted.iter().map(|(partition, end)| (id(partition), *end)));
            closed.insert(note.is_closed(), name);
        }
        ensure(closed.len() < 2, || format!("{} is stopped, and {} is not", closed[&false], closed[&true]))
    }

    /// Checks one step of a leader that copies in `epoch`.
    fn check_leader(&self, partition: &Partition, epoch: i32, was: CopyLeader, now: LogOffsets) -> Verdict {
        let CopyLeader { offsets: was, is_initial } = was;
        let may_lose = was.log_start == was.log_end || self.accepted.contains(&(partition.id(), was.log_end));
        let skips_initially = is_initial && now.log_start > was.log_end;
        ensure(may_lose || skips_initially || (now.log_start..=now.log_end).contains(&was.log_end), || {
            format!("it has skipped or dropped records unasked: {was:?} became {now:?}")
        })?;
        for offset in was.log_end.max(now.log_start + 1)..now.log_end {
            let theirs = partition.epoch_at(offset);
            ensure(theirs < epoch, || format!("it is led in epoch {epoch}, and has epoch {theirs} at {offset}"))?;
            // Logs that agree on where their epochs begin are the same. A deleted record has no epoch, even before the
            // new log start is on disk and is told.
            let begins = ![theirs, -1].contains(&partition.epoch_at(offset - 1));
            let start = self.epoch_starts.get(&(partition.id(), theirs));
            ensure(!begins || start.is_none_or(|start| *start == offset), || {
                format!("epoch {theirs} begins at {offset}, and at the source at {start:?}")
            })?;
        }
        Ok(())
    }
}

/// Every replica that leads, with its node and its epoch.
fn leaders(cluster: &Cluster) -> impl Iterator<Item = (usize, Arc<Partition>, i32, LogOffsets)> {
    cluster.nodes.iter().flat_map(|node| {
        let hosted = node.services().into_iter().flat_map(|services| services.partitions.all());
        hosted.filter_map(move |partition| {
            let epoch = partition.leader_epoch()?;
            let offsets = partition.offsets_if_any()?;
            Some((node.index, partition, epoch, offsets))
        })
    })
}

/// The batches from before the stop are the first ones of the source. A drained stop has those below `least`.
fn check_copy(source: Vec<Bytes>, copy: Vec<Bytes>, stop: &CutoverPoint, least: Option<i64>) -> Verdict {
    let mut end = 0;
    let mut open = BTreeSet::new();
    for (place, batch) in copy.iter().enumerate() {
        let header = BatchHeader::parse(batch).map_err(|why| why.to_string())?;
        if header.leader_epoch >= stop.epoch {
            break;
        }
        ensure(source.get(place) == Some(batch), || format!("the batch at {end} is not that of the source"))?;
        end = header.next_offset();
        if header.is_control() {
            open.remove(&header.producer_id);
        } else if header.is_transactional() {
            open.insert(header.producer_id);
        }
    }
    ensure(end >= stop.offset, || format!("it ends at {end}"))?;
    let Some(least) = least else { return Ok(()) };
    ensure(end >= least, || format!("the source had committed up to {least} when the stop was ordered"))?;
    ensure(end > stop.offset || open.is_empty(), || format!("the producers {open:?} have open transactions"))
}
