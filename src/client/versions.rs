//! Version negotiation: each request goes in the highest version that its caller, this program and the broker share.
//!
//! Invariant: what a broker serves is asked once, and again after a request to it had no response, because it may have
//! been restarted with another release.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;

use crate::error::{BrokerAddress, ClientError, RecentErrors, Refusal};
use crate::text::text;
use crate::transport::{EncodedRequest, Transport};
use ottla_admin::framing::{INQUIRING_SOFTWARE, INQUIRY_API};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_peer::{Address, PeerFailed};
use ottla_wire::{bridge, guard, schema};

/// Brokers whose versions are kept; beyond that all are asked again.
const BROKERS_MAX: usize = 1000;

/// The versions in which a request means what its caller wants. Made from a range or from a number.
#[derive(Clone, Debug)]
pub enum Versions {
    /// The highest of these that the broker serves.
    Within(RangeInclusive<i16>),
    /// This one, without asking the broker: for probes, and between brokers of one cluster.
    Exactly(i16),
}

impl From<RangeInclusive<i16>> for Versions {
    fn from(range: RangeInclusive<i16>) -> Versions {
        Versions::Within(range)
    }
}

impl From<i16> for Versions {
    fn from(version: i16) -> Versions {
        Versions::Exactly(version)
    }
}

/// The versions that a broker serves, by API key.
pub(crate) type ServedVersions = Arc<BTreeMap<i16, RangeInclusive<i16>>>;

/// Encodes requests in a version that their broker serves, and decodes the responses.
pub(crate) struct Negotiator {
    transport: Box<dyn Transport>,
    served: Mutex<BTreeMap<Address, ServedVersions>>,
    pub(crate) recent_errors: Mutex<RecentErrors>,
}

impl Negotiator {
    pub(crate) fn new(transport: Box<dyn Transport>) -> Negotiator {
        Negotiator { transport, served: Mutex::default(), recent_errors: Mutex::default() }
    }

    pub(crate) fn env(&self) -> &Env {
        self.transport.env()
    }

    /// Sends a request to one broker, once.
    pub(crate) async fn send<Q: Request>(
        &self,
        broker: &BrokerAddress,
        versions: Versions,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, ClientError> {
        let version = match versions {
            Versions::Exactly(version) => version,
            Versions::Within(wanted) => {
                let served = self.served(broker, timeout).await?.get(&Q::KEY).cloned();
                let Some(version) = served.as_ref().and_then(|served| highest::<Q>(&wanted, served)) else {
                    // The broker may be upgraded before the next call.
                    self.served.lock().remove(&broker.address);
                    return Err(ClientError::NoCommonVersion { broker: broker.clone(), api: Q::KEY, wanted, served });
                };
                version
            }
        };
        decode::<Q>(broker, version, self.exchange(broker, version, request, timeout).await?)
    }

    /// Sends the body of a question to one broker, once, if that broker serves the private API.
    pub(crate) async fn inquire(
        &self,
        broker: &BrokerAddress,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let served = self.served(broker, timeout).await?.get(&INQUIRY_API).cloned();
        if !served.as_ref().is_some_and(|served| served.contains(&0)) {
            self.served.lock().remove(&broker.address);
            let (broker, api) = (broker.clone(), INQUIRY_API);
            return Err(ClientError::NoCommonVersion { broker, api, wanted: 0..=0, served });
        }
        self.send_encoded(broker, EncodedRequest { api_key: INQUIRY_API, version: 0, body }, timeout).await
    }

    /// The versions that a broker serves.
    pub(crate) fn served<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ServedVersions, ClientError>> {
        Box::pin(async move {
            if let Some(served) = self.served.lock().get(&broker.address) {
                return Ok(Arc::clone(served));
            }
            let request = ApiVersionsRequest::default()
                .with_client_software_name(text(INQUIRING_SOFTWARE))
                .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
            let (mut version, mut body) = (3, self.exchange(broker, 3, &request, timeout).await?);
            // Every version of the response begins with its error code.
            if body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()) {
                (version, body) = (0, self.exchange(broker, 0, &ApiVersionsRequest::default(), timeout).await?);
            }
            let response = decode::<ApiVersionsRequest>(broker, version, body)?;
            let refused =
                |refusal| ClientError::Refused { broker: broker.clone(), api: ApiVersionsRequest::KEY, refusal };
            Refusal::check(response.error_code, &broker.address).map_err(refused)?;
            let apis = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
            let served: ServedVersions = Arc::new(apis.collect());
            let mut known = self.served.lock();
            if known.len() >= BROKERS_MAX {
                known.clear();
            }
            known.insert(broker.address.clone(), Arc::clone(&served));
            Ok(served)
        })
    }

    async fn exchange<Q: Request>(
        &self,
        broker: &BrokerAddress,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let body = ottla_peer::encode(version, request).map_err(ClientError::Invalid)?;
        if schema::request(Q::KEY, version).is_some_and(|message| guard::has_oversized_string(message, &body)) {
            let why = format!("a name or value exceeds Kafka's limit of {} bytes", guard::STRING_BYTES_MAX);
            return Err(ClientError::Invalid(why));
        }
        self.send_encoded(broker, EncodedRequest { api_key: Q::KEY, version, body }, timeout).await
    }

    async fn send_encoded(
        &self,
        broker: &BrokerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let response = self.transport.send(broker, request, timeout).await;
        if response.is_err() {
            self.served.lock().remove(&broker.address);
        }
        response
    }
}

/// The highest version in both ranges that this program can encode.
fn highest<Q: Request>(wanted: &RangeInclusive<i16>, served: &RangeInclusive<i16>) -> Option<i16> {
    let is_known = |version: &i16| {
        let encoded_as = bridge::via(Q::KEY, *version);
        schema::request(Q::KEY, *version).is_some() && (Q::VERSIONS.min..=Q::VERSIONS.max).contains(&encoded_as)
    };
    (*wanted.start().max(served.start())..=*wanted.end().min(served.end())).rev().find(is_known)
}

fn decode<Q: Request>(broker: &BrokerAddress, version: i16, body: Bytes) -> Result<Q::Response, ClientError> {
    ottla_peer::decode::<Q>(version, body).map_err(|why| {
        let why = format!("{}: cannot decode the response to API {}: {why}", broker.address, Q::KEY);
        ClientError::NoResponse { broker: broker.clone(), api: Q::KEY, failure: PeerFailed::Unanswered(why) }
    })
}
