//! A node's key ring: the data keys of its topics and its metadata, and the ids of retired keys.
//!
//! Invariants: a change is on disk before any caller sees it, and a change that cannot be written has no effect. The
//! serial number increases with every change. Readers never wait for disk I/O. A change rewrites the whole ring, at 61
//! bytes per key. Changes happen when topics are created or their keys are rotated, once for all topics of an image.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use crate::data_key::{DataKey, key_id_of, random};
use crate::key_error::KeyError;
use crate::ring_file::{KeyRingLocation, KeyRingMarker};
use crate::root_keys::{RootKeys, fingerprint};
use ottla_base::formats;
use ottla_base::ids::{KafkaUuid, TopicId};

/// The topic id under which the metadata key is stored. No real topic has this id.
pub(crate) const METADATA: TopicId = KafkaUuid::ZERO;
const MAGIC: &[u8; 8] = formats::KEY_RING_1.marker();
/// Magic, ring id and serial: not encrypted, but authenticated.
const HEADER_BYTES: usize = 8 + 16 + 8;
/// Key id, topic id, generation, whether it is retired, key.
const ENTRY_BYTES: usize = 8 + 16 + 4 + 1 + 32;

/// The keys of one node. Clones share them.
#[derive(Clone)]
pub struct KeyRing(Arc<SharedRing>);

struct SharedRing {
    root: RootKeys,
    place: KeyRingLocation,
    /// The tag of the last ring that this process tried to write. Locked during a change.
    attempted: Mutex<Option<[u8; 16]>>,
    contents: RwLock<RingContents>,
}

#[derive(Clone)]
struct RingContents {
    note: KeyRingMarker,
    by_id: BTreeMap<u64, RingEntry>,
    /// The keys that are not retired.
    live: BTreeMap<(TopicId, u32), DataKey>,
}

#[derive(Clone)]
struct RingEntry {
    topic: TopicId,
    generation: u32,
    /// `None` once it is retired.
    key: Option<DataKey>,
}

impl KeyRing {
    /// Reads a key ring without writing anything. Returns `None` if there is none. Blocking.
    pub fn open(root: &RootKeys, place: KeyRingLocation) -> Result<Option<KeyRing>, KeyError> {
        let Some(stored) = place.read()? else { return Ok(None) };
        let contents = RingContents::decode(root, &stored)
            .map_err(|error| KeyError::Unusable(format!("cannot open {place}: {error}")))?;
        Ok(Some(KeyRing::of(root, place, contents)))
    }

    /// Reads a ring, or writes an empty one if there is none. Blocking.
    pub fn open_or_create(root: &RootKeys, place: KeyRingLocation) -> Result<KeyRing, KeyError> {
        if let Some(ring) = KeyRing::open(root, place.clone())? {
            return Ok(ring);
        }
        let note =
            KeyRingMarker { ring: KafkaUuid(u128::from_be_bytes(random())), serial: 0, root: root.fingerprint() };
        let ring = KeyRing::of(root, place, RingContents { note, by_id: BTreeMap::new(), live: BTreeMap::new() });
        ring.change(|_| true)?;
        Ok(ring)
    }

    /// Creates an empty key ring that exists only in memory, for tests.
    pub fn in_memory(root: &RootKeys) -> KeyRing {
        KeyRing::open_or_create(root, KeyRingLocation::Memory(Default::default())).expect("memory can be written")
    }

    pub fn root(&self) -> &RootKeys {
        &self.0.root
    }

    /// The ring's id and serial, and the root key that wraps it on disk.
    pub fn note(&self) -> KeyRingMarker {
        self.0.contents.read().note.clone()
    }

    /// Creates a key for each topic and generation that has none. The keys are on disk when this returns. Blocking.
    pub fn prepare(&self, wanted: &[(TopicId, u32)]) -> Result<(), KeyError> {
        if wanted.iter().all(|&(topic, generation)| self.writing_key(topic, generation).is_some()) {
            return Ok(());
        }
        self.change(|contents| {
            for &(topic, generation) in wanted {
                if !contents.live.contains_key(&(topic, generation)) {
                    let key = DataKey::generate();
                    contents.insert(key.id(), RingEntry { topic, generation, key: Some(key) });
                }
            }
            true
        })
    }

    /// The key of a topic's generation; `None` if it is not prepared, or retired.
    pub fn writing_key(&self, topic: TopicId, generation: u32) -> Option<DataKey> {
        self.0.contents.read().live.get(&(topic, generation)).cloned()
    }

    /// The key with this id, or [`KeyError::Retired`], or [`KeyError::Unknown`].
    pub fn key(&self, id: u64) -> Result<DataKey, KeyError> {
        self.0.contents.read().by_id.get(&id).ok_or(KeyError::Unknown(id))?.key.clone().ok_or(KeyError::Retired(id))
    }

    /// The generation of a key, even if the key is retired.
    pub fn generation_of(&self, id: u64) -> Option<u32> {
        self.0.contents.read().by_id.get(&id).map(|entry| entry.generation)
    }

    /// The topics that have live or retired keys in this ring, in ascending order, including deleted topics.
    pub fn topics(&self) -> Vec<TopicId> {
        let contents = self.0.contents.read();
        let topics = contents.by_id.values().map(|entry| entry.topic).filter(|topic| *topic != METADATA);
        topics.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Destroys the keys of a topic with a generation below `below`. Returns the ids of all such keys, also of those
    /// that an earlier call destroyed. Blocking.
    pub fn retire(&self, topic: TopicId, below: u32) -> Result<Vec<u64>, KeyError> {
        self.retire_all(&[(topic, below)].into())
    }

    /// Like `retire`, but for many topics in one write. Blocking.
    pub fn retire_all(&self, below: &BTreeMap<TopicId, u32>) -> Result<Vec<u64>, KeyError> {
        assert!(!below.contains_key(&METADATA), "the key of the metadata is never retired");
        let mut retired = Vec::new();
        self.change(|RingContents { by_id, live, .. }| {
            let before = live.len();
            let is_retired = |topic, generation| below.get(&topic).is_some_and(|below| generation < *below);
            for (id, entry) in by_id.iter_mut().filter(|(_, entry)| is_retired(entry.topic, entry.generation)) {
                retired.push(*id);
                entry.key = None;
                live.remove(&(entry.topic, entry.generation));
            }
            live.len() != before
        })?;
        Ok(retired)
    }

    /// Rewraps the ring with the current root key, unless that key already wraps it. Blocking.
    pub fn rewrap(&self) -> Result<(), KeyError> {
        self.change(|contents| contents.note.root != self.0.root.fingerprint())
    }

    fn of(root: &RootKeys, place: KeyRingLocation, contents: RingContents) -> KeyRing {
        let root = root.clone();
        let attempted = Mutex::default();
        let contents = RwLock::new(contents);
        KeyRing(Arc::new(SharedRing { root, place, attempted, contents }))
    }

    /// Edits a copy of the contents. If `edit` returns true, writes the copy and then publishes it.
    fn change(&self, edit: impl FnOnce(&mut RingContents) -> bool) -> Result<(), KeyError> {
        let place = &self.0.place;
        let mut attempted = self.0.attempted.lock();
        let mut contents = self.0.contents.read().clone();
        if edit(&mut contents) {
            // Overwriting the keys of another process would destroy its data.
            let is_foreign = |stored: &Vec<u8>| stored.last_chunk() != attempted.as_ref() && !contents.covers(stored);
            if place.read()?.as_ref().is_some_and(is_foreign) {
                let why = format!(
                    "{place} was modified by another process. Nodes cannot share an encryption key ring file: give \
                     each node its own file"
                );
                return Err(KeyError::Unusable(why));
            }
            contents.note.serial += 1;
            let stored = contents.encode(&self.0.root);
            *attempted = stored.last_chunk().copied();
            contents.note.root = fingerprint(key_id_of(&stored[HEADER_BYTES..]).unwrap_or_default());
            place.write(&stored, &contents.note)?;
            *self.0.contents.write() = contents;
        }
        Ok(())
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyRing({})", self.note().ring)
    }
}

impl RingContents {
    fn insert(&mut self, id: u64, entry: RingEntry) {
        if let Some(key) = &entry.key {
            self.live.insert((entry.topic, entry.generation), key.clone());
        }
        self.by_id.insert(id, entry);
    }

    /// True unless `stored` is a different ring, or a later revision of this one.
    fn covers(&self, stored: &[u8]) -> bool {
        id_and_serial(stored).is_none_or(|(id, serial)| id == self.note.ring && serial <= self.note.serial)
    }

    fn encode(&self, root: &RootKeys) -> Vec<u8> {
        let mut entries = Vec::with_capacity(self.by_id.len() * ENTRY_BYTES);
        for (id, entry) in &self.by_id {
            entries.extend(id.to_be_bytes());
            entries.extend(entry.topic.0.to_be_bytes());
            entries.extend(entry.generation.to_be_bytes());
            entries.push(u8::from(entry.key.is_none()));
            entries.extend(entry.key.as_ref().map_or(&[0; 32], DataKey::material));
        }
        let head = [&MAGIC[..], &self.note.ring.0.to_be_bytes(), &self.note.serial.to_be_bytes()].concat();
        [&head[..], &root.encrypt(&head, &entries)].concat()
    }

    fn decode(root: &RootKeys, stored: &[u8]) -> Result<RingContents, KeyError> {
        let other = || {
            KeyError::Unusable(
                "the file is not a valid encryption key ring, or was written by a newer version of Ottla".into(),
            )
        };
        let (ring, serial) = id_and_serial(stored).ok_or_else(other)?;
        let (head, wrapped) = stored.split_at(HEADER_BYTES);
        let entries = root.decrypt(head, wrapped)?;
        let note = KeyRingMarker { ring, serial, root: fingerprint(key_id_of(wrapped).unwrap_or_default()) };
        let mut contents = RingContents { note, by_id: BTreeMap::new(), live: BTreeMap::new() };
        for mut fields in entries.chunks_exact(ENTRY_BYTES) {
            let id = u64::from_be_bytes(take(&mut fields));
            let topic = KafkaUuid(u128::from_be_bytes(take(&mut fields)));
            let generation = u32::from_be_bytes(take(&mut fields));
            let key = (take(&mut fields) == [0]).then(|| DataKey::of(id, take(&mut fields)));
            contents.insert(id, RingEntry { topic, generation, key });
        }
        Ok(contents)
    }
}

/// Reads the id and serial number from the header of a stored ring, without authenticating them. Returns `None` if
/// `stored` is not a key ring.
pub(crate) fn id_and_serial(stored: &[u8]) -> Option<(KafkaUuid, u64)> {
    let mut fields = stored.get(..HEADER_BYTES)?.strip_prefix(MAGIC)?;
    Some((KafkaUuid(u128::from_be_bytes(take(&mut fields))), u64::from_be_bytes(take(&mut fields))))
}

fn take<const N: usize>(fields: &mut &[u8]) -> [u8; N] {
    let (field, rest) = fields.split_first_chunk().expect("the caller has checked the length");
    *fields = rest;
    *field
}
