//! The section of a topic's page that shows which keys and partitions receive most of its records.

use maud::{Markup, html};

use crate::kit::charts::meter;
use crate::kit::parts::{Tone, badge, banner, card, name};
use crate::kit::{PageContext, PageFailure};
use ottla_base::phrases::{counted, grouped};
use ottla_client::diagnostics::{HotKeys, percent};
use ottla_security::acl::{Operation, ResourceType};

const TITLE: &str = "Hot keys and partition skew";
/// The number of rows in each of the key and partition tables.
const ROWS_SHOWN: usize = 8;

/// Takes a sample of the topic's records, with up to 64 fetches.
pub(super) async fn of_topic(visit: &PageContext, topic: &str) -> Markup {
    if !visit.caller.may_see(Operation::Read, ResourceType::Topic, topic) {
        return card(TITLE, html! { p.muted { "To see record keys, you need Read permission on this topic." } });
    }
    let sample = async {
        let (client, _permit) = visit.reader()?;
        Ok::<_, PageFailure>(client.hot_keys(topic).await?)
    };
    match sample.await {
        Ok(found) => card(TITLE, findings(&found)),
        Err(failure) => {
            card(TITLE, banner(Tone::Warn, "Could not sample records", html! { p { (name(&failure.message)) } }))
        }
    }
}

fn findings(found: &HotKeys) -> Markup {
    if found.offsets.values().all(|count| *count == 0) {
        return html! { p.muted { (found) ". The most frequent keys will appear here." } };
    }
    let skew = found.skew.filter(|skew| skew.is_skewed);
    html! {
        @if found.hottest().is_some() || skew.is_some() {
            (banner(Tone::Warn, &found.to_string(), html! {
                @if let Some(skew) = skew.filter(|_| found.hottest().is_some()) {
                    p { (skew) ". Adding partitions will not help: records with the same key go to one partition." }
                }
            }))
        } @else {
            p { strong { (found) "." } @if let Some(skew) = found.skew { " " (skew) "." } }
        }
        div.columns.apart {
            @if !found.keys.is_empty() { (keys(found)) }
            @if found.offsets.len() > 1 { (partitions(found)) }
        }
        small {
            (found.basis()) ". The sample contains " (counted(found.distinct_keys, "distinct key"))
            @if found.keyless_share > 0.0 { ", and " (percent(found.keyless_share)) " of records have no key" } "."
        }
    }
}

fn keys(found: &HotKeys) -> Markup {
    html! {
        div.scroll role="region" aria-label="Most frequent keys" tabindex="0" { table {
            thead { tr { th scope="col" { "Most frequent keys" } th.number scope="col" { "Share" } } }
            tbody {
                @for key in found.keys.iter().take(ROWS_SHOWN) {
                    @let tone = if key.is_hot { Tone::Warn } else { Tone::Plain };
                    tr {
                        td.mono { (name(&key.key)) @if key.is_hot { " " (badge(tone, "hot")) } }
                        td.number { (meter(key.share, tone, &percent(key.share))) }
                    }
                }
            }
        } }
    }
}

fn partitions(found: &HotKeys) -> Markup {
    let mut busiest = Vec::from_iter(&found.offsets);
    let all = found.offsets.values().sum::<u64>().max(1);
    busiest.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let skewed = found.skew.filter(|skew| skew.is_skewed).map(|skew| skew.partition);
    html! {
        div.scroll role="region" aria-label="Busiest partitions" tabindex="0" { table {
            thead { tr {
                th scope="col" { "Busiest partitions" }
                th.number scope="col" { "Offsets" }
                th.number scope="col" { "Share" }
            } }
            tbody {
                @for (partition, count) in busiest.into_iter().take(ROWS_SHOWN) {
                    @let share = *count as f64 / all as f64;
                    @let tone = if skewed == Some(*partition) { Tone::Warn } else { Tone::Plain };
                    tr {
                        td { (partition) }
                        td.number { (grouped(*count)) }
                        td.number { (meter(share, tone, &percent(share))) }
                    }
                }
            }
        } }
    }
}
