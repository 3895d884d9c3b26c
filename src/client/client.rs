//! The core of the client: resolves a destination to a broker, sends a request, reads the response, and retries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::Request;

use crate::error::{BrokerAddress, ClientError, Refusal};
use crate::metadata::MetadataCache;
use crate::network::NetworkTransport;
use crate::retry::{RetryPolicy, is_retriable};
use crate::routes::{Destination, Routes};
use crate::transport::Transport;
use crate::versions::{VersionNegotiator, Versions};
use ottla_admin::framing::ADMIN_API;
use ottla_base::env::Env;
use ottla_peer::{Address, Connector};

/// Kafka's `request.timeout.ms`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A client of one Kafka cluster. Cheap to clone; clones share their connections and their metadata.
#[derive(Clone)]
pub struct KafkaClient {
    pub(crate) negotiator: Arc<VersionNegotiator>,
    pub(crate) routes: Arc<dyn Routes>,
    /// The same object as `routes`, if the client learns its routes from Metadata responses.
    pub(crate) cache: Option<Arc<MetadataCache>>,
    pub(crate) retries: RetryPolicy,
    pub(crate) request_timeout: Duration,
}

/// Runs a client's own computation off the async threads. In a broker, no Kafka request waits for it.
pub async fn client_blocking<T: Send + 'static>(env: &Env, work: impl FnOnce() -> T + Send + 'static) -> T {
    ottla_base::env::fair_blocking(env, &"clients".into(), work).await
}

/// Makes `client` request metadata from `broker`, until that fails. A client with routes of its own ignores this.
pub fn prefer_broker(client: &KafkaClient, broker: BrokerAddress) {
    if let Some(cache) = &client.cache {
        cache.prefer(broker);
    }
}

impl KafkaClient {
    /// Creates a network client that discovers the cluster from the first `bootstrap` address that responds.
    pub fn new(connector: Connector, bootstrap: Vec<Address>, client_id: &str) -> KafkaClient {
        let bootstrap = bootstrap.into_iter().map(BrokerAddress::from).collect();
        KafkaClient::over(NetworkTransport::new(connector, client_id), bootstrap)
    }

    /// As [`KafkaClient::new`], over any transport.
    pub fn over(transport: impl Transport + 'static, bootstrap: Vec<BrokerAddress>) -> KafkaClient {
        let negotiator = Arc::new(VersionNegotiator::new(Box::new(transport)));
        let routes = Arc::new(MetadataCache::new(Arc::clone(&negotiator), bootstrap));
        let cache = Some(Arc::clone(&routes));
        KafkaClient { negotiator, routes, cache, retries: RetryPolicy::DEFAULT, request_timeout: REQUEST_TIMEOUT }
    }

    /// A client over the network that sends no Metadata requests of its own, because `routes` knows the cluster. With a
    /// [`BrokerAddress`] as its routes, it sends every request to that broker.
    pub fn routed_by(routes: impl Routes + 'static, connector: Connector, client_id: &str) -> KafkaClient {
        let negotiator = Arc::new(VersionNegotiator::new(Box::new(NetworkTransport::new(connector, client_id))));
        let routes = Arc::new(routes);
        KafkaClient { negotiator, routes, cache: None, retries: RetryPolicy::DEFAULT, request_timeout: REQUEST_TIMEOUT }
    }

    /// Returns the same client with a retry policy other than [`RetryPolicy::DEFAULT`].
    pub fn with_retries(&self, retries: RetryPolicy) -> KafkaClient {
        KafkaClient { retries, ..self.clone() }
    }

    /// Returns the same client with a request timeout other than the default of 30 seconds.
    pub fn with_request_timeout(&self, request_timeout: Duration) -> KafkaClient {
        KafkaClient { request_timeout, ..self.clone() }
    }

    /// True if both clients share their connections, because one was derived from the other.
    pub fn shares_connections(&self, other: &KafkaClient) -> bool {
        Arc::ptr_eq(&self.negotiator, &other.negotiator)
    }

    /// The process's source of time and randomness.
    pub fn env(&self) -> &Env {
        self.negotiator.env()
    }

    /// Sends a request until `read` accepts the response or the retry policy is exhausted. A request that got no
    /// response is sent again, so it must be safe to repeat.
    pub async fn call<Q: Request, T>(
        &self,
        to: Destination<'_>,
        versions: impl Into<Versions>,
        request: &Q,
        read: impl Fn(Q::Response) -> Result<T, Refusal>,
    ) -> Result<T, ClientError> {
        let versions = versions.into();
        self.retry(|| self.attempt(to, versions.clone(), request, &read)).await
    }

    /// Sends a request once. The caller must check the error codes in the response.
    pub async fn send<Q: Request>(
        &self,
        to: Destination<'_>,
        versions: impl Into<Versions>,
        request: &Q,
    ) -> Result<Q::Response, ClientError> {
        self.attempt(to, versions, request, Ok).await
    }

    /// One attempt of [`KafkaClient::call`]. After a retriable error the destination is looked up again.
    pub async fn attempt<Q: Request, T>(
        &self,
        to: Destination<'_>,
        versions: impl Into<Versions>,
        request: &Q,
        read: impl FnOnce(Q::Response) -> Result<T, Refusal>,
    ) -> Result<T, ClientError> {
        let broker = self.routes.find(to, self.request_timeout).await.inspect_err(|error| self.note_error(error))?;
        let response = self.negotiator.send(&broker, versions.into(), request, self.request_timeout).await;
        let refused = |refusal| ClientError::Refused { broker, api: Q::KEY, refusal };
        response.and_then(|response| read(response).map_err(refused)).inspect_err(|error| {
            self.note_error(error);
            if is_retriable(error.code()) {
                self.routes.invalidate(to, error);
            }
        })
    }

    /// Retries `attempt` according to this client's retry policy.
    pub async fn retry<T, F>(&self, attempt: impl FnMut() -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        self.retries.run(self.env(), attempt).await
    }

    /// The versions of Kafka's APIs that a broker serves, by key.
    pub async fn versions(&self, of: Destination<'_>) -> Result<BTreeMap<i16, RangeInclusive<i16>>, ClientError> {
        let broker = self.routes.find(of, self.request_timeout).await?;
        let mut served = (*self.negotiator.served(&broker, self.request_timeout).await?).clone();
        served.remove(&ADMIN_API);
        Ok(served)
    }

    /// The timeout to put in a request. It is shorter than the client's own timeout, so that the broker's error arrives
    /// first.
    pub(crate) fn broker_timeout(&self) -> Duration {
        self.request_timeout - self.request_timeout / 10
    }
}
