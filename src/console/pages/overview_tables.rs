//! The tables of the overview: nodes, disks and the quorum.

use maud::{Markup, html};

use crate::kit::charts::meter;
use crate::kit::parts::{Tone, badge, name, none};
use crate::kit::{Listing, PageContext};
use ottla_admin::nodes::{DiskStatus, QuorumDiagnostics, QuorumMemberStatus};
use ottla_admin::upgrade::UpgradeStatus;
use ottla_base::phrases::{byte_size, format_duration, grouped};
use ottla_client::diagnostics::{ClusterHealthLevel, ClusterStatus, NodeOverview, NodeServingState, disk_state};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) fn all(visit: &PageContext, status: &ClusterStatus, upgrade: Option<&UpgradeStatus>) -> Markup {
    let of_nodes = status.nodes.iter().flat_map(|node| node.disks.iter().map(|disk| (node.id, disk)));
    let all_disks: Vec<_> = of_nodes.collect();
    html! {
        div #nodes { (nodes(visit, &status.nodes, upgrade)) }
        div.pair {
            @if !all_disks.is_empty() { div #disks { (disks(visit, &all_disks)) } }
            @if let Some(described) = &status.quorum { div { (quorum(visit, described)) } }
        }
    }
}

/// The tone for a health grade. A healthy state needs no colour.
pub(super) fn tone(grade: ClusterHealthLevel) -> Tone {
    match grade {
        ClusterHealthLevel::Well => Tone::Plain,
        ClusterHealthLevel::Degraded => Tone::Warn,
        ClusterHealthLevel::Impaired => Tone::Bad,
    }
}

fn nodes(visit: &PageContext, nodes: &[NodeOverview], upgrade: Option<&UpgradeStatus>) -> Markup {
    let may_see_settings = visit.caller.may_see(Operation::DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME);
    let balancing = html! { a.button.small href=(visit.link(&["balancing"])) { "Balance or drain" } };
    let listing = Listing::titled("Nodes", nodes)
        .column("Node", |node| {
            let rack = node.broker.as_ref().and_then(|broker| broker.rack.as_deref());
            html! {
                @if may_see_settings && node.facts.is_some() {
                    a.nowrap href=(visit.link(&["brokers", &node.id.to_string()])) { "Node " (node.id) }
                } @else {
                    strong.nowrap { "Node " (node.id) }
                }
                " " span.muted.nowrap { (node.roles()) }
                small.nowrap {
                    (name(node.address.as_deref().unwrap_or_default()))
                    @if let Some(rack) = rack { " · " (name(rack)) }
                }
            }
        })
        .column("State", |node| {
            let tone = match node.standing {
                NodeServingState::Up if node.state() == "up" => Tone::Good,
                NodeServingState::Silent | NodeServingState::Fenced => Tone::Bad,
                NodeServingState::Unknown => Tone::Plain,
                _ => Tone::Warn,
            };
            html! {
                (badge(tone, node.state()))
                @if let Some(facts) = &node.facts {
                    // Seconds would change at every refresh.
                    @let step_ms = if facts.uptime_ms < 60_000 { 1000 } else { 60_000 };
                    @let uptime = format_duration(facts.uptime_ms / step_ms * step_ms);
                    @let build = upgrade.and_then(|upgrade| upgrade.build_of(node.id));
                    small.nowrap { "for " (uptime) " · " (name(build.as_ref().unwrap_or(&facts.version))) }
                }
            }
        });
    let has_facts = nodes.iter().any(|node| node.facts.is_some());
    let listing = if has_facts { listing.column("Restart", restart) } else { listing };
    let listing = listing.number("Leaders", |node| Some(node.broker.as_ref()?.led as u64), grouped).number(
        "Replicas",
        |node| Some(node.broker.as_ref()?.hosted as u64),
        grouped,
    );
    if !has_facts {
        return listing.render(visit);
    }
    listing
        .tools(html! { @if nodes.len() > 1 { (balancing) } })
        .number("Connections", |node| Some(node.facts.as_ref()?.connections), grouped)
        .number("Memory", |node| node.facts.as_ref()?.memory_bytes, byte_size)
        .render(visit)
}

fn restart(node: &NodeOverview) -> Markup {
    let (Some(word), Some(facts)) = (node.restart(), &node.facts) else { return none() };
    html! {
        span.nowrap { (word) }
        @if let Some(note) = facts.restart_notes.first() { small.note { (name(note)) } }
    }
}

fn disks(visit: &PageContext, disks: &[(i32, &DiskStatus)]) -> Markup {
    Listing::titled("Disks", disks)
        .column("Node", |(node, _)| html! { strong { (node) } })
        .column("Directory", |(_, disk)| {
            let (state, grade) = disk_state(disk);
            html! {
                span.path title=(disk.path) { (name(&disk.path)) }
                @if grade > ClusterHealthLevel::Well { (badge(tone(grade), state)) }
            }
        })
        .number("Log size", |(_, disk)| Some(disk.log_bytes), byte_size)
        .column("File system", |(_, disk)| match (disk.free_bytes, disk.total_bytes) {
            (Some(free), Some(total @ 1..)) => {
                let text = format!("{} of {} free", byte_size(free), byte_size(total));
                meter(1.0 - free as f64 / total as f64, tone(disk_state(disk).1), &text)
            }
            _ => none(),
        })
        .render(visit)
}

fn quorum(visit: &PageContext, quorum: &QuorumDiagnostics) -> Markup {
    let role = |member: &QuorumMemberStatus| {
        let heard =
            member.heard_ms.map_or("no response".into(), |ms| format!("no response for {}", format_duration(ms)));
        html! {
            @if member.node == quorum.leader && member.is_voter { (badge(Tone::Good, "leader")) }
            @else if member.is_voter { "voter" } @else { "observer" }
            @if !member.answers { " " (badge(if member.is_voter { Tone::Bad } else { Tone::Warn }, &heard)) }
        }
    };
    Listing::titled("Quorum", &quorum.members)
        .tools(html! { small { "epoch " (quorum.epoch) } })
        .column("Node", |member| html! { strong { (member.node) } })
        .column("Role", role)
        .number("Lag", |member| member.behind, grouped)
        .render(visit)
}
