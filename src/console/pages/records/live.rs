//! Live tail of a topic: twice a second, the newest records since the last poll are added to the top of the table.
//!
//! Invariants: a poll sends at most the number of rows in [`POLL_LIMITS`], plus one row that reports the offsets it
//! skipped. The page keeps [`ROWS_MAX`] rows.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use maud::{Markup, html};
use tokio::time::Instant;

use super::filter::RecordFilter;
use super::merge::offset_count;
use super::scan::{RecordMatcher, RecordScan, ScanLimits, filter_of};
use super::selection::{MERGED_MAX, RecordSelection, partition_count, selection_link, within};
use super::table::{RecordRow, gaps, make_row, record_rows, record_table, table_width};
use super::window::ScanOrder;
use crate::kit::parts::{Tone, badge, banner};
use crate::kit::{PageContext, PageFailure, PageOutcome, PageResponse, PageUpdate};
use crate::pages::topics::topic_page;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::memory::FairPermit;
use ottla_base::phrases::{counted, grouped};
use ottla_client::KafkaClient;

const POLL_LIMITS: ScanLimits = ScanLimits { rows: 25, bytes: 64 << 20, time: Duration::from_millis(400) };
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ROWS_MAX: usize = 200;
/// Prevents a forgotten browser tab from reading forever.
const FOLLOW_TIME_MAX: Duration = Duration::from_secs(30 * 60);

struct LiveTail {
    visit: PageContext,
    client: KafkaClient,
    filter: Option<RecordFilter>,
    /// Each partition's end offset at the last poll.
    ends: BTreeMap<PartitionIndex, Offset>,
    /// Set if the view covers one partition, because the user chose it or the topic has too many.
    only_partition: Option<PartitionIndex>,
    shown: usize,
    skipped: u64,
    /// The page's warnings about missing records.
    gaps: Markup,
    mismatch: Option<String>,
    began: Instant,
    _permit: FairPermit,
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let (client, _permit) = visit.reader()?;
    let filter = filter_of(&visit)?;
    let ends = BTreeMap::new();
    let gaps = html! {};
    let began = client.env().now();
    let mut view = LiveTail {
        visit: visit.clone(),
        client,
        filter,
        ends,
        only_partition: None,
        shown: 0,
        skipped: 0,
        gaps,
        mismatch: None,
        began,
        _permit,
    };
    if visit.wants_updates {
        let looks = stream::unfold(Some(Box::new(view)), |view| async {
            let mut view = view?;
            let (updates, goes_on) = view.step().await;
            Some((stream::iter(updates), goes_on.then_some(view)))
        });
        return Ok(PageResponse::Updates(looks.flatten().boxed()));
    }
    let (selection, rows, scan) = view.poll().await?;
    let updates = visit.here().with("after", selection.places(&selection.ranges, |range| range.end));
    let body = html! {
        div #gaps .stack { (view.gaps) }
        section.card data-updates=(updates) {
            header {
                span.while-running { (badge(Tone::Good, "Live")) }
                span.once-stopped { (badge(Tone::Plain, "Stopped")) }
                span.once-broken { (badge(Tone::Bad, "Connection lost")) }
                span #progress .muted { (view.tally()) }
                span.while-expanded { (badge(Tone::Plain, "The live view is paused while a row is expanded")) }
                noscript { "JavaScript is disabled. Reload the page to see new records." }
                div.tools {
                    button.small type="button" data-stop { "Stop" }
                    a.button.small.unless-running href=(visit.here()) { "Restart" }
                }
            }
            (record_table(&visit, &scan.matcher.columns, &rows, Some(ROWS_MAX)))
        }
    };
    let back = html! { a.button href=(selection_link(&visit, &[])) { "Browse and search" } };
    topic_page(&visit, &visit.parameters[0], "records").actions(back).body(body).show()
}

impl LiveTail {
    /// Sleeps, then polls once. Returns the page updates, and whether the live tail continues.
    async fn step(&mut self) -> (Vec<PageUpdate>, bool) {
        self.client.env().sleep(POLL_INTERVAL).await;
        let mut updates = Vec::new();
        let gaps_before = self.gaps.clone();
        let mut goes_on = self.client.env().now() - self.began < FOLLOW_TIME_MAX;
        match self.poll().await {
            Ok((selection, rows, scan)) => {
                let left = scan.windows.left();
                let columns = &scan.matcher.columns;
                let skipped = offset_count(&left);
                self.shown += rows.len();
                self.skipped += skipped;
                let new = html! {
                    (record_rows(&self.visit, columns, &rows))
                    @if skipped > 0 {
                        tr.skipped { td colspan=(table_width(columns)) {
                            (counted(skipped, "offset")) " skipped because records are arriving too fast. "
                            a href=(selection.between(selection_link(&self.visit, &[]), &left)) { "Show skipped" }
                        } }
                    }
                };
                updates.extend((!new.0.is_empty()).then(|| PageUpdate::prepend("rows", new)));
            }
            Err(failure) => {
                goes_on &= failure.status >= 500 || failure.status == 429;
                self.gaps = banner(if goes_on { Tone::Warn } else { Tone::Bad }, &failure.message, html! {});
            }
        }
        updates.extend((self.gaps.0 != gaps_before.0).then(|| PageUpdate::replace("gaps", self.gaps.clone())));
        // This update is sent on every poll, so that a disconnected browser is detected.
        updates.push(PageUpdate::replace("progress", html! { (self.tally()) @if !goes_on { " Live tail ended." } }));
        (updates, goes_on)
    }

    /// Polls for the newest records since the last poll. Also returns the scan, which knows the offsets that it
    /// skipped.
    async fn poll(&mut self) -> Result<(RecordSelection, Vec<RecordRow>, RecordScan<RecordRow>), PageFailure> {
        let visit = &self.visit;
        let topic = &*self.visit.parameters[0];
        let count = partition_count(&self.client, topic).await?;
        let mut selection = RecordSelection::of(visit, &self.client, count).await?;
        self.only_partition = (count > MERGED_MAX || !visit.text("partition").is_empty()).then_some(selection.first);
        for ((partition, range), stored) in selection.ranges.iter_mut().zip(selection.stored.values()) {
            *range = within(self.ends.get(partition).copied().unwrap_or(range.start)..range.end, stored);
        }
        let matcher = RecordMatcher::for_list(visit, &self.client, self.filter.clone()).await?;
        let mut scan = RecordScan::new(&matcher, &selection.ranges, ScanOrder::NewestFirst, POLL_LIMITS.rows, make_row);
        let rows = scan.collect(POLL_LIMITS).await?;
        self.ends.extend(selection.ranges.iter().map(|(partition, range)| (*partition, range.end)));
        // A busy transactional producer has a transaction open at nearly every poll.
        if self.shown > 0 {
            selection.unstable = 0;
        }
        // Each poll creates its own `RecordMatcher`, and the warning must persist across polls.
        self.mismatch = self.mismatch.take().or_else(|| matcher.mismatch.get().cloned());
        if let Some(why) = &self.mismatch {
            _ = matcher.mismatch.set(why.clone());
        }
        self.gaps = gaps(visit, &selection, &scan);
        Ok((selection, rows, scan))
    }

    fn tally(&self) -> Markup {
        html! {
            @if self.shown == 0 { "No new records" } @else { (counted(self.shown, "new record")) }
            @if let Some(partition) = self.only_partition { " in partition " (partition) }
            @if self.filter.is_some() { " matching the search" }
            @if self.skipped > 0 { ", " (grouped(self.skipped)) " skipped" }
            "."
        }
    }
}
