//! The encryption keys of a data directory's logs: the node's key ring, and the key generation of each encrypted topic.
//!
//! Invariant: a batch of a topic listed here is either encrypted with the key of the topic's generation, or not stored
//! at all. The key is looked up for each write, so that nothing is written with a retired key.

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

/// Encrypts and decrypts the batches of one partition. It follows later changes of the topic's key.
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

    /// Sets the key generation for the topic's new batches. They are rejected while the key ring lacks that key. With
    /// `None`, they are stored unencrypted.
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

    /// The key generation with which the topic's batches are encrypted; `None` if they are stored unencrypted.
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

    /// The ID of the key that encrypts new batches; `None` if they are stored unencrypted.
    pub fn wanted_key_id(&self) -> Result<Option<u64>, KeyError> {
        Ok(self.keys.wanted(self.id.topic)?.map(|key| key.id()))
    }

    /// True if this stored batch holds plaintext records although the topic is encrypted.
    pub fn lacks_encryption(&self, stored: &[u8]) -> bool {
        !envelope::is_envelope(stored)
            && !envelope::is_never_encrypted(stored)
            && self.keys.generation(self.id.topic).is_some()
    }

    /// The generation of the key that encrypted this stored batch; `None` if it is not encrypted, or the key ring lacks
    /// the key.
    pub fn generation_of(&self, stored: &[u8]) -> Option<u32> {
        self.keys.ring()?.generation_of(envelope::key_id(stored)?)
    }

    /// Returns the stored form of a whole plaintext batch. Its CRC is valid if the batch's CRC is.
    pub fn store(&self, batch: &Bytes) -> Result<Bytes, KeyError> {
        Ok(envelope::store(self.keys.wanted(self.id.topic)?.as_ref(), self.id, batch))
    }

    /// Returns the plaintext of a stored batch, whether or not it is encrypted.
    pub fn open(&self, stored: Bytes) -> Result<Bytes, KeyError> {
        envelope::open(self.keys.ring(), self.id, stored)
    }
}
