//! `ottla doctor`: reports which APIs and behavior any Kafka broker supports.

use std::process::ExitCode;

use clap::Args;
use serde_json::{Value, json};

use super::client::{ClientArgs, run_client};
use super::output::print_json;
use super::{print_line, refuse};
use ottla_base::env::Env;
use ottla_client::Address;
use ottla_tools::doctor::{self, ProbeReport, Target};

/// Compare any Kafka broker's API versions and behavior with Kafka 4.4.
///
/// Nothing is changed unless you pass --write. For a listener with TLS or SASL, specify a client properties file with
/// --command-config. If you are not authorized to run one of the checks, that check is reported as a difference from
/// Kafka.
///
/// For an Ottla broker, active health conditions such as failing tiered storage uploads are also listed. They do not
/// affect the exit code; use `ottla status` for health checks.
///
/// Exit codes: 0 the broker matches Kafka 4.4, 1 something is missing or different, 2 the broker could not be queried.
#[derive(Args)]
pub(super) struct Doctor {
    /// The broker to probe [default: the profile's first bootstrap server, or localhost:9092]
    #[arg(value_name = "HOST:PORT", conflicts_with = "bootstrap_server")]
    address: Option<String>,

    /// Also test writes, using a temporary topic with a random name.
    ///
    /// The test produces and consumes records with every compression codec and with idempotence, then deletes the
    /// topic. The broker under test must lead that topic. In a cluster, specify the broker's advertised address so that
    /// the test can identify it.
    #[arg(long)]
    write: bool,

    /// Print the report as one line of JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pub client: ClientArgs,
}

impl Doctor {
    pub(super) fn run(&self) -> ExitCode {
        run_client(async |env| match Box::pin(self.probe(&env)).await {
            Err(why) => refuse(&why, 2),
            Ok(report) => {
                if self.json {
                    print_json(&report_json(&report))
                } else {
                    print_line(&report)
                }
                ExitCode::from(u8::from(!report.is_kafka_compatible()))
            }
        })
    }

    async fn probe(&self, env: &Env) -> Result<ProbeReport, String> {
        let properties = self.client.properties().map_err(|why| format!("doctor: {why}"))?;
        let of_flag = &self.client.bootstrap_server;
        let address = match &self.address {
            Some(text) => address(text).ok_or_else(|| format!("invalid address {text}: expected host:port"))?,
            None => properties.bootstrap(of_flag)?.swap_remove(0),
        };
        let connector = properties.connector(env).map_err(|why| format!("doctor: {why}"))?;
        Ok(doctor::probe(&connector, &Target { address, may_write: self.write }).await?)
    }
}

fn report_json(report: &ProbeReport) -> Value {
    let apis = report
        .apis
        .iter()
        .map(|api| json!({"key": api.key, "name": api.name, "versions": api.served, "kafka_versions": api.kafka}));
    let checks = report.checks.iter().map(|check| {
        let (Ok(detail) | Err(detail)) = &check.outcome;
        json!({"name": check.name, "ok": check.outcome.is_ok(), "detail": detail})
    });
    let features = report
        .features
        .iter()
        .map(|(name, (min, max, finalized))| json!({"name": name, "versions": [min, max], "finalized": finalized}));
    json!({
        "ok": report.is_kafka_compatible(), "address": report.address,
        "cluster": Vec::from_iter(report.cluster.iter().map(|(name, value)| json!({"name": name, "value": value}))),
        "features": Vec::from_iter(features), "apis": Vec::from_iter(apis), "checks": Vec::from_iter(checks),
    })
}

fn address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    Some(Address { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}
