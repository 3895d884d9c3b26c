//! The callback through which Produce validates records against the schema registry. The registry is a client of the
//! broker, so the server injects it.

use bytes::Bytes;

use ottla_base::env::BoxFuture;
use ottla_config::SubjectStrategy;
use ottla_records::ProduceRejected;

/// Validates a topic's well-formed batch, using the subject strategies for keys and for values.
pub type SchemaCheck = Box<
    dyn Fn(String, [Option<SubjectStrategy>; 2], Bytes) -> BoxFuture<'static, Result<(), ProduceRejected>>
        + Send
        + Sync,
>;
