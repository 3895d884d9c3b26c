//! Renders the controller's balancing report as page sections: statistics, obstacles, brokers and reassignments. Pure.

use maud::{Markup, html};

use crate::kit::charts::meter;
use crate::kit::parts::{Tone, badge, banner, name, none, stat};
use crate::kit::{Listing, PageContext};
use ottla_admin::balancing::{BalancingReport, BrokerBalance, PartitionMove};
use ottla_base::phrases::{byte_size, counted, format_duration, grouped};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_tools::balancing::{least_time_ms, words};

/// The maximum number of planned reassignments that a page lists.
pub(super) const MOVES_LISTED: usize = 500;

/// True if the caller may start and cancel balancing runs and drains.
pub(super) fn may_request(visit: &PageContext) -> bool {
    visit.caller.may_see(Operation::AlterConfigs, ResourceType::Cluster, CLUSTER_NAME)
}

/// Banners that explain why balancing is waiting or cannot complete.
pub(super) fn blocker_banners(report: &BalancingReport) -> Markup {
    html! {
        div.stack {
            @if let Some(rest) = words::rest(report) { (banner(Tone::Warn, &rest, html! {})) }
            @for obstacle in &report.obstacles {
                @let tone = if obstacle.is_passing { Tone::Plain } else { Tone::Warn };
                (banner(tone, &words::held(obstacle), html! { p { (name(&obstacle.text)) } }))
            }
            @if !report.pinned_topics.is_empty() {
                (banner(Tone::Plain, "These topics were reassigned manually and will not be moved until you start a \
                    new balancing run", html! {
                    p { (name(&report.pinned_topics.join(", "))) }
                }))
            }
        }
    }
}

pub(super) fn figures(report: &BalancingReport) -> Markup {
    let moving = report.under_way.len();
    let throttle = byte_size(report.throttle_bytes_per_second);
    html! {
        div {
            @if report.partitions_left > 0 {
                div.stats {
                    (stat("Partitions to reassign", grouped(report.partitions_left as u64), format!("{moving} active")))
                    (stat("Data to copy", byte_size(report.bytes_left), counted(report.replicas_left, "replica")))
                    (stat("Minimum duration", format_duration(least_time_ms(report)),
                        format!("at {throttle}/s per broker")))
                }
            }
        }
    }
}

/// A table of each broker's current state and its state once the plan completes.
pub(super) fn brokers(report: &BalancingReport) -> Listing<'_, BrokerBalance> {
    Listing::titled("Brokers", &report.brokers)
        .column("Broker", |broker| {
            html! {
                strong.nowrap { "Broker " (broker.id) }
                @if let Some(rack) = &broker.rack { small { (name(rack)) } }
            }
        })
        .column("State", |broker| {
            let is_usual = !broker.is_draining && !broker.is_cordoned;
            let tone = if !broker.is_active {
                Tone::Bad
            } else if is_usual {
                Tone::Good
            } else {
                Tone::Warn
            };
            badge(tone, &words::broker_state(broker))
        })
        .number("Replicas", |broker| Some((broker.replicas, broker.planned_replicas)), change)
        .number("Leaders", |broker| Some((broker.leaders, broker.planned_leaders)), change)
        .number("Size", |broker| broker.log_bytes, byte_size)
        .number(
            "Disk usage",
            |broker| broker.disk_percent,
            |used| meter(f64::from(used) / 100.0, Tone::Plain, &format!("{used} %")),
        )
}

/// Tables of the active reassignments and of the first planned ones.
pub(super) fn moves(visit: &PageContext, report: &BalancingReport) -> Markup {
    let copied = |moved: &PartitionMove| match moved.bytes {
        0 => none(),
        all => meter(moved.copied_bytes as f64 / all as f64, Tone::Plain, &byte_size(moved.copied_bytes)),
    };
    let all = report.partitions_left.saturating_sub(report.under_way.len());
    let part =
        html! { @if all > report.planned.len() { small { (report.planned.len()) " of " (grouped(all as u64)) } } };
    html! {
        div {
            @if !report.under_way.is_empty() {
                (move_list(visit, "Active reassignments", &report.under_way).column("Copied", copied).render(visit))
            }
        }
        div {
            @if !report.planned.is_empty() {
                (move_list(visit, "Planned reassignments", &report.planned).tools(part).render(visit))
            }
        }
    }
}

fn move_list<'a>(visit: &'a PageContext, title: &'a str, moves: &'a [PartitionMove]) -> Listing<'a, PartitionMove> {
    Listing::titled(title, moves)
        .column(
            "Partition",
            |it| html! { a href=(visit.topic_link(&it.topic)) { (name(&it.topic)) "-" (it.partition) } },
        )
        .column("From", |it| html! { span.nowrap { (words::id_list(&it.from, ", ")) } })
        .column("To", |it| html! { span.nowrap { (words::id_list(&it.to, ", ")) } })
        .number("Size", words::size, byte_size)
}

fn change((now, planned): (usize, usize)) -> Markup {
    html! { (grouped(now as u64)) @if planned != now { " → " strong { (grouped(planned as u64)) } } }
}
