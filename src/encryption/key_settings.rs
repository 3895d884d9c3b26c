//! Locates the key ring that a node's data directories need.
//!
//! Invariant: when the settings are rejected, nothing has been written, and the error names the missing root key or key
//! ring.

use std::path::{Path, PathBuf};

use crate::key_error::KeyError;
use crate::key_ring::{KeyRing, id_and_serial};
use crate::ring_file::{KEY_RING_FILE, KeyRingLocation, KeyRingMarker};
use crate::root_keys::RootKeys;

/// The locations of a node's keys. The default is a node without encryption.
#[derive(Clone, Default)]
pub struct KeySettings {
    /// `ottla.encryption.root.key`.
    pub root_source: Option<String>,
    /// `ottla.encryption.key.ring`. If `None`, the key ring is in a data directory.
    pub ring_path: Option<PathBuf>,
    /// For tools: additional files to search for each directory's key ring.
    pub other_rings: Vec<PathBuf>,
    /// `ottla.unclean.start.enable`: accept an older copy of the key ring, even though it may be missing keys.
    pub accepts_older_ring: bool,
}

impl KeySettings {
    /// Creates the settings from the values of `ottla.encryption.root.key` and `ottla.encryption.key.ring`.
    pub fn new(root_source: Option<&str>, ring_path: &str) -> KeySettings {
        let ring_path = Some(ring_path.trim()).filter(|path| !path.is_empty()).map(PathBuf::from);
        KeySettings { root_source: root_source.map(str::to_owned), ring_path, ..KeySettings::default() }
    }

    /// The ring that the data `directories` of one node need; `None` if they were never encrypted. Writes nothing.
    /// Blocking.
    pub fn find_ring(&self, directories: &[PathBuf]) -> Result<Option<KeyRing>, KeyError> {
        Ok(self.find_rings(directories)?.into_iter().flatten().next())
    }

    /// Like [`KeySettings::find_ring`], but for each of the `directories`, which may belong to different nodes.
    pub fn find_rings(&self, directories: &[PathBuf]) -> Result<Vec<Option<KeyRing>>, KeyError> {
        let notes = read_markers(directories)?;
        let Some((first, note)) = notes.first() else { return Ok(vec![None; directories.len()]) };
        let root = RootKeys::load(self.root_source.as_deref().ok_or_else(|| missing_root_error(first, note))?)?;
        let named = || self.other_rings.iter().chain(&self.ring_path).cloned();
        let candidates: Vec<PathBuf> = named().chain(directories.iter().map(|it| it.join(KEY_RING_FILE))).collect();
        let ring_of = |directory: &PathBuf| {
            let Some(noted) = notes.iter().find(|(path, _)| path == directory) else { return Ok(None) };
            let serial =
                |path: &PathBuf| id_and_serial(&std::fs::read(path).ok()?).filter(|(id, _)| *id == noted.1.ring);
            let newest = candidates.iter().filter_map(|path| Some((serial(path)?, path))).max();
            let path = newest.map(|(_, path)| path.clone()).or_else(|| named().next());
            self.check(&root, &path.unwrap_or_else(|| directory.join(KEY_RING_FILE)), &[], std::slice::from_ref(noted))
        };
        directories.iter().map(ring_of).collect()
    }

    /// Like [`KeySettings::find_ring`], but for a process that holds the locks of the `directories` and will write to
    /// them. With a root key, they are encrypted from now on: a missing ring is created, by default in `home`, and a
    /// `KeyRingMarker` is written to each directory. Returns `None` without a root key. Blocking.
    pub fn take_ring(&self, directories: &[PathBuf], home: &Path) -> Result<Option<KeyRing>, KeyError> {
        let notes = read_markers(directories)?;
        let Some(source) = &self.root_source else {
            return notes.first().map_or(Ok(None), |(directory, note)| Err(missing_root_error(directory, note)));
        };
        let root = RootKeys::load(source)?;
        let path = self.path_of_ring(directories, home);
        let ring = match self.check(&root, &path, directories, &notes)? {
            Some(ring) => ring,
            None => KeyRing::open_or_create(
                &root,
                KeyRingLocation::File { path: path.clone(), directories: directories.to_vec() },
            )?,
        };
        // Errors are only logged: the ring stays usable with the root key that just opened it, and a full disk must not
        // prevent startup.
        let noted = directories.iter().map(|directory| ring.note().write(directory));
        for error in std::iter::once(ring.rewrap()).chain(noted).filter_map(Result::err) {
            tracing::warn!(%error, "cannot update the encryption key ring file or a log directory's \
                encryption.properties");
        }
        tracing::info!(root_key = root.fingerprint(), key_ring = %path.display(), "encryption at rest is enabled");
        Ok(Some(ring))
    }

    fn path_of_ring(&self, directories: &[PathBuf], home: &Path) -> PathBuf {
        let places = std::iter::once(home).chain(directories.iter().map(PathBuf::as_path));
        let found = || places.map(|directory| directory.join(KEY_RING_FILE)).find(|path| path.exists());
        self.ring_path.clone().or_else(found).unwrap_or_else(|| home.join(KEY_RING_FILE))
    }

    /// Opens the ring at `path` and checks that it is the one that the `notes` require. Returns `None` if there is
    /// neither a ring nor a note.
    fn check(
        &self,
        root: &RootKeys,
        path: &Path,
        directories: &[PathBuf],
        notes: &[(&Path, KeyRingMarker)],
    ) -> Result<Option<KeyRing>, KeyError> {
        let ring =
            KeyRing::open(root, KeyRingLocation::File { path: path.to_owned(), directories: directories.to_vec() })?;
        for (directory, KeyRingMarker { ring: id, serial, .. }) in notes {
            let found = match ring.as_ref().map(KeyRing::note) {
                None => "is missing. Backups do not include the key ring".to_owned(),
                Some(held) if held.ring != *id => format!("is a different key ring with ID {}", held.ring),
                Some(held) if held.serial >= *serial || self.accepts_older_ring => continue,
                Some(held) => format!(
                    "is an older copy (revision {}) and may be missing encryption keys. If no newer copy exists, set \
                     ottla.unclean.start.enable=true to start with this copy",
                    held.serial
                ),
            };
            return Err(KeyError::Unusable(format!(
                "{} requires encryption key ring {id} (revision {serial} or later), but {} {found}. Set \
                 ottla.encryption.key.ring to the key ring file of the node that wrote this directory",
                directory.display(),
                path.display()
            )));
        }
        Ok(ring)
    }
}

impl std::fmt::Debug for KeySettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeySettings").field("ring_path", &self.ring_path).finish_non_exhaustive()
    }
}

fn read_markers(directories: &[PathBuf]) -> Result<Vec<(&Path, KeyRingMarker)>, KeyError> {
    let mut notes = Vec::new();
    for directory in directories {
        notes.extend(KeyRingMarker::read(directory)?.map(|note| (directory.as_path(), note)));
    }
    Ok(notes)
}

fn missing_root_error(directory: &Path, KeyRingMarker { ring, root, .. }: &KeyRingMarker) -> KeyError {
    KeyError::Unusable(format!(
        "{} is encrypted, but ottla.encryption.root.key is not set. Set it to the root key that this node used (last \
         known fingerprint: {root}; key ring ID: {ring})",
        directory.display()
    ))
}
