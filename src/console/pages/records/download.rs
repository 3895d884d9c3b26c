//! Downloads of the selected records, either in the line format of `ottla consume --json` (raw or decoded) or as CSV,
//! and of the bytes of a single key or value.
//!
//! Invariant: a download either contains every requested record or fails visibly. With HTTP/1.0, which nginx uses by
//! default, a failure shows only as a body shorter than the announced length. In that case the records are read twice,
//! first to compute the length.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::decoding::{DecodedPart, stored_part};
use super::formats::PartFormat;
use super::merge::OffsetRanges;
use super::record::{requested_record, too_large};
use super::scan::{RecordMatcher, RecordScan, ScanLimits, filter_of};
use super::selection::{RecordSelection, partition_count};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::{PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_registry::{SchemaRef, SchemaWorker};
use ottla_tools::records::json_text::is_json;
use ottla_tools::records::{CsvLayout, DecodedField, KeyOrValue, StoredRecordRef, write_decoded_line};

const CHUNK: ScanLimits = ScanLimits { rows: 10_000, bytes: 1, time: Duration::ZERO };
/// Memory use as a multiple of the record size: the record, its output line with up to six bytes per input byte, and
/// that line's spare capacity.
const LINE_COPIES: usize = 10;
/// A chunk ends with the line that reaches this size, because a small record can be huge when it is decoded.
const CHUNK_BYTES: usize = 1 << 20;
/// How long a download that has already started waits for memory, so that it slows down instead of failing.
const RESUME_MEMORY_WAIT: Duration = Duration::from_secs(100);

/// A download that reads partitions one after another, so that only one fetch's records are in memory at a time.
struct RangeDownload {
    matcher: Arc<RecordMatcher>,
    later: OffsetRanges,
    scan: Option<RecordScan<ScannedRecord>>,
    /// Records that were read but not yet written.
    pending: VecDeque<ScannedRecord>,
    format: Arc<DownloadFormat>,
    has_begun: bool,
}

enum DownloadFormat {
    Raw,
    Decoded,
    Csv(CsvLayout),
}

pub(super) async fn lines(visit: PageContext) -> PageOutcome {
    let topic = &*visit.parameters[0];
    let filter = filter_of(&visit)?;
    let (client, permit) = visit.reader()?;
    let count = partition_count(&client, topic).await?;
    let mut selection = RecordSelection::of(&visit, &client, count).await?;
    if let Some(why) = selection.failures.pop() {
        return Err(PageFailure::new(503, why));
    }
    let is_csv = match visit.text("format") {
        "" | "jsonl" => false,
        "csv" => true,
        _ => return Err(PageFailure::invalid("The URL has an invalid 'format' parameter: expected csv or jsonl")),
    };
    let extension = if is_csv { "csv" } else { "jsonl" };
    let name = match Vec::from_iter(selection.ranges.keys())[..] {
        [partition] if count > 1 => format!("{topic}-{partition}.{extension}"),
        _ => format!("{topic}.{extension}"),
    };
    selection.ranges.retain(|_, range| !range.is_empty());
    let matcher = RecordMatcher::new(&visit, &client, topic, filter).await?;
    let format = Arc::new(match visit.flag("decode") {
        _ if is_csv => DownloadFormat::Csv(CsvLayout::new(&matcher.columns.names(), false)),
        true => DownloadFormat::Decoded,
        false => DownloadFormat::Raw,
    });
    if !matches!(*format, DownloadFormat::Raw)
        && let Some(why) = matcher.decoder.proto_decoders.iter().flatten().find_map(|decoder| decoder.as_ref().err())
    {
        return Err(PageFailure::invalid(format!("Cannot decode the records as Protobuf: {why}")));
    }
    let header = if let DownloadFormat::Csv(layout) = &*format { Some(Bytes::from(layout.header())) } else { None };
    let begin = || {
        Box::new(RangeDownload {
            matcher: Arc::clone(&matcher),
            later: selection.ranges.clone(),
            scan: None,
            pending: VecDeque::new(),
            format: Arc::clone(&format),
            has_begun: false,
        })
    };
    let length =
        if visit.has_chunks { None } else { Some(begin().length().await? + header.as_ref().map_or(0, Bytes::len)) };
    let mut download = begin();
    // Read the first chunk now, so that a rejected request produces an error page instead of a failed download.
    let first = download.chunk().await?;
    let rest = stream::try_unfold((download, permit), |(mut download, permit)| async {
        let chunk = download.chunk().await.map_err(|failure| failure.message)?;
        Ok(chunk.map(|chunk| (chunk, (download, permit))))
    });
    Ok(PageResponse::Download {
        name,
        length,
        chunks: stream::iter(header.into_iter().chain(first).map(Ok)).chain(rest).boxed(),
    })
}

pub(super) async fn bytes(visit: PageContext) -> PageOutcome {
    let part = KeyOrValue::BOTH.into_iter().find(|part| part.name() == visit.parameters[3]);
    let part = part.ok_or_else(|| PageFailure::not_found("Invalid download link: it must end in /key or /value"))?;
    let (_, permit) = visit.reader()?;
    let (record, content, _) = requested_record(&visit, &visit.parameters[1], &visit.parameters[2]).await?;
    let bytes = stored_part(&content, part).cloned();
    let bytes = bytes.ok_or_else(|| PageFailure::not_found(format!("The {} of this record is null", part.name())))?;
    let name = format!("{}-{}-{}.{}", visit.parameters[0], record.partition, record.offset, part.name());
    // The permit is held until the browser has received the bytes.
    let length = Some(bytes.len());
    let chunks = stream::iter([Ok(bytes)]).map(move |chunk| (chunk, &permit).0);
    Ok(PageResponse::Download { name, length, chunks: chunks.boxed() })
}

fn write_line(
    out: &mut Vec<u8>,
    record: &ScannedRecord,
    matcher: &RecordMatcher,
    format: &DownloadFormat,
    worker: &mut SchemaWorker,
) -> Result<(), PageFailure> {
    let named = || format!("The record at offset {} of partition {}", record.offset, record.partition);
    let content = record.content.as_ref().ok_or_else(|| too_large(&named(), matcher))?;
    let parts = match format {
        DownloadFormat::Raw => [None, None],
        _ => KeyOrValue::BOTH.map(|part| matcher.decoder.decode(content, part, worker)),
    };
    let shown = StoredRecordRef::new(&matcher.topic, record.partition, &record.batch, content);
    if let DownloadFormat::Csv(layout) = format {
        let [key, value] = parts.each_ref().map(|part| part.as_ref().map(|part| &part.bytes[..]));
        layout.write(out, &StoredRecordRef { key, value, ..shown });
    } else {
        write_decoded_line(out, &shown, |part| parts[part as usize].as_ref().map(line_field));
    }
    Ok(())
}

fn line_field(decoded: &DecodedPart) -> DecodedField<'_> {
    let bytes = Some(&decoded.bytes[..]);
    let text = str::from_utf8(&decoded.bytes).unwrap_or_default();
    if let Some(why) = &decoded.failure {
        return DecodedField::Failed(bytes, why);
    }
    let schema = decoded.schema.as_ref().map(|schema| SchemaRef::Id(schema.id));
    let json = |json| DecodedField::Json { json, schema, message: decoded.message.clone() };
    match decoded.format {
        PartFormat::Schema | PartFormat::Protobuf | PartFormat::Int | PartFormat::Long => json(text),
        // JSON has no number for NaN or infinity.
        PartFormat::Double if text.ends_with(|last: char| last.is_ascii_digit()) => json(text),
        PartFormat::Json if !is_json(text) => json(text.trim_ascii()),
        PartFormat::Json | PartFormat::Auto => DecodedField::Plain(bytes),
        _ => DecodedField::Text(text),
    }
}

impl RangeDownload {
    async fn length(&mut self) -> Result<usize, PageFailure> {
        let mut length = 0;
        while let Some(chunk) = self.chunk().await? {
            length += chunk.len();
        }
        Ok(length)
    }

    /// Returns the next chunk of lines, which may be empty, or `None` at the end.
    async fn chunk(&mut self) -> Result<Option<Bytes>, PageFailure> {
        if self.pending.is_empty() {
            let Some(records) = self.read().await? else { return Ok(None) };
            self.pending = records.into();
        }
        let matcher = Arc::clone(&self.matcher);
        let format = Arc::clone(&self.format);
        let mut pending = std::mem::take(&mut self.pending);
        let written = self.matcher.registry.work_exclusive(move |worker| {
            let mut lines = Vec::new();
            while lines.len() < CHUNK_BYTES
                && let Some(record) = pending.pop_front()
            {
                write_line(&mut lines, &record, &matcher, &format, worker)?;
            }
            lines.shrink_to_fit();
            Ok::<_, PageFailure>((lines, pending))
        });
        let (lines, pending) = written.await?;
        self.pending = pending;
        Ok(Some(lines.into()))
    }

    /// Returns the next list of records, which may be empty, or `None` at the end.
    async fn read(&mut self) -> Result<Option<Vec<ScannedRecord>>, PageFailure> {
        if self.scan.as_ref().is_none_or(|scan| scan.windows.is_spent()) {
            let ranges = self.later.pop_first().map(|next| OffsetRanges::from([next]));
            let begin =
                |ranges| RecordScan::new(&self.matcher, &ranges, ScanOrder::OldestFirst, CHUNK.rows, |it, _, _| it);
            self.scan = ranges.map(begin);
        }
        let Some(scan) = &mut self.scan else { return Ok(None) };
        scan.copies = LINE_COPIES;
        if std::mem::replace(&mut self.has_begun, true) {
            scan.memory_wait = RESUME_MEMORY_WAIT;
        }
        let records = scan.advance(CHUNK).await?;
        if let Some(why) = scan.failures.pop() {
            return Err(PageFailure::new(503, why));
        } else if scan.deleted > 0 {
            return Err(PageFailure::new(409, "Some records were deleted during the download"));
        }
        Ok(Some(records))
    }
}
