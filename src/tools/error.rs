//! The error type of the commands whose callers do not branch on the cause. Pure.

use ottla_client::ClientError;

ottla_base::message_error! {
    /// Why a command failed, or its input is invalid. The CLI and the console show the message.
    pub struct ToolError;
}

impl From<ClientError> for ToolError {
    fn from(error: ClientError) -> ToolError {
        ToolError(error.into())
    }
}
