//! The registry of connected clients: who is at the other end of each connection, and what it has done.
//!
//! A request takes the lock of its own connection only, and allocates only for an API, topic or group that is new to
//! that connection. Topics are kept by their ids.
//!
//! Invariant: an entry lives as long as its [`RegisteredClient`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::remedies::NAME_BYTES_MAX;
use crate::principal::Principal;
use ottla_admin::clients::ClientChannel;
use ottla_base::ids::{TopicId, WallMillis};
use ottla_security::acl::ResourceType;

const CONNECTIONS_MAX: usize = 20_000;
/// The maximum number of topics tracked for one connection, and for all connections together.
const TOPICS_MAX: usize = 10_000;
const ALL_TOPICS_MAX: usize = 200_000;
/// The maximum number of groups and transactional IDs tracked for one connection.
const NAMES_MAX: usize = 4;

/// The connections of one node.
#[derive(Default)]
pub struct ClientRegistry {
    /// The number of the last entry, and the entries by their numbers.
    entries: Mutex<(u64, BTreeMap<u64, Arc<ClientEntry>>)>,
    topics: AtomicUsize,
    /// True if a topic did not fit since deleted topics were last removed.
    is_full: AtomicBool,
    /// Open connections that have no entry.
    unlisted: AtomicUsize,
}

/// What is known of a client at its first request.
pub struct ClientIdentity {
    pub principal: Arc<Principal>,
    /// Truncated, like the two fields below.
    pub client_id: String,
    pub software: String,
    pub software_version: String,
    pub host: IpAddr,
    pub channel: ClientChannel,
    pub since: (Instant, WallMillis),
}

pub struct ClientEntry {
    pub identity: ClientIdentity,
    activity: Mutex<ClientActivity>,
}

/// What a client has done on one connection.
#[derive(Clone, Default)]
pub struct ClientActivity {
    pub requests: u64,
    pub last_request: Option<Instant>,
    /// The API keys and versions used, limited to those that the broker serves.
    pub apis: BTreeSet<(i16, i16)>,
    pub written_bytes: u64,
    pub read_bytes: u64,
    pub throttled_ms: u64,
    pub topics: BTreeMap<TopicId, TopicTraffic>,
    pub has_more_topics: bool,
    /// Groups and transactional ids.
    pub names: Vec<(ResourceType, Box<str>)>,
}

#[derive(Clone, Copy, Default)]
pub struct TopicTraffic {
    pub written_bytes: u64,
    pub last_write: Option<Instant>,
    pub is_read: bool,
}

/// A connection's handle to its entry in the registry.
pub struct RegisteredClient {
    registry: Arc<ClientRegistry>,
    /// `None` if the registry was full.
    number: Option<u64>,
    entry: Arc<ClientEntry>,
}

impl ClientRegistry {
    pub fn register(self: &Arc<Self>, identity: ClientIdentity) -> RegisteredClient {
        let entry = Arc::new(ClientEntry { identity, activity: Mutex::default() });
        let (last, entries) = &mut *self.entries.lock();
        *last += 1;
        let number = (entries.len() < CONNECTIONS_MAX).then_some(*last);
        match number {
            Some(number) => drop(entries.insert(number, Arc::clone(&entry))),
            None => drop(self.unlisted.fetch_add(1, Ordering::Relaxed)),
        }
        RegisteredClient { registry: Arc::clone(self), number, entry }
    }

    pub fn entries(&self) -> Vec<Arc<ClientEntry>> {
        self.entries.lock().1.values().cloned().collect()
    }

    /// True if some open connection has no entry.
    pub fn has_more(&self) -> bool {
        self.unlisted.load(Ordering::Relaxed) > 0
    }

    /// If a topic did not fit, removes the topics that were deleted: a connection may outlive any number of them.
    pub fn forget_deleted_topics(&self, exists: impl Fn(TopicId) -> bool) {
        if !self.is_full.swap(false, Ordering::Relaxed) {
            return;
        }
        for entry in self.entries() {
            let mut activity = entry.activity.lock();
            let before = activity.topics.len();
            activity.topics.retain(|id, _| exists(*id));
            self.topics.fetch_sub(before - activity.topics.len(), Ordering::Relaxed);
        }
    }
}

impl ClientEntry {
    /// True if the client has used a topic that did not fit into the registry.
    pub fn has_more_topics(&self) -> bool {
        self.activity.lock().has_more_topics
    }

    /// A copy of the client's activity. If a topic is given, the copy includes only that topic, and is `None` if the
    /// client has not used it.
    pub fn activity(&self, topic: Option<TopicId>) -> Option<ClientActivity> {
        let activity = self.activity.lock();
        let Some(id) = topic else { return Some(activity.clone()) };
        let topics = [(id, *activity.topics.get(&id)?)].into();
        let apis = activity.apis.clone();
        let names = activity.names.clone();
        Some(ClientActivity { topics, has_more_topics: false, apis, names, ..*activity })
    }
}

impl RegisteredClient {
    pub fn client_id(&self) -> &str {
        &self.entry.identity.client_id
    }

    pub fn requested(&self, api_key: i16, version: i16, at: Instant) {
        let mut activity = self.entry.activity.lock();
        activity.requests += 1;
        activity.last_request = Some(at);
        activity.apis.insert((api_key, version));
    }

    /// Records batches that were appended.
    pub fn wrote(&self, topic: TopicId, bytes: usize, at: Instant) {
        let mut activity = self.entry.activity.lock();
        activity.written_bytes += bytes as u64;
        if let Some(traffic) = self.traffic(&mut activity, topic) {
            traffic.written_bytes += bytes as u64;
            traffic.last_write = Some(at);
        }
    }

    /// Records topics that the client fetches and is authorized to read.
    pub fn reads(&self, topics: impl Iterator<Item = TopicId>) {
        let mut activity = self.entry.activity.lock();
        let mut last = None;
        for topic in topics.filter(|topic| last.replace(*topic) != Some(*topic)) {
            if let Some(traffic) = self.traffic(&mut activity, topic) {
                traffic.is_read = true;
            }
        }
    }

    /// Records batches that were sent to the client.
    pub fn received(&self, bytes: usize) {
        self.entry.activity.lock().read_bytes += bytes as u64;
    }

    pub fn throttled(&self, wait_ms: u64) {
        let mut activity = self.entry.activity.lock();
        activity.throttled_ms = activity.throttled_ms.saturating_add(wait_ms);
    }

    /// Records a group or a transactional ID that the client uses and is authorized to use.
    pub fn uses(&self, resource_type: ResourceType, name: &str) {
        let names = &mut self.entry.activity.lock().names;
        let is_known = names.iter().any(|(known_type, known)| *known_type == resource_type && **known == *name);
        if !is_known && names.len() < NAMES_MAX && (1..=NAME_BYTES_MAX).contains(&name.len()) {
            names.push((resource_type, name.into()));
        }
    }

    /// The group or the transactional id of the client, if it has used only one.
    pub fn only_name(&self, resource_type: ResourceType) -> Option<Box<str>> {
        let activity = self.entry.activity.lock();
        let mut names = activity.names.iter().filter(|(known_type, _)| *known_type == resource_type);
        names.next().filter(|_| names.next().is_none()).map(|(_, name)| name.clone())
    }

    fn traffic<'a>(&self, activity: &'a mut ClientActivity, topic: TopicId) -> Option<&'a mut TopicTraffic> {
        if !activity.topics.contains_key(&topic) {
            let all = &self.registry.topics;
            if self.number.is_none()
                || activity.topics.len() >= TOPICS_MAX
                || all.load(Ordering::Relaxed) >= ALL_TOPICS_MAX
            {
                activity.has_more_topics = true;
                self.registry.is_full.store(true, Ordering::Relaxed);
                return None;
            }
            all.fetch_add(1, Ordering::Relaxed);
        }
        Some(activity.topics.entry(topic).or_default())
    }
}

impl Drop for RegisteredClient {
    fn drop(&mut self) {
        // Take the topics out, so that a scan that still holds the entry does not count them again.
        let topics = std::mem::take(&mut self.entry.activity.lock().topics);
        self.registry.topics.fetch_sub(topics.len(), Ordering::Relaxed);
        match self.number {
            Some(number) => drop(self.registry.entries.lock().1.remove(&number)),
            None => drop(self.registry.unlisted.fetch_sub(1, Ordering::Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    fn register(registry: &Arc<ClientRegistry>, now: Instant) -> RegisteredClient {
        let (client_id, software, software_version, channel) = Default::default();
        let principal = Arc::new(Principal::anonymous());
        let host = [10, 0, 0, 1].into();
        let since = (now, 0);
        registry.register(ClientIdentity { principal, client_id, software, software_version, host, channel, since })
    }

    fn topics(count: usize) -> impl Iterator<Item = TopicId> {
        (1..=count as u128).map(|id| uuid::Uuid::from_u128(id).into())
    }

    #[tokio::test]
    async fn connections_are_bounded_and_leave_with_their_end() {
        let registry = Arc::<ClientRegistry>::default();
        let now = Env::real().now();
        let open: Vec<_> = (0..=CONNECTIONS_MAX).map(|_| register(&registry, now)).collect();
        assert_eq!((registry.entries().len(), registry.has_more()), (CONNECTIONS_MAX, true));
        drop(open);
        assert_eq!((registry.entries().len(), registry.has_more()), (0, false));
    }

    #[tokio::test]
    async fn topics_are_bounded_for_one_connection_and_for_all() {
        let registry = Arc::<ClientRegistry>::default();
        let now = Env::real().now();
        let kept = |client: &RegisteredClient| {
            client.reads(topics(TOPICS_MAX + 1));
            client.entry.activity(None).map(|activity| (activity.topics.len(), activity.has_more_topics))
        };
        let mut open: Vec<_> = (0..ALL_TOPICS_MAX / TOPICS_MAX).map(|_| register(&registry, now)).collect();
        assert!(open.iter().all(|client| kept(client) == Some((TOPICS_MAX, true))));
        let late = register(&registry, now);
        assert_eq!(kept(&late), Some((0, true)));
        open.pop();
        assert_eq!(kept(&late), Some((TOPICS_MAX, true)));
    }

    #[tokio::test]
    async fn deleted_topics_make_room_for_new_ones() {
        let registry = Arc::<ClientRegistry>::default();
        let client = register(&registry, Env::real().now());
        let newest = topics(TOPICS_MAX + 1).last();
        client.reads(topics(TOPICS_MAX + 1));
        assert!(client.entry.activity(newest).is_none() && client.entry.has_more_topics());
        registry.forget_deleted_topics(|id| Some(id) == newest);
        client.reads(newest.into_iter());
        assert!(client.entry.activity(newest).is_some());
        assert_eq!(registry.topics.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn names_are_bounded() {
        let client = register(&Arc::default(), Env::real().now());
        [&"x".repeat(NAME_BYTES_MAX + 1), "", "g", "g"]
            .into_iter()
            .for_each(|name| client.uses(ResourceType::Group, name));
        assert_eq!(client.only_name(ResourceType::Group).as_deref(), Some("g"));
        (0..9).for_each(|number| client.uses(ResourceType::Group, &number.to_string()));
        assert_eq!(client.only_name(ResourceType::Group), None);
        assert_eq!(client.entry.activity(None).unwrap().names.len(), NAMES_MAX);
    }
}
