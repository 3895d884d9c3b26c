//! The keys of a data directory's logs: the node's ring, and the key generation of each topic that is encrypted.
//!
//! Invariant: a batch of a topic that is named here is stored under the key of its generation, or not at all. The key
//! is looked up for each write, so that nothing is written under one that has been retired.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::RwLock;

use crate::envelope;
use ottla_base::ids::{TopicId, TopicIdPartition};
use ottla_encryption::{DataKey, KeyError, KeyRing};

/// The keys of one data directory.
#[derive(Default)]
pub struct LogKeys {
    ring: OnceLock<KeyRing>,
    generations: RwLock<BTreeMap<TopicId, u32>>,
    /// Until this is set, appends do not touch the lock.
    has_generations: AtomicBool,
}

/// Stores and opens the batches of one partition. It follows later changes of the topic's key.
#[derive(Clone)]
pub struct LogCipher {
    keys: Arc<LogKeys>,
    id: TopicIdPartition,
}

impl LogKeys {
    /// The node's key ring; `None` without a root key.
    pub fn ring(&self) -> Option<&KeyRing> {
        self.ring.get()
    }

    /// From now on the topic's batches are stored under the key of `generation`, and refused while the ring lacks it.
    /// With `None` they are stored plain.
    pub fn want(&self, topic: TopicId, generation: Option<u32>) {
        match generation {
            Some(generation) => {
                self.generations.write().insert(topic, generation);
                self.has_generations.store(true, Ordering::Release);
            }
            None if self.has_generations.load(Ordering::Acquire) => drop(self.generations.write().remove(&topic)),
            None => {}
        }
    }

    /// The key generation that the topic's batches are stored under; `None` if they are stored plain.
    pub fn generation(&self, topic: TopicId) -> Option<u32> {
        self.has_generations.load(Ordering::Acquire).then(|| self.generations.read().get(&topic).copied())?
    }

    pub(crate) fn use_ring(&self, ring: &KeyRing) {
        self.ring.get_or_init(|| ring.clone());
    }

    pub(crate) fn wanted(&self, topic: TopicId) -> Result<Option<DataKey>, KeyError> {
        let Some(generation) = self.generation(topic) else { return Ok(None) };
        let key = self.ring().and_then(|ring| ring.writing_key(topic, generation));
        key.map(Some).ok_or_else(|| KeyError::Unusable("the topic is encrypted but its key is not available".into()))
    }
}

impl LogCipher {
    pub fn new(keys: &Arc<LogKeys>, id: TopicIdPartition) -> LogCipher {
        LogCipher { keys: keys.clone(), id }
    }

    /// The id of the key under which batches are stored now; `None` if they are stored plain.
    pub fn wanted_key_id(&self) -> Result<Option<u64>, KeyError> {
        Ok(self.keys.wanted(self.id.topic)?.map(|key| key.id()))
    }

    /// True if this stored batch holds plain records although the topic is encrypted.
    pub fn lacks_encryption(&self, stored: &[u8]) -> bool {
        !envelope::is_envelope(stored)
            && !envelope::stays_plain(stored)
            && self.keys.generation(self.id.topic).is_some()
    }

    /// The generation of the key that encrypted this stored batch; `None` if it is plain, or the ring lacks the key.
    pub fn generation_of(&self, stored: &[u8]) -> Option<u32> {
        self.keys.ring()?.generation_of(envelope::key_id(stored)?)
    }

    /// What to store of a whole plain batch. Its CRC is right if the batch's is.
    pub fn store(&self, batch: &Bytes) -> Result<Bytes, KeyError> {
        Ok(envelope::store(self.keys.wanted(self.id.topic)?.as_ref(), self.id, batch))
    }

    /// The plain batch of a stored one, whether that is encrypted or not.
    pub fn open(&self, stored: Bytes) -> Result<Bytes, KeyError> {
        envelope::open(self.keys.ring(), self.id, stored)
    }
}
