//! The reply of a handler: an answer now, an answer later, or none.

use ottla_base::env::BoxFuture;

/// What a handler returns. What must keep the order of the connection was done before it returned.
pub enum Reply<R> {
    /// The answer.
    Now(R),
    /// The answer, later: requests behind this one are handled meanwhile, but answered after it.
    Later(BoxFuture<'static, R>),
    /// No answer is expected (Produce with acks=0).
    Silent,
    /// Closes the connection, to signal an error to a client that expects no answer.
    Close,
}
