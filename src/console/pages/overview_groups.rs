//! The part of the overview that lists stalled groups, and share groups whose deliveries fail.

use std::time::Duration;

use futures_util::future::join;
use maud::{Markup, html};

use crate::kit::parts::{Tone, banner, name};
use crate::kit::{PageContext, PageFailure};
use ottla_admin::group_pages::{GroupPageRequest, GroupSort};
use ottla_admin::groups::{GroupOverview, LagTrend};
use ottla_base::phrases::{counted, format_duration};
use ottla_client::diagnostics::{group_rows, share_problems};
use ottla_web::ClusterList;

/// The limit for each of the two lists: stalled groups and share groups.
const GROUPS_LISTED: usize = 5;
/// The filter also matches names, so more rows are requested than are listed.
const ROWS_REQUESTED: usize = 50;
/// Slightly longer than the time that the rest of the page waits for a node.
const TIMEOUT: Duration = Duration::from_millis(3500);

/// Lists the groups that need attention, among those that the caller may describe. Renders nothing if there are none.
pub(super) async fn unhealthy_groups(visit: &PageContext) -> Markup {
    let why = match visit.state.env.timeout(TIMEOUT, Box::pin(listed(visit))).await {
        Some(Ok(markup)) => return markup,
        Some(Err(failure)) => failure.message,
        None => "the brokers did not respond in time".to_owned(),
    };
    html! { p.muted { "Could not check for stalled groups: " (name(&why)) } }
}

async fn listed(visit: &PageContext) -> Result<Markup, PageFailure> {
    // A stalled group with members is more urgent than one that may have been abandoned.
    let request = GroupPageRequest {
        filter: LagTrend::Stalled.name().into(),
        sort: GroupSort::Members,
        is_descending: true,
        ..GroupPageRequest::default()
    };
    let _memory = visit.caller.reserve_list(ClusterList::GroupPage).await?;
    let client = visit.client();
    let (rows, problems) = join(group_rows(&client, request, 0..ROWS_REQUESTED), share_problems(&client, None)).await;
    let (found, counts) = rows?;
    let problems = problems?;
    let [_, stalled_count, ..] = counts.troubled;
    let stalled = found.groups.iter().filter(|group| group.lag.trend == LagTrend::Stalled).take(GROUPS_LISTED);
    // Every finished `ottla consume --group` leaves a group without members behind.
    let tone = if stalled.clone().any(|group| group.members > 0) { Tone::Warn } else { Tone::Plain };
    let link = |group: &str| html! { a href=(visit.group_link(group)) { (name(group)) } };
    let all = |filter: &str| visit.link(&["groups"]).with("q", filter);
    Ok(html! {
        @if stalled_count > 0 {
            (banner(tone, &counted(stalled_count, "stalled group"), html! {
                ul { @for group in stalled { li { (link(&group.group)) ": " (backlog(group)) } } }
                @if stalled_count > GROUPS_LISTED { p { a href=(all("stalled")) { "View all stalled groups" } } }
            }))
        }
        @if !problems.is_empty() {
            (banner(Tone::Warn, &(counted(problems.len(), "share group") + " with failed deliveries"), html! {
                ul { @for (group, problem) in problems.iter().take(GROUPS_LISTED) {
                    li { (link(group)) ": " (problem.name()) }
                } }
                @if problems.len() > GROUPS_LISTED { p { a href=(all("share")) { "View all share groups" } } }
            }))
        }
    })
}

/// Describes a group's lag and member count, omitting unknown values.
fn backlog(group: &GroupOverview) -> String {
    let parts = [
        group.lag.offsets.map(|offsets| counted(offsets, "offset") + " behind"),
        group.lag.time_ms.map(|ms| format!("oldest unread record {} old", format_duration(ms))),
        Some(if group.members == 0 { "no members".to_owned() } else { counted(group.members, "member") }),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}
