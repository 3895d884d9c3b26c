//! The constants of the batch format v2: sizes, field positions and attribute bits.

/// Bytes before the first record.
pub const HEADER_BYTES: usize = 61;
/// The bytes up to and including the length field. The length field does not count them.
pub(super) const LENGTH_OVERHEAD: usize = 12;
/// The only format the broker stores and accepts.
pub const MAGIC: i8 = 2;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;
/// The base sequence of a batch that has none.
pub const NO_SEQUENCE: i32 = -1;

/// The positions of a batch's fields, in bytes from its start.
pub mod layout {
    pub const BASE_OFFSET: usize = 0;
    pub const BATCH_LENGTH: usize = 8;
    pub const LEADER_EPOCH: usize = 12;
    pub const MAGIC: usize = 16;
    pub const CRC: usize = 17;
    pub const ATTRIBUTES: usize = 21;
    pub const LAST_OFFSET_DELTA: usize = 23;
    pub const BASE_TIMESTAMP: usize = 27;
    pub const MAX_TIMESTAMP: usize = 35;
    pub const PRODUCER_ID: usize = 43;
    pub const PRODUCER_EPOCH: usize = 51;
    pub const BASE_SEQUENCE: usize = 53;
    pub const RECORDS_COUNT: usize = 57;
}

/// Bits of the attributes field.
pub mod attributes {
    pub const CODEC: i16 = 0x07;
    pub const LOG_APPEND_TIME: i16 = 0x08;
    pub const TRANSACTIONAL: i16 = 0x10;
    pub const CONTROL: i16 = 0x20;
    /// The base timestamp is the delete horizon of the batch; only compaction sets it.
    pub const DELETE_HORIZON: i16 = 0x40;
}
