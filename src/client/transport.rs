//! How the bytes of a request reach a broker.

use std::time::Duration;

use bytes::Bytes;

use crate::error::{BrokerAddress, ClientError};
use ottla_base::env::{BoxFuture, Env};

/// A request body, and the values for its header.
#[derive(Clone, Debug)]
pub struct EncodedRequest {
    pub api_key: i16,
    pub version: i16,
    pub body: Bytes,
}

/// Carries requests to brokers: over the network, or through the dispatch of the broker in this process.
pub trait Transport: Send + Sync {
    /// The process's source of time and randomness.
    fn env(&self) -> &Env;

    /// Sends a request once, and returns the body of its response within `timeout`.
    fn send<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>>;
}
