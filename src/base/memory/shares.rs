//! How the memory limit is divided among its uses. Pure.
//!
//! The process and each data directory need a fixed amount. An eighth of the rest is left to the allocator, which is
//! slow to return freed pages. Each use gets a weighted share of the remainder, up to the most that it can use, and
//! sorting also gets half of what is then left. An explicit setting replaces a weight, and may take up to half of the
//! other shares.
//!
//! Invariant: fixed amounts + Σ shares ≤ limit, unless the fixed amounts are above three quarters of the limit.

const MIB: usize = 1 << 20;
/// Code, metadata, coordinators and about a thousand connections.
const PROGRAM_BYTES: usize = 32 * MIB;
/// RocksDB's memtables and block cache, and the buffers of sealing.
const DIRECTORY_BYTES: usize = 70 * MIB;
/// The most that a data directory holds for sorting: one value file, and half of the next.
const SORTING_BYTES_MAX: usize = 192 * MIB;
/// The stack of a blocking thread, and its buffers for reading and decompressing.
const THREAD_BYTES: usize = MIB;
/// Long jobs, such as compaction and backups, must leave some threads to reads.
const THREADS_MIN: usize = 16;
/// The runtime has 512 blocking threads; the others are for priority work and for its own, such as DNS lookups.
const THREADS_MAX: usize = 384;

/// The settings that affect the shares; `None` for those that the operator has not set.
#[derive(Clone, Copy, Default, Debug)]
pub struct MemorySettings {
    /// The number of `log.dirs`.
    pub directories: usize,
    /// `queued.max.request.bytes`.
    pub request_bytes: Option<usize>,
    /// `ottla.tail.cache.bytes`.
    pub tail_cache_bytes: Option<usize>,
    /// Has no effect: the kernel caches what is read.
    pub read_cache_bytes: Option<usize>,
    /// `log.cleaner.dedupe.buffer.size`.
    pub compaction_bytes: Option<usize>,
}

/// The most memory that each use may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryShares {
    /// The limit of the whole process.
    pub limit_bytes: usize,
    /// Requests in progress. Fetches and requests to controllers get an additional third of this amount.
    pub request_bytes: usize,
    /// Writes that wait for the disk, for each data directory.
    pub write_queue_bytes: usize,
    /// Records in responses to consumers.
    pub consumer_response_bytes: usize,
    /// Records in responses to followers.
    pub follower_response_bytes: usize,
    /// The total size of the responses that this broker's replica fetchers request at a time.
    pub replica_fetcher_bytes: usize,
    /// The tail cache of each data directory.
    pub tail_cache_bytes: usize,
    /// Always 0: the kernel caches what is read.
    pub read_cache_bytes: usize,
    /// The tail cache of each data directory together with its [`sorting_bytes`].
    pub grown_cache_bytes: usize,
    /// The key tables of all cleaner threads.
    pub compaction_bytes: usize,
    /// Threads that read from disk or decompress at a time.
    pub blocking_threads: usize,
}

/// The memory that one use requests.
#[derive(Clone, Copy)]
struct Claim {
    weight: usize,
    /// More than this is of no use.
    bytes_max: usize,
    /// The amount that a setting specifies instead of the weight.
    set_bytes: Option<usize>,
}

impl MemoryShares {
    /// Divides `limit_bytes`.
    pub fn of(limit_bytes: usize, settings: &MemorySettings) -> MemoryShares {
        let directories = settings.directories.max(1);
        let rest = limit_bytes.saturating_sub(PROGRAM_BYTES + directories * DIRECTORY_BYTES).max(limit_bytes / 4);
        let available = rest / 8 * 7;
        let claim = |weight, bytes_max, set_bytes| Claim { weight, bytes_max, set_bytes };
        let of_all = |bytes: Option<usize>| bytes.map(|bytes| bytes.saturating_mul(directories));
        let claims = [
            claim(4, 512 * MIB / 3 * 4, settings.request_bytes.map(|bytes| bytes.div_ceil(3).saturating_mul(4))),
            claim(2, directories * 128 * MIB, None),
            // Records that were read from disk keep buffers of up to twice their size alive.
            claim(6, 2 * 128 * MIB, None),
            claim(2, 2 * 64 * MIB, None),
            claim(2, 256 * MIB, None),
            claim(3, directories * 64 * MIB, of_all(settings.tail_cache_bytes)),
            claim(4, directories * 64 * MIB, None),
            // The setting can be raised while the broker runs, so the share is not capped at its default.
            claim(2, usize::MAX, settings.compaction_bytes.filter(|bytes| *bytes > available / 14)),
            claim(3, THREADS_MAX * THREAD_BYTES, None),
        ];
        let granted = grant(available, claims);
        let spare = available.saturating_sub(granted.iter().sum());
        let [requests, writes, consumers, followers, fetchers, tail, sorting, compaction, threads] = granted;
        let sorting = (sorting + spare / 2).min(directories * SORTING_BYTES_MAX);
        MemoryShares {
            limit_bytes,
            request_bytes: (requests / 4 * 3).min(settings.request_bytes.unwrap_or(usize::MAX)),
            write_queue_bytes: writes / directories,
            consumer_response_bytes: consumers / 2,
            follower_response_bytes: followers / 2,
            replica_fetcher_bytes: fetchers,
            tail_cache_bytes: tail / directories,
            read_cache_bytes: 0,
            grown_cache_bytes: tail / directories + sorting / directories,
            compaction_bytes: compaction,
            blocking_threads: (threads / THREAD_BYTES).clamp(THREADS_MIN, THREADS_MAX),
        }
    }
}

/// The bytes of batches that each data directory may hold until they are sorted. This is not a field, because
/// [`MemoryShares`] is exported.
pub fn sorting_bytes(shares: &MemoryShares) -> usize {
    shares.grown_cache_bytes.saturating_sub(shares.tail_cache_bytes)
}

/// The memory for HTTP requests and responses within a limit. The maximum holds the largest documented request.
pub fn http_bytes(limit_bytes: usize) -> usize {
    (limit_bytes / 6).min(1024 * MIB)
}

/// The largest record that an HTTP service reads within a limit. As JSON, a record can be six times as large.
pub fn http_record_bytes(limit_bytes: usize) -> usize {
    (http_bytes(limit_bytes) / 20).min(32 * MIB)
}

/// The memory for the schemas of the registry within a limit.
pub fn schema_bytes(limit_bytes: usize) -> usize {
    (limit_bytes / 8).min(2048 * MIB)
}

/// The memory for the ACLs of the cluster within a limit.
pub fn acl_bytes(limit_bytes: usize) -> usize {
    limit_bytes / 8
}

/// The bytes for each claim, together at most `available`.
fn grant<const N: usize>(available: usize, claims: [Claim; N]) -> [usize; N] {
    let weights: usize = claims.iter().map(|claim| claim.weight).sum();
    let by_weight = |claim: Claim| (available / weights * claim.weight).min(claim.bytes_max);
    let derived = claims.map(|claim| if claim.set_bytes.is_some() { 0 } else { by_weight(claim) });
    let set = scaled(claims.map(|claim| claim.set_bytes.unwrap_or(0)), available - derived.iter().sum::<usize>() / 2);
    let derived = scaled(derived, available - set.iter().sum::<usize>());
    std::array::from_fn(|at| set[at] + derived[at])
}

/// `parts`, reduced in proportion if their sum is above `bytes_max`.
fn scaled<const N: usize>(parts: [usize; N], bytes_max: usize) -> [usize; N] {
    let sum: u128 = parts.iter().map(|part| *part as u128).sum();
    if sum <= bytes_max as u128 { parts } else { parts.map(|part| (part as u128 * bytes_max as u128 / sum) as usize) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the process takes when every share is used up.
    fn total(shares: &MemoryShares, directories: usize) -> usize {
        PROGRAM_BYTES
            + directories * (DIRECTORY_BYTES + shares.write_queue_bytes + sorting_bytes(shares))
            + directories * shares.tail_cache_bytes
            + shares.request_bytes / 3 * 4
            + 2 * (shares.consumer_response_bytes + shares.follower_response_bytes)
            + shares.replica_fetcher_bytes
            + shares.compaction_bytes
            + shares.blocking_threads * THREAD_BYTES
    }

    #[test]
    fn the_shares_stay_within_the_limit_whatever_is_set() {
        for (limit, directories) in [(256 * MIB, 1), (512 * MIB, 3), (4 << 30, 12), (1 << 40, 1)] {
            for set in [None, Some(0), Some(100 * MIB), Some(i64::MAX as usize)] {
                let one = MemorySettings { directories, tail_cache_bytes: set, ..MemorySettings::default() };
                let all = MemorySettings { request_bytes: set, compaction_bytes: set, ..one };
                for settings in [one, all] {
                    let shares = MemoryShares::of(limit, &settings);
                    assert!(total(&shares, directories) <= limit, "{settings:?} {shares:?}");
                    assert!(shares.consumer_response_bytes >= 4 * MIB, "{settings:?} {shares:?}");
                }
            }
        }
    }

    #[test]
    fn a_large_machine_has_the_defaults_and_memory_for_sorting() {
        let shares = MemoryShares::of(16 << 30, &MemorySettings::default());
        assert_eq!(shares.tail_cache_bytes, 64 * MIB);
        assert_eq!((shares.request_bytes.div_ceil(MIB), shares.blocking_threads), (512, THREADS_MAX));
        assert!(shares.compaction_bytes > 128 * MIB);
        assert_eq!(sorting_bytes(&shares), SORTING_BYTES_MAX);
        assert!(sorting_bytes(&MemoryShares::of(1 << 30, &MemorySettings::default())) > 64 * MIB);
    }

    #[test]
    fn a_setting_that_fits_is_kept_at_the_cost_of_the_others() {
        let derived = MemoryShares::of(256 * MIB, &MemorySettings::default());
        let settings = MemorySettings { tail_cache_bytes: Some(64 * MIB), ..MemorySettings::default() };
        let shares = MemoryShares::of(256 * MIB, &settings);
        assert_eq!(shares.tail_cache_bytes, 64 * MIB);
        assert!(derived.tail_cache_bytes < 64 * MIB && shares.request_bytes < derived.request_bytes);
    }
}
