//! `ottla connect`: manages Kafka Connect connectors through the brokers' admin API.

use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use super::print_line;
use ottla_admin::connect::{ConnectorAction, ConnectorDetails, ConnectorStatus, HIDDEN, WORKER_ERROR};
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{grouped, printable, shell_quote};
use ottla_tools::connect::{ConnectClient, ConnectError, change_summary, failures};

/// List, describe, pause, resume and restart Kafka Connect connectors.
///
/// The brokers contact the workers that their setting ottla.connect.urls names, so you need no URL or credentials for
/// Kafka Connect. Viewing connectors requires Describe on the cluster, and changing them requires Alter.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla connect
  ottla connect describe orders-sink             # tasks, topics, lag and traces
  ottla connect restart orders-sink --failed
  ottla connect pause orders-sink --cluster cdc  # one of several Connect clusters")]
pub(super) struct ConnectArgs {
    #[command(subcommand)]
    command: Option<ConnectCommand>,

    /// Print the output as one line of JSON
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum ConnectCommand {
    /// List connectors with their state and lag (the default). Exits with code 1 if a Connect cluster is unavailable.
    List {
        /// List only the connectors of this Connect cluster
        #[arg(long, value_name = "NAME")]
        cluster: Option<String>,
    },
    /// Show a connector's tasks, topics, lag, configuration and traces, without secrets. The configuration and traces
    /// require DescribeConfigs on the cluster.
    Describe(ConnectorArgs),
    /// Pause a connector and its tasks.
    Pause(ConnectorArgs),
    /// Resume a paused or stopped connector.
    Resume(ConnectorArgs),
    /// Restart a connector and all its tasks, only what has failed, or one task.
    Restart {
        #[command(flatten)]
        connector: ConnectorArgs,

        /// Restart only the failed tasks, and the connector if it has failed itself
        #[arg(long, conflicts_with = "task")]
        failed: bool,

        /// Restart only this task
        #[arg(long, value_name = "ID")]
        task: Option<u32>,
    },
}

// Selects one connector. Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
struct ConnectorArgs {
    /// The connector
    #[arg(value_name = "CONNECTOR")]
    name: String,

    /// The connector's Connect cluster; required if the brokers have several
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
}

impl ConnectArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let outcome = async { self.execute(&ConnectClient::through_any_broker(&client).await?).await };
            outcome.await.map_err(|error| error.to_string())
        })
    }

    async fn execute(&self, connect: &ConnectClient) -> Result<(), ConnectError> {
        let (connector, action) = match &self.command {
            None => return self.list(connect, None).await,
            Some(ConnectCommand::List { cluster }) => return self.list(connect, cluster.as_deref()).await,
            Some(ConnectCommand::Describe(connector)) => return self.describe(connect, connector).await,
            Some(ConnectCommand::Pause(connector)) => (connector, ConnectorAction::Pause),
            Some(ConnectCommand::Resume(connector)) => (connector, ConnectorAction::Resume),
            Some(ConnectCommand::Restart { connector, task: Some(id), .. }) => {
                (connector, ConnectorAction::RestartTask(*id))
            }
            Some(ConnectCommand::Restart { connector, failed: true, .. }) => {
                (connector, ConnectorAction::RestartFailed)
            }
            Some(ConnectCommand::Restart { connector, .. }) => (connector, ConnectorAction::Restart),
        };
        let change = connect.change(connector.cluster(connect)?, &connector.name, action).await?;
        if self.json {
            print_json(&change);
            return Ok(());
        }
        print_line(format_args!("{}.", printable(&change_summary(action, &change))));
        if change.requested {
            let line = command_line(connect, "describe", &change.cluster, &change.name);
            print_line(format_args!("To see the result:\n  {line}"));
        }
        Ok(())
    }

    async fn list(&self, connect: &ConnectClient, cluster: Option<&str>) -> Result<(), ConnectError> {
        let mut list = connect.list(cluster).await?;
        let groups = list.connectors.iter().filter_map(|connector| connector.group.clone()).collect();
        connect.add_lags(&mut list.connectors, groups).await;
        if self.json {
            print_json(&list);
        } else if !list.connectors.is_empty() {
            print_connectors(connect, &list.connectors);
        } else if list.unavailable.is_empty() {
            print_line("No connectors.");
        }
        if list.unavailable.is_empty() {
            return Ok(());
        }
        let errors = Vec::from_iter(list.unavailable.into_iter().map(|cluster| cluster.error));
        Err(ConnectError::Rejected(WORKER_ERROR, errors.join("\n")))
    }

    async fn describe(&self, connect: &ConnectClient, connector: &ConnectorArgs) -> Result<(), ConnectError> {
        let details = connect.describe(connector.cluster(connect)?, &connector.name).await?;
        match self.json {
            true => print_json(&details),
            false => print_details(connect, &details),
        }
        Ok(())
    }
}

impl ConnectorArgs {
    fn cluster(&self, connect: &ConnectClient) -> Result<Option<&str>, ConnectError> {
        if self.cluster.is_none() && connect.clusters.len() > 1 {
            let names = connect.clusters.join(", ");
            let message = format!("there are several Connect clusters; add --cluster with one of: {names}");
            return Err(ConnectError::Rejected(ErrorCode::InvalidRequest, message));
        }
        Ok(self.cluster.as_deref())
    }
}

fn print_connectors(connect: &ConnectClient, connectors: &[ConnectorStatus]) {
    let rows = connectors.iter().map(|connector| {
        vec![
            connector.name.clone(),
            connector.cluster.clone(),
            connector.kind.clone(),
            connector.health().to_string(),
            format!("{}/{}", connector.running_tasks(), connector.tasks.len()),
            lag_text(connector.lag),
            connector.instance.worker.clone(),
        ]
    });
    print_table(&["CONNECTOR", "CLUSTER", "TYPE", "STATE", "RUNNING TASKS", "LAG", "WORKER"], rows);
    if let Some(failed) = connectors.iter().find(|connector| connector.health().has_failure()) {
        let line = command_line(connect, "describe", &failed.cluster, &failed.name);
        print_line(format_args!("\nTo see the cause of a failure:\n  {line}"));
    }
}

fn print_details(connect: &ConnectClient, details: &ConnectorDetails) {
    let status = &details.status;
    let properties = [
        ("Connector", Some(status.name.clone())),
        ("Cluster", Some(status.cluster.clone())),
        ("Type", Some(status.kind.clone())),
        ("Class", status.class.clone()),
        ("State", Some(status.health().to_string())),
        ("Worker", Some(status.instance.worker.clone())),
        ("Group", status.group.clone()),
        ("Lag", status.lag.map(grouped)),
    ];
    for (label, value) in properties {
        value.inspect(|value| print_line(format_args!("{:11}{}", format!("{label}:"), printable(value))));
    }
    let tasks = status
        .tasks
        .iter()
        .map(|task| vec![task.id.to_string(), task.instance.state.to_lowercase(), task.instance.worker.clone()]);
    print_section(&["TASK", "STATE", "WORKER"], tasks.collect());
    let topics = details.topics.iter().map(|topic| vec![topic.name.clone(), lag_text(topic.lag)]);
    print_section(&["TOPIC", "LAG"], topics.collect());
    let config = details.config.iter().flatten();
    let config = config.map(|setting| vec![setting.key.clone(), setting.value.as_deref().unwrap_or(HIDDEN).into()]);
    print_section(&["SETTING", "VALUE"], config.collect());
    for failure in failures(status) {
        print_line(format_args!("\n{}.", failure.title()));
        for line in failure.trace.unwrap_or_default().lines() {
            print_line(format_args!("  {}", printable(&line.replace('\t', "    "))));
        }
    }
    for note in &details.notes {
        print_line(format_args!("\n{}.", printable(note)));
    }
    if status.health().has_failure() {
        let line = command_line(connect, "restart --failed", &status.cluster, &status.name);
        print_line(format_args!("\nAfter you have fixed the cause:\n  {line}"));
    }
}

fn print_section(headings: &[&str], rows: Vec<Vec<String>>) {
    if !rows.is_empty() {
        print_line("");
        print_table(headings, rows);
    }
}

fn lag_text(lag: Option<i64>) -> String {
    lag.map_or_else(|| "-".into(), grouped)
}

/// Formats a command line for one connector, quoted so that it is safe to paste into a shell.
fn command_line(connect: &ConnectClient, verb: &str, cluster: &str, name: &str) -> String {
    let cluster =
        if connect.clusters.len() > 1 { format!(" --cluster={}", shell_quote(cluster)) } else { String::new() };
    let separator = if name.starts_with('-') { " --" } else { "" };
    format!("ottla connect {verb}{cluster}{separator} {}", shell_quote(name))
}
