//! Small conversions between Ottla's types and the protocol crate's.
//!
//! Invariants: pure. An empty message becomes null, because clients then print their default text for the error code.

use kafka_protocol::messages::BrokerId as WireBrokerId;
use kafka_protocol::protocol::StrBytes;

use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, java_string_hash};
pub use ottla_broker::translate::{text, topic_name};
pub use ottla_security::acl::java_address as address;

/// Converts broker IDs to the protocol crate's type, preserving their order.
pub fn broker_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().map(|id| WireBrokerId(id.0)).collect()
}

/// Converts the broker IDs in a request to Ottla's type, preserving their order.
pub fn from_wire_broker_ids(ids: &[WireBrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

/// Sorts groups, or members, by name as Kafka lists them: in the order of its hash tables (`BaseHashTable.findSlot`),
/// which users see in the output of its tools.
pub fn sort_as_kafka<T>(listed: &mut [T], name: impl Fn(&T) -> &str) {
    listed.sort_by_cached_key(|one| {
        i64::from(java_string_hash(name(one))).wrapping_mul(-7_046_029_254_386_353_131) as u64
    });
}

/// Returns the text for an `ErrorMessage` field, or null if there is none.
pub fn message(error: &ApiError) -> Option<StrBytes> {
    (!error.message.is_empty()).then(|| text(&error.message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::error::ErrorCode;

    #[test]
    fn names_have_the_order_of_a_real_kafka() {
        let mut groups = ["grp-1", "grp-2", "grp-3", "grp-4", "grp-5"];
        sort_as_kafka(&mut groups, |name| name);
        assert_eq!(groups, ["grp-2", "grp-4", "grp-1", "grp-3", "grp-5"]);
    }

    #[test]
    fn an_empty_message_is_null() {
        assert_eq!(message(&ApiError::from(ErrorCode::UnknownTopicOrPartition)), None);
        let refused = ApiError::new(ErrorCode::InvalidConfig, "no such key");
        assert_eq!(message(&refused).as_deref(), Some("no such key"));
    }
}
