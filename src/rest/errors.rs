//! Maps Kafka errors to the error codes of Confluent's REST Proxy. Pure.

use ottla_base::error::ErrorCode;
use ottla_client::{ClientError, is_retriable};
use ottla_web::WebError;

/// The HTTP error for a failed Kafka call. Mistakes by the caller map to 4xx, and 50003 is retriable.
pub(crate) fn kafka_error(error: ClientError) -> WebError {
    let code = match error.code() {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => 40301,
        ErrorCode::SaslAuthenticationFailed => 40101,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::GroupIdNotFound => 40403,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => 413,
        ErrorCode::ThrottlingQuotaExceeded => 42901,
        ErrorCode::BrokerNotAvailable => 50302,
        code if is_retriable(code) => 50003,
        ErrorCode::UnknownServerError
        | ErrorCode::CorruptMessage
        | ErrorCode::UnknownProducerId
        | ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::InvalidProducerEpoch => 50002,
        _ => 40002,
    };
    WebError::new(code, String::from(error))
}

pub(crate) fn topic_not_found(topic: &str) -> WebError {
    WebError::new(40401, format!("Topic {topic} not found."))
}

pub(crate) fn partition_not_found(topic: &str, partition: i32) -> WebError {
    WebError::new(40402, format!("Partition {partition} of topic {topic} not found."))
}
