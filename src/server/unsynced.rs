//! The metadata store of a node whose data is thrown away: no write waits for the disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_base::meta_store::{MetaStore, StoreWrite};

pub(super) struct UnsyncedStore(pub Arc<dyn MetaStore>);

impl MetaStore for UnsyncedStore {
    fn put_many(&self, writes: Vec<StoreWrite>, _sync: bool) -> io::Result<()> {
        self.0.put_many(writes, false)
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.0.scan(from, to)
    }

    fn back_up(&self, to: &Path) -> io::Result<()> {
        self.0.back_up(to)
    }
}
