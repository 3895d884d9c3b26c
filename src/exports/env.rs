//! The clock, tasks and sockets that a broker runs on.

#[doc(no_inline)]
pub use ottla_base::env::Env;
#[doc(hidden)]
pub use ottla_base::env::{
    BoxFuture, Duplex, Listener, LocalListener, Net, ReusedTimer, canonical_host_name, deferring, notify_soon,
};
#[doc(hidden)]
#[allow(deprecated)]
pub use ottla_base::legacy::WakeRelay;

#[doc(hidden)]
pub mod memory {
    pub use ottla_base::env::memory::MemoryNetwork;
}
