//! Support for API versions that Kafka 4.4 has and the protocol crate lacks. Bodies are converted to and from the
//! schema of the newest version that the crate knows.
//!
//! ```text
//! request   v10 bytes ─ reshape ─> v9 bytes ─ decode ─> message          the handler still sees that v10 was asked
//! response  message ─ encode ─> v9 bytes ─ reshape ─> v10 bytes
//! ```
//!
//! Fields are matched by name. A field that only the newer schema has is carried as a tagged field with a private tag,
//! which the crate stores with its unknown tagged fields. Handlers read it from there ([`carried_id`]) and write it
//! there ([`carry_id`]). Any other field that one side lacks gets its zero, empty or null value.
//!
//! The versions that Kafka 4 has dropped ([`schema::dropped`]) are converted to the schema of the oldest version that
//! it has kept.
//!
//! Invariants: private tags never reach a client and are never accepted from one. Bodies have passed the guard, or come
//! from the crate. A row is removed when the crate gains support for its version.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};

use super::Malformed;
use super::guard;
use super::primitives::{Cursor, put_length, put_string_length, put_unsigned_varint};
use super::schema::{self, Field, Kind, Message, Struct};
use ottla_base::ids::KafkaUuid;

/// Key and version that the crate lacks, and the version that it reads and writes instead.
const ROWS: &[(i16, i16, i16)] = &[
    (2, 11, 10), // ListOffsets: same bytes, more timestamps that mean something (KIP-1023)
    (8, 10, 9),  // OffsetCommit: topics by id (KIP-848)
    (9, 10, 9),  // OffsetFetch: topics by id (KIP-848)
    (18, 5, 4),  // ApiVersions: the cluster and node that the client believes to reach (KIP-1242)
    (22, 6, 5),  // InitProducerId: two-phase commit (KIP-939)
    (27, 2, 1),  // WriteTxnMarkers: the version of the transaction
    (28, 6, 5),  // TxnOffsetCommit: topics by id
    (35, 5, 4),  // DescribeLogDirs: cordoned directories (KIP-1066)
    (42, 3, 2),  // DeleteGroups: a message beside the error
    (63, 2, 1),  // BrokerHeartbeat: cordoned directories (KIP-1066), in a tag that the crate keeps aside
    (78, 2, 1),  // ShareFetch: how strictly to count records, and renewed locks (KIP-1206, KIP-1222)
    (79, 2, 1),  // ShareAcknowledge: renewed locks
    (80, 1, 0),  // AddRaftVoter: whether the answer waits for the commit (KIP-1186)
    (85, 1, 0),  // WriteShareGroupState: how many records are done with (KIP-1226)
    (87, 1, 0),  // ReadShareGroupStateSummary: the same
    (90, 1, 0),  // DescribeShareGroupOffsets: how many records are left (KIP-1226)
];

/// The non-zero implied values of the fields that dropped versions lack, by Kafka's field names.
const IMPLIED_VALUES: &[(&str, &[u8])] = &[
    ("generation_id_or_member_epoch", &(-1_i32).to_be_bytes()),
    ("retention_time_ms", &(-1_i64).to_be_bytes()),
    ("current_leader_epoch", &(-1_i32).to_be_bytes()),
    ("resource_pattern_type", &[LITERAL]),
    ("pattern_type_filter", &[LITERAL]),
];

/// The pattern type of every ACL before KIP-290.
const LITERAL: u8 = 3;

/// The first of Ottla's private tags.
const PRIVATE: u32 = 0x6f74_6c00;

/// A topic's id, where the crate knows only its name.
pub const TOPIC_ID: u32 = PRIVATE;
/// Whether a data directory takes no new partitions.
pub const IS_CORDONED: u32 = PRIVATE + 1;

/// Whether the response to adding a voter waits until the change is committed.
pub const ACK_WHEN_COMMITTED: u32 = PRIVATE + 2;

/// The cluster that a client expects to reach, as a string.
pub const CLUSTER_ID: u32 = PRIVATE + 3;

/// The node that a client expects to reach.
pub const NODE_ID: u32 = PRIVATE + 4;

/// The `transaction.version` of a marker, as an i8.
pub const TRANSACTION_VERSION: u32 = PRIVATE + 5;

/// How a ShareFetch counts the records it acquires, as an i8.
pub const SHARE_ACQUIRE_MODE: u32 = PRIVATE + 6;

/// Whether a request renews locks of a share group.
pub const IS_RENEW_ACK: u32 = PRIVATE + 7;

/// How long a share group locks records, as an i32.
pub const ACQUISITION_LOCK_TIMEOUT: u32 = PRIVATE + 8;

/// Records of a share partition whose delivery is complete, as an i32.
pub const DELIVERY_COMPLETE_COUNT: u32 = PRIVATE + 9;

/// Records that a share group has yet to complete, as an i64.
pub const LAG: u32 = PRIVATE + 10;

/// Whether a producer takes part in two-phase commits.
pub const ENABLE_2PC: u32 = PRIVATE + 11;

/// Whether a producer's open transaction is kept.
pub const KEEP_PREPARED_TXN: u32 = PRIVATE + 12;

/// The producer id of a transaction that was kept, as an i64.
pub const ONGOING_PRODUCER_ID: u32 = PRIVATE + 13;

/// The producer epoch of a transaction that was kept, as an i16.
pub const ONGOING_PRODUCER_EPOCH: u32 = PRIVATE + 14;

/// The fields that are carried, by Kafka's names.
const CARRIED_FIELDS: &[(&str, u32)] = &[
    ("topic_id", TOPIC_ID),
    ("is_cordoned", IS_CORDONED),
    ("ack_when_committed", ACK_WHEN_COMMITTED),
    ("cluster_id", CLUSTER_ID),
    ("node_id", NODE_ID),
    ("transaction_version", TRANSACTION_VERSION),
    ("share_acquire_mode", SHARE_ACQUIRE_MODE),
    ("is_renew_ack", IS_RENEW_ACK),
    ("acquisition_lock_timeout_ms", ACQUISITION_LOCK_TIMEOUT),
    ("delivery_complete_count", DELIVERY_COMPLETE_COUNT),
    ("lag", LAG),
    ("enable2_pc", ENABLE_2PC),
    ("keep_prepared_txn", KEEP_PREPARED_TXN),
    ("ongoing_txn_producer_id", ONGOING_PRODUCER_ID),
    ("ongoing_txn_producer_epoch", ONGOING_PRODUCER_EPOCH),
];

/// The tag of BrokerHeartbeat's cordoned directories.
const CORDONED_DIRS: i32 = 1;

/// The unknown tagged fields of a message of the protocol crate.
pub type UnknownTaggedFields = BTreeMap<i32, Bytes>;

/// The cordoned directories of a heartbeat; `None` if it does not include them.
pub fn cordoned_dirs(aside: &UnknownTaggedFields) -> Option<Vec<KafkaUuid>> {
    let mut cursor = Cursor::new(aside.get(&CORDONED_DIRS)?);
    let count = cursor.length(true).ok()??;
    let mut id = || Some(KafkaUuid(u128::from_be_bytes(cursor.take(16).ok()?.try_into().ok()?)));
    (0..count).map(|_| id()).collect()
}

/// Adds the cordoned directories to a heartbeat.
pub fn put_cordoned_dirs(aside: &mut UnknownTaggedFields, ids: &[KafkaUuid]) {
    let mut out = BytesMut::new();
    put_length(&mut out, true, Some(ids.len()));
    ids.iter().for_each(|id| out.put_u128(id.0));
    aside.insert(CORDONED_DIRS, out.freeze());
}

/// The version that the crate uses in place of `version`. It is `version` itself, unless that was dropped or has a row
/// in the table.
pub fn via(api_key: i16, version: i16) -> i16 {
    let dropped = schema::dropped(api_key);
    if dropped.contains(&version) {
        return dropped.end;
    }
    ROWS.iter().find(|row| (row.0, row.1) == (api_key, version)).map_or(version, |row| row.2)
}

/// Converts the body of a request to the version that [`via`] returns.
pub fn request(api_key: i16, version: i16, body: Bytes) -> Result<Bytes, Malformed> {
    let shape = |version| schema::request(api_key, version);
    match (shape(version), shape(via(api_key, version))) {
        // Handlers of these APIs read private tags, so any that a client has sent must be stripped from older versions,
        // too.
        (Some(from), Some(to)) if from.body.tagged.is_some() && ROWS.iter().any(|row| row.0 == api_key) => {
            convert_body(from, to, &body)
        }
        (from, to) => convert_between(from, to, body),
    }
}

/// Converts the body of a response from the version that [`via`] returns to `version`.
pub fn response(api_key: i16, version: i16, body: Bytes) -> Result<Bytes, Malformed> {
    let shape = |version| schema::response(api_key, version);
    convert_between(shape(via(api_key, version)), shape(version), body)
}

fn convert_between(from: Option<&Message>, to: Option<&Message>, body: Bytes) -> Result<Bytes, Malformed> {
    match (from, to) {
        (Some(from), Some(to)) if !std::ptr::eq(from, to) => convert_body(from, to, &body),
        _ => Ok(body),
    }
}

/// Stores an ID in a private tagged field, to be carried to the newer version.
pub fn carry_id(aside: &mut UnknownTaggedFields, tag: u32, id: KafkaUuid) {
    aside.insert(tag as i32, Bytes::copy_from_slice(&id.0.to_be_bytes()));
}

/// Stores a flag in a private tagged field, to be carried to the newer version.
pub fn carry_bool(aside: &mut UnknownTaggedFields, tag: u32, value: bool) {
    aside.insert(tag as i32, Bytes::copy_from_slice(&[u8::from(value)]));
}

macro_rules! carried_numbers {
    ($($number:ty: $carry:ident $carried:ident;)*) => {$(
        /// Stores a number in a private tagged field, to be carried to the newer version.
        pub fn $carry(aside: &mut UnknownTaggedFields, tag: u32, value: $number) {
            aside.insert(tag as i32, Bytes::copy_from_slice(&value.to_be_bytes()));
        }

        /// The number that was carried from the newer version.
        pub fn $carried(aside: &UnknownTaggedFields, tag: u32) -> Option<$number> {
            Some(<$number>::from_be_bytes(aside.get(&(tag as i32))?.as_ref().try_into().ok()?))
        }
    )*};
}

carried_numbers! {
    i8: carry_i8 carried_i8;
    i16: carry_i16 carried_i16;
    i32: carry_i32 carried_i32;
    i64: carry_i64 carried_i64;
}

/// The id that was carried from the newer version.
pub fn carried_id(aside: &UnknownTaggedFields, tag: u32) -> Option<KafkaUuid> {
    let bytes = aside.get(&(tag as i32))?;
    Some(KafkaUuid(u128::from_be_bytes(bytes.as_ref().try_into().ok()?)))
}

/// The flag that was carried from the newer version.
pub fn carried_bool(aside: &UnknownTaggedFields, tag: u32) -> Option<bool> {
    Some(*aside.get(&(tag as i32))?.first()? != 0)
}

/// The text that was carried from the newer version; `None` if it was null.
pub fn carried_text(aside: &UnknownTaggedFields, tag: u32) -> Option<String> {
    let mut cursor = Cursor::new(aside.get(&(tag as i32))?);
    let bytes = cursor.length(true).ok()??;
    String::from_utf8(cursor.take(bytes).ok()?.to_vec()).ok()
}

/// Converts `body` from the schema `from` to the schema `to`.
pub fn convert_body(from: &Message, to: &Message, body: &[u8]) -> Result<Bytes, Malformed> {
    let mut out = BytesMut::with_capacity(body.len() + 64);
    put_struct(&mut out, &from.body, &to.body, &mut Cursor::new(body))?;
    Ok(out.freeze())
}

/// The fields of a struct as they were found.
struct ParsedStructFields<'a> {
    fields: Vec<(&'a Field, &'a [u8])>,
    tags: Vec<(u32, &'a [u8])>,
}

impl<'a> ParsedStructFields<'a> {
    fn read(shape: &'a Struct, cursor: &mut Cursor<'a>) -> Result<ParsedStructFields<'a>, Malformed> {
        let mut found = ParsedStructFields { fields: Vec::with_capacity(shape.fields.len()), tags: Vec::new() };
        for field in &shape.fields {
            found.fields.push((field, guard::take(&field.kind, cursor)?));
        }
        if shape.tagged.is_some() {
            for _ in 0..cursor.unsigned_varint()? {
                let tag = cursor.unsigned_varint()?;
                let size = cursor.unsigned_varint()? as usize;
                found.tags.push((tag, cursor.take(size)?));
            }
        }
        Ok(found)
    }

    fn field(&self, name: &str) -> Option<&(&'a Field, &'a [u8])> {
        self.fields.iter().find(|(field, _)| field.name == name)
    }

    /// The value in the private tag for a field that this schema lacks.
    fn carried(&self, name: &str) -> Option<&'a [u8]> {
        let tag = carried_tag(name)?;
        self.tags.iter().find(|(found, _)| *found == tag).map(|(_, bytes)| *bytes)
    }
}

fn carried_tag(name: &str) -> Option<u32> {
    CARRIED_FIELDS.iter().find(|(carried, _)| *carried == name).map(|(_, tag)| *tag)
}

fn put_struct<'a>(out: &mut BytesMut, from: &'a Struct, to: &Struct, cursor: &mut Cursor<'a>) -> Result<(), Malformed> {
    let found = ParsedStructFields::read(from, cursor)?;
    for field in &to.fields {
        match (found.field(field.name), found.carried(field.name)) {
            (Some((before, bytes)), _) => put_value(out, &before.kind, &field.kind, bytes)?,
            (None, Some(bytes)) if is_one(&field.kind, bytes) => out.put_slice(bytes),
            _ => put_absent(out, field, &found),
        }
    }
    if to.tagged.is_none() {
        return Ok(());
    }
    let mut tags: Vec<(u32, &[u8])> = found.tags.iter().copied().filter(|(tag, _)| !is_private(*tag)).collect();
    let dropped = found.fields.iter().filter(|(before, _)| to.fields.iter().all(|field| field.name != before.name));
    tags.extend(dropped.filter_map(|(field, bytes)| Some((carried_tag(field.name)?, *bytes))));
    tags.sort_unstable_by_key(|(tag, _)| *tag);
    // Counts and sizes were read as 32 bits, or belong to the few fields that are carried.
    put_unsigned_varint(out, tags.len() as u32);
    for (tag, bytes) in tags {
        put_unsigned_varint(out, tag);
        put_unsigned_varint(out, bytes.len() as u32);
        out.put_slice(bytes);
    }
    Ok(())
}

/// Writes a field that was not found.
fn put_absent(out: &mut BytesMut, field: &Field, found: &ParsedStructFields<'_>) {
    if let Some((_, bytes)) = IMPLIED_VALUES.iter().find(|(name, _)| *name == field.name) {
        return out.put_slice(bytes);
    }
    // ListOffsets v0 responds with a list, which is empty where later versions return -1.
    let offset = found.field("offset").filter(|_| field.name == "old_style_offsets");
    match offset.map(|(_, bytes)| *bytes).filter(|bytes| *bytes != (-1_i64).to_be_bytes()) {
        Some(bytes) => {
            put_length(out, false, Some(1));
            out.put_slice(bytes);
        }
        None => put_default(out, &field.kind),
    }
}

/// True if `bytes` are exactly one value of this kind.
fn is_one(kind: &Kind, bytes: &[u8]) -> bool {
    guard::take(kind, &mut Cursor::new(bytes)).is_ok_and(|taken| taken.len() == bytes.len())
}

fn is_private(tag: u32) -> bool {
    CARRIED_FIELDS.iter().any(|(_, carried)| *carried == tag)
}

/// Converts one value. The length encoding of strings and arrays changes between WriteTxnMarkers v0 and v1, which is
/// flexible.
fn put_value(out: &mut BytesMut, from: &Kind, to: &Kind, bytes: &[u8]) -> Result<(), Malformed> {
    let mut cursor = Cursor::new(bytes);
    match (from, to) {
        (Kind::String { compact, .. }, Kind::String { compact: is_compact, .. }) if compact != is_compact => {
            let length = cursor.string_length(*compact)?;
            put_string_length(out, *is_compact, length);
            out.put_slice(cursor.take(length.unwrap_or(0))?);
            Ok(())
        }
        (Kind::Array { compact, element: before, .. }, Kind::Array { compact: is_compact, element: after, .. })
            if compact != is_compact || matches!((&**before, &**after), (Kind::Struct { .. }, Kind::Struct { .. })) =>
        {
            let count = cursor.length(*compact)?;
            put_length(out, *is_compact, count);
            for _ in 0..count.unwrap_or(0) {
                let element = guard::take(before, &mut cursor)?;
                put_value(out, before, after, element)?;
            }
            Ok(())
        }
        (Kind::Struct { nullable: false, shape: before }, Kind::Struct { nullable: false, shape: after }) => {
            put_struct(out, before, after, &mut cursor)
        }
        _ => {
            out.put_slice(bytes);
            Ok(())
        }
    }
}

fn put_default(out: &mut BytesMut, kind: &Kind) {
    let none = |nullable: bool| (!nullable).then_some(0);
    match kind {
        Kind::Scalar(scalar) => out.put_bytes(0, scalar.bytes()),
        Kind::String { compact, nullable } => put_string_length(out, *compact, none(*nullable)),
        Kind::Bytes { compact, nullable, .. } | Kind::Array { compact, nullable, .. } => {
            put_length(out, *compact, none(*nullable));
        }
        Kind::Struct { nullable: true, .. } => out.put_i8(-1),
        Kind::Struct { nullable: false, shape } => {
            shape.fields.iter().for_each(|field| put_default(out, &field.kind));
            if shape.tagged.is_some() {
                put_unsigned_varint(out, 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::generate::Generator;
    use super::*;

    /// OffsetCommit v10: group `g`, generation 1, member `m`, no instance, one topic by id with partition 3.
    fn commit(topic_id: [u8; 16]) -> Vec<u8> {
        let head = [2, b'g', 0, 0, 0, 1, 2, b'm', 0, 2];
        let partition = [2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 42, 0, 0, 0, 7, 0, 0];
        [&head[..], &topic_id, &partition, &[0, 0]].concat()
    }

    #[test]
    fn a_field_the_crate_lacks_is_put_aside_and_comes_back() {
        let id: [u8; 16] = std::array::from_fn(|at| at as u8 + 1);
        let body = commit(id);
        let newer = schema::request(8, 10).unwrap();
        let older = schema::request(8, 9).unwrap();
        assert_eq!(guard::walk(newer, &body), Ok(body.len()));
        let bridged = request(8, 10, body.clone().into()).unwrap();
        assert_eq!(guard::walk(older, &bridged), Ok(bridged.len()));
        let aside = [&[1u8, 0x80, 0xd8, 0xd1, 0xfb, 6, 16][..], &id].concat();
        assert!(bridged.windows(aside.len()).any(|window| window == aside), "{bridged:?}");
        assert_eq!(convert_body(older, newer, &bridged), Ok(body.into()));
    }

    #[test]
    fn cordoned_directories_travel_in_their_tag() {
        for ids in [vec![], vec![KafkaUuid(5)], vec![KafkaUuid(5), KafkaUuid(u128::MAX)]] {
            let mut aside = UnknownTaggedFields::new();
            assert_eq!(cordoned_dirs(&aside), None);
            put_cordoned_dirs(&mut aside, &ids);
            assert_eq!(cordoned_dirs(&aside), Some(ids));
        }
        assert_eq!(
            cordoned_dirs(&UnknownTaggedFields::from([(CORDONED_DIRS, Bytes::from_static(&[0]))])),
            None,
            "null"
        );
        assert_eq!(
            cordoned_dirs(&UnknownTaggedFields::from([(CORDONED_DIRS, Bytes::from_static(&[9, 1]))])),
            None,
            "cut off"
        );
        let one = [&[0u8; 22][..], &[1, 1, 17, 2], &[7; 16]].concat();
        assert_eq!(guard::walk(schema::request(63, 2).unwrap(), &one), Ok(one.len()));
        let bridged = request(63, 2, one.clone().into()).unwrap();
        assert_eq!(guard::walk(schema::request(63, 1).unwrap(), &bridged), Ok(bridged.len()));
        assert_eq!(bridged, one, "the tag stays as it is");
    }

    #[test]
    fn the_node_that_a_client_means_is_put_aside() {
        use kafka_protocol::messages::ApiVersionsRequest;
        use kafka_protocol::protocol::Decodable;

        let aside = |cluster: &[u8]| {
            let body = [&[2, b'a', 2, b'1'][..], cluster, &[0, 0, 0, 7, 0]].concat();
            assert_eq!(guard::walk(schema::request(18, 5).unwrap(), &body), Ok(body.len()));
            let mut bridged = request(18, 5, body.into()).unwrap();
            ApiVersionsRequest::decode(&mut bridged, 4).unwrap().unknown_tagged_fields
        };
        let named = aside(&[3, b'm', b'e']);
        assert_eq!((carried_text(&named, CLUSTER_ID).as_deref(), carried_i32(&named, NODE_ID)), (Some("me"), Some(7)));
        assert_eq!(carried_text(&aside(&[0]), CLUSTER_ID), None);
        assert_eq!(
            (carried_text(&UnknownTaggedFields::new(), CLUSTER_ID), carried_i32(&UnknownTaggedFields::new(), NODE_ID)),
            (None, None)
        );
    }

    #[test]
    fn what_a_client_sends_under_a_private_number_is_dropped() {
        let mut body = commit([7; 16]);
        body.pop();
        body.extend_from_slice(&[1, 0x80, 0xd8, 0xd1, 0xfb, 6, 2, 9, 9]);
        let clean = request(8, 10, commit([7; 16]).into()).unwrap();
        assert_eq!(request(8, 10, body.into()), Ok(clean));
    }

    #[test]
    fn an_older_version_cannot_name_one_topic_and_carry_the_id_of_another() {
        use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
        use kafka_protocol::protocol::{Decodable, Encodable};
        let mut topic = OffsetCommitRequestTopic::default();
        carry_id(&mut topic.unknown_tagged_fields, TOPIC_ID, KafkaUuid(7));
        let mut body = BytesMut::new();
        OffsetCommitRequest::default().with_topics(vec![topic]).encode(&mut body, 9).unwrap();
        let read = OffsetCommitRequest::decode(&mut request(8, 9, body.freeze()).unwrap(), 9).unwrap();
        assert_eq!(carried_id(&read.topics[0].unknown_tagged_fields, TOPIC_ID), None);
    }

    #[test]
    fn any_body_of_a_row_becomes_one_of_the_shape_that_is_known() {
        let of_key = |key| schema::dropped(key).map(move |version| (key, version, schema::dropped(key).end));
        for (key, version, known) in ROWS.iter().copied().chain((0..100).flat_map(of_key)) {
            assert_eq!(via(key, version), known);
            let mut generator = Generator::new(5);
            for _ in 0..300 {
                let body = generator.body(schema::request(key, version).unwrap());
                let bridged = request(key, version, body).unwrap();
                assert_eq!(guard::walk(schema::request(key, known).unwrap(), &bridged), Ok(bridged.len()));
                let body = generator.body(schema::response(key, known).unwrap());
                let bridged = response(key, version, body).unwrap();
                assert_eq!(guard::walk(schema::response(key, version).unwrap(), &bridged), Ok(bridged.len()));
            }
        }
    }

    #[test]
    fn an_answer_in_a_dropped_version_may_have_more_elements_than_a_request() {
        // DescribeConfigs v1: one result, of settings that have 11 bytes each.
        let count = guard::ELEMENTS_MAX + 1;
        let head = [&[0, 0, 0, 0, 0, 0, 0, 1][..], &[0; 7], &(count as i32).to_be_bytes()].concat();
        let bridged = response(32, 0, [&head[..], &vec![0; 11 * count]].concat().into()).unwrap();
        assert_eq!(bridged.len(), head.len() + 7 * count);
    }

    #[test]
    fn versions_without_a_row_stay_as_they_are() {
        assert_eq!(via(8, 9), 9);
        let body = Bytes::from_static(&[1, 2, 3]);
        assert_eq!(request(8, 7, body.clone()), Ok(body.clone()));
        assert_eq!(request(0, 9, body.clone()), Ok(body.clone()), "Produce has no row");
        assert_eq!(response(2, 11, body.clone()), Ok(body), "ListOffsets has the same shape in both");
    }
}
