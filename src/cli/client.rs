//! How a command that is a client of a cluster is told where the cluster is and how to log in.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::{MACHINE, environment, read_text, refuse};
use ottla_base::env::Env;
use ottla_client::{Address, Connector};
use ottla_config::ClientSettings;

/// The arguments that Kafka's tools share.
#[derive(Args)]
pub(super) struct ClientArgs {
    /// Brokers to begin with.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', required = true)]
    bootstrap_server: Vec<String>,

    #[command(flatten)]
    security: SecurityArgs,
}

/// How a command logs in.
#[derive(Args)]
pub(super) struct SecurityArgs {
    /// Security settings, as Kafka's tools take them: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl SecurityArgs {
    /// What opens connections. Must run inside a runtime.
    pub(super) fn connector(&self, env: &Env) -> Result<Connector, String> {
        let connect = |text: String| {
            // Not on this thread, because a provider may run a runtime of its own.
            let load = || ClientSettings::load(&text, &environment(), MACHINE);
            let settings = std::thread::scope(|scope| scope.spawn(load).join());
            ottla_client::connector(env, &settings.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
        };
        match &self.command_config {
            Some(path) => connect(read_text(path)?).map_err(|why| format!("{}: {why}", path.display())),
            None => Ok(Connector::plaintext(env)),
        }
    }
}

impl ClientArgs {
    /// What opens connections, and the addresses to begin with. Must run inside a runtime.
    pub(super) fn read(&self, env: &Env) -> Result<(Connector, Vec<Address>), String> {
        let connector = self.security.connector(env)?;
        let address = |text: &String| {
            let (host, port) = text.trim().rsplit_once(':').unwrap_or_default();
            // Some write the protocol before the host, as in advertised.listeners.
            let host = host.rsplit_once("://").map_or(host, |(_, host)| host);
            let host = host.trim_matches(['[', ']']).to_owned();
            let port = port.parse().ok().filter(|_| !host.is_empty());
            port.map(|port| Address { host, port }).ok_or(format!("--bootstrap-server {text}: expected host:port"))
        };
        Ok((connector, self.bootstrap_server.iter().map(address).collect::<Result<_, _>>()?))
    }
}

/// Runs a client to its end, on one thread.
pub(super) fn run_client(client: impl AsyncFnOnce(Env) -> ExitCode) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(client(Env::real())),
        Err(failure) => refuse(&format!("cannot start the runtime: {failure}"), 1),
    }
}
