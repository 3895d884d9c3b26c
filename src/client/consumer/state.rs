//! The state shared between a consumer's API calls and its background tasks.
//!
//! Invariants: in each partition `position ≤ taken_to ≤ the end of the buffer`, and outside a read
//! `position = taken_to`. A buffer outlives a `take` only if it fits in the shared memory budget.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::client::KafkaClient;
use crate::error::{BrokerAddress, ClientError};
use crate::fetcher::IsolationLevel;
use crate::leaders::PartitionName;
use crate::retry::RetryPolicy;
use ottla_base::env::Env;
use ottla_base::ids::Offset;
use ottla_config::InvalidPattern;
use ottla_config::{JavaPattern, java_pattern_within};
use ottla_records::BatchHeader;

/// Shorter than the session timeout, so that a member which cannot reach its coordinator stops before it is replaced.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(20), ..RetryPolicy::DEFAULT };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// How a consumer behaves.
#[derive(Clone, Debug)]
pub struct GroupConsumerSettings {
    pub group: String,
    pub reset: OffsetResetPolicy,
    /// `enable.auto.commit`: records delivered before the latest read are committed every 5 seconds, and all delivered
    /// records are committed before partitions are released.
    pub commits_itself: bool,
    pub visible: IsolationLevel,
    /// One permit for each byte that is fetched and not yet taken. Many consumers may share it.
    pub memory: Arc<Semaphore>,
}

/// `auto.offset.reset`: where to begin without a committed offset, or with one that is out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetResetPolicy {
    Earliest,
    Latest,
    /// Reads fail until the position is set.
    Fail,
}

/// The topics of a subscription.
#[derive(Clone, Debug)]
pub enum TopicSubscription {
    Listed(BTreeSet<String>),
    /// All topics whose whole name matches, except Kafka's internal topics. Also holds the pattern's source text.
    Matching(String, Arc<JavaPattern>),
}

pub(super) struct ConsumerCore {
    pub group_client: KafkaClient,
    pub fetch_client: KafkaClient,
    pub settings: GroupConsumerSettings,
    pub state: Mutex<GroupConsumerState>,
    /// Held during a join and during a commit, so that a commit carries the current generation.
    pub turn: tokio::sync::Mutex<()>,
    /// Notifies the fetch task that a read is waiting.
    pub fetch_needed: Notify,
    changed: Notify,
}

#[derive(Default)]
pub(super) struct GroupConsumerState {
    pub interest: Option<TopicSubscription>,
    /// The topics subscribed to in the last join.
    pub joined_topics: BTreeSet<String>,
    /// Empty until the coordinator assigns one.
    pub member_id: String,
    pub generation: Option<i32>,
    pub must_rejoin: bool,
    pub is_joining: bool,
    pub cursors: BTreeMap<PartitionName, PartitionCursor>,
    /// The error for the next read that has no records.
    pub failure: Option<ClientError>,
    /// A `take` is in progress, and its caller accounts for the memory of data fetched in the meantime.
    pub is_taking: bool,
    /// Records were fetched, and dropped for lack of memory.
    pub is_starved: bool,
    /// The partitions that the group has revoked since the last read began.
    pub revoked: BTreeSet<PartitionName>,
    /// The current read holds records.
    pub has_taken: bool,
    /// The last read delivered records, and no new read has begun.
    pub is_processing: bool,
    /// The leaders with a fetch in flight.
    pub fetching: BTreeSet<BrokerAddress>,
    /// Positions are being looked up.
    pub is_resolving_offsets: bool,
}

/// The consumer's state in one partition.
#[derive(Default)]
pub(super) struct PartitionCursor {
    pub position: CursorPosition,
    /// The next offset that the current read will get.
    pub taken_to: Offset,
    pub committed: Option<Offset>,
    /// The position when the latest read began. Cleared by a later commit or seek.
    pub processed_offset: Option<Offset>,
    pub buffer: Option<CursorBuffer>,
    /// After an error, the partition backs off until this time.
    pub retry_at: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum CursorPosition {
    /// The group's committed offset, which has not been looked up yet.
    #[default]
    Committed,
    /// The offset given by the [`OffsetResetPolicy`], which has not been looked up yet.
    Reset,
    /// The next offset to deliver.
    At(Offset),
}

/// The data that one fetch returned for a partition.
pub(super) struct CursorBuffer {
    pub batches: Arc<[(BatchHeader, Bytes)]>,
    /// The offset of the next fetch.
    pub end: Offset,
    /// Shared by the partitions of one response, because they share its bytes.
    pub room: Option<Arc<OwnedSemaphorePermit>>,
}

impl PartialEq for TopicSubscription {
    fn eq(&self, other: &TopicSubscription) -> bool {
        match (self, other) {
            (TopicSubscription::Listed(one), TopicSubscription::Listed(other)) => one == other,
            (TopicSubscription::Matching(one, _), TopicSubscription::Matching(other, _)) => one == other,
            _ => false,
        }
    }
}

/// As [`TopicSubscription::matching`], but fails if an automaton of the pattern would take more than `bytes`.
pub fn matching_within(pattern: &str, bytes: usize) -> Result<TopicSubscription, InvalidPattern> {
    Ok(TopicSubscription::Matching(pattern.to_owned(), Arc::new(java_pattern_within(pattern, bytes)?)))
}

impl TopicSubscription {
    /// Selects the topics that match a Java regular expression. The error explains why the expression is invalid.
    pub fn matching(pattern: &str) -> Result<TopicSubscription, String> {
        Ok(TopicSubscription::Matching(pattern.to_owned(), Arc::new(JavaPattern::new(pattern)?)))
    }

    /// The topics to list in a Metadata request, or `None` for all topics.
    pub fn names(&self) -> Option<Vec<&str>> {
        match self {
            TopicSubscription::Listed(topics) => Some(topics.iter().map(String::as_str).collect()),
            TopicSubscription::Matching(..) => None,
        }
    }

    /// True if the subscription includes the topic. A name that takes too long to match is not included.
    pub fn includes(&self, topic: &str, is_internal: bool) -> bool {
        match self {
            TopicSubscription::Listed(topics) => topics.contains(topic),
            TopicSubscription::Matching(_, pattern) => !is_internal && pattern.matches(topic) == Some(true),
        }
    }
}

impl ConsumerCore {
    pub fn new(group_client: KafkaClient, fetch_client: KafkaClient, settings: GroupConsumerSettings) -> ConsumerCore {
        let [group_client, fetch_client] = [group_client, fetch_client]
            .map(|client| client.with_retries(RETRIES).with_request_timeout(REQUEST_TIMEOUT));
        let (state, turn, fetch_needed, changed) = Default::default();
        ConsumerCore { group_client, fetch_client, settings, state, turn, fetch_needed, changed }
    }

    pub fn env(&self) -> &Env {
        self.group_client.env()
    }

    /// Changes the state, and wakes all waiters.
    pub fn change<T>(&self, change: impl FnOnce(&mut GroupConsumerState) -> T) -> T {
        let outcome = change(&mut self.state.lock());
        self.changed.notify_waiters();
        outcome
    }

    /// Waits until `look` finds something in the state. Returns `None` at the deadline.
    pub async fn wait<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut(&mut GroupConsumerState) -> Option<T>,
    ) -> Option<T> {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(found) = look(&mut self.state.lock()) {
                return Some(found);
            }
            let left = deadline.checked_duration_since(self.env().now()).filter(|left| !left.is_zero())?;
            self.env().timeout(left, changed).await?;
        }
    }
}

impl GroupConsumerState {
    /// True while no records may be taken, because the partitions may be about to be reassigned.
    pub fn is_paused(&self) -> bool {
        self.must_rejoin || self.is_joining
    }

    /// Replaces the assignment. Partitions that stay assigned keep their cursor.
    pub fn assign(&mut self, partitions: BTreeSet<PartitionName>) {
        self.cursors.retain(|name, _| partitions.contains(name));
        for name in partitions {
            self.cursors.entry(name).or_default();
        }
    }

    /// Revokes the partitions that are not in `kept`.
    pub fn revoke_all_except(&mut self, kept: &BTreeSet<PartitionName>) {
        self.revoked.extend(self.cursors.keys().filter(|name| !kept.contains(name)).cloned());
        self.cursors.retain(|name, _| kept.contains(name));
    }

    /// Gives up the generation and its partitions.
    pub fn resign(&mut self) {
        self.revoke_all_except(&BTreeSet::new());
        self.generation = None;
        self.must_rejoin = self.interest.is_some();
    }
}

impl PartitionCursor {
    pub fn seek(&mut self, offset: Offset) {
        *self = PartitionCursor {
            position: CursorPosition::At(offset),
            taken_to: offset,
            committed: self.committed,
            ..PartitionCursor::default()
        };
    }

    /// The position, if it is known.
    pub fn known_position(&self) -> Option<Offset> {
        match self.position {
            CursorPosition::At(offset) => Some(offset),
            _ => None,
        }
    }

    /// The position, if it is known and differs from the group's committed offset.
    pub fn owed(&self) -> Option<Offset> {
        self.known_position().filter(|offset| self.committed != Some(*offset))
    }

    /// Like [`PartitionCursor::owed`], but excludes the records of the latest read, which may still be in transit.
    pub fn overdue(&self) -> Option<Offset> {
        self.processed_offset.filter(|offset| self.committed != Some(*offset))
    }

    /// The offset to fetch from, if the position is known and nothing is buffered.
    pub fn wanted(&self) -> Option<Offset> {
        (matches!(self.position, CursorPosition::At(_)) && self.buffer.is_none()).then_some(self.taken_to)
    }
}
