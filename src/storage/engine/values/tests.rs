//! Tests of the value log with restarts, torn writes, full disks and corrupted bytes.

use std::fs::{self, File};

use super::*;
use crate::engine::disk::KernelDisk;
use crate::engine::files::DataFiles;
use crate::engine::scheduler::IoScheduler;

impl ValueLog {
    /// The position of the next group.
    pub(in crate::engine) fn next(&self) -> Position {
        if self.must_roll() {
            self.roll().unwrap();
        }
        self.active.lock().as_ref().map(|active| Position { file: active.number, at: active.end }).unwrap()
    }

    fn placed(&self, values: &[Bytes], rows: &[u8], is_padded: bool) -> NewGroup {
        self.next();
        let values = values.iter().map(|bytes| NewValue { log: 1, bytes: bytes.clone(), is_checked: false });
        self.place(is_padded, |_| (values.collect(), rows.to_vec())).unwrap()
    }

    /// Commits one group, and returns its size.
    pub(in crate::engine) fn append(&self, values: &[Bytes], rows: &[u8]) -> u64 {
        let mut group = self.placed(values, rows, false);
        self.write(&mut group, &mut Appender::default()).unwrap();
        self.sync_group(&group).unwrap();
        self.publish(&mut group);
        self.preallocate().unwrap();
        group.bytes()
    }

    fn read(&self, place: ValueLocation) -> Bytes {
        let file = self.disk.open(&path_in(&self.folder, place.file, VALUES), OpenMode::Read(self.options.direct));
        direct::read_exact(&*file.unwrap(), place.at, place.length as usize).unwrap()
    }
}

pub(in crate::engine) fn open_with(
    folder: &Path,
    from: Option<Position>,
    options: &EngineOptions,
) -> io::Result<(ValueLog, Vec<Vec<u8>>)> {
    let mut rows = Vec::new();
    let location = ValueLogLocation { disk: Arc::new(KernelDisk), folder };
    let log = ValueLog::open(&Env::real(), location, options, from, &mut |group| {
        rows.push(group.to_vec());
        Ok(())
    })?;
    Ok((log, rows))
}

fn options(sync: bool, direct: bool) -> EngineOptions {
    EngineOptions { sync, direct, value_file_bytes_max: 1 << 20, ..EngineOptions::default() }
}

const EMPTY_BLOCK_ROOM: u64 = BLOCK as u64;

fn try_open(folder: &Path, from: Option<Position>, direct: bool) -> io::Result<(ValueLog, Vec<Vec<u8>>)> {
    open_with(folder, from, &options(true, direct))
}

fn open(folder: &Path, from: Option<Position>) -> (ValueLog, Vec<Vec<u8>>) {
    try_open(folder, from, true).unwrap()
}

fn path(root: &Path) -> PathBuf {
    path_in(root, 1, VALUES)
}

fn cut(root: &Path, length: u64) {
    fs::OpenOptions::new().write(true).open(path(root)).unwrap().set_len(length).unwrap();
}

fn values_of(group: u8) -> [Bytes; 3] {
    [Bytes::from(vec![group + 1; 100]), Bytes::new(), Bytes::from(vec![group + 1; 7])]
}

#[test]
fn groups_come_back_from_a_position_and_a_torn_end_is_cut() {
    for direct in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let (log, rows) = try_open(root.path(), None, direct).unwrap();
        assert!(rows.is_empty());
        let mut starts = Vec::new();
        for group in 0..5u8 {
            let start = log.next();
            starts.push(start);
            log.append(&values_of(group), &[group, group]);
            let place = ValueLocation { file: start.file, at: start.first_value() + 100, length: 7 };
            assert_eq!(log.read(place), vec![group + 1; 7]);
        }
        let end = log.next().at;
        drop(log);
        assert_eq!(fs::metadata(path(root.path())).unwrap().len(), EMPTY_BLOCK_ROOM, "whole blocks");
        let (log, rows) = open(root.path(), Some(starts[2]));
        assert_eq!(rows, [[2, 2], [3, 3], [4, 4]]);
        assert_eq!(log.next().at, end, "zeros behind the last group are not torn");
        drop(log);
        for lost in [1, 30, 120] {
            cut(root.path(), end - lost);
            let (log, rows) = open(root.path(), Some(starts[2]));
            assert_eq!(rows, [[2, 2], [3, 3]], "the last group lost {lost} bytes");
            assert_eq!(log.next(), starts[4]);
            log.append(&values_of(4), &[4, 4]);
        }
        let (_, rows) = open(root.path(), Some(starts[2]));
        assert_eq!(rows, [[2, 2], [3, 3], [4, 4]]);
    }
}

#[test]
fn groups_of_any_size_are_read_back() {
    let root = tempfile::tempdir().unwrap();
    let (log, _) = open(root.path(), None);
    let mut written = Vec::new();
    for (number, size) in [1usize, 4000, 4096, 5000, 1 << 20, 3 << 20, 12, 600_000, 17].into_iter().enumerate() {
        let start = log.next();
        let value = Bytes::from((0..size).map(|at| (at * 7 + number) as u8).collect::<Vec<u8>>());
        log.append(std::slice::from_ref(&value), &[number as u8]);
        let place = ValueLocation { file: start.file, at: start.first_value(), length: size as u32 };
        written.push((place, value));
    }
    let check = |log: &ValueLog| written.iter().for_each(|(place, value)| assert_eq!(log.read(*place), value));
    check(&log);
    drop(log);
    let (log, rows) = open(root.path(), None);
    assert_eq!(rows.len(), written.len());
    check(&log);
}

#[test]
fn groups_in_flight_together_are_torn_together() {
    for lost in 0..3 {
        let root = tempfile::tempdir().unwrap();
        let (log, _) = open(root.path(), None);
        log.append(&values_of(9), &[9]);
        let mut groups: Vec<_> = (0..3).map(|group| log.placed(&values_of(group), &[group], true)).collect();
        groups.remove(lost);
        groups.iter_mut().rev().for_each(|group| log.write(group, &mut Appender::default()).unwrap());
        let expected: Vec<_> = [9, 0, 1].into_iter().take(1 + lost).map(|group| vec![group]).collect();
        assert_eq!(open(root.path(), None).1, expected);
    }
}

#[test]
fn the_old_groups_of_a_spare_are_not_replayed_and_go_at_its_end() {
    let root = tempfile::tempdir().unwrap();
    let (log, _) = open(root.path(), None);
    (0..20).for_each(|_| _ = log.append(&[Bytes::from(vec![1; 3000])], &[1]));
    log.request_roll();
    log.append(&[], &[2]);
    fs::rename(path(root.path()), path_in(root.path(), 1, SPARE)).unwrap();
    log.add_spare(1);
    log.request_roll();
    // It ends with a block, and the old groups go on from there.
    log.append(&[Bytes::from(vec![3; BLOCK - FILE_HEADER_BYTES - HEADER_BYTES - 1])], &[3]);
    let length = || fs::metadata(path_in(root.path(), 3, VALUES)).unwrap().len();
    assert!(log.has_stale_bytes() && length() > 60_000);
    let stored = StoredFile::open(&KernelDisk, root.path(), 3).unwrap();
    assert_eq!(stored.walk(0, true, &mut |_, _| Ok(())).unwrap(), []);
    drop(log);
    assert_eq!((open(root.path(), None).1, length()), (vec![vec![2], vec![3]], BLOCK as u64));
}

#[test]
fn the_last_old_group_of_a_spare_is_not_taken_for_a_damaged_write() {
    let root = tempfile::tempdir().unwrap();
    let (log, _) = open(root.path(), None);
    let first_block = [Bytes::from(vec![1; BLOCK - FILE_HEADER_BYTES - HEADER_BYTES - 1])];
    log.append(&first_block, &[1]);
    log.append(&[Bytes::from(vec![1; 300])], &[1]);
    log.request_roll();
    log.append(&[], &[2]);
    fs::rename(path(root.path()), path_in(root.path(), 1, SPARE)).unwrap();
    log.add_spare(1);
    log.request_roll();
    log.append(&first_block, &[3]);
    let stored = StoredFile::open(&KernelDisk, root.path(), 3).unwrap();
    let findings = stored.walk(0, true, &mut |_, _| Ok(())).unwrap();
    assert_eq!(Vec::from_iter(findings.iter().map(|it| it.severity)), [Severity::Note]);
}

#[test]
fn a_last_file_that_is_gone_is_told() {
    let root = tempfile::tempdir().unwrap();
    let refused = try_open(root.path(), Some(Position { file: 2, at: 16 }), true).err().unwrap().to_string();
    assert!(refused.contains("0000000002.values is missing"), "{refused}");
}

#[test]
fn zeros_ahead_of_small_groups_survive_a_kill_and_go_at_the_end_of_a_file() {
    for direct in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let beyond = |end: u64| fs::metadata(path(root.path())).unwrap().len() - end.next_multiple_of(BLOCK as u64);
        let mut written = Vec::new();
        let mut write = |log: &ValueLog, count: usize| {
            for _ in 0..count {
                written.push(written.len().to_be_bytes().to_vec());
                log.next();
                log.append(&[Bytes::from(vec![7; 3000])], &written[written.len() - 1]);
            }
            written.clone()
        };
        let (log, _) = open_with(root.path(), None, &options(false, direct)).unwrap();
        write(&log, 30);
        assert_eq!(beyond(log.end().at), 0, "without syncs there is nothing to save");
        let (log, _) = try_open(root.path(), None, direct).unwrap();
        let rows = write(&log, 10);
        let end = log.end();
        assert!(beyond(end.at) > 0);
        drop(log);

        let (log, found) = try_open(root.path(), None, direct).unwrap();
        assert_eq!((found, log.end()), (rows, end), "zeros are no torn group");
        write(&log, 10);
        log.finish().unwrap();
        assert_eq!(beyond(log.end().at), 0);

        write(&log, 1);
        let end = log.end().at;
        assert!(beyond(end) > 0);
        log.request_roll();
        let rows = write(&log, 1);
        assert_eq!((log.end().file, beyond(end)), (2, 0));
        drop(log);
        assert_eq!(try_open(root.path(), None, direct).unwrap().1, rows);
    }
}

#[test]
fn a_deleted_file_is_emptied_or_reused_unless_a_backup_or_a_reader_has_it() {
    const BYTES: u64 = 5 << 20;
    for case in 0..6 {
        let has_backup = case % 3 == 1;
        let has_reader = case % 3 == 2;
        let as_spare = case >= 3;
        let root = tempfile::tempdir().unwrap();
        let backup = tempfile::tempdir().unwrap();
        let folder = root.path().join("values");
        fs::create_dir(&folder).unwrap();
        let (log, _) = open(&folder, None);
        log.append(&[Bytes::from(vec![7; BYTES as usize])], &[]);
        log.append(&[], &[]);
        let watched = File::open(path(&folder)).unwrap();
        let is_used = has_backup || has_reader;
        if has_backup {
            fs::hard_link(path(&folder), backup.path().join("link")).unwrap();
        }
        let files = DataFiles::new(Arc::new(KernelDisk), root.path(), true, IoScheduler::new(&Env::real(), false), 0);
        let _reader = files.get(1).unwrap().filter(|_| has_reader);
        assert_eq!(files.remove(1, as_spare).unwrap(), as_spare && !is_used);
        assert!(!path(&folder).exists() && files.get(1).unwrap().is_none());
        assert_eq!(watched.metadata().unwrap().len() > BYTES, is_used || as_spare);
    }
}

#[test]
fn an_abandoned_draft_leaves_nothing_of_its_spare_and_a_missing_spare_is_no_error() {
    for is_missing in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let folders = ["values", "sealed"].map(|name| root.path().join(name));
        folders.iter().for_each(|folder| fs::create_dir(folder).unwrap());
        if !is_missing {
            fs::write(path_in(&folders[0], 1, SPARE), b"old").unwrap();
        }
        let files = DataFiles::new(Arc::new(KernelDisk), root.path(), true, IoScheduler::new(&Env::real(), false), 0);
        let number = value_format::SEALED + 1;
        let length = files.draft(number, crate::engine::IoClass::Immediate, Some(1)).unwrap().length().unwrap();
        assert_eq!(length, if is_missing { 0 } else { 3 });
        files.remove(number, false).unwrap();
        assert_eq!(folders.map(|folder| fs::read_dir(folder).unwrap().count()), [0, 0]);
    }
}

fn flip(root: &Path, at: u64) {
    let mut bytes = fs::read(path(root)).unwrap();
    bytes[at as usize] ^= 1;
    fs::write(path(root), bytes).unwrap();
}

fn three_groups(root: &Path, sync: bool) -> Vec<u64> {
    let (log, _) = open_with(root, None, &options(sync, true)).unwrap();
    let starts = (0..3u8).map(|group| {
        let start = log.next().at;
        log.append(&[Bytes::from(vec![group; 50])], &[group]);
        start
    });
    starts.collect()
}

#[test]
fn a_broken_group_before_a_synced_one_is_damage() {
    for group in 0..2 {
        let root = tempfile::tempdir().unwrap();
        let starts = three_groups(root.path(), true);
        flip(root.path(), starts[group] + 40);
        let refused = try_open(root.path(), None, true).err().unwrap().to_string();
        assert!(refused.contains(&format!("damaged at byte {}", starts[group])), "{refused}");
    }
}

#[test]
fn a_broken_group_at_the_end_or_unsynced_is_torn() {
    let root = tempfile::tempdir().unwrap();
    let starts = three_groups(root.path(), true);
    flip(root.path(), starts[2] + 40);
    assert_eq!(open(root.path(), None).1, [[0], [1]]);
    let root = tempfile::tempdir().unwrap();
    let starts = three_groups(root.path(), false);
    flip(root.path(), starts[1] + 40);
    assert_eq!(open(root.path(), None).1, [[0]]);
}

#[test]
fn a_damaged_header_of_a_file_is_told() {
    let root = tempfile::tempdir().unwrap();
    three_groups(root.path(), true);
    flip(root.path(), 9);
    assert!(try_open(root.path(), None, true).err().unwrap().to_string().contains("header"));
    let root = tempfile::tempdir().unwrap();
    fs::write(path(root.path()), vec![0; BLOCK]).unwrap();
    let (log, rows) = open(root.path(), None);
    assert!(rows.is_empty(), "a file that was created and never written");
    log.append(&values_of(1), &[1]);
    drop(log);
    assert_eq!(open(root.path(), None).1, [[1]]);
}
