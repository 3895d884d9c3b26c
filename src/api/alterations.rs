//! Config changes for AlterConfigs and IncrementalAlterConfigs (`ConfigAdminManager`).
//!
//! The broker that receives a request validates changes to its own settings and loggers, because only it knows the
//! effective values. The controller decides everything else, and accepts changes for any broker.
//!
//! Invariant: a resource that occurs twice in a request is not changed.

use std::collections::BTreeSet;

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;

use crate::config_changes::{broker_changes, changes, check_well_formed};
use crate::config_views::resource;
use crate::context::Context;
use crate::delay_topics::authorize_change;
use crate::forward;
use crate::forwarded_alterations::forward_alterations;
use crate::gated_requests;
use crate::new_state::admit_settings;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, check_topic_name};
use ottla_broker::admin_log::{listed, made};
use ottla_config::{Config, DynamicScope, group_row, subscription_row, topic_row};
use ottla_metadata::{
    Alteration, CORDONED_DIRS, ClusterImage, ResourceKind, SettingAlteration, SettingChange, SettingMap,
};

/// The requested changes to one resource.
#[derive(Clone, Copy)]
pub struct RequestedAlteration<'a> {
    pub kind: i8,
    pub name: &'a str,
    pub configs: &'a [AlterableConfig],
    /// True to remove all settings that are not named (AlterConfigs).
    pub replace: bool,
}

/// Applies the well-formed changes. The results are in the same order as `requested`.
pub async fn alter(
    ctx: &Context,
    requested: &[RequestedAlteration<'_>],
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let image = ctx.services.metadata.image();
    let repeated = repeated(requested);
    let mut added_bytes = 0;
    let check = |requested: &RequestedAlteration<'_>| {
        if repeated.contains(&(requested.kind, requested.name)) {
            return Err(invalid("Each resource must appear at most once."));
        }
        let changes = read_changes(requested)?;
        if requested.kind == resource::BROKER_LOGGER {
            check_loggers_name(requested.name, ctx.services.node)?;
            // Log the change before applying it, because the new level may suppress the log line.
            ctx.services.loggers.alter(requested.configs, true)?;
            let level = |one: &AlterableConfig| format!("{}={}", &*one.name, one.value.as_deref().unwrap_or("unset"));
            let levels = listed(requested.configs.iter().map(level));
            ctx.admin_log().unless(validate_only).note(format_args!("log levels changed: {levels}"));
            ctx.services.loggers.alter(requested.configs, validate_only)?;
            return Ok(None);
        }
        let alteration = alteration(ctx, &image, requested, changes)?;
        authorize_change(ctx, &alteration)?;
        gated_requests::check_alteration(ctx, &image, &alteration)?;
        admit_settings(ctx, &alteration, &mut added_bytes)?;
        Ok(Some(alteration))
    };
    let mut checked: Vec<Result<Option<SettingAlteration>, ApiError>> = requested.iter().map(check).collect();
    for checked in &mut checked {
        if let Ok(Some(alteration)) = checked
            && let Err(why) = check_stores(ctx, &image, alteration).await
        {
            *checked = Err(why);
        }
    }
    let accepted = requested.iter().zip(&checked);
    let accepted =
        accepted.filter_map(|(requested, checked)| Some((*requested, checked.as_ref().ok().cloned().flatten()?)));
    let accepted = accepted.collect();
    let mut outcomes = decide(ctx, accepted, validate_only).await.into_iter();
    let result = |checked: Result<Option<SettingAlteration>, ApiError>| match checked? {
        Some(_) => outcomes.next().unwrap_or(Err(ErrorCode::UnknownServerError.into())),
        None => Ok(()),
    };
    checked.into_iter().map(result).collect()
}

/// Submits the changes to the active controller, which may be this node or another one.
async fn decide(
    ctx: &Context,
    accepted: Vec<(RequestedAlteration<'_>, SettingAlteration)>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let count = accepted.len();
    if count == 0 {
        return Vec::new();
    }
    let (requested, alterations): (Vec<RequestedAlteration<'_>>, Vec<SettingAlteration>) = accepted.into_iter().unzip();
    let services = &ctx.services;
    loop {
        let elsewhere = !ctx.connection.controller && !services.metadata.is_active();
        if elsewhere && let Some(outcomes) = forward_alterations(ctx, &requested, validate_only).await {
            return outcomes;
        }
        let timeout_ms = services.config.load().broker().request_timeout_ms;
        let alterations = alterations.clone();
        let decided = ctx.administer(|services, log| async move {
            let outcomes = services.metadata.alter_configs(alterations.clone(), validate_only).await?;
            let log = log.unless(validate_only);
            made(&alterations, &outcomes).for_each(|alteration| log.note_settings(alteration));
            Ok(outcomes)
        });
        match ctx.within(timeout_ms, decided).await {
            Ok(outcomes) => return outcomes,
            Err(why) => {
                // A broker that forwarded the request retries it itself.
                if ctx.connection.controller || !forward::may_retry(ctx).await {
                    return vec![Err(why); count];
                }
            }
        }
    }
}

/// Rejects key stores, trust stores and authentication settings that new connections to this broker could not use.
async fn check_stores(ctx: &Context, image: &ClusterImage, requested: &SettingAlteration) -> Result<(), ApiError> {
    let services = &ctx.services;
    let is_own = requested.kind == ResourceKind::Broker && !requested.name.is_empty() && !ctx.connection.controller;
    if !is_own || !services.logins.settings.is_used() {
        return Ok(());
    }
    let current = DynamicScope::Broker.usable(&image.settings.of(ResourceKind::Broker, &requested.name));
    let of_cluster = image.settings.of(ResourceKind::Broker, "");
    let next = services.config.load().with_dynamic(&of_cluster, &requested.alteration.applied(&current));
    let security = services.logins.settings.clone();
    let now_ms = services.env.wall_ms();
    let check = move || security.check_renewal(&next, &|path: &str| std::fs::read(path), now_ms);
    services.env.blocking(check).await.map_err(|why| invalid(&why))
}

/// The resources that occur more than once.
fn repeated<'a>(requested: &[RequestedAlteration<'a>]) -> BTreeSet<(i8, &'a str)> {
    let mut seen = BTreeSet::new();
    requested.iter().map(|requested| (requested.kind, requested.name)).filter(|key| !seen.insert(*key)).collect()
}

/// Parses the operations on one resource, and fails if they are malformed.
fn read_changes(requested: &RequestedAlteration<'_>) -> Result<Vec<(String, SettingChange)>, ApiError> {
    match requested.kind {
        resource::TOPIC => changes(requested.configs, topic_row),
        resource::BROKER => broker_changes(requested.configs),
        resource::CLIENT_METRICS => changes(requested.configs, subscription_row),
        resource::GROUP => changes(requested.configs, group_row),
        // Loggers have their own operations, so only well-formedness is checked here.
        resource::BROKER_LOGGER => check_well_formed(requested.configs).map(|()| Vec::new()),
        kind => {
            check_well_formed(requested.configs)?;
            Err(invalid(&format!("Unknown resource type {kind}")))
        }
    }
}

/// Builds the alteration for one resource. The controller checks whether the resulting settings are valid.
fn alteration(
    ctx: &Context,
    image: &ClusterImage,
    requested: &RequestedAlteration<'_>,
    changes: Vec<(String, SettingChange)>,
) -> Result<SettingAlteration, ApiError> {
    let name = requested.name;
    let alteration = if requested.replace { Alteration::Replace(set(changes)) } else { Alteration::Change(changes) };
    let kind = match requested.kind {
        resource::TOPIC => {
            check_topic(name)?;
            ResourceKind::Topic
        }
        // The broker that forwards the request has checked its own settings.
        resource::BROKER if ctx.connection.forwarded => ResourceKind::Broker,
        resource::BROKER if ctx.connection.controller => {
            let current = image.settings.of(ResourceKind::Broker, name);
            check_cordons(&current, &alteration.applied(&current))?;
            ResourceKind::Broker
        }
        resource::BROKER => {
            check_this_broker(name, ctx.services.node)?;
            let scope = if name.is_empty() { DynamicScope::Cluster } else { DynamicScope::Broker };
            let next = alteration.applied(&scope.usable(&image.settings.of(ResourceKind::Broker, name)));
            check_dynamic(&ctx.services.config_in(image), scope, &next)?;
            ResourceKind::Broker
        }
        resource::CLIENT_METRICS => ResourceKind::ClientMetrics,
        _ => ResourceKind::Group,
    };
    Ok(SettingAlteration { kind, name: name.to_owned(), alteration })
}

fn set(changes: Vec<(String, SettingChange)>) -> SettingMap {
    let set = |(key, change)| match change {
        SettingChange::Set(value) => Some((key, value)),
        _ => None,
    };
    changes.into_iter().filter_map(set).collect()
}

fn check_topic(name: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        return Err(invalid("Default topic resources are not allowed."));
    }
    check_topic_name(name)
        .map_err(|why| ApiError::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {why}")))
}

fn check_this_broker(name: &str, node: BrokerId) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        _ if name.is_empty() => Ok(()),
        Ok(id) if id == node.0 => Ok(()),
        Ok(_) => Err(invalid(&format!("Unexpected broker id, expected {node}, but received {name}"))),
        Err(_) => Err(invalid(&format!("Node id must be an integer, but it is: {name}"))),
    }
}

fn check_loggers_name(name: &str, node: BrokerId) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        Ok(id) if id == node.0 => Ok(()),
        // Kafka's message also prints the node's own ID twice.
        Ok(_) => Err(invalid(&format!("Unexpected node id. Expected {node}, but received {node}"))),
        Err(_) => Err(invalid(&format!("Node id must be an integer, but it is: {name}"))),
    }
}

/// Rejects values that a running broker cannot apply. The error is `InvalidRequest` as in Kafka (KAFKA-13609); tools
/// rely on it.
fn check_dynamic(config: &Config, scope: DynamicScope, next: &SettingMap) -> Result<(), ApiError> {
    config.check_broker_dynamic(scope, next).map_err(|why| invalid(&why))
}

/// A controller does not know the brokers' log directories, so a request sent directly to it may remove entries from
/// `cordoned.log.dirs` but not add any (`ConfigurationControlManager.isCordonedLogDirsInvalid`).
fn check_cordons(current: &SettingMap, next: &SettingMap) -> Result<(), ApiError> {
    let cordoned = |settings: &SettingMap| -> BTreeSet<String> {
        let paths = settings.get(CORDONED_DIRS).into_iter().flat_map(|text| text.split(','));
        paths.map(|path| path.trim().to_owned()).filter(|path| !path.is_empty()).collect()
    };
    if cordoned(next).is_subset(&cordoned(current)) {
        return Ok(());
    }
    let why = format!(
        "When updating {CORDONED_DIRS} via controllers,  the new value must be a subset of the current configuration \
         value."
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// `InvalidRequest` with this message.
pub fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_repeat_by_type_and_name() {
        let requested = |kind, name| RequestedAlteration { kind, name, configs: &[], replace: false };
        assert_eq!(repeated(&[requested(2, "1"), requested(4, "1"), requested(2, "1")]), BTreeSet::from([(2, "1")]));
    }

    #[test]
    fn a_controller_only_removes_cordoned_directories() {
        let set = |dirs: &str| SettingMap::from([(CORDONED_DIRS.to_owned(), dirs.to_owned())]);
        let none = SettingMap::new();
        assert_eq!(check_cordons(&set("/a, /b"), &set("/b")), Ok(()));
        assert_eq!(check_cordons(&set("/a"), &none), Ok(()));
        assert_eq!(check_cordons(&none, &set("")), Ok(()));
        let refused = check_cordons(&set("/a"), &set("/a,/c")).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidConfig);
    }

    #[test]
    fn invalid_names_get_kafkas_messages() {
        assert_eq!(check_topic("t"), Ok(()));
        assert_eq!(check_topic(""), Err(invalid("Default topic resources are not allowed.")));
        assert_eq!(check_topic("a b").map_err(|why| why.code), Err(ErrorCode::InvalidTopicException));
        assert_eq!(check_this_broker("", BrokerId(1)), Ok(()));
        assert_eq!(check_this_broker("1", BrokerId(1)), Ok(()));
        let other = invalid("Unexpected broker id, expected 1, but received 2");
        assert_eq!(check_this_broker("2", BrokerId(1)), Err(other));
    }
}
