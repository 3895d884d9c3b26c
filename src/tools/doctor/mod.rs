//! `ottla doctor`: compares the APIs, versions and behaviour of any Kafka broker with Kafka 4.4.
//!
//! Invariants: a failed probe is recorded as a result and does not stop the others. Topics are created only if the user
//! allows it, and are deleted afterwards. Only the specified broker is queried.

mod probes;
mod report;

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use kafka_protocol::protocol::StrBytes;

use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_client::{Address, BrokerAddress, ClientError, Connector, Destination, KafkaClient, PeerRequestError};
pub use report::ProbeReport;

const CLIENT_ID: &str = "ottla-doctor";
const TIMEOUT: Duration = Duration::from_secs(15);
const SECURITY_HINT: &str =
    "If the listener uses TLS or SASL, set security.protocol in a file and pass it with --command-config FILE";

/// The broker to probe.
pub struct Target {
    pub address: Address,
    /// Whether the probes may create a topic with a random name, write to it, read from it and delete it.
    pub may_write: bool,
}

/// The advertised versions, by API key.
type AdvertisedVersions = BTreeMap<i16, (i16, i16)>;

/// The supported levels of each feature, and the finalized one, if any.
type BrokerFeatures = BTreeMap<String, (i16, i16, Option<i16>)>;

/// Probes a broker. The error says why it cannot be reached.
pub async fn probe(connector: &Connector, target: &Target) -> Result<ProbeReport, ToolError> {
    let client = KafkaClient::routed_by(BrokerAddress::from(target.address.clone()), connector.clone(), CLIENT_ID);
    let client = client.with_request_timeout(TIMEOUT);
    let (served, features) = versions(&client, &target.address).await?;
    // A SASL listener responds to ApiVersions, but closes the connection on any other request.
    let nothing = MetadataRequest::default().with_topics(Some(Vec::new()));
    if let Err(ClientError::NoResponse { .. }) = client.send(Destination::Any, 1..=9, &nothing).await {
        return Err(format!("{} did not respond to a Metadata request. {SECURITY_HINT}", target.address).into());
    }
    let apis = report::compare(&served);
    let (checks, cluster, replicas) = Default::default();
    let mut probes = probes::Probes { connector, client, served, checks, cluster, replicas };
    probes.run(target).await;
    let checks = probes.checks;
    let cluster = probes.cluster;
    let address = format!("{}:{}", target.address.host, target.address.port);
    Ok(ProbeReport { address, cluster, features, apis, checks })
}

/// The versions and features that the broker advertises.
async fn versions(client: &KafkaClient, address: &Address) -> Result<(AdvertisedVersions, BrokerFeatures), String> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str(CLIENT_ID))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let unsupported = ErrorCode::UnsupportedVersion.code();
    // Version 3 leaves out the features whose lowest level is 0.
    let mut response = client.send(Destination::Any, 4, &request).await;
    if !response.as_ref().is_ok_and(|response| response.error_code != unsupported) {
        response = client.send(Destination::Any, 3, &request).await;
    }
    let response = match response {
        Ok(response) if response.error_code != unsupported => response,
        Err(ClientError::NoResponse { failure: PeerRequestError::NotSent(why), .. }) => return Err(why),
        _ => return Err(format!("{address} did not respond to ApiVersions v3 (Kafka 2.4 or later). {SECURITY_HINT}")),
    };
    if response.error_code != 0 {
        return Err(format!("ApiVersions request failed with error {}", response.error_code));
    }
    let served = response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();
    let mut features = BrokerFeatures::new();
    for feature in &response.supported_features {
        features.insert(feature.name.to_string(), (feature.min_version, feature.max_version, None));
    }
    for feature in &response.finalized_features {
        features.entry(feature.name.to_string()).or_default().2 = Some(feature.max_version_level);
    }
    Ok((served, features))
}
