//! A model of RocksDB for the simulated disk: rows are kept in memory, and only flushed rows survive a crash.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::full::Failure;
use super::row_changes::RowChange;
use super::rows::{ChangeList, KeyAndValue, RowStore, RowView, RowVisitor};
use super::write::StorageFailure;
use crate::keys::{Family, Key};

pub(super) type RowMap = BTreeMap<(Family, Key), Bytes>;

/// Runs its argument on the rows that survive a crash, unless the disk has failed.
type UpdateDurable = Box<dyn Fn(&mut dyn FnMut(&mut RowMap)) -> io::Result<()> + Send + Sync>;

#[derive(Default)]
struct ModelRows {
    rows: RowMap,
    /// The rows that differ from the flushed ones; `None` for a deleted row.
    unflushed: BTreeMap<(Family, Key), Option<Bytes>>,
}

/// The rows of one process.
pub(super) struct MemoryRows {
    state: Mutex<ModelRows>,
    update_durable: UpdateDurable,
}

impl MemoryRows {
    pub(super) fn new(rows: RowMap, update_durable: UpdateDurable) -> MemoryRows {
        MemoryRows { state: Mutex::new(ModelRows { rows, ..ModelRows::default() }), update_durable }
    }
}

impl ModelRows {
    fn range(&self, family: Family, (from, to): (Key, Key)) -> impl DoubleEndedIterator<Item = (&Key, &Bytes)> {
        self.rows.range((family, from.min(to))..(family, to)).map(|((_, key), row)| (key, row))
    }

    fn set(&mut self, key: (Family, Key), row: Option<Bytes>) {
        set(&mut self.rows, key, row.clone());
        self.unflushed.insert(key, row);
    }

    fn apply(&mut self, change: RowChange<'_>) -> Option<()> {
        match change {
            RowChange::Put(family, key, row) => {
                self.set((family, Key::from_slice(key)?), Some(Bytes::copy_from_slice(row)));
            }
            RowChange::Delete(family, key) => self.set((family, Key::from_slice(key)?), None),
            RowChange::DeleteRange(family, from, to) => {
                let range = (Key::from_slice(from)?, Key::from_slice(to)?);
                let keys: Vec<Key> = self.range(family, range).map(|(key, _)| *key).collect();
                keys.into_iter().for_each(|key| self.set((family, key), None));
            }
        }
        Some(())
    }
}

fn set(rows: &mut RowMap, key: (Family, Key), row: Option<Bytes>) {
    match row {
        Some(row) => rows.insert(key, row),
        None => rows.remove(&key),
    };
}

impl RowStore for MemoryRows {
    fn apply(&self, list: &mut ChangeList<'_>) -> Result<(), Failure> {
        let mut state = self.state.lock();
        let mut is_sound = true;
        list(&mut |change| is_sound &= state.apply(change).is_some());
        if is_sound {
            Ok(())
        } else {
            Err(StorageFailure("a key in the in-memory storage index exceeds the maximum length".into()).into())
        }
    }

    fn view(&self) -> Box<dyn RowView + '_> {
        Box::new(self.state.lock())
    }

    fn flush(&self, _wait: bool) -> Result<(), Failure> {
        let mut state = self.state.lock();
        let flushed = (self.update_durable)(&mut |durable| {
            std::mem::take(&mut state.unflushed).into_iter().for_each(|(key, row)| set(durable, key, row));
        });
        flushed.map_err(|error| StorageFailure(format!("flush: {error}")).into())
    }

    fn purge(&self, _range: (Key, Key)) {}

    fn checkpoint(&self, _to: &Path) -> Result<(), StorageFailure> {
        Err(StorageFailure("an in-memory disk cannot be backed up".into()))
    }

    fn written_bytes(&self) -> u64 {
        0
    }

    fn check_quota(&self) -> Result<(), Failure> {
        Ok(())
    }

    fn stop(&self) {}
}

impl RowView for MutexGuard<'_, ModelRows> {
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure> {
        self.range(family, range).all(|(key, row)| visit(key.as_slice(), row));
        Ok(())
    }

    fn last(&self, family: Family, range: (Key, Key)) -> Result<Option<KeyAndValue>, StorageFailure> {
        Ok(self.range(family, range).next_back().map(|(key, row)| (key.as_slice().to_vec(), row.to_vec())))
    }

    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure> {
        Ok(self.rows.get(&(family, *key)).map(|row| row.to_vec()))
    }
}
