//! The pre-migration check: what will be migrated from a cluster, what will not, and how long the copy takes. `rules`
//! is the table of findings.
//!
//! Invariant: a failed request to the source becomes a finding, and is never treated as an empty result.

mod clients;
mod logs;
mod report;
mod retention;
mod rules;
mod settings;
mod target;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use super::inventory::{MigrationTopicFilter, SAME_CLUSTER, TopicInventory};
use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_client::migration::{MigrationScope, is_cluster_fence, may_be_fence};
use ottla_client::{ConfigDescription, ConfigResource, ConfigSource, KafkaClient, RetryPolicy};
use ottla_offline::RetentionSettings;
use ottla_security::acl::AclFilter;
use retention::ExpiringLogs;
use rules::{DENIED, EXCLUDED, FENCES, HOSTED_PERMISSIONS};
use transactions::TransactionEvidence;

pub use report::{CopyRate, MigrationCheckReport, MigrationFinding};
pub use rules::{FindingLevel, FindingRule};

/// An unavailable part of the source is reported as a finding, so the check does not wait long for it.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(15), ..RetryPolicy::DEFAULT };
/// Kafka's default of `transaction.max.timeout.ms`.
const TRANSACTION_TIMEOUT_MAX_MS: i64 = 900_000;

/// Checks the `topics` of a source cluster. `rate` is in bytes per second, and is measured if it is `None`. Fails if
/// either cluster cannot list its topics.
pub async fn run(
    source: &KafkaClient,
    target: Option<&KafkaClient>,
    topics: &MigrationTopicFilter,
    scope: &MigrationScope,
    rate: Option<u64>,
) -> Result<MigrationCheckReport, ToolError> {
    let source = &source.with_retries(RETRIES);
    let target = target.map(|target| target.with_retries(RETRIES));
    let read = async |side: &str, client: &KafkaClient| {
        TopicInventory::read(client, topics).await.map_err(|error| format!("{side} cluster: {}", String::from(error)))
    };
    let inventory = read("source", source).await?;
    inventory.check_selection(topics)?;
    let cluster_id = inventory.cluster.id.clone();
    let brokers = inventory.cluster.brokers.len();
    let mut report =
        MigrationCheckReport { cluster_id, brokers, topics: inventory.topics.len(), ..MigrationCheckReport::default() };
    let has_authorizer = count_permissions(source, scope, &mut report).await;
    check_hosted_service(&inventory, &mut report);

    let mut target_settings = Vec::new();
    if let Some(target) = &target {
        let theirs = read("target", target).await?;
        if inventory.is_same_cluster(&theirs) {
            return Err(SAME_CLUSTER.into());
        }
        target::find([source, target], [&inventory, &theirs], &mut report).await;
        if let Some(broker) = theirs.cluster.brokers.first() {
            let described = target.describe_configs(&ConfigResource::Broker(broker.id)).await;
            target_settings = report.ok_or_report("target broker settings", described).flatten().unwrap_or_default();
        }
    }
    let retentions = check_topic_configs(source, &inventory, &mut report).await;
    let of_broker = check_broker_configs(source, &inventory, &target_settings, &mut report).await;
    let has_token_secret = of_broker.iter().any(|ConfigDescription { effective, .. }| {
        ["delegation.token.secret.key", "delegation.token.master.key"].contains(&effective.name.as_str())
            && effective.source != ConfigSource::Default
    });
    clients::find_users(source, target.as_ref(), has_token_secret, &mut report).await;

    let readable = logs::probe(source, &inventory, &mut report).await;
    let expiring = ExpiringLogs::find(source, &inventory, &readable, &retentions, &mut report).await;
    clients::find_groups(source, &scope.groups, &expiring, &mut report).await;
    expiring.finish(&mut report);
    logs::estimate(source, &inventory, &readable, rate, &mut report).await;
    let timeout_max_ms = settings::value_of(&of_broker, "transaction.max.timeout.ms").and_then(|it| it.parse().ok());
    let timeout_max_ms = timeout_max_ms.unwrap_or(TRANSACTION_TIMEOUT_MAX_MS);
    let evidence = TransactionEvidence { is_list_complete: !has_authorizer, timeout_max_ms };
    transactions::find(source, &readable, evidence, &mut report).await;
    Ok(report)
}

/// Hosted services keep permissions outside Kafka's ACLs.
fn check_hosted_service(inventory: &TopicInventory, report: &mut MigrationCheckReport) {
    let is_at = |domain| inventory.cluster.brokers.iter().any(|broker| broker.host.ends_with(domain));
    if inventory.cluster.id.starts_with("lkc-") || is_at(".confluent.cloud") {
        report.find(HOSTED_PERMISSIONS, "Confluent Cloud role bindings and API keys");
    }
    if is_at(".servicebus.windows.net") {
        report.find(HOSTED_PERMISSIONS, "Azure Event Hubs shared access policies and roles");
    }
}

/// Notes that the source was reached with IAM authentication.
pub fn report_iam_auth(report: &mut MigrationCheckReport) {
    report.find(HOSTED_PERMISSIONS, "Amazon MSK IAM policies");
}

/// Counts ACLs and quotas. Returns false if the source is known to have no authorizer.
async fn count_permissions(source: &KafkaClient, scope: &MigrationScope, report: &mut MigrationCheckReport) -> bool {
    match source.describe_quotas().await {
        Err(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
            report.find(
                DENIED,
                "DescribeConfigs on the cluster, the permission needed to read quotas and group settings",
            );
        }
        quotas => report.quotas = report.ok_or_report("quotas", quotas).map(|quotas| quotas.len()),
    }
    match source.describe_acls(&AclFilter::ALL).await {
        Ok(mut acls) => {
            acls.retain(|acl| scope.acls.has(acl));
            acls.iter()
                .filter(|acl| may_be_fence(acl))
                .for_each(|acl| report.find_at(FENCES, "topics", &acl.pattern.name));
            report.acls = Some(acls.iter().filter(|acl| !is_cluster_fence(acl)).count());
        }
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => {
            report.find(HOSTED_PERMISSIONS, "the source does not support DescribeAcls");
            report.acls = Some(0);
        }
        Err(error) if error.code() == ErrorCode::SecurityDisabled => {
            report.acls = Some(0);
            return false;
        }
        Err(error) => {
            report.lacks("Describe on the cluster, the permission needed to list ACLs and all groups", error.code());
        }
    }
    true
}

/// Checks the topic settings, and returns the retention of each topic whose settings are known.
async fn check_topic_configs(
    source: &KafkaClient,
    inventory: &TopicInventory,
    report: &mut MigrationCheckReport,
) -> BTreeMap<String, RetentionSettings> {
    const REQUIRED_PERMISSION: &str = "DescribeConfigs on topics";
    inventory.hidden.iter().for_each(|topic| report.find_at(DENIED, "Describe on topics", topic));
    for topic in &inventory.excluded {
        report.find(EXCLUDED, topic);
    }
    let described = inventory.settings(source).await.unwrap_or_else(|error| {
        report.lacks(REQUIRED_PERMISSION, error.code());
        Vec::new()
    });
    let mut retentions = BTreeMap::new();
    for (topic, described) in inventory.topics.iter().zip(described) {
        match described {
            Ok(described) => {
                settings::check_topic_config(report, &topic.name, &described);
                retentions.insert(topic.name.clone(), retention::rules_of(&described));
            }
            Err(refusal) => drop(report.lacks(REQUIRED_PERMISSION, refusal.code).insert(topic.name.clone())),
        }
    }
    retentions
}

/// Checks the broker settings. Returns those of one broker, or an empty list if no broker reports them.
async fn check_broker_configs(
    source: &KafkaClient,
    inventory: &TopicInventory,
    of_target: &[ConfigDescription],
    report: &mut MigrationCheckReport,
) -> Vec<ConfigDescription> {
    let mut last = Vec::new();
    for broker in inventory.cluster.brokers.iter().map(|broker| ConfigResource::Broker(broker.id)) {
        let described = source.describe_configs(&broker).await;
        if let Some(described) = report.ok_or_report("broker settings, plugins and super users", described).flatten() {
            settings::check_broker_config(report, &broker.to_string(), &described, of_target);
            last = described;
        }
    }
    last
}
