//! The frozen list of the paths below `ottla::encryption`.

pub use ottla_encryption::{
    DataKey, ENCRYPTION_OVERHEAD_BYTES, EncryptedStore, KEY_RING_FILE, KeyError, KeyRing, KeyRingLocation as RingPlace,
    KeyRingMarker as RingNote, KeySettings, MemoryRing, RING_MARKER_FILE as RING_NOTE_FILE, RootKeys, key_id_of,
    new_root_key,
};
