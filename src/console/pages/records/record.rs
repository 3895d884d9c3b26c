//! The page for one record. For a dead-letter record, it also shows the original record alongside.
//!
//! The script also loads this page, with `inline=true`, to expand a row of a list.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use maud::{Markup, html};

use super::decoding::{stored_part, subject_link, type_name};
use super::delivery::DelayTopic;
use super::merge::OffsetRanges;
use super::scan::{RecordMatcher, RecordScan, ScanLimits};
use super::selection::{record_link, records_link};
use super::values::{as_text, clock, excerpt, printable_lines, whole};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::parts::{Tone, badge, banner, card, name, properties};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{byte_size, counted, format_duration};
use ottla_records::due::DELIVER_AT;
use ottla_records::{Header, Record};
use ottla_registry::SchemaWorker;
use ottla_tools::records::KeyOrValue;
use ottla_tools::records::json_text::readable;
use ottla_tools::redrive::DeadLetterOrigin;
use ottla_web::{Operation, ResourceType};

const SINGLE_RECORD: ScanLimits = ScanLimits { rows: 1, bytes: 256 << 20, time: Duration::from_secs(5) };
const HEADERS_SHOWN_MAX: usize = 100;
/// Large enough for a stack trace.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// A fully read record, its content, and the `RecordMatcher` of its topic.
type WholeRecord = (ScannedRecord, Record, Arc<RecordMatcher>);

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let topic = &*visit.parameters[0];
    let _turn = visit.acquire_record_permit().await;
    let found = requested_record(&visit, &visit.parameters[1], &visit.parameters[2]).await?;
    let record = found.0.clone();
    let sieve = Arc::clone(&found.2);
    let origin = DeadLetterOrigin::read(&found.1.headers);
    let partition = record.partition;
    let offset = record.offset;
    let [older, newer] = if visit.flag("inline") { [None; 2] } else { neighbours(&visit, &sieve, &record).await? };
    let original = match (origin.partition, origin.offset) {
        (Some(partition), Some(offset)) => Some(read(&visit, &origin.topic, partition, offset).await),
        _ => None,
    };
    let may_produce = visit.caller.may_see(Operation::Write, ResourceType::Topic, topic);
    let actions = html! {
        @for (label, neighbour) in [("Older", older), ("Newer", newer)] {
            @if let Some(next) = neighbour {
                a.button href=(record_link(&visit, topic, partition, next)) { (label) }
            }
        }
        @if !origin.topic.is_empty() {
            @let link = visit.link(&["dead-letters", "redrive"]).with("name", topic);
            a.button href=(link.with("offsets", format!("{partition}.{offset}.{}", offset + 1))) { "Redrive" }
        } @else if may_produce {
            a.button href=(records_link(&visit, topic, &["new"]).with("copy", format!("{partition}.{offset}"))) {
                "Produce a copy"
            }
        }
    };
    let delay_topic = Box::pin(DelayTopic::load(&visit, &visit.client())).await;
    let delivery = delay_topic.map(|topic| topic.state_of(&record, &found.1));
    let rendering = visit.clone();
    let body = visit.registry().work(move |worker| body(&rendering, &found, &origin, original, worker)).await;
    ConsolePage::new(MenuEntry::TOPICS, format!("Partition {partition}, offset {offset}"))
        .below(topic, records_link(&visit, topic, &[]))
        .summary(html! { (summary(&visit, &record)) @if let Some(delivery) = delivery { (delivery) } })
        .actions(actions)
        .body(body)
        .show()
}

/// The offsets of the previous and the next record in the same partition.
async fn neighbours(
    visit: &PageContext,
    sieve: &Arc<RecordMatcher>,
    record: &ScannedRecord,
) -> Result<[Option<Offset>; 2], PageFailure> {
    let partition = record.partition;
    let offset = record.offset;
    let (start, end) = visit.client().ends(&sieve.topic, partition).await?;
    let older = first_of(sieve, partition, start.min(offset)..offset, ScanOrder::NewestFirst).await;
    let newer = first_of(sieve, partition, offset + 1..end.max(offset + 1), ScanOrder::OldestFirst).await;
    Ok([older, newer].map(|found| Some(found.ok()??.offset)))
}

/// Reads a record from the topic of this request.
pub(super) async fn requested_record(
    visit: &PageContext,
    partition: &str,
    offset: &str,
) -> Result<WholeRecord, PageFailure> {
    let place = partition.parse().ok().zip(offset.parse().ok());
    let (partition, offset) = place.ok_or_else(|| PageFailure::not_found("Invalid partition or offset in the URL"))?;
    read(visit, &visit.parameters[0], partition, offset).await
}

async fn read(
    visit: &PageContext,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) -> Result<WholeRecord, PageFailure> {
    let client = visit.client();
    let missing =
        |why: &str| PageFailure::not_found(format!("{topic}-{partition} has no record at offset {offset}: {why}"));
    match client.ends(topic, partition).await? {
        (start, _) if offset < start => return Err(missing(&format!("records before offset {start} were deleted"))),
        (_, end) if offset >= end => {
            return Err(missing(&format!(
                "records at or after the last stable offset ({end}) have not been written or committed yet"
            )));
        }
        _ => {}
    }
    let sieve = RecordMatcher::new(visit, &client, topic, None).await?;
    let found = first_of(&sieve, partition, offset..offset + 1, ScanOrder::OldestFirst).await?;
    let mut record = found.ok_or_else(|| missing("it is a transaction marker, was aborted, or was compacted"))?;
    let content = record.content.take().ok_or_else(|| too_large("This record", &sieve))?;
    // The record's memory stays reserved for the lifetime of the `RecordMatcher` that is returned with it.
    _ = sieve.record_permit.set(sieve.memory.reserve(content.held_bytes()).await?);
    Ok((record, content, sieve))
}

/// The error for a record that a scan found but did not read because it is too large.
pub(super) fn too_large(record: &str, sieve: &RecordMatcher) -> PageFailure {
    let most = byte_size(sieve.record_bytes_max as u64);
    let why =
        format!("{record} has too many headers or is larger than {most}, a limit derived from ottla.memory.bytes");
    PageFailure::new(413, format!("{why}. Use ottla consume to read the record"))
}

async fn first_of(
    sieve: &Arc<RecordMatcher>,
    partition: PartitionIndex,
    offsets: Range<Offset>,
    order: ScanOrder,
) -> Result<Option<ScannedRecord>, PageFailure> {
    let mut scan = RecordScan::new(sieve, &OffsetRanges::from([(partition, offsets)]), order, 1, |record, _, _| record);
    let found = scan.collect(SINGLE_RECORD).await?.pop();
    scan.failures.pop().map_or(Ok(found), |why| Err(PageFailure::new(503, why)))
}

fn summary(visit: &PageContext, record: &ScannedRecord) -> Markup {
    let batch = &record.batch;
    let age_ms = visit.now_ms().saturating_sub(record.timestamp_ms);
    let codec = batch.codec().ok().filter(|codec| *codec != ottla_records::Codec::None);
    html! {
        @if batch.timestamp_type_is_append() { "Appended " } @else { "Created " }
        (clock(record.timestamp_ms)) " " span.zone { "UTC" }
        @if record.timestamp_ms >= 0 && age_ms >= 1000 { ", " (format_duration(age_ms)) " ago" }
        @if batch.has_producer() { " · producer " (batch.producer_id) }
        @if batch.is_transactional() { " · in a committed transaction" }
        @if let Some(codec) = codec { " · " (format!("{codec:?}").to_lowercase()) }
    }
}

fn body(
    visit: &PageContext,
    found: &WholeRecord,
    origin: &DeadLetterOrigin,
    original: Option<Result<WholeRecord, PageFailure>>,
    worker: &mut SchemaWorker,
) -> Markup {
    let own = parts(visit, found, "", worker);
    if origin.topic.is_empty() {
        return own;
    }
    let source = html! {
        @match &original {
            Some(Ok((record, ..))) => a href=(record_link(visit, &origin.topic, record.partition, record.offset)) {
                (name(&origin.topic)) ", partition " (record.partition) ", offset " (record.offset)
            },
            _ => (excerpt(origin.topic.as_bytes(), 300, None)),
        }
    };
    let rows = [
        ("Source", source),
        ("Failed in", excerpt(origin.reader.as_bytes(), 300, None)),
        ("Error", name(origin.error_line())),
        ("Redriven", html! { (counted(origin.attempts, "time")) }),
    ];
    let is_known = [true, !origin.reader.is_empty(), !origin.error.is_empty(), origin.attempts > 0];
    html! {
        (card("Failure details", properties(rows.into_iter().zip(is_known).filter_map(|(row, is)| is.then_some(row)))))
        @match original {
            Some(Ok(original)) => {
                @if original.0.timestamp_ms > found.0.timestamp_ms.saturating_add(60_000) {
                    (banner(Tone::Warn, "The record shown may not be the original record", html! {
                        p { "The record at the original offset is newer than this dead-letter record. The source topic \
                            may have been recreated." }
                    }))
                }
                div.columns { div.stack { (own) } div.stack { (parts(visit, &original, "Original ", worker)) } }
            }
            Some(Err(failure)) => {
                @let why = excerpt(failure.message.as_bytes(), 600, None);
                (banner(Tone::Plain, "Could not load the original record", html! { p { (why) } }))
                (own)
            }
            None => (own),
        }
    }
}

/// The cards for the key, value and headers, with `prefix` before each title.
fn parts(visit: &PageContext, found: &WholeRecord, prefix: &str, worker: &mut SchemaWorker) -> Markup {
    let (record, content, sieve) = found;
    let title =
        |noun: &str| if prefix.is_empty() { noun.to_owned() } else { format!("{prefix}{}", noun.to_lowercase()) };
    let partition = record.partition.to_string();
    let offset = record.offset.to_string();
    let download = |part: KeyOrValue| records_link(visit, &sieve.topic, &[&partition, &offset, part.name()]);
    html! {
        @for part in KeyOrValue::BOTH {
            section.card {
                @match (stored_part(content, part), sieve.decoder.decode(content, part, worker)) {
                    (Some(stored), Some(decoded)) => {
                        @let (kind, shown) = whole(decoded.format, &decoded.bytes);
                        header {
                            h2 { (title(part.label())) }
                            @if let Some(schema) = &decoded.schema {
                                (badge(Tone::Plain, type_name(schema.schema_type.name())))
                                a href=(subject_link(visit, &schema.subject).with("version", schema.version)) {
                                    (name(&schema.subject)) ", version " (schema.version)
                                }
                                span.muted.nowrap { "schema ID " (schema.id) }
                            } @else {
                                (badge(Tone::Plain, kind))
                            }
                            @if let Some(message) = &decoded.message { code { (name(message)) } }
                            div.tools {
                                span.muted { (byte_size(stored.len() as u64)) }
                                a.button.small href=(download(part)) {
                                    "Download" span.unseen { " " (title(part.label()).to_lowercase()) }
                                }
                            }
                        }
                        div.padded.stack {
                            @if let Some(why) = &decoded.failure {
                                (banner(Tone::Warn, &format!("Not decoded: {why}"), html! {}))
                            }
                            (shown)
                        }
                    }
                    _ => header.alone {
                        h2 { (title(part.label())) }
                        span.muted { "null" @if part == KeyOrValue::Value { " (a tombstone in compacted topics)" } }
                    },
                }
            }
        }
        @if !content.headers.is_empty() { (card(&title("Headers"), headers(&content.headers))) }
    }
}

fn headers(headers: &[Header]) -> Markup {
    html! {
        dl.properties.mono {
            @for Header { key, value } in headers.iter().take(HEADERS_SHOWN_MAX) {
                dt { bdi { (excerpt(key, 200, None)) } }
                dd.lines {
                    @match value.as_deref().map(|bytes| (bytes, as_text(bytes))) {
                        None => span.muted { "null" },
                        Some((_, Some(text))) if !text.is_empty() => {
                            @let text = readable(text);
                            bdi { (printable_lines(&text[..text.floor_char_boundary(HEADER_BYTES_MAX)])) }
                            @if text.len() > HEADER_BYTES_MAX { "…" }
                            @if let Some(due_ms) = text.parse().ok().filter(|_| key == DELIVER_AT) {
                                " (" (clock(due_ms)) " " span.zone { "UTC" } ")"
                            }
                        }
                        Some((bytes, _)) => (excerpt(bytes, 768, None)),
                    }
                }
            }
        }
        @if headers.len() > HEADERS_SHOWN_MAX {
            p.muted { "Showing the first " (HEADERS_SHOWN_MAX) " of " (counted(headers.len(), "header")) "." }
        }
    }
}
