//! Runs a broker inside this process.

use std::net::SocketAddr;

use ottla::config::{Config, Sources};
use ottla::env::Env;
use ottla::server::{Server, Start};

/// Starts a broker on a free port, passes its address to `work`, and stops it. Needs a Tokio runtime.
pub async fn with_broker(data_dir: &str, work: impl AsyncFnOnce(SocketAddr)) -> Result<(), String> {
    let settings = [
        ("log.dirs", data_dir),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("ottla.metrics.listener", ""),
        ("ottla.console.listener", ""),
    ];
    let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let loaded = Config::load(Sources { overrides, ..Sources::default() }).map_err(|error| error.to_string())?;
    let server = Server::start(Env::real(), Start { loaded, cluster_id: None, announce: false }).await?;
    let (_listener, address) = &server.addresses()[0];
    work(*address).await;
    server.stop().await;
    Ok(())
}
