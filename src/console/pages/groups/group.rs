//! The page for one group: its health, partitions, members and rebalances.

use maud::{Markup, html};

use super::cells::{action_link, requested_report, state_badge, trend_badge};
use crate::kit::charts::{ChartSeries, TimeAxis, ValueAxis, chart};
use crate::kit::parts::{Tone, badge, banner, command, empty, moment, name, none, stat};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageOutcome};
use crate::pages::transactions;
use ottla_admin::groups::{GroupOverview, LAG_HISTORY_STEP_MS, Rebalance};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{counted, format_duration, grouped};
use ottla_client::diagnostics::lag_history;
use ottla_security::acl::{Operation, ResourceType};
use ottla_tools::groups::{
    BacklogKeys, GroupFinding, GroupHealth, GroupReport, RecordPosition, rebalance_details, type_name,
};

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let mut report = requested_report(&visit).await?;
    report.backlog_keys = backlog_keys(&visit, &report).await;
    let group = &report.overview;
    let topics = report.topics();
    let held = if topics.is_empty() {
        html! {}
    } else {
        transactions::holding(&visit, &topics).await
    };
    // A coordinator that runs an earlier version keeps no lag history.
    let history = lag_history(&visit.client(), &group.group).await.ok();
    let may = |operation| visit.caller.may_see(operation, ResourceType::Group, &group.group);
    let reads_topics = group.group_type != "classic" || ["", "consumer"].contains(&group.protocol_type.as_str());
    let summary = html! {
        (state_badge(&group.state)) " " (name(&type_name(group))) " group, coordinated by node " (report.coordinator.0)
        @if !report.assignor.is_empty() { ", assignor " (name(&report.assignor)) }
    };
    let actions = html! {
        @if reads_topics && may(Operation::Read) { a.button href=(action_link(&visit, "reset")) { "Reset offsets" } }
        @if may(Operation::Delete) { a.button.danger href=(action_link(&visit, "delete")) { "Delete" } }
    };
    let body = html! {
        (held)
        @for finding in report.findings(visit.now_ms()) { (finding_banner(&visit, &finding)) }
        @if reads_topics {
            (figures(&report, visit.now_ms()))
            @if let Some(history) = history { (lag_graph(history, group.lag.offsets, visit.now_ms())) }
            (partitions(&visit, &report))
        }
        (members(&visit, &report))
        (rebalances(&visit, &report))
    };
    ConsolePage::new(MenuEntry::GROUPS, &group.group).summary(summary).actions(actions).body(body).live().show()
}

async fn backlog_keys(visit: &PageContext, report: &GroupReport) -> BacklogKeys {
    let Some(partition) = report.partition_to_sample() else { return BacklogKeys::NoHotKey };
    if !visit.caller.may_see(Operation::Read, ResourceType::Topic, &partition.topic) {
        return BacklogKeys::Denied;
    }
    match visit.reader() {
        Ok((client, _permit)) => report.sample_keys(&client).await,
        Err(failure) => BacklogKeys::Failed(failure.message),
    }
}

fn finding_banner(visit: &PageContext, finding: &GroupFinding) -> Markup {
    let tone = match finding.health {
        GroupHealth::Well => Tone::Good,
        GroupHealth::Neutral => Tone::Plain,
        GroupHealth::Troubled => Tone::Warn,
        GroupHealth::Losing => Tone::Bad,
    };
    let may_read = |record: &&RecordPosition| visit.caller.may_see(Operation::Read, ResourceType::Topic, &record.topic);
    let details = html! {
        @if !finding.advice.is_empty() { p { (name(&finding.advice)) } }
        @if let Some(RecordPosition { topic, partition, offset }) = finding.record.as_ref().filter(may_read) {
            // The list, unlike a record's own page, also works if the offset is that of a transaction marker.
            @let link = visit.link(&["topics", topic, "records"]).with("partition", partition).with("from", offset);
            p { a href=(link) { "View the records from offset " (offset) } }
        }
        @for line in &finding.commands { (command(line)) }
    };
    banner(tone, &finding.sentence, details)
}

fn figures(report: &GroupReport, now_ms: WallMillis) -> Markup {
    let GroupOverview { lag, members, recent_rebalances, .. } = &report.overview;
    let bound = if report.unknown_lags() > 0 { "≥ " } else { "" };
    let offsets = lag.offsets.map(|offsets| bound.to_owned() + &grouped(offsets));
    let shown = |value: Option<String>| value.map_or_else(none, |value| html! { (value) });
    let problem = report.retries.as_ref().and_then(|retries| retries.problem(now_ms));
    let trend = problem.map_or(lag.trend.name(), |problem| problem.name());
    let setting = if lag.deletion_by_size { "by retention.bytes" } else { "by retention.ms" };
    html! {
        div.stats {
            (stat("Lag", shown(offsets), html! { "offsets" @if !trend.is_empty() { ", " (trend) } }))
            (stat("Time lag", shown(lag.time_ms.map(format_duration)), "age of the oldest unread record"))
            @let limit = if lag.deletion_ms.is_some() { setting } else { "no expiry detected" };
            (stat("Unread records expire in", shown(lag.deletion_ms.map(format_duration)), limit))
            (stat("Members", grouped(*members as u64), counted(*recent_rebalances, "rebalance") + " in the last hour"))
        }
        @if let Some(retries) = &report.retries {
            div.stats {
                (stat("Waiting", grouped(retries.waiting), "records in back-off"))
                (stat("Discarded", grouped(retries.discarded), "records, since the brokers started"))
                @let count = |count: i64| shown((retries.is_complete || count > 0).then(|| grouped(count)));
                (stat("Expired locks", count(retries.expired_locks), "since the brokers started"))
                (stat("Redeliveries", count(retries.redeliveries), "since the brokers started"))
                (stat("Failed dead letters", count(retries.failed_dead_letters), "since the brokers started"))
            }
        }
    }
}

/// The samples of the last hour, followed by the current lag. It shows at least five minutes.
fn lag_graph(mut history: Vec<(WallMillis, i64)>, current: Option<i64>, now_ms: WallMillis) -> Markup {
    history.retain(|(at_ms, _)| *at_ms < now_ms);
    history.extend(current.map(|lag| (now_ms, lag)));
    let Some((first_ms, _)) = history.first() else { return html! {} };
    let time = TimeAxis { during: (*first_ms).min(now_ms - 300_000)..now_ms, step_ms: LAG_HISTORY_STEP_MS };
    let curve =
        ChartSeries { name: "offsets", points: history.iter().map(|(at_ms, lag)| (*at_ms, *lag as f64)).collect() };
    chart("Lag over time", &time, &[curve], ValueAxis { unit: |lag| grouped(lag as i64), base: 1000.0 })
}

fn partitions(visit: &PageContext, report: &GroupReport) -> Markup {
    let offset = if report.overview.group_type == "share" { "Start offset" } else { "Committed offset" };
    let left_out = html! {
        @if report.partitions_left_out > 0 {
            span.muted { "Not shown: " (counted(report.partitions_left_out, "partition")) }
        }
    };
    Listing::titled("Partitions", &report.partitions)
        .searched(|it| format!("{}-{} {}", it.topic, it.partition, report.consumers_of(it).unwrap_or_default()))
        .column("Topic", |it| html! { a href=(visit.first_tab_link(&it.topic)) { (name(&it.topic)) } })
        .sorted(|a, b| a.topic.cmp(&b.topic))
        .number("Partition", |it| Some(it.partition), |index| index)
        .column("Consumer", |it| report.consumers_of(it).map_or_else(none, |readers| name(&readers)))
        .number(offset, |it| it.committed, grouped)
        .number("End offset", |it| it.end, grouped)
        .number("Lag", |it| it.lag.offsets, grouped)
        .number("Time lag", |it| it.lag.time_ms, format_duration)
        .column("Trend", |it| trend_badge(&it.lag))
        .tools(left_out)
        .or_else(empty(
            "No partitions",
            html! { p { "Partitions appear once they are assigned or have a committed offset." } },
        ))
        .render(visit)
}

fn members(visit: &PageContext, report: &GroupReport) -> Markup {
    Listing::titled("Members", &report.assignments)
        .column("Client", |member| {
            html! {
                a href=(visit.link(&["clients"]).with("q", &member.client_id)) { (name(member.name())) }
                small.clip { (name(&member.member_id)) }
            }
        })
        .sorted(|a, b| a.name().cmp(b.name()))
        .column("Host", |member| name(&member.host))
        .column("Assignment", |member| match member.assignment.as_str() {
            "" => none(),
            assignment => html! { span.prose { (name(assignment)) } },
        })
        .number("Partitions", |member| Some(member.partition_count as u64), grouped)
        .or_else(empty("No members", html! { p { "To join, a client sets group.id to the name of this group." } }))
        .render(visit)
}

fn rebalances(visit: &PageContext, report: &GroupReport) -> Markup {
    let now_ms = visit.now_ms();
    let since = match report.counted_since_ms {
        Some(since_ms) => html! { "The coordinator started tracking rebalances " (moment(since_ms, now_ms)) "." },
        None => html! { "The coordinator runs an earlier Ottla version that does not track rebalances." },
    };
    Listing::titled("Rebalances", &report.rebalances)
        .column("Time", |rebalance| moment(rebalance.at_ms, now_ms))
        .column("Reason", cause)
        .tools(html! { @if !report.rebalances.is_empty() { small { (since) } } })
        .or_else(empty("No rebalances recorded", html! { p { (since) } }))
        .render(visit)
}

fn cause(rebalance: &Rebalance) -> Markup {
    html! {
        span.prose { @if rebalance.is_fault { (badge(Tone::Warn, "failure")) " " } (name(&rebalance.sentence)) }
        small.prose { (name(&rebalance_details(rebalance).join(" "))) }
    }
}
