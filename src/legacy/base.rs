//! Adapters that are compiled into `ottla-base`.

#![allow(deprecated)]

mod cpu_load;

use std::pin::Pin;

use crate::env::Env;

/// Formerly batched the wake-ups that came from other threads. Tasks are now woken directly.
#[deprecated(note = "await the future directly")]
#[derive(Default)]
pub struct WakeRelay(());

impl WakeRelay {
    #[deprecated(note = "await the future directly")]
    pub async fn run<F: Future>(&self, future: Pin<&mut F>) -> F::Output {
        future.await
    }
}

impl Env {
    #[deprecated(note = "await the future directly")]
    pub fn wake_relay(&self) -> WakeRelay {
        WakeRelay::default()
    }

    /// True if the machine's CPUs were hardly idle between the last two samples. Always false in a simulation.
    #[deprecated(note = "the broker no longer adapts to CPU load")]
    pub fn is_cpu_saturated(&self) -> bool {
        !self.is_simulated() && cpu_load::is_saturated(self.now())
    }
}
