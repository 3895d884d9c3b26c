//! Requests to the share coordinators, from partition leaders and from group coordinators (Kafka's
//! `DefaultStatePersister`).
//!
//! Invariants: a request to this broker itself uses no connection. All requests to one broker for the same group are
//! sent in one message. A request that fails with a retriable error is retried for 15 seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::handles::BrokerHandles;
use crate::image_routes::coordinator_of;
use crate::internal_topics::TopicCreator;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics::SHARE_GROUP_STATE;
use ottla_base::ids::{BrokerId, PartitionIndex, TopicIdPartition};
use ottla_client::{ClientError, CoordinatorType, Destination, KafkaClient, RetryPolicy};
use ottla_config::Config;
use ottla_coordinator::share::{SharePartitionKey, ShareStateShard};
use ottla_coordinator::{ShareCoordinator, TypedRequest};
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;

/// Kafka makes five attempts in about the same time.
const RETRIES: RetryPolicy = RetryPolicy {
    is_retriable,
    backoff_min: Duration::from_millis(20),
    backoff_max: Duration::from_secs(2),
    timeout: Duration::from_secs(15),
    ..RetryPolicy::DEFAULT
};

/// One value for each partition, grouped by topic.
pub type ByTopic<T> = Vec<(Uuid, Vec<(PartitionIndex, T)>)>;

/// A request about one share partition, and its wire encoding between brokers.
pub trait ShareStateCall: TypedRequest<ShareStateShard> + Clone + Sync {
    type Message: Request + Send + Sync;
    const VERSION: i16;

    fn key(&self) -> &SharePartitionKey;

    /// The message for several share partitions of one group.
    fn message(group: &str, asked: ByTopic<&Self>) -> Self::Message;

    fn results(answer: <Self::Message as Request>::Response) -> ByTopic<Result<Self::Answer, ErrorCode>>;
}

/// Responses, each with the index of its request.
type IndexedResponses<Q> = Vec<(usize, Result<<Q as TypedRequest<ShareStateShard>>::Answer, ErrorCode>)>;

/// Reads and writes the state of share partitions at their share coordinators, on this broker or on another.
pub struct SharePersister {
    pub(super) env: Env,
    node: BrokerId,
    pub(super) config: Arc<ArcSwap<Config>>,
    pub(super) metadata: Metadata,
    pub(super) partitions: Partitions,
    topics: Arc<TopicCreator>,
    /// The share partitions that this broker coordinates.
    pub coordinator: ShareCoordinator,
    /// The client for share coordinators on other brokers.
    client: KafkaClient,
}

impl SharePersister {
    /// Creates a persister, which opens connections on demand.
    pub fn new(handles: &BrokerHandles, topics: &Arc<TopicCreator>, coordinator: ShareCoordinator) -> SharePersister {
        SharePersister {
            env: handles.env.clone(),
            node: handles.node,
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            partitions: handles.partitions.clone(),
            topics: Arc::clone(topics),
            coordinator,
            client: handles.client("ottla-share"),
        }
    }

    /// Sends requests about share partitions, of any groups, to their share coordinators. Returns one response for each
    /// request, in order. A retriable error is returned only after the retries have timed out.
    pub async fn ask<Q: ShareStateCall>(&self, requested: Vec<Q>) -> Vec<Result<Q::Answer, ErrorCode>> {
        let mut responses: Vec<_> = requested.iter().map(|_| Err(ErrorCode::CoordinatorNotAvailable)).collect();
        let mut left: Vec<usize> = (0..requested.len()).collect();
        let mut backoff = RETRIES.begin(&self.env);
        while !left.is_empty() {
            for (place, response) in Box::pin(self.query_each_coordinator(&requested, &left)).await {
                responses[place] = response;
            }
            left.retain(|place| responses[*place].as_ref().err().is_some_and(|code| is_retriable(*code)));
            if left.is_empty() || !backoff.wait().await {
                break;
            }
        }
        responses
    }

    /// Sends each of the requests at the indexes `places` to its coordinator, once.
    async fn query_each_coordinator<Q: ShareStateCall>(
        &self,
        requested: &[Q],
        places: &[usize],
    ) -> IndexedResponses<Q> {
        if self.topics.ensure_internal_topic(SHARE_GROUP_STATE).await.is_err() {
            return Vec::new();
        }
        let image = self.metadata.image();
        let mut by_broker: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
        for place in places {
            if let Some(broker) = coordinator_of(&image, CoordinatorType::Share, &requested[*place].key().to_string()) {
                by_broker.entry(broker).or_default().push(*place);
            }
        }
        let here = by_broker.remove(&self.node).unwrap_or_default();
        let here = here.into_iter().map(|place| {
            let request = requested[place].clone();
            let response = self.coordinator.send(&request.key().to_string(), request);
            async move { (place, response.await) }
        });
        let mut elsewhere = Vec::new();
        for (broker, places) in by_broker {
            let mut by_group: BTreeMap<&Arc<str>, Vec<usize>> = BTreeMap::new();
            places.into_iter().for_each(|place| by_group.entry(&requested[place].key().group).or_default().push(place));
            elsewhere.extend(by_group.into_values().map(|places| self.query_broker(broker, requested, places)));
        }
        let (mut responses, others) = tokio::join!(join_all(here), join_all(elsewhere));
        responses.extend(others.into_iter().flatten());
        responses
    }

    /// Sends requests of one group to another broker.
    async fn query_broker<Q: ShareStateCall>(
        &self,
        broker: BrokerId,
        requested: &[Q],
        places: Vec<usize>,
    ) -> IndexedResponses<Q> {
        let mut by_id = BTreeMap::new();
        let mut topics = ByTopic::new();
        for place in places {
            let request = &requested[place];
            let id = request.key().id();
            by_id.insert(id, place);
            match topics.last_mut().filter(|(topic, _)| *topic == Uuid::from(id.topic)) {
                Some((_, partitions)) => partitions.push((id.partition, request)),
                None => topics.push((id.topic.into(), vec![(id.partition, request)])),
            }
        }
        let group = by_id.values().next().map_or("", |place| &*requested[*place].key().group);
        let message = Q::message(group, topics);
        let response = match self.client.send(Destination::Node(broker), Q::VERSION, &message).await {
            Ok(response) => response,
            Err(ClientError::Unavailable { .. }) => return Vec::new(),
            Err(why) => {
                tracing::debug!(%why, "cannot reach a share coordinator");
                return by_id.into_values().map(|place| (place, Err(ErrorCode::NetworkException))).collect();
            }
        };
        let results = Q::results(response).into_iter().flat_map(|(topic, partitions)| {
            partitions
                .into_iter()
                .map(move |(partition, result)| (TopicIdPartition { topic: topic.into(), partition }, result))
        });
        results.filter_map(|(id, result)| Some((by_id.remove(&id)?, result))).collect()
    }

    /// Passes another broker's requests to the shards of this broker. The responses are in the same order.
    pub fn coordinate<Q: ShareStateCall>(
        &self,
        requested: ByTopic<Result<Q, ErrorCode>>,
    ) -> BoxFuture<'static, ByTopic<Result<Q::Answer, ErrorCode>>> {
        let topics: Vec<_> = requested
            .into_iter()
            .map(|(topic, partitions)| {
                let partitions = partitions.into_iter().map(|(partition, request)| {
                    let sent = request.map(|request| self.coordinator.send(&request.key().to_string(), request));
                    async move {
                        match sent {
                            Ok(response) => (partition, response.await),
                            Err(code) => (partition, Err(code)),
                        }
                    }
                });
                let partitions = join_all(partitions.collect::<Vec<_>>());
                async move { (topic, partitions.await) }
            })
            .collect();
        Box::pin(join_all(topics))
    }
}

/// True if the same request may succeed elsewhere, or a little later.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
    )
}
