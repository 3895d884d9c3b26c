//! Sends an admin request to one broker or to all brokers.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::retry::is_retriable;
use crate::routes::Destination;
use ottla_admin::framing::{ADMIN_API, ResponseHead, encode_request_body};
use ottla_admin::{AdminRequest, BrokerResponses, UnresponsiveNode};
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_peer::PeerRequestError;

/// How long [`KafkaClient::ask_all`] waits for a broker.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl KafkaClient {
    /// Sends the request to one broker, with this client's retry policy.
    pub async fn ask<I: AdminRequest>(&self, to: Destination<'_>, request: &I) -> Result<I::Answer, ClientError> {
        let body = encode_request(request)?;
        self.retry(|| self.send_once::<I>(to, body.clone())).await
    }

    /// Sends the request to all live brokers concurrently, without retries. A broker that fails or takes more than 3
    /// seconds is listed as `silent`. The call fails only if no broker responds.
    pub async fn ask_all<I: AdminRequest>(&self, request: &I) -> Result<BrokerResponses<I::Answer>, ClientError> {
        let body = encode_request(request)?;
        self.gather(|node| self.query_with_short_timeout::<I>(node, body.clone())).await
    }

    /// Like [`KafkaClient::ask_all`], but runs `ask` for each broker.
    pub(super) async fn gather<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        ask: impl Fn(BrokerId) -> F,
    ) -> Result<BrokerResponses<T>, ClientError> {
        let mut nodes: Vec<i32> = self.metadata(Some(&[])).await?.brokers.iter().map(|it| it.node_id.0).collect();
        nodes.sort_unstable();
        let outcomes = join_all(nodes.iter().map(|node| ask(BrokerId(*node)))).await;
        let mut responses = Vec::new();
        let mut failures = Vec::new();
        for (node, outcome) in nodes.into_iter().zip(outcomes) {
            match outcome {
                Ok(response) => responses.push((node, response)),
                Err(error) => failures.push((node, error)),
            }
        }
        if responses.is_empty() {
            // A permanent error, such as a rejection, is more informative than an unavailable broker.
            let error = failures.into_iter().map(|(_, error)| error).min_by_key(|error| is_retriable(error.code()));
            return Err(error.unwrap_or_else(|| unavailable("the cluster has no live brokers".into())));
        }
        let silent = failures.into_iter().map(|(node, error)| UnresponsiveNode { node, why: error.into() }).collect();
        Ok(BrokerResponses { answers: responses, silent })
    }

    pub(super) async fn query_with_short_timeout<I: AdminRequest>(
        &self,
        node: BrokerId,
        body: Bytes,
    ) -> Result<I::Answer, ClientError> {
        let response = self.env().timeout(RESPONSE_TIMEOUT, self.send_once::<I>(Destination::Node(node), body)).await;
        let late =
            || unavailable(format!("broker {node} did not respond within {} seconds", RESPONSE_TIMEOUT.as_secs()));
        response.unwrap_or_else(|| Err(late()))
    }

    async fn send_once<I: AdminRequest>(&self, to: Destination<'_>, body: Bytes) -> Result<I::Answer, ClientError> {
        let broker = self.routes.find(to, self.request_timeout).await?;
        let unreadable = |why: &str| {
            let failure =
                PeerRequestError::Unanswered(format!("{}: cannot decode the response: {why}", broker.address));
            ClientError::NoResponse { broker: broker.clone(), api: ADMIN_API, failure }
        };
        let response = self.negotiator.send_admin_request(&broker, body, self.request_timeout).await;
        let reply = response.and_then(|response| {
            let (head, rest) = ResponseHead::split(&response).ok_or_else(|| unreadable("the response is too short"))?;
            if head.error_code == 0 {
                return serde_json::from_slice(rest).map_err(|why| unreadable(&why.to_string()));
            }
            let code = ErrorCode::from_code(head.error_code);
            let message = String::from_utf8_lossy(rest).into_owned();
            let refusal = Refusal { code, subject: format!("admin request \"{}\"", I::NAME), message };
            Err(ClientError::Refused { broker: broker.clone(), api: ADMIN_API, refusal })
        });
        reply.inspect_err(|error| {
            self.note_error(error);
            if is_retriable(error.code()) {
                self.routes.invalidate(to, error);
            }
        })
    }
}

pub(super) fn encode_request<I: AdminRequest>(request: &I) -> Result<Bytes, ClientError> {
    let json = serde_json::to_vec(request).map_err(|why| ClientError::Invalid(why.to_string()))?;
    Ok(encode_request_body(I::NAME, &json).into())
}

fn unavailable(why: String) -> ClientError {
    ClientError::Unavailable { code: ErrorCode::BrokerNotAvailable, why }
}
