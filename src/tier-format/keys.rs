//! The encryption keys of tiered storage, stored as `keys/<id>`. Each is wrapped by the root key, which all nodes have.
//!
//! Invariants: a key is in the bucket before it encrypts anything. Its object is rewritten only to wrap it with a new
//! root key, or because the object was lost. Unwrapped keys stay in memory until the manifest no longer lists them.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::tier_error::TierError;
use ottla_base::env::Env;
use ottla_encryption::{DataKey, RootKeys, key_id_of};
use ottla_image::tier::TierManifest;
use ottla_tier_store::Bucket;

/// The keys of one cluster's tier.
pub struct TierKeys {
    env: Env,
    bucket: Bucket,
    root: Option<RootKeys>,
    known: Mutex<BTreeMap<u64, DataKey>>,
}

impl TierKeys {
    pub(crate) fn new(env: &Env, bucket: Bucket, root: Option<RootKeys>) -> TierKeys {
        TierKeys { env: env.clone(), bucket, root, known: Mutex::default() }
    }

    pub fn root(&self) -> Option<&RootKeys> {
        self.root.as_ref()
    }

    /// The key with this id; [`TierError::Missing`] once it is destroyed.
    pub async fn get(&self, id: u64) -> Result<DataKey, TierError> {
        if let Some(key) = self.known.lock().get(&id) {
            return Ok(key.clone());
        }
        let name = name_of(id);
        let wrapped = self.bucket.get(&name).await.map_err(|error| TierError::of(&name, error))?;
        let key = self.unwrap(&wrapped, &name).await?;
        Ok(self.known.lock().entry(id).or_insert(key).clone())
    }

    /// Creates a new key and stores it in the bucket.
    pub async fn create(&self) -> Result<DataKey, TierError> {
        let key = DataKey::generate();
        self.put(&key).await?;
        self.known.lock().insert(key.id(), key.clone());
        Ok(key)
    }

    /// Rewraps a key with the current root key, unless that root key already wraps it.
    pub async fn rewrap(&self, id: u64) -> Result<(), TierError> {
        let name = name_of(id);
        let wrapped = self.bucket.get(&name).await.map_err(|error| TierError::of(&name, error))?;
        match self.require_root_keys()?.is_current(&wrapped) {
            true => Ok(()),
            false => self.put(&self.unwrap(&wrapped, &name).await?).await,
        }
    }

    /// Reads and unwraps a key's object, whether or not the key is in memory. Returns the id of the root key that wraps
    /// it, even if unwrapping fails.
    pub async fn open_stored(&self, id: u64) -> Result<(Option<u64>, Result<(), TierError>), TierError> {
        let name = name_of(id);
        let wrapped = self.bucket.get(&name).await.map_err(|error| TierError::of(&name, error))?;
        let opened = self.unwrap(&wrapped, &name).await;
        Ok((key_id_of(&wrapped), opened.map(|key| _ = self.known.lock().insert(id, key))))
    }

    /// Writes a key from memory into the bucket again; false if it is not in memory.
    pub async fn reupload(&self, id: u64) -> Result<bool, TierError> {
        let Some(key) = self.known.lock().get(&id).cloned() else { return Ok(false) };
        self.put(&key).await.map(|()| true)
    }

    pub async fn delete(&self, id: u64) -> Result<(), TierError> {
        let name = name_of(id);
        self.bucket.delete(&name).await.map_err(|error| TierError::of(&name, error))
    }

    /// The ids of all keys in the bucket.
    pub async fn list(&self) -> Result<Vec<u64>, TierError> {
        let listed = self.bucket.list("keys").await.map_err(|error| TierError::of("keys", error))?;
        Ok(listed.iter().filter_map(|object| u64::from_str_radix(&object.name, 16).ok()).collect())
    }

    /// Drops from memory the keys that the manifest does not have.
    pub fn forget_others(&self, manifest: &TierManifest) {
        self.known.lock().retain(|id, _| manifest.key(*id).is_some());
    }

    /// Reloads the root keys from their source.
    pub async fn reload_root(&self) -> Result<(), TierError> {
        let root = self.require_root_keys()?.clone();
        self.env.blocking(move || root.reload()).await.map_err(|error| TierError::Unreadable(error.to_string()))
    }

    /// Unwraps the key of the object `name`. Another node may have wrapped it with a root key that was just added to
    /// the root key source.
    pub(crate) async fn unwrap(&self, wrapped: &[u8], name: &str) -> Result<DataKey, TierError> {
        let root = self.require_root_keys()?;
        if let Ok(key) = root.unwrap(wrapped, name.as_bytes()) {
            return Ok(key);
        }
        // The error of the second attempt is more informative.
        let _ = self.reload_root().await;
        root.unwrap(wrapped, name.as_bytes()).map_err(|error| TierError::Unreadable(format!("{name}: {error}")))
    }

    async fn put(&self, key: &DataKey) -> Result<(), TierError> {
        let name = name_of(key.id());
        let wrapped = self.require_root_keys()?.wrap(key, name.as_bytes());
        self.bucket.put(&name, vec![wrapped.into()]).await.map_err(|error| TierError::of(&name, error))
    }

    fn require_root_keys(&self) -> Result<&RootKeys, TierError> {
        let unset = || {
            TierError::Unreadable(
                "the data in tiered storage is encrypted, but ottla.encryption.root.key is not set".into(),
            )
        };
        self.root.as_ref().ok_or_else(unset)
    }
}

fn name_of(id: u64) -> String {
    format!("keys/{id:016x}")
}
