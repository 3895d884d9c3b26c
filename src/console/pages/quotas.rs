//! The pages that list, set and remove quotas for users, client IDs and IP addresses.

use std::net::IpAddr;

use maud::{Markup, html};

use super::PageRoutes;
use super::topics::wait_until_visible;
use crate::kit::forms::field;
use crate::kit::parts::{empty, name};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{byte_size, counted};
use ottla_client::{ClientQuotaEntity, QuotaEntityType, QuotaRates};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// One kind of limit.
struct QuotaField {
    key: &'static str,
    label: &'static str,
    hint: &'static str,
    shown: fn(f64) -> String,
}

const FIELDS: [QuotaField; 5] = [
    QuotaField { key: "producer_byte_rate", label: "Produce rate", hint: "Bytes per second.", shown: byte_rate },
    QuotaField { key: "consumer_byte_rate", label: "Fetch rate", hint: "Bytes per second.", shown: byte_rate },
    QuotaField {
        key: "request_percentage",
        label: "Request time",
        hint: "Time spent on requests, as a percentage of one broker thread.",
        shown: percent,
    },
    QuotaField {
        key: "controller_mutation_rate",
        label: "Controller mutation rate",
        hint: "Partitions created or deleted per second.",
        shown: rate,
    },
    QuotaField {
        key: "connection_creation_rate",
        label: "Connection rate",
        hint: "New connections per second. This is the only limit that IP address quotas support.",
        shown: rate,
    },
];

/// The form fields that identify a quota's owner: the entity type, its label, and the label of its default option.
const ENTITY_FIELDS: [(QuotaEntityType, &str, &str); 3] = [
    (QuotaEntityType::User, "User", "Default for all users"),
    (QuotaEntityType::ClientId, "Client ID", "Default for all client IDs"),
    (QuotaEntityType::Ip, "IP address", "Default for all IP addresses"),
];

const SUMMARY: &str = "Limits apply per broker. Clients that exceed them are throttled.";

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/quotas" => list,
        GET "/quotas/new" => new,
        POST "/quotas/new" => add,
        GET "/quotas/quota" => one,
        POST "/quotas/quota" => change,
    ]
}

async fn list(visit: PageContext) -> PageOutcome {
    let quotas = Vec::from_iter(visit.client().describe_quotas().await?);
    let may_alter = visit.caller.may_see(Operation::AlterConfigs, ResourceType::Cluster, CLUSTER_NAME);
    let mut table = Listing::new("Quotas", &quotas)
        .searched(|(owner, _)| owner.to_string())
        .column("Applies to", |(owner, _)| match may_alter {
            true => html! { a href=(link(&visit, owner)) { (name(&title(owner))) } },
            false => name(&title(owner)),
        })
        .sorted(|a, b| a.0.cmp(&b.0));
    for limit in FIELDS.iter().filter(|limit| quotas.iter().any(|(_, limits)| limits.contains_key(limit.key))) {
        table = table.number(limit.label, move |(_, limits)| limits.get(limit.key).copied(), limit.shown);
    }
    let why = "Quotas prevent one user or application from crowding out the others.";
    ConsolePage::new(MenuEntry::QUOTAS, "Quotas")
        .summary(html! { @if !quotas.is_empty() { (counted(quotas.len(), "quota")) ". " (SUMMARY) } })
        .actions(html! { @if may_alter { a.button.primary href=(visit.link(&["quotas", "new"])) { "Add quota" } } })
        .body(table.or_else(empty("No quotas", html! { p { (why) } })).render(&visit))
        .show()
}

async fn new(visit: PageContext) -> PageOutcome {
    new_form(&visit).show()
}

async fn add(visit: PageContext) -> PageOutcome {
    let added = async {
        let owner = owner(|field| visit.form.as_ref().and_then(|form| form.get(field)).unwrap_or_default().trim())?;
        if let Some(Some(address)) = owner.0.get(&QuotaEntityType::Ip) {
            // Accept only an IP address, because the broker would resolve a host name.
            let wrong = |_| PageFailure::invalid(format!("Invalid IP address '{address}'. Example: 192.0.2.1"));
            address.parse::<IpAddr>().map_err(wrong)?;
        }
        let mut changes = submitted_limits(&visit)?;
        changes.retain(|(_, limit)| limit.is_some());
        if changes.is_empty() {
            return Err(PageFailure::invalid("Enter at least one limit"));
        }
        alter(&visit, &owner, &changes).await
    };
    added.await.or_else(|failure| new_form(&visit).failed(&failure).show())
}

async fn one(visit: PageContext) -> PageOutcome {
    let (owner, limits) = requested_quota(&visit).await?;
    form(&visit, &owner, &limits).show()
}

async fn change(visit: PageContext) -> PageOutcome {
    let (owner, limits) = requested_quota(&visit).await?;
    let changed = async {
        let mut changes = match visit.flag("remove") {
            true => limits.keys().map(|key| (key.as_str(), None)).collect(),
            false => submitted_limits(&visit)?,
        };
        changes.retain(|(key, _)| owner.keys().contains(key));
        alter(&visit, &owner, &changes).await
    };
    changed.await.or_else(|failure| form(&visit, &owner, &limits).failed(&failure).show())
}

async fn alter(visit: &PageContext, owner: &ClientQuotaEntity, changes: &[(&str, Option<f64>)]) -> PageOutcome {
    let client = visit.client();
    client.alter_quotas(owner, changes).await?;
    wait_until_visible(visit, || async {
        let limits = client.describe_quotas().await?.remove(owner).unwrap_or_default();
        Ok(changes.iter().all(|(key, limit)| limits.get(*key) == limit.as_ref()))
    })
    .await;
    let verb = if changes.iter().any(|(_, limit)| limit.is_some()) { "Set" } else { "Removed" };
    PageResponse::done(visit.link(&["quotas"]), format!("{verb} quota for {owner}"))
}

async fn requested_quota(visit: &PageContext) -> Result<(ClientQuotaEntity, QuotaRates), PageFailure> {
    let owner = owner(|parameter| visit.query.get(parameter).unwrap_or_default())?;
    let found = visit.client().describe_quotas().await?.remove_entry(&owner);
    found.ok_or_else(|| PageFailure::not_found(format!("No quota found for {owner}")))
}

/// Parses the quota's owner from form fields or query parameters.
fn owner<'a>(name_in: impl Fn(&str) -> &'a str) -> Result<ClientQuotaEntity, PageFailure> {
    let mut owner = ClientQuotaEntity::default();
    for (kind, label, _) in ENTITY_FIELDS {
        match (name_in(kind.name()), name_in(&default_field(kind)) == "true") {
            ("", false) => {}
            ("", true) => drop(owner.0.insert(kind, None)),
            (name, false) => drop(owner.0.insert(kind, Some(name.to_owned()))),
            (_, true) => {
                return Err(PageFailure::invalid(format!(
                    "{label}: enter a value or select the default option, but not both"
                )));
            }
        }
    }
    if owner.0.is_empty() || owner.0.len() > 1 && owner.0.contains_key(&QuotaEntityType::Ip) {
        return Err(PageFailure::invalid(
            "A quota must apply to a user, a client ID, a user and client ID pair, or an IP address",
        ));
    }
    Ok(owner)
}

fn submitted_limits<'a>(visit: &PageContext) -> Result<Vec<(&'a str, Option<f64>)>, PageFailure> {
    let typed = FIELDS.iter().map(|limit| match visit.number::<f64>(limit.key, limit.label)? {
        Some(number) if !number.is_finite() || number <= 0.0 => {
            Err(PageFailure::invalid(format!("{}: must be a number greater than 0", limit.label)))
        }
        number => Ok((limit.key, number)),
    });
    typed.collect()
}

fn new_form(visit: &PageContext) -> ConsolePage {
    ConsolePage::new(MenuEntry::QUOTAS, "Add quota").summary(html! { (SUMMARY) }).body(html! {
        section.card { div.padded { form.stack method="post" action=(visit.here()) {
            h2 { "Applies to" }
            p.muted { "Enter a user, a client ID, or both. For a connection quota, enter only an IP address. A \
                default quota is not shared: it applies separately to each user, client ID or IP address." }
            div.row { @for (kind, label, default) in ENTITY_FIELDS {
                div.field {
                    (field(visit, kind.name(), label).text())
                    (field(visit, &default_field(kind), default).checkbox())
                }
            } }
            h2 { "Limits" }
            (limit_fields(visit, &FIELDS.each_ref(), &QuotaRates::new()))
            div.row { button.primary { "Set quota" } a.button href=(visit.link(&["quotas"])) { "Cancel" } }
        } } }
    })
}

fn form(visit: &PageContext, owner: &ClientQuotaEntity, limits: &QuotaRates) -> ConsolePage {
    let fields: Vec<_> = FIELDS.iter().filter(|limit| owner.keys().contains(&limit.key)).collect();
    let summary = "If you clear a limit or remove the quota, the next matching quota applies, such as a default quota.";
    ConsolePage::new(MenuEntry::QUOTAS, title(owner)).summary(html! { (summary) }).body(html! {
        section.card { div.padded { form.stack method="post" action=(visit.here()) {
            (limit_fields(visit, &fields, limits))
            div.row {
                button.primary { "Save" }
                button.danger name="remove" value="true" { "Remove quota" }
                a.button href=(visit.link(&["quotas"])) { "Cancel" }
            }
        } } }
    })
}

fn limit_fields(visit: &PageContext, fields: &[&QuotaField], limits: &QuotaRates) -> Markup {
    html! {
        @for pair in fields.chunks(2) {
            div.row { @for limit in pair {
                @let now = limits.get(limit.key).map(f64::to_string).unwrap_or_default();
                (field(visit, limit.key, limit.label).hint(limit.hint).initial(&now).text())
            } }
        }
    }
}

fn link(visit: &PageContext, owner: &ClientQuotaEntity) -> Link {
    owner.0.iter().fold(visit.link(&["quotas", "quota"]), |link, (kind, name)| match name {
        Some(name) => link.with(kind.name(), name),
        None => link.with(&default_field(*kind), true),
    })
}

/// The owner's description, capitalized for the start of a line.
fn title(owner: &ClientQuotaEntity) -> String {
    let mut title = owner.to_string();
    title.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    title
}

fn default_field(kind: QuotaEntityType) -> String {
    format!("default-{}", kind.name())
}

fn byte_rate(limit: f64) -> String {
    format!("{}/s", byte_size(limit as u64))
}

fn percent(limit: f64) -> String {
    format!("{limit} %")
}

fn rate(limit: f64) -> String {
    format!("{limit}/s")
}
