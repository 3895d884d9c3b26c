//! Erasure and key rotation jobs: starts them and queries their progress.

use std::time::Duration;

use crate::client::KafkaClient;
use crate::error::ClientError;
use crate::routes::Destination;
use ottla_admin::jobs::{
    EncryptionStatusRequest, JobAction, JobList, JobPageRequest, JobsRequest, NodeEncryptionStatus, StartJob, to_hex,
};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::KafkaUuid;
use ottla_records::key_hash;

/// How long a new job may take to reach the responsive brokers.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A job that the cluster has accepted.
#[derive(Clone, Debug)]
pub struct StartedJob {
    pub id: u32,
    /// The live brokers that have not confirmed the job. No other broker serves a record that the job erases.
    pub unconfirmed: Vec<UnresponsiveNode>,
}

impl KafkaClient {
    /// Starts a job, and waits until it is in effect on the live brokers. Only hashes of `keys` are sent.
    pub async fn give_order(
        &self,
        action: JobAction,
        topic: &str,
        keys: &[Vec<u8>],
    ) -> Result<StartedJob, ClientError> {
        let KafkaUuid(salt) = self.env().random_uuid();
        let hashes = keys.iter().map(|key| to_hex(key_hash(salt, key))).collect();
        let job = StartJob { salt: to_hex(salt), action, topic: topic.to_owned(), hashes };
        let id = self.ask(Destination::Any, &job).await?;
        let deadline = self.env().now() + PROPAGATION_TIMEOUT;
        loop {
            let BrokerResponses { answers: responses, silent: mut unconfirmed } =
                self.ask_all(&JobsRequest { id: Some(id) }).await?;
            let behind = responses.iter().filter(|(_, list)| list.in_effect < id);
            let silent = unconfirmed.len();
            unconfirmed.extend(behind.map(|(node, _)| UnresponsiveNode {
                node: *node,
                why: "the node has not received the job yet".into(),
            }));
            if unconfirmed.len() == silent || self.env().now() >= deadline {
                return Ok(StartedJob { id, unconfirmed });
            }
            self.env().sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns one job or all jobs, as known to one broker.
    pub async fn orders(&self, id: Option<u32>) -> Result<JobList, ClientError> {
        self.ask(Destination::Any, &JobsRequest { id }).await
    }

    /// Returns each live broker's root key and the encryption progress of its topics.
    pub async fn keys(&self) -> Result<BrokerResponses<NodeEncryptionStatus>, ClientError> {
        self.ask_all(&EncryptionStatusRequest {}).await
    }
}

/// All jobs that `requested` selects, archived ones included, page by page. An older broker returns every job.
pub async fn all_jobs(client: &KafkaClient, mut requested: JobPageRequest) -> Result<JobList, ClientError> {
    let mut list = JobList::default();
    loop {
        let page = match client.ask(Destination::Any, &requested).await {
            Err(error) if error.lacks_facts() && requested.after == 0 => return client.orders(None).await,
            page => page?,
        };
        list.cluster_id = page.cluster_id;
        list.orders.extend(page.orders);
        match page.next.filter(|next| *next > requested.after) {
            Some(next) => requested.after = next,
            None => return Ok(list),
        }
    }
}
