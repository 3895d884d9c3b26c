//! The topic policies, read-only: all of them below the list of topics, and those of one topic above its settings.
//!
//! Invariant: nothing is shown if there are no policies, or if the caller may not read the cluster's settings.

use maud::{Markup, html};

use crate::kit::parts::{name, none};
use crate::kit::{Listing, PageContext};
use ottla_base::ids::BrokerId;
use ottla_client::RetryPolicy;
use ottla_config::topic_policies::TopicPolicy;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_tools::policies::ClusterPolicies;

/// The policies that apply to `topic`, or all policies.
pub(super) async fn section(visit: &PageContext, topic: Option<&str>) -> Markup {
    // A request without this permission would be logged as denied.
    if !visit.caller.may_see(Operation::DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME) {
        return html! {};
    }
    // The rest of the page must not wait for retries.
    let client = visit.client().with_retries(RetryPolicy::NEVER);
    match (ClusterPolicies::read_from(&client, BrokerId(visit.state.node)).await, topic) {
        (Ok(cluster), Some(topic)) => table(visit, cluster.applying_to(topic)),
        (Ok(cluster), None) => table(visit, cluster.policies.all().iter().collect()),
        (Err(why), _) => html! { p.muted { "Could not load the topic policies: " (name(&why.0)) } },
    }
}

fn table(visit: &PageContext, policies: Vec<&TopicPolicy>) -> Markup {
    if policies.is_empty() {
        return html! {};
    }
    Listing::titled("Topic policies", policies)
        .column("Policy", |policy| name(&policy.name))
        .column("Topics", |policy| patterns(&policy.topic_patterns()))
        .column("Excluded topics", |policy| patterns(&policy.exclude_patterns()))
        .column("Rules", |policy| {
            let rules = policy.requirements();
            html! { @if rules.is_empty() { (none()) } @for rule in &rules { div.prose { (name(rule)) } } }
        })
        .tools(html! { span.muted { "Managed with " code { "ottla policies" } } })
        .render(visit)
}

fn patterns(patterns: &[&str]) -> Markup {
    html! { @if patterns.is_empty() { (none()) } @for pattern in patterns { div.prose.mono { (name(pattern)) } } }
}
