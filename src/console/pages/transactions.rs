//! The pages that list open transactions and what they block, and that abort a hanging transaction.

use maud::{Markup, html};

use super::PageRoutes;
use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, badge, banner, card, empty, name, none, unresponsive_banner};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::ids::ProducerId;
use ottla_base::phrases::{counted, format_duration, grouped};
use ottla_client::diagnostics::{OngoingTransaction, TransactionLiveness};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The maximum number of partitions, and of groups, listed in one row.
const NAMED_MAX: usize = 3;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/transactions" => list,
        GET "/transactions/abort" => preview,
        POST "/transactions/abort" => abort,
    ]
}

/// A banner if an open transaction blocks the consumers of one of these topics, and otherwise nothing.
pub(super) async fn holding(visit: &PageContext, topics: &[&str]) -> Markup {
    let found = visit.client().open_transactions(Some(topics)).await.unwrap_or_default();
    let Some(first) = found.transactions.first().filter(|first| first.holds_back()) else { return html! {} };
    explanation(first, html! { a href=(visit.link(&["transactions"])) { "View transactions" } })
}

async fn list(visit: PageContext) -> PageOutcome {
    let found = visit.client().open_transactions(None).await?;
    let is_operator = visit.caller.may_see(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    let scope = if is_operator { "topics you can describe" } else { "topics you can read" };
    let nothing = html! {
        p {
            "Consumers with isolation.level=read_committed cannot read past the start of an open transaction. "
            "This page lists open transactions and the groups they block. It covers only " (scope) "."
        }
    };
    let table = Listing::new("Transactions", &found.transactions)
        .searched(|one| {
            format!("{} {} {}", one.transactional_id.as_deref().unwrap_or(""), one.producer_id, one.places())
        })
        .column("Transaction", |one| {
            html! {
                @if let Some(id) = &one.transactional_id {
                    span.folded { (name(id)) } small { "producer " (one.producer_id) }
                } @else {
                    span.nowrap { "producer " (one.producer_id) }
                }
            }
        })
        .column("State", |one| badge(tone(one), &one.state))
        .column("Partitions", |one| partitions(&visit, one))
        .column("Blocked groups", |one| groups(&visit, one))
        .number("Blocked offsets", |one| Some(one.held_offsets()), grouped)
        .number("Open for", |one| Some(one.age_ms), format_duration)
        .number("Timeout", |one| one.timeout_ms, format_duration)
        .column("", |one| {
            html! {
                @if one.is_hanging() && may_abort(&visit) {
                    a.button.small.danger href=(abort_link(&visit, one.producer_id)) { "Abort…" }
                }
            }
        })
        .or_else(empty(&found.to_string(), nothing))
        .render(&visit);
    let body = html! {
        div.stack { (unresponsive_banner(&found.silent)) }
        div {
            @match found.transactions.first() {
                Some(first) if first.holds_back() => (explanation(first, client_of(&visit, first))),
                Some(_) => (banner(Tone::Good, &found.to_string(), html! {})),
                None => {}
            }
        }
        (table)
        @if found.left_out > 0 { small { (counted(found.left_out, "more partition")) " not shown." } }
        @if found.groups_incomplete { small { "Not all groups were checked, so other groups may also be blocked." } }
    };
    let summary = html! { "Open transactions, oldest first" };
    ConsolePage::new(MenuEntry::TRANSACTIONS, "Transactions").summary(summary).body(body).live().show()
}

async fn preview(visit: PageContext) -> PageOutcome {
    let producer_id = producer_of(&visit)?;
    let found = visit.client().open_transactions(None).await?;
    let hanging = found.hanging(producer_id).map_err(|why| PageFailure::new(409, why))?;
    let table = Listing::titled("Partitions", &hanging.partitions)
        .column("Topic", |write| html! { a href=(visit.topic_link(&write.topic)) { (name(&write.topic)) } })
        .number("Partition", |write| Some(write.partition), grouped)
        .number("First offset", |write| Some(write.first_offset), grouped)
        .number("End offset", |write| Some(write.end), grouped)
        .number("Last write", |write| Some(write.idle_ms), |idle_ms| format_duration(idle_ms) + " ago")
        .render(&visit);
    let effect = html! {
        p {
            "An abort marker will be written to " (counted(hanging.partitions.len(), "partition")) ". Consumers with "
            "read_committed will resume and skip this transaction's records. Records from other "
            "producers are not affected. This cannot be undone."
        }
        @if may_abort(&visit) {
            form.row method="post" action=(visit.link(&["transactions", "abort"])) {
                (hidden("producer", &producer_id.to_string()))
                button.primary.danger { "Abort transaction" }
                a.button href=(visit.link(&["transactions"])) { "Cancel" }
            }
        } @else {
            p.muted { "This requires Alter permission on the cluster." }
        }
    };
    let body = html! { (explanation(hanging, html! {})) (table) (card("Confirm", effect)) };
    ConsolePage::new(MenuEntry::TRANSACTIONS, format!("Abort the transaction of producer {producer_id}"))
        .body(body)
        .show()
}

async fn abort(visit: PageContext) -> PageOutcome {
    let producer_id = producer_of(&visit)?;
    let partitions = counted(visit.client().abort_hanging(producer_id).await?.len(), "partition");
    let notice = format!("Aborted the transaction of producer {producer_id} in {partitions}");
    PageResponse::done(visit.link(&["transactions"]), notice)
}

fn producer_of(visit: &PageContext) -> Result<ProducerId, PageFailure> {
    visit.number("producer", "Producer ID")?.ok_or_else(|| PageFailure::invalid("The producer ID is missing"))
}

fn may_abort(visit: &PageContext) -> bool {
    let may = |operation| visit.caller.may_see(operation, ResourceType::Cluster, CLUSTER_NAME);
    may(Operation::Alter) || may(Operation::ClusterAction)
}

fn abort_link(visit: &PageContext, producer_id: ProducerId) -> Link {
    visit.link(&["transactions", "abort"]).with("producer", producer_id)
}

fn explanation(transaction: &OngoingTransaction, link: Markup) -> Markup {
    banner(tone(transaction), &transaction.to_string(), html! { p { (transaction.advice()) ". " (link) } })
}

fn client_of(visit: &PageContext, transaction: &OngoingTransaction) -> Markup {
    let Some((id, client)) = transaction.transactional_id.as_ref().zip(transaction.client.as_ref()) else {
        return html! {};
    };
    html! { "Client: " a href=(visit.link(&["clients"]).with("q", id)) { (name(client)) } "." }
}

fn tone(transaction: &OngoingTransaction) -> Tone {
    match transaction.standing {
        TransactionLiveness::Hanging => Tone::Bad,
        _ if transaction.holds_back() => Tone::Warn,
        _ => Tone::Plain,
    }
}

fn partitions(visit: &PageContext, transaction: &OngoingTransaction) -> Markup {
    first_few(transaction.partitions.iter().map(|write| {
        html! {
            a href=(visit.topic_link(&write.topic)) { (name(&write.topic)) "-" (write.partition) }
            " " span.muted.nowrap { "at " (grouped(write.first_offset)) }
        }
    }))
}

fn groups(visit: &PageContext, transaction: &OngoingTransaction) -> Markup {
    first_few(
        transaction.waiting_groups.iter().map(|group| html! { a href=(visit.group_link(group)) { (name(group)) } }),
    )
}

fn first_few(lines: impl ExactSizeIterator<Item = Markup>) -> Markup {
    let count = lines.len();
    html! {
        @if count == 0 { (none()) }
        @for line in lines.take(NAMED_MAX) { span.folded { (line) } }
        @if count > NAMED_MAX { small { "and " (count - NAMED_MAX) " more" } }
    }
}
