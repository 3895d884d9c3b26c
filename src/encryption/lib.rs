//! Key management for encryption at rest. Root keys are stored outside Ottla, and wrap the data keys in each node's key
//! ring.
//!
//! Main modules:
//! * `root_source` and `root_keys` load the root keys.
//! * `data_key` encrypts data with AES-256-GCM.
//! * `key_ring` and `ring_file` hold and store a node's keys.
//! * `encrypted_store` encrypts the values of the metadata store.
//!
//! Invariants:
//! * A key leaves this crate only in wrapped form. No error message or `Debug` output contains a key.
//! * No key is used for encryption before it is on disk.
//! * No nonce is reused, whatever happens to the disks, because no nonce is derived from stored state.
//!
//! Test suites in `compat-tests`: `erasure`, `encryption`.

mod data_key;
mod encrypted_store;
mod key_error;
mod key_ring;
mod key_settings;
mod ring_file;
mod root_keys;
mod root_source;

pub use data_key::{DataKey, ENCRYPTION_OVERHEAD_BYTES, key_id_of};
pub use encrypted_store::EncryptedStore;
pub use key_error::{KeyError, RETIRED};
pub use key_ring::KeyRing;
pub use key_settings::KeySettings;
pub use ring_file::{KEY_RING_FILE, KeyRingLocation, KeyRingMarker, MemoryRing, RING_MARKER_FILE};
pub use root_keys::{RootKeys, fingerprint, fingerprints};
pub use root_source::new_root_key;

#[cfg(test)]
mod tests;
