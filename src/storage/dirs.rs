//! A data directory: its identity, its lock, its format, and the logs that were found in it.
//!
//! Invariants: one process uses a directory at a time (an advisory lock, held as long as the [`DataDir`] exists).
//! `meta.properties` has Kafka's format (version=1, cluster.id, node.id, directory.id), because the official tools read
//! it. A directory that belongs to another cluster or node, or has a newer format, is rejected before anything is
//! written.

mod ballast;
mod care;
mod salvage;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicU16, AtomicUsize, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub use care::{DirMaintenance, PerIo};
pub use salvage::{QuarantineDecision, SalvageError, open_repaired};

use super::backups::{last_backup, remove_staging};
use super::durable::{create_durably, write_durably};
use super::engine::{Engine, EngineLayout, EngineOptions, MaintenanceRules, MemoryDisk, StorageFailure, Write};
use super::index_loss::IndexLoss;
use super::keys::{self, Family, LogNumber};
use super::log::{LogDirContext, PartitionLog};
use super::log_keys::LogKeys;
use super::reserve::{Reserve, ReserveChange, Space};
use super::tail::TailCache;
use ottla_base::env::Env;
use ottla_base::formats;
use ottla_base::ids::{KafkaUuid, TopicIdPartition, WallMillis};
use ottla_base::system::{self, VolumeSpace};
use ottla_base::version::LATEST_LEVEL;
use ottla_encryption::KeyRing;

/// The format version of everything in a data directory. A newer version is rejected. It is one more than the storage
/// format number in the docs.
pub const FORMAT_VERSION: u16 = formats::STORAGE_2.marker();
/// The format version of a directory once it has been used with a key ring, so that versions of Ottla without
/// encryption reject it.
pub const FORMAT_VERSION_ENCRYPTED: u16 = formats::STORAGE_3.marker();
/// The space that a copy needs in addition to its batches: a table, padding and two commits.
const COPY_OVERHEAD_BYTES: u64 = 16 << 10;
/// The two versions of storage format 4, which a directory gets before its first packed row: plain and encrypted.
pub const FORMAT_VERSIONS_PACKED: [u16; 2] = formats::STORAGE_4.marker_at(LATEST_LEVEL).expect("a supported level");
/// The oldest format version that can be opened and converted.
pub const FORMAT_VERSION_MIN: u16 = formats::STORAGE_1.marker();

/// A marker file in a directory that was restored from a backup. It is deleted once a broker has registered.
pub const RESTORED: &str = "restored";

/// True for a restored directory on which `ottla recover` has not run: that command writes into the marker file.
pub fn is_unrecovered_copy(path: &Path) -> bool {
    fs::metadata(path.join(RESTORED)).is_ok_and(|mark| mark.len() == 0)
}

/// Notes that the restored directory at `path` has been recovered. The caller holds its lock.
pub fn note_recovered(path: &Path) -> io::Result<()> {
    if is_unrecovered_copy(path) { write_durably(path, RESTORED, b"recovered\n") } else { Ok(()) }
}

/// The cluster and node that a directory belongs to, and its id: Kafka's `meta.properties`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    pub cluster_id: String,
    pub node_id: i32,
    pub directory_id: KafkaUuid,
}

impl Identity {
    /// Reads the identity of the directory `path` without taking its lock; `None` if it has none.
    pub fn read(path: &Path) -> Result<Option<Identity>, String> {
        read_identity(&path.join("meta.properties")).map_err(NotTaken::why)
    }

    /// The contents of `meta.properties`.
    pub fn text(&self) -> String {
        format!(
            "# written by ottla\nversion=1\ncluster.id={}\nnode.id={}\ndirectory.id={}\n",
            self.cluster_id.replace('\\', "\\\\"),
            self.node_id,
            self.directory_id
        )
    }
}

/// Why a directory could not be locked and identified, with a message for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotTaken {
    /// Another process holds its lock.
    InUse(String),
    /// The directory cannot be read or written.
    Unreadable(String),
    Failed(String),
}

impl NotTaken {
    /// The message.
    pub fn why(self) -> String {
        match self {
            NotTaken::InUse(why) | NotTaken::Unreadable(why) | NotTaken::Failed(why) => why,
        }
    }
}

impl From<String> for NotTaken {
    fn from(why: String) -> NotTaken {
        NotTaken::Failed(why)
    }
}

/// A directory that is locked and identified, not yet opened.
pub struct LockedDir {
    pub path: PathBuf,
    /// `None` for a directory that was empty.
    pub identity: Option<Identity>,
    lock: File,
}

impl LockedDir {
    /// Creates `path` if needed, takes its lock and reads its identity.
    pub fn take(path: &Path) -> Result<LockedDir, NotTaken> {
        let shown = path.display();
        create_durably(path).map_err(|e| unwritable_error(path, &format!("create {shown}"), &e))?;
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(path.join(".lock"));
        let lock = lock.map_err(|e| unwritable_error(path, &format!("open {shown}/.lock"), &e))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                let why =
                    format!("log.dirs: {shown} is in use by another process, which holds the directory's .lock file");
                return Err(NotTaken::InUse(why));
            }
            Err(fs::TryLockError::Error(e)) => return Err(unwritable_error(path, &format!("lock {shown}"), &e)),
        }
        let identity = read_identity(&path.join("meta.properties"))?;
        space_of(path).into_iter().for_each(|space| ballast::release_if_full(path, space));
        Ok(LockedDir { path: path.to_owned(), identity, lock })
    }

    /// Locks a directory for read-only inspection: nothing is created or written. Fails if another process holds the
    /// lock. A copy without a lock file can be inspected too.
    pub fn take_to_examine(path: &Path) -> Result<LockedDir, NotTaken> {
        let shown = path.display();
        let lock = match File::open(path.join(".lock")) {
            Ok(lock) => lock,
            Err(e) if e.kind() == io::ErrorKind::NotFound => File::open(path).map_err(|e| format!("{shown}: {e}"))?,
            Err(e) => return Err(NotTaken::Failed(format!("{shown}/.lock: {e}"))),
        };
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                return Err(NotTaken::InUse(format!("{shown} is in use by a running broker: stop it first")));
            }
            Err(fs::TryLockError::Error(e)) => return Err(NotTaken::Failed(format!("cannot lock {shown}: {e}"))),
        }
        Ok(LockedDir { path: path.to_owned(), identity: None, lock })
    }

    /// Notes that a restored directory has been recovered.
    pub fn note_recovered(&self) -> io::Result<()> {
        note_recovered(&self.path)
    }

    /// Fails unless this process runs as the directory's owner: the broker could not use files written by another user.
    pub fn check_owner(&self) -> Result<(), String> {
        let shown = self.path.display();
        let owner = fs::metadata(self.path.join("meta.properties")).map_err(|e| format!("{shown}: {e}"))?.uid();
        if owner != rustix::process::geteuid().as_raw() {
            return Err(format!("log.dirs: {shown} is owned by user {owner}. Run the command as that user"));
        }
        Ok(())
    }

    /// Durably creates each of the subfolders `names` that is missing.
    pub fn create_folders(&self, names: &[&str]) -> Result<(), NotTaken> {
        let mut missing = names.iter().map(|name| self.path.join(name)).filter(|folder| !folder.exists());
        missing
            .try_for_each(|folder| create_durably(&folder))
            .map_err(|e| unwritable_error(&self.path, &format!("create a subdirectory in {}", self.path.display()), &e))
    }

    /// Writes `identity` durably into an empty directory.
    pub fn identify(&mut self, identity: Identity) -> Result<(), NotTaken> {
        write_durably(&self.path, "meta.properties", identity.text().as_bytes()).map_err(|e| {
            unwritable_error(&self.path, &format!("write meta.properties in {}", self.path.display()), &e)
        })?;
        self.identity = Some(identity);
        Ok(())
    }
}

/// Builds the error for a failed `action` in the data directory `path`, with a remedy if this process lacks permission.
fn unwritable_error(path: &Path, action: &str, error: &io::Error) -> NotTaken {
    let mut why = format!("log.dirs: cannot {action}: {error}");
    if error.kind() == io::ErrorKind::PermissionDenied {
        let user = rustix::process::geteuid().as_raw();
        let shown = path.display();
        let create = if path.exists() { String::new() } else { format!("mkdir -p {shown} && ") };
        why += &format!(
            ". This process runs as user {user}. Make that user the owner of the directory or mounted volume: \
             {create}chown -R {user} {shown}"
        );
    }
    NotTaken::Unreadable(why)
}

/// Removes the backslash escapes of a Java `.properties` value, as far as ids need: Kafka's tools write `:` as `\:`.
fn unescaped(value: &str) -> String {
    let mut chars = value.chars();
    std::iter::from_fn(|| chars.next().and_then(|c| if c == '\\' { chars.next() } else { Some(c) })).collect()
}

fn read_identity(path: &Path) -> Result<Option<Identity>, NotTaken> {
    let mut text = String::new();
    let unreadable = |e: io::Error| NotTaken::Unreadable(format!("{}: {e}", path.display()));
    match File::open(path) {
        Ok(mut file) => file.read_to_string(&mut text).map_err(unreadable)?,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(e)),
    };
    let value = |key: &str| {
        let lines = text.lines().filter_map(|line| line.split_once('='));
        let found = lines.filter(|(name, _)| name.trim() == key).map(|(_, value)| unescaped(value.trim())).next_back();
        found.ok_or_else(|| format!("{}: {key} is missing", path.display()))
    };
    let version = value("version")?;
    if version != "1" {
        let why = format!("{}: unsupported version {version}, expected 1", path.display());
        return Err(NotTaken::Failed(why));
    }
    let node = value("node.id")?;
    let node_id = node.parse().map_err(|_| format!("{}: node.id {node} is not a number", path.display()))?;
    let directory = value("directory.id")?;
    let directory_id = KafkaUuid::parse(&directory)
        .ok_or_else(|| format!("{}: directory.id {directory} is not a valid ID", path.display()))?;
    Ok(Some(Identity { cluster_id: value("cluster.id")?, node_id, directory_id }))
}

/// Value files are sized so that a volume holds at least `VALUE_FILES_MIN`, but no smaller than `VALUE_FILE_BYTES_MIN`.
const VALUE_FILES_MIN: u64 = 64;
const VALUE_FILE_BYTES_MIN: u64 = 4 << 20;

/// The memory and durability settings of a data directory.
#[derive(Clone, Debug)]
pub struct DirOptions {
    pub engine: EngineOptions,
    /// `ottla.tail.cache.bytes`.
    pub tail_bytes: usize,
    /// Has no effect.
    pub idle_memory_percent: u8,
    /// `ottla.disk.reserve.bytes`.
    pub reserve_bytes: i64,
}

fn space_of(path: &Path) -> Option<Space> {
    let VolumeSpace { total_bytes, usable_bytes } = system::volume_space(path)?;
    Some(Space { total_bytes, usable_bytes })
}

/// The broker's last registration with the controller, as a data directory stores it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastRegistration {
    /// The last broker epoch that the broker received, or -1 if unknown. The directory still has everything
    /// acknowledged in that epoch.
    pub epoch: i64,
    /// The incarnation id of a later run that has started but written nothing yet. It may have registered.
    pub begun: Option<KafkaUuid>,
}

impl LastRegistration {
    fn encode(self) -> Bytes {
        let begun = self.begun.map(|begun| begun.0.to_be_bytes());
        [&self.epoch.to_be_bytes()[..], begun.as_ref().map_or(&[], |begun| &begun[..])].concat().into()
    }

    fn decode(row: &[u8]) -> Option<LastRegistration> {
        let (epoch, rest) = row.split_first_chunk::<8>()?;
        let begun = match rest {
            [] => None,
            begun => Some(KafkaUuid(u128::from_be_bytes(begun.try_into().ok()?))),
        };
        Some(LastRegistration { epoch: i64::from_be_bytes(*epoch), begun })
    }
}

/// The data directories that a broker used together. This row is written only after all of them have stored the epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Siblings {
    /// The broker epoch in which they were used together.
    pub epoch: i64,
    /// Ids and paths.
    pub directories: Vec<(KafkaUuid, PathBuf)>,
}

impl Siblings {
    fn encode(&self) -> Bytes {
        let mut row = BytesMut::new();
        row.put_u8(0);
        row.put_i64(self.epoch);
        for (id, path) in &self.directories {
            let path = path.as_os_str().as_encoded_bytes();
            row.put_u128(id.0);
            row.put_u32(path.len() as u32);
            row.put_slice(path);
        }
        row.freeze()
    }

    fn decode(row: &[u8]) -> Option<Siblings> {
        let (epoch, mut rest) = row.strip_prefix(&[0])?.split_first_chunk::<8>()?;
        let mut directories = Vec::new();
        while !rest.is_empty() {
            let (id, after) = rest.split_first_chunk::<16>()?;
            let (length, after) = after.split_first_chunk::<4>()?;
            let (path, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            let path = PathBuf::from(String::from_utf8_lossy(path).into_owned());
            directories.push((KafkaUuid(u128::from_be_bytes(*id)), path));
            rest = after;
        }
        Some(Siblings { epoch: i64::from_be_bytes(*epoch), directories })
    }
}

/// An open data directory.
pub struct DataDir {
    pub id: KafkaUuid,
    pub path: PathBuf,
    home: Arc<LogDirContext>,
    next_number: Mutex<LogNumber>,
    /// The version in the format row. It changes under the lock of `next_number`.
    version: AtomicU16,
    /// The cluster's finalized level of `ottla.version`.
    finalized_level: AtomicI16,
    logs_open: AtomicUsize,
    /// When the node's last successful backup began.
    last_backup_ms: Mutex<Option<WallMillis>>,
    holder: DirBacking,
}

/// Builds a write of the format row, which includes the number that the next log will get.
fn format_row(version: u16, next_number: LogNumber) -> Write {
    let mut write = Write::new();
    let row = [&version.to_be_bytes()[..], &next_number.to_be_bytes()].concat();
    write.put(Family::State, keys::format(), row.into());
    write
}

/// The resource behind a directory, held as long as it is open.
enum DirBacking {
    Disk { lock: File },
    Memory(MemoryDisk),
}

impl DataDir {
    /// Opens the engine of a locked directory. Blocking.
    pub fn open(env: &Env, locked: &LockedDir, options: &DirOptions) -> Result<DataDir, String> {
        if IndexLoss::read(&locked.path).is_ok_and(|loss| loss.is_some()) {
            let shown = locked.path.display();
            return Err(format!(
                "log.dirs: {shown} has an unfinished RocksDB index rebuild. Start the broker to finish the rebuild"
            ));
        }
        DataDir::open_unchecked(env, locked, options)
    }

    fn open_unchecked(env: &Env, locked: &LockedDir, options: &DirOptions) -> Result<DataDir, String> {
        let shown = locked.path.display();
        let identity =
            locked.identity.as_ref().ok_or_else(|| format!("{shown}: not formatted (no meta.properties)"))?;
        let lock = locked.lock.try_clone().map_err(|e| {
            format!("log.dirs: cannot open {shown}: failed to duplicate the file descriptor of its .lock file: {e}")
        })?;
        // The links of a backup that a crash has interrupted would keep deleted files on the disk.
        remove_staging(&locked.path);
        let mut engine_options = options.engine.clone();
        if let Some(space) = space_of(&locked.path) {
            // Smaller files let a small volume reclaim space in smaller steps.
            let by_volume = (space.total_bytes / VALUE_FILES_MIN).max(VALUE_FILE_BYTES_MIN);
            engine_options.value_file_bytes_max = engine_options.value_file_bytes_max.min(by_volume);
        }
        let engine = Engine::open(env, &locked.path.join("records"), &engine_options)
            .map_err(|failure| format!("log.dirs: cannot open log directory {shown}: {failure}"))?;
        let holder = DirBacking::Disk { lock };
        DataDir::over(engine, identity.directory_id, locked.path.clone(), holder, options)
    }

    /// Opens a directory on a simulated disk.
    pub fn in_memory(env: &Env, disk: &MemoryDisk, id: KafkaUuid, options: &DirOptions) -> Result<DataDir, String> {
        let engine = Engine::on_disk(env, disk, &options.engine)
            .map_err(|failure| format!("log.dirs: cannot open the in-memory log directory: {failure}"))?;
        DataDir::over(engine, id, PathBuf::from("memory"), DirBacking::Memory(disk.clone()), options)
    }

    fn over(
        engine: Engine,
        id: KafkaUuid,
        path: PathBuf,
        holder: DirBacking,
        options: &DirOptions,
    ) -> Result<DataDir, String> {
        let row = engine.value(Family::State, &keys::format());
        let row = row.inspect_err(|_| engine.close_and_release()).map_err(|failure| failure.to_string())?;
        let (stored_version, next_number) = match row.as_deref() {
            None => (FORMAT_VERSION, 1),
            Some(&[high, low, a, b, c, d, ..]) => (u16::from_be_bytes([high, low]), u32::from_be_bytes([a, b, c, d])),
            Some(_) => return Err(format!("log.dirs: {}: the stored format version is malformed", path.display())),
        };
        let [_, newest] = FORMAT_VERSIONS_PACKED;
        if stored_version > newest {
            return Err(format!(
                "log.dirs: {} has format {stored_version}, but this binary supports storage formats up to {newest}: \
                 upgrade Ottla",
                path.display()
            ));
        }
        if stored_version < FORMAT_VERSION {
            engine.submit(format_row(FORMAT_VERSION, next_number)).map_err(|failure| failure.to_string())?;
        }
        if FORMAT_VERSIONS_PACKED.contains(&stored_version) {
            EngineLayout(&engine).allow_packed_rows();
        }
        let version = AtomicU16::new(stored_version.max(FORMAT_VERSION));
        let tail = Arc::new(TailCache::new(options.tail_bytes));
        let reserve = Arc::new(Reserve::new(options.reserve_bytes));
        let home = Arc::new(LogDirContext { directory: id, engine, tail, reserve });
        let next_number = Mutex::new(next_number);
        let logs_open = AtomicUsize::new(0);
        let finalized_level = AtomicI16::new(0);
        let last_backup_ms = Mutex::new(match holder {
            DirBacking::Disk { .. } => last_backup::read(&path),
            DirBacking::Memory(_) => None,
        });
        let directory =
            DataDir { id, path, home, next_number, version, finalized_level, logs_open, last_backup_ms, holder };
        directory.check_free_space();
        Ok(directory)
    }

    pub fn engine(&self) -> &Engine {
        &self.home.engine
    }

    /// Lets the logs use the node's key ring. From then on, the directory cannot be opened without the key ring, or by
    /// a version of Ottla without encryption. Blocking.
    pub fn use_key_ring(&self, ring: &KeyRing) -> Result<(), StorageFailure> {
        let next = self.next_number.lock();
        let is_packed = FORMAT_VERSIONS_PACKED.contains(&self.version.load(Ordering::Relaxed));
        let version = if is_packed { FORMAT_VERSIONS_PACKED[1] } else { FORMAT_VERSION_ENCRYPTED };
        if self.version.swap(version, Ordering::Relaxed) != version {
            let (tell, told) = std::sync::mpsc::sync_channel(1);
            let write = format_row(version, *next).when_done(move |outcome| drop(tell.send(outcome)));
            self.home.engine.submit(write)?;
            // The write queue of a simulated disk is a task on this thread, so we cannot wait for it. It still writes
            // the row before any envelope.
            if matches!(self.holder, DirBacking::Disk { .. }) && !self.home.engine.is_full() {
                told.recv().unwrap_or_else(|_| Err(StorageFailure("the storage engine has stopped".into())))?;
            }
        }
        self.log_keys().use_ring(ring);
        Ok(())
    }

    /// True if the directory was ever used with a key ring.
    pub fn is_encrypted(&self) -> bool {
        [FORMAT_VERSION_ENCRYPTED, FORMAT_VERSIONS_PACKED[1]].contains(&self.version.load(Ordering::Relaxed))
    }

    pub fn log_keys(&self) -> &LogKeys {
        self.home.engine.log_keys()
    }

    /// The last part of the disk, which producers may not fill.
    pub fn reserve(&self) -> &Reserve {
        &self.home.reserve
    }

    /// An id of the lock that this process holds. Every process that takes the same lock gets the same id until the
    /// machine reboots; a copy of the directory, here or elsewhere, has another. `None` if the system has no boot id.
    pub fn lock_id(&self) -> Option<u64> {
        let lock = match &self.holder {
            DirBacking::Memory(_) => String::new(),
            DirBacking::Disk { lock } => {
                let file = lock.metadata().ok()?;
                let boot = system::boot_id()?;
                format!("{boot} {} {}", file.dev(), file.ino())
            }
        };
        // FNV-1a, because the hash must be stable across releases.
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Some(format!("{} {lock}", self.id).bytes().fold(0xcbf2_9ce4_8422_2325, mix))
    }

    /// The stored registration; `None` if there is none, or if the directory may lack acknowledged records because it
    /// was restored from a backup or its last write was damaged. Blocking.
    pub fn last_registration(&self) -> Result<Option<LastRegistration>, StorageFailure> {
        if self.path.join(RESTORED).exists() || self.home.engine.has_lost_write() {
            return Ok(None);
        }
        let row = self.home.engine.value(Family::State, &keys::broker_epoch())?;
        let malformed = || StorageFailure("the stored broker epoch is malformed".into());
        row.map(|row| LastRegistration::decode(&row).ok_or_else(malformed)).transpose()
    }

    /// Stores the broker's registration; returns once it is on disk.
    pub async fn put_registration(&self, registration: LastRegistration) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        write.put(Family::State, keys::broker_epoch(), registration.encode());
        let (tell, told) = oneshot::channel();
        // The caller may have stopped waiting.
        self.home.engine.submit(write.when_done(move |outcome| drop(tell.send(outcome))))?;
        told.await.unwrap_or_else(|_| Err(StorageFailure("the storage engine has stopped".into())))
    }

    /// Stores the broker epoch under which records are acknowledged from now on; returns once it is on disk.
    pub async fn note_broker_epoch(&self, epoch: i64) -> Result<(), StorageFailure> {
        self.put_registration(LastRegistration { epoch, begun: None }).await?;
        // The stored epoch is now current. If the marker cannot be removed, the next start merely distrusts the epoch.
        let _ = fs::remove_file(self.path.join(RESTORED));
        Ok(())
    }

    /// The directories that this one was last used with. Blocking.
    pub fn siblings(&self) -> Result<Option<Siblings>, StorageFailure> {
        let row = self.home.engine.value(Family::State, &keys::siblings())?;
        let malformed = || StorageFailure("the stored list of data directories is malformed".into());
        row.map(|row| Siblings::decode(&row).ok_or_else(malformed)).transpose()
    }

    /// Stores the directories that this one is used with.
    pub fn note_siblings(&self, siblings: &Siblings) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        write.put(Family::State, keys::siblings(), siblings.encode());
        self.home.engine.submit(write)
    }

    /// Frees the memory and closes the files that readers no longer need. Call it every second. Blocking.
    pub fn fit_caches(&self) {
        self.home.tail.fit(|held| held);
        self.home.engine.fit_cache(&|held| held);
    }

    /// Measures the free space, and logs when it falls below the reserve or recovers. Blocking.
    pub fn check_free_space(&self) {
        self.checked_space();
    }

    fn checked_space(&self) -> Option<Space> {
        let space = self.space()?;
        let reserve = &self.home.reserve;
        let path = self.path.display();
        let usable_bytes = space.usable_bytes;
        let queued_bytes = self.home.engine.queued_bytes() as u64;
        match reserve.note_free_space(space, queued_bytes) {
            Some(ReserveChange::Reached) => {
                let reserve_bytes = reserve.bytes();
                tracing::error!(
                    %path, usable_bytes, reserve_bytes,
                    "log directory is nearly full, rejecting produce requests"
                );
            }
            Some(ReserveChange::Left) => {
                tracing::info!(%path, usable_bytes, "log directory has free space again, accepting produce requests")
            }
            None => {}
        }
        Some(space)
    }

    /// Waits until enough has been written that [`DataDir::check_free_space`] is due.
    pub async fn free_space_check_due(&self) {
        self.home.reserve.check_due().await;
    }

    /// Whether produce requests are rejected for lack of disk space.
    pub fn is_full(&self) -> bool {
        self.home.reserve.is_low() || self.home.engine.is_full()
    }

    /// The size and free space of the file system; `None` if it does not report them. Blocking.
    pub fn space(&self) -> Option<Space> {
        if let DirBacking::Memory(disk) = &self.holder {
            return disk.space();
        }
        space_of(&self.path)
    }

    /// Reclaims the disk space of deleted records now. Blocking.
    pub fn reclaim(&self) -> Result<(), StorageFailure> {
        self.home.engine.reclaim(self.space().map_or(u64::MAX, |space| space.usable_bytes / 2))
    }

    /// See [`Engine::keep_up`]. This measures the disk space and sets the corresponding fields of `rules`.
    pub async fn keep_up(self: &Arc<Self>, env: &Env, mut rules: MaintenanceRules) -> Result<bool, StorageFailure> {
        let directory = self.clone();
        let engine = &self.home.engine;
        let reserve = &self.home.reserve;
        let is_starved = reserve.is_starved();
        DirMaintenance(self).upgrade_format()?;
        engine.set_space_wanted(is_starved);
        // The reserve counts only appends, so free space is measured again to account for what the last maintenance run
        // wrote.
        if let Some(space) = env.priority_blocking(move || directory.checked_space()).await {
            // Live batches are copied before their old files are deleted. Only reclaiming may use the reserve for that.
            let beyond_reserve = space.usable_bytes.saturating_sub(reserve.bytes());
            rules.is_short_of_space = is_starved || self.is_full() || beyond_reserve < 4 * engine.file_bytes();
            let half = (space.usable_bytes / 2).saturating_sub(COPY_OVERHEAD_BYTES);
            rules.room_bytes = (beyond_reserve / 2).max((2 * engine.file_bytes()).min(half));
        }
        let has_more = engine.keep_up(rules).await?;
        if is_starved && !has_more {
            let directory = self.clone();
            env.priority_blocking(move || directory.check_free_space()).await;
            reserve.grant_credit(engine.file_bytes());
        }
        Ok(has_more)
    }

    /// Copies the data directory, without the metadata store, to the directory `to`, while writes continue. Blocking.
    pub fn back_up(&self, to: &Path) -> Result<(), String> {
        self.home.engine.back_up(&to.join("records")).map_err(|failure| failure.0)?;
        self.back_up_identity(to)
    }

    /// Copies the files that a backup needs in addition to its records. Call it after the records have been copied.
    pub(crate) fn back_up_identity(&self, to: &Path) -> Result<(), String> {
        // The note is written after the records were copied, so that it requires a key ring with all of their keys.
        if let Some(ring) = self.log_keys().ring() {
            ring.note().write(to).map_err(|error| error.to_string())?;
        }
        let name = "meta.properties";
        fs::copy(self.path.join(name), to.join(name)).map(drop).map_err(|e| format!("{}: {e}", to.display()))
    }

    /// Bytes of the tail cache in use.
    pub fn tail_bytes(&self) -> usize {
        self.home.tail.bytes()
    }

    /// The number of logs found or created in this directory since startup.
    pub fn logs_open(&self) -> usize {
        self.logs_open.load(Ordering::Relaxed)
    }

    /// Every stored log. Blocking; reads small rows only.
    pub fn logs(&self) -> Result<Vec<PartitionLog>, StorageFailure> {
        let logs = PartitionLog::open_all(&self.home)?;
        self.logs_open.fetch_add(logs.len(), Ordering::Relaxed);
        Ok(logs)
    }

    /// Creates an empty log. `done` is called when it is on disk.
    pub fn create_log(
        &self,
        id: TopicIdPartition,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<PartitionLog, StorageFailure> {
        self.assign_log_number(done, |home, number, write| PartitionLog::create(home, number, id, write))
    }

    /// Creates an empty future log, which will become a copy of the log in the directory `from`.
    pub fn create_future(&self, id: TopicIdPartition, from: KafkaUuid) -> Result<PartitionLog, StorageFailure> {
        // Its row is queued before any of its batches, so there is no need to wait for it.
        self.assign_log_number(|_| {}, |home, number, write| PartitionLog::create_future(home, number, id, from, write))
    }

    fn assign_log_number(
        &self,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
        create: impl FnOnce(Arc<LogDirContext>, LogNumber, &mut Write) -> PartitionLog,
    ) -> Result<PartitionLog, StorageFailure> {
        let mut next = self.next_number.lock();
        let number = *next;
        *next = number.checked_add(1).ok_or_else(|| {
            StorageFailure(
                "cannot create a partition log: this log directory has run out of storage IDs for new logs".into(),
            )
        })?;
        let mut write = format_row(self.version.load(Ordering::Relaxed), *next);
        let log = create(self.home.clone(), number, &mut write);
        // Submitted under the lock: the row with the larger number must be the later write.
        self.home.engine.submit(write.when_done(done))?;
        self.logs_open.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_owner_and_remembers_it() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data");
        let mut first = LockedDir::take(&path).unwrap();
        assert_eq!(first.identity, None);
        let second = LockedDir::take(&path).map(|_| ()).unwrap_err();
        assert!(matches!(&second, NotTaken::InUse(why) if why.contains("in use by another process")), "{second:?}");
        let identity = Identity { cluster_id: "c".into(), node_id: 4, directory_id: KafkaUuid(99) };
        first.identify(identity.clone()).unwrap();
        drop(first);
        assert_eq!(LockedDir::take(&path).unwrap().identity, Some(identity));
    }

    #[test]
    fn a_denied_permission_names_the_user_and_the_cure() {
        let root = tempfile::tempdir().unwrap();
        let user = fs::metadata(root.path()).unwrap().uid();
        let shown = root.path().display();
        let why = |path: &Path, code| unwritable_error(path, "open it", &io::Error::from_raw_os_error(code)).why();
        let denied = why(root.path(), libc::EACCES);
        assert!(denied.contains(&format!("runs as user {user}.")), "{denied}");
        assert!(denied.ends_with(&format!(": chown -R {user} {shown}")), "{denied}");
        let missing = why(&root.path().join("new"), libc::EACCES);
        assert!(missing.ends_with(&format!(": mkdir -p {shown}/new && chown -R {user} {shown}/new")), "{missing}");
        assert!(!why(root.path(), libc::EROFS).contains("chown"));
    }

    #[tokio::test]
    async fn the_broker_epoch_survives_a_crash() {
        let env = Env::real();
        let engine = EngineOptions {
            sync: true,
            value_file_bytes_max: 1 << 20,
            direct: false,
            preallocate: true,
            read_cache_bytes: 0,
        };
        let options = DirOptions { engine, tail_bytes: 1 << 20, idle_memory_percent: 0, reserve_bytes: 0 };
        let disk = MemoryDisk::new();
        let open = || DataDir::in_memory(&env, &disk, KafkaUuid(7), &options).unwrap();
        assert_eq!(open().last_registration(), Ok(None));
        open().note_broker_epoch(41).await.unwrap();
        disk.crash(0);
        let noted = LastRegistration { epoch: 41, begun: None };
        assert_eq!(open().last_registration(), Ok(Some(noted)));
        let begun = LastRegistration { begun: Some(KafkaUuid(6)), ..noted };
        open().put_registration(begun).await.unwrap();
        disk.crash(0);
        assert_eq!(open().last_registration(), Ok(Some(begun)));
        assert_eq!(LastRegistration::decode(&[0; 9]), None);
    }

    #[test]
    fn the_directories_of_a_life_are_read_back() {
        let directories = vec![(KafkaUuid(1), PathBuf::from("/data/a")), (KafkaUuid(2), PathBuf::from("b"))];
        let siblings = Siblings { epoch: 7, directories };
        let row = siblings.encode();
        assert_eq!(Siblings::decode(&row), Some(siblings));
        assert_eq!(Siblings::decode(&row[..row.len() - 1]), None);
    }

    #[test]
    fn a_newer_identity_file_is_refused_by_name() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("meta.properties"), "version=2\nnode.id=1\n").unwrap();
        let refusal = LockedDir::take(root.path()).map(|_| ()).unwrap_err();
        assert!(
            matches!(&refusal, NotTaken::Failed(why) if why.contains("meta.properties: unsupported version 2")),
            "{refusal:?}"
        );
    }
}
