//! Compares the ACLs of a seed with those of a cluster, and creates and deletes ACLs.
//!
//! Invariant: the permissions on the cluster are created first and deleted last, so that no step in between locks the
//! client out.

use std::collections::BTreeSet;

use super::batches::BatchedRequests;
use super::change::{Action, PlanSummary};
use super::files::Seed;
use super::lockout::{AuthorizerSummary, disabled_broker, governs_acls, locked_out};
use super::names::ACLS;
use super::settings::effective_value;
use super::target::{ApplyError, ApplyMode, ApplyTarget, ManagedKind};
use crate::access::{ALL_ACLS, AccessError, add_acls, describe_resource, operation_word, remove_acls};
use ottla_base::error::ErrorCode;
use ottla_base::phrases::grouped;
use ottla_client::{ConfigResource, ConfigSource, KafkaClient};
use ottla_security::acl::{Acl, Operation, WILDCARD};

/// A controller rejects a request with more than 10,000 ACLs.
const ACLS_PER_REQUEST: usize = 2000;

#[derive(Default)]
pub(super) struct AclSteps {
    create: Vec<Acl>,
    delete: Vec<Acl>,
}

impl AclSteps {
    pub(super) async fn plan(
        seed: &Seed,
        batches: &BatchedRequests<'_>,
        summary: &mut PlanSummary,
    ) -> Result<AclSteps, ApplyError> {
        let ApplyTarget { client, options, .. } = batches.target;
        let Some(acls) = &seed.acls else { return Ok(AclSteps::default()) };
        let before = match client.describe_acls(&ALL_ACLS).await.map_err(AccessError::from) {
            Ok(listed) => BTreeSet::from_iter(listed),
            Err(AccessError::NoAuthorizer) if acls.is_empty() => return Ok(AclSteps::default()),
            Err(AccessError::NoAuthorizer) if options.is_dev() => {
                summary.warnings.push(seed.blame(ACLS, "ignored, because this cluster has no authorizer"));
                return Ok(AclSteps::default());
            }
            Err(error) => return Err(seed.blame(ACLS, &String::from(error)).into()),
        };
        let mut steps = AclSteps { create: acls.difference(&before).cloned().collect(), delete: Vec::new() };
        for acl in &steps.create {
            summary.add(Action::Create, "acl", &acl.rule.principal, details(acl));
        }
        for acl in before.difference(acls) {
            if summary.add_extra(options.prunes(ManagedKind::Acls), "acl", &acl.rule.principal, details(acl)) {
                steps.delete.push(acl.clone());
            }
        }
        steps.create.sort_by_key(|acl| !governs_acls(acl));
        steps.delete.sort_by_key(governs_acls);
        let is_command = options.mode == ApplyMode::Command;
        if steps.create.is_empty() && steps.delete.is_empty() {
            return Ok(steps);
        }
        if is_command && !client.may_on_cluster(Operation::Alter).await? {
            let why = seed.blame(ACLS, "cannot change the ACLs: you lack the Alter permission on the cluster");
            batches.note(ErrorCode::ClusterAuthorizationFailed, why, summary);
        } else if !options.allows_lockout && steps.create.iter().chain(&steps.delete).any(governs_acls) {
            let after = if steps.delete.is_empty() { before.union(acls).cloned().collect() } else { acls.clone() };
            let authorizer = read_authorizer(client).await;
            let risk = locked_out(options.principal.as_deref(), &authorizer, &before, &after)
                .map(|principal| format!("this could lock you out: {principal} would lose Alter or Describe"))
                .or_else(|| {
                    let principal = disabled_broker(&authorizer, &steps.delete, &after)?;
                    Some(format!("this could lock brokers out: {principal} would lose ClusterAction"))
                });
            let remedy = "Keep that permission in the file, or add --allow-lockout";
            match risk {
                Some(risk) if is_command => {
                    summary.conflicts.push(seed.blame(ACLS, &format!("{risk} on the cluster. {remedy}")))
                }
                Some(risk) => summary.warnings.push(seed.blame(ACLS, &format!("{risk} on the cluster"))),
                None => {}
            }
        }
        Ok(steps)
    }

    pub(super) async fn execute(&self, seed: &Seed, target: &ApplyTarget<'_>) -> Result<(), ApplyError> {
        let failed = |error: AccessError| seed.blame(ACLS, &String::from(error));
        for (index, acls) in self.create.chunks(ACLS_PER_REQUEST).enumerate() {
            (target.progress)(&format!("creating ACLs: {} done", grouped((index * ACLS_PER_REQUEST) as u64)));
            add_acls(&target.client, acls).await.map_err(failed)?;
        }
        for acls in self.delete.rchunks(ACLS_PER_REQUEST).rev() {
            (target.progress)("deleting ACLs");
            remove_acls(&target.client, acls).await.map_err(failed)?;
        }
        Ok(())
    }
}

/// Describes an ACL, such as `allow read on topic orders`.
fn details(Acl { pattern, rule }: &Acl) -> Vec<String> {
    let permission = rule.permission.name().to_ascii_lowercase();
    let host = if rule.host == WILDCARD { String::new() } else { format!(" from {}", rule.host) };
    vec![format!("{permission} {} on {}{host}", operation_word(rule.operation), describe_resource(pattern))]
}

async fn read_authorizer(client: &KafkaClient) -> AuthorizerSummary {
    let read = async {
        let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
        client.describe_configs(&ConfigResource::Broker(broker)).await.ok()?
    };
    let Some(settings) = read.await else {
        return AuthorizerSummary { may_allow_everyone: true, super_users: Vec::new() };
    };
    // Kafka lists this setting only if it is set, and hides its value.
    let may_allow_everyone = settings.iter().map(|it| &it.effective).any(|it| {
        it.name == "allow.everyone.if.no.acl.found"
            && it.source != ConfigSource::Default
            && it.value.as_ref().is_none_or(|value| !value.eq_ignore_ascii_case("false"))
    });
    let super_users = effective_value(&settings, "super.users").unwrap_or_default().split(';');
    AuthorizerSummary { may_allow_everyone, super_users: super_users.map(|user| user.trim().to_owned()).collect() }
}
