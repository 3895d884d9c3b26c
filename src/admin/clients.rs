//! The clients that are connected to a node, and what they do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// Asks for the clients of a node that have all that is given: with Describe on the cluster among all clients, else
/// among those of the asker's own principal.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientsRequest {
    /// They have written or read this topic. Their other topics are left out.
    pub topic: Option<String>,
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub host: Option<IpAddr>,
    /// So many topics of each client at most.
    pub topics_max: Option<usize>,
}

impl AdminRequest for ClientsRequest {
    const NAME: &'static str = "clients";
    type Answer = NodeClients;
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeClients {
    /// False if only the asker's own are shown.
    pub is_everybodys: bool,
    /// True if the node has more connections than it keeps track of, or may have missed a client of the topic.
    pub has_more: bool,
    pub clients: Vec<ConnectedClient>,
}

/// The open connections that have principal, client id, host and software in common. Counts begin with each of them.
/// Topics, groups and transactional ids are only those that the asker may describe.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectedClient {
    pub principal: String,
    pub client_id: String,
    pub host: String,
    /// As the client named them in ApiVersions; old clients name none.
    pub software: String,
    pub software_version: String,
    pub channels: BTreeSet<ClientChannel>,
    /// Their number, by node.
    pub connections: BTreeMap<i32, u64>,
    pub since_ms: i64,
    pub last_request_ms: i64,
    pub requests: u64,
    /// Of the batches that it has written and read.
    pub written_bytes: u64,
    pub read_bytes: u64,
    /// The sum of the waits that quotas have imposed.
    pub throttled_ms: u64,
    /// The versions that it has used, by the name of the API.
    pub api_versions: BTreeMap<String, BTreeSet<i16>>,
    pub topics: BTreeMap<String, ClientTopicUse>,
    /// True if `topics` is incomplete because of a limit.
    pub has_more_topics: bool,
    pub groups: BTreeSet<String>,
    pub transactional_ids: BTreeSet<String>,
}

/// How a client is connected.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientChannel {
    /// Empty for a user of the console, the schema registry or the REST proxy; the rest is not known then.
    pub listener: String,
    pub has_tls: bool,
    pub sasl_mechanism: Option<String>,
}

/// What a client has done with a topic.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTopicUse {
    pub written_bytes: u64,
    /// `None` if it has not written.
    pub last_write_ms: Option<i64>,
    pub is_read: bool,
}

impl ConnectedClient {
    /// Joins those that are the same client; in the order of principal, client id and host.
    pub fn joined(mut parts: Vec<ConnectedClient>) -> Vec<ConnectedClient> {
        parts.sort_by(|a, b| a.identity().cmp(&b.identity()));
        let mut clients: Vec<ConnectedClient> = Vec::new();
        for part in parts {
            match clients.last_mut().filter(|last| last.identity() == part.identity()) {
                Some(client) => client.add(part),
                None => clients.push(part),
            }
        }
        clients
    }

    /// `librdkafka 2.15.0`; empty if the client has named none.
    pub fn software_text(&self) -> String {
        format!("{} {}", self.software, self.software_version).trim().to_owned()
    }

    pub fn written_topics(&self) -> impl Iterator<Item = &str> {
        self.topics.iter().filter(|(_, used)| used.last_write_ms.is_some()).map(|(name, _)| name.as_str())
    }

    pub fn read_topics(&self) -> impl Iterator<Item = &str> {
        self.topics.iter().filter(|(_, used)| used.is_read).map(|(name, _)| name.as_str())
    }

    fn identity(&self) -> [&String; 5] {
        [&self.principal, &self.client_id, &self.host, &self.software, &self.software_version]
    }

    fn add(&mut self, other: ConnectedClient) {
        self.channels.extend(other.channels);
        for (node, count) in other.connections {
            *self.connections.entry(node).or_default() += count;
        }
        self.since_ms = self.since_ms.min(other.since_ms);
        self.last_request_ms = self.last_request_ms.max(other.last_request_ms);
        self.requests += other.requests;
        self.written_bytes += other.written_bytes;
        self.read_bytes += other.read_bytes;
        self.throttled_ms += other.throttled_ms;
        for (api, versions) in other.api_versions {
            self.api_versions.entry(api).or_default().extend(versions);
        }
        for (topic, more) in other.topics {
            let used = self.topics.entry(topic).or_default();
            used.written_bytes += more.written_bytes;
            used.last_write_ms = used.last_write_ms.max(more.last_write_ms);
            used.is_read |= more.is_read;
        }
        self.has_more_topics |= other.has_more_topics;
        self.groups.extend(other.groups);
        self.transactional_ids.extend(other.transactional_ids);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_of_one_client_become_one_row() {
        let part = |id: &str, node, since_ms, used| ConnectedClient {
            client_id: id.into(),
            connections: [(node, 1)].into(),
            since_ms,
            requests: 2,
            topics: [("t".to_owned(), used)].into(),
            ..Default::default()
        };
        let writes = ClientTopicUse { written_bytes: 7, last_write_ms: Some(9), is_read: false };
        let reads = ClientTopicUse { is_read: true, ..Default::default() };
        let parts = [("b", 1, 5, writes), ("a", 1, 1, reads), ("b", 2, 3, reads), ("b", 1, 4, reads)];
        let joined = ConnectedClient::joined(parts.map(|(id, node, since, used)| part(id, node, since, used)).into());
        let both = part("b", 1, 3, ClientTopicUse { is_read: true, ..writes });
        let both = ConnectedClient { connections: [(1, 2), (2, 1)].into(), requests: 6, ..both };
        assert_eq!(joined, [part("a", 1, 1, reads), both]);
    }
}
