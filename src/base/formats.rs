//! The table of stored formats, each with the level of `ottla.version` that it needs. Pure.
//!
//! Invariant: a writer gets a format's marker only by passing the finalized level, so an upgraded node writes nothing
//! that prevents a rollback. The formats of version 0.1 need no finalized level.

use crate::version::{LEVEL_0_1, LEVEL_PACKED_ROWS, LEVEL_TIER_INDEXES};

/// One version of something that is stored. `M` is the number or magic value that identifies it.
#[derive(Clone, Copy, Debug)]
pub struct StoredFormat<M> {
    marker: M,
    level: i16,
}

/// A data directory in storage format 1, which is converted at startup.
pub const STORAGE_1: StoredFormat<u16> = StoredFormat { marker: 2, level: 0 };
/// A data directory in storage format 2.
pub const STORAGE_2: StoredFormat<u16> = StoredFormat { marker: 3, level: LEVEL_0_1 };
/// A data directory in storage format 3, which has been used with a root key.
pub const STORAGE_3: StoredFormat<u16> = StoredFormat { marker: 4, level: LEVEL_0_1 };
/// A data directory in storage format 4, whose index may have packed rows: without a root key, and with one.
pub const STORAGE_4: StoredFormat<[u16; 2]> = StoredFormat { marker: [5, 6], level: LEVEL_PACKED_ROWS };
pub const KEY_RING_1: StoredFormat<&[u8; 8]> = StoredFormat { marker: b"ottlakr1", level: LEVEL_0_1 };
pub const BACKUP_1: StoredFormat<u32> = StoredFormat { marker: 1, level: 0 };
/// The values of the metadata store other than its snapshot.
pub const METADATA_LOG_1: StoredFormat<u8> = StoredFormat { marker: 0, level: 0 };
/// The snapshot of the quorum, and the cluster image inside it.
pub const QUORUM_SNAPSHOT_1: StoredFormat<u8> = StoredFormat { marker: 1, level: 0 };
pub const IMAGE_SNAPSHOT_1: StoredFormat<u8> = StoredFormat { marker: 0, level: 0 };
pub const TIER_PACK_1: StoredFormat<[u8; 4]> = StoredFormat { marker: *b"OTP1", level: LEVEL_0_1 };
pub const TIER_INDEX_1: StoredFormat<u8> = StoredFormat { marker: 1, level: LEVEL_TIER_INDEXES };
pub const RESTORE_POINT_1: StoredFormat<[u8; 4]> = StoredFormat { marker: *b"ORP1", level: LEVEL_0_1 };

impl<M: Copy> StoredFormat<M> {
    /// The marker, if a cluster with this finalized level may write the format.
    pub const fn marker_at(self, finalized: i16) -> Option<M> {
        if self.level <= LEVEL_0_1 || self.level <= finalized { Some(self.marker) } else { None }
    }

    /// The marker of a format that every cluster may write. For a newer format, a constant fails to compile.
    pub const fn marker(self) -> M {
        self.marker_at(0).expect("this format needs a finalized level: use `marker_at`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_format_is_written_only_once_its_level_is_finalized() {
        let newer = StoredFormat { marker: 9, level: 3 };
        assert_eq!([0, 2, 3, 4].map(|finalized| newer.marker_at(finalized)), [None, None, Some(9), Some(9)]);
        assert_eq!(STORAGE_3.marker_at(0), Some(4));
    }
}
