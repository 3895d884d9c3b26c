//! When the upkeep does what.
//!
//! Value files are sealed once they are old enough and there are enough of them. A file that holds blocks is deleted
//! when none is left, and rewritten when a quarter of it is dead. Any other deleted batch leaves the disk as soon as an
//! allowance for such copying permits, and at the latest after the longest delay.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::purging::Purge;
use super::reclaiming::{apply_cuts, delete_dead_files, rewrite};
use super::replacing::replace_damaged;
use super::sealing::{SOON_MS, remove_value_files, seal_files, seal_rows};
use super::survey::{Holdings, IN_ROWS, survey};
use super::work::{Edits, Ledger, Work};
use crate::engine::catalog::FileRow;
use crate::engine::value_format::FileNumber;
use crate::engine::values::UnsealedFile;
use crate::engine::write::{StorageFailure, io_failed};
use ottla_base::ids::WallMillis;

/// Looking for deleted batches among the unsealed ones takes at most one part in this many of the time.
const SURVEY_SHARE: u32 = 50;
/// The allowance grows by one part in this many of the appended bytes, and by a file an hour, up to two files.
const ALLOWANCE_SHARE: u64 = 10;
/// The longest time after which a file is tried again that could not be rewritten.
const POSTPONED_MS_MAX: u64 = 120_000;

/// What the upkeep of a data directory remembers between its runs.
#[derive(Default)]
pub(in crate::engine) struct Upkeep {
    ledger: Option<Ledger>,
    schedule: UpkeepSchedule,
}

#[derive(Default)]
struct UpkeepSchedule {
    /// The last survey, for the files that have not been sealed since.
    holdings: Holdings,
    /// Unsealed batches may have been deleted since the last survey for them, and when the next may be made.
    is_suspect: bool,
    next_survey: Option<Instant>,
    /// The files up to this one hold deleted batches, and are sealed at this time.
    erasure: Option<(FileNumber, Instant)>,
    /// Files that are not rewritten before a time.
    postponed: BTreeMap<FileNumber, WallMillis>,
    /// Bytes of the allowance that are used up.
    spent: u64,
    /// The time and the appended bytes of the last measurement of the load.
    load: Option<(Instant, u64)>,
    purge: Option<Purge>,
    /// Cuts were applied since the damaged files were last looked at.
    has_cut: bool,
}

impl Upkeep {
    /// The purge that is under way; the runs carry it out, and remove it.
    pub(in crate::engine) fn purge(&mut self) -> &mut Option<Purge> {
        &mut self.schedule.purge
    }

    /// Does what is due. Returns whether more may be due at once.
    pub(in crate::engine) async fn run(&mut self, work: &mut Work<'_>) -> Result<bool, StorageFailure> {
        let ledger = match &mut self.ledger {
            Some(ledger) => ledger,
            empty => {
                let ledger = empty.insert(Ledger::load(work)?);
                self.schedule.is_suspect =
                    work.store.values.backlog().0.is_some_and(|file| file.values_bytes.is_none());
                ledger
            }
        };
        let outcome = self.schedule.run(work, ledger).await;
        if outcome.is_err() {
            // Cuts may have been applied, and the files of the survey may be half sealed.
            (self.schedule.is_suspect, self.schedule.has_cut) = (true, true);
            self.schedule.holdings = Holdings::default();
        }
        outcome
    }
}

impl UpkeepSchedule {
    async fn run(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<bool, StorageFailure> {
        self.follow_load(work, ledger)?;
        // On a full disk no cut can be applied until this has made room.
        delete_dead_files(work, ledger).await?;
        self.apply_cuts(work, ledger).await?;
        delete_dead_files(work, ledger).await?;
        self.replace_damaged(work, ledger).await?;
        if let Some(purge) = &mut self.purge
            && purge.advance(work, ledger).await?
        {
            self.purge = None;
        }
        let rewritten = self.files_to_rewrite(work, ledger);
        if !rewritten.is_empty() {
            // If this fails, each waits for a time of its own, so that an unreadable file holds up nothing else.
            let postponed =
                |file: &FileNumber| (*file, work.env.wall_ms() + work.env.random_below(POSTPONED_MS_MAX) as i64);
            self.postponed.extend(rewritten.iter().map(postponed));
            rewrite(work, ledger, &rewritten).await?;
            delete_dead_files(work, ledger).await?;
        }
        let may_survey = work.rules.is_short_of_space || self.next_survey.is_none_or(|at| at <= work.env.now());
        if self.is_suspect && may_survey {
            self.find_deleted(work, ledger).await?;
        }
        let has_sealed = self.is_sealing_due(work, ledger) && self.seal(work, ledger).await?;
        Ok(has_sealed || !rewritten.is_empty())
    }

    async fn apply_cuts(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<(), StorageFailure> {
        let has_cut = apply_cuts(work, ledger).await?;
        self.is_suspect |= has_cut;
        self.has_cut |= has_cut;
        Ok(())
    }

    /// Plans the sealing or the rewrite of the damaged files that no longer hold a damaged live batch.
    async fn replace_damaged(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<(), StorageFailure> {
        let replaceable = replace_damaged(work, ledger, self.has_cut).await?;
        self.has_cut = false;
        replaceable.due.iter().for_each(|file| _ = self.postponed.remove(file));
        if let Some(last) = replaceable.unsealed {
            self.erasure = Some((self.erasure.map_or(last, |(planned, _)| planned.max(last)), work.env.now()));
        }
        Ok(())
    }

    /// Adds to the allowance, and keeps as many spares as the lane needs until more files are sealed.
    fn follow_load(&mut self, work: &Work<'_>, ledger: &mut Ledger) -> Result<(), StorageFailure> {
        let (now, appended, file_bytes) = (work.env.now(), work.store.appended_bytes(), work.file_bytes());
        let (then, before) = *self.load.get_or_insert((now, appended));
        let (elapsed, delay) = ((now - then).as_secs_f64(), work.rules.seal_delay.as_secs_f64().max(1.0));
        if elapsed >= delay / 6.0 {
            let earned = (appended - before) / ALLOWANCE_SHARE + (elapsed / 3600.0 * file_bytes as f64) as u64;
            (self.spent, self.load) = (self.spent.saturating_sub(earned), Some((now, appended)));
            let per_delay = ((appended - before) as f64 / elapsed * delay) as u64;
            let wanted = if per_delay < file_bytes / 8 { 0 } else { per_delay / file_bytes + 2 };
            ledger.spares_wanted = wanted.min(work.rules.room_bytes / 4 / file_bytes).min(10) as usize;
        }
        if work.rules.is_short_of_space || !work.store.options.preallocate || self.purge.is_some() {
            ledger.spares_wanted = 0;
        }
        while work.store.values.spares() > ledger.spares_wanted
            && let Some(spare) = work.store.values.take_spare()
        {
            work.store.files.remove_spare(spare).map_err(io_failed("delete a file"))?;
        }
        Ok(())
    }

    /// The files that are rewritten now, those with the least to copy for each dead byte first.
    fn files_to_rewrite(&mut self, work: &Work<'_>, ledger: &Ledger) -> Vec<FileNumber> {
        let (now_ms, rules) = (work.env.wall_ms(), work.rules);
        let has_passed = |since_ms: i64, time: Duration| now_ms.abs_diff(since_ms) >= time.as_millis() as u64;
        let is_needed = |row: &FileRow| match rules.is_short_of_space {
            true => row.dead() * 10 >= row.stored || (work.is_space_wanted() && row.dead() > 0),
            false => row.dead() * 4 >= row.stored && has_passed(row.changed_ms, rules.seal_delay / 6),
        };
        // Retention may be late by its check interval, or have been changed since.
        let expires_soon =
            |row: &FileRow| !rules.is_short_of_space && row.expires_ms.abs_diff(now_ms) <= SOON_MS as u64;
        let is_late = |row: &FileRow| has_passed(row.dead_since_ms, rules.reclaim_delay_max);
        let is_wanted = |row: &FileRow| !rules.is_short_of_space && has_passed(row.dead_since_ms, rules.seal_delay);
        let is_due = |row: &FileRow| is_late(row) || (!expires_soon(row) && (is_needed(row) || is_wanted(row)));
        let is_purged = |file: &FileNumber| self.purge.as_ref().is_some_and(|purge| purge.needs_rewritten(*file));
        let garbage = ledger.garbage.iter();
        let mut due: Vec<_> = garbage.filter(|(file, row)| row.live > 0 && (is_due(row) || is_purged(file))).collect();
        self.postponed.retain(|file, until_ms| *until_ms > now_ms && ledger.garbage.contains_key(file));
        due.retain(|(file, _)| !self.postponed.contains_key(file));
        due.sort_by_key(|(_, row)| (!is_late(row), 1000 * row.live / row.stored.max(1), row.live));
        let (mut files, mut bytes) = (Vec::new(), 0);
        for (file, row) in due {
            let is_optional = !is_late(row) && !is_needed(row) && !is_purged(file);
            let is_allowed = !is_optional || self.spent + row.live <= 2 * work.file_bytes();
            let limit = if files.is_empty() { rules.room_bytes } else { work.window_bytes() };
            if is_allowed && bytes + row.live <= limit && files.len() < 64 {
                self.spent += if is_optional { row.live } else { 0 };
                bytes += row.live;
                files.push(*file);
            }
        }
        files
    }

    /// Deletes the unsealed files without live batches, and plans the sealing of those with deleted ones.
    async fn find_deleted(&mut self, work: &mut Work<'_>, ledger: &Ledger) -> Result<(), StorageFailure> {
        let (begun, files) = (work.env.now(), work.store.values.unsealed());
        let Some((last, closed)) = files.split_last() else { return Ok(()) };
        self.holdings = survey(work, last.end()).await?;
        let now = work.env.now();
        (self.is_suspect, self.next_survey) = (false, Some(now + (now - begun) * SURVEY_SHARE));
        let live = |file: &UnsealedFile| self.holdings.live.get(&file.number).copied().unwrap_or(0);
        let (dead, mut kept): (Vec<_>, Vec<_>) = closed.iter().copied().partition(|file| live(file) == 0);
        kept.push(*last);
        let stored = |file: &UnsealedFile| file.values_bytes.unwrap_or(file.bytes);
        let dead_bytes: u64 = kept.iter().map(|file| stored(file).saturating_sub(live(file))).sum();
        let stored_bytes: u64 = kept.iter().map(stored).sum();
        let is_worthwhile = dead_bytes * 10 >= stored_bytes.max(1) || (work.is_space_wanted() && dead_bytes > 0);
        let wait = if work.rules.is_short_of_space && is_worthwhile {
            Some(Duration::ZERO)
        } else if dead_bytes >= (stored_bytes / 4).max(work.file_bytes() / 64) {
            Some(work.rules.seal_delay / 6)
        } else {
            (dead_bytes > 0 || work.store.values.has_old_bytes()).then(|| 2 * work.rules.seal_delay)
        };
        if let Some(at) = wait.map(|wait| now + wait.min(work.rules.reclaim_delay_max)) {
            self.erasure = Some((last.number, self.erasure.map_or(at, |(_, planned)| planned.min(at))));
        }
        remove_value_files(work, ledger, &dead).await
    }

    fn is_sealing_due(&mut self, work: &Work<'_>, ledger: &Ledger) -> bool {
        let (Some(oldest), bytes) = work.store.values.backlog() else { return false };
        let now = work.env.now();
        self.erasure = self.erasure.filter(|(last, _)| oldest.number <= *last);
        let is_old = now >= oldest.begun + work.rules.seal_delay && bytes >= work.file_bytes() / 8;
        let has_batches = bytes > oldest.bytes || oldest.values_bytes != Some(0);
        let is_wanted = !work.rules.is_short_of_space && has_batches && (is_old || work.rules.seals_all);
        let is_purged = self.purge.as_ref().is_some_and(Purge::needs_sealing);
        is_wanted || is_purged || !ledger.sealing.is_converted || self.erasure.is_some_and(|(_, at)| at <= now)
    }

    /// Seals the oldest files. Returns false if there is no room for that.
    async fn seal(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<bool, StorageFailure> {
        let files = work.store.values.unsealed();
        // The files of storage format 1 come first, then the batches in its rows, then everything else.
        let has_old_files = files.first().is_some_and(|file| file.values_bytes.is_none());
        let seals_rows = !ledger.sealing.is_converted && !has_old_files;
        let closed_bytes: u64 = files.iter().rev().skip(1).map(|file| file.bytes).sum();
        let is_last_wanted = files.len() == 1 || closed_bytes < work.window_bytes().min(4 * work.file_bytes());
        if !seals_rows && is_last_wanted && work.rules.room_bytes >= work.file_bytes() / 8 {
            work.store.values.want_roll();
            work.commit(ledger, Edits::default()).await?;
        }
        let files = work.store.values.unsealed();
        let Some((last, closed)) = files.split_last() else { return Ok(false) };
        self.apply_cuts(work, ledger).await?;
        let needed_end = match seals_rows {
            true => IN_ROWS,
            false if is_last_wanted => last.number - 1,
            false => closed.first().map_or(IN_ROWS, |file| file.number),
        };
        if self.holdings.shares_end <= needed_end {
            self.holdings = survey(work, last.end()).await?;
        }
        if seals_rows {
            return self.convert(work, ledger).await;
        }
        let live = |file: &UnsealedFile| self.holdings.live.get(&file.number).copied().unwrap_or(0);
        let surveyed = closed.iter().take_while(|file| file.number < self.holdings.shares_end);
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for file in surveyed.take_while(|file| ledger.sealing.is_converted || file.values_bytes.is_none()) {
            // A file without live batches is only deleted, and the others are read whole.
            let (size, limit) = if live(file) == 0 { (0, u64::MAX) } else { (file.bytes, work.window_bytes()) };
            if (bytes > 0 && bytes + size / 2 > limit) || (bytes == 0 && live(file) > work.rules.room_bytes) {
                break;
            }
            bytes += size;
            taken.push(*file);
        }
        seal_files(work, ledger, &taken, &mut self.holdings).await?;
        taken.iter().for_each(|file| _ = self.holdings.live.remove(&file.number));
        Ok(!taken.is_empty())
    }

    /// Seals some of the batches that lie in their rows, and records the end of the conversion after the last.
    async fn convert(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<bool, StorageFailure> {
        let shares = self.holdings.shares.entry(IN_ROWS).or_default();
        if !shares.is_empty() && work.rules.room_bytes < work.file_bytes() / 8 {
            return Ok(false);
        }
        if seal_rows(work, ledger, shares).await? {
            ledger.sealing.is_converted = true;
            work.commit(ledger, Edits { ops: vec![ledger.sealing.put()], ..Edits::default() }).await?;
            work.figures.lock().is_converting = false;
            let directory = work.store.files.folder().parent().unwrap_or(work.store.files.folder());
            tracing::info!(directory = %directory.display(), "converted to storage format 2");
        }
        Ok(true)
    }
}
