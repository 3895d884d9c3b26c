//! `kafka-features describe`: the supported and finalized levels of each feature.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiVersionsRequest;

use super::entry::CLIENT_ID;
use crate::error::ToolError;
use ottla_client::{Destination, KafkaClient, Refusal, text};
use ottla_offline::features::version_name;

/// One line for each feature that the node at `to` supports, sorted by name.
pub async fn describe_features(client: &KafkaClient, to: Destination<'_>) -> Result<Vec<String>, ToolError> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text(CLIENT_ID))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    let response = client
        .call(to, 3..=4, &request, |response| Refusal::check(response.error_code, "the features").map(|()| response))
        .await?;
    let epoch = response.finalized_features_epoch;
    let epoch = if epoch < 0 { "-".to_owned() } else { epoch.to_string() };
    let mut lines = BTreeMap::new();
    for feature in &response.supported_features {
        let name = feature.name.as_str();
        let finalized = response.finalized_features.iter().find(|finalized| finalized.name == feature.name);
        let levels = [feature.min_version, feature.max_version, finalized.map_or(0, |it| it.max_version_level)];
        let [min, max, finalized] = levels.map(|level| level_name(name, level));
        let line = format!(
            "Feature: {name:40}  SupportedMinVersion: {min:15}  SupportedMaxVersion: {max:15}  \
             FinalizedVersionLevel: {finalized:15}  Epoch: {epoch}"
        );
        lines.insert(name.to_owned(), line);
    }
    Ok(lines.into_values().collect())
}

fn level_name(feature: &str, level: i16) -> String {
    match feature {
        "metadata.version" => version_name(level).unwrap_or_else(|| format!("UNKNOWN {level}")),
        _ => level.to_string(),
    }
}
