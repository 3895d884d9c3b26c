//! Decides which batches of a closed value file are copied when it is sealed, and which stay in place. Pure.
//!
//! Size thresholds are fractions of the file size; the comments give their values for the default of 128 MiB.

use std::collections::{BTreeMap, BTreeSet};

use super::rules::{Lifetime, Lifetimes, MaintenanceRules};
use super::survey::LogShare;
use crate::engine::held::HeldFile;
use crate::keys::LogNumber;
use ottla_base::ids::KafkaUuid;

/// Batches with a retention of at most this time are not worth copying.
pub(super) const SHORT_RETENTION_MS: i64 = 10 * 60_000;
/// With at most this many logs in a file, each reader uses a large part of the bytes that it reads.
const FEW_LOGS: usize = 4;
/// With at most this many logs in a file, batches that were already consumed at the tail are not sorted for a second
/// reader.
const CONSUMED_LOGS_MAX: usize = 64;
/// At most `1 / MINORITY_DIVISOR` of the bytes are copied out of a file that stays in place.
const MINORITY_DIVISOR: u64 = 16;
/// A log is slow if the log that a typical byte of the file belongs to has this many times as much data.
const SLOW_FACTOR: u64 = 8;

/// Why the batches of a file stay in place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum InPlaceReason {
    /// Sorting them would gain little, or is turned off.
    Needless,
    /// The disk has no bandwidth to spare.
    Saturated,
    /// They did not fit into memory, and reading them back would hold up the sorting of the next ones.
    NotHeld,
}

/// How a file is sealed.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum FilePlacement {
    /// The whole file is copied. With `may_stay`, the copy can be abandoned.
    Copied { may_stay: bool },
    /// All logs except the `copied` ones stay in place.
    InPlace { reason: InPlaceReason, copied: BTreeSet<LogNumber> },
}

/// The inputs to the placement decision, apart from the file itself.
pub(super) struct PlacementContext<'a> {
    pub rules: &'a MaintenanceRules,
    pub lifetimes: &'a Lifetimes,
    pub file_bytes: u64,
    pub may_pack: bool,
    pub is_saturated: bool,
    /// Producers are filling the memory for sorting.
    pub is_memory_filling: bool,
    /// Most of the batches were read at the tail, and expire well before `ottla.reclaim.delay.max.ms`.
    pub is_consumed: bool,
}

pub(super) fn is_most(part: u64, bytes: u64) -> bool {
    10 * part >= 9 * bytes
}

/// The number of logs that most of the bytes belong to.
pub(super) fn busy_logs(shares: &[LogShare]) -> u64 {
    total(shares.iter()) / typical_bytes(shares).max(1)
}

/// The shares of the logs that are not slow.
pub(super) fn busy_shares(shares: &[LogShare]) -> impl Iterator<Item = &LogShare> {
    let slow_bytes = typical_bytes(shares) / SLOW_FACTOR;
    shares.iter().filter(move |share| share.bytes >= slow_bytes)
}

impl PlacementContext<'_> {
    pub(super) fn place(&self, shares: &[LogShare], held: &HeldFile) -> FilePlacement {
        let minority = if self.rules.may_arrange { self.minority(shares) } else { BTreeSet::new() };
        let majority: Vec<&LogShare> = shares.iter().filter(|share| !minority.contains(&share.log())).collect();
        let missing = |share: &LogShare| share.bytes.saturating_sub(held.bytes_of(share.log()));
        // Without packed rows, runs of 4 KiB keep the index at about 1 % of the bytes.
        let has_index = self.has_runs(&majority, if self.may_pack { u64::MAX } else { 32_768 });
        let may_stay = self.is_worth_keeping(&majority) && has_index && !self.rules.seals_all;
        let reason = if self.is_sorting_needless(&majority) {
            InPlaceReason::Needless
        } else if may_stay && self.is_saturated {
            InPlaceReason::Saturated
        } else if may_stay && self.is_memory_filling && shares.iter().map(missing).sum::<u64>() > self.file_bytes / 4 {
            InPlaceReason::NotHeld
        } else {
            return FilePlacement::Copied { may_stay };
        };
        let is_cheap = |share: &&LogShare| reason == InPlaceReason::Needless || missing(share) == 0;
        let copied = shares.iter().filter(is_cheap).map(LogShare::log).filter(|log| minority.contains(log)).collect();
        FilePlacement::InPlace { reason, copied }
    }

    /// The logs that would keep the file alive for little data, or would have tiny blocks in it: the smallest of the
    /// logs that are slow, or whose lifetime class differs from that of most bytes.
    fn minority(&self, shares: &[LogShare]) -> BTreeSet<LogNumber> {
        let mut classes = BTreeMap::<_, u64>::new();
        shares.iter().for_each(|share| *classes.entry(self.lifetime(share).class()).or_default() += share.bytes);
        let main_class = classes.into_iter().max_by_key(|(_, bytes)| *bytes).map(|(class, _)| class);
        let slow_bytes = typical_bytes(shares) / SLOW_FACTOR;
        let is_odd = |share: &&LogShare| share.bytes < slow_bytes || Some(self.lifetime(share).class()) != main_class;
        let odd: BTreeSet<_> = shares.iter().filter(is_odd).map(|share| (share.bytes, share.log())).collect();
        let mut left = total(shares.iter()) / MINORITY_DIVISOR;
        let fitting = odd.into_iter().map_while(|(bytes, log)| {
            left = left.checked_sub(bytes)?;
            Some(log)
        });
        fitting.collect()
    }

    /// True if sorting would gain little. That is the case for one topic in runs of 256 KiB, or 64 KiB with few logs;
    /// for a short retention and runs of 16 KiB; for consumed batches of one lifetime class in runs of 8 KiB; and for
    /// runs of 4 KiB if arranging is disabled.
    fn is_sorting_needless(&self, shares: &[&LogShare]) -> bool {
        let mut topics = BTreeMap::<KafkaUuid, u64>::new();
        let mut short_lived = 0;
        for share in shares {
            let lifetime = self.lifetime(share);
            *topics.entry(lifetime.topic).or_default() += share.bytes;
            let is_small = u64::try_from(lifetime.retention_bytes).is_ok_and(|kept| kept <= 8 * share.bytes);
            short_lived +=
                if is_small || (0..=SHORT_RETENTION_MS).contains(&lifetime.retention_ms) { share.bytes } else { 0 };
        }
        let bytes: u64 = topics.values().sum();
        let long_runs = if shares.len() <= FEW_LOGS { 2048 } else { 512 };
        let lies_together = topics.into_values().any(|part| is_most(part, bytes)) && self.has_runs(shares, long_runs);
        let is_unwanted = !self.rules.may_arrange && self.has_runs(shares, 32_768);
        let expires_soon = is_most(short_lived, bytes) && self.has_runs(shares, 8192);
        let has_one_class = shares.windows(2).all(|it| self.lifetime(it[0]).class() == self.lifetime(it[1]).class());
        let is_consumed =
            self.is_consumed && shares.len() <= CONSUMED_LOGS_MAX && has_one_class && self.has_runs(shares, 16_384);
        is_unwanted || (self.is_worth_keeping(shares) && (lies_together || expires_soon || is_consumed))
    }

    fn is_worth_keeping(&self, shares: &[&LogShare]) -> bool {
        let is_large = total(shares.iter().copied()) >= self.file_bytes / 8;
        is_large && !self.rules.is_short_of_space && shares.iter().all(|share| share.is_framed)
    }

    /// True if the average run of batches is at least `1 / parts` of a file, and at least 512 bytes.
    fn has_runs(&self, shares: &[&LogShare], parts: u64) -> bool {
        let run = total(shares.iter().copied()) / shares.iter().map(|share| share.runs).sum::<u64>().max(1);
        run >= (self.file_bytes / parts).max(512)
    }

    fn lifetime(&self, share: &LogShare) -> &Lifetime {
        self.lifetimes.get(&share.log()).unwrap_or(&Lifetime::UNKNOWN)
    }
}

fn total<'a>(shares: impl Iterator<Item = &'a LogShare>) -> u64 {
    shares.map(|share| share.bytes).sum()
}

/// The size of the share that the average byte belongs to.
fn typical_bytes(shares: &[LogShare]) -> u64 {
    let squares: u128 = shares.iter().map(|share| u128::from(share.bytes).pow(2)).sum();
    (squares / u128::from(total(shares.iter()).max(1))) as u64
}
