//! `ottla brokers`: lists the live brokers of a cluster.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::json;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use ottla_client::{Address, BrokerDescription};

/// List the live brokers with their addresses and racks.
///
/// Requires no permission. For node health, disks and offline brokers, use `ottla status`. For a broker's settings, use
/// `ottla configs --broker ID`.
#[derive(Args)]
pub(super) struct BrokersArgs {
    #[command(subcommand)]
    verb: Option<BrokerSubcommand>,

    /// Print the output as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum BrokerSubcommand {
    /// List the live brokers (the default).
    List,
}

impl BrokersArgs {
    pub(super) fn run(&self) -> ExitCode {
        let (None | Some(BrokerSubcommand::List)) = self.verb;
        run_command(async |env| {
            let brokers = self.client.connect(&env).await?.describe_cluster().await?.brokers;
            let object =
                |it: &BrokerDescription| json!({"id": it.id.0, "host": it.host, "port": it.port, "rack": it.rack});
            let row = |it: &BrokerDescription| {
                let address = Address { host: it.host.clone(), port: it.port.try_into().unwrap_or_default() };
                vec![it.id.to_string(), address.to_string(), it.rack.clone().unwrap_or_else(|| "-".into())]
            };
            match self.json {
                true => print_json(&Vec::from_iter(brokers.iter().map(object))),
                false => print_table(&["BROKER", "ADDRESS", "RACK"], brokers.iter().map(row)),
            }
            Ok(())
        })
    }
}
