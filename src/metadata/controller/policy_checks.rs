//! Enforces the topic policies for the decisions of the controller. Pure.
//!
//! Invariant: every decision that creates, grows, reconfigures or deletes a topic for a client or a mirror, or that
//! changes a replication factor, calls a function of this file after its other checks. Cancelling a reassignment is
//! exempt, and so is adopting the topics in a tiered storage bucket: both must always be possible.

use std::sync::Arc;

use crate::controller::balancing::requests::run_factor_in;
use crate::controller::round::Round;
use crate::controller::tier;
use crate::policies::{policy_violation, truncate_message};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::topic_policies::{TOPIC_POLICIES, TopicPolicies, TopicPolicyInput};
use ottla_image::partitions::{PartitionRegistration, replication_factor};
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::topics::Topic;

/// `topic` has the settings that will be stored with the new topic.
pub(super) fn check_creation(round: &Round, name: &str, topic: TopicPolicyInput) -> Result<(), ApiError> {
    round.policies().map_or(Ok(()), |policies| policies.check_change(name, None, topic))
}

pub(super) fn check_deletion(round: &Round, topic: &Topic) -> Result<(), ApiError> {
    round.policies().map_or(Ok(()), |policies| policies.check_deletion(&topic.name))
}

/// Checks deleting a topic and creating an empty one like it, on at most `brokers` brokers.
pub(super) fn check_replacement(round: &Round, topic: &Topic, brokers: usize) -> Result<(), ApiError> {
    check_deletion(round, topic)?;
    let old = outline(round, topic);
    check_creation(
        round,
        &topic.name,
        TopicPolicyInput { replication_factor: old.replication_factor.min(brokers), ..old },
    )
}

/// `partitions` is the new total.
pub(super) fn check_partition_increase(round: &Round, topic: &Topic, partitions: usize) -> Result<(), ApiError> {
    let Some(policies) = round.policies() else { return Ok(()) };
    let before = outline(round, topic);
    let after = TopicPolicyInput { partitions, ..before.clone() };
    policies.check_change(&topic.name, Some(before), after)
}

/// Checks a reassignment that leaves one partition with `replicas` replicas.
pub(super) fn check_replicas(
    round: &Round,
    topic: &Topic,
    partition: &PartitionRegistration,
    replicas: usize,
) -> Result<(), ApiError> {
    let current = replication_factor(partition);
    let Some(policies) = round.policies().filter(|_| replicas != current) else { return Ok(()) };
    // Only the replication factor changes, so no other value can get worse.
    let with_factor =
        |replication_factor: usize| TopicPolicyInput { replication_factor, ..TopicPolicyInput::default() };
    policies.check_change(&topic.name, Some(with_factor(current)), with_factor(replicas))
}

/// Checks changing the settings of a resource from `current` to `next`.
pub(super) fn check_settings(
    round: &Round,
    kind: ResourceKind,
    name: &str,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    match kind {
        ResourceKind::Topic => {
            let Some(policies) = round.policies() else { return Ok(()) };
            // Disabling tiered storage deletes the records that are only in the bucket.
            let has_runs = |topic: &Arc<Topic>| round.image().tier.has_runs(topic.id);
            if !tier::on_topic_settings(round.image(), name, next).is_empty()
                && round.image().topics.by_name(name).is_some_and(has_runs)
            {
                policies.check_deletion(name)?;
            }
            let with_own = |own: &SettingMap| TopicPolicyInput { settings: own.clone(), ..TopicPolicyInput::default() };
            policies.check_change(name, Some(with_own(current)), with_own(next))
        }
        ResourceKind::Broker if name.is_empty() => check_cluster_settings(round, current, next),
        ResourceKind::Broker if next.get(TOPIC_POLICIES).is_some_and(|it| current.get(TOPIC_POLICIES) != Some(it)) => {
            let why = format!("{TOPIC_POLICIES} cannot be set for one broker. Set it as a cluster-wide default.");
            Err(ApiError::new(ErrorCode::InvalidConfig, why))
        }
        ResourceKind::Broker | ResourceKind::ClientMetrics | ResourceKind::Group => Ok(()),
    }
}

/// Validates new policies, and keeps them consistent with the replication factor of a balancing run. A run also raises
/// the factor of topics that are created while it is in progress, so every policy applies, regardless of which topics
/// exist now.
fn check_cluster_settings(round: &Round, current: &SettingMap, next: &SettingMap) -> Result<(), ApiError> {
    let factor = run_factor_in(next).filter(|factor| *factor > 1);
    let is_new_factor = factor.is_some() && factor != run_factor_in(current);
    if !is_new_factor && current.get(TOPIC_POLICIES) == next.get(TOPIC_POLICIES) {
        return Ok(());
    }
    let policies = TopicPolicies::parse(round.policy_cache().text(next))
        .map_err(|why| ApiError::new(ErrorCode::InvalidConfig, truncate_message(&why.0)))?;
    let Some(violation) = factor.and_then(|factor| policies.replication_violation(factor)) else { return Ok(()) };
    let remedy = if is_new_factor {
        "Choose a lower replication factor, or change the policy."
    } else {
        "Wait for the run to complete, or cancel it with `ottla balance --cancel`."
    };
    Err(policy_violation(&format!(
        "The replication factor requested with `ottla balance` would violate {violation}. {remedy}"
    )))
}

fn outline(round: &Round, topic: &Topic) -> TopicPolicyInput {
    TopicPolicyInput {
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.iter().map(replication_factor).min().unwrap_or(0),
        settings: (*round.image().settings.of(ResourceKind::Topic, &topic.name)).clone(),
    }
}
