//! Starts and stops a broker.

#[doc(hidden)]
pub use ottla_server::{AdminCommand, AdminResponse, SOCKET, SimulatedDisks, check_security};
#[doc(no_inline)]
pub use ottla_server::{Server, Start};
