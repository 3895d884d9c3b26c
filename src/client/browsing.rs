//! Calls for browsing topics. They never wait for new records, and the caller chooses how much data to fetch.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::fetcher::{
    FETCH_BYTES, FETCH_VERSIONS, FetchedBatches, IsolationLevel, THROTTLED_TIME_MAX, fetch_request, fetched,
    throttle_time, throttle_timeout_error,
};
use crate::leaders::PartitionName;
use crate::routes::Destination;
use crate::text::text;
use ottla_base::ids::{Offset, PartitionIndex};

/// The maximum size of one leader's response.
const RESPONSE_BYTES: i32 = 4 * FETCH_BYTES;
/// The resource type of a group in DescribeConfigs.
const GROUP: i8 = 32;
const GROUPS_PER_REQUEST: usize = 1000;

impl KafkaClient {
    /// Fetches committed data from the given partitions, each from an offset and up to a byte limit, with one request
    /// per leader. Returns `None` for an offset that is out of range. Only the first partition of each leader is
    /// guaranteed to get a batch.
    pub async fn fetch_stored(
        &self,
        topic: &str,
        wanted: &BTreeMap<PartitionIndex, (Offset, i32)>,
    ) -> BTreeMap<PartitionIndex, Result<Option<FetchedBatches>, ClientError>> {
        let wanted = wanted.iter().map(|(partition, from)| (PartitionName::new(topic, *partition), *from)).collect();
        let fetched = self.fetch_many(&wanted, IsolationLevel::Committed, RESPONSE_BYTES).await;
        fetched.into_iter().map(|(name, result)| (name.partition, result)).collect()
    }

    /// Like [`KafkaClient::fetch_stored`], for partitions of any topics, and up to `response_bytes` from each leader.
    /// The bytes are returned as the leader has them, even in message formats v0 and v1.
    pub async fn fetch_many(
        &self,
        wanted: &BTreeMap<PartitionName, (Offset, i32)>,
        visible: IsolationLevel,
        response_bytes: i32,
    ) -> BTreeMap<PartitionName, Result<Option<FetchedBatches>, ClientError>> {
        let request = |names: &[PartitionName]| fetch_request(names, |name| wanted[name], visible, response_bytes);
        let read = |response| match throttle_time(&response) {
            Some(time) => wanted.keys().map(|name| (name.clone(), Ok(Err(time)))).collect(),
            None => fetched(response).into_iter().map(|(name, found)| (name, found.map(Ok))).collect(),
        };
        let mut results = BTreeMap::new();
        let mut due = Vec::from_iter(wanted.keys().cloned());
        let began = self.env().now();
        loop {
            let mut pause = Duration::ZERO;
            for (name, outcome) in self.query_leaders(std::mem::take(&mut due), FETCH_VERSIONS, &request, read).await {
                match outcome.result {
                    Ok(Err(_)) if self.env().now() > began + THROTTLED_TIME_MAX => {
                        drop(results.insert(name, Err(throttle_timeout_error())))
                    }
                    Ok(Err(throttle_time)) => {
                        pause = pause.max(throttle_time);
                        due.push(name);
                    }
                    result => drop(results.insert(name, result.map(|found| found.unwrap_or_default()))),
                }
            }
            if due.is_empty() {
                return results;
            }
            self.env().sleep(pause).await;
        }
    }

    /// Returns the dead-letter topics of share groups, each with the groups that use it. A group is omitted if this
    /// client may not describe its settings.
    pub async fn dead_letter_topics(&self) -> Result<BTreeMap<String, Vec<String>>, ClientError> {
        let mut groups = self.list_groups().await?;
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        groups.retain(|group| group.protocol_type == "share");
        for groups in groups.chunks(GROUPS_PER_REQUEST) {
            let resources = groups.iter().map(|group| {
                let requested = DescribeConfigsResource::default().with_resource_type(GROUP);
                let keys = vec![text("errors.deadletterqueue.topic.name")];
                requested.with_resource_name(text(&group.id)).with_configuration_keys(Some(keys))
            });
            let request = DescribeConfigsRequest::default().with_resources(resources.collect());
            let response = self.call(Destination::Any, 1..=4, &request, Ok::<_, Refusal>).await?;
            for found in response.results {
                let named = found.configs.first().and_then(|setting| setting.value.as_deref());
                if let Some(topic) = named.filter(|topic| !topic.is_empty()) {
                    topics.entry(topic.to_owned()).or_default().push(found.resource_name.to_string());
                }
            }
        }
        Ok(topics)
    }
}
