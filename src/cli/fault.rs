//! `ottla fault`: sends one fault to the fault injection port of `ottla dev`, and prints the response.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use serde_json::{Value, json};

use super::client::run_client;
use super::grammar::TopicArg;
use super::output::{print_json, print_table};
use super::{environment, print_line, refuse};
use ottla_base::phrases::printable;
use ottla_dev::FAULTS_PORT;
use ottla_peer::web::{WebRequest, send_json};
use ottla_security::web_access::WebAccess;
use ottla_tools::quantities::parse_duration_ms;

/// The request timeout. It is longer than `ottla dev` waits for a fault to take effect, so that its error is received.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Inject faults into an `ottla dev` cluster to test an application.
///
/// Each command returns once the fault is in effect. Only brokers started with `ottla dev` support fault injection.
///
/// Exit codes: 0 success, 1 the fault could not be injected, 2 the fault is invalid.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla fault error Produce NOT_ENOUGH_REPLICAS --count 3 --topic orders
  ottla fault delay Fetch 2000 --until-cleared
  ottla fault stop-node 2 --abrupt
  ottla fault clear")]
pub(super) struct FaultArgs {
    /// The URL of the fault injection API, which `ottla dev` prints at startup. Defaults to OTTLA_FAULTS_URL, or
    /// http://127.0.0.1:9490.
    #[arg(long, global = true)]
    url: Option<String>,

    /// Print the response as one line of JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    action: FaultSubcommand,
}

#[derive(Subcommand)]
enum FaultSubcommand {
    /// Fail the next requests to an API with an error, without processing them.
    Error {
        #[command(flatten)]
        requests: RequestFaultArgs,
        /// The Kafka error name, such as NOT_LEADER_OR_FOLLOWER, or its numeric code.
        #[arg(allow_negative_numbers = true)]
        error: String,
        /// Inject the error only for this topic. Other topics are not affected.
        #[arg(long)]
        topic: Option<String>,
    },
    /// Process the next requests to an API, but delay the responses.
    Delay {
        #[command(flatten)]
        requests: RequestFaultArgs,
        /// The delay in milliseconds, or with a unit such as 2s. It is measured from the arrival of the request.
        #[arg(value_parser = delay_ms)]
        ms: u32,
    },
    /// Process the next requests to an API, then close the connection without responding.
    Drop(RequestFaultArgs),
    /// Move a partition's leadership to another replica.
    MoveLeader {
        #[command(flatten)]
        topic: TopicArg,
        /// The partition.
        #[arg(long, default_value_t = 0)]
        partition: i32,
        /// The new leader [default: the next in-sync replica]
        #[arg(long)]
        node: Option<i32>,
    },
    /// Stop a node. It keeps its data and its ports.
    StopNode {
        /// The node ID.
        node: i32,
        /// Simulate a crash by skipping controlled shutdown.
        #[arg(long)]
        abrupt: bool,
    },
    /// Start one or all stopped nodes, and wait until they are in sync.
    StartNode { node: Option<i32> },
    /// Simulate a full disk on one or all nodes, so that they reject records. No disk is actually filled.
    FillDisk { node: Option<i32> },
    /// Undo fill-disk on one or all nodes.
    FreeDisk { node: Option<i32> },
    /// List the nodes and faults, and how many requests each fault has affected.
    List,
    /// Remove all faults, undo fill-disk, and start all stopped nodes.
    Clear,
}

#[derive(Args)]
struct RequestFaultArgs {
    /// The Kafka API name, such as Produce, Fetch or OffsetCommit.
    api: String,
    /// How many requests the fault applies to.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    count: u32,
    /// Affect all requests until `ottla fault clear`.
    #[arg(long, conflicts_with = "count")]
    until_cleared: bool,
    /// Affect only requests to this node.
    #[arg(long)]
    node: Option<i32>,
    /// Affect only requests with this client.id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
}

impl FaultArgs {
    pub(super) fn run(&self) -> ExitCode {
        let of_variable =
            || environment().into_iter().find(|(name, url)| name == "OTTLA_FAULTS_URL" && !url.is_empty());
        let base = self.url.clone().or_else(|| Some(of_variable()?.1));
        let base = base.unwrap_or_else(|| format!("http://127.0.0.1:{FAULTS_PORT}"));
        let (route, body) = self.action.request();
        let url = format!("{}/faults{route}", base.trim().trim_end_matches('/'));
        let body = body.map(|it| it.to_string());
        run_client(async |env| {
            let request = WebRequest { url: &url, authorization: None, form: body.as_deref() };
            let response = send_json(&env, &WebAccess { timeout: TIMEOUT, ..WebAccess::default() }, &request).await;
            let read = |(status, body): (u16, _)| match serde_json::from_slice::<Value>(AsRef::as_ref(&body)) {
                Ok(response) if status != 404 => Ok((status, response)),
                _ => Err(format!("unexpected response with HTTP status {status}").into()),
            };
            match response.and_then(read) {
                Ok((200, response)) if self.json => print_json(&response),
                Ok((200, response)) => print(&response),
                Ok((status, response)) => {
                    return refuse(&printable(&cell(&response["message"])), if status == 400 { 2 } else { 1 });
                }
                Err(why) => {
                    let advice = "Only `ottla dev` supports fault injection; specify its faults URL with --url";
                    return refuse(&format!("{base}: {why}. {advice}"), 1);
                }
            }
            ExitCode::SUCCESS
        })
    }
}

impl FaultSubcommand {
    /// Returns the path under `/faults` and, for a POST request, the body.
    fn request(&self) -> (&'static str, Option<Value>) {
        let (route, body) = match self {
            FaultSubcommand::Error { requests, error, topic } => {
                ("/error", requests.with(json!({ "error": error, "topic": topic })))
            }
            FaultSubcommand::Delay { requests, ms } => ("/delay", requests.with(json!({ "ms": ms }))),
            FaultSubcommand::Drop(requests) => ("/drop", requests.with(json!({}))),
            FaultSubcommand::MoveLeader { topic, partition, node } => {
                ("/move-leader", json!({ "topic": topic.name(), "partition": partition, "node": node }))
            }
            FaultSubcommand::StopNode { node, abrupt } => ("/stop-node", json!({ "node": node, "abrupt": abrupt })),
            FaultSubcommand::StartNode { node } => ("/start-node", json!({ "node": node })),
            FaultSubcommand::FillDisk { node } => ("/fill-disk", json!({ "node": node })),
            FaultSubcommand::FreeDisk { node } => ("/free-disk", json!({ "node": node })),
            FaultSubcommand::Clear => ("/clear", json!({})),
            FaultSubcommand::List => return ("", None),
        };
        (route, Some(body))
    }
}

impl RequestFaultArgs {
    fn with(&self, mut body: Value) -> Value {
        (body["api"], body["count"]) = (json!(self.api), json!((!self.until_cleared).then_some(self.count)));
        (body["node"], body["client_id"]) = (json!(self.node), json!(self.client_id));
        body
    }
}

fn delay_ms(text: &str) -> Result<u32, &'static str> {
    let ms = text.parse().ok().or_else(|| parse_duration_ms(text)?.try_into().ok());
    ms.ok_or("expected milliseconds, or a duration such as 2s")
}

/// Prints a response, which contains either a leader, a single fault, or all nodes and faults.
fn print(response: &Value) {
    if let Some(leader) = response.get("leader") {
        return print_line(format!("Node {leader} is the leader."));
    }
    let Some((nodes, faults)) = response["nodes"].as_array().zip(response["faults"].as_array()) else {
        return print_faults(std::slice::from_ref(response));
    };
    let row = |node: &Value| {
        let state = if node["running"] == true { "running" } else { "stopped" };
        let disk = if node["disk_full"] == true { "full" } else { "free" };
        vec![cell(&node["id"]), cell(&node["address"]), state.into(), disk.into()]
    };
    print_table(&["NODE", "ADDRESS", "STATE", "DISK"], nodes.iter().map(row));
    if !faults.is_empty() {
        print_line("");
        print_faults(faults);
    }
}

fn print_faults(faults: &[Value]) {
    let row = |fault: &Value| {
        let effect = match fault["kind"].as_str() {
            Some("error") => cell(&fault["error"]),
            Some("delay") => format!("delay of {} ms", fault["ms"]),
            _ => cell(&fault["kind"]),
        };
        let rest = ["topic", "node", "client_id", "left", "hits"].map(|field| cell(&fault[field]));
        [cell(&fault["id"]), cell(&fault["api"]), effect].into_iter().chain(rest).collect()
    };
    print_table(&["FAULT", "API", "EFFECT", "TOPIC", "NODE", "CLIENT", "LEFT", "HITS"], faults.iter().map(row));
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "all".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
