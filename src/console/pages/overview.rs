//! The home page: a one-sentence summary of cluster health, key statistics, and charts of the last hour.

use futures_util::future::join4;
use maud::{Markup, html};

use super::{PageRoutes, overview_groups, overview_tables, tier_parts};
use crate::kit::charts::{ChartSeries, TimeAxis, ValueAxis, chart};
use crate::kit::parts::{Tone, banner, command, name, none, stat};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageOutcome};
use ottla_admin::nodes::{HISTORY_STEP_MS, HistoryPoint};
use ottla_base::phrases::{byte_size, counted, grouped, shell_quote};
use ottla_client::diagnostics::{
    ClusterHealthLevel, ClusterProblem, ClusterStatus, NodeServingState, ProblemSubject, StatusSource,
};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_tools::upgrade;

/// The number of problems listed after the first one. The tables show the rest.
const FURTHER_PROBLEMS_MAX: usize = 6;

type HistoryValue = fn(&HistoryPoint) -> f32;

pub(super) fn routes() -> PageRoutes {
    routes![GET "/" => show]
}

async fn show(visit: PageContext) -> PageOutcome {
    let client = visit.client();
    let groups = Box::pin(overview_groups::unhealthy_groups(&visit));
    let (status, tier, upgrade, groups) =
        join4(client.cluster_status(true), client.tier_overview(None), upgrade::status(&client), groups).await;
    let upgrade = upgrade.ok();
    let pending = upgrade.as_ref().and_then(|upgrade| upgrade.pending());
    let status = status?;
    let tier = tier.unwrap_or_default();
    let body = html! {
        div.verdict { (verdict(&visit, &status)) }
        // Each part keeps its place, so that a refresh changes only what differs.
        div.stack { (groups) }
        (figures(&visit, &status))
        div { @if let Some(text) = pending { (banner(Tone::Plain, "Upgrade in progress", html! { p { (text) } })) } }
        div { (tier_parts::of_cluster(&tier)) }
        div { @if status.source == StatusSource::Metadata { (without_diagnostics(&visit)) } }
        div { @if status.topics == 0 && status.source == StatusSource::Facts { (getting_started(&visit, &status)) } }
        div.charts { (graphs(&status.history)) }
        (overview_tables::all(&visit, &status, upgrade.as_ref()))
    };
    let summary = html! { "Cluster " span.mono { (name(&status.cluster_id)) } };
    ConsolePage::new(MenuEntry::OVERVIEW, "Overview").summary(summary).body(body).live().show()
}

fn verdict(visit: &PageContext, status: &ClusterStatus) -> Markup {
    let details = html! {
        @if let Some((first, further)) = status.problems.split_first() {
            @for detail in &first.details { p { (name(detail)) } }
            @if !first.partitions.is_empty() {
                p { "Affected partitions include:" }
                ul { @for named in &first.partitions {
                    li {
                        a href=(visit.topic_link(&named.topic)) { (name(&named.topic)) "-" (named.partition) }
                        ": " (name(&named.why))
                    }
                } }
            }
            p { (name(&first.advice)) ". " (problem_link(first)) }
            @if !further.is_empty() {
                ul.further aria-label="Other problems" {
                    @for problem in further.iter().take(FURTHER_PROBLEMS_MAX) {
                        li {
                            (name(&problem.sentence)) "."
                            @for detail in &problem.details { " " small { (name(detail)) } }
                        }
                    }
                    @if further.len() > FURTHER_PROBLEMS_MAX {
                        li { "And " (counted(further.len() - FURTHER_PROBLEMS_MAX, "other problem")) "." }
                    }
                }
            }
        }
    };
    let tone = if status.grade == ClusterHealthLevel::Well { Tone::Good } else { overview_tables::tone(status.grade) };
    banner(tone, &format!("{}.", status.sentence), details)
}

fn problem_link(problem: &ClusterProblem) -> Markup {
    match problem.subject {
        ProblemSubject::Disks => html! { a href="#disks" { "View disks" } },
        ProblemSubject::Nodes | ProblemSubject::Partitions => html! { a href="#nodes" { "View nodes" } },
    }
}

fn figures(visit: &PageContext, status: &ClusterStatus) -> Markup {
    let up = status.nodes.iter().filter(|node| node.standing == NodeServingState::Up).count();
    let leader = status.quorum.as_ref().map(|quorum| format!("node {} is the controller", quorum.leader));
    let topics = html! { a href=(visit.link(&["topics"])) { (grouped(status.topics as u64)) } };
    let flow = |label, bytes: HistoryValue, records: HistoryValue| match &status.now {
        Some(now) => {
            stat(label, bytes_per_second(bytes(now).into()), format!("{} records/s", rate(records(now).into())))
        }
        None => stat(label, none(), "not measured yet"),
    };
    let disks = || status.nodes.iter().flat_map(|node| &node.disks);
    html! {
        div.stats {
            (stat("Nodes up", format!("{up} of {}", status.nodes.len()), leader.unwrap_or_default()))
            (stat("Topics", topics, counted(status.partitions, "partition") + ", excluding internal topics"))
            @if status.source == StatusSource::Facts {
                (flow("Produced", |now| now.bytes_in, |now| now.records_in))
                (flow("Consumed", |now| now.bytes_out, |now| now.records_out))
                (stat("Total size", byte_size(disks().map(|disk| disk.log_bytes).sum()), "across all replicas"))
            }
        }
    }
}

fn without_diagnostics(visit: &PageContext) -> Markup {
    if visit.caller.may_see(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
        return banner(Tone::Plain, "No node reported its status. Showing cluster metadata only", html! {});
    }
    let line =
        format!("ottla acls add --principal {} --operation describe --cluster", shell_quote(&visit.caller.name()));
    let details = html! {
        p { "This page shows only the node list and any topics you have permission to describe. An administrator can \
            grant the missing permission with:" }
        (command(&line))
    };
    banner(Tone::Plain, "Graphs, disks and quorum status require Describe permission on the cluster", details)
}

fn getting_started(visit: &PageContext, status: &ClusterStatus) -> Markup {
    let here = status.nodes.iter().find(|node| node.id == visit.state.node).and_then(|node| node.address.as_deref());
    let address = here.filter(|address| *address != "localhost:9092");
    let flag = address.map(|address| format!(" --bootstrap-server {}", shell_quote(address))).unwrap_or_default();
    html! {
        section.card {
            header { h2 { "The cluster has no topics yet" } }
            ol.steps {
                li {
                    h3 { "Create a topic" }
                    p { "On the " a href=(visit.link(&["topics"])) { "Topics" } " page, or from the command line:" }
                    (command(&format!("ottla topics create orders{flag}")))
                }
                li {
                    h3 { "Produce a record" }
                    p { "Use any Kafka client, or run this command:" }
                    (command(&format!("echo hello | ottla produce orders{flag}")))
                }
                li {
                    h3 { "Consume it" }
                    p { "On the topic's Records tab, or from the command line:" }
                    (command(&format!("ottla consume orders --from-beginning{flag}")))
                }
            }
        }
    }
}

/// Charts of the history. Renders nothing until there are at least two points.
fn graphs(history: &[HistoryPoint]) -> Markup {
    let [first, .., last] = history else { return html! {} };
    let time = TimeAxis { during: first.at_ms..last.at_ms, step_ms: HISTORY_STEP_MS };
    let graph = |title, axis: ValueAxis, values: &[(&str, HistoryValue)]| {
        let points = |value: HistoryValue| history.iter().map(|point| (point.at_ms, value(point).into())).collect();
        let curves: Vec<_> = values.iter().map(|(name, value)| ChartSeries { name, points: points(*value) }).collect();
        chart(title, &time, &curves, axis)
    };
    let bytes = ValueAxis { unit: bytes_per_second, base: 1024.0 };
    let per_second = ValueAxis { unit: |value| rate(value) + "/s", base: 1000.0 };
    let milliseconds = ValueAxis { unit: |ms| rate(ms) + " ms", base: 1000.0 };
    let latency: [(&str, HistoryValue); 3] =
        [("p99", |it| it.produce_p99_ms), ("median", |it| it.produce_p50_ms), ("sync p99", |it| it.sync_p99_ms)];
    html! {
        (graph("Throughput", bytes, &[("in", |it| it.bytes_in), ("out", |it| it.bytes_out)]))
        (graph("Records", per_second, &[("in", |it| it.records_in), ("out", |it| it.records_out)]))
        (graph("Produce latency", milliseconds, &latency))
        (graph("Requests", per_second, &[("all", |it| it.requests), ("errors", |it| it.errors)]))
    }
}

fn bytes_per_second(bytes: f64) -> String {
    byte_size(bytes.round() as u64) + "/s"
}

/// Formats a rate, such as `0`, `0.4` or `1,250`.
fn rate(value: f64) -> String {
    if value > 0.0 && value < 9.95 { format!("{value:.1}") } else { grouped(value.round() as u64) }
}
