//! The page that shows active balancing jobs and their progress. If none is active, it previews what a balancing run
//! would move.

use maud::{Markup, html};

use super::plan::{self, MOVES_LISTED, may_request};
use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, banner, command};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageOutcome};
use ottla_admin::balancing::{BALANCE_ENABLE, BalancingReport, BalancingRequest, BrokerBalance};
use ottla_tools::balancing::{self, BalancingRequests, words};

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let client = visit.client();
    let request = BalancingRequest { moves_named: MOVES_LISTED, ..Default::default() };
    let in_force = balancing::report(&client, &request).await?;
    let is_draining = in_force.brokers.iter().any(|broker| broker.is_draining && broker.replicas > 0);
    let is_idle = !(in_force.is_continuous || in_force.is_running_once || is_draining || in_force.partitions_left > 0);
    let report = if is_idle { balancing::plan_run(&client, None, MOVES_LISTED).await? } else { in_force };
    let brokers = plan::brokers(&report);
    let brokers = if may_request(&visit) { brokers.column("", |broker| action(&visit, broker)) } else { brokers };
    let body = html! {
        div.verdict { (verdict(&visit, &report, is_idle)) }
        (plan::blocker_banners(&report))
        (plan::figures(&report))
        (brokers.render(&visit))
        (plan::moves(&visit, &report))
    };
    let summary = html! {
        "Continuous balancing is " (if report.is_continuous { "on" } else { "off" }) " (" code { (BALANCE_ENABLE) } ")"
    };
    ConsolePage::new(MenuEntry::BALANCING, "Balancing").summary(summary).body(body).live().show()
}

/// The status banner. If `is_idle`, the report is a preview of a run that has not been requested. The buttons are in
/// the banner because they change with the status.
fn verdict(visit: &PageContext, report: &BalancingReport, is_idle: bool) -> Markup {
    let has_work = report.partitions_left > 0;
    let has_obstacles = !report.obstacles.is_empty();
    let (tone, sentence) = match BalancingRequests::from_report(report).sentence().filter(|_| !is_idle) {
        Some(requests) => (Tone::Plain, requests),
        None if has_work && is_idle => (Tone::Plain, "The cluster is unbalanced, and balancing is not running".into()),
        None if has_work => (Tone::Plain, "The controller is balancing the cluster".into()),
        None if has_obstacles => (Tone::Plain, "The cluster is as balanced as possible".into()),
        None => (Tone::Good, "The cluster is balanced".into()),
    };
    let is_drained = |broker: &&BrokerBalance| broker.is_draining && broker.replicas == 0;
    let drained = Vec::from_iter(report.brokers.iter().filter(is_drained).map(|broker| broker.id));
    let details = html! {
        p { @if is_idle && has_work { "This is a preview of a balancing run. " }
            (words::remaining_work_text(report)) "." }
        @if !drained.is_empty() {
            p { (words::subject(&drained)) " empty and can be removed:" }
            (command(&format!("ottla drain {} --remove", words::id_list(&drained, " "))))
        }
        @if may_request(visit) && report.is_running_once {
            form method="post" action=(visit.link(&["balancing", "run", "cancel"])) { button { "Cancel run" } }
        } @else if may_request(visit) {
            @let preview = visit.link(&["balancing", "run"]);
            div.row { a.button.primary[is_idle && has_work] href=(preview) { "Start balancing run…" } }
        }
    };
    banner(tone, &format!("{sentence}."), details)
}

fn action(visit: &PageContext, broker: &BrokerBalance) -> Markup {
    html! {
        div.tools {
            @if broker.is_draining {
                form method="post" action=(visit.link(&["balancing", "drain", "cancel"])) {
                    (hidden("broker", &broker.id.to_string()))
                    button.small { "Cancel drain" }
                }
            } @else {
                a.button.small href=(visit.link(&["balancing", "drain"]).with("broker", broker.id)) { "Drain…" }
            }
        }
    }
}
