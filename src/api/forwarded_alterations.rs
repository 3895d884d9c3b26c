//! Forwards config changes to the controller when it runs on another node (`ForwardingManager`).
//!
//! Invariant: only changes that this broker has validated as well-formed are sent, and each resource is sent once, so
//! that every result can be matched to its resource.

use std::collections::BTreeMap;

use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request};
use kafka_protocol::protocol::StrBytes;

use crate::alterations::RequestedAlteration;
use crate::context::Context;
use crate::forward;
use crate::translate::text;
use ottla_base::error::{ApiError, ErrorCode};

/// The versions that brokers send to controllers.
const ALTER_CONFIGS_VERSION: i16 = 2;
const INCREMENTAL_ALTER_CONFIGS_VERSION: i16 = 1;

/// The controller's results, keyed by resource type and name.
type ResultsByResource = BTreeMap<(i8, String), Result<(), ApiError>>;

/// Sends the changes to the active controller, and returns the results in the order of `requested`. Returns `None` if
/// no controller accepted them, in which case this node handles them.
pub async fn forward_alterations(
    ctx: &Context,
    requested: &[RequestedAlteration<'_>],
    validate_only: bool,
) -> Option<Vec<Result<(), ApiError>>> {
    let decided = if requested.iter().any(|requested| requested.replace) {
        forward_replacements(ctx, requested, validate_only).await
    } else {
        forward_changes(ctx, requested, validate_only).await
    };
    match decided {
        Ok(outcomes) => Some(in_order(requested, outcomes?)),
        Err(why) => Some(vec![Err(why); requested.len()]),
    }
}

/// Sends an IncrementalAlterConfigs.
async fn forward_changes(
    ctx: &Context,
    requested: &[RequestedAlteration<'_>],
    validate_only: bool,
) -> Result<Option<ResultsByResource>, ApiError> {
    let resource = |requested: &RequestedAlteration<'_>| {
        AlterConfigsResource::default()
            .with_resource_type(requested.kind)
            .with_resource_name(text(requested.name))
            .with_configs(requested.configs.to_vec())
    };
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(requested.iter().map(resource).collect())
        .with_validate_only(validate_only);
    let Some(response) = forward::forward_part(ctx, INCREMENTAL_ALTER_CONFIGS_VERSION, &request).await? else {
        return Ok(None);
    };
    let results = response.responses.into_iter();
    Ok(Some(
        results.map(|one| result(one.resource_type, &one.resource_name, one.error_code, one.error_message)).collect(),
    ))
}

/// Sends an AlterConfigs.
async fn forward_replacements(
    ctx: &Context,
    requested: &[RequestedAlteration<'_>],
    validate_only: bool,
) -> Result<Option<ResultsByResource>, ApiError> {
    let config = |config: &AlterableConfig| {
        alter_configs_request::AlterableConfig::default()
            .with_name(config.name.clone())
            .with_value(config.value.clone())
    };
    let resource = |requested: &RequestedAlteration<'_>| {
        alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(requested.kind)
            .with_resource_name(text(requested.name))
            .with_configs(requested.configs.iter().map(config).collect())
    };
    let request = AlterConfigsRequest::default()
        .with_resources(requested.iter().map(resource).collect())
        .with_validate_only(validate_only);
    let Some(response) = forward::forward_part(ctx, ALTER_CONFIGS_VERSION, &request).await? else {
        return Ok(None);
    };
    let results = response.responses.into_iter();
    Ok(Some(
        results.map(|one| result(one.resource_type, &one.resource_name, one.error_code, one.error_message)).collect(),
    ))
}

/// Returns the result for one resource, keyed by its type and name.
fn result(kind: i8, name: &str, code: i16, message: Option<StrBytes>) -> ((i8, String), Result<(), ApiError>) {
    let outcome = match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(ApiError::new(code, message.unwrap_or_default().as_str())),
    };
    ((kind, name.to_owned()), outcome)
}

fn in_order(requested: &[RequestedAlteration<'_>], mut outcomes: ResultsByResource) -> Vec<Result<(), ApiError>> {
    let outcome = |requested: &RequestedAlteration<'_>| {
        let found = outcomes.remove(&(requested.kind, requested.name.to_owned()));
        found.unwrap_or(Err(ErrorCode::UnknownServerError.into()))
    };
    requested.iter().map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_belong_to_the_resources_they_name() {
        let requested = |kind, name| RequestedAlteration { kind, name, configs: &[], replace: false };
        let refused = Err(ApiError::new(ErrorCode::InvalidConfig, "no such key"));
        let outcomes =
            ResultsByResource::from([result(4, "2", 40, Some(text("no such key"))), result(2, "t", 0, None)]);
        let all = in_order(&[requested(2, "t"), requested(4, "2"), requested(4, "")], outcomes);
        assert_eq!(all, [Ok(()), refused, Err(ErrorCode::UnknownServerError.into())]);
    }
}
