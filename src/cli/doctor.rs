//! `ottla doctor`: what a Kafka broker, any one, serves.

use std::process::ExitCode;

use clap::Args;

use super::client::SecurityArgs;
use super::{print_line, refuse};
use ottla_base::env::Env;
use ottla_client::Address;
use ottla_tools::doctor::{self, Target};

/// Compare any Kafka broker's API versions and behavior with Kafka 4.4.
///
/// Nothing is changed unless you pass --write. For a listener with TLS or SASL, specify a client properties file with
/// --command-config. A probe that the user is not authorized to run is reported as a difference.
///
/// For an Ottla broker, active health conditions such as failing tiered storage uploads are also listed. They do not
/// affect the exit code; use `ottla status` for health checks.
///
/// Exit codes: 0 the broker matches Kafka 4.4, 1 something is missing or different, 2 the broker could not be queried.
#[derive(Args)]
pub(super) struct Doctor {
    /// The broker to probe [default: the profile's first bootstrap server, or localhost:9092]
    #[arg(value_name = "HOST:PORT")]
    address: Option<String>,

    /// Also test writes, using a temporary topic with a random name.
    ///
    /// The test produces and consumes records with every compression codec and with idempotence, then deletes the
    /// topic. The broker under test must lead that topic. In a cluster, specify the broker's advertised address so that
    /// the test can identify it.
    #[arg(long)]
    write: bool,

    #[command(flatten)]
    security: SecurityArgs,
}

impl Doctor {
    pub(super) fn run(&self) -> ExitCode {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(failure) => return refuse(&format!("cannot initialize asynchronous I/O: {failure}"), 2),
        };
        let probed = async {
            let properties = self.security.properties().map_err(|why| format!("doctor: {why}"))?;
            let address = match &self.address {
                Some(text) => address(text).ok_or_else(|| format!("invalid address {text}: expected host:port"))?,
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
