//! The handlers that preview, start and cancel a balancing run or a drain.

use std::num::NonZeroU16;

use maud::{Markup, html};

use super::plan::{self, MOVES_LISTED, may_request};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::card;
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_admin::balancing::{BalancingReport, BalancingRequest};
use ottla_tools::balancing::{self, DepartingNodes, words};

const FACTOR_LABEL: &str = "Minimum replication factor";

pub(super) async fn preview_run(visit: PageContext) -> PageOutcome {
    let planned = async { Ok(balancing::plan_run(&visit.client(), factor(&visit)?, MOVES_LISTED).await?) };
    let planned: Result<_, PageFailure> = planned.await;
    let hint = "Adds replicas to every partition that is below this replication factor, including partitions of \
        internal topics. Leave empty to keep the current replication factors.";
    let choice = html! {
        form.stack method="get" {
            (field(&visit, "factor", FACTOR_LABEL).hint(hint).number())
            div.row { button { "Preview plan" } }
        }
    };
    let page = ConsolePage::new(MenuEntry::BALANCING, "Start balancing run");
    match planned {
        Err(failure) if failure.status == 400 => page.body(card("Replicas", choice)).failed(&failure).show(),
        planned => {
            let report = planned?;
            let effect = "The controller spreads replicas and leaders evenly across brokers.";
            let request = request_card(&visit, &report, BalancingAction { work: "run", parameter: "factor" }, effect);
            page.body(html! { div.columns { (request) (card("Replicas", choice)) } (full_plan(&visit, &report)) })
                .show()
        }
    }
}

pub(super) async fn start_run(visit: PageContext) -> PageOutcome {
    let client = visit.client();
    let factor = factor(&visit)?;
    balancing::plan_run(&client, factor, 0).await?;
    balancing::start_run(&client, factor).await?;
    done(&visit, "Balancing run started".into())
}

pub(super) async fn cancel_run(visit: PageContext) -> PageOutcome {
    balancing::cancel_run(&visit.client()).await?;
    done(&visit, "Balancing run stopped. Completed reassignments are not reverted".into())
}

pub(super) async fn preview_drain(visit: PageContext) -> PageOutcome {
    let id = broker(&visit)?;
    let request = BalancingRequest { drain: vec![id], moves_named: MOVES_LISTED, ..BalancingRequest::default() };
    let report = balancing::report(&visit.client(), &request).await?;
    DepartingNodes::to_drain(&[id], &report)?;
    let effect = "All leaders and replicas move off the broker. It receives no new replicas until the drain is \
                  cancelled.";
    let drain = BalancingAction { work: "drain", parameter: "broker" };
    let body = html! { (request_card(&visit, &report, drain, effect)) (full_plan(&visit, &report)) };
    ConsolePage::new(MenuEntry::BALANCING, format!("Drain broker {id}")).body(body).show()
}

pub(super) async fn start_drain(visit: PageContext) -> PageOutcome {
    let id = broker(&visit)?;
    balancing::start_drain(&visit.client(), &[id]).await?;
    done(&visit, format!("Started draining broker {id}"))
}

pub(super) async fn cancel_drain(visit: PageContext) -> PageOutcome {
    let id = broker(&visit)?;
    balancing::cancel_drain(&visit.client(), &[id]).await?;
    done(&visit, format!("Broker {id} is no longer draining. Completed reassignments are not reverted"))
}

/// What a button starts: `work` is `run` or `drain`, and `parameter` names the input of the displayed plan.
#[derive(Clone, Copy)]
struct BalancingAction {
    work: &'static str,
    parameter: &'static str,
}

/// A card with the button that starts `action`.
fn request_card(visit: &PageContext, report: &BalancingReport, action: BalancingAction, effect: &str) -> Markup {
    let BalancingAction { work, parameter } = action;
    let body = html! {
        p { (effect) " " (words::remaining_work_text(report)) "." }
        @if may_request(visit) {
            form.row method="post" action=(visit.link(&["balancing", work])) {
                (hidden(parameter, visit.text(parameter)))
                button.primary { "Start " (work) }
                a.button href=(visit.link(&["balancing"])) { "Cancel" }
            }
        } @else {
            p.muted { "This requires AlterConfigs permission on the cluster." }
        }
    };
    card("Summary", body)
}

fn full_plan(visit: &PageContext, report: &BalancingReport) -> Markup {
    html! { (plan::blocker_banners(report)) (plan::brokers(report).render(visit)) (plan::moves(visit, report)) }
}

fn done(visit: &PageContext, notice: String) -> PageOutcome {
    PageResponse::done(visit.link(&["balancing"]), notice)
}

fn factor(visit: &PageContext) -> Result<Option<u16>, PageFailure> {
    Ok(visit.number("factor", FACTOR_LABEL)?.map(NonZeroU16::get))
}

fn broker(visit: &PageContext) -> Result<i32, PageFailure> {
    visit.number("broker", "Broker")?.ok_or_else(|| PageFailure::invalid("The broker ID is missing"))
}
