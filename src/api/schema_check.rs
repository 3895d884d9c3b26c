//! The schema registry, as Produce sees it. The registry is a client of the broker, so the server hands it in.

use bytes::Bytes;

use ottla_base::env::BoxFuture;
use ottla_config::SubjectStrategy;
use ottla_records::ProduceRefused;

/// Checks a batch of a topic whose format is sound, by the strategies for keys and for values.
pub type SchemaCheck = Box<
    dyn Fn(String, [Option<SubjectStrategy>; 2], Bytes) -> BoxFuture<'static, Result<(), ProduceRefused>> + Send + Sync,
>;
