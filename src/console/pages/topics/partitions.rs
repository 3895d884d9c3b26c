//! The Partitions tab of a topic: its statistics, and where each partition is stored.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join;
use maud::{Markup, html};

use super::shared::{byte_rate, health_badge, may, missing_loads, requested_topic, topic_page};
use crate::kit::parts::{Tone, badge, none, stat};
use crate::kit::{Listing, PageContext, PageOutcome};
use crate::pages::tier_parts;
use ottla_admin::tier::TopicTierStatus;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_base::phrases::{byte_size, counted, grouped};
use ottla_client::diagnostics::{PartitionLoads, TierOverview, TopicLoad};
use ottla_client::{PartitionDescription, ReplicationHealth, RetryPolicy, TopicDescription};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// Reassignments come from the controller, and the page must not wait for a controller that is unavailable.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?;
    let client = visit.client();
    let (response, tier) = join(client.partition_loads(&topic.name), client.tier_overview(Some(&topic.name))).await;
    let tier = tier.unwrap_or_default();
    let stored = tier.topics.get(&topic.name);
    let (moves, delay) = join(reassignments(&visit, &topic), super::delays::section(&visit, &topic)).await;
    let body = html! {
        (missing_loads(response.as_ref().map(|loads| &loads.silent[..])))
        @if let Ok(loads) = &response {
            (figures(&loads.total, loads.partitions.len() >= topic.partitions.len(), stored))
        }
        (delay)
        (table(&visit, &topic, response.as_ref().ok(), &moves, &tier))
    };
    topic_page(&visit, &topic.name, "")
        .summary(html! { (summary(&topic)) (tier_parts::badges(stored)) })
        .actions(actions(&visit, &topic))
        .body(body)
        .live()
        .show()
}

fn summary(topic: &TopicDescription) -> String {
    let count = |health| topic.partitions.iter().filter(|partition| partition.health() == health).count() as u64;
    let state = match (count(ReplicationHealth::Offline), count(ReplicationHealth::UnderReplicated)) {
        (0, 0) => "all in sync".to_owned(),
        (0, lagging) => format!("{} under-replicated", grouped(lagging)),
        (offline, _) => format!("{} offline (no leader, so reads and writes fail)", grouped(offline)),
    };
    let replicas = counted(topic.replication_factor(), "replica");
    format!("{}, {replicas} per partition, {state}.", counted(topic.partitions.len(), "partition"))
}

fn actions(visit: &PageContext, topic: &TopicDescription) -> Markup {
    let link = |page| visit.link(&["topics", &topic.name, page]);
    let offers = |operation| !topic.is_internal && may(visit, operation, &topic.name);
    html! {
        @if offers(Operation::Alter) { a.button href=(link("add-partitions")) { "Add partitions" } }
        @if offers(Operation::Delete) {
            a.button href=(link("delete-records")) { "Delete records" }
            a.button.danger href=(link("delete")) { "Delete topic" }
        }
    }
}

/// `is_complete` is false if the leader of a partition has not reported.
fn figures(total: &TopicLoad, is_complete: bool, stored: Option<&TopicTierStatus>) -> Markup {
    let sum = |label, value: String, hint| match is_complete {
        true => stat(label, value, hint),
        false => stat(label, none(), "unknown while a partition is unavailable"),
    };
    let records = format!("{} per second", counted(total.records_in_per_s.ceil() as u64, "record"));
    html! {
        div.stats {
            (sum("Size", byte_size(total.bytes), "excluding replication"))
            @if let Some(stored) = stored { (tier_parts::of_topic(stored)) }
            (sum("Offsets", grouped(total.offsets), "end offset minus start offset, summed over partitions"))
            (stat("Bytes in", byte_rate(total.bytes_in_per_s), records))
            (stat("Bytes out", byte_rate(total.bytes_out_per_s), "to consumers"))
        }
    }
}

fn table(
    visit: &PageContext,
    topic: &TopicDescription,
    loads: Option<&PartitionLoads>,
    moves: &BTreeMap<PartitionIndex, String>,
    tier: &TierOverview,
) -> Markup {
    let tiered = |partition: &PartitionDescription| tier.partitions.get(&partition.index);
    let load = |partition: &PartitionDescription| loads?.partitions.get(&partition.index);
    let health = |partition: &PartitionDescription| match moves.get(&partition.index) {
        Some(change) if partition.leader.is_some() => {
            html! { (badge(Tone::Plain, "Reassigning")) small { (change) } }
        }
        _ => health_badge(partition.health()),
    };
    let is_linked = visit.caller.may_see(Operation::DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME);
    let leader = |id: BrokerId| match is_linked {
        true => html! { a href=(visit.link(&["brokers", &id.to_string()])) title="Broker settings" { (id.0) } },
        false => html! { (id.0) },
    };
    let listing = Listing::new("Partitions", &topic.partitions)
        .column("Partition", |partition| partition.index)
        .sorted(|a, b| a.index.cmp(&b.index))
        .column("Health", health)
        .sorted(|a, b| b.health().cmp(&a.health()))
        .column("Leader", |partition| partition.leader.map_or_else(none, leader))
        .sorted(|a, b| a.leader.cmp(&b.leader))
        .column("Replicas", |partition| html! { span.nowrap { (ids(partition.replicas.iter().map(|id| id.0))) } })
        .column("ISR", |partition| {
            let in_sync = partition.replicas.iter().filter(|id| partition.isr.contains(id));
            html! { span.nowrap { (ids(in_sync.map(|id| id.0))) } }
        })
        .number("Start offset", move |partition| Some(load(partition)?.start), grouped)
        .number("End offset", move |partition| Some(load(partition)?.end), grouped)
        .number("Size", move |partition| Some(load(partition)?.bytes), byte_size);
    let listing = match tier.partitions.is_empty() {
        true => listing,
        false => listing
            .number("Local start offset", move |partition| Some(tiered(partition)?.local_start), grouped)
            .number("Tiered storage", move |partition| Some(tiered(partition)?.sizes.tier_bytes), byte_size)
            .number("Pending upload", move |partition| Some(tiered(partition)?.sizes.lag_bytes), byte_size)
            .number("Upload lag", move |partition| Some(tiered(partition)?.sizes.lag_ms), tier_parts::whole_seconds),
    };
    listing.number("Bytes in", move |partition| Some(load(partition)?.bytes_in_per_s), byte_rate).render(visit)
}

/// Describes the replicas that each reassignment adds and removes. An active reassignment has a replica that is not in
/// sync yet.
async fn reassignments(visit: &PageContext, topic: &TopicDescription) -> BTreeMap<PartitionIndex, String> {
    let may_list = visit.caller.may_see(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    if topic.health() == ReplicationHealth::Healthy || !may_list {
        return BTreeMap::new();
    }
    let client = visit.client().with_retries(RetryPolicy::NEVER).with_request_timeout(CONTROLLER_TIMEOUT);
    let moves = client.reassignments().await.unwrap_or_default().remove(&topic.name).unwrap_or_default();
    let described = moves.iter().map(|it| {
        let parts = [("adding", &it.adding_replicas), ("removing", &it.removing_replicas)].into_iter();
        let parts = parts.filter(|(_, brokers)| !brokers.is_empty());
        let parts = parts.map(|(verb, brokers)| format!("{verb} {}", ids(brokers.iter().map(|id| id.0))));
        (it.partition_index, parts.collect::<Vec<_>>().join("; "))
    });
    described.collect()
}

fn ids(brokers: impl Iterator<Item = i32>) -> String {
    brokers.map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}
