//! The error of everything about draining and balancing. Pure.

use ottla_base::error::ErrorCode;
use ottla_client::ClientError;

/// Why nothing was planned, ordered or removed. The texts are sentences without their full stop.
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
                "This cluster cannot drain or balance: its broker or its controller is not Ottla, or runs an older \
                 release. Upgrade all nodes, or move replicas with kafka-reassign-partitions"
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
                "{}. A plan needs Describe on the cluster, starting and cancelling need AlterConfigs, and removing a \
                 node needs Alter",
                String::from(error)
            ),
            BalancingError::Client(error) => error.into(),
        }
    }
}
