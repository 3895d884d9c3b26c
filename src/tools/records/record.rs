//! Record types for producing and for display. Pure.

use super::filter::KeyOrValue;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::ConsumedRecord;
use ottla_records::{BatchHeader, Header, Record};

pub use ottla_client::OutgoingRecord;

/// A borrowed view of a stored record, with its position.
#[derive(Clone, Copy, Default, Debug)]
pub struct StoredRecordRef<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    /// True if the broker has set the timestamp.
    pub is_append_time: bool,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header],
}

impl<'a> StoredRecordRef<'a> {
    pub(super) fn part(&self, part: KeyOrValue) -> Option<&'a [u8]> {
        if part == KeyOrValue::Key { self.key } else { self.value }
    }

    /// A record of a batch.
    pub fn new(
        topic: &'a str,
        partition: PartitionIndex,
        batch: &BatchHeader,
        record: &'a Record,
    ) -> StoredRecordRef<'a> {
        StoredRecordRef {
            topic,
            partition,
            offset: record.offset(batch),
            timestamp_ms: record.timestamp(batch),
            is_append_time: batch.timestamp_type_is_append(),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        }
    }
}

impl<'a> From<&'a ConsumedRecord> for StoredRecordRef<'a> {
    fn from(record: &'a ConsumedRecord) -> StoredRecordRef<'a> {
        StoredRecordRef {
            topic: &record.source.topic,
            partition: record.source.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            is_append_time: record.is_append_time,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        }
    }
}
