//! Deleting records, and deleting a topic. Each shows its effect first.
//!
//! Invariant: the form of a preview holds the offsets that it shows, so records that arrive later are not deleted.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::shared::{action_page, missing_loads, partitions_of, requested_topic, wait_until_visible};
use super::warnings::warnings_banner;
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, banner, card, name, stat, unresponsive_banner};
use crate::kit::{ConsolePage, Listing, PageContext, PageFailure, PageOutcome, PageResponse};
use crate::pages::groups;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_client::{EARLIEST, IsolationLevel, LATEST, PartitionName, RetryPolicy, TopicDescription};
use ottla_tools::change_warnings::{PlannedChange, change_warnings};

/// What a deletion does to one partition: `start < new_start ≤ end`.
struct PlannedDeletion {
    partition: PartitionIndex,
    start: Offset,
    new_start: Offset,
    end: Offset,
}

pub(super) async fn preview_records(visit: PageContext) -> PageOutcome {
    records_page(&visit, &requested_topic(&visit).await?).await.show()
}

pub(super) async fn delete_records(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?;
    let start = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        let offset = offset.parse().ok().filter(|offset: &Offset| *offset >= 0)?;
        Some((PartitionName::new(&topic.name, topic.partition(partition.parse().ok()?)?.index), offset))
    };
    let starts: Option<BTreeMap<_, _>> = visit.text("starts").split(',').map(start).collect();
    let starts = starts.ok_or_else(|| PageFailure::invalid("The form contains no valid offsets for this topic"))?;
    let mut failures = visit.client().delete_records_before(&starts).await;
    let done = counted(starts.len() - failures.len(), "partition");
    let Some((_, error)) = failures.pop() else {
        return PageResponse::done(visit.topic_link(&topic.name), format!("Deleted records from {done}"));
    };
    let is_violation = error.code() == ErrorCode::PolicyViolation;
    let mut failure = PageFailure::from(error);
    if is_violation {
        failure.message =
            "Records can be deleted only from a topic whose cleanup.policy includes delete. Also check whether a \
            topic policy protects against deletion"
                .into();
    } else if failures.len() + 1 < starts.len() {
        failure.message = format!("The deletion succeeded for {done} and failed for the rest. {}", failure.message);
    }
    records_page(&visit, &topic).await.failed(&failure).show()
}

pub(super) async fn preview_topic(visit: PageContext) -> PageOutcome {
    topic_deletion_page(&visit, &requested_topic(&visit).await?).await.show()
}

pub(super) async fn delete_topic(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?;
    let client = visit.client().with_retries(RetryPolicy::NEVER);
    let deleted = match visit.text("name") == topic.name {
        true => client.delete_topics(std::slice::from_ref(&topic.name)).await.map_err(PageFailure::from),
        false => Err(PageFailure::invalid("The topic name does not match, so nothing was deleted")),
    };
    if let Err(failure) = deleted {
        return topic_deletion_page(&visit, &topic).await.failed(&failure).show();
    }
    wait_until_visible(&visit, || async { Ok(partitions_of(&visit, &topic.name).await? == 0) }).await;
    PageResponse::done(visit.link(&["topics"]), format!("Deleted topic {}", topic.name))
}

/// Shows either the input fields or the preview, never both, because the delete button would ignore anything typed
/// after the preview.
async fn records_page(visit: &PageContext, topic: &TopicDescription) -> ConsolePage {
    let page = action_page(visit, &topic.name, "Delete records").summary(
        html! { "Records are deleted from the start of a partition. The remaining records keep their offsets." },
    );
    let form = html! {
        section.card { div.padded { form.stack action=(visit.link(&["topics", &topic.name, "delete-records"])) {
            div.row {
                (field(visit, "partition", "Partition").placeholder("All partitions").number())
                (field(visit, "before", "Before offset").placeholder("All records").number())
            }
            div.row {
                button.primary name="preview" value="true" { "Preview" }
                a.button href=(visit.topic_link(&topic.name)) { "Cancel" }
            }
        } } }
    };
    if !visit.flag("preview") {
        return page.body(form);
    }
    match plan_deletions(visit, topic).await {
        Ok(cuts) if cuts.is_empty() => {
            page.body(html! { (banner(Tone::Plain, "No records to delete in this range", html! {})) (form) })
        }
        Ok(cuts) => page.body(deletions_preview(visit, &cuts)),
        Err(failure) => page.body(form).failed(&failure),
    }
}

async fn plan_deletions(visit: &PageContext, topic: &TopicDescription) -> Result<Vec<PlannedDeletion>, PageFailure> {
    let chosen: Option<PartitionIndex> = visit.number("partition", "Partition")?;
    let before: Option<Offset> = visit.number("before", "Before offset")?;
    if let Some(missing) = chosen.filter(|index| topic.partition(*index).is_none()) {
        return Err(PageFailure::invalid(format!("Partition: the topic has no partition {missing}")));
    }
    let indexes = topic.partitions.iter().map(|it| it.index).filter(|index| chosen.is_none_or(|it| it == *index));
    let names: Vec<_> = indexes.map(|index| PartitionName::new(&topic.name, index)).collect();
    let at = |time| names.iter().map(|name| (name.clone(), time)).collect();
    let starts = visit.client().offsets_at(&at(EARLIEST), IsolationLevel::Everything).await;
    let starts = starts.into_values().collect::<Result<Vec<_>, _>>()?;
    let ends = visit.client().offsets_at(&at(LATEST), IsolationLevel::Everything).await;
    let mut cuts = Vec::new();
    for (start, (name, end)) in starts.into_iter().zip(ends) {
        let end = end?;
        cuts.push(PlannedDeletion { partition: name.partition, start, new_start: before.unwrap_or(end).min(end), end });
    }
    cuts.retain(|cut| cut.start < cut.new_start);
    Ok(cuts)
}

fn deletions_preview(visit: &PageContext, cuts: &[PlannedDeletion]) -> Markup {
    let offsets = counted(cuts.iter().map(|cut| i128::from(cut.new_start - cut.start)).sum::<i128>(), "offset");
    let sentence = format!("This deletes the records at {offsets} in {}", counted(cuts.len(), "partition"));
    let starts: Vec<_> = cuts.iter().map(|cut| format!("{}:{}", cut.partition, cut.new_start)).collect();
    let table = Listing::new("Partitions", cuts)
        .column("Partition", |cut| cut.partition)
        .number("Current start offset", |cut| Some(cut.start), grouped)
        .number("New start offset", |cut| Some(cut.new_start), grouped)
        .number("Offsets to delete", |cut| Some(cut.new_start - cut.start), grouped)
        .number("Offsets remaining", |cut| Some(cut.end - cut.new_start), grouped);
    html! {
        (banner(Tone::Warn, &sentence, html! { p { "This cannot be undone. Consumers lose any unread records." } }))
        (table.render(visit))
        form.row method="post" action=(visit.here()) {
            (hidden("starts", &starts.join(",")))
            button.primary.danger { "Delete " (offsets) }
            a.button href=(visit.here().with("preview", "")) { "Back" }
        }
    }
}

async fn topic_deletion_page(visit: &PageContext, topic: &TopicDescription) -> ConsolePage {
    let loads = visit.client().partition_loads(&topic.name).await;
    let tier = visit.client().tier_overview(Some(&topic.name)).await.unwrap_or_default();
    let readers = readers(visit, &topic.name).await;
    let warnings = change_warnings(&visit.client(), &[PlannedChange::DeleteTopic(topic.name.clone())]).await;
    let hint = format!("Type {} to confirm.", topic.name);
    let is_written = loads.as_ref().is_ok_and(|loads| loads.total.records_in_per_s > 0.0);
    let body = html! {
        (banner(Tone::Warn, "Deleting the topic removes all of its records and cannot be undone", html! {
            p { "The topic's settings and committed consumer group offsets are also deleted." }
            @if is_written { p { "Producers are still writing to this topic and may recreate it after you delete \
                it." } }
        }))
        (warnings_banner("Other settings name this topic", &warnings))
        (missing_loads(loads.as_ref().map(|loads| &loads.silent[..])))
        div.stats {
            (stat("Partitions", grouped(topic.partitions.len() as u64), ""))
            @if let Ok(loads) = &loads {
                (stat("Size", byte_size(loads.total.bytes), ""))
                @if tier.total.tier_bytes > 0 { (stat("Tiered storage", byte_size(tier.total.tier_bytes), "")) }
                (stat("Offsets", grouped(loads.total.offsets), ""))
            }
        }
        (readers)
        section.card { div.padded { form.stack method="post" action=(visit.here()) {
            (field(visit, "name", "Topic name").hint(&hint).required().confirmation())
            div.row {
                button.primary.danger { "Delete topic" }
                a.button href=(visit.topic_link(&topic.name)) { "Cancel" }
            }
        } } }
    };
    action_page(visit, &topic.name, "Delete topic").body(body)
}

async fn readers(visit: &PageContext, topic: &str) -> Markup {
    const TITLE: &str = "Consumer groups";
    let (found, counts) = match groups::find(visit, Some(TITLE), Some(topic)).await {
        Ok(found) => found,
        Err(error) => return card(TITLE, html! { p.muted { "Could not load groups: " (name(&error.message)) } }),
    };
    let table = Listing::titled(TITLE, &found.groups)
        .paged(counts.all, counts.matching)
        .column("Group", |it| html! { a href=(visit.group_link(&it.group)) { (name(&it.group)) } })
        .number("Members", |it| Some(it.members as u64), grouped)
        .number("Lag", |it| it.lag.offsets, grouped)
        .or_else(html! { p.muted.padded { "No consumer groups found for this topic. Only groups you can describe are \
        checked." } });
    html! { (unresponsive_banner(&found.silent)) (table.render(visit)) }
}
