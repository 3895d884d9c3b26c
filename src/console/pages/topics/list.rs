//! The list of topics. It takes one Metadata request, and two questions to each broker.

use futures_util::future::join3;
use maud::{Markup, html};

use super::shared::{byte_rate, health_badge, may, missing_loads};
use crate::kit::parts::{command, empty, name};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageOutcome, Visit};
use crate::pages::tier_parts::badges;
use ottla_admin::tier::{TierMode, TopicTierFacts};
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_client::facts::TopicLoad;
use ottla_client::{ReplicationHealth, TopicDescription};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

struct TopicListRow<'a> {
    topic: &'a TopicDescription,
    health: ReplicationHealth,
    load: Option<&'a TopicLoad>,
    tier: Option<&'a TopicTierFacts>,
}

impl TopicListRow<'_> {
    fn tier_bytes(&self) -> Option<u64> {
        self.tier.filter(|tier| tier.mode != TierMode::Off).map(|tier| tier.sizes.tier_bytes)
    }
}

pub(super) async fn show(visit: Visit) -> PageOutcome {
    let client = visit.client();
    let (topics, loads, tier) =
        join3(client.describe_topics(None, false), client.topic_loads(), client.tier_overview(None)).await;
    let tier = tier.unwrap_or_default();
    let (topics, with_internal) = (topics?, visit.flag("internal"));
    let rows = topics.iter().filter(|topic| with_internal || !topic.looks_internal()).map(|topic| {
        let load = loads.as_ref().ok().and_then(|loads| loads.topics.get(&topic.name));
        TopicListRow { topic, health: topic.health(), load, tier: tier.topics.get(&topic.name) }
    });
    let rows: Vec<_> = rows.collect();
    let internal = topics.iter().filter(|topic| topic.looks_internal()).count();
    let switch = visit.here().with("page", "").with("internal", if with_internal { "" } else { "true" });
    let table = Listing::new("Topics", &rows)
        .searched(|row| row.topic.name.clone())
        .column("Name", |row| {
            html! { a href=(visit.topic_link(&row.topic.name)) { (name(&row.topic.name)) } (badges(row.tier)) }
        })
        .sorted(|a, b| a.topic.name.cmp(&b.topic.name))
        .column("Health", |row| health_badge(row.health))
        .sorted(|a, b| b.health.cmp(&a.health))
        .number("Partitions", |row| Some(row.topic.partitions.len() as u64), grouped)
        .number("Replication factor", |row| Some(row.topic.replication_factor() as u64), grouped)
        .number("Size", |row| Some(row.load?.bytes), byte_size);
    let has_tier = rows.iter().any(|row| row.tier_bytes().is_some());
    let table = if has_tier { table.number("Tiered storage", |row| row.tier_bytes(), byte_size) } else { table };
    let table = table
        .number("Bytes in", |row| Some(row.load?.bytes_in_per_s), byte_rate)
        .number("Bytes out", |row| Some(row.load?.bytes_out_per_s), byte_rate)
        .tools(html! { @if internal > 0 {
            a.button.quiet.small href=(switch) {
                (if with_internal { "Hide " } else { "Show " }) (counted(internal, "internal topic"))
            }
        } })
        .or_else(nothing(&visit))
        .render(&visit);
    // A right to create topics with a prefix cannot be asked for, but comes with a right to see some.
    let may_create = visit.caller.may_see(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
        || visit.caller.may_see(Operation::Create, ResourceType::Topic, "*")
        || rows.iter().take(50).any(|row| may(&visit, Operation::Create, &row.topic.name));
    ConsolePage::new(MenuEntry::TOPICS, "Topics")
        .summary(html! { (summary(&rows)) })
        .actions(html! { @if may_create { a.button.primary href=(visit.link(&["new-topic"])) { "Create topic" } } })
        .body(html! { (missing_loads(loads.as_ref().map(|loads| &loads.silent[..]))) (table) })
        .live()
        .show()
}

fn summary(rows: &[TopicListRow<'_>]) -> String {
    let partitions: usize = rows.iter().map(|row| row.topic.partitions.len()).sum();
    let count = |health| rows.iter().filter(|row| row.health == health).count();
    let troubles = [ReplicationHealth::Offline, ReplicationHealth::UnderReplicated].map(|it| (count(it), it.word()));
    let troubles = troubles.iter().filter(|(count, _)| *count > 0);
    let troubles: Vec<_> = troubles.map(|(count, word)| format!("{} {word}", grouped(*count as u64))).collect();
    let all = format!("{} with {}", counted(rows.len(), "topic"), counted(partitions, "partition"));
    match troubles.is_empty() {
        _ if rows.is_empty() => String::new(),
        true => format!("{all}, all healthy."),
        false => format!("{all}: {}.", troubles.join(", ")),
    }
}

fn nothing(visit: &Visit) -> Markup {
    if visit.caller.may_see(Operation::Describe, ResourceType::Topic, "*") {
        let first_record = command("echo hello | ottla produce orders");
        return empty(
            "No topics yet",
            html! { p { "Create a topic here, or produce a record from the command line:" } (first_record) },
        );
    }
    let why = "Only topics you have permission to describe are shown. Ask an administrator for access.";
    empty("No topics to show", html! { p { (why) } a href=(visit.link(&["new-topic"])) { "Create topic" } })
}
