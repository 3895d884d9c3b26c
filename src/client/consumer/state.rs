//! What the calls of a consumer and its tasks share.
//!
//! Invariants: in each partition `position ≤ taken_to ≤ the end of the buffer`, and outside a read
//! `position = taken_to`. A buffer outlives a `take` only if it has room in the shared memory.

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
use crate::fetcher::Visible;
use crate::leaders::PartitionName;
use crate::retry::RetryPolicy;
use ottla_base::env::Env;
use ottla_base::ids::Offset;
use ottla_config::{JavaPattern, java_pattern_within};
use ottla_records::BatchHeader;

/// Shorter than the session timeout, so that a member which cannot reach its coordinator stops before it is replaced.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(20), ..RetryPolicy::DEFAULT };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// How a consumer behaves.
#[derive(Clone, Debug)]
pub struct GroupConsumerSettings {
    pub group: String,
    pub reset: ResetPolicy,
    /// `enable.auto.commit`: what was handed out before the latest read is committed every 5 seconds, and all of it
    /// before partitions are given up.
    pub commits_itself: bool,
    pub visible: Visible,
    /// One permit for each byte that is fetched and not yet taken. Many consumers may share it.
    pub memory: Arc<Semaphore>,
}

/// `auto.offset.reset`: where to begin without a committed offset, or with one that is out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResetPolicy {
    Earliest,
    Latest,
    /// Reads fail until the position is set.
    Fail,
}

/// The topics of a subscription.
#[derive(Clone, Debug)]
pub enum TopicInterest {
    Listed(BTreeSet<String>),
    /// All whose whole name fits, but for Kafka's internal topics. It has the text of the pattern, too.
    Matching(String, Arc<JavaPattern>),
}

pub(super) struct ConsumerCore {
    pub for_group: KafkaClient,
    pub for_records: KafkaClient,
    pub settings: GroupConsumerSettings,
    pub state: Mutex<ConsumerStanding>,
    /// Held during a join and during a commit, so that a commit names the generation that holds.
    pub turn: tokio::sync::Mutex<()>,
    /// Tells the task that starts fetches that a read waits.
    pub fetch_needed: Notify,
    changed: Notify,
}

#[derive(Default)]
pub(super) struct ConsumerStanding {
    pub interest: Option<TopicInterest>,
    /// The topics that the last join named.
    pub joined_topics: BTreeSet<String>,
    /// Empty until the coordinator gives one.
    pub member_id: String,
    pub generation: Option<i32>,
    pub must_rejoin: bool,
    pub is_joining: bool,
    pub cursors: BTreeMap<PartitionName, PartitionCursor>,
    /// What the next read that has no records fails with.
    pub failure: Option<ClientError>,
    /// A `take` is under way, whose caller answers for the memory of what is fetched meanwhile.
    pub is_taking: bool,
    /// Records were fetched, and dropped for lack of memory.
    pub is_starved: bool,
    /// The partitions that the group has taken away since the last read began.
    pub revoked: BTreeSet<PartitionName>,
    /// The read under way holds records.
    pub has_taken: bool,
    /// The last read handed out records, and no other has begun.
    pub is_processing: bool,
    /// The leaders that have a fetch to answer.
    pub fetching: BTreeSet<BrokerAddress>,
    /// Positions are being looked up.
    pub is_locating: bool,
}

/// Where the consumer stands in one partition.
#[derive(Default)]
pub(super) struct PartitionCursor {
    pub position: CursorPosition,
    /// The next offset that the read under way gets.
    pub taken_to: Offset,
    pub committed: Option<Offset>,
    /// The position when the latest read began, unless a commit or a seek came since.
    pub dealt_with: Option<Offset>,
    pub buffer: Option<CursorBuffer>,
    /// After an error the partition is left alone until then.
    pub retry_at: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum CursorPosition {
    /// Where the group has committed, which is not known yet.
    #[default]
    Committed,
    /// Where the [`ResetPolicy`] says, which is not known yet.
    Reset,
    /// The next offset to hand out.
    At(Offset),
}

/// What one fetch brought for a partition.
pub(super) struct CursorBuffer {
    pub batches: Arc<[(BatchHeader, Bytes)]>,
    /// The offset of the next fetch.
    pub end: Offset,
    /// Shared by the partitions of one response, because they share its bytes.
    pub room: Option<Arc<OwnedSemaphorePermit>>,
}

impl PartialEq for TopicInterest {
    fn eq(&self, other: &TopicInterest) -> bool {
        match (self, other) {
            (TopicInterest::Listed(one), TopicInterest::Listed(other)) => one == other,
            (TopicInterest::Matching(one, _), TopicInterest::Matching(other, _)) => one == other,
            _ => false,
        }
    }
}

/// As [`TopicInterest::matching`], but fails if an automaton of the pattern would take more than `bytes`.
pub fn matching_within(pattern: &str, bytes: usize) -> Result<TopicInterest, String> {
    Ok(TopicInterest::Matching(pattern.to_owned(), Arc::new(java_pattern_within(pattern, bytes)?)))
}

impl TopicInterest {
    /// The topics that fit a regular expression of Java. The error says what is wrong with it.
    pub fn matching(pattern: &str) -> Result<TopicInterest, String> {
        Ok(TopicInterest::Matching(pattern.to_owned(), Arc::new(JavaPattern::new(pattern)?)))
    }

    /// The topics to name in a Metadata request; `None`: all.
    pub fn names(&self) -> Option<Vec<&str>> {
        match self {
            TopicInterest::Listed(topics) => Some(topics.iter().map(String::as_str).collect()),
            TopicInterest::Matching(..) => None,
        }
    }

    /// True for one of its topics. A name that takes too long to match is none.
    pub fn includes(&self, topic: &str, is_internal: bool) -> bool {
        match self {
            TopicInterest::Listed(topics) => topics.contains(topic),
            TopicInterest::Matching(_, pattern) => !is_internal && pattern.matches(topic) == Some(true),
        }
    }
}

impl ConsumerCore {
    pub fn new(for_group: KafkaClient, for_records: KafkaClient, settings: GroupConsumerSettings) -> ConsumerCore {
        let [for_group, for_records] =
            [for_group, for_records].map(|client| client.with_retries(RETRIES).with_request_timeout(REQUEST_TIMEOUT));
        let (state, turn, fetch_needed, changed) = Default::default();
        ConsumerCore { for_group, for_records, settings, state, turn, fetch_needed, changed }
    }

    pub fn env(&self) -> &Env {
        self.for_group.env()
    }

    /// Changes the state, and wakes all that wait for it.
    pub fn change<T>(&self, change: impl FnOnce(&mut ConsumerStanding) -> T) -> T {
        let outcome = change(&mut self.state.lock());
        self.changed.notify_waiters();
        outcome
    }

    /// Waits until `look` finds something in the state; `None` at the deadline.
    pub async fn wait<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut(&mut ConsumerStanding) -> Option<T>,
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

impl ConsumerStanding {
    /// True while no records may be taken, because the partitions may be about to change hands.
    pub fn is_paused(&self) -> bool {
        self.must_rejoin || self.is_joining
    }

    /// Makes these the partitions. Those that stay keep their cursor.
    pub fn assign(&mut self, partitions: BTreeSet<PartitionName>) {
        self.cursors.retain(|name, _| partitions.contains(name));
        for name in partitions {
            self.cursors.entry(name).or_default();
        }
    }

    /// Gives up the partitions that are not `kept`.
    pub fn revoke_but(&mut self, kept: &BTreeSet<PartitionName>) {
        self.revoked.extend(self.cursors.keys().filter(|name| !kept.contains(name)).cloned());
        self.cursors.retain(|name, _| kept.contains(name));
    }

    /// Gives up the generation and its partitions.
    pub fn resign(&mut self) {
        self.revoke_but(&BTreeSet::new());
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
    pub fn handed_out(&self) -> Option<Offset> {
        match self.position {
            CursorPosition::At(offset) => Some(offset),
            _ => None,
        }
    }

    /// The position, if it is known and is not what the group has committed.
    pub fn owed(&self) -> Option<Offset> {
        self.handed_out().filter(|offset| self.committed != Some(*offset))
    }

    /// As [`PartitionCursor::owed`], without the records of the latest read, which may still be on their way.
    pub fn overdue(&self) -> Option<Offset> {
        self.dealt_with.filter(|offset| self.committed != Some(*offset))
    }

    /// The offset to fetch from, if the position is known and nothing is buffered.
    pub fn wanted(&self) -> Option<Offset> {
        (matches!(self.position, CursorPosition::At(_)) && self.buffer.is_none()).then_some(self.taken_to)
    }
}
