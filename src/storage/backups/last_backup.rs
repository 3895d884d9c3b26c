//! The file in a data directory that records when its node was last backed up.
//!
//! Invariant: only monitoring reads the time, so a missing or damaged file never fails startup.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use crate::durable::write_durably;
use ottla_base::ids::WallMillis;

/// The file holds milliseconds since 1970, as decimal text.
const FILE: &str = "last-backup";
const FILE_BYTES_MAX: u64 = 64;

/// When the last successful backup began; `None` if none is recorded. Blocking.
pub(crate) fn read(directory: &Path) -> Option<WallMillis> {
    let path = directory.join(FILE);
    match parse(&path) {
        Ok(begun_ms) => Some(begun_ms),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the time of the last backup");
            None
        }
    }
}

/// Replaces the recorded time, or deletes it. Blocking.
pub(crate) fn write(directory: &Path, begun_ms: Option<WallMillis>) -> io::Result<()> {
    match begun_ms {
        Some(begun_ms) => write_durably(directory, FILE, format!("{begun_ms}\n").as_bytes()),
        None => fs::remove_file(directory.join(FILE)).and_then(|()| File::open(directory)?.sync_all()),
    }
}

fn parse(path: &Path) -> io::Result<WallMillis> {
    let text = io::read_to_string(File::open(path)?.take(FILE_BYTES_MAX))?;
    let begun_ms = text.trim().parse().ok().filter(|begun_ms| *begun_ms >= 0);
    begun_ms.ok_or_else(|| io::Error::other("expected milliseconds since 1970"))
}
