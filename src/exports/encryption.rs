//! The frozen list of the paths below `ottla::encryption`.

pub use ottla_encryption::{
    DataKey, ENCRYPTION_OVERHEAD_BYTES, EncryptedStore, KEY_RING_FILE, KeyError, KeyRing, KeySettings, MemoryRing,
    RING_NOTE_FILE, RingNote, RingPlace, RootKeys, key_id_of, new_root_key,
};
