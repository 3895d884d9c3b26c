//! The list of dead-letter topics: those configured for a share group, and those with a conventional dead-letter name.

use std::collections::BTreeMap;

use futures_util::future::join;
use maud::{Markup, html};

use super::causes::causes_link;
use crate::kit::forms::field;
use crate::kit::parts::{Tone, banner, card, empty, name};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageOutcome};
use ottla_base::phrases::{counted, grouped};
use ottla_client::{IsolationLevel, KafkaClient, PartitionName, RetryPolicy, TopicDescription};

const GROUPS_SHOWN_MAX: usize = 3;

struct DeadLetterTopicRow {
    name: String,
    /// The share groups that use this topic as their dead-letter topic.
    groups: Vec<String>,
    offsets: Option<u64>,
}

pub(super) async fn list(visit: PageContext) -> PageOutcome {
    let client = visit.client();
    let (topics, named) = join(client.describe_topics(None, false), client.dead_letter_topics()).await;
    let failure = named.as_ref().err().map(|error| String::from(error.clone()));
    let mut topics = topics?;
    let mut named = named.unwrap_or_default();
    topics.retain(|topic| named.contains_key(&topic.name) || has_dlq_name(&topic.name));
    let offsets = offset_counts(&client, &topics).await;
    let rows = topics.iter().map(|TopicDescription { name, .. }| {
        let groups = named.remove(name).unwrap_or_default();
        let offsets = offsets.get(name).copied().flatten();
        DeadLetterTopicRow { name: name.clone(), groups, offsets }
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|row| row.offsets == Some(0));
    let table = Listing::new("Dead-letter topics", &rows)
        .searched(|row| row.name.clone())
        .column("Topic", |row| html! { a href=(causes_link(&visit, &row.name)) { (name(&row.name)) } })
        .sorted(|a, b| a.name.cmp(&b.name))
        .column("Detected by", |row| found_by(&visit, &row.groups))
        .number("Offsets", |row| row.offsets, grouped)
        .or_else(empty(
            "No dead-letter topics",
            html! {
                p {
                    "This page lists each topic that is named in a share group's \
                     " code { "errors.deadletterqueue.topic.name" }
                    ". It also lists topics whose names contain dlq, dlt or dead-letter. Such names are common with \
                     Kafka Connect, Kafka Streams and Spring."
                }
            },
        ))
        .render(&visit);
    let other = html! {
        form.filters.short action=(visit.link(&["dead-letters", "topic"])) {
            (field(&visit, "name", "Topic").required().text()) button { "Open" }
        }
    };
    let filled = rows.iter().filter(|row| row.offsets != Some(0)).count();
    ConsolePage::new(MenuEntry::DEAD_LETTERS, "Dead-letter topics")
        .summary(html! { @if !rows.is_empty() { (counted(rows.len(), "topic")) ", " (filled) " with records" } })
        .body(html! {
            @if let Some(why) = failure {
                (banner(Tone::Warn, "Could not look up share groups' dead-letter topics, so this list may be \
                    incomplete",
                    html! { p { (name(&why)) } }))
            }
            (table)
            (card("Open another topic", other))
        })
        .show()
}

fn found_by(visit: &PageContext, groups: &[String]) -> Markup {
    html! {
        @if groups.is_empty() { span.muted { "topic name" } } @else { span.muted { "share group " } }
        @for group in groups.iter().take(GROUPS_SHOWN_MAX) { a href=(visit.group_link(group)) { (name(group)) } " " }
        @if groups.len() > GROUPS_SHOWN_MAX { span.muted { "and " (groups.len() - GROUPS_SHOWN_MAX) " more" } }
    }
}

/// True for conventional names, such as `dlq.orders`, `orders.DLT`, `orders-dlt`, `ordersDLQ` and
/// `connect-dead-letters`.
fn has_dlq_name(topic: &str) -> bool {
    let lower = topic.to_ascii_lowercase();
    lower.contains("dlq")
        || lower.split(['.', '-', '_']).any(|word| word == "dlt")
        || lower.replace(['.', '-', '_'], "").contains("deadletter")
}

/// The end offset minus the start offset, summed for each topic; `None` if a partition has no leader.
async fn offset_counts(client: &KafkaClient, topics: &[TopicDescription]) -> BTreeMap<String, Option<u64>> {
    let mut names = Vec::new();
    for topic in topics {
        names.extend(topic.partitions.iter().map(|partition| PartitionName::new(&topic.name, partition.index)));
    }
    let [starts, ends] = [-2, -1].map(|time| names.iter().map(|name| (name.clone(), time)).collect());
    let client = client.with_retries(RetryPolicy::NEVER);
    let (starts, ends) = join(
        client.offsets_at(&starts, IsolationLevel::Committed),
        client.offsets_at(&ends, IsolationLevel::Committed),
    )
    .await;
    let mut counts = BTreeMap::new();
    for ((name, start), end) in starts.into_iter().zip(ends.into_values()) {
        let sum = counts.entry(name.topic).or_insert(Some(0));
        let count = start.ok().zip(end.ok());
        *sum = sum.zip(count).map(|(sum, (start, end))| sum + end.max(start).abs_diff(start));
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_names_are_known() {
        let usual = ["dlq.orders", "orders.DLT", "orders-dlt", "ordersDLQ", "connect-dead-letters", "a_DeadLetter"];
        assert_eq!(usual.map(has_dlq_name), [true; 6]);
        assert_eq!(["orders", "handltime", "orders-retry-0", "letters"].map(has_dlq_name), [false; 4]);
    }
}
