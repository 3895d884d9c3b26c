//! Deletes a group or, with the `topic` parameter, only its offsets for that topic. A preview shows what would be lost.

use maud::{Markup, html};

use super::cells::{action_link, action_page, group_id, requested_report};
use crate::kit::parts::{Tone, banner, name};
use crate::kit::{ConsolePage, Listing, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{counted, grouped};
use ottla_security::acl::{Operation, ResourceType};
use ottla_tools::groups::{GroupChangeError, GroupReport, ReportedPartition, delete_group, delete_offsets};

pub(super) async fn preview(visit: PageContext) -> PageOutcome {
    page(&visit).await?.show()
}

pub(super) async fn apply(visit: PageContext) -> PageOutcome {
    let id = group_id(&visit);
    let topic = visit.text("topic");
    let done = match topic {
        "" => delete_group(&visit.client(), id).await,
        _ => delete_topic(&visit, topic).await,
    };
    match (done, topic) {
        (Err(why), _) => page(&visit).await?.failed(&why.into()).show(),
        (Ok(()), "") => PageResponse::done(visit.link(&["groups"]), format!("Deleted group {id}")),
        (Ok(()), _) => PageResponse::done(visit.group_link(id), format!("Deleted offsets for topic {topic}")),
    }
}

async fn delete_topic(visit: &PageContext, topic: &str) -> Result<(), GroupChangeError> {
    let client = visit.client();
    let group = client.describe_any_group(group_id(visit)).await?.ok_or(GroupChangeError::NoSuchGroup)?.listing;
    let names = Vec::from_iter(client.offsets_of_group(&group).await?.into_keys().filter(|name| name.topic == topic));
    if names.is_empty() {
        return Err(GroupChangeError::NoOffsets);
    }
    delete_offsets(&client, &group, &names).await
}

async fn page(visit: &PageContext) -> Result<ConsolePage, PageFailure> {
    let mut report = requested_report(visit).await?;
    let topic = visit.text("topic");
    report.partitions.retain(|it| it.committed.is_some() && (topic.is_empty() || it.topic == topic));
    if !topic.is_empty() && report.partitions.is_empty() {
        return Err(PageFailure::not_found(format!("The group has no committed offsets for topic {topic}")));
    }
    let id = group_id(visit);
    let members = report.overview.members;
    let (title, is_busy) = if topic.is_empty() { ("Delete group", members > 0) } else { ("Delete offsets", false) };
    let may_delete = visit.caller.may_see(Operation::Delete, ResourceType::Group, id);
    let count = counted(report.partitions.len() + report.partitions_left_out, "partition");
    let effect = match topic {
        "" => format!("This deletes the group and its committed offsets for {count}"),
        _ => format!("This deletes the group's committed offsets for topic {topic} ({count})"),
    };
    let after = "This cannot be undone. Consumers that join later start according to auto.offset.reset.";
    let body = html! {
        @if is_busy {
            @let busy = GroupChangeError::HasMembers { state: String::new(), members };
            (banner(Tone::Warn, &busy.to_string(), html! {}))
        } @else {
            (banner(Tone::Warn, &effect, html! { p { (after) } }))
        }
        @if !report.partitions.is_empty() { (topics(visit, &report, may_delete && topic.is_empty())) }
        @if !may_delete {
            p.muted { "This requires Delete permission on the group." }
        } @else if !is_busy {
            form.row method="post" action=(action_link(visit, "delete").with("topic", topic)) {
                button.primary.danger { (title) }
                a.button href=(visit.group_link(id)) { "Cancel" }
            }
        }
    };
    Ok(action_page(visit, title).body(body))
}

/// A table of the group's topics. If `offers_each` is true, each topic that no member consumes has a link that deletes
/// only its offsets.
fn topics(visit: &PageContext, report: &GroupReport, offers_each: bool) -> Markup {
    let topics: Vec<&[ReportedPartition]> = report.partitions.chunk_by(|one, next| one.topic == next.topic).collect();
    let table = Listing::titled("Offsets", &topics)
        .column("Topic", |partitions| name(&partitions[0].topic))
        .number("Partitions", |partitions| Some(partitions.len() as u64), grouped)
        .number(
            "Lag",
            |partitions| partitions.iter().map(|it| it.lag.offsets.map(i128::from)).sum::<Option<i128>>(),
            grouped,
        );
    let offer = |partitions: &&[ReportedPartition]| {
        let link = action_link(visit, "delete").with("topic", &partitions[0].topic);
        let is_unread = partitions.iter().all(|partition| partition.readers.is_empty());
        html! { @if is_unread { a.button.small href=(link) { "Delete only these offsets" } } }
    };
    if offers_each { table.column("", offer) } else { table }.render(visit)
}
