//! `ottla doctor`: what a Kafka broker, any one, serves.

use std::process::ExitCode;

use clap::Args;

use super::client::SecurityArgs;
use super::{print_line, refuse};
use ottla_base::env::Env;
use ottla_client::Address;
use ottla_tools::doctor::{self, Target};

/// Probe any Kafka broker, Ottla or not: which APIs and versions it serves, and how it behaves, beside Kafka 4.4.
///
/// Without --write nothing is changed. For a listener with TLS or SASL, name a client properties file
/// with --command-config; a probe that its user is not allowed to make is shown as a difference.
///
/// Of an Ottla broker it also lists the conditions of health that hold, such as uploads to the tier that fail. They do
/// not change the exit code: `ottla status` judges them.
///
/// Exit code: 0 all is as in Kafka 4.4, 1 something is missing or differs, 2 the broker cannot be asked.
#[derive(Args)]
pub(super) struct Doctor {
    /// The broker to probe [default: the first of the profile, else localhost:9092]
    #[arg(value_name = "HOST:PORT")]
    address: Option<String>,

    /// Also create a topic of a random name, write to it in every codec and as an idempotent producer, read it back
    /// and delete it. In a cluster, name the broker as it advertises itself, so that it can be made the leader.
    #[arg(long)]
    write: bool,

    #[command(flatten)]
    security: SecurityArgs,
}

impl Doctor {
    pub(super) fn run(&self) -> ExitCode {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(failure) => return refuse(&format!("cannot start the runtime: {failure}"), 2),
        };
        let probed = async {
            let properties = self.security.properties().map_err(|why| format!("doctor: {why}"))?;
            let address = match &self.address {
                Some(text) => address(text).ok_or_else(|| format!("doctor {text}: expected host:port"))?,
                None => properties.bootstrap(&[])?.swap_remove(0),
            };
            let target = Target { address, may_write: self.write };
            let connector = properties.connector(&Env::real()).map_err(|why| format!("doctor: {why}"))?;
            doctor::probe(&connector, &target).await
        };
        match runtime.block_on(probed) {
            Err(why) => refuse(&why, 2),
            Ok(report) => {
                print_line(&report);
                ExitCode::from(u8::from(!report.is_like_kafka()))
            }
        }
    }
}

fn address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    Some(Address { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}
