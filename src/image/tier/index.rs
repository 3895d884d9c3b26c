//! The image's summary of the part of the manifest that is stored in the bucket (decision 29).
//!
//! An *index* is an object that lists some packs and all their live runs. Indexes are numbered in order of creation,
//! and hold the oldest runs of each tiered log, which are called its *span*.
//!
//! Invariants: a pack is in the image or in one index, never in both. A log's span ends where its runs in the image
//! begin. A run in an index is live if its log has a span that covers it. Pure.

use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::entries::{PackId, Run};
use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::ids::{LeaderEpoch, Offset, TopicIdPartition, WallMillis};

/// The most leader epochs that a span remembers: the newest ones.
const SPAN_EPOCHS_MAX: usize = 16;

/// [`IndexSummary::removals`] is at least this after an adoption, which may truncate spans.
pub const SPANS_TRUNCATED: u32 = 1 << 30;

/// The runs of one log that are in indexes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexedSpan {
    pub first: FirstRun,
    /// The number of the last index that has a run of this span.
    pub last_index: u32,
    pub to: Offset,
    /// The total size of the span's runs. Deleted runs are included until their index is rewritten.
    pub bytes: u64,
    pub runs: u64,
    /// An upper bound.
    pub max_timestamp: WallMillis,
    /// The leader epochs, each with its first offset, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// What retention needs to know of the oldest run of a span.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FirstRun {
    /// The number of its index.
    pub index: u32,
    pub from: Offset,
    pub to: Offset,
    pub bytes: u32,
    pub max_timestamp: WallMillis,
}

/// One index, and the sums of what it lists.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexSummary {
    /// The location of the index's bytes, which are the only run of a pack.
    pub place: Run,
    pub runs: u32,
    pub packs: u32,
    pub stored_bytes: u64,
    pub live_bytes: u64,
    /// The `topic_bit` of each topic in the index's packs. `plain_topics` has the bits of the topics with live
    /// unencrypted runs.
    pub topics: u64,
    pub plain_topics: u64,
    /// None of the index's packs holds anything that a job up to this ID erases.
    pub order: u32,
    /// Since when one of its packs has had dead bytes.
    pub garbage_since_ms: Option<WallMillis>,
    /// How many times a span with runs in this index was removed since the index was written.
    pub removals: u32,
}

/// The indexes and spans of a manifest.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct TierIndexes {
    pub(super) summaries: OrdMap<u32, IndexSummary>,
    pub(super) spans: OrdMap<TopicIdPartition, Arc<IndexedSpan>>,
}

/// One change of the indexes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IndexRecord {
    /// An index was written, rewritten or removed. The pack of the replaced index becomes dead.
    Index { number: u32, summary: Option<IndexSummary> },
    /// Sets a tiered log's start offset and span. The runs that the span covers are removed from the image.
    Span { id: TopicIdPartition, start: Offset, span: Option<Arc<IndexedSpan>> },
    /// A pack in the image was searched, and holds nothing that a job up to this ID erases.
    PackSearched { id: PackId, job: u32 },
}

impl FirstRun {
    pub fn of(index: u32, run: &Run) -> FirstRun {
        FirstRun { index, from: run.from, to: run.to, bytes: run.bytes, max_timestamp: run.max_timestamp }
    }
}

impl IndexedSpan {
    /// The leader epoch of an offset in the span, if it is among those that are remembered.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|(_, from)| *from <= offset && offset < self.to).map(|(epoch, _)| *epoch)
    }

    /// Adds the run that follows it.
    pub fn push(&mut self, run: &Run) {
        self.to = run.to;
        self.bytes += u64::from(run.bytes);
        self.runs += 1;
        self.max_timestamp = self.max_timestamp.max(run.max_timestamp);
        self.record_epoch(run.epoch, run.from);
    }

    /// Merges this span with the one that follows it.
    pub fn joined(mut self, next: &IndexedSpan) -> IndexedSpan {
        self.to = next.to;
        self.bytes += next.bytes;
        self.runs += next.runs;
        self.last_index = next.last_index;
        self.max_timestamp = self.max_timestamp.max(next.max_timestamp);
        next.epochs.iter().for_each(|(epoch, from)| self.record_epoch(*epoch, *from));
        self
    }

    fn record_epoch(&mut self, epoch: LeaderEpoch, from: Offset) {
        if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
            self.epochs.push((epoch, from));
            self.epochs.drain(..self.epochs.len().saturating_sub(SPAN_EPOCHS_MAX));
        }
    }

    /// An empty span that `run`, of the index `index`, is about to be added to.
    pub fn before(index: u32, run: &Run) -> IndexedSpan {
        let first = FirstRun::of(index, run);
        IndexedSpan { first, last_index: index, to: run.from, bytes: 0, runs: 0, max_timestamp: -1, epochs: Vec::new() }
    }
}

impl TierIndexes {
    pub fn span(&self, id: TopicIdPartition) -> Option<&Arc<IndexedSpan>> {
        self.spans.get(&id)
    }

    pub fn spans(&self) -> impl Iterator<Item = (TopicIdPartition, &Arc<IndexedSpan>)> {
        self.spans.iter().map(|(id, span)| (*id, span))
    }

    pub fn summary(&self, number: u32) -> Option<&IndexSummary> {
        self.summaries.get(&number)
    }

    /// The indexes from `first` on, oldest first.
    pub fn summaries_from(&self, first: u32) -> impl DoubleEndedIterator<Item = (u32, &IndexSummary)> {
        self.summaries.range(first..).map(|(number, summary)| (*number, summary))
    }

    pub fn summaries(&self) -> impl DoubleEndedIterator<Item = (u32, &IndexSummary)> {
        self.summaries_from(0)
    }

    /// True while an index may list runs beyond the end of their span, so that the span's bytes may be too high.
    pub fn has_truncated_spans(&self) -> bool {
        self.summaries().any(|(_, summary)| summary.removals >= SPANS_TRUNCATED)
    }

    /// Marks the indexes among `numbers` that may list runs of the topics in `bits`.
    pub(super) fn record_removal(&mut self, numbers: RangeInclusive<u32>, bits: u64) {
        let marked: Vec<_> =
            self.summaries.range(numbers).filter(|(_, it)| it.topics & bits != 0).map(|it| *it.0).collect();
        for number in marked {
            if let Some(summary) = self.summaries.get_mut(&number) {
                summary.removals = summary.removals.saturating_add(1);
            }
        }
    }
}

impl IndexRecord {
    pub(crate) fn encode(&self, out: &mut FieldWriter) {
        match self {
            IndexRecord::Index { number, summary } => {
                out.u8(1);
                out.u32(*number);
                out.optional(summary.as_ref(), put_summary);
            }
            IndexRecord::Span { id, start, span } => {
                out.u8(2);
                out.uuid(id.topic);
                out.i32(id.partition);
                out.i64(*start);
                out.optional(span.as_deref(), put_span);
            }
            IndexRecord::PackSearched { id, job } => {
                out.u8(3);
                out.uuid(*id);
                out.u32(*job);
            }
        }
    }

    pub(crate) fn decode(fields: &mut FieldReader<'_>) -> Result<IndexRecord, MalformedMetadata> {
        Ok(match fields.u8()? {
            1 => IndexRecord::Index { number: fields.u32()?, summary: fields.optional(read_summary)? },
            2 => IndexRecord::Span {
                id: TopicIdPartition { topic: fields.uuid()?, partition: fields.i32()? },
                start: fields.i64()?,
                span: fields.optional(take_span)?.map(Arc::new),
            },
            3 => IndexRecord::PackSearched { id: fields.uuid()?, job: fields.u32()? },
            _ => {
                return Err(MalformedMetadata(
                    "a tiered storage index entry has an unknown type: it was written by a newer release",
                ));
            }
        })
    }
}

fn put_summary(out: &mut FieldWriter, summary: &IndexSummary) {
    let IndexSummary { runs, packs, stored_bytes, live_bytes, topics, plain_topics, order: job, removals, .. } =
        *summary;
    summary.place.encode(out);
    [runs, packs].into_iter().for_each(|field| out.u32(field));
    [stored_bytes, live_bytes, topics, plain_topics].into_iter().for_each(|field| out.u64(field));
    out.u32(job);
    out.optional(summary.garbage_since_ms, FieldWriter::i64);
    out.u32(removals);
}

fn read_summary(fields: &mut FieldReader<'_>) -> Result<IndexSummary, MalformedMetadata> {
    Ok(IndexSummary {
        place: Run::decode(fields)?,
        runs: fields.u32()?,
        packs: fields.u32()?,
        stored_bytes: fields.u64()?,
        live_bytes: fields.u64()?,
        topics: fields.u64()?,
        plain_topics: fields.u64()?,
        order: fields.u32()?,
        garbage_since_ms: fields.optional(FieldReader::i64)?,
        removals: fields.u32()?,
    })
}

fn put_span(out: &mut FieldWriter, span: &IndexedSpan) {
    out.u32(span.first.index);
    out.i64(span.first.from);
    out.i64(span.first.to);
    out.u32(span.first.bytes);
    out.i64(span.first.max_timestamp);
    out.u32(span.last_index);
    out.i64(span.to);
    out.u64(span.bytes);
    out.u64(span.runs);
    out.i64(span.max_timestamp);
    out.list(span.epochs.iter(), |out, (epoch, from)| {
        out.i32(*epoch);
        out.i64(*from);
    });
}

fn take_span(fields: &mut FieldReader<'_>) -> Result<IndexedSpan, MalformedMetadata> {
    Ok(IndexedSpan {
        first: FirstRun {
            index: fields.u32()?,
            from: fields.i64()?,
            to: fields.i64()?,
            bytes: fields.u32()?,
            max_timestamp: fields.i64()?,
        },
        last_index: fields.u32()?,
        to: fields.i64()?,
        bytes: fields.u64()?,
        runs: fields.u64()?,
        max_timestamp: fields.i64()?,
        epochs: fields.list(12, |fields| Ok((fields.i32()?, fields.i64()?)))?,
    })
}
