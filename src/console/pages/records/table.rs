//! Code shared by the record lists: the table, its rows, and the notices about missing records.

use std::sync::atomic::Ordering;

use maud::{Markup, html};
use regex::bytes::Regex;

use super::columns::FieldColumns;
use super::controls::column_picker;
use super::decoding::DecodedPart;
use super::formats::PartFormat;
use super::scan::{RecordMatcher, RecordScan};
use super::selection::{RecordSelection, order_of, record_link, selection_link};
use super::values::{clock, excerpt, excerpt_as};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::PageContext;
use crate::kit::parts::{Tone, badge, banner, name};
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_base::phrases::{byte_size, counted, printable};
use ottla_registry::SchemaWorker;
use ottla_tools::records::json_text::unquoted;
use ottla_tools::records::{KeyOrValue, is_binary};

/// The excerpt sizes of a key and of a value in a row.
const EXCERPT_BYTES: [usize; 2] = [80, 300];
const FIELD_EXCERPT_BYTES: usize = 100;
const FAILURES_SHOWN_MAX: usize = 5;

/// A record in a list.
pub(super) struct RecordRow {
    partition: PartitionIndex,
    offset: Offset,
    timestamp_ms: WallMillis,
    /// For a delay topic, the record's delivery state.
    delivery: Option<Markup>,
    key: Markup,
    value: ValueCells,
    bytes: Option<usize>,
}

enum ValueCells {
    /// No column is chosen, or the value has none of their fields.
    Whole(Markup),
    /// One for each column; `None` if the value lacks the field.
    Fields(Vec<Option<FieldCell>>),
}

struct FieldCell {
    shown: Markup,
    is_number: bool,
}

pub(super) fn make_row(record: ScannedRecord, matcher: &RecordMatcher, worker: &mut SchemaWorker) -> RecordRow {
    let delivery = matcher.delay_topic.get().zip(record.content.as_ref());
    let delivery = delivery.map(|(topic, content)| topic.state_of(&record, content));
    let ScannedRecord { partition, offset, timestamp_ms, content, .. } = record;
    let Some(content) = content else {
        let value = ValueCells::Whole(badge(Tone::Warn, "too large to display"));
        return RecordRow { partition, offset, timestamp_ms, delivery, key: html! {}, value, bytes: None };
    };
    let marker = |part| matcher.filter.as_ref().and_then(|filter| filter.marker(part));
    let line = |part: KeyOrValue, decoded: &DecodedPart| {
        let shown = excerpt_as(decoded.format, &decoded.bytes, EXCERPT_BYTES[part as usize], marker(part));
        html! {
            bdi.clip.mono dir="ltr" { (shown) }
            @if let Some(why) = &decoded.failure { small.clip { "Not decoded: " (name(why)) } }
        }
    };
    let key = match matcher.decoder.decode(&content, KeyOrValue::Key, worker) {
        Some(decoded) => line(KeyOrValue::Key, &decoded),
        None => html! { span.muted { "null" } },
    };
    let value = match matcher.decoder.decode(&content, KeyOrValue::Value, worker) {
        Some(decoded) => {
            // Field number 0 is invalid, so the first byte of a Protobuf message is at least 8.
            let may_be_protobuf = || decoded.bytes.first().is_some_and(|tag| *tag >= 8) && is_binary(&decoded.bytes);
            if decoded.format == PartFormat::Auto && decoded.failure.is_none() && may_be_protobuf() {
                matcher.has_binary_value.store(true, Ordering::Relaxed);
            }
            match matcher.columns.cells(&decoded.bytes, |json| field_cell(json, marker(KeyOrValue::Value))) {
                Some(cells) if decoded.failure.is_none() => ValueCells::Fields(cells),
                _ => ValueCells::Whole(line(KeyOrValue::Value, &decoded)),
            }
        }
        None => ValueCells::Whole(badge(Tone::Plain, "tombstone")),
    };
    let bytes = Some([content.key, content.value].iter().flatten().map(|bytes| bytes.len()).sum());
    RecordRow { partition, offset, timestamp_ms, delivery, key, value, bytes }
}

fn field_cell(json: &str, marker: Option<&Regex>) -> FieldCell {
    let text = excerpt(unquoted(json).as_bytes(), FIELD_EXCERPT_BYTES, marker);
    let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    FieldCell { shown: html! { bdi.clip.mono.muted[json == "null"] dir="ltr" { (text) } }, is_number }
}

/// A table of records whose body has the ID `rows`. A live tail sets `rows_max` and has a fixed sort order.
pub(super) fn record_table(
    visit: &PageContext,
    columns: &FieldColumns,
    rows: &[RecordRow],
    rows_max: Option<usize>,
) -> Markup {
    let (state, other) = match order_of(visit) {
        ScanOrder::NewestFirst => ("descending", "oldest"),
        ScanOrder::OldestFirst => ("ascending", "newest"),
    };
    let has_number = |column: usize| {
        let is_number = |cells: &[Option<FieldCell>]| cells[column].as_ref().is_some_and(|cell| cell.is_number);
        rows.iter().any(|row| matches!(&row.value, ValueCells::Fields(cells) if is_number(cells)))
    };
    let fields = columns.names();
    let timestamp = html! { "Timestamp (" span.zone { "UTC" } ")" };
    html! {
        (column_picker(visit, columns))
        div.scroll role="region" aria-label="Records" tabindex="0" { table.records.with-fields[!fields.is_empty()] {
            thead { tr {
                th.number scope="col" { "Offset" }
                th.number scope="col" { "Partition" }
                @if rows_max.is_some() {
                    th scope="col" { (timestamp) }
                } @else {
                    th scope="col" aria-sort=(state) {
                        a href=(selection_link(visit, &[]).with("order", other)) title={ "Show " (other) " first" } {
                            (timestamp)
                        }
                    }
                }
                th scope="col" { "Key" }
                @if fields.is_empty() { th scope="col" { "Value" } }
                @for (column, field) in fields.iter().enumerate() {
                    th.number[has_number(column)] scope="col" { (name(field)) }
                }
                th.number scope="col" { "Size" }
            } }
            tbody #rows data-rows-max=[rows_max] { (record_rows(visit, columns, rows)) }
        } }
    }
}

pub(super) fn record_rows(visit: &PageContext, columns: &FieldColumns, rows: &[RecordRow]) -> Markup {
    let fields = columns.names();
    let span = Some(fields.len()).filter(|span| *span > 1);
    html! {
        @for row in rows {
            tr.record {
                td.number {
                    button.expander type="button" aria-expanded="false"
                        aria-label={ "Details of offset " (row.offset) " in partition " (row.partition) } {}
                    a href=(record_link(visit, &visit.parameters[0], row.partition, row.offset)) { (row.offset) }
                }
                td.number { (row.partition) }
                td { (clock(row.timestamp_ms)) @if let Some(delivery) = &row.delivery { (delivery) } }
                td.key { (row.key) }
                @match &row.value {
                    ValueCells::Whole(shown) => td.value colspan=[span] { (shown) },
                    ValueCells::Fields(cells) => @for (field, cell) in fields.iter().zip(cells) {
                        @let is_number = cell.as_ref().is_some_and(|cell| cell.is_number);
                        td.field-cell.number[is_number] data-name=(printable(field)) {
                            @if let Some(cell) = cell { (cell.shown) }
                        }
                    },
                }
                td.number.muted.size { @if let Some(bytes) = row.bytes { (byte_size(bytes as u64)) } }
            }
        }
    }
}

/// The number of cells in a row.
pub(super) fn table_width(columns: &FieldColumns) -> usize {
    5 + columns.names().len().max(1)
}

/// The notices above a list: which records are missing and why, and what is needed to understand the others.
pub(super) fn gaps(visit: &PageContext, selection: &RecordSelection, scan: &RecordScan<RecordRow>) -> Markup {
    let failures: Vec<_> = selection.failures.iter().chain(&scan.failures).collect();
    html! {
        @if let Some(topic) = scan.matcher.delay_topic.get() { (topic.notice(visit)) }
        @for (part, decoder) in KeyOrValue::BOTH.into_iter().zip(&scan.matcher.decoder.proto_decoders) {
            @if let Some(Err(why)) = decoder {
                (banner(Tone::Warn, &format!("Cannot decode {}s as Protobuf", part.name()), html! {
                    p { "Cause: " (name(why)) "." }
                }))
            }
        }
        @if scan.matcher.has_binary_value.load(Ordering::Relaxed) {
            @let link = selection_link(visit, &[]).with(PartFormat::PARAMETERS[1], PartFormat::Protobuf.parameter());
            p.muted { "Some values are binary and have no schema ID. " a href=(link) { "Decode as Protobuf" } }
        }
        @if let Some(first) = scan.matcher.mismatch.get() {
            (banner(Tone::Warn, "Some records could not be compared and were skipped", html! { p { (name(first)) } }))
        }
        @if !failures.is_empty() {
            (banner(Tone::Warn, &format!("{} could not be read", counted(failures.len(), "partition")), html! {
                @for why in failures.iter().take(FAILURES_SHOWN_MAX) { p { (name(why)) } }
            }))
        }
        @if let Some(first) = scan.matcher.undecoded.get() {
            (banner(Tone::Warn, "Some records could not be decoded and were searched as raw bytes", html! {
                p { "First failure: " (name(first)) }
            }))
        }
        @if scan.deleted > 0 {
            p.muted { "Deleted before they could be read: " (counted(scan.deleted, "offset")) "." }
        }
        @if selection.unstable > 0 {
            p.muted {
                "Not shown yet: " (counted(selection.unstable, "offset")) " blocked by an "
                a href=(visit.link(&["transactions"])) { "open transaction" } "."
            }
        }
    }
}
