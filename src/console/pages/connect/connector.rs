//! One connector: its failures, tasks, topics and configuration, and the forms that change its state.

use maud::{Markup, html};

use super::shared::{connect_client, connector_link, error_page, health_badge, selected_cluster, state_badge};
use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, banner, card, empty, name, none, properties};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_admin::connect::{ConnectorAction, ConnectorDetails, ConnectorSetting, ConnectorStatus, HIDDEN};
use ottla_base::phrases::{grouped, printable};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_tools::connect::{ConnectorFailure, change_summary, failures};

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let described = async { connect_client(&visit).await?.describe(selected_cluster(&visit), name_of(&visit)).await };
    let details = match described.await {
        Ok(details) => details,
        Err(error) => return error_page(&visit, error),
    };
    let status = &details.status;
    let may_alter = visit.caller.may_see(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    // The buttons depend on the state, so they are in the part of the page that is refreshed.
    let body = html! {
        div.row { @if may_alter { (buttons(&visit, status)) } }
        div.stack { @for failure in failures(status) { (failure_banner(&failure)) } }
        div.stack { @for note in &details.notes { (banner(Tone::Plain, note, html! {})) } }
        (tasks(&visit, status, may_alter))
        div.columns.ragged { (overview(&visit, status)) (topics(&visit, &details)) }
        @if let Some(config) = &details.config { (configuration(config)) }
    };
    let summary = html! { (health_badge(&status.health())) " in Connect cluster " (name(&status.cluster)) };
    ConsolePage::new(MenuEntry::CONNECT, &status.name).summary(summary).body(body).live().show()
}

pub(super) async fn pause(visit: PageContext) -> PageOutcome {
    change(&visit, ConnectorAction::Pause).await
}

pub(super) async fn resume(visit: PageContext) -> PageOutcome {
    change(&visit, ConnectorAction::Resume).await
}

pub(super) async fn restart(visit: PageContext) -> PageOutcome {
    let action =
        match visit.text("scope") {
            "all" => ConnectorAction::Restart,
            "failed" => ConnectorAction::RestartFailed,
            task => ConnectorAction::RestartTask(task.parse().map_err(|_| {
                PageFailure::invalid(format!("Invalid scope '{task}': expected all, failed or a task ID"))
            })?),
        };
    change(&visit, action).await
}

async fn change(visit: &PageContext, action: ConnectorAction) -> PageOutcome {
    let changed = async { connect_client(visit).await?.change(selected_cluster(visit), name_of(visit), action).await };
    match changed.await {
        Ok(change) => {
            let link = connector_link(visit, "connector", &change.cluster, &change.name);
            PageResponse::done(link, change_summary(action, &change))
        }
        Err(error) => error_page(visit, error),
    }
}

fn name_of(visit: &PageContext) -> &str {
    visit.exact("name").unwrap_or_default()
}

fn buttons(visit: &PageContext, status: &ConnectorStatus) -> Markup {
    let is_paused = ["PAUSED", "STOPPED"].contains(&status.instance.state.as_str());
    let (page, label) = if is_paused { ("resume", "Resume") } else { ("pause", "Pause") };
    html! {
        form method="post" action=(connector_link(visit, page, &status.cluster, &status.name)) { button { (label) } }
        (restart_form(visit, status, "all", html! { button { "Restart all" } }))
        // This button comes last, so that no other button takes its place when a refresh removes it.
        @if status.health().has_failure() {
            (restart_form(visit, status, "failed", html! { button.primary { "Restart failed" } }))
        }
    }
}

fn restart_form(visit: &PageContext, status: &ConnectorStatus, scope: &str, button: Markup) -> Markup {
    let link = connector_link(visit, "restart", &status.cluster, &status.name);
    html! { form method="post" action=(link) { (hidden("scope", scope)) (button) } }
}

fn failure_banner(failure: &ConnectorFailure<'_>) -> Markup {
    let details = html! {
        @if let Some(cause) = failure.root_cause() { p { (name(cause)) } }
        @if let Some(trace) = failure.trace {
            details {
                summary { "Stack trace" }
                pre.code { @for line in trace.lines() { (printable(&line.replace('\t', "  "))) "\n" } }
            }
        }
    };
    banner(Tone::Bad, &failure.title(), details)
}

fn tasks(visit: &PageContext, status: &ConnectorStatus, may_alter: bool) -> Markup {
    let mut table = Listing::titled("Tasks", &status.tasks)
        .column("Task", |task| task.id)
        .column("State", |task| state_badge(&task.instance.state))
        .sorted(|a, b| a.instance.state.cmp(&b.instance.state));
    if may_alter {
        table = table.column("", |task| {
            let button = html! { button.small aria-label={ "Restart task " (task.id) } { "Restart" } };
            restart_form(visit, status, &task.id.to_string(), button)
        });
    }
    table.column("Worker", |task| name(&task.instance.worker)).or_else(empty("No tasks", html! {})).render(visit)
}

fn overview(visit: &PageContext, status: &ConnectorStatus) -> Markup {
    let mut rows = vec![
        ("Type", name(&status.kind)),
        ("Class", status.class.as_deref().map_or_else(none, name)),
        ("State", state_badge(&status.instance.state)),
        ("Worker", name(&status.instance.worker)),
    ];
    if let Some(group) = &status.group {
        rows.push(("Consumer group", html! { a href=(visit.group_link(group)) { (name(group)) } }));
        rows.push(("Lag", status.lag.map_or_else(none, |lag| html! { (grouped(lag)) })));
    }
    card("Connector", properties(rows))
}

fn topics(visit: &PageContext, details: &ConnectorDetails) -> Markup {
    let mut table = Listing::titled("Topics", &details.topics).column("Topic", |topic| {
        html! { span.folded { a href=(visit.topic_link(&topic.name)) { (name(&topic.name)) } } }
    });
    if details.status.group.is_some() {
        table = table.number("Lag", |topic| topic.lag, grouped);
    }
    let next = html! { p { "A topic appears after its first record, if you have permission to describe it." } };
    table.or_else(empty("No topics", next)).render(visit)
}

fn configuration(config: &[ConnectorSetting]) -> Markup {
    let body = html! {
        dl.properties {
            @for setting in config {
                dt { (name(&setting.key)) }
                dd { @if let Some(value) = &setting.value { (name(value)) } @else { span.muted { (HIDDEN) } } }
            }
        }
        small { "Values that may be secret are hidden. The broker setting ottla.connect.visible.keys shows more." }
    };
    card("Configuration", body)
}
