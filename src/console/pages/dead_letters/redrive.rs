//! Redrive of dead-letter records: a page that shows a dry run, and the real run that its form starts.
//!
//! Invariants: the form carries the offsets that the dry run examined and the number of records that it would send, and
//! the real run stays within both. If the browser disconnects, the run stops at a point where progress has been saved
//! for everything sent.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use maud::{Markup, html};
use tokio::sync::watch;

use super::causes::causes_link;
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, banner, card, name};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse, PageUpdate};
use crate::pages::records::partition_count;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{counted, grouped};
use ottla_tools::ToolError;
use ottla_tools::redrive::{RedrivePlan, RedriveProgress, RedriveReport, RedriveScope, run_scoped};
use ottla_web::{Operation, ResourceType};

const DRY_RUN_TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit of a run for a browser without JavaScript, which waits without progress updates.
const NO_SCRIPT_TIME_MAX: Duration = Duration::from_secs(20);
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);
const REASONS_SHOWN_MAX: usize = 20;

/// The report of a run, and the error if it ended early.
type RedriveResult = (RedriveReport, Result<(), ToolError>);

pub(super) async fn preview(visit: PageContext) -> PageOutcome {
    let (plan, scope) = requested(&visit).await?;
    let plan = RedrivePlan { is_dry_run: true, ..plan };
    let (client, _permit) = visit.reader()?;
    let deadline = client.env().now() + DRY_RUN_TIME_MAX;
    let mut unread = 0;
    let mut watch = |progress: RedriveProgress| {
        unread = progress.total - progress.scanned_offsets;
        if client.env().now() < deadline { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let (report, ended) = Box::pin(run_scoped(&client, &plan, &scope, &mut watch)).await;
    let page =
        ConsolePage::new(MenuEntry::DEAD_LETTERS, "Redrive").below(&plan.topic, causes_link(&visit, &plan.topic));
    if let Err(why) = ended {
        return page.failed(&PageFailure::invalid(why)).body(options(&visit)).show();
    }
    let body = html! {
        div.until-started { (verdict(&plan, &report)) }
        @if unread > 0 {
            @let title = format!("The dry run timed out before it read the last {}", counted(unread, "offset"));
            (banner(Tone::Warn, &title, html! {
                p { "After this redrive completes, run another one to send the remaining records." }
            }))
        }
        div.until-started { (sources(&visit, &report)) }
        div.columns.ragged {
            @if report.sent() > 0 { (card("Start redrive", confirmation(&visit, &plan, &report))) }
            (options(&visit))
        }
    };
    page.summary(html! { span.until-started { "The counts come from a dry run. No records have been sent yet." } })
        .body(body)
        .show()
}

pub(super) async fn send(visit: PageContext) -> PageOutcome {
    let (plan, scope) = requested(&visit).await?;
    let count = visit.number::<u64>("count", "Count")?.filter(|_| scope.offsets.is_some());
    let count = count.ok_or_else(|| PageFailure::invalid("Preview the redrive before you start it"))?;
    let rate = visit.number::<std::num::NonZeroU32>("rate", "Rate limit")?.map(u32::from);
    let plan = RedrivePlan { rate, records_max: Some(count), ..plan };
    let (client, permit) = visit.reader()?;
    let env = client.env().clone();
    let back = causes_link(&visit, &plan.topic);
    let principal = visit.caller.name();
    let deadline = (!visit.wants_updates).then(|| env.now() + NO_SCRIPT_TIME_MAX);
    let (teller, progress) = watch::channel(0);
    // Run in a separate task, because a dropped request could otherwise be cancelled between sending records and saving
    // progress.
    let run = env.spawn(async move {
        let mut watch = |progress: RedriveProgress| {
            let is_late = deadline.is_some_and(|deadline| client.env().now() >= deadline);
            if teller.send(progress.sent).is_err() || is_late {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let (report, ended) = Box::pin(run_scoped(&client, &plan, &scope, &mut watch)).await;
        let topic = &plan.topic;
        let to = &plan.to;
        let sent = report.sent();
        let refused = report.refused();
        let error = ended.as_ref().err().map(|why| &why.0);
        tracing::info!(?principal, ?topic, ?to, sent, refused, ?error, "redrive ended");
        drop(permit);
        (report, ended)
    });
    let end = async move { run.await.unwrap_or_else(|why| (RedriveReport::default(), Err(why.to_string().into()))) };
    if !visit.wants_updates {
        let end = end.await;
        drop(progress);
        let page = ConsolePage::new(MenuEntry::DEAD_LETTERS, "Redrive").below(visit.text("name"), back.clone());
        return match outcome(&end, count) {
            (Tone::Good, sentence) => PageResponse::done(back, sentence),
            (Tone::Bad, sentence) => page.failed(&PageFailure::new(409, sentence)).body(reasons(&end.0)).show(),
            (tone, sentence) => page.body(banner(tone, &sentence, reasons(&end.0))).show(),
        };
    }
    let changes = stream::unfold((progress, env), move |(mut progress, env)| async move {
        env.sleep(UPDATE_INTERVAL).await;
        progress.changed().await.ok()?;
        let sent = *progress.borrow_and_update();
        let shown = html! {
            div.row {
                progress value=(sent) max=(count) aria-label="Sent" {}
                (grouped(sent)) " of " (grouped(count)) " sent"
            }
        };
        Some((shown, (progress, env)))
    });
    let last = stream::once(async move {
        let end = end.await;
        let (tone, sentence) = outcome(&end, count);
        banner(tone, &sentence, html! { (reasons(&end.0)) p { a href=(back) { "Back to dead-letter topic" } } })
    });
    Ok(PageResponse::Updates(changes.chain(last).map(|shown| PageUpdate::replace("progress", shown)).boxed()))
}

/// Parses the plan and scope from the request, and checks that the caller may read the dead-letter records and save
/// progress.
async fn requested(visit: &PageContext) -> Result<(RedrivePlan, RedriveScope), PageFailure> {
    let topic = visit.text("name");
    let to = Some(visit.text("to")).filter(|to| !to.is_empty()).map(str::to_owned);
    let mut plan = RedrivePlan { to, again: visit.flag("again"), is_from_console: true, ..RedrivePlan::of(topic) };
    plan.filter.origins.extend(Some(visit.text("from")).filter(|from| !from.is_empty()).map(str::to_owned));
    partition_count(&visit.client(), topic).await?;
    // Without permission on the group, a run would fail only after it had already sent records.
    for (kind, noun, named) in [(ResourceType::Topic, "topic", topic), (ResourceType::Group, "group", &plan.memory)] {
        if !visit.caller.may(Operation::Read, kind, named) {
            let why = format!("To redrive, {} needs Read permission on {noun} {named}", visit.caller.name());
            return Err(PageFailure::new(403, why));
        }
    }
    let damaged = || PageFailure::invalid("The record selection is invalid");
    let fields = visit.form.as_deref().unwrap_or(&visit.query);
    let causes = fields.all("cause").map(|id| u64::from_str_radix(id, 16).map_err(|_| damaged()));
    let offsets = Some(visit.text("offsets")).filter(|text| !text.is_empty());
    let offsets = offsets.map(|text| parse_offsets(text).ok_or_else(damaged)).transpose()?;
    Ok((plan, RedriveScope { offsets, causes: causes.collect::<Result<_, _>>()? }))
}

/// Parses a comma-separated list of ranges, each in the format `partition.first.end`.
fn parse_offsets(text: &str) -> Option<BTreeMap<PartitionIndex, Range<Offset>>> {
    let ranges = text.split(',').map(|range| match Vec::from_iter(range.split('.'))[..] {
        [partition, first, end] => Some((partition.parse().ok()?, first.parse().ok()?..end.parse().ok()?)),
        _ => None,
    });
    ranges.collect()
}

/// The hidden fields that both forms pass on.
fn choice(visit: &PageContext) -> Markup {
    html! { (hidden("name", visit.text("name"))) @for id in visit.query.all("cause") { (hidden("cause", id)) } }
}

fn verdict(plan: &RedrivePlan, report: &RedriveReport) -> Markup {
    let place = plan.to.as_ref().map_or("back to the source topic".to_owned(), |to| format!("to {to}"));
    let sentence = match (report.sent(), report.refused()) {
        (0, 0) => "Nothing to send: these records were already redriven or have been deleted".to_owned(),
        (0, refused) => format!("{} cannot be sent", counted(refused, "record")),
        (sent, 0) => format!("{} would be sent {place}", counted(sent, "record")),
        (sent, refused) => {
            format!("{} would be sent {place}; {} cannot be sent", counted(sent, "record"), grouped(refused))
        }
    };
    banner(if report.refused() > 0 { Tone::Warn } else { Tone::Plain }, &sentence, reasons(report))
}

fn reasons(report: &RedriveReport) -> Markup {
    html! {
        @for (why, count) in report.reasons().iter().take(REASONS_SHOWN_MAX) {
            p { (counted(*count, "record")) ": " (name(why)) }
        }
    }
}

fn sources(visit: &PageContext, report: &RedriveReport) -> Markup {
    let rows: Vec<_> = report.topics().iter().filter(|(_, counts)| counts.sent + counts.refused > 0).collect();
    let table = Listing::new("Sources", &rows)
        .column("Source", |(topic, _)| name(topic))
        .number("To send", |(_, counts)| Some(counts.sent), grouped)
        .number("Cannot be sent", |(_, counts)| Some(counts.refused), grouped)
        .number("Not selected", |(_, counts)| Some(counts.left_out), grouped);
    html! { @if !rows.is_empty() { (table.render(visit)) } }
}

fn options(visit: &PageContext) -> Markup {
    let form = html! {
        form.stack {
            (choice(visit))
            @if !visit.text("offsets").is_empty() { (hidden("offsets", visit.text("offsets"))) }
            (field(visit, "from", "Source topic").placeholder("All topics").text())
            (field(visit, "to", "Destination topic").placeholder("Each record's source topic").text())
            (field(visit, "again", "Include records that an earlier redrive already resent").checkbox())
            div.row { button { "Update preview" } }
        }
    };
    card("Options", form)
}

fn confirmation(visit: &PageContext, plan: &RedrivePlan, report: &RedriveReport) -> Markup {
    let sources = report.topics().iter().filter(|(_, counts)| counts.sent > 0);
    let mut targets = sources.map(|(source, _)| plan.to.as_ref().unwrap_or(source));
    if let Some(denied) = targets.find(|topic| !visit.caller.may_see(Operation::Write, ResourceType::Topic, topic)) {
        return html! { p { "To send these records, you need Write permission on topic " (name(denied)) "." } };
    }
    let offsets =
        report.reached().iter().map(|(partition, range)| format!("{partition}.{}.{}", range.start, range.end));
    html! {
        form.stack method="post" action=(visit.link(&["dead-letters", "redrive"])) data-updates {
            (choice(visit))
            (hidden("from", visit.text("from"))) (hidden("to", visit.text("to"))) (hidden("again", visit.text("again")))
            (hidden("offsets", &offsets.collect::<Vec<_>>().join(","))) (hidden("count", &report.sent().to_string()))
            (field(visit, "rate", "Rate limit").initial("100")
                .hint("Records per second. Leave empty for no limit.").number())
            p.muted {
                "The records stay in the dead-letter topic. Group " (name(&plan.memory))
                " tracks which records were sent."
            }
            div.row {
                button.primary { "Send " (counted(report.sent(), "record")) }
                button type="button" data-stop { "Stop" }
            }
            div #progress {}
            p.once-stopped { "Stopped. Progress is saved, but the number of records sent may be slightly higher than \
                shown." }
            p.once-broken { "The redrive was interrupted. Reload the page to see the remaining records." }
        }
    }
}

fn outcome((report, ended): &RedriveResult, count: u64) -> (Tone, String) {
    let sent = format!("{} of {} sent", grouped(report.sent()), counted(count, "record"));
    match ended {
        Err(why) => (Tone::Bad, format!("{sent}. The redrive failed: {why}")),
        Ok(()) if report.sent() < count => (Tone::Warn, format!("{sent}. Preview again to see the remaining records")),
        Ok(()) => (Tone::Good, sent),
    }
}
