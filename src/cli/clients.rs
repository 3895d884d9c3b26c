//! `ottla clients`: who is connected, with which software, and what it writes and reads.

use std::net::IpAddr;
use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table, warn_of_silent};
use super::refusals::principal;
use super::{print_error, print_line};
use ottla_admin::clients::{ClientsInquiry, ConnectedClient};
use ottla_base::phrases::time_span;

/// Names in one cell of the table.
const NAMES_SHOWN: usize = 3;

const EXAMPLES: &str = "\
Examples:
  ottla clients
  ottla clients --topic orders
  ottla clients --principal User:alice --json";

/// List the connected clients, with their software and the topics that they write and read.
///
/// One row joins the open connections to all brokers that have principal, client id, host and software in common.
/// --json adds listeners, TLS and SASL, versions of APIs, groups, transactional ids, bytes and throttling. Without
/// Describe on the cluster you see your own. Needs Ottla.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ClientsArgs {
    /// Only those that write or read this topic.
    #[arg(long)]
    topic: Option<String>,

    /// Only those of this principal, such as User:alice.
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    principal: Option<String>,

    /// Only those with this client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,

    /// Only those at this address.
    #[arg(long, value_name = "IP")]
    host: Option<IpAddr>,

    /// Print JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl ClientsArgs {
    pub(super) fn run(self) -> ExitCode {
        let ClientsArgs { topic, principal, client_id, host, json, client } = self;
        let inquiry = ClientsInquiry { topic, principal, client_id, host, topics_max: None };
        run_command(async |env| {
            let client = client.connect(&env).await?;
            if let Some(topic) = &inquiry.topic {
                client.topic(topic).await?.ok_or_else(|| format!("--topic: there is no topic {topic}"))?;
            }
            let found = client.find_clients(&inquiry).await?;
            warn_of_silent(&found.silent);
            if !found.is_everybodys {
                print_error("ottla: these are only your own clients: those of others need Describe on the cluster");
            }
            if found.has_more {
                print_error("ottla: warning: a broker has had more connections or topics than it keeps track of");
            }
            let headings = ["CLIENT ID", "PRINCIPAL", "HOST", "SOFTWARE", "CONNECTED", "WRITES", "READS"];
            match (json, found.clients.is_empty()) {
                (true, _) => print_json(&found),
                (false, true) => print_line("No such client is connected."),
                (false, false) => print_table(&headings, found.clients.iter().map(|it| row(it, env.wall_ms()))),
            }
            Ok(())
        })
    }
}

fn row(client: &ConnectedClient, now_ms: i64) -> Vec<String> {
    let cells = [
        client.client_id.clone(),
        client.principal.clone(),
        client.host.clone(),
        client.software_text(),
        time_span(now_ms - client.since_ms),
        some_of(client.written_topics().collect()),
        some_of(client.read_topics().collect()),
    ];
    cells.map(|cell| if cell.is_empty() { "-".into() } else { cell }).into()
}

fn some_of(names: Vec<&str>) -> String {
    match names.split_at_checked(NAMES_SHOWN) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(","), rest.len()),
        _ => names.join(","),
    }
}
