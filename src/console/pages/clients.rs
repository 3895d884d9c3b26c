//! The client pages: who is connected, with which software, and which topics they produce to and consume from.

use futures_util::future::join;
use maud::{Markup, html};

use super::{PageRoutes, refusals};
use crate::kit::parts::{
    Tone, badge, banner, card, command, empty, moment, name, none, properties, stat, unresponsive_banner,
};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_admin::clients::{ClientChannel, ClientTopicUsage, ClientsRequest, ConnectedClient};
use ottla_base::phrases::{byte_size, counted, format_duration, grouped};
use ottla_client::diagnostics::ConnectedClients;

/// The number of topics that the list requests per connection, and the number that one table cell shows.
const TOPICS_LISTED: usize = 20;
const TOPICS_SHOWN: usize = 2;

pub(super) fn routes() -> PageRoutes {
    routes![GET "/clients" => list, GET "/clients/client" => show]
}

/// A table of the clients that produce to or consume from a topic.
pub(super) async fn of_topic(visit: &PageContext, topic: &str) -> Markup {
    let found = match visit.client().connected_clients(Some(topic)).await {
        Ok(found) => found,
        Err(error) => {
            return banner(Tone::Warn, "Could not load clients", html! { p { (name(&String::from(error))) } });
        }
    };
    let now_ms = visit.now_ms();
    let used = |client: &ConnectedClient| client.topics.get(topic).copied();
    let nobody = if found.is_everybodys {
        "No connected clients use this topic"
    } else {
        "None of your own clients use this topic"
    };
    let table = with_identity(Listing::titled("Clients", &found.clients), visit)
        .column("Activity", |client| uses(&used(client).unwrap_or_default()))
        .number("Produced", |client| used(client).map(|used| used.written_bytes).filter(|bytes| *bytes > 0), byte_size)
        .number("Last produced", |client| used(client)?.last_write_ms, |at_ms| moment(at_ms, now_ms))
        .tools(html! { @if !found.is_everybodys { small { "To see all clients, you need Describe permission on the \
        cluster" } } })
        .or_else(empty(nobody, html! { p { "Producers and consumers appear here while they are connected." } }))
        .render(visit);
    html! { (unresponsive_banner(&found.silent)) (untracked(&found)) (table) }
}

async fn list(visit: PageContext) -> PageOutcome {
    let request = ClientsRequest { topics_max: Some(TOPICS_LISTED), ..ClientsRequest::default() };
    let found = visit.client().find_clients(&request).await?;
    let now_ms = visit.now_ms();
    let table = with_identity(Listing::new("Clients", &found.clients), &visit)
        .searched(|client| {
            let ConnectedClient { client_id, principal, host, topics, groups, transactional_ids, .. } = client;
            let names = [client_id, principal, host].into_iter().chain(topics.keys()).chain(groups);
            names.chain(transactional_ids).fold(client.software_text(), |text, name| text + " " + name)
        })
        .column("Produces to", |client| {
            topic_summary(&visit, client.written_topics().collect(), client.has_more_topics)
        })
        .column("Consumes from", |client| topic_summary(&visit, client.read_topics().collect(), client.has_more_topics))
        .number("Bytes", |client| Some(client.written_bytes + client.read_bytes).filter(|bytes| *bytes > 0), byte_size)
        .number("Connected for", |client| Some(now_ms - client.since_ms), format_duration)
        .or_else(empty("No clients are connected", html! { p { "Start one:" } (command("ottla consume orders")) }))
        .render(&visit);
    let connections: u64 = found.clients.iter().flat_map(|client| client.connections.values()).sum();
    ConsolePage::new(MenuEntry::CLIENTS, "Clients")
        .summary(html! { (counted(found.clients.len(), "client")) " with " (counted(connections, "connection")) })
        .body(html! { (gaps(&found)) (table) })
        .live()
        .show()
}

async fn show(visit: PageContext) -> PageOutcome {
    let [principal, id, software] = ["principal", "id", "software"].map(|part| visit.exact(part).unwrap_or_default());
    let host = visit
        .text("host")
        .parse()
        .map_err(|_| PageFailure::invalid("The 'host' parameter in the URL must be an IP address"))?;
    let principal = Some(principal.to_owned());
    let client_id = Some(id.to_owned());
    let request = ClientsRequest { principal, client_id, host: Some(host), ..ClientsRequest::default() };
    let kafka = visit.client();
    let (found, refused) = join(kafka.find_clients(&request), kafka.refusals()).await;
    let found = found?;
    let mut refused = refused?.refusals;
    refused.retain(|row| {
        Some(&row.principal) == request.principal.as_ref()
            && row.client_id == id
            && row.hosts.contains(&host.to_string())
    });
    let page = ConsolePage::new(MenuEntry::CLIENTS, if id.is_empty() { "Client without an ID" } else { id }).live();
    let refusals = html! { @if !refused.is_empty() {
        (refusals::with_columns(Listing::titled("Rejected requests", &refused), visit.now_ms(), |it| it).render(&visit))
    } };
    let Some(client) = found.clients.iter().find(|client| client.software_text() == software) else {
        let next = html! { p { "Brokers track a client only while it is connected." } };
        let gone = html! { section.card { (empty("This client is not connected", next)) } };
        return page.body(html! { (gaps(&found)) (gone) (refusals) }).show();
    };
    page.summary(html! { (name(&client.principal)) " at " (client.host) })
        .body(html! {
            (unresponsive_banner(&found.silent))
            (figures(client, visit.now_ms()))
            (refusals)
            div.columns { (connection(&visit, client)) (versions(client)) }
            (topics(&visit, client))
        })
        .show()
}

/// Adds the columns that identify a client.
fn with_identity<'a>(listing: Listing<'a, ConnectedClient>, visit: &'a PageContext) -> Listing<'a, ConnectedClient> {
    listing
        .column("Client", |client| {
            let link = visit.link(&["clients", "client"]).with("id", &client.client_id);
            let link = link.with("principal", &client.principal).with("host", &client.host);
            html! {
                a.brief href=(link.with("software", client.software_text())) {
                    @if client.client_id.is_empty() { "no client ID" } @else { (name(&client.client_id)) }
                }
                @if client.throttled_ms > 0 { " " (badge(Tone::Warn, "throttled")) }
                small.brief { (name(&client.software_text())) }
            }
        })
        .sorted(|a, b| a.client_id.cmp(&b.client_id))
        .column("Principal", |client| html! { span.brief { (name(&client.principal)) } small { (client.host) } })
        .sorted(|a, b| a.principal.cmp(&b.principal))
}

/// Banners that explain which clients are missing from the list.
fn gaps(found: &ConnectedClients) -> Markup {
    html! {
        (unresponsive_banner(&found.silent))
        @if !found.is_everybodys {
            (banner(Tone::Plain, "Showing only your own clients", html! {
                p { "To see other principals' clients, you need Describe permission on the cluster." }
            }))
        }
        (untracked(found))
    }
}

fn untracked(found: &ConnectedClients) -> Markup {
    let title = "This list is incomplete: a broker reached its limit of tracked connections or topics";
    html! { @if found.has_more { (banner(Tone::Warn, title, html! {})) } }
}

fn topic_summary(visit: &PageContext, topics: Vec<&str>, has_more: bool) -> Markup {
    let more = topics.len().saturating_sub(TOPICS_SHOWN);
    html! {
        @if topics.is_empty() { (none()) }
        @for (place, topic) in topics.iter().take(TOPICS_SHOWN).enumerate() {
            @if place > 0 { br; }
            a href=(visit.first_tab_link(topic)) { (name(topic)) }
        }
        @if more > 0 { small { "and " @if has_more { "at least " } (more) " more" } }
    }
}

fn uses(used: &ClientTopicUsage) -> Markup {
    html! {
        @if used.last_write_ms.is_some() { (badge(Tone::Plain, "producer")) " " }
        @if used.is_read { (badge(Tone::Plain, "consumer")) }
    }
}

fn figures(client: &ConnectedClient, now_ms: i64) -> Markup {
    let throttled = i64::try_from(client.throttled_ms).unwrap_or(i64::MAX);
    html! { div.stats {
        (stat("Requests", grouped(client.requests), html! { "latest: " (moment(client.last_request_ms, now_ms)) }))
        (stat("Produced", byte_size(client.written_bytes), counted(client.written_topics().count(), "topic")))
        (stat("Consumed", byte_size(client.read_bytes), counted(client.read_topics().count(), "topic")))
        (stat("Throttled", format_duration(throttled), "by quotas"))
    } }
}

fn connection(visit: &PageContext, client: &ConnectedClient) -> Markup {
    let lines = |lines: Vec<Markup>| html! { @if lines.is_empty() { (none()) } @for line in lines { div { (line) } } };
    let nodes = client.connections.iter().map(|(node, count)| format!("{count} to node {node}"));
    let group = |id: &String| html! { a href=(visit.group_link(id)) { (name(id)) } };
    let rows = [
        ("Software", if client.software.is_empty() { none() } else { name(&client.software_text()) }),
        ("Listener", lines(client.channels.iter().map(channel).collect())),
        ("Connections", html! { (nodes.collect::<Vec<_>>().join(", ")) }),
        ("Connected", moment(client.since_ms, visit.now_ms())),
        ("Group", lines(client.groups.iter().map(group).collect())),
        ("Transactional ID", lines(client.transactional_ids.iter().map(|id| name(id)).collect())),
    ];
    card("Connection", properties(rows))
}

fn channel(ClientChannel { listener, has_tls, sasl_mechanism }: &ClientChannel) -> Markup {
    html! {
        @if listener.is_empty() { "built-in HTTP service" } @else {
            (name(listener)) ", " (if *has_tls { "with TLS" } else { "without TLS" })
            @if let Some(mechanism) = sasl_mechanism { ", SASL " (name(mechanism)) }
        }
    }
}

fn versions(client: &ConnectedClient) -> Markup {
    let rows = client.api_versions.iter().map(|(api, versions)| {
        (api.as_str(), html! { (versions.iter().map(|version| format!("v{version}")).collect::<Vec<_>>().join(", ")) })
    });
    card("API versions in use", properties(rows))
}

fn topics(visit: &PageContext, client: &ConnectedClient) -> Markup {
    let rows: Vec<_> = client.topics.iter().collect();
    let now_ms = visit.now_ms();
    Listing::titled("Topics", &rows)
        .column("Name", |(topic, _)| html! { a href=(visit.first_tab_link(topic)) { (name(topic)) } })
        .column("Activity", |(_, used)| uses(used))
        .number("Produced", |(_, used)| Some(used.written_bytes).filter(|bytes| *bytes > 0), byte_size)
        .number("Last produced", |(_, used)| used.last_write_ms, |at_ms| moment(at_ms, now_ms))
        .tools(html! { @if client.has_more_topics { small { "This list is incomplete: brokers track a limited number \
        of topics per client" } } })
        .or_else(empty("No activity on topics that you have permission to see", html! {}))
        .render(visit)
}
