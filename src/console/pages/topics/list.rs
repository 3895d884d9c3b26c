//! The list of topics. It takes one Metadata request, two requests to each broker, one DescribeConfigs request for the
//! topics on the page, and one for the topic policies.

use std::collections::BTreeMap;

use futures_util::future::join3;
use maud::{Markup, html};

use super::shared::{byte_rate, health_badge, may, missing_loads};
use crate::kit::parts::{Tone, badge, command, empty, name, none};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageOutcome};
use crate::pages::tier_parts::badges;
use ottla_admin::tier::{TierMode, TopicTierStatus};
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_client::diagnostics::{TopicLoad, TopicLoads};
use ottla_client::{ReplicationHealth, TopicDescription};
use ottla_config::queues::DELAY_TARGET;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const COUNT_NOTE: &str = "Record counts are calculated as end offset minus start offset. Compacted topics and topics \
    with transactions can hold fewer records than shown. A dash means that the count is unknown.";

struct TopicListRow<'a> {
    topic: &'a TopicDescription,
    health: ReplicationHealth,
    /// `None` unless the leaders of all partitions have reported.
    load: Option<&'a TopicLoad>,
    tier: Option<&'a TopicTierStatus>,
}

/// What the list shows of a topic's settings.
struct ListedSettings {
    cleanup_policy: Option<String>,
    is_delay_topic: bool,
}

impl TopicListRow<'_> {
    fn tier_bytes(&self) -> Option<u64> {
        self.tier.filter(|tier| tier.mode != TierMode::Off).map(|tier| tier.sizes.tier_bytes)
    }
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let client = visit.client();
    let (topics, loads, tier) =
        join3(client.describe_topics(None, false), client.topic_loads(), client.tier_overview(None)).await;
    let tier = tier.unwrap_or_default();
    let topics = topics?;
    let with_internal = visit.flag("internal");
    let rows = topics.iter().filter(|topic| with_internal || !topic.looks_internal()).map(|topic| {
        let load = loads.as_ref().ok().and_then(|loads| complete_load(loads, topic));
        TopicListRow { topic, health: topic.health(), load, tier: tier.topics.get(&topic.name) }
    });
    let rows: Vec<_> = rows.collect();
    let internal = topics.iter().filter(|topic| topic.looks_internal()).count();
    let switch = visit.here().with("page", "").with("internal", if with_internal { "" } else { "true" });
    let shown: Vec<_> =
        table(&visit, &rows, &BTreeMap::new()).shown(&visit).iter().map(|it| it.topic.name.clone()).collect();
    let settings = listed_settings(&visit, shown).await;
    let topic_policies = Box::pin(super::policies::section(&visit, None)).await;
    let table = table(&visit, &rows, &settings)
        .tools(html! { @if internal > 0 {
            a.button.quiet.small href=(switch) {
                (if with_internal { "Hide " } else { "Show " }) (counted(internal, "internal topic"))
            }
        } })
        .or_else(nothing(&visit))
        .render(&visit);
    // Permission to create topics with a prefix cannot be queried directly, but it comes with permission to see some
    // such topics.
    let may_create = visit.caller.may_see(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
        || visit.caller.may_see(Operation::Create, ResourceType::Topic, "*")
        || rows.iter().take(50).any(|row| may(&visit, Operation::Create, &row.topic.name));
    ConsolePage::new(MenuEntry::TOPICS, "Topics")
        .summary(html! { (summary(&rows)) })
        .actions(html! { @if may_create { a.button.primary href=(visit.link(&["new-topic"])) { "Create topic" } } })
        .body(html! {
            (missing_loads(loads.as_ref().map(|loads| &loads.silent[..])))
            (table)
            @if !rows.is_empty() { small { (COUNT_NOTE) } }
            (topic_policies)
        })
        .live()
        .show()
}

fn table<'a>(
    visit: &'a PageContext,
    rows: &'a [TopicListRow<'a>],
    settings: &'a BTreeMap<String, ListedSettings>,
) -> Listing<'a, TopicListRow<'a>> {
    let table = Listing::new("Topics", rows)
        .searched(|row| row.topic.name.clone())
        .column("Name", |row| {
            html! {
                a href=(visit.first_tab_link(&row.topic.name)) { (name(&row.topic.name)) }
                @if settings.get(&row.topic.name).is_some_and(|it| it.is_delay_topic) {
                    " " (badge(Tone::Plain, "Delay topic"))
                }
                (badges(row.tier))
            }
        })
        .sorted(|a, b| a.topic.name.cmp(&b.topic.name))
        .column("Health", |row| health_badge(row.health))
        .sorted(|a, b| b.health.cmp(&a.health))
        .column("Cleanup policy", |row| {
            settings.get(&row.topic.name).and_then(|it| it.cleanup_policy.as_deref()).map_or_else(none, name)
        })
        .number("Partitions", |row| Some(row.topic.partitions.len() as u64), grouped)
        .number("Replication factor", |row| Some(row.topic.replication_factor() as u64), grouped)
        .number("Records (at most)", |row| Some(row.load?.offsets), grouped)
        .number("Size", |row| Some(row.load?.bytes), byte_size);
    let has_tier = rows.iter().any(|row| row.tier_bytes().is_some());
    let table = if has_tier { table.number("Tiered storage", |row| row.tier_bytes(), byte_size) } else { table };
    let table = table.number("Bytes in", |row| Some(row.load?.bytes_in_per_s), byte_rate);
    table.number("Bytes out", |row| Some(row.load?.bytes_out_per_s), byte_rate)
}

fn complete_load<'a>(loads: &'a TopicLoads, topic: &TopicDescription) -> Option<&'a TopicLoad> {
    let mut leaders = topic.partitions.iter().map(|partition| partition.leader);
    let is_complete = leaders.all(|leader| leader.is_some_and(|id| loads.silent.iter().all(|it| it.node != id.0)));
    loads.topics.get(&topic.name).filter(|_| is_complete)
}

/// Loads the settings of the `topics` whose settings the caller may see. Requesting the others would be logged as a
/// denied request.
async fn listed_settings(visit: &PageContext, mut topics: Vec<String>) -> BTreeMap<String, ListedSettings> {
    topics.retain(|topic| may(visit, Operation::DescribeConfigs, topic));
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let described = visit.client().describe_topic_configs(&topics).await.unwrap_or_default();
    let settings = described.into_iter().map(|(topic, configs)| {
        let value = |key: &str| configs.iter().find(|it| it.effective.name == key)?.effective.value.clone();
        let is_delay_topic = value(DELAY_TARGET).is_some_and(|target| !target.trim().is_empty());
        (topic, ListedSettings { cleanup_policy: value("cleanup.policy"), is_delay_topic })
    });
    settings.collect()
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

fn nothing(visit: &PageContext) -> Markup {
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
