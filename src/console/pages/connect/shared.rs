//! Code shared by the Kafka Connect pages: the client, links, badges, and the error page.

use maud::{Markup, html};

use crate::kit::parts::{Tone, badge};
use crate::kit::{ConsolePage, Link, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_admin::connect::{ConnectorHealth, WORKER_ERROR};
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_tools::connect::{ConnectClient, ConnectError};

pub(super) async fn connect_client(visit: &PageContext) -> Result<ConnectClient, ConnectError> {
    ConnectClient::through(&visit.client(), BrokerId(visit.state.node)).await
}

pub(super) fn selected_cluster(visit: &PageContext) -> Option<&str> {
    visit.exact("cluster").filter(|cluster| !cluster.is_empty())
}

/// A link to a connector's page or form. The name goes into the query string, where browsers leave it unchanged.
pub(super) fn connector_link(visit: &PageContext, page: &str, cluster: &str, name: &str) -> Link {
    visit.link(&["connect", page]).with("cluster", cluster).with("name", name)
}

pub(super) fn health_badge(health: &ConnectorHealth) -> Markup {
    match health {
        ConnectorHealth::Failed | ConnectorHealth::FailedTasks(_) => badge(Tone::Bad, &health.to_string()),
        ConnectorHealth::NoTasks => badge(Tone::Warn, &health.to_string()),
        ConnectorHealth::NotRunning(state) => state_badge(state),
        ConnectorHealth::Running => badge(Tone::Good, &health.to_string()),
    }
}

pub(super) fn state_badge(state: &str) -> Markup {
    let tone = match state {
        "RUNNING" => Tone::Good,
        "FAILED" => Tone::Bad,
        "PAUSED" | "STOPPED" => Tone::Plain,
        _ => Tone::Warn,
    };
    badge(tone, &state.to_lowercase())
}

/// Renders a Connect error. The console's generic server error page would blame the Kafka cluster for a worker's
/// failure.
pub(super) fn error_page(visit: &PageContext, error: ConnectError) -> PageOutcome {
    let status = match &error {
        ConnectError::Client(error) => return Err(error.clone().into()),
        ConnectError::Disabled | ConnectError::Rejected(ErrorCode::ResourceNotFound, _) => 404,
        ConnectError::Rejected(ErrorCode::ThrottlingQuotaExceeded, _) => 429,
        ConnectError::Rejected(WORKER_ERROR, _) => 502,
        ConnectError::Unsupported | ConnectError::Rejected(..) => 400,
    };
    let back = html! { p { a href=(visit.link(&["connect"])) { "View all connectors" } } };
    let failure = PageFailure::new(status, capitalized(&error.to_string()));
    ConsolePage::new(MenuEntry::CONNECT, "Request failed").failed(&failure).body(back).show()
}

pub(super) fn capitalized(message: &str) -> String {
    let mut characters = message.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}
