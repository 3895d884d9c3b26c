//! Chooses the current log when startup finds several logs of one partition. That happens after a crash during a move
//! between directories, or when a missing directory comes back. Pure.
//!
//! Invariants: a future log is never the current log, nor is a log that is leaving for a directory that has one.
//! Usually that excludes all but one; otherwise the log in the directory that the controller assigns is chosen. No log
//! is chosen, and the partition stays offline, if that directory is missing, or if the directory that a log is leaving
//! for is missing. A log that may be the only one is never deleted.

use std::collections::BTreeSet;

use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset};
use ottla_metadata::directory::is_reserved;
use ottla_storage::log::PartitionLog;
use ottla_storage::state::LogRole;

/// The properties of a log that the choice depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StoredLogCandidate {
    pub directory: KafkaUuid,
    pub role: LogRole,
    /// The latest leader epoch and the log end offset. A higher value means a newer log.
    pub age: (Option<LeaderEpoch>, Offset),
}

impl StoredLogCandidate {
    fn of(log: &PartitionLog) -> StoredLogCandidate {
        let age = (log.epochs().latest(), log.log_end());
        StoredLogCandidate { directory: log.directory(), role: log.role(), age }
    }
}

/// The data directories that the choice depends on.
pub(super) struct KnownDirs {
    pub directories: BTreeSet<KafkaUuid>,
    /// Some other directories could not be opened.
    pub has_missing_dirs: bool,
    /// The directory in which the controller believes the replica to be.
    pub assigned: KafkaUuid,
}

/// The choice, as indexes of the candidates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct StoredLogSelection {
    pub log: Option<usize>,
    pub future: Option<usize>,
    /// The log that a move has replaced.
    pub replaced: Option<usize>,
    /// Logs to delete.
    pub obsolete: Vec<usize>,
    /// The partition's log may be in a missing directory: the partition stays offline.
    pub unknown: bool,
}

/// The stored logs of one partition, by their role.
#[derive(Default)]
pub(super) struct StoredLogs {
    pub log: Option<PartitionLog>,
    pub future: Option<PartitionLog>,
    pub replaced: Option<PartitionLog>,
    pub obsolete: Vec<PartitionLog>,
    pub unknown: bool,
}

impl StoredLogs {
    /// Classifies the logs of one partition. A log without a role stays on disk unchanged.
    pub(super) fn sort(logs: Vec<PartitionLog>, dirs: &KnownDirs) -> StoredLogs {
        let candidates: Vec<StoredLogCandidate> = logs.iter().map(StoredLogCandidate::of).collect();
        let choice = choose(&candidates, dirs);
        let mut found = StoredLogs { unknown: choice.unknown, ..StoredLogs::default() };
        for (at, log) in logs.into_iter().enumerate() {
            match Some(at) {
                place if place == choice.log => found.log = Some(log),
                place if place == choice.future => found.future = Some(log),
                place if place == choice.replaced => found.replaced = Some(log),
                _ if choice.obsolete.contains(&at) => found.obsolete.push(log),
                _ => {
                    let id = log.id();
                    let directory = log.directory();
                    let role = log.role();
                    tracing::error!(
                        log = ?id, %directory, ?role,
                        "partition found in several log directories, ignoring this copy"
                    );
                }
            }
        }
        found
    }
}

/// Decides which log is the partition's current one.
pub(super) fn choose(candidates: &[StoredLogCandidate], dirs: &KnownDirs) -> StoredLogSelection {
    let newest = |wanted: &dyn Fn(&StoredLogCandidate) -> bool| {
        let all = candidates.iter().enumerate().filter(|(_, candidate)| wanted(candidate));
        let rank =
            |candidate: &StoredLogCandidate| (candidate.directory == dirs.assigned, candidate.age, candidate.directory);
        all.max_by_key(|(_, candidate)| rank(candidate)).map(|(at, _)| at)
    };
    let is_log = |candidate: &StoredLogCandidate| !matches!(candidate.role, LogRole::Future { .. });
    let is_in = |directory: KafkaUuid| candidates.iter().any(|other| other.directory == directory && is_log(other));
    let has_left = |candidate: &StoredLogCandidate| matches!(candidate.role, LogRole::Leaving { to } if is_in(to));
    // Two logs should never each be leaving for the other's directory. If they are, the controller's assignment
    // decides.
    let log = newest(&|candidate| is_log(candidate) && !has_left(candidate)).or_else(|| newest(&is_log));
    let Some(log) = log else {
        // A future log is useless without its source log, unless that is in a missing directory.
        let obsolete = if dirs.has_missing_dirs { Vec::new() } else { (0..candidates.len()).collect() };
        return StoredLogSelection { obsolete, ..StoredLogSelection::default() };
    };
    let here = candidates[log].directory;
    let is_missing = |id: KafkaUuid| dirs.has_missing_dirs && !is_reserved(id) && !dirs.directories.contains(&id);
    if matches!(candidates[log].role, LogRole::Leaving { to } if is_missing(to)) || is_missing(dirs.assigned) {
        return StoredLogSelection { unknown: true, ..StoredLogSelection::default() };
    }
    let is_future = |candidate: &StoredLogCandidate| candidate.role == (LogRole::Future { from: here });
    let future = newest(&is_future);
    let replaced = newest(&|candidate| candidate.role == (LogRole::Leaving { to: here }));
    // A second settled log is in a directory that came back after it had been replaced.
    let is_obsolete = |at: &usize| ![Some(log), future, replaced].contains(&Some(*at));
    let obsolete = (0..candidates.len()).filter(is_obsolete).collect();
    StoredLogSelection { log: Some(log), future, replaced, obsolete, unknown: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: KafkaUuid = KafkaUuid(1000);
    const B: KafkaUuid = KafkaUuid(1001);
    const C: KafkaUuid = KafkaUuid(1002);
    const SETTLED: LogRole = LogRole::Settled;

    fn leaving(to: KafkaUuid) -> LogRole {
        LogRole::Leaving { to }
    }

    fn future(from: KafkaUuid) -> LogRole {
        LogRole::Future { from }
    }

    fn chosen(logs: &[(KafkaUuid, LogRole, Offset)], open: &[KafkaUuid], has_missing_dirs: bool) -> StoredLogSelection {
        choose_among(logs, open, has_missing_dirs, A)
    }

    fn choose_among(
        logs: &[(KafkaUuid, LogRole, Offset)],
        open: &[KafkaUuid],
        has_missing_dirs: bool,
        assigned: KafkaUuid,
    ) -> StoredLogSelection {
        let candidates: Vec<StoredLogCandidate> = logs
            .iter()
            .map(|&(directory, role, end)| StoredLogCandidate { directory, role, age: (Some(1), end) })
            .collect();
        choose(&candidates, &KnownDirs { directories: open.iter().copied().collect(), has_missing_dirs, assigned })
    }

    #[test]
    fn a_start_continues_a_move_that_was_interrupted_anywhere() {
        let all = [A, B, C];
        let log = |log| StoredLogSelection { log: Some(log), ..StoredLogSelection::default() };
        let begun = chosen(&[(A, SETTLED, 9), (B, future(A), 5)], &all, false);
        assert_eq!(begun, StoredLogSelection { future: Some(1), ..log(0) });
        let said = chosen(&[(A, leaving(B), 9), (B, future(A), 9)], &all, false);
        assert_eq!(said, StoredLogSelection { future: Some(1), ..log(0) });
        let arrived = chosen(&[(A, leaving(B), 9), (B, SETTLED, 9)], &all, false);
        assert_eq!(arrived, StoredLogSelection { replaced: Some(0), ..log(1) });
        assert_eq!(chosen(&[(B, SETTLED, 9)], &all, false), log(0));
        assert_eq!(chosen(&[(A, leaving(B), 9)], &all, false), log(0), "the move was cancelled");
    }

    #[test]
    fn a_partition_stays_offline_if_its_log_may_be_missing() {
        let unknown = StoredLogSelection { unknown: true, ..StoredLogSelection::default() };
        assert_eq!(chosen(&[(A, leaving(B), 9)], &[A], true), unknown);
        assert_eq!(chosen(&[(A, leaving(B), 9), (C, future(A), 2)], &[A, C], true), unknown);
        assert_eq!(
            chosen(&[(A, leaving(B), 9)], &[A], false).log,
            Some(0),
            "the other directory is no longer configured"
        );
        assert_eq!(chosen(&[(A, leaving(B), 9), (B, future(A), 3)], &[A, B], true).log, Some(0), "another is missing");
        let only_a_copy = [(B, future(A), 9)];
        assert_eq!(chosen(&only_a_copy, &[B], true), StoredLogSelection::default());
        assert_eq!(
            chosen(&only_a_copy, &[B], false),
            StoredLogSelection { obsolete: vec![0], ..StoredLogSelection::default() }
        );
        assert_eq!(chosen(&[(B, SETTLED, 9)], &[B], true), unknown, "it may be one that was replaced long ago");
        assert_eq!(chosen(&[(B, SETTLED, 9)], &[B], false).log, Some(0));
        assert_eq!(chosen(&[(B, SETTLED, 9)], &[A, B], true).log, Some(0), "it has moved");
    }

    #[test]
    fn logs_of_other_moves_are_obsolete() {
        let all = [A, B, C];
        let zombies = [(A, future(B), 9), (C, SETTLED, 7), (B, future(C), 3)];
        assert_eq!(
            chosen(&zombies, &all, false),
            StoredLogSelection { log: Some(1), future: Some(2), obsolete: vec![0], ..StoredLogSelection::default() }
        );
        let twice = [(B, SETTLED, 9), (A, SETTLED, 7)];
        let there = StoredLogSelection { log: Some(1), obsolete: vec![0], ..StoredLogSelection::default() };
        assert_eq!(chosen(&twice, &[A, B], false), there, "the one that the controller knows");
        let thrice = [(A, leaving(B), 9), (B, future(A), 5), (C, SETTLED, 99)];
        let moving =
            StoredLogSelection { log: Some(0), future: Some(1), obsolete: vec![2], ..StoredLogSelection::default() };
        assert_eq!(chosen(&thrice, &all, false), moving, "also while it moves");
        let arrived = [(A, leaving(B), 9), (B, SETTLED, 9), (C, SETTLED, 99)];
        let there =
            StoredLogSelection { log: Some(1), replaced: Some(0), obsolete: vec![2], ..StoredLogSelection::default() };
        assert_eq!(choose_among(&arrived, &all, false, B), there, "and when it has moved");
    }

    #[test]
    fn the_last_log_of_several_moves_is_the_partitions() {
        let chain = [(A, leaving(B), 9), (B, leaving(C), 9), (C, future(B), 9)];
        let there =
            StoredLogSelection { log: Some(1), future: Some(2), replaced: Some(0), ..StoredLogSelection::default() };
        assert_eq!(chosen(&chain, &[A, B, C], false), there, "whatever the controller has heard");
        assert_eq!(
            chosen(&chain[..2], &[A, B], true),
            StoredLogSelection { unknown: true, ..StoredLogSelection::default() }
        );
        let ended = [(A, leaving(B), 9), (B, leaving(C), 9), (C, SETTLED, 9)];
        let there =
            StoredLogSelection { log: Some(2), replaced: Some(1), obsolete: vec![0], ..StoredLogSelection::default() };
        assert_eq!(chosen(&ended, &[A, B, C], false), there);
        let circle = [(A, leaving(B), 9), (B, leaving(A), 11)];
        assert_eq!(choose_among(&circle, &[A, B], false, B).log, Some(1));
    }
}
