//! `ottla doctor`: which APIs, versions and behaviours any Kafka broker serves, beside what Kafka 4.4 does.
//!
//! Invariants: a probe that fails is a result, and the others follow; topics are created only if that is allowed, and
//! are deleted again; only the named broker is asked.

mod client;
mod probes;
mod report;

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::StrBytes;

use client::BrokerClient;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
pub use report::ProbeReport;

/// The broker to probe.
pub struct Target {
    pub host: String,
    pub port: u16,
    /// Create a topic of a random name, write to it, read it, delete it.
    pub may_write: bool,
}

/// The advertised versions, by API key.
type AdvertisedVersions = BTreeMap<i16, (i16, i16)>;

/// The supported levels of each feature, and the finalized one, if any.
type BrokerFeatures = BTreeMap<String, (i16, i16, Option<i16>)>;

/// Probes a broker. The error says why it cannot be reached.
pub async fn probe(env: &Env, target: &Target) -> Result<ProbeReport, String> {
    let mut client = BrokerClient::open(env, &target.host, target.port).await?;
    let (served, features) = versions(&mut client).await?;
    let apis = report::compare(&served);
    let mut probes = probes::Probes { env, client, served, checks: Vec::new(), cluster: Vec::new() };
    probes.run(target).await;
    let (checks, cluster) = (probes.checks, probes.cluster);
    Ok(ProbeReport { address: format!("{}:{}", target.host, target.port), cluster, features, apis, checks })
}

/// The versions and features that the broker advertises.
async fn versions(client: &mut BrokerClient) -> Result<(AdvertisedVersions, BrokerFeatures), String> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("ottla-doctor"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let unsupported = ErrorCode::UnsupportedVersion.code();
    // An error is always answered in version 0, whose shape begins like all of them.
    let id = client.send(3, &request).await?;
    let answer = client.receive::<ApiVersionsRequest>(3, id).await;
    let answer = match answer {
        Ok(answer) if answer.error_code != unsupported => answer,
        _ => return Err("does not answer ApiVersions 3, which every broker since Kafka 2.4 does".into()),
    };
    if answer.error_code != 0 {
        return Err(format!("refuses ApiVersions: error {}", answer.error_code));
    }
    let served = answer.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();
    let mut features = BrokerFeatures::new();
    for feature in &answer.supported_features {
        features.insert(feature.name.to_string(), (feature.min_version, feature.max_version, None));
    }
    for feature in &answer.finalized_features {
        features.entry(feature.name.to_string()).or_default().2 = Some(feature.max_version_level);
    }
    Ok((served, features))
}
