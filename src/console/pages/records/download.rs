//! Downloads: the chosen records as the lines of `ottla consume --json`, and the bytes of one key or value.
//!
//! Invariant: a download has every record that it names, or it fails visibly. HTTP/1.0, which nginx speaks by
//! default, shows a failure only by a missing part of the announced length, so the records are then read twice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::decoding::stored_part;
use super::merge::OffsetRanges;
use super::record::{requested_record, too_large};
use super::scan::{RecordScan, RecordSieve, ScanLimits, filter_of};
use super::selection::{RecordSelection, partition_count};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::{PageAnswer, PageFailure, PageOutcome, Visit};
use ottla_registry::SchemaWorker;
use ottla_tools::records::KeyOrValue;
use ottla_tools::records::{ShownRecord, write_json_line};

const CHUNK: ScanLimits = ScanLimits { rows: 10_000, bytes: 1, time: Duration::ZERO };
/// A record, its line with up to six bytes for each byte, and the spare capacity of that.
const LINE_COPIES: usize = 10;
/// A download that has begun slows down rather than fail.
const LATER_MEMORY_WAIT: Duration = Duration::from_secs(100);

type RecordLine = Result<Vec<u8>, PageFailure>;

/// One partition after the other, so that the records of one fetch are held at a time.
struct RangeDownload {
    sieve: Arc<RecordSieve>,
    later: OffsetRanges,
    scan: Option<RecordScan<RecordLine>>,
    has_begun: bool,
}

pub(super) async fn lines(visit: Visit) -> PageOutcome {
    let (topic, filter, (client, permit)) = (&*visit.parameters[0], filter_of(&visit)?, visit.reader()?);
    let count = partition_count(&client, topic).await?;
    let mut selection = RecordSelection::of(&visit, &client, count).await?;
    if let Some(why) = selection.failures.pop() {
        return Err(PageFailure::new(503, why));
    }
    let name = match Vec::from_iter(selection.ranges.keys())[..] {
        [partition] if count > 1 => format!("{topic}-{partition}.jsonl"),
        _ => format!("{topic}.jsonl"),
    };
    selection.ranges.retain(|_, range| !range.is_empty());
    let sieve = RecordSieve::new(&visit, &client, topic, filter).await;
    let begin = || {
        Box::new(RangeDownload {
            sieve: Arc::clone(&sieve),
            later: selection.ranges.clone(),
            scan: None,
            has_begun: false,
        })
    };
    let length = if visit.has_chunks { None } else { Some(begin().length().await?) };
    let mut download = begin();
    // A refusal is to be a page, and not a download that fails.
    let first = download.chunk().await?;
    let rest = stream::try_unfold((download, permit), |(mut download, permit)| async {
        let chunk = download.chunk().await.map_err(|failure| failure.message)?;
        Ok(chunk.map(|chunk| (chunk, (download, permit))))
    });
    Ok(PageAnswer::Download { name, length, chunks: stream::iter(first.map(Ok)).chain(rest).boxed() })
}

pub(super) async fn bytes(visit: Visit) -> PageOutcome {
    let part = KeyOrValue::BOTH.into_iter().find(|part| part.name() == visit.parameters[3]);
    let part = part.ok_or_else(|| PageFailure::not_found("Invalid download link: it must end in /key or /value"))?;
    let (_, permit) = visit.reader()?;
    let (record, content, _) = requested_record(&visit, &visit.parameters[1], &visit.parameters[2]).await?;
    let bytes = stored_part(&content, part).cloned();
    let bytes = bytes.ok_or_else(|| PageFailure::not_found(format!("The {} of this record is null", part.name())))?;
    let name = format!("{}-{}-{}.{}", visit.parameters[0], record.partition, record.offset, part.name());
    // The permit lasts until the browser has taken the bytes.
    let length = Some(bytes.len());
    let chunks = stream::iter([Ok(bytes)]).map(move |chunk| (chunk, &permit).0);
    Ok(PageAnswer::Download { name, length, chunks: chunks.boxed() })
}

fn make_line(record: ScannedRecord, sieve: &RecordSieve, _: &mut SchemaWorker) -> RecordLine {
    let named = || format!("The record at offset {} of partition {}", record.offset, record.partition);
    let content = record.content.as_ref().ok_or_else(|| too_large(&named(), sieve))?;
    let mut line = Vec::new();
    write_json_line(&mut line, &ShownRecord::new(&sieve.topic, record.partition, &record.batch, content));
    Ok(line)
}

impl RangeDownload {
    async fn length(&mut self) -> Result<usize, PageFailure> {
        let mut length = 0;
        while let Some(chunk) = self.chunk().await? {
            length += chunk.len();
        }
        Ok(length)
    }

    /// The next lines, which may be none; `None` at the end.
    async fn chunk(&mut self) -> Result<Option<Bytes>, PageFailure> {
        if self.scan.as_ref().is_none_or(|scan| scan.windows.is_spent()) {
            let ranges = self.later.pop_first().map(|next| OffsetRanges::from([next]));
            let begin = |ranges| RecordScan::new(&self.sieve, &ranges, ScanOrder::OldestFirst, CHUNK.rows, make_line);
            self.scan = ranges.map(begin);
        }
        let Some(scan) = &mut self.scan else { return Ok(None) };
        scan.copies = LINE_COPIES;
        if std::mem::replace(&mut self.has_begun, true) {
            scan.memory_wait = LATER_MEMORY_WAIT;
        }
        let lines = scan.advance(CHUNK).await?;
        if let Some(why) = scan.failures.pop() {
            return Err(PageFailure::new(503, why));
        } else if scan.deleted > 0 {
            return Err(PageFailure::new(409, "Some records were deleted during the download"));
        }
        let lines = lines.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(Some(lines.concat().into()))
    }
}
