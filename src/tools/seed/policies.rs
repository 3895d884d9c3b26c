//! Compares the topic policies of a seed with those of a cluster.

use serde_json::json;

use super::change::{Action, PlanSummary};
use super::files::Seed;
use super::names::POLICIES;
use super::target::{ApplyError, ApplyTarget, ManagedKind};
use crate::policies::ClusterPolicies;
use ottla_config::topic_policies::{TopicPolicies, TopicPolicy};

/// The policies are one setting, so they are replaced together.
pub(super) struct PolicySteps {
    pub current: ClusterPolicies,
    pub next: TopicPolicies,
}

/// `None` if the policies stay as they are.
pub(super) async fn compare_policies(
    seed: &Seed,
    target: &ApplyTarget<'_>,
    summary: &mut PlanSummary,
) -> Result<Option<PolicySteps>, ApplyError> {
    let Some(policies) = &seed.policies else { return Ok(None) };
    let current = ClusterPolicies::read(&target.client).await?;
    let unchanged = summary.changes.len();
    let mut next = Vec::from_iter(policies.all().iter().map(|policy| &policy.definition));
    for policy in policies.all() {
        match current.named(&policy.name) {
            Ok(old) if meaning(old) == meaning(policy) => {}
            Ok(_) => summary.add(Action::Update, "policy", &policy.name, meaning(policy)),
            Err(_) => summary.add(Action::Create, "policy", &policy.name, meaning(policy)),
        }
    }
    for old in current.policies.all().iter().filter(|old| !policies.all().iter().any(|it| it.name == old.name)) {
        if !summary.add_extra(target.options.prunes(ManagedKind::Policies), "policy", &old.name, meaning(old)) {
            next.push(&old.definition);
        }
    }
    if summary.changes.len() == unchanged {
        return Ok(None);
    }
    let next = TopicPolicies::parse(&json!(next).to_string()).map_err(|why| seed.blame(POLICIES, &why.0))?;
    Ok(Some(PolicySteps { current, next }))
}

/// The patterns and the rules, which are equal for policies that are only spelled differently.
fn meaning(policy: &TopicPolicy) -> Vec<String> {
    let topics = policy.topic_patterns().into_iter().map(|pattern| format!("topics {pattern}"));
    let exclude = policy.exclude_patterns().into_iter().map(|pattern| format!("except {pattern}"));
    topics.chain(exclude).chain(policy.requirements()).collect()
}
