//! Conversion to the protocol crate's string type.

use kafka_protocol::protocol::StrBytes;

/// A copy of `text` for a field of a request. Topic names and group ids are made from it with `into`.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
