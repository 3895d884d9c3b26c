//! The keys of encryption at rest: root keys, which stay outside; data keys, which they wrap; and a node's key ring.
//!
//! Invariants: a key leaves this crate only wrapped, and no error or `Debug` shows one. No key encrypts anything before
//! it is on disk. No nonce is used twice, whatever happens to the disks, because nothing that is stored decides one.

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
pub use key_error::KeyError;
pub use key_ring::KeyRing;
pub use key_settings::KeySettings;
pub use ring_file::{KEY_RING_FILE, MemoryRing, RING_NOTE_FILE, RingNote, RingPlace};
pub use root_keys::{RootKeys, fingerprint, fingerprints};
pub use root_source::new_root_key;

#[cfg(test)]
mod tests;
