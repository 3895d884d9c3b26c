//! `kafka-broker-api-versions`: which APIs every broker of a cluster serves, in which versions.

use std::fmt::Write;
use std::time::Duration;

use super::entry::{Entry, client_of, message_of};
use crate::error::ToolError;
use ottla_client::{Address, Connector, Destination};
use ottla_wire::schema::api_name;

/// A broker that cannot be queried within this time gets a line with the error.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Queries every registered broker at its advertised address, and formats the responses.
pub async fn api_versions(connector: &Connector, entry: &Entry) -> Result<String, ToolError> {
    let mut said = String::new();
    for broker in entry.client.metadata(Some(&[])).await?.brokers {
        let address = Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) };
        let rack = broker.rack.as_ref().map_or("null", |rack| rack.as_str());
        let node = format!("{address} (id: {} rack: {rack} isFenced: false)", broker.node_id.0);
        let versions = versions_of(connector, address).await;
        let line =
            versions.map_or_else(|why| format!("ERROR: {why}"), |apis| format!("(\n\t{}\n)", apis.join(",\n\t")));
        // Writing to a string cannot fail.
        let _ = writeln!(said, "{node} -> {line}");
    }
    Ok(said)
}

async fn versions_of(connector: &Connector, address: Address) -> Result<Vec<String>, String> {
    let client = client_of(connector, address).with_request_timeout(TIMEOUT);
    let served = client.versions(Destination::Any).await.map_err(message_of)?;
    let line = |key: i16, from: i16, to: i16| {
        let range = if from == to { from.to_string() } else { format!("{from} to {to}") };
        match api_name(key) {
            Some(name) => format!("{name}({key}): {range} [usable: {to}]"),
            None => format!("UNKNOWN({key}): {range}"),
        }
    };
    Ok(served.iter().map(|(key, versions)| line(*key, *versions.start(), *versions.end())).collect())
}
