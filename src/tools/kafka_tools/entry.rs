//! The single broker that a tool sends its requests to: the first bootstrap address that responds.

use std::io::{self, ErrorKind};
use std::time::Duration;

use kafka_protocol::messages::DescribeClusterRequest;

use crate::error::ToolError;
use ottla_client::{Address, BrokerAddress, ClientError, Connector, Destination, KafkaClient, Refusal, RetryPolicy};

pub(super) const CLIENT_ID: &str = "ottla-tools";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Kept short so that a health check notices quickly that its broker has started.
const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// The endpoint type with which DescribeCluster lists controllers (KIP-919).
const CONTROLLERS: i8 = 2;

/// A broker that has accepted a connection.
pub struct Entry {
    pub client: KafkaClient,
}

impl Entry {
    /// Connects to the first address that responds. Retries until `timeout`, unless authentication fails.
    pub async fn find(connector: &Connector, bootstrap: &[Address], timeout: Duration) -> Result<Entry, ToolError> {
        Ok(Entry::reach(connector, bootstrap, timeout).await.map_err(|failure| failure.to_string())?)
    }

    /// Like [`Entry::find`], but the error kind is `PermissionDenied` if authentication failed.
    pub async fn reach(connector: &Connector, bootstrap: &[Address], timeout: Duration) -> io::Result<Entry> {
        let env = connector.env();
        let mut backoff = RetryPolicy { timeout, backoff_max: BACKOFF_MAX, ..RetryPolicy::DEFAULT }.begin(env);
        loop {
            let mut failures = Vec::new();
            for address in bootstrap {
                match env.timeout(CONNECT_TIMEOUT, connector.open(address)).await {
                    Some(Ok(_)) => return Ok(Entry { client: client_of(connector, address.clone()) }),
                    Some(Err(refused)) if refused.kind() == ErrorKind::PermissionDenied => {
                        return Err(io::Error::new(ErrorKind::PermissionDenied, format!("{address}: {refused}")));
                    }
                    Some(Err(failure)) => failures.push(format!("{address}: {failure}")),
                    None => failures.push(format!("{address}: connection setup timed out")),
                }
            }
            if !backoff.wait().await {
                return Err(io::Error::other(format!("no broker is reachable: {}", failures.join("; "))));
            }
        }
    }

    /// The id of the cluster.
    pub async fn cluster_id(&self) -> Result<String, ToolError> {
        let response = self.client.metadata(Some(&[])).await?;
        Ok(response.cluster_id.map(|id| id.to_string()).unwrap_or_default())
    }

    /// For an entry that is a controller, returns a client for controller `id` (by default the active one) and the
    /// cluster ID.
    pub async fn controller(&self, connector: &Connector, id: Option<i32>) -> Result<(KafkaClient, String), ToolError> {
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
        let client = self.client.with_retries(RetryPolicy::DEFAULT);
        let found = client.call(Destination::Any, 1..=1, &request, |response| {
            Refusal::check_with(response.error_code, "the controllers", response.error_message.as_ref())?;
            let wanted = id.unwrap_or(response.controller_id.0);
            let node = response.brokers.iter().find(|node| node.broker_id.0 == wanted);
            let node = node.ok_or_else(|| Refusal::missing("the controller"))?;
            let address = Address { host: node.host.to_string(), port: u16::try_from(node.port).unwrap_or(0) };
            Ok((address, response.cluster_id.to_string()))
        });
        let (address, cluster_id) = found.await?;
        Ok((client_of(connector, address), cluster_id))
    }
}

/// A client that sends every request to one address, without retries.
pub(super) fn client_of(connector: &Connector, address: Address) -> KafkaClient {
    KafkaClient::routed_by(BrokerAddress::from(address), connector.clone(), CLIENT_ID).with_retries(RetryPolicy::NEVER)
}

/// An error as Kafka's tools print it: the broker's message, or else the name of its code.
pub(super) fn message_of(error: ClientError) -> ToolError {
    match error {
        ClientError::Refused { refusal, .. } if refusal.message.is_empty() => refusal.code.to_string().into(),
        ClientError::Refused { refusal, .. } => refusal.message.into(),
        other => other.into(),
    }
}
