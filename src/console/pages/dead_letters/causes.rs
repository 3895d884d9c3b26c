//! The page that shows a topic's pending dead-letter records, grouped by source and error, and lets the user select
//! which to redrive.

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Markup, html};

use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, banner, empty, moment, name};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageOutcome};
use crate::pages::records::partition_count;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_tools::redrive::{CauseCount, DeadLetterSummary, LetterCause, RedrivePlan, survey};
use ottla_web::{Operation, ResourceType};

const SCAN_TIME_MAX: Duration = Duration::from_secs(3);

pub(super) fn causes_link(visit: &PageContext, topic: &str) -> Link {
    visit.link(&["dead-letters", "topic"]).with("name", topic)
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let topic = visit.text("name");
    let (client, _permit) = visit.reader()?;
    let plan = RedrivePlan { again: visit.flag("again"), ..RedrivePlan::of(topic) };
    let count = partition_count(&client, topic).await?;
    let found = survey(&client, &plan, count, client.env().now() + SCAN_TIME_MAX).await?;
    let may_redrive = found.letters() > 0 && visit.caller.may_see(Operation::Read, ResourceType::Group, &plan.memory);
    let body = html! {
        (notes(&plan, &found))
        form.stack.broad action=(visit.link(&["dead-letters", "redrive"])) {
            (hidden("name", topic))
            @if plan.again { (hidden("again", "true")) }
            (table(&visit, &found, may_redrive))
            @if may_redrive {
                div.row {
                    button.primary { "Preview redrive" }
                    span.muted { "Select the errors whose records you want to redrive. If you select none, all \
                        records are included. The preview does not send any records." }
                }
            }
        }
    };
    let summary = html! {
        (counted(found.letters(), "record"))
        @if !plan.again && !found.is_progress_hidden { " pending" }
        @if !found.causes.is_empty() { ", with " (counted(found.causes.len(), "cause")) }
        @if found.sent_before > 0 { "; " (grouped(found.sent_before)) " already redriven" }
    };
    let actions = html! {
        @if plan.again {
            a.button href=(causes_link(&visit, topic)) { "Show pending only" }
        } @else if found.sent_before > 0 {
            a.button href=(causes_link(&visit, topic).with("again", true)) { "Include redriven records" }
        }
        a.button href=(visit.link(&["topics", topic, "records"])) { "Browse messages" }
    };
    ConsolePage::new(MenuEntry::DEAD_LETTERS, topic).summary(summary).actions(actions).body(body).show()
}

fn table(visit: &PageContext, found: &DeadLetterSummary, may_redrive: bool) -> Markup {
    let mut rows: Vec<(&LetterCause, &CauseCount)> = found.causes.iter().collect();
    rows.sort_by_key(|(_, count)| Reverse(count.letters));
    let letters = visit.link(&["topics", visit.text("name"), "records"]);
    let nothing = match found.sent_before {
        0 => empty("No dead-letter records", html! { p { "Records that consumers fail to process appear here." } }),
        _ => empty("No pending records", html! { p { "All records were redriven. They are kept until they expire." } }),
    };
    let error = |(cause, count): &(&LetterCause, &CauseCount)| {
        let id = format!("{:x}", cause.id());
        let error = count.error.as_ref().unwrap_or(&cause.error);
        let text = if error.is_empty() {
            html! { span.muted { "No error message" } }
        } else {
            name(error)
        };
        html! {
            @if may_redrive {
                label.check { input type="checkbox" name="cause" value=(id); span.prose { (text) } }
            } @else {
                span.prose { (text) }
            }
        }
    };
    let source = |(cause, _): &(&LetterCause, &CauseCount)| {
        html! {
            @if cause.topic.is_empty() { span.muted { "unknown" } } @else { (name(&cause.topic)) }
            @if !cause.reader.is_empty() { small { "failed in " (name(&cause.reader)) } }
        }
    };
    Listing::new("Causes", &rows)
        .column("Error", error)
        .column("Source", source)
        .sorted(|a, b| a.0.cmp(b.0))
        .number("Records", |(_, count)| Some(count.letters), grouped)
        .number("Last seen", |(_, count)| Some(count.last_ms), |ms| moment(ms, visit.now_ms()))
        .column("", |(cause, _)| {
            let link = letters.clone().with("cause", format!("{:x}", cause.id()));
            html! { a.button.small href=(link) { "Show records" } }
        })
        .or_else(nothing)
        .render(visit)
}

fn notes(plan: &RedrivePlan, found: &DeadLetterSummary) -> Markup {
    html! {
        @if found.unread > 0 {
            (banner(Tone::Warn, &format!("Timed out while counting dead-letter records, with {} \
                unread", counted(found.unread, "offset")), html! {
                p { "Only the oldest records were counted. Redrive them to see the counts for newer records. To read \
                    the whole topic, use ottla redrive." }
            }))
        }
        @if found.others > 0 { p.muted { "Not shown: " (counted(found.others, "record")) " with other causes." } }
        @if found.is_progress_hidden {
            p.muted {
                "The counts may include records that were already resent, because you cannot see the offsets of the \
                 consumer group that tracks redrive progress. For accurate counts, you need Describe permission on \
                 group "
                (printable(&plan.memory)) "."
            }
        }
    }
}
