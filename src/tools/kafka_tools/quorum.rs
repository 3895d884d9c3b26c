//! `kafka-metadata-quorum describe`: the status of the controller quorum, and how far each member has replicated.

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::{self as response, Listener, Node, ReplicaState};

use crate::error::ToolError;
use ottla_base::ids::KafkaUuid;
use ottla_client::{Address, Destination, KafkaClient, Refusal, text};

const SUBJECT: &str = "the quorum";
const HEADINGS: [&str; 7] =
    ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];

/// The quorum as its leader reports it.
pub struct QuorumReport {
    quorum: response::PartitionData,
    leader: ReplicaState,
    nodes: Vec<Node>,
}

impl QuorumReport {
    /// Retries until the quorum has a leader. Requires Describe on the cluster.
    pub async fn fetch(client: &KafkaClient) -> Result<QuorumReport, ToolError> {
        let topic = TopicData::default().with_topic_name(text("__cluster_metadata").into());
        let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
        let request = DescribeQuorumRequest::default().with_topics(topics);
        let report = client.call(Destination::Any, 1..=2, &request, |response| {
            Refusal::check(response.error_code, SUBJECT)?;
            let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let quorum = quorum.ok_or_else(|| Refusal::missing(SUBJECT))?;
            Refusal::check(quorum.error_code, SUBJECT)?;
            let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id).cloned();
            let leader = leader.ok_or_else(|| Refusal::missing("the leader of the quorum"))?;
            Ok(QuorumReport { quorum, leader, nodes: response.nodes })
        });
        Ok(report.await?)
    }

    /// The lines of `--status`.
    pub fn status(&self, cluster_id: &str) -> Vec<String> {
        let quorum = &self.quorum;
        let leader = &self.leader;
        let slowest = quorum.current_voters.iter().min_by_key(|voter| voter.log_end_offset).unwrap_or(leader);
        let lag_ms = match (leader.last_caught_up_timestamp, slowest.last_caught_up_timestamp) {
            _ if slowest.replica_id == leader.replica_id => 0,
            (leader_ms @ 0.., slowest_ms @ 0..) => leader_ms - slowest_ms,
            _ => -1,
        };
        vec![
            format!("ClusterId:              {cluster_id}"),
            format!("LeaderId:               {}", leader.replica_id.0),
            format!("LeaderEpoch:            {}", quorum.leader_epoch),
            format!("HighWatermark:          {}", quorum.high_watermark),
            format!("MaxFollowerLag:         {}", self.lag(slowest)),
            format!("MaxFollowerLagTimeMs:   {lag_ms}"),
            format!("CurrentVoters:          {}", self.members_json(&quorum.current_voters)),
            format!("CurrentObservers:       {}", self.members_json(&quorum.observers)),
        ]
    }

    /// The table of `--replication`. With `now_ms`, timestamps are printed as ages.
    pub fn replication(&self, now_ms: Option<i64>) -> Vec<String> {
        let time = |at_ms: i64| match now_ms {
            Some(now_ms) if at_ms >= 0 => format!("{} ms ago", now_ms - at_ms),
            _ => at_ms.to_string(),
        };
        let row = |member: &ReplicaState, role: &str| {
            [
                member.replica_id.0.to_string(),
                KafkaUuid::from(member.replica_directory_id).to_string(),
                member.log_end_offset.to_string(),
                self.lag(member).to_string(),
                time(member.last_fetch_timestamp),
                time(member.last_caught_up_timestamp),
                role.to_owned(),
            ]
        };
        let mut rows = vec![HEADINGS.map(str::to_owned), row(&self.leader, "Leader")];
        let followers = self.quorum.current_voters.iter().filter(|voter| voter.replica_id != self.leader.replica_id);
        rows.extend(followers.map(|follower| row(follower, "Follower")));
        rows.extend(self.quorum.observers.iter().map(|observer| row(observer, "Observer")));
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let widths: [usize; HEADINGS.len()] = std::array::from_fn(width);
        let padded = |(cell, width): (&String, usize)| format!("{cell:width$}\t");
        rows.iter().map(|row| row.iter().zip(widths).map(padded).collect()).collect()
    }

    fn lag(&self, member: &ReplicaState) -> i64 {
        self.leader.log_end_offset.saturating_sub(member.log_end_offset)
    }

    fn members_json(&self, members: &[ReplicaState]) -> String {
        let described: Vec<String> = members.iter().map(|member| self.member_json(member)).collect();
        format!("[{}]", described.join(", "))
    }

    fn member_json(&self, member: &ReplicaState) -> String {
        let mut fields = vec![format!(r#""id": {}"#, member.replica_id.0)];
        if !member.replica_directory_id.is_nil() {
            fields.push(format!(r#""directoryId": "{}""#, KafkaUuid::from(member.replica_directory_id)));
        }
        let nodes = self.nodes.iter().filter(|node| node.node_id == member.replica_id);
        let endpoints: Vec<String> = nodes.flat_map(|node| &node.listeners).map(endpoint_json).collect();
        if !endpoints.is_empty() {
            fields.push(format!(r#""endpoints": [{}]"#, endpoints.join(", ")));
        }
        format!("{{{}}}", fields.join(", "))
    }
}

fn endpoint_json(listener: &Listener) -> String {
    let address = Address { host: listener.host.to_string(), port: listener.port };
    format!(r#""{}://{address}""#, listener.name.as_str())
}
