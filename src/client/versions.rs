//! Version negotiation: each request uses the highest version supported by its caller, Ottla and the broker.
//!
//! Invariant: a broker's supported versions are requested once, and again after a request to it got no response,
//! because it may have been restarted with a different release.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::{Request, VersionRange};
use parking_lot::Mutex;

use crate::error::{BrokerAddress, ClientError, RecentErrors, Refusal};
use crate::text::text;
use crate::transport::{EncodedRequest, Transport};
use ottla_admin::framing::{ADMIN_API, ADMIN_SOFTWARE_NAME};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_peer::{Address, PeerRequestError};
use ottla_wire::{bridge, guard, schema};

/// The maximum number of brokers whose versions are cached. A full cache is cleared.
const BROKERS_MAX: usize = 1000;

/// The versions in which a request has the meaning that its caller intends. Converted from a range or a number.
#[derive(Clone, Debug)]
pub enum Versions {
    /// The highest of these that the broker serves.
    Within(RangeInclusive<i16>),
    /// Exactly this version, without querying the broker. Used for probes, and between brokers of one cluster.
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
pub(crate) type SupportedApiVersions = Arc<BTreeMap<i16, RangeInclusive<i16>>>;

/// Encodes requests in a version that their broker serves, and decodes the responses.
pub(crate) struct VersionNegotiator {
    transport: Box<dyn Transport>,
    served: Mutex<BTreeMap<Address, SupportedApiVersions>>,
    pub(crate) recent_errors: Mutex<RecentErrors>,
}

impl VersionNegotiator {
    pub(crate) fn new(transport: Box<dyn Transport>) -> VersionNegotiator {
        VersionNegotiator { transport, served: Mutex::default(), recent_errors: Mutex::default() }
    }

    pub(crate) fn env(&self) -> &Env {
        self.transport.env()
    }

    /// Sends a request to one broker, once.
    ///
    /// This function is compiled for each type of request in each crate, so its steps are not generic.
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
                let served = self.served(broker, timeout).await?;
                self.negotiate(broker, &served, Encodable { api: Q::KEY, versions: Q::VERSIONS }, wanted)?
            }
        };
        decode::<Q>(broker, version, self.send_encoded(broker, encode(version, request)?, timeout).await?)
    }

    /// Sends the body of an admin request to one broker, once, if that broker supports the private API.
    pub(crate) async fn send_admin_request(
        &self,
        broker: &BrokerAddress,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let served = self.served(broker, timeout).await?.get(&ADMIN_API).cloned();
        if !served.as_ref().is_some_and(|served| served.contains(&0)) {
            self.served.lock().remove(&broker.address);
            let broker = broker.clone();
            let api = ADMIN_API;
            return Err(ClientError::NoCommonVersion { broker, api, wanted: 0..=0, served });
        }
        self.send_encoded(broker, EncodedRequest { api_key: ADMIN_API, version: 0, body }, timeout).await
    }

    /// The versions that a broker serves.
    pub(crate) fn served<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<SupportedApiVersions, ClientError>> {
        Box::pin(async move {
            if let Some(served) = self.served.lock().get(&broker.address) {
                return Ok(Arc::clone(served));
            }
            let request = ApiVersionsRequest::default()
                .with_client_software_name(text(ADMIN_SOFTWARE_NAME))
                .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
            let mut version = 3;
            let mut body = self.send_encoded(broker, encode(version, &request)?, timeout).await?;
            // Every version of the response begins with its error code.
            if body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()) {
                version = 0;
                body = self.send_encoded(broker, encode(version, &ApiVersionsRequest::default())?, timeout).await?;
            }
            let response = decode::<ApiVersionsRequest>(broker, version, body)?;
            let refused =
                |refusal| ClientError::Refused { broker: broker.clone(), api: ApiVersionsRequest::KEY, refusal };
            Refusal::check(response.error_code, &broker.address).map_err(refused)?;
            let apis = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
            let served: SupportedApiVersions = Arc::new(apis.collect());
            let mut known = self.served.lock();
            if known.len() >= BROKERS_MAX {
                known.clear();
            }
            known.insert(broker.address.clone(), Arc::clone(&served));
            Ok(served)
        })
    }

    /// The highest wanted version that the broker serves and that Ottla can encode.
    fn negotiate(
        &self,
        broker: &BrokerAddress,
        served: &SupportedApiVersions,
        encodable: Encodable,
        wanted: RangeInclusive<i16>,
    ) -> Result<i16, ClientError> {
        let served = served.get(&encodable.api).cloned();
        let highest = served.as_ref().and_then(|served| {
            let common = *wanted.start().max(served.start())..=*wanted.end().min(served.end());
            common.rev().find(|version| encodable.includes(*version))
        });
        highest.ok_or_else(|| {
            // The broker may be upgraded before the next call.
            self.served.lock().remove(&broker.address);
            ClientError::NoCommonVersion { broker: broker.clone(), api: encodable.api, wanted, served }
        })
    }

    fn send_encoded<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        Box::pin(async move {
            let response = self.transport.send(broker, request, timeout).await;
            if response.is_err() {
                self.served.lock().remove(&broker.address);
            }
            response
        })
    }
}

/// An API, and the versions of it that the protocol crate encodes.
struct Encodable {
    api: i16,
    versions: VersionRange,
}

impl Encodable {
    /// True also for a version that the bridge converts from one of these.
    fn includes(&self, version: i16) -> bool {
        let encoded_as = bridge::via(self.api, version);
        schema::request(self.api, version).is_some() && (self.versions.min..=self.versions.max).contains(&encoded_as)
    }
}

fn encode<Q: Request>(version: i16, request: &Q) -> Result<EncodedRequest, ClientError> {
    let body = ottla_peer::encode(version, request).map_err(|error| ClientError::Invalid(error.into()))?;
    check_strings(EncodedRequest { api_key: Q::KEY, version, body })
}

fn check_strings(request: EncodedRequest) -> Result<EncodedRequest, ClientError> {
    let message = schema::request(request.api_key, request.version);
    if message.is_some_and(|message| guard::has_oversized_string(message, &request.body)) {
        let why = format!("a name or value exceeds Kafka's limit of {} bytes", guard::STRING_BYTES_MAX);
        return Err(ClientError::Invalid(why));
    }
    Ok(request)
}

fn decode<Q: Request>(broker: &BrokerAddress, version: i16, body: Bytes) -> Result<Q::Response, ClientError> {
    ottla_peer::decode::<Q>(version, body).map_err(|why| {
        let why = format!("{}: cannot decode the response to API {}: {why}", broker.address, Q::KEY);
        ClientError::NoResponse { broker: broker.clone(), api: Q::KEY, failure: PeerRequestError::Unanswered(why) }
    })
}
