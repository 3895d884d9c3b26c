//! Determines a cluster's status from the diagnostics of its nodes, falling back to Kafka's own APIs.
//!
//! Invariant: this takes only seconds even while nodes hang or the quorum is lost, because each request gets one
//! attempt with a three-second timeout, and all nodes are queried concurrently.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use kafka_protocol::messages::DescribeLogDirsRequest;

use super::verdict::{ClusterFindings, ClusterStatus, NodeReply, StatusSource};
use crate::admin::{BrokerDescription, TopicDescription};
use crate::client::KafkaClient;
use crate::error::ClientError;
use crate::retry::{RetryPolicy, is_retriable};
use crate::routes::Destination;
use ottla_admin::nodes::{BrokerSummary, ClusterSummary, DiskStatus, NodeStatusRequest};
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl KafkaClient {
    /// Returns the cluster's health, with its nodes, disks and quorum. Fails only if no broker responds to Metadata.
    pub async fn cluster_status(&self, with_history: bool) -> Result<ClusterStatus, ClientError> {
        let cluster = self.describe_cluster().await?;
        let once = self.with_retries(RetryPolicy::NEVER).with_request_timeout(RESPONSE_TIMEOUT);
        let requested = NodeStatusRequest { with_history };
        let replies =
            join_all(cluster.brokers.iter().map(|broker| once.query_node_status(broker.id, &requested))).await;
        let mut found =
            ClusterFindings::of(cluster.id, cluster.brokers.iter().map(|it| it.id.0).zip(replies).collect());
        if found.source != StatusSource::Facts {
            found.survey = survey(&cluster.brokers, &self.describe_topics(None, false).await?);
        }
        if found.source == StatusSource::AdminApi {
            let responding = found.replies.iter().filter(|(_, reply)| matches!(reply, NodeReply::WithoutDiagnostics));
            let responding: Vec<_> = responding.map(|(node, _)| BrokerId(*node)).collect();
            let disks = join_all(responding.iter().map(|node| once.query_disks(*node)));
            let through = responding.first().copied().map_or(Destination::Any, Destination::Node);
            let (disks, quorum) = join(disks, once.describe_quorum(through)).await;
            found.disks = responding.iter().map(|node| node.0).zip(disks).collect();
            match quorum {
                Ok(quorum) => found.quorum = Some(quorum.facts),
                Err(error) => found.lost_quorum = is_retriable(error.code()).then(|| error.into()),
            }
        }
        // Report each broker's address on the listener that this client uses.
        for BrokerDescription { id, host, port, .. } in &cluster.brokers {
            found.survey.brokers.entry(id.0).or_default().address = Some(format!("{host}:{port}"));
        }
        Ok(found.judge(with_history))
    }

    async fn query_node_status(&self, node: BrokerId, requested: &NodeStatusRequest) -> NodeReply {
        match self.env().timeout(RESPONSE_TIMEOUT, self.ask(Destination::Node(node), requested)).await {
            Some(Ok(Some(report))) => NodeReply::Diagnostics(Box::new(report)),
            Some(Ok(None)) => NodeReply::NotAllowed,
            Some(Err(error)) if error.lacks_facts() => NodeReply::WithoutDiagnostics,
            Some(Err(error)) => NodeReply::Silent(error.into()),
            None => NodeReply::Silent(format!("no response within {} seconds", RESPONSE_TIMEOUT.as_secs())),
        }
    }

    /// Returns a broker's disks, or an empty list if it does not report them.
    async fn query_disks(&self, node: BrokerId) -> Vec<DiskStatus> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let directories = self.send(Destination::Node(node), 1..=4, &request).await.unwrap_or_default().results;
        let disks = directories.into_iter().map(|directory| {
            let logs = || directory.topics.iter().flat_map(|topic| &topic.partitions);
            DiskStatus {
                path: directory.log_dir.to_string(),
                is_offline: directory.error_code == ErrorCode::KafkaStorageError.code(),
                is_full: directory.usable_bytes == 0 && directory.total_bytes > 0,
                total_bytes: directory.total_bytes.try_into().ok(),
                free_bytes: directory.usable_bytes.try_into().ok(),
                log_bytes: logs().map(|log| log.partition_size.max(0).unsigned_abs()).fold(0, u64::saturating_add),
                replicas: logs().count(),
            }
        });
        disks.collect()
    }
}

/// Builds a survey from Metadata, which does not report fenced brokers, `min.insync.replicas`, or topics that the
/// client may not describe.
fn survey(live: &[BrokerDescription], topics: &[TopicDescription]) -> ClusterSummary {
    let surveyed = |broker: &BrokerDescription| BrokerSummary { rack: broker.rack.clone(), ..Default::default() };
    let brokers: BTreeMap<_, _> = live.iter().map(|broker| (broker.id.0, surveyed(broker))).collect();
    let mut survey = ClusterSummary { brokers, ..ClusterSummary::default() };
    let (internal, of_users): (Vec<_>, Vec<_>) = topics.iter().partition(|topic| topic.is_internal);
    for topic in of_users.into_iter().chain(internal) {
        if !topic.is_internal {
            survey.topics += 1;
            survey.partitions += topic.partitions.len();
        }
        for partition in &topic.partitions {
            for replica in &partition.replicas {
                let absent = || BrokerSummary { is_fenced: true, ..BrokerSummary::default() };
                let broker = survey.brokers.entry(replica.0).or_insert_with(absent);
                broker.hosted += 1;
                broker.led += usize::from(partition.leader == Some(*replica));
            }
            let name = (topic.name.as_str(), partition.index);
            let in_sync = partition.isr.len();
            let replicas = partition.replicas.iter();
            if partition.leader.is_none() {
                survey.offline.note(name, replicas.map(|id| id.0), || "no eligible replica is online".into());
            } else if in_sync < replicas.len() {
                let why = || format!("{in_sync} of {} replicas in sync", partition.replicas.len());
                let missing = replicas.filter(|id| !partition.isr.contains(id)).map(|id| id.0);
                survey.under_replicated.note(name, missing, why);
            }
        }
    }
    survey
}
