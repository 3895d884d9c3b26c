//! The clients connected to a node, and their activity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// Requests the clients of a node that match all the given filters. With Describe on the cluster, all clients are
/// considered; otherwise only those of the caller's own principal.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientsRequest {
    /// Only clients that have written to or read from this topic. Their other topics are omitted.
    pub topic: Option<String>,
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub host: Option<IpAddr>,
    /// The maximum number of topics listed for each client.
    pub topics_max: Option<usize>,
}

impl AdminRequest for ClientsRequest {
    const NAME: &'static str = "clients";
    type Answer = NodeClients;
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeClients {
    /// False if only the caller's own clients are shown.
    pub is_everybodys: bool,
    /// True if the node has more connections than it keeps track of, or may have missed a client of the topic.
    pub has_more: bool,
    pub clients: Vec<ConnectedClient>,
}

/// The open connections that share a principal, client ID, host and software. Counters start when each connection
/// opens. Only the topics, groups and transactional IDs that the caller may describe are listed.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectedClient {
    pub principal: String,
    pub client_id: String,
    pub host: String,
    /// The software name and version that the client sent in ApiVersions. Old clients send none.
    pub software: String,
    pub software_version: String,
    pub channels: BTreeSet<ClientChannel>,
    /// The number of connections, by node.
    pub connections: BTreeMap<i32, u64>,
    pub since_ms: i64,
    pub last_request_ms: i64,
    pub requests: u64,
    /// The bytes of the record batches that the client has written and, in `read_bytes`, read.
    pub written_bytes: u64,
    pub read_bytes: u64,
    /// The total throttle time imposed by quotas.
    pub throttled_ms: u64,
    /// The API versions that the client has used, by API name.
    pub api_versions: BTreeMap<String, BTreeSet<i16>>,
    pub topics: BTreeMap<String, ClientTopicUsage>,
    /// True if `topics` is incomplete because of a limit.
    pub has_more_topics: bool,
    pub groups: BTreeSet<String>,
    pub transactional_ids: BTreeSet<String>,
}

/// How a client is connected.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientChannel {
    /// Empty for a user of the console, the schema registry or the REST proxy. The other fields are then unknown.
    pub listener: String,
    pub has_tls: bool,
    pub sasl_mechanism: Option<String>,
}

/// What a client has done with a topic.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTopicUsage {
    pub written_bytes: u64,
    /// `None` if the client has not written to the topic.
    pub last_write_ms: Option<i64>,
    pub is_read: bool,
}

impl ConnectedClient {
    /// Merges the entries that describe the same client. The result is sorted by principal, client ID and host.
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

    /// The software and its version, such as `librdkafka 2.15.0`. Empty if the client reported none.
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
        let writes = ClientTopicUsage { written_bytes: 7, last_write_ms: Some(9), is_read: false };
        let reads = ClientTopicUsage { is_read: true, ..Default::default() };
        let parts = [("b", 1, 5, writes), ("a", 1, 1, reads), ("b", 2, 3, reads), ("b", 1, 4, reads)];
        let joined = ConnectedClient::joined(parts.map(|(id, node, since, used)| part(id, node, since, used)).into());
        let both = part("b", 1, 3, ClientTopicUsage { is_read: true, ..writes });
        let both = ConnectedClient { connections: [(1, 2), (2, 1)].into(), requests: 6, ..both };
        assert_eq!(joined, [part("a", 1, 1, reads), both]);
    }
}
