//! A cache of schemas' record names, which validation needs for every batch under `RecordNameStrategy`.
//!
//! Invariant: a lookup parses the schema only on a name's first use, and that runs on a dedicated thread.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::content::Guid;
use crate::state::{RegistryState, Stored};
use crate::threads::SchemaThreads;
use crate::worker::SchemaWorker;
use ottla_base::env::Env;

const NAMES_MAX: usize = 10_000;
/// A longer name cannot be part of any subject.
const NAME_BYTES_MAX: usize = 1024;

/// A schema's ID and GUID, and the indexes of a message in it.
type NamedMessage = (i32, Guid, Vec<i32>);

pub(crate) struct RecordNames {
    known: Mutex<BTreeMap<NamedMessage, String>>,
    pub thread: SchemaThreads,
}

/// Supplies record names for one validation of a batch. Without a worker, it returns only cached names.
pub(crate) struct NameSource<'a> {
    pub names: &'a RecordNames,
    pub state: &'a RegistryState,
    pub worker: Option<SchemaWorker>,
}

impl RecordNames {
    pub(crate) fn new(env: &Env) -> RecordNames {
        RecordNames { known: Mutex::default(), thread: SchemaThreads::new(env, 1) }
    }
}

impl NameSource<'_> {
    pub(crate) fn record_name(&mut self, one: &Stored, indexes: &[i32]) -> Result<String, String> {
        let key = (one.id, one.guid, indexes.to_vec());
        if let Some(name) = self.names.known.lock().get(&key) {
            return Ok(name.clone());
        }
        let name = self.worker.as_mut().and_then(|worker| worker.stored(self.state, one).ok()?.record_name(indexes));
        let name = name.ok_or_else(|| format!("cannot get a record name from schema {}", one.id))?;
        let mut known = self.names.known.lock();
        if known.len() >= NAMES_MAX {
            known.pop_first();
        }
        known.extend((name.len() <= NAME_BYTES_MAX).then(|| (key, name.clone())));
        Ok(name)
    }
}
