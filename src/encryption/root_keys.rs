//! The root keys. The first key is used for wrapping, and any of them can be used for unwrapping.
//!
//! Invariant: once this process has loaded a key, the key stays available even if a reload no longer finds it. Anything
//! that it wrapped can therefore still be rewrapped.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::hmac;
use parking_lot::RwLock;

use crate::data_key::{DataKey, KeyBytes, key_id_of};
use crate::key_error::KeyError;
use crate::root_source;

/// The keys that `ottla.encryption.root.key` provides. Clones share them.
#[derive(Clone)]
pub struct RootKeys {
    source: Option<Arc<str>>,
    /// Never empty. The id of each is its fingerprint.
    keys: Arc<RwLock<Vec<DataKey>>>,
}

impl RootKeys {
    /// Reads the keys from `file:PATH`, `env:NAME` or `command:COMMAND`. Blocking.
    pub fn load(source: &str) -> Result<RootKeys, KeyError> {
        Ok(RootKeys::of(Some(source.into()), root_source::read(source)?))
    }

    /// Parses the keys in `text`, which has the same format as a root key source.
    pub fn from_lines(text: &str) -> Result<RootKeys, KeyError> {
        Ok(RootKeys::of(None, root_source::parse(text.as_bytes()).map_err(KeyError::Unusable)?))
    }

    /// Reads the source again; its first key becomes the current one. A failure changes nothing. Blocking.
    pub fn reload(&self) -> Result<(), KeyError> {
        let Some(source) = &self.source else { return Ok(()) };
        let mut loaded: Vec<DataKey> = root_source::read(source)?.into_iter().map(root_key).collect();
        let mut keys = self.keys.write();
        keys.retain(|held| loaded.iter().all(|key| key.id() != held.id()));
        loaded.append(&mut keys);
        *keys = loaded;
        Ok(())
    }

    /// The fingerprint of the current key: 16 hexadecimal digits, from which the key cannot be computed.
    pub fn fingerprint(&self) -> String {
        fingerprint(self.current().id())
    }

    /// Encrypts `key` with the current root key. Unwrapping it needs the same `context`.
    pub fn wrap(&self, key: &DataKey, context: &[u8]) -> Vec<u8> {
        self.encrypt(context, &[&key.id().to_be_bytes()[..], key.material()].concat())
    }

    /// Decrypts the output of [`RootKeys::wrap`], using whichever root key wrapped it.
    pub fn unwrap(&self, wrapped: &[u8], context: &[u8]) -> Result<DataKey, KeyError> {
        let plain = self.decrypt(context, wrapped)?;
        let (id, material) = plain.split_first_chunk().ok_or(KeyError::Changed)?;
        Ok(DataKey::of(u64::from_be_bytes(*id), material.try_into().map_err(|_| KeyError::Changed)?))
    }

    /// True if `wrapped` was wrapped with the current root key.
    pub fn is_current(&self, wrapped: &[u8]) -> bool {
        key_id_of(wrapped) == Some(self.current().id())
    }

    pub(crate) fn encrypt(&self, associated: &[u8], plain: &[u8]) -> Vec<u8> {
        self.current().encrypt(associated, plain)
    }

    pub(crate) fn decrypt(&self, associated: &[u8], stored: &[u8]) -> Result<Vec<u8>, KeyError> {
        let id = key_id_of(stored).ok_or(KeyError::Changed)?;
        let keys = self.keys.read();
        let Some(key) = keys.iter().find(|key| key.id() == id) else {
            let given = keys.iter().map(|key| fingerprint(key.id())).collect();
            return Err(KeyError::OtherRoot { needed: fingerprint(id), given });
        };
        key.decrypt(associated, stored)
    }

    fn of(source: Option<Arc<str>>, materials: Vec<KeyBytes>) -> RootKeys {
        RootKeys { source, keys: Arc::new(RwLock::new(materials.into_iter().map(root_key).collect())) }
    }

    fn current(&self) -> DataKey {
        self.keys.read()[0].clone()
    }
}

impl fmt::Debug for RootKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RootKeys({})", self.fingerprint())
    }
}

/// The fingerprint of the root key with this id.
pub fn fingerprint(id: u64) -> String {
    format!("{id:016x}")
}

fn root_key(material: KeyBytes) -> DataKey {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &material), b"ottla root key fingerprint");
    let id = tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    DataKey::of(u64::from_be_bytes(*id), material)
}

/// The fingerprints of all keys that `root` can unwrap with, the current one first.
pub fn fingerprints(root: &RootKeys) -> Vec<String> {
    root.keys.read().iter().map(|key| fingerprint(key.id())).collect()
}
