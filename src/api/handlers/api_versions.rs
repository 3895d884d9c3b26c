//! ApiVersions: the APIs and versions that this listener serves, and the cluster's features.
//!
//! v0: version ranges per API key. v1: throttle time. v3: flexible body, client software name and version in the
//! request, features in the response (KIP-482, KIP-511, KIP-584). v4: features whose lowest level is 0 are listed too
//! (KAFKA-17011). v5: the cluster and node that the client expects to reach; any other broker responds with
//! REBOOTSTRAP_REQUIRED, and the client starts over from its bootstrap servers (KIP-1242).
//!
//! The response always uses the oldest header version. An unknown request version gets a v0 response with
//! UNSUPPORTED_VERSION and ApiVersions as the only key, so that the client can choose a lower version. The dispatcher
//! sends that response, using [`unknown_version`].
//!
//! The telemetry APIs are advertised while a client metrics subscription exists. Kafka advertises them if a reporter
//! that receives client metrics is configured; here the broker itself receives them. The private API for admin requests
//! is advertised only to Ottla's own client. So is the feature `ottla.version`, unless an upgrade is waiting to be
//! finalized, so that Kafka's tools and tests otherwise see exactly Kafka's features.

use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, EnvelopeRequest};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::broker_envelope;
use crate::context::{ClientSoftware, Context};
use crate::dispatch::codec::{DispatchOutcome, encode};
use crate::features::{SupportedFeature, supported_features};
use crate::reply::Reply;
use crate::table::{self, APIS, Api};
use ottla_admin::framing::{ADMIN_API, ADMIN_SOFTWARE_NAME};
use ottla_base::error::ErrorCode;
use ottla_base::version::OTTLA_VERSION;
use ottla_metadata::{ClusterImage, ResourceKind};
use ottla_wire::bridge;
use ottla_wire::reply::ResponseContext;

pub async fn handle(ctx: &Context, request: ApiVersionsRequest) -> Reply<ApiVersionsResponse> {
    let version = ctx.request.version;
    if version >= 3 {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        if !is_valid_software_name(name)
            || !is_valid_software_name(version)
            || has_partial_identity(&request.unknown_tagged_fields)
        {
            return Reply::Now(ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code()));
        }
        let software = ClientSoftware { name: name.to_string(), version: version.to_string() };
        // A client may send ApiVersions again. The first name and version are kept.
        let _ = ctx.connection.client_software.set(software);
        if ctx.request.version >= 5 && !ctx.connection.controller && is_misdirected(ctx, &request.unknown_tagged_fields)
        {
            return Reply::Now(ApiVersionsResponse::default().with_error_code(ErrorCode::RebootstrapRequired.code()));
        }
    }
    let image = ctx.services.metadata.image();
    let unstable = ctx.services.config.load().broker().unstable_api_versions_enable;
    let subscribed = image.settings.names(ResourceKind::ClientMetrics).next().is_some();
    let mut apis: Vec<_> = table::advertised(ctx.connection.controller, subscribed).collect();
    if broker_envelope::is_served(&ctx.services, &ctx.connection, &ctx.request.client_id) {
        apis.extend(table::find(EnvelopeRequest::KEY));
    }
    let old = ctx.services.serves_old_versions();
    let mut apis: Vec<_> = apis.into_iter().map(|api| range(api, unstable, old)).collect();
    let is_own_client = *request.client_software_name == *ADMIN_SOFTWARE_NAME;
    if !ctx.connection.controller && is_own_client {
        apis.push(ApiVersion::default().with_api_key(ADMIN_API));
    }
    let mut features = feature_levels(&image);
    features.levels.retain(|feature| feature.name != OTTLA_VERSION || is_own_client || feature.finalized < feature.max);
    Reply::Now(response(version, apis, &features))
}

/// True if the client sends a cluster ID without a node ID, or the reverse.
fn has_partial_identity(aside: &bridge::UnknownTaggedFields) -> bool {
    let has_node = bridge::carried_i32(aside, bridge::NODE_ID).is_some_and(|node| node != -1);
    bridge::carried_text(aside, bridge::CLUSTER_ID).is_some() != has_node
}

/// True if the client sends a cluster ID, and the cluster ID or the node ID does not match this broker.
fn is_misdirected(ctx: &Context, aside: &bridge::UnknownTaggedFields) -> bool {
    let Some(cluster) = bridge::carried_text(aside, bridge::CLUSTER_ID) else { return false };
    let ours = ctx.services.metadata.image().cluster_id.to_string();
    cluster != ours || bridge::carried_i32(aside, bridge::NODE_ID) != Some(ctx.services.node.0)
}

/// The response to an unknown ApiVersions version. It must be encoded as version 0.
pub fn unknown_version() -> ApiVersionsResponse {
    let own = APIS.iter().filter(|api| api.key == table::API_VERSIONS).map(|api| range(api, false, false)).collect();
    ApiVersionsResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code()).with_api_keys(own)
}

/// Encodes the response to an ApiVersions request with an unknown version.
pub(crate) fn reject_unknown_version(correlation_id: i32) -> DispatchOutcome {
    let to = ResponseContext { api_key: table::API_VERSIONS, version: 0, correlation_id };
    encode(to, unknown_version()).map_or(DispatchOutcome::Close, DispatchOutcome::Now)
}

/// The features that ApiVersions reports.
struct FeatureLevels {
    /// The offset of the latest metadata record, which increases with every change.
    epoch: i64,
    levels: Vec<FeatureLevel>,
}

/// One feature: the levels that this broker supports, and the cluster's finalized level. Level 0 means disabled.
struct FeatureLevel {
    name: &'static str,
    min: i16,
    max: i16,
    finalized: i16,
}

/// Returns the features that this broker supports, with their finalized levels from the image.
fn feature_levels(image: &ClusterImage) -> FeatureLevels {
    let levels = supported_features().iter().map(|feature| {
        let SupportedFeature { name, min, max, .. } = *feature;
        FeatureLevel { name, min, max, finalized: image.features.level(name) }
    });
    FeatureLevels { epoch: image.index.next_offset - 1, levels: levels.collect() }
}

fn response(version: i16, apis: Vec<ApiVersion>, features: &FeatureLevels) -> ApiVersionsResponse {
    let response = ApiVersionsResponse::default().with_api_keys(apis);
    if version < 3 {
        return response;
    }
    let supported = features.levels.iter().filter(|feature| version >= 4 || feature.min > 0).map(|feature| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(feature.name))
            .with_min_version(feature.min)
            .with_max_version(feature.max)
    });
    let finalized = features.levels.iter().filter(|feature| feature.finalized > 0).map(|feature| {
        FinalizedFeatureKey::default()
            .with_name(StrBytes::from_static_str(feature.name))
            .with_min_version_level(feature.finalized)
            .with_max_version_level(feature.finalized)
    });
    response
        .with_supported_features(supported.collect())
        .with_finalized_features_epoch(features.epoch)
        .with_finalized_features(finalized.collect())
}

fn range(api: &Api, unstable: bool, old: bool) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key)
        .with_min_version(api.advertised_min.min(api.served_min(old)))
        .with_max_version(api.advertised_max(unstable))
}

/// Letters and digits, with `-` and `.` allowed inside (`ApiVersionsRequest.isValid`).
fn is_valid_software_name(word: &str) -> bool {
    let outer = |byte: u8| byte.is_ascii_alphanumeric();
    let bytes = word.as_bytes();
    bytes.first().copied().is_some_and(outer)
        && bytes.last().copied().is_some_and(outer)
        && bytes.iter().all(|&byte| outer(byte) || matches!(byte, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    fn levels() -> FeatureLevels {
        let level = |name, min, max, finalized| FeatureLevel { name, min, max, finalized };
        let levels = vec![
            level("metadata.version", 7, 30, 30),
            level("group.version", 0, 1, 1),
            level("share.version", 0, 1, 0),
        ];
        FeatureLevels { epoch: 41, levels }
    }

    fn brokers(subscribed: bool) -> Vec<ApiVersion> {
        table::advertised(false, subscribed).map(|api| range(api, false, false)).collect()
    }

    fn supported(response: &ApiVersionsResponse) -> Vec<(&str, i16, i16)> {
        let features = response.supported_features.iter();
        features.map(|feature| (&*feature.name, feature.min_version, feature.max_version)).collect()
    }

    #[test]
    fn every_version_lists_every_api_and_encodes() {
        for version in 0..=4 {
            let response = response(version, brokers(true), &levels());
            let produce = &response.api_keys[0];
            assert_eq!((produce.api_key, produce.min_version, produce.max_version), (0, 0, 13));
            assert!(response.encode(&mut BytesMut::new(), version).is_ok());
        }
    }

    #[test]
    fn telemetry_is_named_while_there_is_a_subscription() {
        let extra = |api: &ApiVersion| !brokers(false).contains(api);
        let extra: Vec<i16> = brokers(true).iter().filter(|api| extra(api)).map(|api| api.api_key).collect();
        assert_eq!(extra, [71, 72]);
    }

    #[test]
    fn features_are_told_as_the_version_allows() {
        assert!(response(2, vec![], &levels()).supported_features.is_empty());
        assert_eq!(supported(&response(3, vec![], &levels())), [("metadata.version", 7, 30)]);
        let response = response(4, vec![], &levels());
        assert_eq!(
            supported(&response),
            [("metadata.version", 7, 30), ("group.version", 0, 1), ("share.version", 0, 1)]
        );
        let finalized = response.finalized_features.iter();
        let finalized: Vec<_> = finalized.map(|f| (&*f.name, f.min_version_level, f.max_version_level)).collect();
        assert_eq!(finalized, [("metadata.version", 30, 30), ("group.version", 1, 1)]);
        assert_eq!(response.finalized_features_epoch, 41);
    }

    #[test]
    fn an_unknown_version_is_told_our_own_range() {
        let response = unknown_version();
        assert_eq!((response.error_code, response.api_keys.len()), (35, 1));
        let own = &response.api_keys[0];
        assert_eq!((own.api_key, own.min_version, own.max_version), (18, 0, 5));
    }

    #[test]
    fn software_words() {
        for word in ["a", "apache-kafka-java", "4.3.1", "librdkafka", "1.0-rc.2"] {
            assert!(is_valid_software_name(word), "{word}");
        }
        for word in ["", "-a", "a-", "a b", "a_b", "é", ".", "a."] {
            assert!(!is_valid_software_name(word), "{word}");
        }
    }
}
