//! Code shared by the group pages: the group that a request refers to, and the badges for states and trends.

use maud::{Markup, html};

use crate::kit::parts::{Tone, badge, none};
use crate::kit::{ConsolePage, Link, MenuEntry, PageContext, PageFailure};
use ottla_admin::delays::ShareProblem;
use ottla_admin::groups::{GroupLag, LagTrend};
use ottla_base::error::ErrorCode;
use ottla_tools::groups::{GroupChangeError, GroupReport, is_rebalancing};

/// The group ID from the request. It may be empty or begin with whitespace.
pub(super) fn group_id(visit: &PageContext) -> &str {
    visit.exact("id").unwrap_or_default()
}

/// A link to the `reset` or `delete` page of the requested group.
pub(super) fn action_link(visit: &PageContext, action: &str) -> Link {
    visit.link(&["groups", action]).with("id", group_id(visit))
}

/// Creates a page with a breadcrumb to the requested group.
pub(super) fn action_page(visit: &PageContext, title: &str) -> ConsolePage {
    ConsolePage::new(MenuEntry::GROUPS, title).below(group_id(visit), visit.group_link(group_id(visit)))
}

pub(super) async fn requested_report(visit: &PageContext) -> Result<GroupReport, PageFailure> {
    let id = group_id(visit);
    GroupReport::of(&visit.client(), id).await?.ok_or_else(|| PageFailure::not_found(format!("Group {id} not found")))
}

pub(super) fn state_badge(state: &str) -> Markup {
    let tone = match state {
        "Stable" => Tone::Good,
        _ if is_rebalancing(state) || state == "NotReady" => Tone::Warn,
        _ => Tone::Plain,
    };
    badge(tone, state)
}

/// Only a trend that needs attention has a colour.
pub(super) fn trend_badge(lag: &GroupLag) -> Markup {
    match lag.trend {
        _ if lag.lost > 0 => badge(Tone::Bad, "losing records"),
        LagTrend::Unknown => none(),
        LagTrend::Growing | LagTrend::Stalled => badge(Tone::Warn, lag.trend.name()),
        trend => html! { span.muted.nowrap { (trend.name()) } },
    }
}

/// A share group's problem replaces a favourable trend.
pub(super) fn diagnosis(lag: &GroupLag, problem: Option<&ShareProblem>) -> Markup {
    let Some(problem) = problem else { return trend_badge(lag) };
    let tone = if *problem == ShareProblem::LocksExpiring { Tone::Warn } else { Tone::Bad };
    html! {
        (badge(tone, problem.name()))
        @if lag.lost > 0 || matches!(lag.trend, LagTrend::Growing | LagTrend::Stalled) { " " (trend_badge(lag)) }
    }
}

impl From<GroupChangeError> for PageFailure {
    fn from(error: GroupChangeError) -> PageFailure {
        use ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
        let is_denial = |code: &ErrorCode| [GroupAuthorizationFailed, TopicAuthorizationFailed].contains(code);
        let status = match &error {
            GroupChangeError::Client(error) => return error.clone().into(),
            GroupChangeError::NoSuchGroup => 404,
            GroupChangeError::Refused { refused, .. } if refused.values().any(is_denial) => 403,
            GroupChangeError::HasMembers { .. } | GroupChangeError::Moved(_) | GroupChangeError::Refused { .. } => 409,
            GroupChangeError::NoLeader(_) => 503,
            _ => 400,
        };
        PageFailure::new(status, error)
    }
}
