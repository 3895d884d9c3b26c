//! Ottla's extensions to Kafka's Fetch and ListOffsets, which let a follower fetch while it syncs, and start its log
//! after the tier. They are tagged fields with private tag numbers, which other brokers skip. Pure.
//!
//! Invariant: the fields are read only from follower requests, and never acknowledge more than the fetch offset of the
//! same request does in Kafka.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use ottla_base::ids::Offset;

/// In a request: the follower's durable end offset for each partition, as int64 values in request order; empty if each
/// equals the fetch offset. In a response, with an empty value: the leader understood the field.
pub const DURABLE_ENDS_TAG: u32 = 0x6f74_6d00;
/// In a request, with an empty value: the fetch offsets are durable end offsets, and nothing is to be read.
const SYNC_REPORT_TAG: u32 = DURABLE_ENDS_TAG + 1;
/// In the ListOffsets response for one partition: the producer state before that offset.
pub const PRODUCERS_TAG: u32 = DURABLE_ENDS_TAG + 2;
/// In a request of the debugging consumer, with an empty value: a broker is reading for a repair, with the permissions
/// of a follower.
const REPAIR_TAG: u32 = DURABLE_ENDS_TAG + 3;
/// In a request: the follower's data directories that are full.
const FULL_DIRECTORIES_TAG: u32 = DURABLE_ENDS_TAG + 4;

/// The producer state field of a leader's response; empty if absent.
pub(super) fn producers(response: &ListOffsetsPartitionResponse) -> Bytes {
    response.unknown_tagged_fields.get(&(PRODUCERS_TAG as i32)).cloned().unwrap_or_default()
}

/// The durable end offsets in a follower's request, in the order of its partitions; `None` if the field is absent.
pub fn durable_ends(request: &FetchRequest) -> Option<impl Iterator<Item = Offset> + use<>> {
    let mut field = request.unknown_tagged_fields.get(&(DURABLE_ENDS_TAG as i32))?.clone();
    let is_empty = field.is_empty();
    // If the field is too short, nothing is acknowledged for the remaining partitions.
    Some(std::iter::from_fn(move || (!is_empty).then(|| field.try_get_i64().unwrap_or(0))))
}

/// True if a follower's request only reports what it has synced.
pub fn is_sync_report(request: &FetchRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&(SYNC_REPORT_TAG as i32))
}

/// True if a request is marked as a read for a repair.
pub fn is_repair(request: &FetchRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&(REPAIR_TAG as i32))
}

/// The field that lists a follower's full directories; empty if absent.
pub(super) fn full_directories(request: &FetchRequest) -> &[u8] {
    request.unknown_tagged_fields.get(&(FULL_DIRECTORIES_TAG as i32)).map_or(&[], |field| &field[..])
}

pub(super) fn put_full_directories(request: &mut FetchRequest, field: Option<Bytes>) {
    request.unknown_tagged_fields.extend(field.map(|field| (FULL_DIRECTORIES_TAG as i32, field)));
}

pub(super) fn mark_as_repair(request: &mut FetchRequest) {
    request.unknown_tagged_fields.insert(REPAIR_TAG as i32, Bytes::new());
}

pub(super) fn put_durable_ends(request: &mut FetchRequest, ends: impl Iterator<Item = Offset>) {
    let mut field = BytesMut::new();
    ends.for_each(|end| field.put_i64(end));
    request.unknown_tagged_fields.insert(DURABLE_ENDS_TAG as i32, field.freeze());
}

pub(super) fn mark_as_sync_report(request: &mut FetchRequest) {
    request.unknown_tagged_fields.insert(SYNC_REPORT_TAG as i32, Bytes::new());
}

/// True if the leader that sent `response` distinguishes a durable end offset from a fetch offset.
pub(super) fn supports_durable_ends(response: &FetchResponse) -> bool {
    response.unknown_tagged_fields.contains_key(&(DURABLE_ENDS_TAG as i32))
}
