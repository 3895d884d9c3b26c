//! Tests of what a check reports when each byte of a value file is changed or lost.

use std::fs;

use bytes::Bytes;

use super::*;
use crate::engine::options::EngineOptions;
use crate::engine::values::ValueLog;
use crate::engine::values::tests::open_with;
use crate::findings::Severity;

const OPTIONS: EngineOptions = EngineOptions {
    sync: true,
    value_file_bytes_max: 1 << 20,
    direct: false,
    preallocate: true,
    read_cache_bytes: 1 << 20,
};

fn open(root: &Path) -> ValueLog {
    open_with(root, None, &OPTIONS).unwrap().0
}

/// Writes three groups and gives the path of their file and where they end.
fn three_groups(root: &Path) -> (PathBuf, u64) {
    let log = open(root);
    for group in 1..=3u8 {
        log.append(&[Bytes::from(vec![group; 40])], &[group, 0]);
    }
    (value_format::path_in(root, 1, VALUES), log.next().at)
}

fn findings(root: &Path) -> Vec<Finding> {
    StoredFile::open(&KernelDisk, root, 1).unwrap().walk(0, true, &mut |_, _| Ok(())).unwrap()
}

#[test]
fn any_changed_byte_is_found() {
    let root = tempfile::tempdir().unwrap();
    let (path, _) = three_groups(root.path());
    assert_eq!(findings(root.path()), []);
    let sound = fs::read(&path).unwrap();
    for at in 0..sound.len() {
        let mut changed = sound.clone();
        changed[at] ^= 1 << (at % 8);
        fs::write(&path, changed).unwrap();
        let found = findings(root.path());
        assert!(found.iter().any(|finding| finding.severity == Severity::Damage), "byte {at}: {found:?}");
    }
}

#[test]
fn what_a_crash_leaves_is_a_note() {
    let root = tempfile::tempdir().unwrap();
    let (path, end) = three_groups(root.path());
    let sound = fs::read(&path).unwrap();
    for lost in 1..60 {
        fs::write(&path, &sound[..end as usize - lost]).unwrap();
        let found = findings(root.path());
        assert!(found.len() == 1 && found[0].severity == Severity::Note, "{lost} bytes lost: {found:?}");
    }
}

#[test]
fn a_group_over_zeros_that_lacks_sectors_is_a_note_and_is_cut_off() {
    let root = tempfile::tempdir().unwrap();
    let path = value_format::path_in(root.path(), 1, VALUES);
    let log = open(root.path());
    let append = || log.append(&[Bytes::from(vec![7; 1500])], &[1]);
    (0..50).for_each(|_| _ = append());
    let before = fs::read(&path).unwrap();
    let start = log.end().at as usize;
    let end = start + append() as usize;
    drop(log);
    let after = fs::read(&path).unwrap();
    assert_eq!((before.len(), findings(root.path())), (after.len(), Vec::new()));

    let severities = || findings(root.path()).iter().map(|finding| finding.severity).collect::<Vec<_>>();
    let sectors: Vec<_> = (start / SECTOR..end.div_ceil(SECTOR)).map(|at| at * SECTOR..(at + 1) * SECTOR).collect();
    for lost in 1..(1 << sectors.len()) - 1 {
        let mut torn = after.clone();
        for (_, sector) in sectors.iter().enumerate().filter(|(bit, _)| lost >> bit & 1 == 1) {
            torn[sector.clone()].copy_from_slice(&before[sector.clone()]);
        }
        fs::write(&path, torn).unwrap();
        assert_eq!(severities(), [Severity::Note], "sectors {lost:b} lost");
        assert_eq!((open(root.path()).end().at, severities()), (start as u64, Vec::new()));
    }
    for at in (start..start + HEADER_BYTES).chain([start + 700, end - 1, end + 1, end + 2 * BLOCK]) {
        let mut changed = after.clone();
        changed[at] ^= 0x10;
        fs::write(&path, changed).unwrap();
        assert_eq!(severities(), [Severity::Damage], "byte {at} of the group at {start}");
    }
}

#[test]
fn a_changed_byte_beside_a_record_of_zeros_is_damage() {
    let root = tempfile::tempdir().unwrap();
    let path = value_format::path_in(root.path(), 1, VALUES);
    let log = open(root.path());
    let append = |value: Vec<u8>| log.append(&[Bytes::from(value)], &[1, 1]);
    (0..50).for_each(|_| _ = append(vec![7; 1500]));
    let start = log.end().at as usize;
    let end = start + append([vec![7; 100], vec![0; 3 * SECTOR], vec![7; 100]].concat()) as usize;
    drop(log);
    let sound = fs::read(&path).unwrap();
    assert!(sound.len() > end + 2 * BLOCK, "zeros were written ahead");
    for at in (start + HEADER_BYTES..end).step_by(41).chain([end - 1]) {
        let mut changed = sound.clone();
        changed[at] ^= 1 << (at % 8);
        fs::write(&path, changed).unwrap();
        let severities: Vec<_> = findings(root.path()).iter().map(|finding| finding.severity).collect();
        assert_eq!(severities, [Severity::Damage], "byte {at} of the group at {start}");
    }
}

#[test]
fn without_preallocation_a_file_ends_with_the_block_of_its_last_group() {
    let root = tempfile::tempdir().unwrap();
    let options = EngineOptions { preallocate: false, ..OPTIONS };
    let log = open_with(root.path(), None, &options).unwrap().0;
    for _ in 0..50 {
        log.append(&[Bytes::from(vec![7; 1500])], &[1]);
    }
    let length = fs::metadata(value_format::path_in(root.path(), 1, VALUES)).unwrap().len();
    assert_eq!(length, log.end().at.next_multiple_of(BLOCK as u64));
}

#[test]
fn a_flipped_bit_in_the_last_group_of_a_reused_file_is_damage_and_a_lost_sector_is_not() {
    let root = tempfile::tempdir().unwrap();
    let log = open(root.path());
    (0..20).for_each(|_| _ = log.append(&[Bytes::from(vec![1; 3000])], &[1]));
    log.request_roll();
    log.append(&[], &[2]);
    let first = |suffix| value_format::path_in(root.path(), 1, suffix);
    fs::rename(first(VALUES), first(value_format::SPARE)).unwrap();
    log.add_spare(1);
    log.request_roll();
    // The last group starts in the first block and ends in the second, which still has old bytes.
    log.append(&[Bytes::from(vec![3; 3500])], &[3]);
    let path = value_format::path_in(root.path(), 3, VALUES);
    let before = fs::read(&path).unwrap();
    let start = log.end().at as usize;
    let end = start + log.append(&[Bytes::from(vec![4; 1500])], &[4]) as usize;
    assert!(log.has_stale_bytes() && start < BLOCK && end > BLOCK);
    drop(log);
    let after = fs::read(&path).unwrap();
    let damage_in = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        let found = StoredFile::open(&KernelDisk, root.path(), 3).unwrap().walk(0, true, &mut |_, _| Ok(())).unwrap();
        found.iter().filter(|finding| finding.severity == Severity::Damage).count()
    };
    assert_eq!(damage_in(&after), 0);
    for bit in (8 * start..8 * (start + HEADER_BYTES)).chain((8 * start..8 * end).step_by(97)).chain([8 * end - 1]) {
        let mut changed = after.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(damage_in(&changed), 1, "bit {bit} of the group at byte {start}");
    }
    let sectors = start / SECTOR..end.div_ceil(SECTOR);
    for lost in 1..1 << sectors.len() {
        let mut torn = after.clone();
        for (_, sector) in sectors.clone().enumerate().filter(|(bit, _)| lost >> bit & 1 == 1) {
            let bytes = sector * SECTOR..(sector + 1) * SECTOR;
            torn[bytes.clone()].copy_from_slice(&before[bytes]);
        }
        assert_eq!(damage_in(&torn), 0, "sectors {lost:b} lost");
    }
}
