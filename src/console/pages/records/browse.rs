//! A topic's Records tab: one page of records, with links to older and newer pages.

use std::ops::Range;
use std::time::Duration;

use maud::{Markup, html};

use super::controls::{records_page, selection_form};
use super::merge::{OffsetRanges, offset_count};
use super::scan::{RecordMatcher, RecordScan, ScanLimits, filter_of};
use super::search;
use super::selection::{RecordSelection, order_of, partition_count, selection_link};
use super::table::{gaps, make_row, record_table};
use super::window::ScanOrder;
use crate::kit::parts::{command, empty};
use crate::kit::{Link, PageContext, PageFailure, PageOutcome};
use ottla_base::ids::Offset;
use ottla_base::phrases::{counted, grouped, shell_quote};

const PAGE: ScanLimits = ScanLimits { rows: 50, bytes: 512 << 20, time: Duration::from_secs(5) };

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let count = partition_count(&visit.client(), &visit.parameters[0]).await?;
    let list = match filter_of(&visit) {
        Ok(Some(filter)) if visit.wants_updates => return search::updates(visit, count, filter).await,
        Ok(Some(filter)) => search::first_step(&visit, count, filter).await,
        Ok(None) => list(&visit, count).await,
        Err(failure) => Err(failure),
    };
    let page = records_page(&visit);
    let form = Box::pin(selection_form(&visit, count)).await;
    match list {
        Ok(list) => page.body(html! { (form) (list) }).show(),
        Err(failure) if failure.status == 403 => Err(failure),
        Err(failure) => page.failed(&failure).body(form).show(),
    }
}

async fn list(visit: &PageContext, count: usize) -> Result<Markup, PageFailure> {
    let client = visit.client();
    let order = order_of(visit);
    let selection = RecordSelection::of(visit, &client, count).await?;
    let _turn = visit.acquire_record_permit().await;
    // A page starts at the position given in its link, so it may have to be read in the reverse of its display order.
    let direction = match (visit.text("after"), visit.text("before")) {
        ("", "") => order,
        ("", _) => ScanOrder::NewestFirst,
        (_, "") => ScanOrder::OldestFirst,
        _ => order,
    };
    let sieve = RecordMatcher::for_list(visit, &client, None).await?;
    let mut scan = RecordScan::new(&sieve, &selection.ranges, direction, PAGE.rows, make_row);
    let mut rows = scan.collect(PAGE).await?;
    if direction != order {
        rows.reverse();
    }
    let shown = scan.windows.left().into_iter().zip(selection.ranges.values()).map(|((partition, left), all)| {
        (partition, if direction == ScanOrder::NewestFirst { left.end..all.end } else { all.start..left.start })
    });
    let pager = pager(visit, &selection, &shown.collect(), order);
    Ok(html! {
        (gaps(visit, &selection, &scan))
        section.card {
            @if !rows.is_empty() || !pager.0.is_empty() {
                header { span.muted { (extent(&selection)) } div.tools { (pager) } }
            }
            @if rows.is_empty() {
                (nothing(visit, &selection))
            } @else {
                (record_table(visit, &sieve.columns, &rows, None))
            }
            @if rows.len() > PAGE.rows / 4 && !pager.0.is_empty() { footer { div.tools { (pager) } } }
        }
    })
}

/// Links to the pages before and after the displayed offsets, in the list's sort order.
fn pager(visit: &PageContext, selection: &RecordSelection, shown: &OffsetRanges, order: ScanOrder) -> Markup {
    let link = |name, edge: fn(&Range<Offset>) -> Offset, is_beyond: fn(&Offset, &Offset) -> bool| {
        let has_more = shown.values().zip(selection.chosen.values()).any(|(at, all)| is_beyond(&edge(all), &edge(at)));
        has_more.then(|| selection_link(visit, &[]).with(name, selection.places(shown, edge)))
    };
    let older = ("Older", link("before", |range| range.start, Offset::lt));
    let newer = ("Newer", link("after", |range| range.end, Offset::gt));
    let (first, sides): (_, [(&str, Option<Link>); 2]) = match order {
        ScanOrder::NewestFirst => ("Newest", [newer, older]),
        ScanOrder::OldestFirst => ("Oldest", [older, newer]),
    };
    html! {
        @if sides[0].1.is_some() { a.button.small.quiet href=(selection_link(visit, &[])) { (first) } }
        @for (name, link) in &sides { @if let Some(link) = link { a.button.small href=(link) { (name) } } }
    }
}

/// Describes the selection as a number of offsets, not records, because transaction markers and compaction leave
/// offsets without records.
fn extent(selection: &RecordSelection) -> String {
    let chosen = offset_count(&selection.chosen);
    let stored = offset_count(&selection.stored);
    let part = if chosen < stored { format!("{} of ", grouped(chosen)) } else { String::new() };
    match Vec::from_iter(&selection.stored)[..] {
        [(partition, Range { start, end })] if start < end => {
            format!("{part}{} in partition {partition}, from {start} to {}", counted(stored, "offset"), end - 1)
        }
        _ => format!("{part}{} in {}", counted(stored, "offset"), counted(selection.stored.len(), "partition")),
    }
}

fn nothing(visit: &PageContext, selection: &RecordSelection) -> Markup {
    let line = format!("echo hello | ottla produce {}", shell_quote(&visit.parameters[0]));
    let why = |title, why| empty(title, html! { p { (why) } });
    if !selection.failures.is_empty() || selection.unstable > 0 && offset_count(&selection.stored) == 0 {
        why("No records to show", "See the notice above for details.")
    } else if offset_count(&selection.ranges) > 0 {
        why(
            "No records here",
            "These offsets belong to transaction markers, aborted records, or records removed by compaction.",
        )
    } else if offset_count(&selection.stored) > 0 {
        why("No records in this range", "Try a different offset or time, or clear the filters.")
    } else if selection.stored.values().any(|range| range.end > 0) {
        why("No records remain", "All records have expired or were deleted.")
    } else {
        empty("No records yet", html! { p { "Produce one here, or from the command line:" } (command(&line)) })
    }
}
