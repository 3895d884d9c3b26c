//! Strings in the form of the protocol crate.

use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::protocol::StrBytes;

/// A string as the protocol crate holds it.
pub fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// A topic name as the protocol crate holds it.
pub fn topic_name(name: &str) -> WireTopicName {
    WireTopicName(text(name))
}
