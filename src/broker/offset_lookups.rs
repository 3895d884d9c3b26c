//! Offset lookup by timestamp in one partition, for ListOffsets, including the special timestamps.
//!
//! Invariant: no result is at or beyond the end of what the caller may fetch. No result is returned while a new leader
//! does not yet know what the old one committed, because its high watermark may still be below offsets that consumers
//! have seen (KIP-207).

use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_partitions::{Isolation, OffsetReader, Partition};

/// Timestamps with a special meaning (`ListOffsetsRequest`).
pub mod special {
    /// The end of what the caller may fetch.
    pub const LATEST: i64 = -1;
    /// The log start.
    pub const EARLIEST: i64 = -2;
    /// The first record with the largest timestamp (KIP-734).
    pub const MAX_TIMESTAMP: i64 = -3;
    /// The first offset on the broker's own disks (KIP-405).
    pub const EARLIEST_LOCAL: i64 = -4;
    /// The last offset in remote storage (KIP-1005).
    pub const LATEST_TIERED: i64 = -5;
    /// The first offset that is not in remote storage yet (KIP-1023): without remote storage there is none.
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// A lookup of an offset by timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    /// Milliseconds since 1970, or one of [`special`].
    pub timestamp: i64,
    pub reader: OffsetReader,
}

/// The result of a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampLookupResult {
    pub offset: Offset,
    /// -1 if the lookup was not about a record.
    pub timestamp: WallMillis,
    pub epoch: LeaderEpoch,
}

/// True if requests of `version` support `timestamp`.
pub fn is_known(timestamp: i64, version: i16) -> bool {
    let since = match timestamp {
        0.. => 0,
        special::LATEST | special::EARLIEST => 1,
        special::MAX_TIMESTAMP => 7,
        special::EARLIEST_LOCAL => 8,
        special::LATEST_TIERED => 9,
        special::EARLIEST_PENDING_UPLOAD => 11,
        _ => return false,
    };
    version >= since
}

/// Looks `lookup` up in a partition; `None` if there is no such record. `OffsetNotAvailable` while the committed end is
/// not known yet.
pub async fn locate(partition: &Partition, lookup: Lookup) -> Result<Option<TimestampLookupResult>, ErrorCode> {
    let Lookup { timestamp, reader } = lookup;
    let offsets = partition.offsets_for(reader)?;
    let epoch = partition.epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
    let (epoch_start, epoch) = match partition.mirrored_epoch() {
        Some(mirrored) => mirrored,
        None if reader.isolation == Isolation::LogEnd => (-1, epoch),
        // The newest epoch starts where the ones before it end.
        None => (partition.offset_for_epoch(epoch - 1, reader.leader_epoch)?.1, epoch),
    };
    let lagging = reader.isolation != Isolation::LogEnd && epoch_start > offsets.high_watermark;
    let at = |offset| TimestampLookupResult { offset, timestamp: -1, epoch: partition.epoch_at(offset) };
    let tier = || partition.tier_figures();
    let found = match timestamp {
        special::LATEST if lagging => return Err(ErrorCode::OffsetNotAvailable),
        special::LATEST => {
            return Ok(Some(TimestampLookupResult { offset: offsets.bound(reader.isolation), timestamp: -1, epoch }));
        }
        special::EARLIEST => return Ok(Some(at(offsets.log_start))),
        special::EARLIEST_LOCAL => return Ok(Some(at(tier().map_or(offsets.log_start, |tier| tier.local_start)))),
        special::LATEST_TIERED => return Ok(tier().filter(|tier| tier.runs > 0).map(|tier| at(tier.tier_end - 1))),
        special::EARLIEST_PENDING_UPLOAD => return Ok(tier().map(|tier| at(tier.tier_end.max(tier.local_start)))),
        // Boxed, because a request holds this future for each of its partitions, and most lookups need no search.
        special::MAX_TIMESTAMP => Box::pin(partition.offset_of_max_timestamp(reader)).await?,
        target => Box::pin(partition.offset_for_timestamp(target, reader)).await?,
    };
    match found {
        Some(found) => {
            Ok(Some(TimestampLookupResult { offset: found.offset, timestamp: found.timestamp, epoch: found.epoch }))
        }
        None if lagging => Err(ErrorCode::OffsetNotAvailable),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_have_a_first_version() {
        for (timestamp, first) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            assert!(is_known(timestamp, first), "{timestamp}");
            assert!(!is_known(timestamp, first - 1), "{timestamp}");
        }
        assert!(is_known(0, 1) && is_known(i64::MAX, 1));
        assert!(!is_known(-7, 11) && !is_known(i64::MIN, 11));
    }
}
