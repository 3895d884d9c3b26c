//! What health checks and start scripts ask of Kafka's tools, without Java: topics, versions, the cluster's id.
//!
//! Invariants: output and errors are those of Kafka 4.4's tools; works with any cluster since 3.7. All but the versions
//! is asked of one broker, the first that answers: a container that checks itself may not reach what it advertises.

pub mod doctor;
pub mod redrive;
pub mod topic_restore;
mod topics;
mod versions;

use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::{Request, StrBytes};

pub use self::topics::{DescribeFilter, TopicPlan};
pub use self::versions::api_versions;
use ottla_base::error::ErrorCode;
use ottla_peer::{Address, Connector, Peer};

const CLIENT_ID: &str = "ottla-tools";
const TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

/// A broker that answers.
pub struct Entry {
    peer: Peer,
}

impl Entry {
    /// Connects to the first address that answers; tries again for as long as `patience`, unless a login is refused.
    pub async fn find(connector: &Connector, bootstrap: &[Address], patience: Duration) -> Result<Entry, String> {
        let env = connector.env();
        let deadline = env.now() + patience;
        loop {
            let mut failures = Vec::new();
            for address in bootstrap {
                match env.timeout(CONNECT_TIMEOUT, connector.open(address)).await {
                    Some(Ok(_)) => return Ok(Entry { peer: connector.peer(address.clone(), CLIENT_ID) }),
                    Some(Err(refused)) if refused.kind() == std::io::ErrorKind::PermissionDenied => {
                        return Err(format!("{address}: {refused}"));
                    }
                    Some(Err(failure)) => failures.push(format!("{address}: {failure}")),
                    None => failures.push(format!("{address}: connection setup timed out")),
                }
            }
            if env.now() >= deadline {
                return Err(format!("no broker answers: {}", failures.join("; ")));
            }
            env.sleep(PAUSE).await;
        }
    }

    /// The id of the cluster.
    pub async fn cluster_id(&self) -> Result<String, String> {
        let answer = self.metadata(Some(&[])).await?;
        Ok(answer.cluster_id.map(|id| id.to_string()).unwrap_or_default())
    }

    /// What the broker says of some topics; `None`: of all.
    async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, String> {
        let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(text(name).into()));
        let topics = topics.map(|topics| topics.iter().map(named).collect());
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        self.ask(12, &request).await
    }

    async fn ask<Q: Request>(&self, version: i16, request: &Q) -> Result<Q::Response, String> {
        self.peer.call(version, request, TIMEOUT).await.map_err(|failed| failed.to_string())
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Refuses an answer with an error, in the broker's words if it has any.
fn check(code: i16, message: Option<&StrBytes>) -> Result<(), String> {
    let code = ErrorCode::from_code(code);
    let said = message.map(|message| message.as_str()).filter(|message| !message.is_empty());
    if code.is_error() { Err(said.unwrap_or(code.name()).to_owned()) } else { Ok(()) }
}
