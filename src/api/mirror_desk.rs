//! The interface through which admin requests reach this broker's mirrors. Mirrors run in a layer above this crate, so
//! the server injects it.

use ottla_admin::mirrors::{MirrorCommand, MirrorsReport};
use ottla_base::env::BoxFuture;
use ottla_base::error::ApiError;

/// Executes a mirror command, and returns the affected topics.
type CommandHandler = Box<dyn Fn(MirrorCommand) -> BoxFuture<'static, Result<Vec<String>, ApiError>> + Send + Sync>;

/// The callbacks that control mirrors and report their state. Neither checks the client's permissions.
pub struct MirrorControl {
    pub order: CommandHandler,
    pub report: Box<dyn Fn() -> MirrorsReport + Send + Sync>,
}
