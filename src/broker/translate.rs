//! Converts strings to the types of the protocol crate.

use kafka_protocol::messages::TopicName as WireTopicName;

pub use ottla_client::text;

/// A topic name as the protocol crate holds it.
pub fn topic_name(name: &str) -> WireTopicName {
    WireTopicName(text(name))
}
