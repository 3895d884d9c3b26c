//! Resets a group's offsets: the form, the preview, and the reset itself.
//!
//! Invariant: the POST carries the previewed offsets rather than the form's inputs, so the plan is never computed
//! twice.

use maud::{Markup, html};

use super::cells::{action_link, action_page, group_id, requested_report};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, banner, card, name};
use crate::kit::{Listing, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{counted, grouped};
use ottla_security::acl::{Operation, ResourceType};
use ottla_tools::groups::{
    GroupChangeError, GroupOffsetChange, GroupReport, ResetPlan, ResetTarget, TopicSelector, apply_reset, plan_reset,
};

const TITLE: &str = "Reset offsets";
const TARGETS: [(&str, &str); 6] = [
    ("earliest", "Earliest"),
    ("latest", "Latest"),
    ("time", "Timestamp"),
    ("offset", "Specific offset"),
    ("shift", "Shift by"),
    ("group", "Another group's offsets"),
];

pub(super) async fn preview(visit: PageContext) -> PageOutcome {
    let report = requested_report(&visit).await?;
    let page = action_page(&visit, TITLE);
    if visit.text("to").is_empty() {
        let busy = GroupChangeError::HasMembers { state: String::new(), members: report.overview.members };
        let body = html! {
            @if report.overview.members > 0 { (banner(Tone::Warn, &busy.to_string(), html! {})) }
            (form(&visit, &report))
        };
        return page.body(body).show();
    }
    match planned(&visit).await {
        Ok(plan) => page.body(html! { (form(&visit, &report)) (shown(&visit, &plan)) }),
        Err(failure) => page.body(form(&visit, &report)).failed(&failure),
    }
    .show()
}

pub(super) async fn apply(visit: PageContext) -> PageOutcome {
    let changes: Option<Vec<_>> = visit.text("plan").split(' ').map(parse_offset_move).collect();
    let changes =
        changes.ok_or_else(|| PageFailure::invalid("The form contains no valid offsets. Preview the reset first"))?;
    let id = group_id(&visit);
    let report = requested_report(&visit).await?;
    if let Err(why) = apply_reset(&visit.client(), id, &changes).await {
        return action_page(&visit, TITLE).body(form(&visit, &report)).failed(&why.into()).show();
    }
    PageResponse::done(visit.group_link(id), format!("Reset offsets for {}", counted(changes.len(), "partition")))
}

async fn planned(visit: &PageContext) -> Result<ResetPlan, PageFailure> {
    let chosen = match (visit.text("topic"), visit.text("partitions")) {
        ("", "") => None,
        ("", _) => return Err(PageFailure::invalid("Select a topic before you enter partitions")),
        (topic, "") => Some(TopicSelector { topic: topic.to_owned(), partitions: None }),
        (topic, partitions) => {
            let choice = format!("{topic}:{partitions}").parse();
            Some(choice.map_err(|why| PageFailure::invalid(format!("Partitions: {why}")))?)
        }
    };
    Ok(plan_reset(&visit.client(), group_id(visit), chosen.as_slice(), &target(visit)?).await?)
}

fn target(visit: &PageContext) -> Result<ResetTarget, PageFailure> {
    let value = visit.text("value");
    let expected = |what: &str| PageFailure::invalid(format!("Value: expected {what}"));
    match visit.text("to") {
        // A value would be ignored with these targets, although the user may have intended it to apply.
        "earliest" | "latest" if !value.is_empty() => {
            Err(expected("no value when you reset to Earliest or Latest. Clear the field"))
        }
        "earliest" => Ok(ResetTarget::Earliest),
        "latest" => Ok(ResetTarget::Latest),
        "time" => match ResetTarget::position(value, visit.now_ms()) {
            Ok(time @ ResetTarget::Time(_)) => Ok(time),
            _ => Err(expected("a timestamp with a time zone (2026-02-05T19:00:00Z) or a relative time (-2h)")),
        },
        "offset" => value.parse().ok().filter(|it| *it >= 0).map(ResetTarget::Offset).ok_or(expected("an offset")),
        "shift" => value.parse().map(ResetTarget::Shift).map_err(|_| expected("a number, such as 1 or -100")),
        "group" if value.is_empty() => Err(expected("a group ID")),
        "group" => Ok(ResetTarget::Group(value.to_owned())),
        _ => Err(PageFailure::invalid("Select an option in the 'Reset to' list")),
    }
}

fn form(visit: &PageContext, report: &GroupReport) -> Markup {
    let topics = report.topics();
    let topic = field(visit, "topic", "Topic");
    let options = [("", "All of the group's topics")].into_iter().chain(topics.iter().map(|topic| (*topic, *topic)));
    let hint = "For example: -2h, 2026-02-05T19:00:00Z or -100";
    let body = html! {
        form.stack action=(visit.link(&["groups", "reset"])) {
            (hidden("id", group_id(visit)))
            div.row {
                (field(visit, "to", "Reset to").select(TARGETS))
                (field(visit, "value", "Value").hint(hint).text())
            }
            div.row {
                (if topics.is_empty() { topic.required().text() } else { topic.select(options) })
                (field(visit, "partitions", "Partitions").placeholder("All").hint("For example: 0,3").text())
            }
            div.row { button.primary[visit.text("to").is_empty()] { "Preview" } }
        }
    };
    card("New offsets", body)
}

fn shown(visit: &PageContext, plan: &ResetPlan) -> Markup {
    let signed = |shift: i64| format!("{}{}", if shift > 0 { "+" } else { "" }, grouped(shift));
    let table = Listing::titled("Preview", &plan.partitions)
        .column("Topic", |planned| name(&planned.change.topic))
        .number("Partition", |planned| Some(planned.change.partition), |index| index)
        .number("Current offset", |planned| planned.change.from, grouped)
        .number(
            "New offset",
            |planned| Some((planned.change.to, planned.note())),
            |(to, note)| {
                html! { strong { (grouped(to)) } @if !note.is_empty() { small { (note) } } }
            },
        )
        .number("Change", |planned| planned.shift(), signed)
        .number("New lag", |planned| Some(planned.lag()), grouped);
    let moves: Vec<_> = plan.partitions.iter().map(|planned| written(&planned.change)).collect();
    // Pass the form's fields along, so that they can be shown again after a failure.
    let fields = ["to", "value", "topic", "partitions"].into_iter();
    let action = fields.fold(action_link(visit, "reset"), |link, field| link.with(field, visit.text(field)));
    html! {
        (banner(Tone::Plain, &plan.effect(), html! { p { "No changes have been made yet." } }))
        (table.render(visit))
        @if visit.caller.may_see(Operation::Read, ResourceType::Group, &plan.group) {
            form.row method="post" action=(action) {
                (hidden("plan", &moves.join(" ")))
                button.primary.danger { "Reset " (counted(moves.len(), "partition")) }
                a.button href=(visit.group_link(&plan.group)) { "Cancel" }
            }
        } @else {
            p.muted { "To reset these offsets, you need Read permission on the group." }
        }
    }
}

/// Encodes an offset change, such as `orders:0:17:5`. Topic names contain neither colons nor spaces.
fn written(GroupOffsetChange { topic, partition, from, to }: &GroupOffsetChange) -> String {
    format!("{topic}:{partition}:{}:{to}", from.map(|from| from.to_string()).unwrap_or_default())
}

fn parse_offset_move(word: &str) -> Option<GroupOffsetChange> {
    let [topic, partition, from, to] = word.split(':').collect::<Vec<_>>()[..] else { return None };
    let from = if from.is_empty() { None } else { Some(from.parse().ok()?) };
    let to = to.parse().ok().filter(|to| *to >= 0)?;
    Some(GroupOffsetChange { topic: topic.to_owned(), partition: partition.parse().ok()?, from, to })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_comes_back_from_the_form_as_it_was_shown() {
        for from in [None, Some(0), Some(i64::MAX)] {
            let change = GroupOffsetChange { topic: "a.b".into(), partition: 3, from, to: i64::MAX };
            assert_eq!(parse_offset_move(&written(&change)), Some(change));
        }
        for wrong in ["", "t:0:1", "t:0:1:-1", "t:0:x:1", "t:0:1:2:3"] {
            assert_eq!(parse_offset_move(wrong), None, "{wrong}");
        }
    }
}
