//! The group list, and the routes of the other group pages.

mod cells;
mod deletion;
mod group;
mod reset;

use std::collections::BTreeMap;

use futures_util::future::try_join;
use maud::{Markup, html};

use self::cells::{diagnosis, state_badge};
use super::PageRoutes;
use crate::kit::parts::{Tone, banner, card, command, empty, name, unresponsive_banner};
use crate::kit::{ConsolePage, ListQuery, Listing, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_admin::delays::ShareProblem;
use ottla_admin::group_pages::{GROUP_PROBLEMS, GroupCounts, GroupPageRequest, GroupSort};
use ottla_admin::groups::GroupOverview;
use ottla_base::phrases::{counted, format_duration, grouped, shell_quote};
use ottla_client::diagnostics::{GroupOverviews, group_rows, share_problems};
use ottla_tools::groups::{topic_list, type_name};
use ottla_web::ClusterList;

/// By group ID.
type ShareProblems = BTreeMap<String, ShareProblem>;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/groups" => list,
        GET "/groups/group" => group::show,
        GET "/groups/reset" => reset::preview,
        POST "/groups/reset" => reset::apply,
        GET "/groups/delete" => deletion::preview,
        POST "/groups/delete" => deletion::apply,
    ]
}

/// A table of the groups that consume a topic, with their lag on that topic.
pub(super) async fn of_topic(visit: &PageContext, topic: &str) -> Markup {
    let page = find(visit, Some("Consumer groups"), Some(topic));
    let ((found, counts), problems) = match try_join(page, problems(visit, Some(topic))).await {
        Ok(found) => found,
        Err(error) => {
            let why = html! { p { (name(&error.message)) } };
            return card("Consumer groups", banner(Tone::Warn, "Could not load consumer groups", why));
        }
    };
    let table = Listing::titled("Consumer groups", &found.groups)
        .paged(counts.all, counts.matching)
        .column("Group", |group| html! { a href=(visit.group_link(&group.group)) { (name(&group.group)) } });
    let line = format!("ottla consume {} --group NAME", shell_quote(topic));
    let next = html! {
        p { "Only groups you have permission to describe are shown. To start a consumer:" }
        (command(&line))
    };
    let table = with_columns(table, &problems).or_else(empty("No groups consume this topic", next));
    html! { (unresponsive_banner(&found.silent)) div.groups { (table.render(visit)) } }
}

async fn list(visit: PageContext) -> PageOutcome {
    let ((found, counts), problems) = try_join(find(&visit, None, None), problems(&visit, None)).await?;
    let table = Listing::new("Consumer groups", &found.groups).paged(counts.all, counts.matching);
    let table = table.searched(|group| group.group.clone()).column("Group", |group| {
        html! {
            a href=(visit.group_link(&group.group)) { (name(&group.group)) }
            small.clip { (name(&topic_list(group))) }
        }
    });
    let next = html! {
        p { "Only groups you have permission to describe are shown. A group appears when its first consumer joins:" }
        (command("ottla consume orders --group billing"))
    };
    let table = with_columns(table, &problems).or_else(empty("No consumer groups", next)).render(&visit);
    ConsolePage::new(MenuEntry::GROUPS, "Consumer groups")
        .summary(summary(&visit, &counts, problems.len()))
        .body(html! { (unresponsive_banner(&found.silent)) div.groups { (table) } })
        .live()
        .show()
}

async fn problems(visit: &PageContext, topic: Option<&str>) -> Result<ShareProblems, PageFailure> {
    Ok(Box::pin(share_problems(&visit.client(), topic)).await?)
}

/// Adds the columns that follow the group ID. The first two fit on a phone screen.
fn with_columns<'a>(table: Listing<'a, GroupOverview>, problems: &'a ShareProblems) -> Listing<'a, GroupOverview> {
    table
        .sorted(|a, b| a.group.cmp(&b.group))
        .number("Lag", |group| group.lag.offsets, grouped)
        .column("Diagnosis", |group| diagnosis(&group.lag, problems.get(&group.group)))
        .number("Time lag", |group| group.lag.time_ms, format_duration)
        .column("Type", |group| name(&type_name(group)))
        .sorted(|a, b| (&a.group_type, &a.protocol_type).cmp(&(&b.group_type, &b.protocol_type)))
        .column("State", |group| state_badge(&group.state))
        .sorted(|a, b| a.state.cmp(&b.state))
        .number("Members", |group| Some(group.members as u64), grouped)
        .number(
            "Rebalances last hour",
            |group| Some(group.recent_rebalances as u64).filter(|count| *count > 0),
            grouped,
        )
}

/// Fetches the page of groups that a list's query parameters select. The brokers do the filtering, sorting and
/// counting.
pub(super) async fn find(
    visit: &PageContext,
    title: Option<&str>,
    topic: Option<&str>,
) -> Result<(GroupOverviews, GroupCounts), PageFailure> {
    let query = ListQuery::new(visit, title);
    let sort = match query.sort.trim_start_matches('-') {
        "type" => GroupSort::Type,
        "state" => GroupSort::State,
        "members" => GroupSort::Members,
        "lag" => GroupSort::Lag,
        "time-lag" => GroupSort::LagTime,
        "rebalances-last-hour" => GroupSort::Rebalances,
        _ => GroupSort::Id,
    };
    let topic = topic.map(str::to_owned);
    let filter = query.filter.into();
    let is_descending = query.sort.starts_with('-');
    let request = GroupPageRequest { topic, filter, sort, is_descending, ..GroupPageRequest::default() };
    let _memory = visit.caller.reserve_list(ClusterList::GroupPage).await?;
    let client = visit.client();
    let wanted = query.rows(usize::MAX);
    let (found, counts) = group_rows(&client, request.clone(), wanted.clone()).await?;
    match query.rows(counts.matching) {
        last if last.start < wanted.start => Ok(group_rows(&client, request, last).await?),
        _ => Ok((found, counts)),
    }
}

/// Summarizes how many groups exist and how many need attention. Each problem count links to the affected groups.
fn summary(visit: &PageContext, counts: &GroupCounts, failing: usize) -> Markup {
    let troubles: Vec<_> = GROUP_PROBLEMS.iter().zip(counts.troubled).filter(|(_, count)| *count > 0).collect();
    html! {
        (counted(counts.all, "group"))
        @if troubles.is_empty() && counts.all > 0 && counts.without_trend == 0 { ", none falling behind" }
        @for (place, (word, count)) in troubles.iter().enumerate() {
            (if place == 0 { ": " } else { ", " })
            a href=(visit.link(&["groups"]).with("q", word)) { (grouped(*count as u64)) " " (word) }
        }
        @if failing > 0 {
            @let shares = visit.link(&["groups"]).with("q", "share");
            ", " a href=(shares) { (grouped(failing as u64)) " with failed deliveries" }
        }
    }
}
