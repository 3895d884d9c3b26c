//! The mirrors of this broker, as their inquiries see them. They run above this crate, so the server hands them in.

use ottla_admin::mirrors::{MirrorCommand, MirrorsReport};
use ottla_base::env::BoxFuture;
use ottla_base::error::ApiError;

/// Carries out a command, and gives the topics that it concerns.
type CommandHandler = Box<dyn Fn(MirrorCommand) -> BoxFuture<'static, Result<Vec<String>, ApiError>> + Send + Sync>;

/// Neither of these asks what the client may do.
pub struct MirrorDesk {
    pub order: CommandHandler,
    pub report: Box<dyn Fn() -> MirrorsReport + Send + Sync>,
}
