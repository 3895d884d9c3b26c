//! A client for the registry's topic, and the requests that no other client sends.
//!
//! Invariant: a request is sent only once, and is aborted when the topic's leader changes. After that, or after a
//! request that got no response, the next request uses new connections and new metadata, because the old leader may
//! hang or may still respond.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, DescribeGroupsRequest, ListOffsetsRequest};
use parking_lot::Mutex;
use tokio::sync::watch;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, TopicId};
use ottla_base::sabotage;
use ottla_client::{
    ClientError, CoordinatorType, Destination, IsolationLevel, KafkaClient, Refusal, RetryPolicy, text,
};
use ottla_image::{ClusterImage, PartitionRegistration};

/// After this time a request has failed.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Replica IDs for ListOffsets: a consumer, and a debugging client, to which followers respond too.
const CONSUMER: BrokerId = BrokerId(-1);
const DEBUGGING_CONSUMER: BrokerId = BrokerId(-2);

pub(crate) type TopicClientFactory = Arc<dyn Fn(&str) -> Option<KafkaClient> + Send + Sync>;
/// The topic's ID and leader epoch; `None` if the topic does not exist.
type Leadership = Option<(TopicId, LeaderEpoch)>;

pub(crate) struct TopicClient {
    pub make: TopicClientFactory,
    pub id: &'static str,
    pub topic: String,
    pub images: watch::Receiver<Arc<ClusterImage>>,
    pub current: Mutex<Option<(Leadership, KafkaClient)>>,
}

impl TopicClient {
    pub(crate) async fn call<T, F>(&self, send: impl FnOnce(KafkaClient) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let unavailable = |why: &str| ClientError::Unavailable { code: ErrorCode::NetworkException, why: why.into() };
        let mut images = self.images.clone();
        let leadership = self.leadership(&self.images.borrow());
        let kept = self.current.lock().clone().filter(|(of, _)| *of == leadership).map(|(_, client)| client);
        let new = || Some((self.make)(self.id)?.with_retries(RetryPolicy::NEVER).with_request_timeout(REQUEST_TIMEOUT));
        let client = kept.or_else(new).ok_or_else(|| unavailable("the broker has stopped"))?;
        *self.current.lock() = Some((leadership, client.clone()));
        let replaced = async { images.wait_for(|image| self.leadership(image) != leadership).await.is_ok() };
        let outcome = tokio::select! {
            biased;
            outcome = send(client) => outcome,
            true = replaced => Err(unavailable("the topic's leader changed")),
        };
        outcome.inspect_err(|why| drop(self.current.lock().take_if(|_| why.code() == ErrorCode::NetworkException)))
    }

    /// The end offset of everything that was acknowledged before this call.
    ///
    /// A leader that does not yet know that it was deposed would report an earlier offset. Its successor is one of the
    /// eligible replicas and rejects the old epoch, so each of those replicas is queried too.
    pub(crate) async fn acknowledged_end(&self, partition: &PartitionRegistration) -> Result<Offset, ClientError> {
        // A successor from the ELR can commit only with more replicas than the ISR has. Query the ELR only if that is
        // possible without any ISR member.
        let outside = if partition.replicas.len() > 2 * partition.isr.len() { &partition.elr[..] } else { &[] };
        let eligible = partition.isr.iter().chain(outside).filter(|id| Some(**id) != partition.leader);
        let witnesses = eligible.filter(|_| !sabotage::on(sabotage::DeposedLeaderBelieved));
        let witnesses = witnesses.map(|id| (Destination::Node(*id), DEBUGGING_CONSUMER));
        let requested =
            [(Destination::Leader(&self.topic, 0), CONSUMER)].into_iter().chain(witnesses).collect::<Vec<_>>();
        let ends = self.call(|client| async move {
            try_join_all(requested.into_iter().map(|(to, by)| self.end(&client, to, by, partition.leader_epoch))).await
        });
        Ok(ends.await?[0])
    }

    /// Succeeds if the controller has no such topic.
    pub(crate) async fn check_absent(&self) -> Result<(), ClientError> {
        let requested = CreatableTopic::default().with_name(text(&self.topic).into()).with_num_partitions(1);
        let request = CreateTopicsRequest::default().with_topics(vec![requested.with_replication_factor(1)]);
        let request = &request.with_validate_only(true).with_timeout_ms(2000);
        let read = |response: kafka_protocol::messages::CreateTopicsResponse| {
            let found = response.topics.first().ok_or_else(|| Refusal::missing(&self.topic))?;
            Refusal::check_with(found.error_code, &self.topic, found.error_message.as_ref())
        };
        self.call(|client| async move { client.call(Destination::Any, 4..=5, request, read).await }).await
    }

    /// True if a classic group has members.
    pub(crate) async fn has_members(&self, group: &str) -> Result<bool, ClientError> {
        let request = &DescribeGroupsRequest::default().with_groups(vec![text(group).into()]);
        let read = |response: kafka_protocol::messages::DescribeGroupsResponse| {
            let found = response.groups.first().ok_or_else(|| Refusal::missing(group))?;
            Refusal::check(found.error_code, format_args!("group {group}")).map(|()| !found.members.is_empty())
        };
        let to = Destination::Coordinator(CoordinatorType::Group, group);
        // From version 6 on, a group that does not exist is an error.
        self.call(|client| async move { client.call(to, 0..=5, request, read).await }).await
    }

    async fn end(
        &self,
        client: &KafkaClient,
        to: Destination<'_>,
        by: BrokerId,
        epoch: LeaderEpoch,
    ) -> Result<Offset, ClientError> {
        let latest = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(epoch);
        let requested = ListOffsetsTopic::default().with_name(text(&self.topic).into()).with_partitions(vec![latest]);
        let request = ListOffsetsRequest::default().with_replica_id(by).with_topics(vec![requested]);
        let request = request.with_isolation_level(IsolationLevel::Committed as i8);
        let listed = client.call(to, 5..=9, &request, |response| {
            let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
            let found = found.ok_or_else(|| Refusal::missing(&self.topic))?;
            Refusal::check(found.error_code, &self.topic).map(|()| found.offset)
        });
        listed.await
    }

    fn leadership(&self, image: &ClusterImage) -> Leadership {
        let topic = image.topics.by_name(&self.topic)?;
        Some((topic.id, topic.partition(0)?.leader_epoch))
    }
}
