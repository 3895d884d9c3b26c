//! The reply of a handler: an immediate response, a deferred response, or none.

use ottla_base::env::BoxFuture;

/// The result of a handler. All work that must follow the connection's request order is complete before the handler
/// returns.
pub enum Reply<R> {
    /// An immediate response.
    Now(R),
    /// A deferred response. Later requests are handled in the meantime, but their responses are sent after this one.
    Later(BoxFuture<'static, R>),
    /// No response is expected (Produce with acks=0).
    Silent,
    /// Closes the connection, to signal an error to a client that expects no response.
    Close,
}
