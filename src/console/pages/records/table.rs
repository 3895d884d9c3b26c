//! What the lists of records share: the frame, the form above them, their rows, and what they say of missing records.

use maud::{Markup, html};

use super::filter::{PLACES, TESTS};
use super::scan::{RecordScan, RecordSieve};
use super::selection::{MERGED_MAX, RecordSelection, chosen_link, order_of, record_link, records_link};
use super::values::{clock, excerpt};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, badge, banner, name};
use crate::kit::{ConsolePage, Visit};
use crate::pages::topics::topic_page;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_base::phrases::{byte_size, counted};
use ottla_registry::SchemaWorker;
use ottla_tools::records::KeyOrValue;
use ottla_web::{Operation, ResourceType};

/// Of a key and of a value in a row.
const EXCERPT_BYTES: [usize; 2] = [80, 300];
const FAILURES_SHOWN_MAX: usize = 5;

/// A record in a list.
pub(super) struct RecordRow {
    partition: PartitionIndex,
    offset: Offset,
    timestamp_ms: WallMillis,
    /// Key and value.
    cells: [Markup; 2],
    bytes: Option<usize>,
}

pub(super) fn make_row(record: ScannedRecord, sieve: &RecordSieve, worker: &mut SchemaWorker) -> RecordRow {
    let ScannedRecord { partition, offset, timestamp_ms, content, .. } = record;
    let cells = KeyOrValue::BOTH.map(|part| {
        let is_value = part == KeyOrValue::Value;
        let Some(content) = &content else {
            return html! { @if is_value { (badge(Tone::Warn, "too large to display")) } };
        };
        let Some(decoded) = sieve.decoder.decode(content, part, worker) else {
            return html! { @if is_value { (badge(Tone::Plain, "tombstone")) } @else { span.muted { "null" } } };
        };
        let marker = sieve.filter.as_ref().and_then(|filter| filter.marker(part));
        html! {
            bdi.clip.mono dir="ltr" { (excerpt(&decoded.bytes, EXCERPT_BYTES[part as usize], marker)) }
            @if let Some(why) = &decoded.failure { small.clip { "Not decoded: " (name(why)) } }
        }
    });
    let bytes = content.map(|content| [content.key, content.value].iter().flatten().map(|bytes| bytes.len()).sum());
    RecordRow { partition, offset, timestamp_ms, cells, bytes }
}

/// The frame of the tab, with the buttons that lead to its other pages.
pub(super) fn records_page(visit: &Visit) -> ConsolePage {
    let topic = &*visit.parameters[0];
    let may = |operation| visit.caller.may_see(operation, ResourceType::Topic, topic);
    let live = ["from", "until", "order"].iter().fold(chosen_link(visit, &["live"]), |link, name| link.with(name, ""));
    topic_page(visit, topic, "records").actions(html! {
        @if may(Operation::Read) {
            a.button href=(live) { "Live tail" }
            a.button href=(chosen_link(visit, &["download"])) title="Download all matching records as JSON Lines" {
                "Download"
            }
        }
        @if may(Operation::Write) { a.button.primary href=(records_link(visit, topic, &["new"])) { "Produce record" } }
    })
}

/// The form that chooses the records of a topic with `count` partitions.
pub(super) fn choice_form(visit: &Visit, count: usize) -> Markup {
    let (all, cause) = (records_link(visit, &visit.parameters[0], &[]), visit.text("cause"));
    let partitions = (0..count).map(|partition| (partition.to_string(), partition.to_string()));
    let partition = field(visit, "partition", "Partition");
    html! {
        form.card.padded.filters.choice role="search" aria-label="Messages" action=(all) {
            div.field.widest {
                label for="field-q" { "Search" }
                input #field-q type="search" name="q" value=(visit.text("q")) placeholder="Text to search for"
                    autocomplete="off" autocapitalize="none" spellcheck="false";
            }
            (field(visit, "in", "Search in").select(PLACES))
            (field(visit, "name", "Name").placeholder("Header name or JSON pointer").text())
            (field(visit, "match", "Operator").select(TESTS))
            @if count > MERGED_MAX {
                (partition.initial("0").number())
            } @else if count > 1 {
                (partition.select([(String::new(), "All".to_owned())].into_iter().chain(partitions)))
            }
            (field(visit, "from", "From").placeholder("offset, time, -2h").text())
            (field(visit, "until", "Before").placeholder("now").text())
            @if !cause.is_empty() { (hidden("cause", cause)) }
            button { "Apply" }
            @if !chosen_link(visit, &[]).with("order", "").parameters().is_empty() {
                a.button.quiet href=(all) { "Clear" }
            }
        }
        @if !cause.is_empty() {
            (banner(Tone::Plain, "Showing dead-letter records for the selected cause, including redriven \
                records", html! {
                @let causes = visit.link(&["dead-letters", "topic"]).with("name", &visit.parameters[0]);
                p { a href=(causes) { "All causes" } }
            }))
        }
    }
}

/// A table whose body has the id `rows`. One that follows a topic has `rows_max`, and only one order.
pub(super) fn record_table(visit: &Visit, rows: &[RecordRow], rows_max: Option<usize>) -> Markup {
    let (state, other) = match order_of(visit) {
        ScanOrder::NewestFirst => ("descending", "oldest"),
        ScanOrder::OldestFirst => ("ascending", "newest"),
    };
    html! {
        div.scroll role="region" aria-label="Messages" tabindex="0" { table.records {
            thead { tr {
                th.number scope="col" { "Offset" }
                th.number scope="col" { "Partition" }
                @if rows_max.is_some() {
                    th scope="col" { "Timestamp (UTC)" }
                } @else {
                    th scope="col" aria-sort=(state) {
                        a href=(chosen_link(visit, &[]).with("order", other)) title={ "Show " (other) " first" } {
                            "Timestamp (UTC)"
                        }
                    }
                }
                th scope="col" { "Key" }
                th scope="col" { "Value" }
                th.number scope="col" { "Size" }
            } }
            tbody #rows data-rows-max=[rows_max] { (record_rows(visit, rows)) }
        } }
    }
}

pub(super) fn record_rows(visit: &Visit, rows: &[RecordRow]) -> Markup {
    html! {
        @for row in rows {
            tr {
                td.number {
                    a href=(record_link(visit, &visit.parameters[0], row.partition, row.offset)) { (row.offset) }
                }
                td.number { (row.partition) }
                td { (clock(row.timestamp_ms)) }
                td.key { (row.cells[0]) }
                td.value { (row.cells[1]) }
                td.number.muted { @if let Some(bytes) = row.bytes { (byte_size(bytes as u64)) } }
            }
        }
    }
}

/// Says which records a list lacks, and why; nothing if it lacks none.
pub(super) fn gaps(visit: &Visit, selection: &RecordSelection, scan: &RecordScan<RecordRow>) -> Markup {
    let failures: Vec<_> = selection.failures.iter().chain(&scan.failures).collect();
    html! {
        @if !failures.is_empty() {
            (banner(Tone::Warn, &format!("{} could not be read", counted(failures.len(), "partition")), html! {
                @for why in failures.iter().take(FAILURES_SHOWN_MAX) { p { (name(why)) } }
            }))
        }
        @if let Some(first) = scan.sieve.undecoded.get() {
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
