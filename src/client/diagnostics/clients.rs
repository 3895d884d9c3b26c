//! The connected clients of all brokers, merged.

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::UnresponsiveNode;
use ottla_admin::clients::{ClientsRequest, ConnectedClient};

#[derive(Clone, Debug, Serialize)]
pub struct ConnectedClients {
    /// Sorted by principal, client ID and host.
    pub clients: Vec<ConnectedClient>,
    /// False if these are only the caller's own clients, because it lacks Describe on the cluster.
    pub is_everybodys: bool,
    /// True if a node has more connections than it keeps track of, or may have missed a client of the topic.
    pub has_more: bool,
    pub silent: Vec<UnresponsiveNode>,
}

impl KafkaClient {
    /// The clients that are connected, or those that have written or read a topic.
    pub async fn connected_clients(&self, topic: Option<&str>) -> Result<ConnectedClients, ClientError> {
        self.find_clients(&ClientsRequest { topic: topic.map(str::to_owned), ..ClientsRequest::default() }).await
    }

    /// Returns the connected clients that match the request.
    pub async fn find_clients(&self, request: &ClientsRequest) -> Result<ConnectedClients, ClientError> {
        let gathered = self.ask_all(request).await?;
        Ok(ConnectedClients {
            is_everybodys: gathered.answers.iter().all(|(_, node)| node.is_everybodys),
            has_more: gathered.answers.iter().any(|(_, node)| node.has_more),
            clients: ConnectedClient::joined(gathered.answers.into_iter().flat_map(|(_, node)| node.clients).collect()),
            silent: gathered.silent,
        })
    }
}
