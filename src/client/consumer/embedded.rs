//! The embedded consumer protocol, which group members exchange through the coordinator, and the range assignor. Pure.
//!
//! Both messages are written in version 0. Later versions only append fields, so any version can be read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};

use crate::leaders::{PartitionName, by_topic};
use ottla_wire::primitives::Cursor;

/// `ConsumerProtocolSubscription`.
pub(super) fn subscription(topics: &BTreeSet<String>) -> Bytes {
    message(topics.len(), |out| topics.iter().for_each(|topic| put_string(out, topic)))
}

/// The topics of a [`subscription`]; `None` if it is malformed.
pub(super) fn subscribed(bytes: &[u8]) -> Option<BTreeSet<String>> {
    let mut cursor = Cursor::new(bytes);
    cursor.i16().ok()?;
    (0..cursor.i32().ok()?).map(|_| string(&mut cursor)).collect()
}

/// Encodes a `ConsumerProtocolAssignment` from sorted partitions.
pub(super) fn assignment(partitions: &[PartitionName]) -> Bytes {
    message(by_topic(partitions).count(), |out| {
        for (topic, names) in by_topic(partitions) {
            put_string(out, topic);
            out.put_i32(names.len() as i32);
            names.iter().for_each(|name| out.put_i32(name.partition));
        }
    })
}

/// Decodes the partitions of an [`assignment`], or returns `None` if it is malformed. A member that the leader omitted
/// gets an empty byte string.
pub(super) fn assigned(bytes: &[u8]) -> Option<BTreeSet<PartitionName>> {
    let mut cursor = Cursor::new(bytes);
    let mut partitions = BTreeSet::new();
    if bytes.is_empty() {
        return Some(partitions);
    }
    cursor.i16().ok()?;
    for _ in 0..cursor.i32().ok()? {
        let topic = string(&mut cursor).filter(|topic| topic.len() <= ottla_base::ids::TOPIC_NAME_LENGTH_MAX)?;
        for _ in 0..cursor.i32().ok()? {
            partitions.insert(PartitionName::new(&topic, cursor.i32().ok()?));
        }
    }
    Some(partitions)
}

/// Divides each topic into one range per subscriber. The first subscribers get the longer ranges.
pub(super) fn assign_ranges(
    members: &BTreeMap<String, BTreeSet<String>>,
    partition_counts: &BTreeMap<String, usize>,
) -> BTreeMap<String, Vec<PartitionName>> {
    let mut shares = vec![Vec::new(); members.len()];
    for (topic, count) in partition_counts {
        let subscribers = members.values().zip(&mut shares).filter(|(topics, _)| topics.contains(topic));
        let subscribers: Vec<_> = subscribers.map(|(_, share)| share).collect();
        let takers = subscribers.len();
        let mut partitions = 0..;
        for (place, share) in subscribers.into_iter().enumerate() {
            let length = count / takers + usize::from(place < count % takers);
            share.extend(partitions.by_ref().take(length).map(|partition| PartitionName::new(topic, partition)));
        }
    }
    members.keys().cloned().zip(shares).collect()
}

/// Encodes a message: the version, an array, and null user data.
fn message(count: usize, put_items: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(0);
    out.put_i32(count as i32);
    put_items(&mut out);
    out.put_i32(-1);
    out.freeze()
}

fn put_string(out: &mut BytesMut, text: &str) {
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

fn string(cursor: &mut Cursor<'_>) -> Option<String> {
    let length = usize::try_from(cursor.i16().ok()?).ok()?;
    String::from_utf8(cursor.take(length).ok()?.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(words: &str) -> BTreeSet<String> {
        words.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn messages_are_read_as_they_were_written_and_not_when_cut() {
        let bytes = subscription(&set("b aa"));
        assert_eq!(bytes, &b"\0\0\0\0\0\x02\0\x02aa\0\x01b\xff\xff\xff\xff"[..]);
        assert_eq!(subscribed(&bytes), Some(set("aa b")));
        assert!((0..bytes.len() - 4).all(|cut| subscribed(&bytes[..cut]).is_none()));
        let partitions = [("a", 0), ("a", 7), ("b", 1)].map(|(topic, index)| PartitionName::new(topic, index));
        let bytes = assignment(&partitions);
        assert_eq!(assigned(&bytes), Some(partitions.into()));
        assert!((1..bytes.len() - 4).all(|cut| assigned(&bytes[..cut]).is_none()));
        assert_eq!(assigned(b"\0\x03\x7f\xff\xff\xff"), None);
    }

    #[test]
    fn each_topic_is_divided_among_its_subscribers() {
        let members = [("x", "a b"), ("y", "a gone"), ("z", "")].map(|(id, topics)| (id.to_owned(), set(topics)));
        let counts = [("a", 3), ("b", 1), ("unread", 2)].map(|(topic, count)| (topic.to_owned(), count));
        let shares = assign_ranges(&members.into(), &counts.into());
        let shown = |id: &str| shares[id].iter().map(PartitionName::to_string).collect::<Vec<_>>().join(" ");
        assert_eq!(["x", "y", "z"].map(shown), ["a-0 a-1 b-0", "a-2", ""]);
    }
}
