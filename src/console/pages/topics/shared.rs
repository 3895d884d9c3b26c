//! Code shared by the topic pages.

use std::time::Duration;

use maud::{Markup, html};

use crate::kit::parts::{Tone, badge, banner, name, unresponsive_banner};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure};
use ottla_admin::UnresponsiveNode;
use ottla_base::phrases::byte_size;
use ottla_client::{ClientError, ReplicationHealth, TopicDescription};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// How long a page waits for a change to reach this node, and how often it polls.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
const PROPAGATION_POLL: Duration = Duration::from_millis(20);

/// The title and the tabs of a topic's pages; `current` is the last segment of the tab's path.
pub(in crate::pages) fn topic_page(visit: &PageContext, topic: &str, current: &str) -> ConsolePage {
    let may_list_acls = visit.caller.may_see(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    let tabs = [
        ("Records", "records", may(visit, Operation::Read, topic)),
        ("Partitions", "", true),
        ("Consumers", "consumers", true),
        ("Activity", "activity", true),
        ("Settings", "settings", true),
        ("ACLs", "acls", may_list_acls),
    ];
    let offered = tabs.into_iter().filter(|(_, path, is_offered)| *is_offered || *path == current);
    offered.fold(ConsolePage::new(MenuEntry::TOPICS, topic), |page, (tab, path, _)| {
        let link = if path.is_empty() { visit.topic_link(topic) } else { visit.link(&["topics", topic, path]) };
        page.tab(tab, link, path == current)
    })
}

/// Waits briefly until a change made by the controller has reached this node, so that the next page shows it.
pub(in crate::pages) async fn wait_until_visible<F>(visit: &PageContext, is_seen: impl Fn() -> F)
where
    F: Future<Output = Result<bool, ClientError>>,
{
    let env = &visit.state.env;
    let deadline = env.now() + PROPAGATION_TIMEOUT;
    while is_seen().await == Ok(false) && env.now() < deadline {
        env.sleep(PROPAGATION_POLL).await;
    }
}

/// The page of an action on a topic.
pub(super) fn action_page(visit: &PageContext, topic: &str, title: &str) -> ConsolePage {
    ConsolePage::new(MenuEntry::TOPICS, title).below(topic, visit.topic_link(topic))
}

/// The topic that the path names.
pub(super) async fn requested_topic(visit: &PageContext) -> Result<TopicDescription, PageFailure> {
    let topic = &visit.parameters[0];
    ottla_base::ids::check_topic_name(topic).map_err(|_| no_such_topic(topic))?;
    visit.client().describe_topics(Some(&[topic]), false).await?.pop().ok_or_else(|| no_such_topic(topic))
}

/// The topic's partition count as known to this node, or 0 if the node does not know the topic.
pub(super) async fn partitions_of(visit: &PageContext, topic: &str) -> Result<usize, ClientError> {
    Ok(visit.client().describe_topics(Some(&[topic]), false).await?.first().map_or(0, |topic| topic.partitions.len()))
}

/// Whether to offer an action in the UI. The broker still authorizes the actual request.
pub(super) fn may(visit: &PageContext, operation: Operation, topic: &str) -> bool {
    visit.caller.may_see(operation, ResourceType::Topic, topic)
}

/// Warns that sizes and throughput are missing from a page. Renders nothing if all nodes responded.
pub(super) fn missing_loads(outcome: Result<&[UnresponsiveNode], &ClientError>) -> Markup {
    match outcome {
        Ok(silent) => unresponsive_banner(silent),
        Err(error) => {
            banner(Tone::Warn, "Could not load sizes and throughput", html! { p { (name(&error.to_string())) } })
        }
    }
}

pub(super) fn health_badge(health: ReplicationHealth) -> Markup {
    match health {
        ReplicationHealth::Healthy => badge(Tone::Good, "Healthy"),
        ReplicationHealth::UnderReplicated => badge(Tone::Warn, "Under-replicated"),
        ReplicationHealth::Offline => badge(Tone::Bad, "Offline"),
    }
}

/// Formats a rate, such as `1.5 KiB/s`. Zero is shown in a muted colour.
pub(super) fn byte_rate(bytes_per_s: f64) -> Markup {
    let bytes = bytes_per_s.ceil() as u64;
    html! { span.muted[bytes == 0] { (byte_size(bytes)) "/s" } }
}

fn no_such_topic(topic: &str) -> PageFailure {
    PageFailure::not_found(format!("Topic {topic} not found"))
}
