//! Counts of members' subscriptions and preferences, and detection of changes to subscribed topics (pure).

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use ottla_base::ids::TopicName;
use ottla_image::ClusterImage;

/// Hashes the ids and partition counts of the topics that a group subscribes to. Topics that do not exist are ignored.
/// The hash is 0 if none exists, as for a group without members.
pub fn hash_topics(topics: &BTreeSet<TopicName>, image: &ClusterImage) -> i64 {
    // FNV-1a: the algorithm never changes, and the hash is only used to detect changes.
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut add = |byte: u8| hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let mut known = topics.iter().filter_map(|name| image.topics.by_name(name)).peekable();
    if known.peek().is_none() {
        return 0;
    }
    for topic in known {
        topic.id.0.to_be_bytes().into_iter().for_each(&mut add);
        (topic.partitions.len() as u64).to_be_bytes().into_iter().for_each(&mut add);
    }
    hash as i64
}

/// Increments or decrements the number of users of a name. A name without users has no entry.
pub fn count(users: &mut OrdMap<Arc<str>, usize>, name: &Arc<str>, is_new: bool) {
    let before = users.get(name).copied().unwrap_or(0);
    match if is_new { before + 1 } else { before.saturating_sub(1) } {
        0 => users.remove(name),
        after => users.insert(name.clone(), after),
    };
}
