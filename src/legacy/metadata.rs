//! Adapters that are compiled into `ottla-metadata`.

use std::sync::atomic::Ordering;

use crate::Metadata;

impl Metadata {
    #[deprecated(note = "use `quorum_figures().unclean_elections`")]
    pub fn unclean_elections(&self) -> u64 {
        self.quorum_figures().unclean_elections.load(Ordering::Relaxed)
    }
}
