//! Cluster node administration: describes the quorum, and removes voters and brokers.
//!
//! Invariant: removing a node that is not present succeeds, so a removal can be retried after a lost response.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{DescribeQuorumRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_admin::nodes::{QuorumDiagnostics, QuorumMemberStatus};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid};

/// A member of Kafka's quorum fetches twice a second.
const MEMBER_TIMEOUT_MS: i64 = 5000;

/// The result of DescribeQuorum.
#[derive(Clone, Default, Debug)]
pub struct QuorumDescription {
    pub facts: QuorumDiagnostics,
    /// The directory ids of the voters, by node. The voters of a static quorum have none.
    pub directories: BTreeMap<i32, KafkaUuid>,
}

impl KafkaClient {
    /// Describes the quorum as its leader sees it, by way of the broker `to`. Requires Describe on the cluster.
    pub async fn describe_quorum(&self, to: Destination<'_>) -> Result<QuorumDescription, ClientError> {
        const SUBJECT: &str = "the quorum";
        let topic = TopicData::default().with_topic_name(text("__cluster_metadata").into());
        let request = vec![topic.with_partitions(vec![PartitionData::default()])];
        let request = DescribeQuorumRequest::default().with_topics(request);
        let described = self.call(to, 1..=2, &request, |response| {
            Refusal::check(response.error_code, SUBJECT)?;
            let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let quorum = quorum.ok_or_else(|| Refusal::missing(SUBJECT))?;
            Refusal::check(quorum.error_code, SUBJECT).map(|()| quorum)
        });
        let quorum = described.await?;
        let now_ms = quorum.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(0);
        let member = |replica: &ReplicaState, is_voter| {
            let fetched_ms = replica.last_fetch_timestamp;
            let end = replica.log_end_offset;
            let heard_ms = (fetched_ms >= 0).then(|| now_ms.saturating_sub(fetched_ms).max(0));
            let behind = (end >= 0).then(|| quorum.high_watermark.saturating_sub(end).max(0));
            let responses = replica.replica_id == quorum.leader_id || heard_ms.is_some_and(|ms| ms < MEMBER_TIMEOUT_MS);
            QuorumMemberStatus {
                node: replica.replica_id.0,
                is_voter,
                address: None,
                answers: responses,
                heard_ms,
                behind,
            }
        };
        let voters = quorum.current_voters.iter().map(|voter| member(voter, true));
        let members = voters.chain(quorum.observers.iter().map(|observer| member(observer, false))).collect();
        let leader = quorum.leader_id.0;
        let epoch = quorum.leader_epoch;
        let high_watermark = quorum.high_watermark;
        let identified = quorum.current_voters.iter().filter(|voter| !voter.replica_directory_id.is_nil());
        let directories = identified.map(|voter| (voter.replica_id.0, voter.replica_directory_id.into())).collect();
        Ok(QuorumDescription { facts: QuorumDiagnostics { leader, epoch, high_watermark, members }, directories })
    }

    /// Removes a voter from a dynamic quorum. Requires Alter on the cluster.
    pub async fn remove_voter(&self, id: BrokerId, directory: KafkaUuid) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
        let request = request.with_voter_id(id.0).with_voter_directory_id(directory.into());
        let removed = self.call(Destination::Any, 0..=0, &request, |response| match response.error_code {
            code if code == ErrorCode::VoterNotFound.code() => Ok(()),
            code => Refusal::check_with(code, format_args!("voter {id}"), response.error_message.as_ref()),
        });
        removed.await
    }

    /// Removes a broker from the cluster. Requires Alter on the cluster.
    pub async fn unregister_broker(&self, id: BrokerId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(id.0.into());
        let removed = self.call(Destination::Any, 0..=0, &request, |response| match response.error_code {
            code if code == ErrorCode::BrokerIdNotRegistered.code() => Ok(()),
            code => Refusal::check_with(code, format_args!("broker {id}"), response.error_message.as_ref()),
        });
        removed.await
    }
}
