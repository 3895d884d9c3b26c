//! Every byte of a value file, changed or lost: what an examination says.

use std::fs;

use bytes::Bytes;

use super::*;
use crate::engine::options::EngineOptions;
use crate::engine::values::{NewValue, ValueLog};
use crate::findings::Severity;
use ottla_base::env::Env;

fn open(root: &Path) -> ValueLog {
    let options = EngineOptions { sync: true, value_file_bytes_max: 1 << 20, direct: false, read_cache_bytes: 1 << 20 };
    ValueLog::open(&Env::real(), root, &options, None, &mut |_| Ok(())).unwrap()
}

/// Writes three groups and gives the path of their file and where they end.
fn three_groups(root: &Path) -> (PathBuf, u64) {
    let log = open(root);
    for group in 1..=3u8 {
        log.append(&[NewValue::unchecked(&Bytes::from(vec![group; 40]))], &[group, 0], true).unwrap();
    }
    (root.join(value_format::name_of(1)), log.next().unwrap().at)
}

fn findings(root: &Path) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files(root).unwrap() {
        found.extend(file.walk(0, true, &mut |_, _| Ok(())).unwrap());
    }
    found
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
    let path = root.path().join(value_format::name_of(1));
    let log = open(root.path());
    let append = || log.append(&[NewValue::unchecked(&Bytes::from(vec![7; 1500]))], &[1], true).unwrap();
    (0..50).for_each(|_| _ = append());
    let (before, start) = (fs::read(&path).unwrap(), log.end().at as usize);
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
