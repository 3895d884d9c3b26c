//! The latest errors of a client and its clones, so that a command can explain why it waits or why it failed.

use crate::client::KafkaClient;
use crate::error::ClientError;
use crate::retry::is_retriable;
use ottla_base::error::ErrorCode;

/// The latest authorization error since the last call.
pub fn take_denial(client: &KafkaClient) -> Option<ClientError> {
    client.negotiator.recent_errors.lock().denial.take()
}

/// The latest retriable error since the last call.
pub fn take_retriable_error(client: &KafkaClient) -> Option<ClientError> {
    client.negotiator.recent_errors.lock().retriable.take()
}

impl KafkaClient {
    pub(crate) fn note_error(&self, error: &ClientError) {
        match error.code() {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => {
                self.negotiator.recent_errors.lock().denial = Some(error.clone());
            }
            code if is_retriable(code) => self.negotiator.recent_errors.lock().retriable = Some(error.clone()),
            _ => {}
        }
    }
}
