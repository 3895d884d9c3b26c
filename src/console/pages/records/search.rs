//! Record search. The page initially contains the matches from a short first step. The script then requests the rest as
//! a stream of updates; without JavaScript, a link leads to the next step.
//!
//! Invariants: the "Continue" link specifies exactly the offsets that have not been searched, so a search stops at the
//! end offsets that the topic had when the search began. A run stops at the limits of [`RUN`], or when the browser
//! disconnects.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use maud::{Markup, html};
use tokio::time::Instant;

use super::filter::RecordFilter;
use super::formats::PartFormat;
use super::merge::offset_count;
use super::scan::{RecordMatcher, RecordScan, ScanLimits};
use super::selection::{RecordSelection, order_of, selection_link};
use super::table::{RecordRow, gaps, make_row, record_rows, record_table};
use crate::kit::parts::{Tone, banner, empty};
use crate::kit::{Link, PageContext, PageFailure, PageOutcome, PageResponse, PageUpdate};
use ottla_base::ids::PartitionIndex;
use ottla_base::memory::FairPermit;
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_tools::records::Partitioner;

const FIRST_STEP: ScanLimits = ScanLimits { rows: 100, bytes: 128 << 20, time: Duration::from_secs(1) };
const RUN: ScanLimits = ScanLimits { rows: 100, bytes: 16 << 30, time: Duration::from_secs(120) };
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

struct RecordSearch {
    visit: PageContext,
    selection: RecordSelection,
    scan: RecordScan<RecordRow>,
    /// The match, offset and byte counts of the steps before this request.
    before: [u64; 3],
    found: usize,
    began: Instant,
    _permit: FairPermit,
}

/// Runs the first step of a search in a topic with `count` partitions, and renders its card.
pub(super) async fn first_step(visit: &PageContext, count: usize, filter: RecordFilter) -> Result<Markup, PageFailure> {
    let advice = key_advice(visit, count, &filter);
    let mut search = RecordSearch::begin(visit, count, filter).await?;
    let rows = search.scan.collect(FIRST_STEP).await?;
    search.found = rows.len();
    let goes_on = rows.len() < FIRST_STEP.rows && !search.scan.windows.is_spent();
    Ok(html! {
        div #gaps .stack { (gaps(visit, &search.selection, &search.scan)) }
        @if goes_on { (advice) }
        section.card data-updates=[goes_on.then(|| search.next_link())] {
            header.search-state {
                div #progress .row { (search.progress()) }
                span.once-broken { "Connection lost." }
                @if goes_on { button.small type="button" data-stop { "Stop" } }
            }
            @if rows.is_empty() && !goes_on && (search.before[0] > 0 || !search.is_whole()) {
                (empty("No more matches in the range searched", html! {}))
            } @else if rows.is_empty() && !goes_on {
                (empty("No matching records", html! { p { "Try a shorter search term or fewer filters." } }))
            } @else {
                (record_table(visit, &search.scan.matcher.columns, &rows, None))
            }
        }
    })
}

/// Streams the rest of a search to the script.
pub(super) async fn updates(visit: PageContext, count: usize, filter: RecordFilter) -> PageOutcome {
    let search = RecordSearch::begin(&visit, count, filter).await?;
    let steps = stream::unfold(Some(Box::new(search)), |search| async {
        let mut search = search?;
        let (updates, goes_on) = search.step().await;
        Some((stream::iter(updates), goes_on.then_some(search)))
    });
    Ok(PageResponse::Updates(steps.flatten().boxed()))
}

/// Suggests partitions to search for an exact key. A key is normally in one partition, but the hash that its producer
/// used is unknown.
fn key_advice(visit: &PageContext, count: usize, filter: &RecordFilter) -> Markup {
    // With a decoder, the text is not the bytes that were hashed.
    let is_plain = matches!(visit.text(PartFormat::PARAMETERS[0]), "" | "string");
    let Some(key) = filter.exact_key().filter(|_| is_plain && count > 1 && visit.text("partition").is_empty()) else {
        return html! {};
    };
    let link = |partitioner: Partitioner| {
        let partition = partitioner.partition(key.as_bytes(), count as PartitionIndex);
        html! { a href=(selection_link(visit, &[]).with("partition", partition)) { "partition " (partition) } }
    };
    html! {
        p.muted {
            "Searching one partition is faster. The Java producer sends this key to "
            (link(Partitioner::Murmur2)) ", and librdkafka sends it to "
            (link(Partitioner::Crc32)) "."
        }
    }
}

impl RecordSearch {
    async fn begin(visit: &PageContext, count: usize, filter: RecordFilter) -> Result<RecordSearch, PageFailure> {
        let (client, _permit) = visit.reader()?;
        let selection = RecordSelection::of(visit, &client, count).await?;
        let matcher = RecordMatcher::for_list(visit, &client, Some(filter)).await?;
        let scan = RecordScan::new(&matcher, &selection.ranges, order_of(visit), RUN.rows, make_row);
        let before = ["found", "searched", "bytes"].map(|name| visit.text(name).parse().unwrap_or(0));
        Ok(RecordSearch { visit: visit.clone(), selection, scan, before, found: 0, began: client.env().now(), _permit })
    }

    /// Runs one short step of the search. Returns the page updates, and whether the run continues.
    async fn step(&mut self) -> (Vec<PageUpdate>, bool) {
        let room = RUN.rows - self.found;
        let bytes = RUN.bytes - self.scan.windows.bytes();
        let mut rows = match self.scan.advance(ScanLimits { rows: room, bytes, time: UPDATE_INTERVAL }).await {
            Ok(rows) => rows,
            Err(why) => {
                return (vec![PageUpdate::append("gaps", banner(Tone::Bad, &why.message, html! {}))], false);
            }
        };
        let is_over = self.visit.state.env.now() - self.began >= RUN.time || self.scan.windows.bytes() >= RUN.bytes;
        if is_over {
            rows.extend(self.scan.flush(room - rows.len()));
        }
        self.found += rows.len();
        let mut updates = vec![
            PageUpdate::append("rows", record_rows(&self.visit, &self.scan.matcher.columns, &rows)),
            PageUpdate::replace("progress", self.progress()),
        ];
        let gaps = gaps(&self.visit, &self.selection, &self.scan);
        updates.extend((!gaps.0.is_empty()).then(|| PageUpdate::replace("gaps", gaps)));
        (updates, !is_over && self.found < RUN.rows && !self.scan.windows.is_spent())
    }

    /// The match, offset and byte counts since the search began.
    fn tally(&self) -> [u64; 3] {
        let searched = offset_count(&self.selection.ranges).saturating_sub(self.scan.left() + self.scan.deleted);
        let now = [self.found as u64, searched, self.scan.windows.bytes()];
        std::array::from_fn(|place| self.before[place].saturating_add(now[place]))
    }

    fn is_whole(&self) -> bool {
        self.scan.left() == 0 && self.selection.failures.is_empty()
    }

    fn next_link(&self) -> Link {
        let [found, searched, bytes] = self.tally();
        let link = self.selection.between(selection_link(&self.visit, &[]), &self.scan.windows.left());
        link.with("found", found).with("searched", searched).with("bytes", bytes)
    }

    fn progress(&self) -> Markup {
        let [found, searched, bytes] = self.tally();
        let left = self.scan.left();
        html! {
            span {
                strong { (grouped(found)) @if found == 1 { " match" } @else { " matches" } }
                @if self.is_whole() { " in all " } @else { " in " } (counted(searched, "offset"))
                span.muted {
                    " " span.nowrap { "(" (byte_size(bytes)) ")" }
                    @if left > 0 { "; " (grouped(left)) " left to search" }
                }
            }
            @if left > 0 {
                progress value=(searched) max=(searched.saturating_add(left)) aria-label="Searched" {}
                a.button.small.unless-running href=(self.next_link()) { "Continue" }
            }
        }
    }
}
