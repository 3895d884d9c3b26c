//! Finds out whether a topic policy would stop a restore halfway, before the restore changes anything.
//!
//! Only a violation is reported. Any other error is left to the request that makes the change.

use std::collections::BTreeMap;

use crate::policies::ClusterPolicies;
use ottla_base::error::ErrorCode;
use ottla_client::{ClientError, ConfigChange, ConfigResource, KafkaClient, TopicPlan};

const REMEDY: &str = "Nothing was changed. Exclude the topic from the policy until the restore is complete (see \
                      `ottla policies set --help`), or restore the topic under another name with --as";

/// Checks that policies allow a new topic to have the settings that it needs during the restore.
pub(super) async fn check_restore_settings(client: &KafkaClient, plan: &TopicPlan) -> Result<(), String> {
    explain_violation(client.propose_topic(plan, true).await.map(drop))
}

/// Checks that an existing topic may be given these settings. `removed` are deleted unless `settings` has them.
pub(super) async fn check_settings(
    client: &KafkaClient,
    topic: &str,
    settings: &BTreeMap<String, String>,
    removed: &[&str],
) -> Result<(), String> {
    let mut values: BTreeMap<String, Option<String>> = removed.iter().map(|key| ((*key).to_owned(), None)).collect();
    values.extend(settings.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
    let changes: Vec<_> = values.into_iter().map(|(name, value)| ConfigChange { name, value }).collect();
    match violation(client.alter_configs(&ConfigResource::Topic(topic.to_owned()), &changes, true).await) {
        Some(why) => Err(format!("{why} Nothing was changed. To override a setting of the backup, use --set")),
        None => Ok(()),
    }
}

/// Checks that DeleteRecords may set the start offsets. No request can validate that, so the policies are read if the
/// user is authorized to.
pub(super) async fn check_unprotected(client: &KafkaClient, topic: &str) -> Result<(), String> {
    let Ok(cluster) = ClusterPolicies::read(client).await else { return Ok(()) };
    let Some(policy) = cluster.applying_to(topic).into_iter().find(|it| it.has_deletion_protection) else {
        return Ok(());
    };
    Err(format!(
        "the restore must delete records to set the start offsets of {topic}, but the topic has deletion protection \
         from policy {}. {REMEDY}",
        policy.name
    ))
}

/// Explains a policy violation in the outcome of a request with the temporary restore settings. Ignores other errors.
pub(super) fn explain_violation(outcome: Result<(), ClientError>) -> Result<(), String> {
    match violation(outcome) {
        Some(why) => {
            Err(format!("{why} The restore must temporarily disable retention and compaction for the topic. {REMEDY}"))
        }
        None => Ok(()),
    }
}

/// The controller's message for a policy violation, which ends with a period.
fn violation(outcome: Result<(), ClientError>) -> Option<String> {
    match outcome {
        Err(ClientError::Refused { refusal, .. }) if refusal.code == ErrorCode::PolicyViolation => {
            Some(refusal.message)
        }
        _ => None,
    }
}
