//! Reads a ZooKeeper server's znodes from its newest valid snapshot and the transaction logs after it.
//!
//! A snapshot may already include some of the later transactions. Replaying them again yields the same paths and data,
//! and nothing else is kept. Invariant: a gap between two transactions is an error.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Buf;

use super::transfer::at;

/// The subdirectory of `dataDir` and `dataLogDir` that holds the files.
const FOLDER: &str = "version-2";
/// The size of the file header after the magic number: a version and the database ID.
const FILE_HEADER_BYTES: usize = 12;
const SESSION_BYTES: usize = 12;
/// The size of what follows a znode's data in a snapshot: its ACL number and a `StatPersisted`.
const STAT_BYTES: usize = 68;

/// Types of transactions (`ZooDefs.OpCode`): the four that create, and `setData`. Each begins with a path and data.
const WRITES: [i32; 5] = [1, 15, 19, 21, 5];
const DELETES: [i32; 2] = [2, 20];
const MULTI: i32 = 14;
const ERROR: i32 = -1;

/// The data of each znode, keyed by path. Ephemeral znodes are kept even after their sessions end.
pub(super) type Znodes = BTreeMap<String, Vec<u8>>;

/// A cursor over data in Jute, ZooKeeper's serialization format.
struct Jute<'a>(&'a [u8]);

/// Returns the directory with ZooKeeper's files, if `path` is that directory or contains it.
pub(super) fn zookeeper_directory(path: &Path) -> Option<PathBuf> {
    let folder = if path.ends_with(FOLDER) { path.to_owned() } else { path.join(FOLDER) };
    // In a Kafka log directory, this would be a partition of a topic named `version`.
    (folder.is_dir() && !path.join("meta.properties").exists()).then_some(folder)
}

/// The znodes in the `folders` of one server.
pub(super) fn read_znodes(folders: &[PathBuf], notes: &mut Vec<String>) -> Result<Znodes, String> {
    let mut znodes = Znodes::new();
    let mut last = 0;
    for (zxid, path) in files(folders, "snapshot.")?.into_iter().rev() {
        if let Some(sound) = snapshot(&fs::read(&path).map_err(at(&path))?) {
            znodes = sound;
            last = zxid;
            break;
        }
    }
    let logs = files(folders, "log.")?;
    if logs.is_empty() {
        return Err(format!(
            "no ZooKeeper transaction log (log.*) found in {FOLDER}. If ZooKeeper stores these logs separately, also \
             specify its dataLogDir"
        ));
    }
    for (_, path) in &logs[logs.partition_point(|(first, _)| *first <= last + 1).saturating_sub(1)..] {
        let file = fs::read(path).map_err(at(path))?;
        let mut rest = Jute(file.strip_prefix(b"ZKLG").and_then(|it| it.get(FILE_HEADER_BYTES..)).unwrap_or(&file));
        while let Some(entry) = rest.log_entry() {
            last = replay(&mut znodes, last, entry).map_err(at(path))?;
        }
        // ZooKeeper preallocates its logs with zeros.
        if rest.0.iter().any(|byte| *byte != 0) {
            notes.push(format!(
                "{}: skipped an incomplete write after transaction {last:#x} in the ZooKeeper log",
                path.display()
            ));
        }
    }
    Ok(znodes)
}

/// Lists the files named `prefix` followed by a transaction ID, sorted by that ID.
fn files(folders: &[PathBuf], prefix: &str) -> Result<Vec<(i64, PathBuf)>, String> {
    let mut files: Vec<(i64, PathBuf)> = Vec::new();
    for folder in folders {
        for entry in fs::read_dir(folder).map_err(at(folder))? {
            let path = entry.map_err(at(folder))?.path();
            let digits = path.file_name().and_then(|name| name.to_str()?.strip_prefix(prefix));
            let Some(zxid) = digits.and_then(|digits| i64::from_str_radix(digits, 16).ok()) else { continue };
            if let Some((_, other)) = files.first().filter(|(_, other)| !other.starts_with(folder)) {
                let other = other.display();
                let path = path.display();
                return Err(format!(
                    "{other} and {path} belong to different ZooKeeper servers. Specify the directories of only one \
                     server. Choose a server that was running when Kafka was shut down, so that its data is current"
                ));
            }
            files.push((zxid, path));
        }
    }
    files.sort();
    Ok(files)
}

/// Parses a snapshot. Returns `None` if it is incomplete or damaged; ZooKeeper skips such snapshots too.
fn snapshot(file: &[u8]) -> Option<Znodes> {
    let mut rest = Jute(file.strip_prefix(b"ZKSN")?.get(FILE_HEADER_BYTES..)?);
    for _session in 0..rest.i32()? {
        rest.take(SESSION_BYTES)?;
    }
    for _acl in 0..rest.i32()? {
        let _number = rest.i64()?;
        for _entry in 0..rest.i32()? {
            let _rights_scheme_and_id = (rest.i32()?, rest.buffer()?, rest.buffer()?);
        }
    }
    let mut znodes = Znodes::new();
    // The root has the empty path, and a slash ends the list.
    while let Some(path) = Some(rest.text()?).filter(|path| *path != "/") {
        znodes.insert(path.to_owned(), rest.buffer()?.to_vec());
        rest.take(STAT_BYTES)?;
    }
    let covered = &file[..file.len() - rest.0.len()];
    (rest.i64()? == adler32(covered)).then_some(znodes)
}

/// Applies a log entry unless its transaction ID is `last` or earlier. Returns the new last transaction ID.
fn replay(znodes: &mut Znodes, last: i64, mut entry: Jute<'_>) -> Result<i64, String> {
    let (zxid, kind) = entry.transaction_header().ok_or("malformed transaction")?;
    if zxid <= last {
        return Ok(last);
    }
    // The upper half of the ID is the leader epoch, and the lower half counts from 1 in each epoch.
    if zxid != last + 1 && zxid as u32 != 1 {
        return Err(format!(
            "ZooKeeper transactions between {last:#x} and {zxid:#x} are missing. Specify both dataDir and dataLogDir, \
             or use the directories of another ZooKeeper server. Note that compressed ZooKeeper snapshots are not \
             supported"
        ));
    }
    apply(znodes, kind, entry).map(|()| zxid).ok_or_else(|| format!("transaction {zxid:#x} is malformed"))
}

fn apply(znodes: &mut Znodes, kind: i32, mut body: Jute<'_>) -> Option<()> {
    if WRITES.contains(&kind) {
        znodes.insert(body.text()?.to_owned(), body.buffer()?.to_vec());
    } else if DELETES.contains(&kind) {
        znodes.remove(body.text()?);
    } else if kind == MULTI {
        let parts: Vec<_> = (0..body.i32()?).map(|_| body.i32().zip(body.buffer())).collect::<Option<_>>()?;
        if parts.iter().all(|(kind, _)| ![ERROR, MULTI].contains(kind)) {
            parts.into_iter().try_for_each(|(kind, part)| apply(znodes, kind, Jute(part)))?;
        }
    }
    Some(())
}

pub(super) fn adler32(bytes: &[u8]) -> i64 {
    const PRIME: i64 = 65_521;
    let (low, high) = bytes.chunks(1 << 20).fold((1, 0), |sums, chunk| {
        let add = |(low, high): (i64, i64), byte: &u8| (low + i64::from(*byte), high + low + i64::from(*byte));
        let (low, high) = chunk.iter().fold(sums, add);
        (low % PRIME, high % PRIME)
    });
    (high << 16) | low
}

impl<'a> Jute<'a> {
    /// Reads a checksum, the transaction and a `B`. Does not advance if they are invalid.
    fn log_entry(&mut self) -> Option<Jute<'a>> {
        let mut rest = Jute(self.0);
        let checksum = rest.i64()?;
        let entry = rest.buffer()?;
        if checksum != adler32(entry) || rest.take(1)? != b"B" {
            return None;
        }
        *self = rest;
        Some(Jute(entry))
    }

    /// Reads a `TxnHeader`, and returns the id and the type of its transaction.
    fn transaction_header(&mut self) -> Option<(i64, i32)> {
        let _session = self.i64()?;
        let _request = self.i32()?;
        let zxid = self.i64()?;
        let _time = self.i64()?;
        let kind = self.i32()?;
        Some((zxid, kind))
    }

    fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.buffer()?).ok()
    }

    /// Null is read as empty.
    fn buffer(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.i32()?).unwrap_or(0);
        self.take(length)
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn i32(&mut self) -> Option<i32> {
        self.0.try_get_i32().ok()
    }

    fn i64(&mut self) -> Option<i64> {
        self.0.try_get_i64().ok()
    }
}
