//! The error type for setting up the demo shop.

use std::fmt;

use crate::records::SchemaLoadFailure;
use ottla_client::ClientError;

/// Why the shop could not be set up.
#[derive(Debug)]
pub enum DemoError {
    Cluster(ClientError),
    /// A topic with one of the shop's names already contains records that the shop did not write.
    ForeignTopic(&'static str),
    Schema {
        subject: String,
        failure: SchemaLoadFailure,
    },
}

impl From<ClientError> for DemoError {
    fn from(error: ClientError) -> DemoError {
        DemoError::Cluster(error)
    }
}

impl fmt::Display for DemoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DemoError::Cluster(error) => write!(f, "cannot set up the shop's topics: {error}"),
            DemoError::ForeignTopic(topic) => write!(
                f,
                "topic {topic} already has records, and lacks the demo's retention settings, which would delete \
                 them. Use another --data-dir or --seed, or delete the topic"
            ),
            DemoError::Schema { subject, failure } => {
                write!(f, "cannot register subject {subject}: {}", String::from(failure.clone()))
            }
        }
    }
}
