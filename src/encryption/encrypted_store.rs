//! A metadata store that encrypts its values. Row keys stay in plaintext, because they contain only letters and
//! numbers.
//!
//! Invariants: either all values are encrypted and the store has the marker row, or no value is. Each encrypted value
//! is bound to its row.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::data_key::{DataKey, key_id_of};
use crate::key_error::KeyError;
use crate::key_ring::{KeyRing, METADATA};
use ottla_base::meta_store::{MetaStore, StoreWrite};

/// The row that marks a store as encrypted. Its value, one of the next two constants, shows whether old files may still
/// hold plaintext values.
const MARKER_KEY: &[u8] = b"~encrypted";
const CONVERTED: &[u8] = &[0];
const PURGED: &[u8] = &[1];

type PlainRows = Vec<(Vec<u8>, Vec<u8>)>;

/// A metadata store that wraps another one and encrypts its values.
pub struct EncryptedStore {
    inner: Arc<dyn MetaStore>,
    ring: KeyRing,
    key: DataKey,
}

impl EncryptedStore {
    /// Opens `inner`, with encryption if there is a key ring. Existing plaintext values are first encrypted, in one
    /// write; `purge` must then remove their old bytes from the store's files. Without a key ring, opening an encrypted
    /// store fails. Blocking.
    pub fn open(
        inner: Arc<dyn MetaStore>,
        ring: Option<&KeyRing>,
        purge: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Arc<dyn MetaStore>> {
        let mark = inner.get(MARKER_KEY)?;
        let Some(ring) = ring else { return if mark.is_some() { Err(missing_ring_error()) } else { Ok(inner) } };
        if mark.is_none() {
            ring.prepare(&[(METADATA, 0)]).map_err(io::Error::other)?;
        }
        let key = ring.writing_key(METADATA, 0);
        let key =
            key.ok_or_else(|| io::Error::other("the metadata is encrypted, but its key is not in the key ring"))?;
        let store = EncryptedStore { inner, ring: ring.clone(), key };
        if mark.is_none() {
            let rows =
                store.inner.scan(&[], &[0xff])?.into_iter().map(|(row, value)| store.encrypted(row, Some(value)));
            store.inner.put_many(rows.chain([(MARKER_KEY.to_vec(), Some(CONVERTED.to_vec()))]).collect(), true)?;
        }
        if mark.as_deref() != Some(PURGED) {
            purge()?;
            store.inner.put_many(vec![(MARKER_KEY.to_vec(), Some(PURGED.to_vec()))], true)?;
        }
        Ok(Arc::new(store))
    }

    /// True if these are the rows of an encrypted store.
    pub fn is_among(rows: &PlainRows) -> bool {
        rows.iter().any(|(row, _)| row == MARKER_KEY)
    }

    /// Returns all rows of a store with plaintext values, whether or not the store is encrypted.
    pub fn plain_rows(rows: PlainRows, ring: Option<&KeyRing>) -> io::Result<PlainRows> {
        if EncryptedStore::is_among(&rows) {
            decrypted_rows(ring.ok_or_else(missing_ring_error)?, rows)
        } else {
            Ok(rows)
        }
    }

    fn encrypted(&self, row: Vec<u8>, value: Option<Vec<u8>>) -> StoreWrite {
        let value = value.map(|value| self.key.encrypt(&row, &value));
        (row, value)
    }
}

impl MetaStore for EncryptedStore {
    fn put_many(&self, writes: Vec<StoreWrite>, sync: bool) -> io::Result<()> {
        self.inner.put_many(writes.into_iter().map(|(row, value)| self.encrypted(row, value)).collect(), sync)
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.inner.get(key)?.map(|stored| decrypted(&self.ring, key, &stored)).transpose()
    }

    fn scan(&self, from: &[u8], to: &[u8]) -> io::Result<PlainRows> {
        decrypted_rows(&self.ring, self.inner.scan(from, to)?)
    }

    fn delay_max(&self) -> Duration {
        self.inner.delay_max()
    }

    fn back_up(&self, to: &Path) -> io::Result<()> {
        self.inner.back_up(to)
    }
}

fn decrypted_rows(ring: &KeyRing, rows: PlainRows) -> io::Result<PlainRows> {
    let rows = rows.into_iter().filter(|(row, _)| row != MARKER_KEY);
    rows.map(|(row, stored)| decrypted(ring, &row, &stored).map(|plain| (row, plain))).collect()
}

fn decrypted(ring: &KeyRing, row: &[u8], stored: &[u8]) -> io::Result<Vec<u8>> {
    let key = key_id_of(stored).ok_or(KeyError::Changed).and_then(|id| ring.key(id));
    key.and_then(|key| key.decrypt(row, stored))
        .map_err(|error| io::Error::other(format!("cannot read metadata entry {}: {error}", row.escape_ascii())))
}

fn missing_ring_error() -> io::Error {
    io::Error::other(
        "the metadata is encrypted, so reading it requires ottla.encryption.root.key and this node's key ring",
    )
}
