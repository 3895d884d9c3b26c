//! The REST proxy: Kafka over HTTP, compatible with Confluent's REST Proxy API.
//!
//! ```text
//!  service                      routes a request to its API version
//!  v2         v3                the routes of each version
//!  proxy                        the state that is kept between requests:
//!  producing  producer_pool     writes records to a topic, with pooled idempotent producers
//!  instances                    the consumer instances of v2
//!  errors     format            pure: maps Kafka errors to HTTP errors; media types
//! ```
//!
//! Invariant: the proxy accesses the broker only as a Kafka client, with the caller's permissions and quotas.
//!
//! Test suites in `compat-tests`: `rest`, `http-limits`, `public-api`.

mod errors;
mod format;
mod instances;
mod producer_pool;
mod producing;
mod proxy;
mod service;
mod v2;
mod v3;

pub use instances::RestSettings;
pub use proxy::{RestProxy, RestProxyMetrics};
