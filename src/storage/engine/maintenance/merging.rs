//! Selects the files with small blocks that are merged.
//!
//! A low-throughput partition gets a small block from each sealing. Files with such blocks are grouped into tiers by
//! the bytes that they hold per log. A tier is merged once merging would reduce its blocks to a quarter, so a batch is
//! copied a logarithmic number of times. When sealing is idle, all tiers are merged as far as the allowance permits.

use super::rules::Lifetime;
use super::work::{CatalogCache, Fragment, MaintenanceContext};
use crate::engine::batch_rows::log_of_id;
use crate::engine::catalog;
use crate::engine::value_format::FileNumber;
use crate::engine::write::StorageFailure;
use crate::keys::LogNumber;

/// The maximum number of files in one merge, and the maximum number of candidates considered for it.
const FILES_MAX: usize = 256;
const CANDIDATES_MAX: usize = 4 * FILES_MAX;

/// Which files may be merged with each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeScope {
    /// The files of this tier, if merging reduces the number of runs by a factor of 4.
    Tier(u32),
    /// All files with small blocks, if merging reduces the number of runs by a factor of 1.5.
    All,
}

/// A file, with its lifetime class and its logs.
struct MergeCandidate {
    class: (bool, bool, Option<u32>),
    file: FileNumber,
    bytes: u64,
    logs: Vec<LogNumber>,
}

/// Selects files that are worth merging. Returns them with their total size, which is at most `bytes_max`.
pub(super) fn files_to_merge(
    work: &MaintenanceContext<'_>,
    ledger: &CatalogCache,
    scope: MergeScope,
    is_allowed: &dyn Fn(FileNumber) -> bool,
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
    work.record_rows(candidates.len());
    // A sealing with many logs creates several files. Files that begin with the same logs belong together.
    candidates.sort_by_key(|(order, _)| *order);
    let candidates: Vec<_> = candidates.into_iter().map(|(_, candidate)| candidate).collect();
    let mut merges =
        candidates.chunk_by(|one, next| one.class == next.class).flat_map(|all| split_to_fit(all, bytes_max));
    let merge = merges.find(|merge| gain_of(merge) >= gain);
    if let Some(merge) = merge {
        tracing::debug!(files = merge.len(), "merging data files that have small blocks");
    }
    Ok(merge.map(|merge| (merge.iter().map(|it| it.file).collect(), merge.iter().map(|it| it.bytes).sum())))
}

/// Splits `files` into groups that each fit into one merge.
fn split_to_fit(mut files: &[MergeCandidate], bytes_max: u64) -> impl Iterator<Item = &[MergeCandidate]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let count = files.iter().take(FILES_MAX).take_while(|it| (bytes += it.bytes, bytes <= bytes_max).1).count();
        files.split_off(..count.max(1))
    })
}

/// The gain of a merge: the number of per-log runs in `files`, divided by the number that would remain after merging
/// them.
fn gain_of(files: &[MergeCandidate]) -> f64 {
    let mut logs: Vec<_> = files.iter().flat_map(|file| &file.logs).collect();
    let runs = logs.len();
    logs.sort_unstable();
    logs.dedup();
    runs as f64 / logs.len().max(1) as f64
}
