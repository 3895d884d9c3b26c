//! What one Ottla cluster asks another that it mirrors, beyond Kafka's APIs (decision 28). Pure.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};

/// Asks what a cluster has taken over from the one with this ID. It needs Describe on the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TakeoverRequest {
    pub cluster_id: String,
}

impl AdminRequest for TakeoverRequest {
    const NAME: &'static str = "takeover";
    type Answer = Takeover;
}

/// The stopped mirrors of a cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Takeover {
    /// Also those that were copied from other clusters; their IDs tell them apart.
    pub topics: Vec<TakenTopic>,
    /// The IDs of the originals of the topics that are being copied.
    pub following: Vec<u128>,
    /// Those that were stopped and then deleted.
    pub deleted: Vec<TakenTopic>,
    /// The ACLs, quotas and users that were copied, as the mirror notes them.
    pub copies: Vec<String>,
}

/// A topic that was mirrored, and is stopped.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TakenTopic {
    pub name: String,
    /// Its ID, and that of the topic that it copied.
    pub id: u128,
    pub source_id: u128,
    /// By partition, where the copy ended, and the first epoch in which clients could write.
    pub stops: Vec<(Offset, LeaderEpoch)>,
    /// All its own records were written after this time.
    pub caught_up_ms: WallMillis,
}

/// Asks for the SCRAM credentials of all users. It needs ClusterAction, with which brokers read them too.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct CredentialsRequest {}

impl AdminRequest for CredentialsRequest {
    const NAME: &'static str = "credentials";
    type Answer = Vec<UserCredential>;
}

/// What a broker stores of one password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCredential {
    pub user: String,
    /// The number of the mechanism in Kafka's protocol.
    pub mechanism: i8,
    pub iterations: i32,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl fmt::Debug for UserCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UserCredential({:?}, {})", self.user, self.mechanism)
    }
}
