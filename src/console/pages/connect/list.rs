//! The connectors of all Connect clusters, or of one.

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::shared::{capitalized, connect_client, connector_link, error_page, health_badge, selected_cluster};
use crate::kit::parts::{Tone, banner, command, empty, name};
use crate::kit::{ConsolePage, ListQuery, Listing, MenuEntry, PageContext, PageOutcome};
use ottla_admin::connect::{ConnectorList, ConnectorStatus};
use ottla_base::phrases::{counted, grouped};
use ottla_tools::connect::ConnectError;

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let page = ConsolePage::new(MenuEntry::CONNECT, "Kafka Connect");
    let connect = match connect_client(&visit).await {
        Ok(connect) => connect,
        Err(ConnectError::Disabled) => return page.body(instructions()).show(),
        Err(error) => return error_page(&visit, error),
    };
    let mut list = match connect.list(selected_cluster(&visit)).await {
        Ok(list) => list,
        Err(error) => return error_page(&visit, error),
    };
    list.connectors.sort_by_key(|connector| !connector.health().has_failure());
    let has_several = connect.clusters.len() > 1;
    let groups = groups_to_measure(&visit, &list, has_several);
    connect.add_lags(&mut list.connectors, groups).await;
    let body = html! {
        div.stack {
            @for cluster in &list.unavailable {
                @let title = format!("The connectors of Connect cluster {} are unknown", cluster.cluster);
                (banner(Tone::Bad, &title, html! { p { (name(&capitalized(&cluster.error))) } }))
            }
        }
        @if !list.connectors.is_empty() || list.unavailable.is_empty() {
            (table(&visit, &list, has_several).render(&visit))
        }
    };
    let actions = html! { @if has_several { (cluster_links(&visit, &connect.clusters)) } };
    page.summary(summary(&list)).actions(actions).body(body).live().show()
}

fn instructions() -> Markup {
    let next = html! {
        p { "To see connectors here, add the workers' URLs to the settings of each broker, and restart it:" }
        (command("ottla.connect.urls=http://connect-1:8083,http://connect-2:8083"))
    };
    html! { section.card { (empty("No Kafka Connect workers are configured", next)) } }
}

fn summary(list: &ConnectorList) -> Markup {
    let failed = list.connectors.iter().filter(|connector| connector.health().has_failure()).count();
    html! {
        @if list.unavailable.is_empty() {
            (counted(list.connectors.len(), "connector"))
            @if failed > 0 { ", " (failed) " with failures" }
        } @else {
            (counted(list.unavailable.len(), "Connect cluster")) " unavailable"
        }
    }
}

fn cluster_links(visit: &PageContext, clusters: &[String]) -> Markup {
    let selected = selected_cluster(visit).unwrap_or_default();
    let choices = std::iter::once(("", "All clusters")).chain(clusters.iter().map(|it| (it.as_str(), it.as_str())));
    html! {
        @for (cluster, label) in choices {
            a.button.primary[cluster == selected] href=(visit.link(&["connect"]).with("cluster", cluster))
                aria-current=[(cluster == selected).then_some("true")] { (label) }
        }
    }
}

/// Returns the groups whose lag to fetch. Each costs a request, so only the rows on this page are included, unless the
/// list is sorted by lag.
fn groups_to_measure(visit: &PageContext, list: &ConnectorList, has_several: bool) -> BTreeSet<String> {
    let rows: Vec<&ConnectorStatus> = match ListQuery::new(visit, None).sort.trim_start_matches('-') {
        "lag" => list.connectors.iter().collect(),
        _ => table(visit, list, has_several).shown(visit),
    };
    rows.into_iter().filter_map(|connector| connector.group.clone()).collect()
}

/// The state comes second, so that a phone shows it without scrolling.
fn table<'a>(visit: &'a PageContext, list: &'a ConnectorList, has_several: bool) -> Listing<'a, ConnectorStatus> {
    let mut table = Listing::new("Connectors", &list.connectors)
        .searched(|it| {
            format!("{} {} {} {} {}", it.name, it.cluster, it.kind, it.health(), it.class.as_deref().unwrap_or(""))
        })
        .column("Connector", move |it| {
            let link = connector_link(visit, "connector", &it.cluster, &it.name);
            html! { span.folded { a href=(link) { (name(&it.name)) } } }
        })
        .sorted(|a, b| a.name.cmp(&b.name))
        .column("State", |it| health_badge(&it.health()))
        .sorted(|a, b| a.health().cmp(&b.health()))
        .number("Lag", |it| it.lag, grouped)
        .column("Running tasks", |it| html! { span.nowrap { (it.running_tasks()) " of " (it.tasks.len()) } })
        .column("Type", |it| {
            let class = it.class.as_deref().and_then(|class| class.rsplit('.').next());
            html! { (name(&it.kind)) @if let Some(class) = class { small.clip { (name(class)) } } }
        })
        .sorted(|a, b| (&a.kind, &a.class).cmp(&(&b.kind, &b.class)))
        .column("Worker", |it| name(&it.instance.worker));
    if has_several {
        table = table.column("Cluster", |it| name(&it.cluster)).sorted(|a, b| a.cluster.cmp(&b.cluster));
    }
    let next = html! { p { "Connectors that you create with the workers' REST API appear here." } };
    table.or_else(empty("No connectors", next))
}
