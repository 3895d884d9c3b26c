//! Applies the feature gate to requests before they are forwarded, for as long as the active controller is too old to
//! apply it.

use bytes::Bytes;
use kafka_protocol::messages::{CreateAclsRequest, CreateTopicsRequest};
use kafka_protocol::protocol::Request;

use crate::context::Context;
use crate::dispatch::codec::decode;
use ottla_base::error::ApiError;
use ottla_base::version::LEVEL_0_1;
use ottla_metadata::gate::features::GatedFeature;
use ottla_metadata::local_gate::{check_features, is_controller_ungated};
use ottla_metadata::{ClusterImage, ResourceKind, SettingAlteration};

/// True if the request must not be forwarded. Its handler then runs on this node, and rejects it as a whole.
pub(crate) fn is_rejected(ctx: &Context, body: &Bytes) -> bool {
    is_controller_ungated(&ctx.services.metadata)
        && match ctx.request.api_key {
            CreateTopicsRequest::KEY => decode(ctx, body.clone()).is_some_and(|it| check_topics(ctx, &it).is_err()),
            CreateAclsRequest::KEY => decode(ctx, body.clone()).is_some_and(|it| check_acls(ctx, &it).is_err()),
            _ => false,
        }
}

/// Rejects topic settings that a node does not support, unless the controller will.
pub(crate) fn check_topics(ctx: &Context, request: &CreateTopicsRequest) -> Result<(), ApiError> {
    let settings = request.topics.iter().flat_map(|topic| &topic.configs);
    let kind = ResourceKind::Topic;
    check(ctx, settings.filter_map(|it| GatedFeature::of_setting(kind, "", &it.name, it.value.as_deref()?)))
}

/// Rejects ACLs that a node would ignore, unless the controller will.
pub(crate) fn check_acls(ctx: &Context, request: &CreateAclsRequest) -> Result<(), ApiError> {
    check(ctx, request.creations.iter().filter_map(|creation| GatedFeature::of_principal(&creation.principal)))
}

/// Rejects new values of settings that a node does not support, unless the controller will.
pub(crate) fn check_alteration(
    ctx: &Context,
    image: &ClusterImage,
    requested: &SettingAlteration,
) -> Result<(), ApiError> {
    let current = image.settings.of(requested.kind, &requested.name);
    let changed =
        requested.alteration.applied(&current).into_iter().filter(|(key, value)| current.get(key) != Some(value));
    check(
        ctx,
        changed.filter_map(|(key, value)| GatedFeature::of_setting(requested.kind, &requested.name, &key, &value)),
    )
}

/// Checks the features that the controller may not check. A controller that has a feature gate knows the level 1
/// features, but it may not know a later feature and would store its setting.
fn check(ctx: &Context, features: impl Iterator<Item = &'static GatedFeature>) -> Result<(), ApiError> {
    let metadata = &ctx.services.metadata;
    let is_ungated = is_controller_ungated(metadata);
    check_features(metadata, features.filter(|feature| is_ungated || feature.level > LEVEL_0_1))
}
