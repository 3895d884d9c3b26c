//! UpdateFeatures (57): finalizes feature levels for the cluster (KIP-584).
//!
//! v0: a flag that allows downgrades. Like Kafka's controller, Ottla ignores it, so v0 only upgrades. v1: safe and
//! unsafe downgrades, dry runs (KIP-778). v2: per-feature results are removed; either all updates are applied or none
//! (KIP-1022).

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_broker::admin_log::listed;
use ottla_metadata::{FeatureUpdate, UpgradeType};

/// The last version with results per feature.
const RESULTS_VERSION_MAX: i16 = 1;

/// Submits the updates to the quorum, and responds once the levels are in the image.
pub async fn handle(ctx: &Context, request: UpdateFeaturesRequest) -> Reply<UpdateFeaturesResponse> {
    let updates: Vec<FeatureUpdate> =
        request.feature_updates.iter().map(|update| self::update(ctx.request.version, update)).collect();
    let validate_only = request.validate_only;
    let requested = ctx.administer(|services, log| async move {
        let levels = listed(updates.iter().map(|update| format!("{}={}", update.name, update.level)));
        services.metadata.update_features(updates, validate_only).await?;
        log.unless(validate_only || levels.is_empty()).note(format_args!("features updated: {levels}"));
        Ok(())
    });
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    Reply::Now(match ctx.within(request.timeout_ms, requested).await {
        Err(why) => response.with_error_code(why.code.code()).with_error_message(message(&why)),
        Ok(()) if ctx.request.version > RESULTS_VERSION_MAX => response,
        Ok(()) => response.with_results(request.feature_updates.iter().map(done).collect()),
    })
}

fn update(version: i16, update: &FeatureUpdateKey) -> FeatureUpdate {
    let upgrade_type = match update.upgrade_type {
        _ if version == 0 => UpgradeType::Upgrade,
        1 => UpgradeType::Upgrade,
        2 => UpgradeType::SafeDowngrade,
        3 => UpgradeType::UnsafeDowngrade,
        _ => UpgradeType::Unknown,
    };
    FeatureUpdate { name: update.feature.to_string(), level: update.max_version_level, upgrade_type }
}

fn done(update: &FeatureUpdateKey) -> UpdatableFeatureResult {
    UpdatableFeatureResult::default().with_feature(update.feature.clone()).with_error_message(None)
}
