//! The value log over restarts, torn ends, full disks and changed bytes.

use super::*;

fn append(log: &ValueLog, values: &[Bytes], rows: &[u8], sync: bool) -> Result<u64, Failure> {
    log.append(&values.iter().map(NewValue::unchecked).collect::<Vec<_>>(), rows, sync)
}

const EMPTY_BLOCK_ROOM: u64 = BLOCK as u64;

fn try_open(folder: &Path, from: Option<Position>, direct: bool) -> io::Result<(ValueLog, Vec<Vec<u8>>)> {
    let mut rows = Vec::new();
    let options = EngineOptions {
        sync: true,
        value_file_bytes_max: 1 << 20,
        direct,
        preallocate: true,
        read_cache_bytes: 4 << 20,
    };
    let log = ValueLog::open(&Env::real(), folder, &options, from, &mut |group| {
        rows.push(group.to_vec());
        Ok(())
    })?;
    Ok((log, rows))
}

fn open(folder: &Path, from: Option<Position>) -> (ValueLog, Vec<Vec<u8>>) {
    try_open(folder, from, true).unwrap()
}

fn path(root: &Path) -> PathBuf {
    root.join(name_of(1))
}

fn cut(root: &Path, length: u64) {
    OpenOptions::new().write(true).open(path(root)).unwrap().set_len(length).unwrap();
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
            let start = log.next().unwrap();
            starts.push(start);
            append(&log, &values_of(group), &[group, group], group % 2 == 0).unwrap();
            let place = ValuePlace { file: start.file, at: start.first_value() + 100, length: 7 };
            assert_eq!(log.read(&[place]).unwrap(), [Some(Bytes::from(vec![group + 1; 7]))]);
        }
        let end = log.next().unwrap().at;
        drop(log);
        assert_eq!(fs::metadata(path(root.path())).unwrap().len(), EMPTY_BLOCK_ROOM, "whole blocks");
        let (log, rows) = open(root.path(), Some(starts[2]));
        assert_eq!(rows, [[2, 2], [3, 3], [4, 4]]);
        assert_eq!(log.next().unwrap().at, end, "zeros behind the last group are not torn");
        drop(log);
        for lost in [1, 30, 120] {
            cut(root.path(), end - lost);
            let (log, rows) = open(root.path(), Some(starts[2]));
            assert_eq!(rows, [[2, 2], [3, 3]], "the last group lost {lost} bytes");
            assert_eq!(log.next().unwrap(), starts[4]);
            append(&log, &values_of(4), &[4, 4], true).unwrap();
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
        let start = log.next().unwrap();
        let value = Bytes::from((0..size).map(|at| (at * 7 + number) as u8).collect::<Vec<u8>>());
        append(&log, std::slice::from_ref(&value), &[number as u8], true).unwrap();
        let place = ValuePlace { file: start.file, at: start.first_value(), length: size as u32 };
        written.push((place, value));
    }
    let check = |log: &ValueLog| {
        let places: Vec<ValuePlace> = written.iter().map(|(place, _)| *place).collect();
        for (found, (_, value)) in log.read(&places).unwrap().iter().zip(&written) {
            assert_eq!(found.as_ref(), Some(value));
        }
        for (place, value) in &written {
            assert_eq!(log.read(&[*place]).unwrap(), [Some(value.clone())]);
        }
    };
    check(&log);
    drop(log);
    let (log, rows) = open(root.path(), None);
    assert_eq!(rows.len(), written.len());
    check(&log);
}

#[test]
fn a_file_that_grows_is_read_to_its_end() {
    let root = tempfile::tempdir().unwrap();
    let (log, _) = open(root.path(), None);
    for number in 0..200u8 {
        let start = log.next().unwrap();
        let value = Bytes::from(vec![number; 5000]);
        append(&log, std::slice::from_ref(&value), &[], false).unwrap();
        let at = start.first_value();
        // The same small piece many times over: enough of the chunk is wanted for it to be read whole.
        let places = vec![ValuePlace { file: start.file, at, length: 5000 }; 7];
        assert!(log.read(&places).unwrap().iter().all(|found| found.as_ref() == Some(&value)));
    }
}

#[test]
fn a_group_without_room_is_undone() {
    for groups in 0..4u8 {
        let root = tempfile::tempdir().unwrap();
        let (log, _) = open(root.path(), None);
        let write = |log: &ValueLog, group: u8| {
            let values = [Bytes::from(vec![group + 1; 1500])];
            append(log, &values, &[group], true).unwrap();
        };
        (0..groups).for_each(|group| write(&log, group));
        let end = log.next().unwrap();
        for size in [10, BLOCK, 3 << 20] {
            // As far as the disk has room: whole buffers, or the last one too.
            for flushed in [false, true] {
                let mut active = log.active.lock();
                let before = active.keep();
                active.put(&vec![0xEE; size]).unwrap();
                if flushed {
                    active.flush().unwrap();
                }
                active.undo(before).unwrap();
            }
            assert_eq!(log.next().unwrap(), end);
            let length = fs::metadata(path(root.path())).unwrap().len();
            let whole = if groups == 0 { 0 } else { end.at.next_multiple_of(BLOCK as u64) };
            assert_eq!(length, whole, "the room it took is free again");
            let copy = tempfile::tempdir().unwrap();
            fs::copy(path(root.path()), path(copy.path())).unwrap();
            let (_, rows) = open(copy.path(), None);
            assert_eq!(rows, (0..groups).map(|group| vec![group]).collect::<Vec<_>>(), "a start finds the others");
        }
        write(&log, groups);
        drop(log);
        assert_eq!(open(root.path(), None).1, (0..=groups).map(|group| vec![group]).collect::<Vec<_>>());
    }
}

#[test]
fn zeros_ahead_of_small_groups_survive_a_kill_and_go_at_the_end_of_a_file() {
    for direct in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let beyond = |end: u64| fs::metadata(path(root.path())).unwrap().len() - end.next_multiple_of(BLOCK as u64);
        let mut written = Vec::new();
        let mut write = |log: &ValueLog, count: usize, sync: bool| {
            for _ in 0..count {
                written.push(written.len().to_be_bytes().to_vec());
                log.next().unwrap();
                append(log, &[Bytes::from(vec![7; 3000])], &written[written.len() - 1], sync).unwrap();
            }
            written.clone()
        };
        let (log, _) = try_open(root.path(), None, direct).unwrap();
        write(&log, 30, false);
        assert_eq!(beyond(log.end().at), 0, "without syncs there is nothing to save");
        let (rows, end) = (write(&log, 10, true), log.end());
        assert!(beyond(end.at) > 0);
        drop(log);

        let (log, found) = try_open(root.path(), None, direct).unwrap();
        assert_eq!((found, log.end()), (rows, end), "zeros are no torn group");
        write(&log, 10, true);
        log.finish().unwrap();
        assert_eq!(beyond(log.end().at), 0);

        write(&log, 1, true);
        let end = log.end().at;
        assert!(beyond(end) > 0);
        log.want_numbers(1);
        let rows = write(&log, 1, true);
        assert_eq!((log.active(), beyond(end)), (3, 0));
        drop(log);
        assert_eq!(try_open(root.path(), None, direct).unwrap().1, rows);
    }
}

#[test]
fn a_deleted_file_is_emptied_unless_a_backup_or_a_reader_has_it() {
    const BYTES: u64 = 5 << 20;
    for (has_backup, has_reader) in [(false, false), (true, false), (false, true)] {
        let (root, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (log, _) = open(root.path(), None);
        append(&log, &[Bytes::from(vec![7; BYTES as usize])], &[], true).unwrap();
        assert_eq!(log.next().unwrap().file, 2);
        let watched = File::open(path(root.path())).unwrap();
        if has_backup {
            log.back_up(backup.path()).unwrap();
        }
        let _reader = has_reader.then(|| log.files.read()[&1].clone());
        log.delete(1).unwrap();
        assert!(!path(root.path()).exists());
        assert_eq!(watched.metadata().unwrap().len() > BYTES, has_backup || has_reader);
    }
}

fn flip(root: &Path, at: u64) {
    let mut bytes = fs::read(path(root)).unwrap();
    bytes[at as usize] ^= 1;
    fs::write(path(root), bytes).unwrap();
}

fn three_groups(root: &Path, sync: bool) -> Vec<u64> {
    let (log, _) = open(root, None);
    let starts = (0..3u8).map(|group| {
        let start = log.next().unwrap().at;
        append(&log, &[Bytes::from(vec![group; 50])], &[group], sync).unwrap();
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
    append(&log, &values_of(1), &[1], true).unwrap();
    drop(log);
    assert_eq!(open(root.path(), None).1, [[1]]);
}
