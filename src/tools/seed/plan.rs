//! Finds, validates and applies, in order, the changes that make a cluster match a seed.
//!
//! Invariants: planning changes nothing. A plan with a conflict is not executed. ACLs are changed last, because they
//! may revoke permissions that the other steps need.

use std::time::Duration;

use super::acls::AclSteps;
use super::batches::{BatchedRequests, PendingSettings, QuotaChanges, fail_with};
use super::change::PlanSummary;
use super::data_loss::check_effects;
use super::files::Seed;
use super::groups::{self, compare_groups};
use super::names::POLICIES;
use super::policies::{PolicySteps, compare_policies};
use super::quotas::{self, compare_quotas};
use super::records::RecordSteps;
use super::schemas::SchemaSteps;
use super::target::{ApplyError, ApplyTarget};
use super::topic_checks::validate_requests;
use super::topics::TopicSteps;
use crate::policies::check_support;
use ottla_client::RetryPolicy;

/// How long the changes may take to reach the broker that describes them.
const PROPAGATION: RetryPolicy =
    RetryPolicy { backoff_min: Duration::from_millis(5), timeout: Duration::from_secs(60), ..RetryPolicy::DEFAULT };

/// The changes to apply to one cluster.
pub struct ApplyPlan<'a> {
    pub summary: PlanSummary,
    seed: &'a Seed,
    target: &'a ApplyTarget<'a>,
    schemas: SchemaSteps,
    metadata: MetadataSteps,
    records: RecordSteps,
    acls: AclSteps,
}

/// The steps whose effect becomes visible on a broker shortly after the controller has responded.
struct MetadataSteps {
    policies: Option<PolicySteps>,
    topics: TopicSteps,
    groups: Vec<PendingSettings>,
    quotas: Vec<QuotaChanges>,
}

impl<'a> ApplyPlan<'a> {
    /// Fails if a file is invalid, or if the cluster would reject a change.
    pub async fn new(seed: &'a Seed, target: &'a ApplyTarget<'a>) -> Result<ApplyPlan<'a>, ApplyError> {
        let batches = BatchedRequests { target, validate_only: true };
        let mut summary = PlanSummary::default();
        let schemas = Box::pin(SchemaSteps::plan(seed, target, &mut summary)).await?;
        let mut metadata = Box::pin(MetadataSteps::compare(seed, target, &mut summary)).await?;
        let records = RecordSteps::plan(seed, &mut metadata.topics, &schemas.register, target, &mut summary);
        let records = Box::pin(records).await?;
        let acls = Box::pin(AclSteps::plan(seed, &batches, &mut summary)).await?;
        Box::pin(metadata.validate(seed, &batches, &mut summary)).await?;
        fail_with(std::mem::take(&mut summary.errors))?;
        Ok(ApplyPlan { summary, seed, target, schemas, metadata, records, acls })
    }

    /// Applies the changes, and returns once they are visible on a broker. After an error, some of them may have been
    /// applied.
    pub async fn execute(&self) -> Result<(), ApplyError> {
        let ApplyPlan { seed, target, metadata, .. } = self;
        fail_with(self.summary.conflicts.iter().cloned())?;
        if self.summary.changes.is_empty() {
            return Ok(());
        }
        let batches = BatchedRequests { target, validate_only: false };
        Box::pin(self.schemas.execute(seed, target)).await?;
        if let Some(PolicySteps { current, next }) = &metadata.policies {
            Box::pin(current.replace(&target.client, next)).await.map_err(|why| seed.blame(POLICIES, &why.0))?;
        }
        let foreign = Box::pin(metadata.topics.execute(seed, &batches)).await?;
        Box::pin(self.records.execute(seed, &foreign, target)).await?;
        let rejected = Box::pin(batches.alter_settings(&metadata.groups)).await?;
        fail_with(rejected.iter().map(|refusal| groups::rejection(seed, "change group", refusal)))?;
        let rejected = Box::pin(batches.alter_quotas(&metadata.quotas)).await?;
        fail_with(rejected.iter().map(|refusal| quotas::rejection(seed, refusal)))?;
        Box::pin(metadata.topics.execute_deletions(&target.client)).await?;
        Box::pin(self.verify()).await?;
        Box::pin(self.acls.execute(seed, target)).await
    }

    async fn verify(&self) -> Result<(), ApplyError> {
        let mut backoff = PROPAGATION.begin(self.target.client.env());
        loop {
            let mut summary = PlanSummary::default();
            let compared = MetadataSteps::compare(self.seed, self.target, &mut summary).await;
            let change = summary.changes.first().map(ToString::to_string);
            let Some(why) = compared.err().map(String::from).or(change).or(summary.conflicts.pop()) else {
                return Ok(());
            };
            if !backoff.wait().await {
                return Err(format!("the cluster accepted the changes, but still differs from the files: {why}").into());
            }
        }
    }
}

impl MetadataSteps {
    async fn compare(
        seed: &Seed,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<MetadataSteps, ApplyError> {
        Ok(MetadataSteps {
            policies: Box::pin(compare_policies(seed, target, summary)).await?,
            topics: Box::pin(TopicSteps::compare(seed, target, summary)).await?,
            groups: Box::pin(compare_groups(seed, target, summary)).await?,
            quotas: Box::pin(compare_quotas(seed, target, summary)).await?,
        })
    }

    async fn validate(
        &self,
        seed: &Seed,
        batches: &BatchedRequests<'_>,
        summary: &mut PlanSummary,
    ) -> Result<(), ApplyError> {
        if self.policies.is_some()
            && let Err(error) = check_support(&batches.target.client).await
        {
            batches.note(error.code(), seed.blame(POLICIES, &String::from(error)), summary);
        }
        Box::pin(validate_requests(seed, &self.topics, self.policies.as_ref(), batches, summary)).await?;
        Box::pin(check_effects(&self.topics, &self.groups, batches.target, summary)).await?;
        for refusal in Box::pin(batches.alter_settings(&self.groups)).await? {
            batches.note(refusal.code, groups::rejection(seed, "change group", &refusal), summary);
        }
        for refusal in Box::pin(batches.alter_quotas(&self.quotas)).await? {
            batches.note(refusal.code, quotas::rejection(seed, &refusal), summary);
        }
        Ok(())
    }
}
