//! The error type for draining and balancing. Pure.

use ottla_base::error::ErrorCode;
use ottla_client::ClientError;

/// Why planning, starting a job or removing a node failed. Messages are sentences without a final period.
#[derive(Debug)]
pub enum BalancingError {
    NotFound(String),
    Invalid(String),
    Client(ClientError),
}

impl From<ClientError> for BalancingError {
    fn from(error: ClientError) -> BalancingError {
        match error.lacks_facts() {
            true => BalancingError::Invalid(
                "This cluster does not support draining or balancing: the broker or controller is not Ottla, or runs \
                 an earlier version. Upgrade all nodes, or move replicas with kafka-reassign-partitions"
                    .into(),
            ),
            false => BalancingError::Client(error),
        }
    }
}

impl From<BalancingError> for String {
    fn from(error: BalancingError) -> String {
        match error {
            BalancingError::NotFound(why) | BalancingError::Invalid(why) => why,
            BalancingError::Client(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => format!(
                "{}. Balancing needs permissions on the cluster. Viewing a plan requires Describe permission, starting \
                 and cancelling require AlterConfigs permission, and removing a node requires Alter permission",
                String::from(error)
            ),
            BalancingError::Client(error) => error.into(),
        }
    }
}
