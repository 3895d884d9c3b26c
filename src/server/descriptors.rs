//! The open file limit: raised as far as the system allows, and shared between connections and data files.
//!
//! The soft limit of a service is 1,024 by default. Invariant: connections never use the descriptors that data files
//! need, so a shortage delays a new client rather than a write.

use ottla_base::system;

/// The minimum number of descriptors reserved for files. A quarter of the limit is reserved if that is more.
const FILES_MIN: u64 = 100;

/// Raises the soft limit as far as the system allows.
pub(super) fn raise_limit() {
    if let Err(failure) = system::raise_open_files_limit() {
        tracing::warn!(%failure, "cannot raise the open file limit (ulimit -n)");
    }
}

/// The maximum number of connections that leaves enough descriptors for files.
pub(super) fn connections_max() -> usize {
    match system::open_files_limit() {
        None => usize::MAX,
        Some(limit) => usize::try_from(connections_for_limit(limit)).unwrap_or(usize::MAX),
    }
}

fn connections_for_limit(limit: u64) -> u64 {
    limit.saturating_sub((limit / 4).max(FILES_MIN)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_keep_their_share() {
        assert_eq!([20, 256, 1024, 524_288].map(connections_for_limit), [1, 156, 768, 393_216]);
    }
}
