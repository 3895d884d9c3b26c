//! Creates directories and small files so that they survive a power failure.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The mode of directories that the broker creates: full access for its user, read access for its group.
const DIRECTORY_MODE: u32 = 0o750;

/// Creates a directory and its missing parents, and syncs them so that they survive a power failure. Other users of the
/// machine cannot access them, because the metadata holds credentials.
pub(super) fn create_durably(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    fs::DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(&path)?;
    missing.iter().filter_map(|folder| folder.parent()).try_for_each(|parent| match File::open(parent) {
        // The parent belongs to another user, and can be traversed but not listed.
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        parent => parent?.sync_all(),
    })
}

/// Replaces the file `name` in `directory` atomically, and syncs both.
pub(super) fn write_durably(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}
