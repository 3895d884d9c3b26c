//! The state of a rolling upgrade, and its finalization.

use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::protocol::StrBytes;

use ottla_admin::upgrade::{UpgradeRequest, UpgradeStatus};
use ottla_base::version::OTTLA_VERSION;
use ottla_client::{ClientError, Destination, KafkaClient, Refusal};

/// The newest status that any broker knows, with the version of each broker that responds.
pub async fn status(client: &KafkaClient) -> Result<UpgradeStatus, ClientError> {
    let reports = client.ask_all(&UpgradeRequest {}).await?.answers;
    let newest = reports.iter().max_by_key(|(_, report)| (report.metadata_offset, report.status.nodes.len()));
    let mut status = newest.map(|(_, report)| report.status.clone()).unwrap_or_default();
    for (id, report) in reports {
        if let Some(node) = status.nodes.iter_mut().find(|node| node.id == id) {
            node.version = Some(report.version);
            node.commit = Some(report.commit);
        }
    }
    Ok(status)
}

/// Requests that the controller finalize `level`. A dry run only validates the request.
pub async fn finalize(client: &KafkaClient, level: i16, is_dry_run: bool) -> Result<(), ClientError> {
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str(OTTLA_VERSION))
        .with_max_version_level(level);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]).with_validate_only(is_dry_run);
    let updated = client.call(Destination::Any, 1..=2, &request, |response| {
        Refusal::check_with(response.error_code, OTTLA_VERSION, response.error_message.as_ref())
    });
    updated.await
}
