//! Client errors, which identify the broker, the API and the error code.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use ottla_admin::framing::ADMIN_API;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_peer::{Address, PeerRequestError};
use ottla_wire::schema;

/// A broker that a request can be sent to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BrokerAddress {
    /// `None` for a bootstrap address.
    pub id: Option<BrokerId>,
    pub address: Address,
}

/// An error code in a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    pub code: ErrorCode,
    /// What the error refers to, such as `orders-0` or `group billing`.
    pub subject: String,
    /// The broker's error message; empty if it sent none.
    pub message: String,
}

/// The reason that a call failed. `api` is the API key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientError {
    /// No known broker can take the request: none responds, or a partition has no leader.
    Unavailable { code: ErrorCode, why: String },
    /// Fresh metadata does not have the partition. Never retried.
    NoSuchPartition { topic: String, partition: PartitionIndex },
    /// The connection failed or the request timed out; `failure` says whether it may have taken effect.
    NoResponse { broker: BrokerAddress, api: i16, failure: PeerRequestError },
    /// The broker supports none of the `wanted` versions. `served` is `None` if it does not support the API at all.
    NoCommonVersion {
        broker: BrokerAddress,
        api: i16,
        wanted: RangeInclusive<i16>,
        served: Option<RangeInclusive<i16>>,
    },
    /// The broker responded with an error code.
    Refused { broker: BrokerAddress, api: i16, refusal: Refusal },
    /// The request cannot be encoded, or its batch is malformed. Nothing was sent.
    Invalid(String),
    /// The retry policy's timeout expired. Never retried.
    TimedOut { after: Duration, last: Box<ClientError> },
}

/// The latest errors of a client and its clones.
#[derive(Default)]
pub(crate) struct RecentErrors {
    pub denial: Option<ClientError>,
    pub retriable: Option<ClientError>,
}

impl Refusal {
    /// Returns an error for every code other than 0.
    pub fn check(code: i16, subject: impl fmt::Display) -> Result<(), Refusal> {
        Refusal::check_with(code, subject, None)
    }

    /// As [`Refusal::check`], for a response that has an error message.
    pub fn check_with(code: i16, subject: impl fmt::Display, message: Option<&StrBytes>) -> Result<(), Refusal> {
        if code == 0 {
            return Ok(());
        }
        let message = message.map(|message| message.to_string()).unwrap_or_default();
        Err(Refusal { code: ErrorCode::from_code(code), subject: subject.to_string(), message })
    }

    /// The error for a response that omits the requested topic or partition, as a throttled Fetch response does.
    /// Retriable.
    pub fn missing(subject: impl fmt::Display) -> Refusal {
        let message = "missing from the response".to_owned();
        Refusal { code: ErrorCode::UnknownTopicOrPartition, subject: subject.to_string(), message }
    }
}

impl ClientError {
    /// The broker's error code, or the one that Kafka's clients use for such a failure.
    pub fn code(&self) -> ErrorCode {
        match self {
            ClientError::Unavailable { code, .. } => *code,
            ClientError::NoSuchPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            ClientError::NoResponse { .. } => ErrorCode::NetworkException,
            ClientError::NoCommonVersion { .. } => ErrorCode::UnsupportedVersion,
            ClientError::Refused { refusal, .. } => refusal.code,
            ClientError::Invalid(_) => ErrorCode::InvalidRequest,
            ClientError::TimedOut { last, .. } => last.code(),
        }
    }

    /// True if an admin request failed because the broker is Kafka, or an Ottla version that does not support the
    /// request.
    pub fn lacks_facts(&self) -> bool {
        match self {
            ClientError::NoCommonVersion { api, .. } => *api == ADMIN_API,
            ClientError::Refused { api, refusal, .. } => {
                *api == ADMIN_API && refusal.code == ErrorCode::UnsupportedVersion
            }
            ClientError::TimedOut { last, .. } => last.lacks_facts(),
            _ => false,
        }
    }

    /// Replaces the error's subject, for a caller that has more context about the request.
    pub fn about(mut self, subject: impl fmt::Display) -> ClientError {
        let last = match &mut self {
            ClientError::TimedOut { last, .. } => &mut **last,
            other => other,
        };
        if let ClientError::Refused { refusal, .. } = last {
            refusal.subject = subject.to_string();
        }
        self
    }
}

/// The short message that commands print. Unlike `Display`, it omits which broker rejected which API.
impl From<ClientError> for String {
    fn from(error: ClientError) -> String {
        match error {
            ClientError::NoResponse { failure, .. } => failure.to_string(),
            ClientError::Refused { refusal, .. } => refusal.to_string(),
            ClientError::TimedOut { after, last } => {
                format!("{}; tried for {} seconds", String::from(*last), after.as_secs())
            }
            other => other.to_string(),
        }
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |api: &i16| match *api {
            ADMIN_API => "an admin request",
            api => schema::api_name(api).unwrap_or("an unknown API"),
        };
        match self {
            ClientError::Unavailable { why, .. } | ClientError::Invalid(why) => f.write_str(why),
            ClientError::NoSuchPartition { topic, partition } => write!(f, "{topic}-{partition} does not exist"),
            ClientError::NoResponse { broker, api, failure } => {
                write!(f, "no response from {broker} to {}: {failure}", name(api))
            }
            ClientError::NoCommonVersion { broker, api: ADMIN_API, .. } => {
                write!(f, "{broker} does not support this request: it is not Ottla, or runs an older version")
            }
            ClientError::NoCommonVersion { broker, api, served: None, .. } => {
                write!(
                    f,
                    "{broker} does not support {}: it may be a controller, or it may run an older version",
                    name(api)
                )
            }
            ClientError::NoCommonVersion { broker, api, wanted, served: Some(served) } => {
                let wanted = range(wanted);
                let served = range(served);
                write!(f, "{broker} supports {} versions {served}, but this client requires {wanted}", name(api))
            }
            ClientError::Refused { broker, api, refusal } => write!(f, "{broker} rejected {}: {refusal}", name(api)),
            ClientError::TimedOut { after, last } => write!(f, "{last}; tried for {after:?}"),
        }
    }
}

impl std::error::Error for ClientError {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.message {
            "" => write!(f, "{}: {}", self.subject, self.code),
            message => write!(f, "{} ({message}): {}", self.subject, self.code),
        }
    }
}

impl From<Address> for BrokerAddress {
    fn from(address: Address) -> BrokerAddress {
        BrokerAddress { id: None, address }
    }
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) => write!(f, "broker {id} ({})", self.address),
            None => write!(f, "the broker at {}", self.address),
        }
    }
}

fn range(versions: &RangeInclusive<i16>) -> String {
    format!("{}-{}", versions.start(), versions.end())
}
