//! Which files with small blocks are merged.
//!
//! A slow partition gets a small block with each sealing. Such files are sorted into tiers by the bytes that they hold
//! of each log, and a tier is merged once that leaves a quarter of its blocks, so a batch is copied a logarithmic
//! number of times. When sealing has paused, all tiers are merged as far as the allowance goes.

use super::rules::Lifetime;
use super::work::{Fragment, Ledger, Work};
use crate::engine::batch_rows::log_of_id;
use crate::engine::catalog;
use crate::engine::value_format::FileNumber;
use crate::engine::write::StorageFailure;
use crate::keys::LogNumber;

/// The most files in one merge, and the most that are looked at for it.
const FILES_MAX: usize = 256;
const CANDIDATES_MAX: usize = 4 * FILES_MAX;

/// Which files may be merged with each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeScope {
    /// Those of this tier, for a gain of 4.
    Tier(u32),
    /// All with small blocks, for a gain of 1.5.
    All,
}

/// A file with the class of its lifetimes and its logs.
struct MergeCandidate {
    class: (bool, bool, Option<u32>),
    file: FileNumber,
    bytes: u64,
    logs: Vec<LogNumber>,
}

/// Files whose merge is worth its cost, and their bytes, which are at most `bytes_max`.
pub(super) fn files_to_merge(
    work: &Work<'_>,
    ledger: &Ledger,
    (scope, is_allowed): (MergeScope, &dyn Fn(FileNumber) -> bool),
    bytes_max: u64,
) -> Result<Option<(Vec<FileNumber>, u64)>, StorageFailure> {
    let is_in_scope = |fragment: &Fragment| match scope {
        MergeScope::Tier(tier) => fragment.tier() == tier && fragment.bytes <= bytes_max / 4,
        MergeScope::All => work.is_small_run(fragment.run_bytes()),
    };
    let files = ledger.fragments.iter().rev().filter(|(file, it)| is_in_scope(it) && is_allowed(**file));
    let files: Vec<_> = files.filter(|(_, it)| it.bytes <= bytes_max).take(CANDIDATES_MAX).collect();
    let (files_min, gain) = if scope == MergeScope::All { (2, 1.5) } else { (4, 4.0) };
    if files.len() < files_min {
        return Ok(None);
    }
    let view = work.store.view()?;
    let lifetimes = (work.rules.lifetimes)();
    let mut candidates = Vec::new();
    for (&file, fragment) in files {
        let logs: Vec<_> = catalog::ranges_of(&*view, file)?.iter().map(|ids| log_of_id(ids.start)).collect();
        let lifetime = logs.iter().find_map(|log| lifetimes.get(log)).unwrap_or(&Lifetime::UNKNOWN);
        let candidate = MergeCandidate { class: lifetime.class(), file, bytes: fragment.bytes, logs };
        candidates.push(((candidate.class, lifetime.topic, candidate.logs.first().copied()), candidate));
    }
    work.note_rows(candidates.len());
    // A sealing with many logs makes several files. Those that begin with the same logs belong together.
    candidates.sort_by_key(|(order, _)| *order);
    let candidates: Vec<_> = candidates.into_iter().map(|(_, candidate)| candidate).collect();
    let mut merges = candidates.chunk_by(|one, next| one.class == next.class).flat_map(|all| fitting(all, bytes_max));
    let merge = merges.find(|merge| gain_of(merge) >= gain);
    if let Some(merge) = merge {
        tracing::debug!(files = merge.len(), "merging data files that have small blocks");
    }
    Ok(merge.map(|merge| (merge.iter().map(|it| it.file).collect(), merge.iter().map(|it| it.bytes).sum())))
}

/// Splits files into merges.
fn fitting(mut files: &[MergeCandidate], bytes_max: u64) -> impl Iterator<Item = &[MergeCandidate]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let count = files.iter().take(FILES_MAX).take_while(|it| (bytes += it.bytes, bytes <= bytes_max).1).count();
        files.split_off(..count.max(1))
    })
}

/// The runs of logs that `files` hold, for each run that their merge would hold.
fn gain_of(files: &[MergeCandidate]) -> f64 {
    let mut logs: Vec<_> = files.iter().flat_map(|file| &file.logs).collect();
    let runs = logs.len();
    logs.sort_unstable();
    logs.dedup();
    runs as f64 / logs.len().max(1) as f64
}
