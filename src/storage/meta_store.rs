//! The metadata quorum's store on a real disk: a separate small engine with its own synced log.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::engine::{SmallStore, StorageFailure};
use ottla_base::meta_store::{MetaStore, StoreWrite};
use ottla_encryption::{EncryptedStore, KeyRing};

/// The store in a directory.
pub struct RocksMetaStore(SmallStore);

impl RocksMetaStore {
    /// Opens or creates the store; fails if it is damaged. Blocking.
    pub fn open(directory: &Path) -> io::Result<RocksMetaStore> {
        SmallStore::open(directory).map(RocksMetaStore).map_err(failed)
    }

    /// Opens the store without checks, keeping whatever can be read. Blocking.
    pub fn open_unchecked(directory: &Path) -> io::Result<RocksMetaStore> {
        SmallStore::open_unchecked(directory).map(RocksMetaStore).map_err(failed)
    }

    /// The store with its values encrypted, if there is a `ring`; see [`EncryptedStore::open`]. Blocking.
    pub fn with_ring(self, ring: Option<&KeyRing>) -> io::Result<Arc<dyn MetaStore>> {
        let files = self.0.clone();
        EncryptedStore::open(Arc::new(self), ring, || files.purge().map_err(failed))
    }
}

fn failed(failure: StorageFailure) -> io::Error {
    io::Error::other(failure)
}

impl MetaStore for RocksMetaStore {
    fn put_many(&self, writes: Vec<StoreWrite>, sync: bool) -> io::Result<()> {
        self.0.put_many(writes, sync).map_err(failed)
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.value(key).map_err(failed)
    }

    fn scan(&self, from: &[u8], to: &[u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.0.rows(from, to).map_err(failed)
    }

    fn back_up(&self, to: &Path) -> io::Result<()> {
        self.0.back_up(to).map_err(failed)
    }
}
