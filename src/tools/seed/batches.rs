//! Requests that change many topics, groups or quotas at once, or only have the cluster validate the changes.
//!
//! Invariant: each function returns the rejected items. The subject of a rejection is the name of its item.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::change::PlanSummary;
use super::target::{ApplyError, ApplyTarget};
use ottla_base::error::ErrorCode;
use ottla_base::phrases::grouped;
use ottla_client::{
    ClientError, ClientQuotaEntity, ConfigChange, ConfigResource, Destination, Refusal, TopicPlan, is_retriable, text,
};

/// A controller rejects a request that takes more than 10,000 metadata records: one for each topic, partition and
/// setting. A smaller batch also delays other requests less.
const RECORDS_PER_REQUEST: usize = 2000;
/// The partition count assumed for a topic that specifies none, chosen so that a default of up to 250 partitions fits.
const DEFAULT_PARTITIONS: usize = 50;
/// Shorter than the client's request timeout, so that the broker's error arrives first.
const TIMEOUT_MS: i32 = 25_000;
const ERRORS_SHOWN_MAX: usize = 20;

/// Sends batches to one cluster.
pub(super) struct BatchedRequests<'a> {
    pub target: &'a ApplyTarget<'a>,
    pub validate_only: bool,
}

/// A topic or a group, and the changes of its settings.
pub(super) type PendingSettings = (ConfigResource, Vec<ConfigChange>);
/// The quota limits to set for one owner. `None` removes a limit.
pub(super) type QuotaChanges = (ClientQuotaEntity, Vec<(String, Option<f64>)>);

impl BatchedRequests<'_> {
    pub(super) async fn create_topics(&self, plans: &[TopicPlan]) -> Result<Vec<Refusal>, ClientError> {
        let weight =
            |it: &TopicPlan| 1 + it.partitions.map_or(DEFAULT_PARTITIONS, |count| count as usize) + it.settings.len();
        let topic = |plan: &TopicPlan| {
            let setting = |(key, value): &(String, String)| {
                CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
            };
            CreatableTopic::default()
                .with_name(text(&plan.name).into())
                .with_num_partitions(plan.partitions.unwrap_or(-1))
                .with_replication_factor(plan.replicas.unwrap_or(-1))
                .with_configs(plan.settings.iter().map(setting).collect())
        };
        self.each("new topics", plans, weight, async |plans| {
            let request = CreateTopicsRequest::default().with_topics(plans.iter().map(topic).collect());
            let request = request.with_timeout_ms(TIMEOUT_MS).with_validate_only(self.validate_only);
            // From version 6 on, a client above its quota is rejected instead of throttled.
            let created = self.target.client.call(Destination::Any, 4..=5, &request, |response| {
                rejected(response.topics.into_iter().map(|it| (it.name.to_string(), it.error_code, it.error_message)))
            });
            created.await
        })
        .await
    }

    /// Each topic comes with its new number of partitions.
    pub(super) async fn add_partitions(&self, topics: &[(String, i32)]) -> Result<Vec<Refusal>, ClientError> {
        let topic = |(name, count): &(String, i32)| {
            CreatePartitionsTopic::default().with_name(text(name).into()).with_count(*count).with_assignments(None)
        };
        let weight = |topic: &(String, i32)| topic.1 as usize;
        self.each("new partitions", topics, weight, async |topics| {
            let request = CreatePartitionsRequest::default().with_topics(topics.iter().map(topic).collect());
            let request = request.with_timeout_ms(TIMEOUT_MS).with_validate_only(self.validate_only);
            let created = self.target.client.call(Destination::Any, 0..=2, &request, |response| {
                rejected(response.results.into_iter().map(|it| (it.name.to_string(), it.error_code, it.error_message)))
            });
            created.await
        })
        .await
    }

    pub(super) async fn alter_settings(&self, resources: &[PendingSettings]) -> Result<Vec<Refusal>, ClientError> {
        const TOPIC: i8 = 2;
        const GROUP: i8 = 32;
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let setting = |change: &ConfigChange| {
            AlterableConfig::default()
                .with_name(text(&change.name))
                .with_config_operation(if change.value.is_some() { SET } else { DELETE })
                .with_value(change.value.as_deref().map(text))
        };
        let resource = |(of, changes): &PendingSettings| {
            AlterConfigsResource::default()
                .with_resource_type(if matches!(of, ConfigResource::Group(_)) { GROUP } else { TOPIC })
                .with_resource_name(text(&of.name()))
                .with_configs(changes.iter().map(setting).collect())
        };
        let weight = |resource: &PendingSettings| 1 + resource.1.len();
        self.each("settings", resources, weight, async |resources| {
            let request = IncrementalAlterConfigsRequest::default().with_validate_only(self.validate_only);
            let request = request.with_resources(resources.iter().map(resource).collect());
            let altered = self.target.client.call(Destination::Any, 0..=1, &request, |response| {
                let results = response.responses.into_iter();
                rejected(results.map(|it| (it.resource_name.to_string(), it.error_code, it.error_message)))
            });
            altered.await
        })
        .await
    }

    /// Changes quotas. The subject of a rejection is the owner's display name.
    pub(super) async fn alter_quotas(&self, owners: &[QuotaChanges]) -> Result<Vec<Refusal>, ClientError> {
        let entry = |(owner, changes): &QuotaChanges| {
            let entity = owner.0.iter().map(|(kind, name)| {
                EntityData::default().with_entity_type(text(kind.name())).with_entity_name(name.as_deref().map(text))
            });
            let changes = changes.iter().map(|(key, limit)| {
                OpData::default().with_key(text(key)).with_value(limit.unwrap_or_default()).with_remove(limit.is_none())
            });
            EntryData::default().with_entity(entity.collect()).with_ops(changes.collect())
        };
        let weight = |owner: &QuotaChanges| owner.1.len();
        self.each("quotas", owners, weight, async |owners| {
            let request = AlterClientQuotasRequest::default().with_entries(owners.iter().map(entry).collect());
            let request = request.with_validate_only(self.validate_only);
            let altered = self.target.client.call(Destination::Any, 0..=1, &request, |response| {
                rejected(response.entries.into_iter().map(|result| {
                    let kind =
                        |name: &str| ottla_client::QuotaEntityType::ALL.into_iter().find(|kind| kind.name() == name);
                    let parts = result.entity.iter().filter_map(|part| {
                        Some((kind(&part.entity_type)?, part.entity_name.as_ref().map(ToString::to_string)))
                    });
                    (ClientQuotaEntity(parts.collect()).to_string(), result.error_code, result.error_message)
                }))
            });
            altered.await
        })
        .await
    }

    /// Records a validation failure. In a dry run, a denial is only a warning, because it may be a drift check by a
    /// read-only user.
    pub(super) fn note(&self, code: ErrorCode, message: String, summary: &mut PlanSummary) {
        use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
        const UNVALIDATED: &str = "you are not authorized to make some of these changes, so they were not validated";
        let is_denied =
            matches!(code, ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed);
        if !is_denied || !self.target.options.is_dry_run {
            summary.errors.push(message);
        } else if !summary.warnings.iter().any(|warning| warning == UNVALIDATED) {
            summary.warnings.push(UNVALIDATED.to_owned());
        }
    }

    async fn each<T>(
        &self,
        what: &str,
        items: &[T],
        weight: impl Fn(&T) -> usize,
        send: impl AsyncFn(&[T]) -> Result<Vec<Refusal>, ClientError>,
    ) -> Result<Vec<Refusal>, ClientError> {
        let verb = if self.validate_only { "validating" } else { "applying" };
        let mut rejections = Vec::new();
        let mut done = 0;
        while done < items.len() {
            (self.target.progress)(&format!(
                "{verb} {what}: {} of {}",
                grouped(done as u64),
                grouped(items.len() as u64)
            ));
            let mut end = done + 1;
            let mut total = weight(&items[done]);
            while let Some(more) = items.get(end).map(&weight).filter(|more| total + more <= RECORDS_PER_REQUEST) {
                total += more;
                end += 1;
            }
            rejections.extend(send(&items[done..end]).await?);
            done = end;
        }
        Ok(rejections)
    }
}

/// Fails with one line for each of the first errors, if there are any.
pub(super) fn fail_with(errors: impl IntoIterator<Item = String>) -> Result<(), ApplyError> {
    let mut errors = Vec::from_iter(errors);
    if errors.len() > ERRORS_SHOWN_MAX {
        let more = errors.split_off(ERRORS_SHOWN_MAX).len();
        errors.push(format!("and {} more", grouped(more as u64)));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n").into()) }
}

/// Collects the rejected items. A retriable error for one item retries the whole request.
fn rejected(results: impl Iterator<Item = (String, i16, Option<StrBytes>)>) -> Result<Vec<Refusal>, Refusal> {
    let failed = results.filter_map(|(name, code, message)| Refusal::check_with(code, name, message.as_ref()).err());
    failed.map(|refusal| if is_retriable(refusal.code) { Err(refusal) } else { Ok(refusal) }).collect()
}
