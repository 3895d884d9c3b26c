//! Maintenance of a data directory as a whole: monitoring its I/O, scrubbing it, locating damage, and upgrading its
//! format.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{DataDir, DirBacking, ballast, format_row};
use crate::backups::last_backup;
use crate::engine::{DamageCounts, DiskFaults, EngineLayout, StorageFailure, Write};
use crate::keys::LogNumber;
use crate::reserve::Space;
use ottla_base::formats;
use ottla_base::ids::{Offset, WallMillis};

/// The health operations of a directory. They are not methods of [`DataDir`], because that type is exported.
#[derive(Clone, Copy)]
pub struct DirMaintenance<'a>(pub &'a DataDir);

/// One value for the writes of a directory, and one for its reads.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct PerIo<T> {
    pub writes: T,
    pub reads: T,
}

impl DirMaintenance<'_> {
    /// The age of the oldest unfinished operation. A write that waits for free space has none.
    pub fn io_ages(self) -> PerIo<Duration> {
        let (writes, reads) = self.0.engine().io_ages();
        PerIo { writes, reads }
    }

    /// The disk space measured at the last check. Unlike [`DataDir::space`], it never waits for the disk.
    pub fn last_space(self) -> Option<Space> {
        self.0.reserve().last_space()
    }

    /// When the node's last successful backup began, if this directory has recorded one.
    pub fn last_backup_ms(self) -> Option<WallMillis> {
        *self.0.last_backup_ms.lock()
    }

    /// Records when the last successful backup began. If the time cannot be written, as on a full disk, it is kept in
    /// memory until the next restart. Blocking.
    pub fn set_last_backup_ms(self, begun_ms: Option<WallMillis>) {
        *self.0.last_backup_ms.lock() = begun_ms;
        if let Err(error) = last_backup::write(&self.0.path, begun_ms) {
            tracing::warn!(path = %self.0.path.display(), %error, "cannot store the time of the last backup");
        }
    }

    /// Marks writes or reads as stalled. While writes are stalled, appends are rejected once the queue is full. While
    /// reads are stalled, they fail immediately.
    pub fn set_stalled(self, stalled: PerIo<bool>) {
        let engine = self.0.engine();
        engine.set_writes_stalled(stalled.writes);
        engine.set_reads_stalled(stalled.reads);
    }

    /// True if a startup has discarded a damaged write that may have been acknowledged. Blocking.
    pub fn has_lost_write(self) -> bool {
        self.0.engine().has_lost_write()
    }

    /// Clears the record of a lost write. Call it once the broker has registered, and has recovered what it can from
    /// other replicas. Blocking.
    pub fn forget_lost_write(self) {
        self.0.engine().forget_lost_write();
    }

    /// False if a small read returns an I/O error, which is counted. Blocking.
    pub fn can_read(self) -> bool {
        matches!(self.0.holder, DirBacking::Memory(_)) || self.0.engine().can_read()
    }

    /// True if the index is unavailable until it is rebuilt.
    pub fn is_index_stopped(self) -> bool {
        self.0.engine().is_index_stopped()
    }

    /// Touches an idle disk, so that [`DirMaintenance::io_ages`] reveals a hang before a client does. Blocking.
    pub fn probe(self) {
        let engine = self.0.engine();
        let is_sound = match &self.0.holder {
            DirBacking::Disk { lock } => {
                let sync = || if engine.syncs_commits() { lock.sync_all() } else { Ok(()) };
                engine.watch_write(|| lock.set_len(0).and_then(|()| sync())).is_ok()
            }
            DirBacking::Memory(disk) => !DiskFaults(disk).is_hung(),
        };
        if !is_sound && !engine.is_full() {
            // A commit distinguishes a failed disk from a full one. If it is rejected, the directory has already
            // failed.
            let _ = engine.submit(Write::new());
        }
    }

    /// Creates the ballast file when it is needed. Deletes it if the disk is full and either a deletion of records is
    /// pending or `is_metadata_blocked` is set. Blocking.
    pub fn maintain_ballast(self, is_metadata_blocked: bool) {
        let (DirBacking::Disk { .. }, Some(space)) = (&self.0.holder, self.0.space()) else { return };
        let engine = self.0.engine();
        let is_exhausted = engine.is_full() || space.usable_bytes < 1 << 20;
        if is_exhausted && (is_metadata_blocked || engine.has_pending_deletion()) {
            ballast::release_if_full(&self.0.path, space);
        } else if engine.failure().is_none() {
            ballast::create_if_needed(&self.0.path, space, self.0.reserve().bytes());
        }
    }

    /// Lets the directory use the storage formats up to this level of `ottla.version`.
    pub fn set_finalized_level(self, level: i16) {
        self.0.finalized_level.store(level, Ordering::Relaxed);
    }

    /// Upgrades to storage format 4 once sealing needs it and the cluster allows it.
    pub(super) fn upgrade_format(self) -> Result<(), StorageFailure> {
        let directory = self.0;
        let layout = EngineLayout(self.0.engine());
        let allowed = formats::STORAGE_4.marker_at(directory.finalized_level.load(Ordering::Relaxed));
        let Some(versions) = allowed.filter(|_| layout.wants_packed_rows()) else { return Ok(()) };
        let next = directory.next_number.lock();
        let version = versions[usize::from(directory.is_encrypted())];
        if directory.version.swap(version, Ordering::Relaxed) != version {
            // Writes are applied in order, so no packed row is durable before this one.
            directory.engine().submit(format_row(version, *next))?;
            layout.allow_packed_rows();
            tracing::info!(path = %directory.path.display(), "log directory now uses storage format 4");
        }
        Ok(())
    }

    pub fn damage_counts(self) -> DamageCounts {
        self.0.engine().damage_counts()
    }

    /// The ranges of base offsets with damaged batches that were located since the last call.
    pub fn take_damaged_ranges(self) -> Vec<(LogNumber, Range<Offset>)> {
        self.0.engine().take_damaged_ranges()
    }

    /// The first error that showed the index to be damaged.
    pub fn index_damage(self) -> Option<String> {
        self.0.engine().index_damage()
    }

    /// One step of the scrubber. Returns the bytes that it has read, and whether a pass is complete. Blocking.
    pub fn scrub(self, bytes_per_second: u64) -> Result<(u64, bool), StorageFailure> {
        self.0.engine().scrub(bytes_per_second)
    }
}
