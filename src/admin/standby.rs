//! Requests beyond Kafka's APIs that an Ottla cluster sends to the Ottla cluster that it mirrors (decision 28). Pure.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};

/// Requests what a cluster has taken over from the cluster with this ID. Requires Describe on the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TakeoverRequest {
    pub cluster_id: String,
}

impl AdminRequest for TakeoverRequest {
    const NAME: &'static str = "takeover";
    type Answer = Takeover;
}

/// The mirrors of a cluster that have been cut over.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Takeover {
    /// Includes topics that were copied from other clusters, which their IDs distinguish.
    pub topics: Vec<CutOverTopic>,
    /// The source topic IDs of the topics that are being copied.
    pub following: Vec<u128>,
    /// Topics that were cut over and then deleted.
    pub deleted: Vec<CutOverTopic>,
    /// The ACLs, quotas and users that were copied, as the mirror records them.
    pub copies: Vec<String>,
}

/// A mirrored topic that has been cut over.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct CutOverTopic {
    pub name: String,
    /// The topic's ID. `source_id` is the ID of the topic that it copied.
    pub id: u128,
    pub source_id: u128,
    /// By partition, where the copy ended, and the first epoch in which clients could write.
    pub stops: Vec<(Offset, LeaderEpoch)>,
    /// All of the topic's own records were written after this time.
    pub caught_up_ms: WallMillis,
}

/// Requests the SCRAM credentials of all users. Requires ClusterAction, which also lets brokers read them.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct CredentialsRequest {}

impl AdminRequest for CredentialsRequest {
    const NAME: &'static str = "credentials";
    type Answer = Vec<UserCredential>;
}

/// The SCRAM credential that a broker stores for one password.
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
