//! Deprecated adapters for items that earlier releases exported (docs/compatibility.md).
//!
//! Rust allows inherent methods only in the crate that defines a type, so each crate includes its file from this folder
//! with `#[path]`. Removed fields come back through `Deref`.
//!
//! Invariants: an adapter delegates to the current code. The binary calls no adapter: all are deprecated, warnings fail
//! the lints, and `src/tidy` rejects code that silences this warning.

use std::sync::Arc;

use ottla_api::Services;

#[deprecated(note = "use `ShareGroups::follow_connections`")]
pub async fn follow_share_connections(services: Arc<Services>) {
    services.share_groups.clone().follow_connections().await;
}

#[deprecated(note = "use `SharePersister::prune`")]
pub async fn prune_share_state(services: Arc<Services>) {
    services.share_state.clone().prune().await;
}
