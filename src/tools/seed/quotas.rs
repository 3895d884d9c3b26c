//! Compares the client quotas of a seed with those of a cluster.

use std::collections::BTreeMap;

use super::batches::QuotaChanges;
use super::change::{Action, PlanSummary};
use super::files::Seed;
use super::names::QUOTAS;
use super::target::{ApplyError, ApplyTarget, ManagedKind};
use ottla_client::Refusal;

pub(super) async fn compare_quotas(
    seed: &Seed,
    target: &ApplyTarget<'_>,
    summary: &mut PlanSummary,
) -> Result<Vec<QuotaChanges>, ApplyError> {
    let Some(quotas) = &seed.quotas else { return Ok(Vec::new()) };
    let live = target.client.describe_quotas().await?;
    let mut steps: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for ((owner, key), (limit, _)) in quotas {
        let (action, detail) = match live.get(owner).and_then(|limits| limits.get(key)) {
            Some(old) if old == limit => continue,
            Some(old) => (Action::Update, format!("{key}: {old} -> {limit}")),
            None => (Action::Create, format!("{key}={limit}")),
        };
        summary.add(action, "quota", &owner.to_string(), vec![detail]);
        steps.entry(owner.clone()).or_default().push((key.clone(), Some(*limit)));
    }
    let prunes = target.options.prunes(ManagedKind::Quotas);
    for (owner, limits) in &live {
        for (key, limit) in limits.iter().filter(|(key, _)| !quotas.contains_key(&(owner.clone(), (*key).clone()))) {
            if summary.add_extra(prunes, "quota", &owner.to_string(), vec![format!("{key}={limit}")]) {
                steps.entry(owner.clone()).or_default().push((key.clone(), None));
            }
        }
    }
    Ok(steps.into_iter().collect())
}

/// Names the line of the quota that the message mentions, or else of the owner's first quota.
pub(super) fn rejection(seed: &Seed, refusal: &Refusal) -> String {
    let own = seed.quotas.iter().flatten().filter(|((owner, _), _)| owner.to_string() == refusal.subject);
    let line = own.map(|((_, key), (_, line))| (!refusal.message.contains(key), line)).min();
    let line = line.map(|(_, line)| format!("line {line}: ")).unwrap_or_default();
    seed.blame(QUOTAS, &format!("{line}cannot change the quotas of {refusal}"))
}
