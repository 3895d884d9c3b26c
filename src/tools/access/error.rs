//! The error type for operations on users, roles and ACLs.

use ottla_base::error::ErrorCode;
use ottla_client::ClientError;

/// Why users, roles or ACLs could not be read or changed. Messages are sentences without a final period.
#[derive(Debug)]
pub enum AccessError {
    NoAuthorizer,
    NotFound(String),
    Invalid(String),
    Client(ClientError),
}

impl From<ClientError> for AccessError {
    fn from(error: ClientError) -> AccessError {
        match error.code() {
            ErrorCode::SecurityDisabled => AccessError::NoAuthorizer,
            _ => AccessError::Client(error),
        }
    }
}

impl From<AccessError> for String {
    fn from(error: AccessError) -> String {
        match error {
            AccessError::NoAuthorizer => {
                "This cluster has no authorizer, so it has no ACLs or roles and allows all requests. To enable \
                 authorization, set super.users and \
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer on every node"
                    .into()
            }
            AccessError::NotFound(why) | AccessError::Invalid(why) => why,
            AccessError::Client(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
                format!(
                    "{}. Listing requires Describe permission on the cluster, and changes require Alter permission",
                    String::from(error)
                )
            }
            AccessError::Client(error) => error.into(),
        }
    }
}
