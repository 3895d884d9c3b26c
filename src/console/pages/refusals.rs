//! The Rejected requests page: which requests the brokers rejected, why, and what would allow them.

use maud::{Markup, html};

use super::PageRoutes;
use crate::kit::parts::{Tone, badge, banner, command, empty, moment, name, unresponsive_banner};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageOutcome};
use ottla_admin::refusals::RejectedRequest;
use ottla_base::phrases::{counted, format_duration, grouped};

pub(super) fn routes() -> PageRoutes {
    routes![GET "/refusals" => list]
}

/// Adds the columns of a refusal list: the reason, then the columns that `between` adds, then the count and the time.
pub(super) fn with_columns<'a>(
    listing: Listing<'a, RejectedRequest>,
    now_ms: i64,
    between: impl FnOnce(Listing<'a, RejectedRequest>) -> Listing<'a, RejectedRequest>,
) -> Listing<'a, RejectedRequest> {
    between(listing.column("Reason", reason)).number("Count", |row| Some(row.count), grouped).number(
        "Last seen",
        |row| Some((row.last_ms, row.first_ms, row.count)),
        move |(last_ms, first_ms, count)| {
            html! {
                (moment(last_ms, now_ms))
                @if count > 1 && last_ms - first_ms >= 1000 { small { "first seen " (moment(first_ms, now_ms)) } }
            }
        },
    )
}

async fn list(visit: PageContext) -> PageOutcome {
    let found = visit.client().refusals().await?;
    let now_ms = visit.now_ms();
    let table = with_columns(Listing::new("Rejected requests", &found.refusals), now_ms, |it| {
        it.column("Client", client)
    })
    .searched(|row| {
        let RejectedRequest { principal, client_id, api, resource, error, reason, hosts, .. } = row;
        format!("{principal} {client_id} {api} {resource} {error} {reason} {}", hosts.join(" "))
    })
    .or_else(empty(
        "No rejected requests",
        html! { p {
            "When a client is missing an ACL, fails to authenticate, exceeds a quota or sends an oversized batch, "
            "the reason appears here, along with a command that fixes the problem."
        } },
    ))
    .render(&visit);
    let count: u64 = found.refusals.iter().map(|row| row.count).sum::<u64>() + found.left_out;
    let body = html! {
        (unresponsive_banner(&found.silent))
        @if !found.is_everybodys {
            (banner(Tone::Plain, "Showing only your own rejected requests", html! {
                p { "To see other principals' requests, you need Describe permission on the cluster." }
            }))
        }
        (table)
    };
    ConsolePage::new(MenuEntry::REFUSALS, "Rejected requests")
        .summary(html! {
            (counted(count, "rejected request")) " since the brokers started "
            (format_duration(now_ms - found.since_ms)) " ago"
            @if found.left_out > 0 { ". The list reached its size limit and omits " (grouped(found.left_out)) " of \
                them" }
        })
        .body(body)
        .live()
        .show()
}

fn reason(row: &RejectedRequest) -> Markup {
    html! {
        div.refusal {
            span.prose.muted[row.is_allowed_now] { (name(&row.reason)) "." }
            small {
                @if row.is_allowed_now { (badge(Tone::Good, "Now allowed")) " " }
                (row.api) " · " (row.error)
            }
            @for remedy in &row.remedies {
                div.remedy {
                    small { (remedy.purpose) }
                    @for line in &remedy.commands { (command(line)) }
                }
            }
        }
    }
}

fn client(row: &RejectedRequest) -> Markup {
    html! {
        @if row.principal.is_empty() { span.muted.nowrap { "unauthenticated" } }
        @else { span.brief { (name(&row.principal)) } }
        @if !row.client_id.is_empty() { small.brief { (name(&row.client_id)) } }
        small.brief { (name(&row.hosts.join(", "))) }
    }
}
