//! The binary format of a run: a head, followed by blocks of whole batches. Pure.
//!
//! Invariants: the manifest holds the checksum of the head, and the head holds the checksums of the blocks, all
//! computed over the stored bytes. With a key, the head and each block are encrypted separately, and bound to their
//! pack, partition, run and position in the run. A run has a single leader epoch. Every transaction in it is committed
//! or aborted, so its list of aborted transactions is complete.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::tier_error::TierError;
use ottla_base::ids::{Offset, ProducerId, TopicIdPartition, WallMillis};
use ottla_base::sabotage;
use ottla_encryption::DataKey;
use ottla_image::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_image::tier::{PackId, Run};
use ottla_records::{BatchHeader, MAGIC, checksum};

/// The maximum size of a block, unless it is a single batch. A block is the unit of GET requests, checksums and
/// encryption.
pub const BLOCK_BYTES: usize = 2 << 20;

const HEAD_VERSION: u8 = 0;
/// The block index that is used when encrypting a head.
const HEAD: u32 = u32::MAX;

/// An aborted transaction, from its first record to its marker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AbortedRange {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub producer_id: ProducerId,
}

/// The entry for one block in a run's head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunBlock {
    /// The offset after its last batch.
    pub to: Offset,
    pub max_timestamp: WallMillis,
    /// The block's position, relative to the start of the run.
    pub position: u32,
    pub length: u32,
    checksum: u32,
}

/// The index of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunHeader {
    pub blocks: Vec<RunBlock>,
    /// The aborted transactions that overlap the run, by first offset.
    pub aborted: Vec<AbortedRange>,
}

/// The properties of new runs that are known before their batches are read.
#[derive(Clone)]
pub struct RunPlan {
    pub pack: PackId,
    pub id: TopicIdPartition,
    pub from: Offset,
    /// All jobs up to and including this one have been applied to the batches.
    pub job: u32,
    pub key: Option<DataKey>,
    /// The timestamp of a run whose records have no timestamps, from which its age is measured.
    pub now_ms: WallMillis,
}

/// How large a run may become, unless it is a single batch, and how far its timestamps may advance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunLimits {
    pub bytes: u64,
    pub span_ms: i64,
}

impl RunLimits {
    pub const NONE: RunLimits = RunLimits { bytes: u64::MAX, span_ms: i64::MAX };

    /// Allows a run to be at least a thousandth of its log's size, so that a large log has few runs.
    pub fn for_log(self, log_bytes: u64) -> RunLimits {
        RunLimits { bytes: self.bytes.max(log_bytes / 1000), ..self }
    }
}

/// An encoded run that has no position in its pack yet.
pub struct WrittenRun {
    pub(crate) id: TopicIdPartition,
    pub(crate) run: Run,
    pub(crate) parts: Vec<Bytes>,
}

/// Turns consecutive batches of one partition into runs: one for each leader epoch, or more to stay within the limits.
pub struct RunWriter {
    plan: RunPlan,
    limits: RunLimits,
    done: Vec<WrittenRun>,
    /// The largest timestamp seen up to this run's first batch with a timestamp. It never decreases, so out-of-order
    /// timestamps produce few runs.
    since_ms: WallMillis,
    /// The run being written, its closed blocks, and the open one.
    run: Run,
    blocks: Vec<(RunBlock, Bytes)>,
    open: Vec<Bytes>,
    open_bytes: usize,
    open_max_timestamp: WallMillis,
    aborted: BTreeSet<AbortedRange>,
    bytes: usize,
}

impl RunWriter {
    pub fn new(plan: RunPlan) -> RunWriter {
        RunWriter {
            run: empty_run(&plan, plan.from),
            plan,
            limits: RunLimits::NONE,
            since_ms: -1,
            done: Vec::new(),
            blocks: Vec::new(),
            open: Vec::new(),
            open_bytes: 0,
            open_max_timestamp: -1,
            aborted: BTreeSet::new(),
            bytes: 0,
        }
    }

    pub fn within(self, limits: RunLimits) -> RunWriter {
        RunWriter { limits, ..self }
    }

    /// How many runs are complete.
    pub fn runs(&self) -> usize {
        self.done.len()
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Offset {
        self.run.to
    }

    /// The total size of all batches added so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the next batches. `aborted` must include every aborted transaction that overlaps them.
    pub fn push(&mut self, batches: Vec<Bytes>, aborted: &[AbortedRange]) -> Result<(), TierError> {
        self.aborted.extend(aborted);
        for batch in batches {
            let header = BatchHeader::parse(&batch).map_err(|error| TierError::Unreadable(error.to_string()))?;
            if header.next_offset() <= self.run.to {
                return Err(TierError::Unreadable(format!(
                    "the batch at offset {} is out of order",
                    header.base_offset
                )));
            }
            let span_ms = header.max_timestamp.saturating_sub(self.since_ms);
            let is_late = self.since_ms >= 0 && span_ms > self.limits.span_ms;
            let is_full = u64::from(self.run.bytes) + batch.len() as u64 > self.limits.bytes;
            if header.leader_epoch != self.run.epoch || is_late || is_full {
                self.close_run();
            } else if self.open_bytes + batch.len() > BLOCK_BYTES {
                self.close_block();
            }
            if self.run.bytes == 0 || self.since_ms < 0 {
                self.since_ms = self.since_ms.max(header.max_timestamp);
            }
            self.run.to = header.next_offset();
            self.run.epoch = header.leader_epoch;
            self.run.bytes += batch.len() as u32;
            self.open_max_timestamp = self.open_max_timestamp.max(header.max_timestamp);
            self.open_bytes += batch.len();
            self.bytes += batch.len();
            self.open.push(batch);
        }
        Ok(())
    }

    /// The runs, in order; none if there was no batch.
    pub fn finish(mut self) -> Vec<WrittenRun> {
        self.close_run();
        self.done
    }

    fn close_block(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let stored = self.store(self.blocks.len() as u32, self.open.concat());
        let length = stored.len() as u32;
        let checksum = checksum::of(&stored);
        let block = RunBlock { to: self.run.to, max_timestamp: self.open_max_timestamp, position: 0, length, checksum };
        self.blocks.push((block, stored));
        self.open_bytes = 0;
        self.open_max_timestamp = -1;
        self.open.clear();
    }

    fn close_run(&mut self) {
        self.close_block();
        let Some(max_timestamp) = self.blocks.iter().map(|(block, _)| block.max_timestamp).max() else { return };
        let from = self.run.from;
        let to = self.run.to;
        let mut out = FieldWriter::new();
        out.u8(HEAD_VERSION);
        out.list(self.blocks.iter(), |out, (block, _)| {
            out.i64(block.to);
            out.i64(block.max_timestamp);
            out.u32(block.length);
            out.u32(block.checksum);
        });
        let aborted: Vec<_> = self.aborted.iter().filter(|it| it.first_offset < to && it.last_offset >= from).collect();
        out.list(aborted.into_iter(), |out, it| {
            [it.first_offset, it.last_offset, it.producer_id].into_iter().for_each(|field| out.i64(field));
        });
        let head = self.store(HEAD, out.into_bytes());
        let mut run = std::mem::replace(&mut self.run, empty_run(&self.plan, to));
        run.head_length = head.len() as u32;
        run.head_checksum = checksum::of(&head);
        run.max_timestamp = if max_timestamp < 0 { self.plan.now_ms } else { max_timestamp };
        let parts: Vec<Bytes> = [head].into_iter().chain(self.blocks.drain(..).map(|(_, stored)| stored)).collect();
        run.length = parts.iter().map(|part| part.len() as u32).sum();
        self.done.push(WrittenRun { id: self.plan.id, run, parts });
    }

    fn store(&self, index: u32, plain: Vec<u8>) -> Bytes {
        match &self.plan.key {
            Some(key) => key.encrypt(&associated(self.plan.id, &self.run, index), &plain).into(),
            None => plain.into(),
        }
    }
}

fn empty_run(plan: &RunPlan, from: Offset) -> Run {
    let key = plan.key.as_ref().map_or(0, DataKey::id);
    Run { pack: plan.pack, from, to: from, key, order: plan.job, ..Run::default() }
}

fn associated(id: TopicIdPartition, run: &Run, index: u32) -> Vec<u8> {
    let mut out = FieldWriter::new();
    out.uuid(run.pack);
    out.uuid(id.topic);
    out.i32(id.partition);
    out.i64(run.from);
    out.u32(index);
    out.into_bytes()
}

/// Verifies and decrypts the stored bytes of one run of a partition.
pub(crate) struct RunDecoder {
    pub id: TopicIdPartition,
    pub run: Run,
    pub key: Option<DataKey>,
}

impl RunDecoder {
    pub fn head(&self, stored: Bytes) -> Result<RunHeader, TierError> {
        let plain = self.open(HEAD, stored, self.run.head_checksum)?;
        let fields = &mut FieldReader::new(&plain);
        if fields.u8()? != HEAD_VERSION {
            return Err(self.unreadable("the header was written by a newer version"));
        }
        let mut next = self.run.head_length;
        let mut blocks = fields.list(24, |fields| {
            let to = fields.i64()?;
            let max_timestamp = fields.i64()?;
            let length = fields.u32()?;
            let checksum = fields.u32()?;
            let position = next;
            next = next.checked_add(length).ok_or(MalformedMetadata("a block has an invalid length"))?;
            Ok(RunBlock { to, max_timestamp, position, length, checksum })
        })?;
        let aborted = fields.list(24, |fields| {
            Ok(AbortedRange { first_offset: fields.i64()?, last_offset: fields.i64()?, producer_id: fields.i64()? })
        })?;
        let is_whole = next == self.run.length && blocks.last().is_some_and(|last| last.to >= self.run.to);
        // The manifest of a cluster that was restored to an earlier state may cover only the first part of a run.
        blocks.truncate(1 + blocks.partition_point(|block| block.to < self.run.to));
        blocks.last_mut().into_iter().for_each(|last| last.to = self.run.to);
        match is_whole && blocks.is_sorted_by(|earlier, later| earlier.to < later.to) {
            true => Ok(RunHeader { blocks, aborted }),
            false => Err(self.unreadable("the header does not match the tiered storage manifest")),
        }
    }

    /// Decodes the batches of block `index`. Each is validated like a batch read from disk.
    pub fn block(&self, head: &RunHeader, index: usize, stored: Bytes) -> Result<Vec<Bytes>, TierError> {
        let block = head.blocks[index];
        let plain = self.open(index as u32, stored, block.checksum)?;
        let mut end = index.checked_sub(1).map_or(self.run.from, |before| head.blocks[before].to);
        let mut batches = Vec::new();
        for batch in ottla_records::batches(plain) {
            let (header, batch) = batch.map_err(|error| self.unreadable(&error.to_string()))?;
            if end == self.run.to {
                break;
            }
            let is_next = header.next_offset() > end && (header.base_offset >= end || end == self.run.from);
            let is_sound = || header.magic == MAGIC && header.leader_epoch == self.run.epoch && is_next;
            if !(sabotage::on(sabotage::TierBatchUnchecked) || is_sound() && ottla_records::crc_matches(&batch)) {
                return Err(self.unreadable(&format!("the batch at offset {} is damaged", header.base_offset)));
            }
            end = header.next_offset();
            batches.push(batch);
        }
        match end == block.to || sabotage::on(sabotage::TierBatchUnchecked) {
            true => Ok(batches),
            false => Err(self.unreadable("a block is truncated")),
        }
    }

    fn open(&self, index: u32, stored: Bytes, checksum: u32) -> Result<Bytes, TierError> {
        if checksum::of(&stored) != checksum && (index == HEAD || !sabotage::on(sabotage::TierBatchUnchecked)) {
            return Err(self.unreadable("checksum mismatch"));
        }
        let Some(key) = &self.key else { return Ok(stored) };
        let plain = key.decrypt(&associated(self.id, &self.run, index), &stored);
        plain.map(Bytes::from).map_err(|error| self.unreadable(&error.to_string()))
    }

    fn unreadable(&self, why: &str) -> TierError {
        let Run { pack, from, to, .. } = self.run;
        TierError::Unreadable(format!("cannot read offsets {from}..{to} in packs/{:032x}: {why}", { pack.0 }))
    }
}
