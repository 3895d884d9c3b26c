//! The pages for mirrors of other clusters: each topic's progress, problems, and what is not mirrored. Changes require
//! the CLI.

use maud::{Markup, html};

use super::PageRoutes;
use crate::kit::parts::{Tone, badge, banner, command, empty, name, none, unresponsive_banner};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_admin::mirror_findings::MirrorProblemKind;
use ottla_admin::mirrors::{MirrorDetails, MirrorState, MirroredTopicStatus};
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_client::diagnostics::MirrorProgressStats;
use ottla_tools::mirrors::words;

/// The number of partitions that a banner lists. Any others are only counted.
const NAMED_MAX: usize = 3;

/// A topic, or one of its partitions.
struct MirrorRow<'a> {
    mirror: &'a str,
    topic: &'a MirroredTopicStatus,
    /// The partition index or, for a topic, its partition count.
    number: usize,
    figures: MirrorProgressStats,
}

pub(super) fn routes() -> PageRoutes {
    routes![GET "/mirrors" => list, GET "/mirrors/topic" => partitions]
}

async fn list(visit: PageContext) -> PageOutcome {
    let found = visit.client().mirrors().await?;
    let nothing = html! {
        p { "A mirror copies topics from another Kafka cluster and preserves their offsets. Copying continues until \
            cutover, when you switch clients to this cluster." }
        (command("ottla cluster-mirrors --help"))
    };
    let mirrors = Listing::new("Mirrors", &found.mirrors)
        .column("Mirror", |it| html! { (name(&it.name)) small { (byte_size(it.copied_bytes)) " copied" } })
        .column("Source", |it| {
            html! { span.folded { (name(&it.bootstrap_servers)) } small { (name(&it.source_cluster_id)) } }
        })
        .column("State", |it| {
            let syncing = words::syncing(it);
            let started = words::started(it);
            html! { span.prose { (words::states(it)) } small { (syncing) ". " (name(&started)) "." } }
        })
        .or_else(empty("No mirrors", nothing))
        .render(&visit);
    let body = html! {
        div.stack { (unresponsive_banner(&found.silent)) @for mirror in &found.mirrors { (alarms(mirror)) } }
        (mirrors)
        @if !found.mirrors.is_empty() { (topics(&visit, &found.mirrors)) (notices(&visit, &found.mirrors)) }
    };
    let summary = html! { "Replication from other clusters. Only topics you have permission to describe are shown." };
    ConsolePage::new(MenuEntry::MIRRORS, "Mirrors").summary(summary).body(body).live().show()
}

async fn partitions(visit: PageContext) -> PageOutcome {
    let found = visit.client().mirrors().await?;
    let wanted = visit.text("name");
    let mut topics = found.mirrors.iter().flat_map(|mirror| mirror.topics.iter().map(move |topic| (mirror, topic)));
    let unknown = || PageFailure::not_found(format!("Topic {wanted} is not mirrored"));
    let (mirror, topic) = topics.find(|(_, topic)| topic.name == wanted).ok_or_else(unknown)?;
    let figures = topic.partitions.iter().map(MirrorProgressStats::of_partition).enumerate();
    let rows =
        Vec::from_iter(figures.map(|(number, figures)| MirrorRow { mirror: &mirror.name, topic, number, figures }));
    let table = with_stats_columns(Listing::new("Partitions", &rows).number(
        "Partition",
        |row| Some(row.number as u64),
        grouped,
    ))
    .column("Problem", |row| match topic.finding(&topic.partitions[row.number]) {
        Some(finding) => html! { span.prose { (name(&finding.text)) "." } },
        None => none(),
    })
    .render(&visit);
    ConsolePage::new(MenuEntry::MIRRORS, wanted)
        .summary(html! { "Copied by mirror " (name(&mirror.name)) " from " (name(&mirror.bootstrap_servers)) })
        .actions(html! { a.button href=(visit.first_tab_link(wanted)) { "View topic" } })
        .body(html! { div.stack { (unresponsive_banner(&found.silent)) } (table) })
        .live()
        .show()
}

fn alarms(mirror: &MirrorDetails) -> Markup {
    let kinds = [
        (MirrorProblemKind::Late, Tone::Bad, "records were written to the source after cutover"),
        (MirrorProblemKind::Failed, Tone::Bad, "mirroring failed"),
        (MirrorProblemKind::Unfetched, Tone::Warn, "cannot fetch from the source"),
        (MirrorProblemKind::LeftBehind, Tone::Plain, "some records were not copied because the cutover was forced"),
    ];
    let findings = mirror.findings();
    html! {
        @for (trouble, tone, what) in kinds {
            @let found = Vec::from_iter(findings.iter().filter(|finding| finding.trouble == trouble));
            @if !found.is_empty() {
                @let sentence = format!("Mirror {}: {what} ({})", mirror.name, counted(found.len(), "partition"));
                (banner(tone, &sentence, html! {
                    @for finding in found.iter().take(NAMED_MAX) { p { (name(&finding.to_string())) "." } }
                }))
            }
        }
        @if let Some(notice) = mirror.sync.as_ref().and_then(|sync| sync.stop_waits_for.as_ref()) {
            @let sentence = format!("Mirror {}: cutover is waiting and cannot complete yet", mirror.name);
            (banner(Tone::Warn, &sentence, html! { p { (name(&words::notice(notice))) "." } }))
        }
    }
}

fn topics(visit: &PageContext, mirrors: &[MirrorDetails]) -> Markup {
    let rows = Vec::from_iter(mirrors.iter().flat_map(|mirror| {
        mirror.topics.iter().filter_map(|topic| {
            let figures = MirrorProgressStats::of_topics([topic])?;
            Some(MirrorRow { mirror: &mirror.name, topic, number: topic.partitions.len(), figures })
        })
    }));
    let link = |topic: &str| visit.link(&["mirrors", "topic"]).with("name", topic);
    let listing = Listing::titled("Topics", &rows)
        .searched(|row| format!("{} {} {}", row.topic.name, row.mirror, row.figures.state.word()))
        .column("Topic", |row| html! { a href=(link(&row.topic.name)) { (name(&row.topic.name)) } })
        .column("Mirror", |row| name(row.mirror))
        .number("Partitions", |row| Some(row.number as u64), grouped);
    let nothing = empty("No mirrored topics", html! { p { "To start mirroring, run ottla cluster-mirrors --start." } });
    with_stats_columns(listing).or_else(nothing).render(visit)
}

/// Adds the columns for state, end offsets, lag and time lag. An unknown value sorts as the largest.
fn with_stats_columns<'a, 'b: 'a>(listing: Listing<'a, MirrorRow<'b>>) -> Listing<'a, MirrorRow<'b>> {
    let state = |row: &MirrorRow<'b>| {
        let tone = match row.figures.state {
            MirrorState::Failed => Tone::Bad,
            MirrorState::Paused | MirrorState::Stopping => Tone::Warn,
            MirrorState::Mirroring if row.figures.lag.is_none() => Tone::Warn,
            MirrorState::Mirroring => Tone::Good,
            MirrorState::Stopped => Tone::Plain,
        };
        html! { (badge(tone, row.figures.state.word())) @if row.topic.is_forced { small { "forced" } } }
    };
    let headings = ["Source end offset", "End offset", "Lag", "Time lag"].into_iter().enumerate();
    headings.fold(listing.column("State", state), |listing, (column, heading)| {
        let value = move |MirrorRow { figures, .. }: &MirrorRow<'b>| {
            let numbers = [figures.source_end, figures.end, figures.lag, figures.behind_ms.map(|ms| ms as i64)];
            Some((numbers[column].unwrap_or(i64::MAX), words::cells(figures)[column].clone()))
        };
        listing.number(heading, value, |(_, text)| text)
    })
}

fn notices(visit: &PageContext, mirrors: &[MirrorDetails]) -> Markup {
    let mut rows = Vec::from_iter(
        mirrors
            .iter()
            .flat_map(|mirror| mirror.sync.iter().flat_map(|sync| &sync.notices).map(|notice| (&mirror.name, notice))),
    );
    rows.sort_by_key(|(_, notice)| !notice.is_error);
    Listing::titled("Not mirrored", &rows)
        .column("Mirror", |(mirror, _)| name(mirror))
        .column("Type", |(_, it)| if it.is_error { badge(Tone::Bad, "Error") } else { badge(Tone::Plain, "Notice") })
        .column("Details", |(_, notice)| html! { span.prose { (name(&words::notice(notice))) "." } })
        .or_else(empty("No errors or notices", html! {}))
        .render(visit)
}
