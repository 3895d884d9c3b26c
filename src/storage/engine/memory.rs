//! A simulated disk for the real engine. It can be slow, fill up, flip bits, and tear or lose writes that were not
//! synced.
//!
//! The disk keeps two states of its files: `durable` survives a power failure, and `visible` is what reads return. They
//! differ by the list of changes that are not yet synced. RocksDB does not run on this disk: [`super::memory_rows`]
//! replaces it.
//!
//! Invariant: a process that was started before a power failure cannot access the disk after it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::disk::{Disk, DiskFile, OpenMode};
use super::memory_rows::{MemoryRows, RowMap};
use crate::reserve::Space;
use ottla_base::env::Env;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
/// How often a hung write checks whether the disk has recovered.
const HUNG_POLL_INTERVAL: Duration = Duration::from_millis(50);

type Inode = u64;

#[derive(Clone)]
enum DiskChange {
    Write(Inode, usize, Vec<u8>),
    Resize(Inode, usize),
    /// Atomically removes the first name and adds the second.
    Name(Option<PathBuf>, Option<(PathBuf, Inode)>),
}

#[derive(Clone, Default)]
struct DiskContents {
    names: BTreeMap<PathBuf, Inode>,
    files: BTreeMap<Inode, Vec<u8>>,
}

#[derive(Clone, Default)]
struct DiskState {
    durable: DiskContents,
    visible: DiskContents,
    unsynced: Vec<DiskChange>,
    rows: RowMap,
    last_inode: Inode,
    /// The number of open handles of each file. A removed file keeps its bytes while it has an open handle.
    handles: BTreeMap<Inode, usize>,
    power_cuts: u64,
    delay_max: Duration,
    broken: Option<String>,
    space: Option<Space>,
    capacity: Option<u64>,
    /// A bit is flipped in one of this many reads, or in none if it is 0.
    flip_every: u64,
    reads: u64,
    is_hung: bool,
}

/// A simulated disk. It outlives the engine that runs on it, as a disk outlives a process.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<DiskState>>);

/// Further fault injection for a simulated disk. These are not methods of [`MemoryDisk`], because that type is
/// exported.
pub struct DiskFaults<'a>(pub &'a MemoryDisk);

/// The disk as one process sees it.
#[derive(Clone)]
pub(super) struct MountedDisk {
    disk: MemoryDisk,
    power_cuts: u64,
}

struct MemoryFile {
    mounted: MountedDisk,
    inode: Inode,
}

/// The next number of a seeded sequence (SplitMix64).
fn next_random(seed: &mut u64) -> u64 {
    *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*seed ^ (*seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

impl DiskContents {
    fn apply(&mut self, change: &DiskChange) {
        match change {
            DiskChange::Write(inode, at, bytes) => self.write(*inode, *at, bytes),
            DiskChange::Resize(inode, length) => self.files.entry(*inode).or_default().resize(*length, 0),
            DiskChange::Name(removed, added) => {
                removed.iter().for_each(|path| _ = self.names.remove(path));
                self.names.extend(added.clone());
            }
        }
    }

    fn write(&mut self, inode: Inode, at: usize, bytes: &[u8]) {
        let file = self.files.entry(inode).or_default();
        if file.len() < at + bytes.len() {
            file.resize(at + bytes.len(), 0);
        }
        file[at..at + bytes.len()].copy_from_slice(bytes);
    }

    fn bytes_of(&self, inode: Inode) -> &[u8] {
        self.files.get(&inode).map_or(&[], Vec::as_slice)
    }

    fn used_bytes(&self) -> u64 {
        self.names.values().map(|inode| self.bytes_of(*inode).len() as u64).sum()
    }
}

impl DiskState {
    fn change(&mut self, change: DiskChange) {
        self.visible.apply(&change);
        self.unsynced.push(change);
    }

    fn sync(&mut self, is_synced: impl Fn(&DiskChange) -> bool) {
        let durable = &mut self.durable;
        self.unsynced.extract_if(.., |change| is_synced(change)).for_each(|change| durable.apply(&change));
    }

    fn space(&self) -> Option<Space> {
        let left = |total_bytes: u64| total_bytes.saturating_sub(self.visible.used_bytes());
        self.space.or(self.capacity.map(|total_bytes| Space { total_bytes, usable_bytes: left(total_bytes) }))
    }

    /// Drops the bytes of files that are no longer reachable.
    fn collect(&mut self) {
        let named = self.visible.names.values().chain(self.durable.names.values());
        let reached: std::collections::BTreeSet<Inode> = named.chain(self.handles.keys()).copied().collect();
        self.visible.files.retain(|inode, _| reached.contains(inode));
        self.durable.files.retain(|inode, _| reached.contains(inode));
    }
}

impl MemoryDisk {
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// From now on, every write and every sync takes a random time of up to `delay`.
    pub fn set_delay_max(&self, delay: Duration) {
        self.0.lock().delay_max = delay;
    }

    /// From now on every write fails with `reason`.
    pub fn break_with(&self, reason: &str) {
        self.0.lock().broken = Some(reason.to_owned());
    }

    /// Sets the free space that the disk reports; writes do not reduce it. At zero, writes fail because the disk is
    /// full.
    pub fn set_space(&self, space: Option<Space>) {
        self.0.lock().space = space;
    }

    /// Limits the total size of all files. A write that does not fit stores its first sectors and then fails because
    /// the disk is full.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.lock().capacity = bytes;
    }

    /// From now on, one in `reads` reads returns a flipped bit; 0 disables this. The stored bytes stay intact.
    pub fn flip_every(&self, reads: u64) {
        self.0.lock().flip_every = reads;
    }

    /// Flips one stored bit, chosen by `seed`. Returns the affected file; `None` if the disk is empty.
    pub fn flip_stored(&self, seed: u64) -> Option<PathBuf> {
        DiskFaults(self).flip_among(seed, &|_| true)
    }

    /// The free space of the disk, if it is limited.
    pub fn space(&self) -> Option<Space> {
        self.0.lock().space()
    }

    /// The name and the bytes of every file.
    pub fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let visible = &self.0.lock().visible;
        visible.names.iter().map(|(path, inode)| (path.clone(), visible.bytes_of(*inode).to_vec())).collect()
    }

    /// Simulates a power failure: of the changes that are not yet synced, only the first `kept` survive.
    pub fn crash(&self, kept: usize) {
        self.cut_power(kept, || false);
    }

    /// Like [`MemoryDisk::crash`], but a random subset of the sectors and names in the remaining changes also survives,
    /// chosen by `seed`.
    pub fn tear(&self, kept: usize, mut seed: u64) {
        let share = next_random(&mut seed) % 10;
        self.cut_power(kept, || next_random(&mut seed) % 10 < share);
    }

    fn cut_power(&self, kept: usize, mut survives: impl FnMut() -> bool) {
        let state = &mut *self.0.lock();
        for (index, change) in std::mem::take(&mut state.unsynced).into_iter().enumerate() {
            match &change {
                DiskChange::Write(inode, at, bytes) if index >= kept => {
                    let sectors = (*at..).step_by(SECTOR).zip(bytes.chunks(SECTOR)).filter(|_| survives());
                    sectors.for_each(|(at, sector)| state.durable.write(*inode, at, sector));
                }
                _ if index < kept || survives() => state.durable.apply(&change),
                _ => {}
            }
        }
        state.visible = state.durable.clone();
        state.power_cuts += 1;
        state.handles.clear();
        state.collect();
    }

    /// An independent copy of this disk, without its faults.
    pub fn copy(&self) -> MemoryDisk {
        let DiskState { durable, visible, unsynced, rows, last_inode, .. } = self.0.lock().clone();
        let state = DiskState { durable, visible, unsynced, rows, last_inode, ..DiskState::default() };
        MemoryDisk(Arc::new(Mutex::new(state)))
    }

    /// The number of changes that a crash could lose right now.
    pub fn unsynced(&self) -> usize {
        self.0.lock().unsynced.len()
    }

    /// Mounts the disk for a newly started process, and returns its files and rows.
    pub(super) fn mount(&self) -> (MountedDisk, MemoryRows) {
        let state = self.0.lock();
        let mounted = MountedDisk { disk: self.clone(), power_cuts: state.power_cuts };
        let target = mounted.clone();
        let flush =
            move |update: &mut dyn FnMut(&mut RowMap)| target.writable().map(|mut state| update(&mut state.rows));
        (mounted, MemoryRows::new(state.rows.clone(), Box::new(flush)))
    }

    /// True if writes and syncs take time.
    pub(super) fn is_slow(&self) -> bool {
        !self.0.lock().delay_max.is_zero()
    }

    /// Waits for the simulated duration of one write or sync.
    pub(super) async fn pause(&self, env: &Env) {
        while DiskFaults(self).is_hung() {
            env.sleep(HUNG_POLL_INTERVAL).await;
        }
        let most = self.0.lock().delay_max.as_micros() as u64;
        if most > 0 {
            env.sleep(Duration::from_micros(env.random_below(most))).await;
        }
    }
}

impl DiskFaults<'_> {
    /// While the disk hangs, no commit completes.
    pub fn set_hung(&self, is_hung: bool) {
        self.0.0.lock().is_hung = is_hung;
    }

    pub fn is_hung(&self) -> bool {
        self.0.0.lock().is_hung
    }

    /// Like [`MemoryDisk::flip_stored`], but only in a file that `chosen` accepts.
    pub fn flip_among(&self, mut seed: u64, chosen: &dyn Fn(&Path) -> bool) -> Option<PathBuf> {
        let state = &mut *self.0.0.lock();
        let files = state.visible.names.iter().filter(|(path, _)| chosen(path));
        let files: Vec<_> =
            files.map(|(path, inode)| (path.clone(), *inode, state.visible.bytes_of(*inode).len())).collect();
        let mut at =
            next_random(&mut seed).checked_rem(files.iter().map(|(.., length)| *length as u64).sum())? as usize;
        let bit = 1 << (next_random(&mut seed) % 8);
        let (path, inode, _) =
            files.into_iter().find(|(.., length)| at.checked_sub(*length).map(|rest| at = rest).is_none())?;
        for contents in [&mut state.visible, &mut state.durable] {
            contents.files.get_mut(&inode).and_then(|file| file.get_mut(at)).into_iter().for_each(|byte| *byte ^= bit);
        }
        Some(path)
    }

    /// Deletes a file behind the engine's back.
    pub fn remove(&self, path: &Path) {
        let state = &mut *self.0.0.lock();
        state.visible.names.remove(path);
        state.durable.names.remove(path);
    }
}

impl MountedDisk {
    fn state(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let state = self.disk.0.lock();
        if state.power_cuts == self.power_cuts { Ok(state) } else { Err(io::Error::other("simulated power failure")) }
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let state = self.state()?;
        state.broken.clone().map_or(Ok(state), |reason| Err(io::Error::other(reason)))
    }
}

impl Disk for MountedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state()?;
        let inode = match (state.visible.names.get(path).copied(), mode) {
            (Some(inode), _) => inode,
            (None, OpenMode::Write(_)) => {
                state.last_inode += 1;
                let inode = state.last_inode;
                state.change(DiskChange::Name(None, Some((path.to_owned(), inode))));
                inode
            }
            (None, _) => return Err(io::ErrorKind::NotFound.into()),
        };
        *state.handles.entry(inode).or_default() += 1;
        Ok(Arc::new(MemoryFile { mounted: self.clone(), inode }))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let state = self.state()?;
        let names = state.visible.names.keys().filter_map(|path| path.strip_prefix(folder).ok());
        Ok(names.map(|name| name.display().to_string()).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.writable()?;
        let inode = *state.visible.names.get(from).ok_or(io::ErrorKind::NotFound)?;
        state.change(DiskChange::Name(Some(from.to_owned()), Some((to.to_owned(), inode))));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.writable()?;
        state.visible.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        state.change(DiskChange::Name(Some(path.to_owned()), None));
        Ok(())
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        let mut state = self.writable()?;
        state.sync(|change| match change {
            DiskChange::Name(Some(path), _) | DiskChange::Name(_, Some((path, _))) => path.starts_with(folder),
            _ => false,
        });
        state.collect();
        Ok(())
    }
}

impl DiskFile for MemoryFile {
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let mut state = self.mounted.state()?;
        let stored = state.visible.bytes_of(self.inode).get(at as usize..).unwrap_or_default();
        let count = stored.len().min(buffer.len());
        buffer[..count].copy_from_slice(&stored[..count]);
        state.reads += 1;
        if count > 0 && state.reads.is_multiple_of(state.flip_every) {
            let mut seed = state.reads;
            buffer[next_random(&mut seed) as usize % count] ^= 1 << (next_random(&mut seed) % 8);
        }
        Ok(count)
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut state = self.mounted.writable()?;
        let allocated = state.visible.bytes_of(self.inode).len().saturating_sub(at as usize);
        let fits = match (state.space, state.space()) {
            (Some(Space { usable_bytes: 0, .. }), _) => 0,
            (None, Some(space)) => allocated + space.usable_bytes as usize / SECTOR * SECTOR,
            _ => bytes.len(),
        };
        if fits > 0 {
            state.change(DiskChange::Write(self.inode, at as usize, bytes[..fits.min(bytes.len())].to_vec()));
        }
        if fits < bytes.len() { Err(io::Error::from_raw_os_error(libc::ENOSPC)) } else { Ok(()) }
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.mounted.state()?.visible.bytes_of(self.inode).len() as u64)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.mounted.writable()?.change(DiskChange::Resize(self.inode, length as usize));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.mounted.writable()?.sync(|change| match change {
            DiskChange::Write(inode, ..) | DiskChange::Resize(inode, _) => *inode == self.inode,
            DiskChange::Name(..) => false,
        });
        Ok(())
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        let Ok(mut state) = self.mounted.state() else { return };
        match state.handles.get_mut(&self.inode) {
            Some(handles) if *handles > 1 => *handles -= 1,
            _ => _ = state.handles.remove(&self.inode),
        }
    }
}

#[cfg(test)]
impl MemoryDisk {
    /// The number of files that were ever created.
    pub(super) fn created_files(&self) -> u64 {
        self.0.lock().last_inode
    }
}
