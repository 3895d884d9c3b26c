//! Lets any node read the state of the quorum, by sending Kafka's DescribeQuorum request to the leader. Read-only.
//!
//! Invariants: every request is bounded by its timeout. There is at most one connection to each known controller.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName as WireTopicName};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;

use crate::node::{Metadata, NodeRole};
use crate::quorum::describe::{QuorumReplica, QuorumState};
use crate::quorum::figures::QuorumMetrics;
use crate::quorum::standing::RaftStatus;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset};
use ottla_peer::{Address, Peer};

/// The first DescribeQuorum version that includes directory ids.
const VERSION: i16 = 2;

/// Queries controllers for the state of the quorum.
pub struct QuorumRequest {
    metadata: Metadata,
    /// The configured controller addresses.
    seeds: Vec<Address>,
    peers: Mutex<BTreeMap<Address, Peer>>,
}

/// Why a controller did not respond, as a message that starts with its address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ControllerUnreachable {
    /// The controller is down, unreachable or too slow.
    Silent(String),
    /// The controller is running, but TLS, authentication or authorization failed.
    Refused(String),
}

impl QuorumRequest {
    pub fn new(metadata: Metadata, seeds: Vec<Address>) -> QuorumRequest {
        QuorumRequest { metadata, seeds, peers: Mutex::default() }
    }

    /// Returns the quorum state reported by the leader that this node knows of. That leader may have lost contact with
    /// its voters.
    pub async fn ask_leader(&self, timeout: Duration) -> Option<QuorumState> {
        if let Some(state) = self.metadata.quorum_state() {
            return Some(state);
        }
        let (_, address) = self.metadata.active_controller()?;
        self.query(address, timeout).await.ok()?
    }

    /// Queries every known controller. The result is `None` for a controller that is not the leader.
    pub async fn ask_all(&self, timeout: Duration) -> Vec<Result<Option<QuorumState>, ControllerUnreachable>> {
        let mut known: BTreeSet<Address> = self.seeds.iter().cloned().collect();
        known.extend(self.metadata.active_controller().map(|(_, address)| address));
        if let NodeRole::Controller { quorum, .. } = &self.metadata.role {
            known.extend(quorum.member_addresses());
        }
        self.peers.lock().retain(|address, _| known.contains(address));
        join_all(known.into_iter().map(|address| self.query(address, timeout))).await
    }

    async fn query(&self, address: Address, timeout: Duration) -> Result<Option<QuorumState>, ControllerUnreachable> {
        let connect = |address: &Address| self.metadata.connector.peer(address.clone(), "ottla-health");
        let peer = self.peers.lock().entry(address).or_insert_with_key(connect).clone();
        let topic = TopicData::default()
            .with_topic_name(WireTopicName(StrBytes::from_static_str("__cluster_metadata")))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        match peer.call(VERSION, &request, timeout).await.map_err(|failed| failed.to_string()) {
            Ok(response) if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() => {
                let why = "this node is not authorized by the controller: add this node's principal to super.users";
                Err(ControllerUnreachable::Refused(format!("{}: {why}", peer.address())))
            }
            Ok(response) => Ok(state(&response)),
            Err(why) if ottla_peer::was_rejected(&peer) => Err(ControllerUnreachable::Refused(why)),
            Err(why) => Err(ControllerUnreachable::Silent(why)),
        }
    }
}

impl Metadata {
    /// Returns the directory id that identifies this controller as a voter, which is zero for a static voter. `None` on
    /// a broker-only node.
    pub fn voter_directory(&self) -> Option<KafkaUuid> {
        match &self.role {
            NodeRole::Controller { quorum, .. } => Some(KafkaUuid(quorum.own_id().directory)),
            NodeRole::Observer { .. } => None,
        }
    }

    /// Returns this node's Raft status in the quorum.
    pub fn standing(&self) -> RaftStatus {
        match &self.role {
            NodeRole::Controller { quorum, .. } => quorum.standing(),
            NodeRole::Observer { .. } => RaftStatus { state: "observer", vote: None, log_end: self.applied_end() },
        }
    }

    /// Returns the counters of what this node has sent and committed since startup.
    pub fn quorum_figures(&self) -> &QuorumMetrics {
        &self.published.figures
    }

    /// The first entry of the raft log that is not part of this node's image.
    pub fn applied_end(&self) -> Offset {
        self.published.next_entry() as Offset
    }
}

/// Extracts the quorum state from a response, without the addresses of its nodes.
fn state(response: &DescribeQuorumResponse) -> Option<QuorumState> {
    let partition = response.topics.first()?.partitions.first().filter(|partition| partition.error_code == 0)?;
    let replica = |reported: &ReplicaState| QuorumReplica {
        id: BrokerId(reported.replica_id.0),
        directory: reported.replica_directory_id.into(),
        log_end: reported.log_end_offset,
        fetched_ms: reported.last_fetch_timestamp,
        caught_up_ms: reported.last_caught_up_timestamp,
    };
    Some(QuorumState {
        leader: BrokerId(partition.leader_id.0),
        leader_epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: partition.current_voters.iter().map(replica).collect(),
        observers: partition.observers.iter().map(replica).collect(),
        nodes: Vec::new(),
    })
}
