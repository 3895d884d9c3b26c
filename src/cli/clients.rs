//! `ottla clients`: lists the connected clients, their software, and the topics that they produce to and consume from.

use std::net::IpAddr;
use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table, warn_unresponsive};
use super::refusals::principal;
use super::{print_error, print_line};
use ottla_admin::clients::{ClientsRequest, ConnectedClient};
use ottla_base::phrases::format_duration;

/// The maximum number of names that are shown in one table cell.
const NAMES_SHOWN: usize = 3;

const EXAMPLES: &str = "\
Examples:
  ottla clients
  ottla clients --topic orders
  ottla clients --principal User:alice --json";

/// List connected clients, their software, and the topics they use.
///
/// Each row combines the open connections, across all brokers, that have the same principal, client ID, host and
/// software. --json adds listeners, TLS and SASL details, API versions, groups, transactional IDs, byte counts and
/// throttling.
///
/// Without the Describe permission on the cluster, you see only your own clients. This command works only with Ottla
/// brokers.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ClientsArgs {
    /// Show only clients that produce to or consume from this topic.
    #[arg(long)]
    topic: Option<String>,

    /// Show only clients with this principal, such as User:alice.
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    principal: Option<String>,

    /// Show only clients with this client ID.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,

    /// Show only clients with this IP address.
    #[arg(long, value_name = "IP")]
    host: Option<IpAddr>,

    /// Print the output as JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl ClientsArgs {
    pub(super) fn run(self) -> ExitCode {
        let ClientsArgs { topic, principal, client_id, host, json, client } = self;
        let request = ClientsRequest { topic, principal, client_id, host, topics_max: None };
        run_command(async |env| {
            let client = client.connect(&env).await?;
            if let Some(topic) = &request.topic {
                client.topic(topic).await?.ok_or_else(|| format!("topic {topic} does not exist"))?;
            }
            let found = client.find_clients(&request).await?;
            warn_unresponsive(&found.silent);
            if !found.is_everybodys {
                print_error(
                    "ottla: showing only your own clients; listing all clients requires the Describe permission on the \
                     cluster",
                );
            }
            if found.has_more {
                print_error(
                    "ottla: warning: some clients may be missing: a broker's client list has reached its size limit",
                );
            }
            let headings = ["CLIENT ID", "PRINCIPAL", "HOST", "SOFTWARE", "CONNECTED", "WRITES", "READS"];
            match (json, found.clients.is_empty()) {
                (true, _) => print_json(&found),
                (false, true) => print_line("No matching clients are connected."),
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
        format_duration(now_ms - client.since_ms),
        truncated_list(client.written_topics().collect()),
        truncated_list(client.read_topics().collect()),
    ];
    cells.map(|cell| if cell.is_empty() { "-".into() } else { cell }).into()
}

fn truncated_list(names: Vec<&str>) -> String {
    match names.split_at_checked(NAMES_SHOWN) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(","), rest.len()),
        _ => names.join(","),
    }
}
