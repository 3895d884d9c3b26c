//! Validates topic changes before any is applied, against the state that results once all are applied.

use std::collections::BTreeSet;

use super::batches::BatchedRequests;
use super::change::PlanSummary;
use super::files::{Seed, SeedTopic};
use super::policies::PolicySteps;
use super::settings::effective_value;
use super::target::ApplyError;
use super::topics::{ExistingTopic, TopicSteps, delay_depth, rejection};
use crate::policies::ClusterPolicies;
use ottla_base::error::ErrorCode;
use ottla_config::queues::DELAY_TARGET;
use ottla_config::topic_policies::{TopicPolicies, TopicPolicyInput};
use ottla_security::acl::Operation;

/// Has the cluster validate the requests.
pub(super) async fn validate_requests(
    seed: &Seed,
    steps: &TopicSteps,
    policies: Option<&PolicySteps>,
    batches: &BatchedRequests<'_>,
    summary: &mut PlanSummary,
) -> Result<(), ApplyError> {
    // The cluster would compare a delay topic with the partitions that its target has now.
    let growing = BTreeSet::from_iter(steps.grow.iter().map(|(topic, _)| topic.as_str()));
    let is_early = |topic: &str, key: &str| {
        let target = seed.topics[topic].settings.value(DELAY_TARGET);
        key == DELAY_TARGET && (growing.contains(topic) || target.is_some_and(|target| growing.contains(target)))
    };
    let mut create = steps.create.clone();
    create.iter_mut().for_each(|plan| plan.settings.retain(|(key, _)| !is_early(&plan.name, key)));
    let mut alter = steps.alter.clone();
    alter.iter_mut().for_each(|(topic, changes)| changes.retain(|change| !is_early(&topic.name(), &change.name)));
    for (operation, rejected) in [
        ("create topic", batches.create_topics(&create).await?),
        ("add partitions to topic", batches.add_partitions(&steps.grow).await?),
        ("change topic", batches.alter_settings(&alter).await?),
    ] {
        for refusal in rejected {
            // The cluster applies the policies that are about to be replaced.
            let is_outdated = refusal.code == ErrorCode::PolicyViolation && policies.is_some();
            if !is_outdated && refusal.code != ErrorCode::TopicAlreadyExists {
                batches.note(refusal.code, rejection(seed, operation, &refusal), summary);
            }
        }
    }
    if let Some(PolicySteps { current, next }) = policies {
        check_policies(seed, steps, current, next, summary);
    }
    check_delays(seed, steps, summary);
    validate_deletions(&steps.delete, policies, batches, summary).await
}

/// Reports the delay targets that the cluster would reject once they exist.
fn check_delays(seed: &Seed, steps: &TopicSteps, summary: &mut PlanSummary) {
    let partitions = |name: &str| {
        let of_file = seed.topics.get(name).and_then(|topic| topic.partitions);
        of_file.or(steps.live.get(name).map(|topic| topic.partitions))
    };
    for (name, SeedTopic { settings, .. }) in &seed.topics {
        let old = steps.live.get(name).and_then(|topic| effective_value(&topic.settings, DELAY_TARGET));
        let Some(target) = settings.value(DELAY_TARGET).filter(|target| old != Some(target)) else { continue };
        let why = match partitions(name).zip(partitions(target)) {
            _ if delay_depth(seed, name).is_none() => "the delay targets form a cycle, or too long a chain".to_owned(),
            Some((own, other)) if own != other => {
                format!("topic {name} and its target {target} need equal partition counts, not {own} and {other}")
            }
            _ => continue,
        };
        summary.errors.push(settings.blame(DELAY_TARGET, &why));
    }
}

/// Applies the new policies to the changes, as the controller will.
fn check_policies(
    seed: &Seed,
    steps: &TopicSteps,
    current: &ClusterPolicies,
    next: &TopicPolicies,
    summary: &mut PlanSummary,
) {
    let defaults = current.default_topic();
    let mut check = |name: &str, before: Option<&TopicPolicyInput>, after: &TopicPolicyInput| {
        for violation in next.violations(name, before, after) {
            // A topic may be older than a policy that it violates.
            let alternative = match current.policies.violations(name, before, after).is_empty() {
                true => ", or run `ottla apply` with `--skip policies` first, and then without it",
                false => " or the policy",
            };
            let why = format!("topic {name} would violate {violation}. Correct the file{alternative}");
            summary.errors.push(seed.topics[name].settings.blame(&violation.rule.replace('_', "."), &why));
        }
    };
    for plan in &steps.create {
        let mut after = defaults.clone();
        after.partitions = plan.partitions.map_or(after.partitions, |count| count as usize);
        after.replication_factor = plan.replicas.map_or(after.replication_factor, |count| count as usize);
        after.settings.extend(plan.settings.iter().cloned());
        check(&plan.name, None, &after);
    }
    for (name, count) in &steps.grow {
        let before = outline(&steps.live[name], &defaults);
        check(name, Some(&before), &TopicPolicyInput { partitions: *count as usize, ..before.clone() });
    }
    for (topic, changes) in &steps.alter {
        let before = outline(&steps.live[&topic.name()], &defaults);
        let mut after = before.clone();
        for change in changes {
            after.settings.remove(&change.name);
            let value = change.value.as_ref().or(defaults.settings.get(&change.name));
            after.settings.extend(value.map(|value| (change.name.clone(), value.clone())));
        }
        check(&topic.name(), Some(&before), &after);
    }
}

fn outline(topic: &ExistingTopic, defaults: &TopicPolicyInput) -> TopicPolicyInput {
    let mut settings = defaults.settings.clone();
    settings
        .extend(topic.settings.iter().filter_map(|it| Some((it.effective.name.clone(), it.effective.value.clone()?))));
    TopicPolicyInput { partitions: topic.partitions as usize, replication_factor: topic.replicas, settings }
}

/// DeleteTopics cannot be validated by the cluster.
async fn validate_deletions(
    topics: &[String],
    policies: Option<&PolicySteps>,
    batches: &BatchedRequests<'_>,
    summary: &mut PlanSummary,
) -> Result<(), ApplyError> {
    if topics.is_empty() {
        return Ok(());
    }
    let client = &batches.target.client;
    // If the client may not read the policies, the deletion itself reports a protection.
    let current = ClusterPolicies::read(client).await.ok();
    let policies = policies.map(|steps| &steps.next).or(current.as_ref().map(|current| &current.policies));
    for topic in client.describe_topics(Some(&Vec::from_iter(topics.iter().map(String::as_str))), true).await? {
        let name = &topic.name;
        if let Some(policy) = policies.and_then(|policies| policies.protecting_policy(name)) {
            summary.conflicts.push(format!("cannot delete topic {name}: policy {} protects it", policy.name));
        } else if !topic.operations.contains(&Operation::Delete) {
            let why = format!("cannot delete topic {name}: you lack the Delete permission");
            batches.note(ErrorCode::TopicAuthorizationFailed, why, summary);
        }
    }
    Ok(())
}
