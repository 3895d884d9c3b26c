//! Key ring storage, and the `RingNote` file in which a data directory identifies its key ring.
//!
//! Invariants: files are replaced atomically and durably. The ring is written before the notes, so the serial number in
//! a note is never higher than that of the current ring.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::key_error::KeyError;
use ottla_base::ids::KafkaUuid;

/// The file name of the key ring in a data directory, unless `ottla.encryption.key.ring` sets another path.
pub const KEY_RING_FILE: &str = "key-ring";
/// The file in a data directory that holds its [`KeyRingMarker`].
pub const RING_MARKER_FILE: &str = "encryption.properties";

/// Where a key ring is stored.
#[derive(Clone)]
pub enum KeyRingLocation {
    /// In a file. Each change is also recorded in the data `directories`.
    File {
        path: PathBuf,
        directories: Vec<PathBuf>,
    },
    Memory(MemoryRing),
}

/// The stored key ring of a simulated node. Clones share it.
#[derive(Clone, Default)]
pub struct MemoryRing(Arc<Mutex<Option<Vec<u8>>>>);

/// Identifies the key ring that is required to open a data directory. It contains no secret, and is included in
/// backups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRingMarker {
    pub ring: KafkaUuid,
    /// The serial number of the ring's last change. A ring with a lower serial number may be missing keys.
    pub serial: u64,
    /// The fingerprint of the root key that wrapped the ring at that time.
    pub root: String,
}

impl KeyRingMarker {
    /// Reads the note in a data directory. Returns `None` if encryption was never used there.
    pub fn read(directory: &Path) -> Result<Option<KeyRingMarker>, KeyError> {
        let path = directory.join(RING_MARKER_FILE);
        let Some(bytes) = read_if_exists(&path)? else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        let value = |key: &str| text.lines().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.trim()));
        let note = || {
            let ring = KafkaUuid::parse(value("key.ring.id")?)?;
            let serial = value("key.ring.serial")?.parse().ok()?;
            Some(KeyRingMarker { ring, serial, root: value("root.key.fingerprint")?.to_owned() })
        };
        note().map(Some).ok_or_else(|| KeyError::Unusable(format!("{}: the file is damaged", path.display())))
    }

    /// Writes the note into a data directory, unless it is there already.
    pub fn write(&self, directory: &Path) -> Result<(), KeyError> {
        if KeyRingMarker::read(directory).is_ok_and(|held| held.as_ref() == Some(self)) {
            return Ok(());
        }
        let KeyRingMarker { ring, serial, root } = self;
        let text =
            format!("# written by ottla\nkey.ring.id={ring}\nkey.ring.serial={serial}\nroot.key.fingerprint={root}\n");
        replace(&directory.join(RING_MARKER_FILE), text.as_bytes(), 0o640)
    }
}

impl KeyRingLocation {
    pub(crate) fn read(&self) -> Result<Option<Vec<u8>>, KeyError> {
        match self {
            KeyRingLocation::File { path, .. } => read_if_exists(path),
            KeyRingLocation::Memory(memory) => Ok(memory.0.lock().clone()),
        }
    }

    pub(crate) fn write(&self, ring: &[u8], note: &KeyRingMarker) -> Result<(), KeyError> {
        match self {
            KeyRingLocation::File { path, directories } => {
                // The path may be a symbolic link to a ring on another volume, and must remain a link.
                replace(&fs::canonicalize(path).unwrap_or_else(|_| path.clone()), ring, 0o600)?;
                // One failed disk must not block the others. Its note simply keeps requiring an older serial number.
                for error in directories.iter().filter_map(|directory| note.write(directory).err()) {
                    tracing::warn!(%error, "cannot update encryption.properties in a log directory");
                }
            }
            KeyRingLocation::Memory(memory) => *memory.0.lock() = Some(ring.to_vec()),
        }
        Ok(())
    }
}

impl std::fmt::Display for KeyRingLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            KeyRingLocation::File { path, .. } => write!(f, "the key ring {}", path.display()),
            KeyRingLocation::Memory(_) => f.write_str("the key ring"),
        }
    }
}

fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, KeyError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(KeyError::Unusable(format!("cannot read {}: {error}", path.display()))),
    }
}

fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), KeyError> {
    let write = || {
        let path = std::path::absolute(path)?;
        let temporary = path.with_added_extension("tmp");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(path.parent().unwrap_or(&path))?.sync_all()
    };
    write().map_err(|error| KeyError::Unusable(format!("cannot write {}: {error}", path.display())))
}
