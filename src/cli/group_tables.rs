//! The human-readable output of `ottla groups`. Columns that need Ottla's group diagnostics are omitted if those are
//! unavailable.

use std::collections::BTreeMap;

use super::output::print_table;
use super::print_line;
use ottla_admin::delays::ShareProblem;
use ottla_admin::groups::{GroupLag, GroupOverview, LagTrend, Rebalance};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{counted, format_duration, printable};
use ottla_base::timestamps::timestamp_text;
use ottla_tools::groups::{
    GroupFinding, GroupReport, ReportedPartition, ResetPlan, rebalance_details, topic_list, type_name,
};

const MISSING: &str = "-";

pub(super) fn print_overviews(groups: &[GroupOverview], problems: &BTreeMap<String, ShareProblem>, has_facts: bool) {
    let of_facts = if has_facts { &["BEHIND", "TREND", "REBALANCES/H"][..] } else { &[] };
    let headings = [&["GROUP", "TYPE", "STATE", "MEMBERS", "LAG"], of_facts, &["TOPICS"]].concat();
    let row = |group: &GroupOverview| {
        let mut row = vec![group.group.clone(), type_name(group), group.state.clone(), group.members.to_string()];
        row.push(known(group.lag.offsets));
        if has_facts {
            row.extend([
                known(group.lag.time_ms.map(format_duration)),
                diagnosis(&group.lag, problems.get(&group.group)),
                group.recent_rebalances.to_string(),
            ]);
        }
        row.push(or_placeholder(&topic_list(group)));
        row
    };
    print_table(&headings, groups.iter().map(row));
}

pub(super) fn print_report(report: &GroupReport, findings: &[GroupFinding], now_ms: WallMillis) {
    let GroupOverview { group, state, .. } = &report.overview;
    let kind = type_name(&report.overview);
    let coordinator = report.coordinator;
    print_line(printable(&format!("{group}: {kind} group, {state}, coordinated by node {coordinator}")));
    for finding in findings {
        print_line(printable(format!("{}. {}", finding.sentence, finding.advice).trim_end()));
        finding.commands.iter().for_each(|command| print_line(format!("  {command}")));
    }
    if !report.partitions.is_empty() {
        print_line("");
        print_partitions(report);
    }
    if report.partitions_left_out > 0 {
        print_line(format!("and {}", counted(report.partitions_left_out, "more partition")));
    }
    if !report.assignments.is_empty() {
        print_line("");
        let rows = report.assignments.iter().map(|member| {
            let instance = known(member.instance_id.as_ref());
            [&member.member_id, &instance, &member.client_id, &member.host, &member.assignment]
                .map(|it| or_placeholder(it))
                .into()
        });
        print_table(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "ASSIGNMENT"], rows);
    }
    if let Some(since_ms) = report.counted_since_ms {
        let heading = if report.rebalances.is_empty() { "No rebalances" } else { "Recent rebalances" };
        print_line(format!("\n{heading} since {}", timestamp_text(since_ms - since_ms % 1000)));
        report.rebalances.iter().for_each(|rebalance| print_rebalance(rebalance, now_ms));
    }
}

pub(super) fn print_plan(plan: &ResetPlan) {
    let rows = plan.partitions.iter().map(|planned| {
        let change = &planned.change;
        let shift = planned.shift().map(|shift| format!("{shift:+}"));
        let partition = change.partition.to_string();
        let to = change.to.to_string();
        let lag = planned.lag().to_string();
        vec![change.topic.clone(), partition, known(change.from), to, known(shift), lag, planned.note().to_owned()]
    });
    print_table(&["TOPIC", "PARTITION", "CURRENT", "NEW", "CHANGE", "NEW-LAG"], rows);
    let new = if plan.family.is_none() { " The group does not exist and will be created." } else { "" };
    print_line(format!("\n{}.{new}", plan.effect()));
}

fn print_partitions(report: &GroupReport) {
    let has_facts = report.counted_since_ms.is_some();
    let of_facts = if has_facts { &["BEHIND", "TREND", "DELETED-IN"][..] } else { &[] };
    let headings = [&["TOPIC", "PARTITION", "OFFSET", "END", "LAG"], of_facts, &["CONSUMER"]].concat();
    let row = |it: &ReportedPartition| {
        let mut row = vec![it.topic.clone(), it.partition.to_string()];
        row.extend([it.committed, it.end, it.lag.offsets].map(known));
        if has_facts {
            let [behind, deletion] = [it.lag.time_ms, it.lag.deletion_ms].map(|ms| known(ms.map(format_duration)));
            row.extend([behind, trend(&it.lag), deletion]);
        }
        row.push(known(report.consumers_of(it)));
        row
    };
    print_table(&headings, report.partitions.iter().map(row));
}

fn print_rebalance(rebalance: &Rebalance, now_ms: WallMillis) {
    let age = format_duration(now_ms.saturating_sub(rebalance.at_ms) / 1000 * 1000);
    print_line(format!("  {age} ago: {}", printable(&rebalance.sentence)));
    for detail in rebalance_details(rebalance) {
        print_line(format!("    {}", printable(&detail)));
    }
}

/// Describes the lag trend and any share group problem. A problem is shown instead of a favorable trend.
fn diagnosis(lag: &GroupLag, problem: Option<&ShareProblem>) -> String {
    match (problem, lag.trend) {
        (None, _) => trend(lag),
        (Some(problem), LagTrend::Growing | LagTrend::Stalled) => format!("{}, {}", lag.trend.name(), problem.name()),
        (Some(problem), _) => problem.name().to_owned(),
    }
}

fn trend(lag: &GroupLag) -> String {
    or_placeholder(lag.trend.name())
}

fn or_placeholder(text: &str) -> String {
    known(Some(text).filter(|text| !text.is_empty()))
}

fn known(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}
