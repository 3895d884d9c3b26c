//! DescribeConfigs (32): settings with their values, and the source of each value.
//!
//! v1: synonyms on request, sources. v2: identical. v3: types, documentation on request. v4: flexible. A broker
//! describes only itself and its loggers; an empty broker name means the cluster-wide defaults. Groups and client
//! metrics subscriptions have settings whether or not they exist. A single unknown resource type fails the whole
//! request.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::config_views::{ConfigDetailOptions, describe_topic, described, logger, resource};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, check_topic_name};
use ottla_config::{BROKER_ROWS, Config, GROUP_ROWS, SUBSCRIPTION_ROWS, TOPIC_ROWS};
use ottla_metadata::{ClusterImage, ResourceKind};

/// The maximum number of settings in one response. A fully described setting takes half a kilobyte, and groups and
/// subscriptions have settings even if they do not exist. The limit is enough for more than ten thousand topics.
const SETTINGS_MAX: usize = 500_000;

/// Responds from the metadata image and this broker's settings.
pub async fn handle(ctx: &Context, request: DescribeConfigsRequest) -> Reply<DescribeConfigsResponse> {
    let detail =
        ConfigDetailOptions { synonyms: request.include_synonyms, documentation: request.include_documentation };
    let unknown = request.resources.iter().find(|requested| !resource::ALL.contains(&requested.resource_type));
    let unknown = unknown.map(|requested| {
        let name = &requested.resource_name;
        invalid(format!("Unexpected resource type UNKNOWN for resource {name}"))
    });
    let image = ctx.services.metadata.image();
    let excessive =
        request.resources.iter().map(|requested| settings_requested(&image, requested)).sum::<usize>() > SETTINGS_MAX;
    let refusal = unknown.or_else(|| {
        excessive.then(|| invalid(format!("The response would contain more than {SETTINGS_MAX} settings.")))
    });
    let config = ctx.services.config_in(&image);
    let results = request.resources.iter().map(|requested| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(requested.resource_type)
            .with_resource_name(requested.resource_name.clone());
        match refusal.clone().map_or_else(|| describe(ctx, &image, &config, requested, detail), Err) {
            Ok(configs) => result.with_configs(configs),
            Err(why) => result.with_error_code(why.code.code()).with_error_message(message(&why)),
        }
    });
    Reply::Now(DescribeConfigsResponse::default().with_results(results.collect()))
}

/// Returns the maximum number of settings in the response for a resource. Broker settings that Kafka does not have are
/// not counted.
fn settings_requested(image: &ClusterImage, requested: &DescribeConfigsResource) -> usize {
    let rows = match requested.resource_type {
        resource::TOPIC if image.topics.by_name(&requested.resource_name).is_none() => 0,
        resource::TOPIC => TOPIC_ROWS.len(),
        resource::CLIENT_METRICS => SUBSCRIPTION_ROWS.len(),
        resource::GROUP => GROUP_ROWS.len(),
        _ => BROKER_ROWS.len(),
    };
    match requested.configuration_keys.as_deref() {
        None | Some([]) => rows,
        Some(names) => rows.min(names.len()),
    }
}

fn describe(
    ctx: &Context,
    image: &ClusterImage,
    config: &Config,
    requested: &DescribeConfigsResource,
    detail: ConfigDetailOptions,
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let name = requested.resource_name.as_str();
    let mut settings = match requested.resource_type {
        resource::TOPIC => {
            check_topic_name(name).map_err(|why| {
                ApiError::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {why}"))
            })?;
            if image.topics.by_name(name).is_none() {
                return Err(ErrorCode::UnknownTopicOrPartition.into());
            }
            describe_topic(image, config, name)
        }
        resource::BROKER if name.is_empty() => config.describe_cluster(),
        resource::BROKER => {
            check_this_broker(name, ctx.services.node, "expected {node} or empty string,")?;
            config.describe_to_clients()
        }
        resource::BROKER_LOGGER => return loggers(ctx, requested),
        resource::CLIENT_METRICS if name.is_empty() => {
            return Err(invalid("Client metrics subscription name must not be empty"));
        }
        resource::CLIENT_METRICS => config.describe_subscription(&image.settings.of(ResourceKind::ClientMetrics, name)),
        resource::GROUP if name.is_empty() => return Err(invalid("Group name must not be empty")),
        resource::GROUP => config.describe_group(&image.settings.of(ResourceKind::Group, name)),
        kind => return Err(invalid(format!("Unsupported resource type: {kind}"))),
    };
    settings.retain(|setting| is_requested(requested, &setting.name));
    Ok(settings.iter().map(|setting| described(setting, detail)).collect())
}

/// True if the request selects the setting `name`. A null or empty list selects all settings.
fn is_requested(requested: &DescribeConfigsResource, name: &str) -> bool {
    let names = requested.configuration_keys.as_deref().unwrap_or_default();
    names.is_empty() || names.iter().any(|requested| requested.as_str() == name)
}

fn loggers(ctx: &Context, requested: &DescribeConfigsResource) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    if requested.resource_name.is_empty() {
        return Err(invalid("Broker id must not be empty"));
    }
    check_this_broker(&requested.resource_name, ctx.services.node, "expected {node}")?;
    let levels = ctx.services.loggers.levels().into_iter().filter(|(name, _)| is_requested(requested, name));
    Ok(levels.map(|(name, level)| logger(name, level)).collect())
}

/// Checks that `name` is this broker's ID. `expected` is the phrase from Kafka's error message, with `{node}` as a
/// placeholder for the ID.
fn check_this_broker(name: &str, node: BrokerId, expected: &str) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        Ok(id) if id == node.0 => Ok(()),
        Ok(_) => {
            let expected = expected.replace("{node}", &node.to_string());
            Err(invalid(format!("Unexpected broker id, {expected} but received {name}")))
        }
        Err(_) => Err(invalid(format!("Broker id must be an integer, but it is: {name}"))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_speaks_for_itself() {
        let expected = "expected {node} or empty string,";
        assert_eq!(check_this_broker("3", BrokerId(3), expected), Ok(()));
        let refusal = |name| check_this_broker(name, BrokerId(3), expected).map_err(|why| why.message);
        let other = "Unexpected broker id, expected 3 or empty string, but received 4";
        assert_eq!(refusal("4"), Err(other.to_owned()));
        assert_eq!(refusal("x"), Err("Broker id must be an integer, but it is: x".to_owned()));
    }
}
