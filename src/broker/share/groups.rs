//! The share groups that fetch from this broker: their sessions, and the share partitions of the partitions that it
//! leads.
//!
//! Invariants: there is at most one [`HostedSharePartition`] for each group and partition. When a member leaves, its
//! records are released immediately. Only one mutex is held at a time, with two exceptions: a share partition's mutex
//! is locked under the map's, and the mutex of the suspended waits under a share partition's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::dead_letters::DeadLetterWriter;
use super::hosted::HostedSharePartition;
use super::persister::SharePersister;
use super::retries::{PartitionRetries, RetryCounters, SuspendedBackoffs};
use super::sessions::{ShareMemberId, ShareSessions};
use crate::handles::BrokerHandles;
use crate::internal_topics::TopicCreator;
use crate::offset_lookups::{Lookup, locate, special};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset, PartitionIndex, TopicIdPartition};
use ottla_config::queues::{share_backoff_ms, share_poll_records_max};
use ottla_config::{Config, GroupSettings, OffsetReset};
use ottla_coordinator::share::{ReadShareState, SharePartitionKey};
use ottla_metadata::{Metadata, ResourceKind};
use ottla_partitions::share::{AcknowledgeType, Acknowledgement, DeliveryLimits, ShareBackoff, SharePartition};
use ottla_partitions::{Isolation, OffsetReader, Partition, Partitions};

/// The share groups of a broker.
pub struct ShareGroups {
    pub(super) env: Env,
    config: Arc<ArcSwap<Config>>,
    metadata: Metadata,
    partitions: Partitions,
    pub(super) persister: Arc<SharePersister>,
    pub(super) dead_letters: DeadLetterWriter,
    pub(super) counters: RetryCounters,
    pub(super) suspended: SuspendedBackoffs,
    /// The time origin for record lock deadlines.
    created_at: Instant,
    pub sessions: Mutex<ShareSessions>,
    session_ended: Notify,
    hosted: Mutex<BTreeMap<SharePartitionKey, Arc<HostedSharePartition>>>,
    closed: Arc<ClosedConnections>,
    /// Counts of acknowledged records, by acknowledgement type.
    acknowledged: [AtomicU64; AcknowledgeType::ALL.len()],
}

/// Connections with share sessions that have closed.
#[derive(Default)]
struct ClosedConnections {
    ids: Mutex<Vec<u64>>,
    changed: Notify,
}

/// A guard that is dropped with its connection, and then ends the connection's share sessions.
pub struct ShareConnection {
    closed: Arc<ClosedConnections>,
    id: u64,
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        self.closed.ids.lock().push(self.id);
        self.closed.changed.notify_one();
    }
}

impl ShareGroups {
    /// Starts with no groups.
    pub fn new(handles: &BrokerHandles, topics: &Arc<TopicCreator>, persister: &Arc<SharePersister>) -> ShareGroups {
        ShareGroups {
            env: handles.env.clone(),
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            partitions: handles.partitions.clone(),
            persister: Arc::clone(persister),
            dead_letters: DeadLetterWriter::new(handles, topics),
            counters: RetryCounters::new(),
            suspended: SuspendedBackoffs::default(),
            created_at: handles.env.now(),
            sessions: Mutex::default(),
            session_ended: Notify::new(),
            hosted: Mutex::default(),
            closed: Arc::default(),
            acknowledged: Default::default(),
        }
    }

    /// The current time on the share partitions' clock.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        self.env.now().duration_since(self.created_at).as_millis() as u64
    }

    /// Converts a time on the share partitions' clock to an instant.
    pub(crate) fn instant_at(&self, at_ms: u64) -> Instant {
        self.created_at + Duration::from_millis(at_ms)
    }

    /// Returns the guard that a connection with share sessions must hold.
    pub fn connection(&self, id: u64) -> ShareConnection {
        ShareConnection { closed: Arc::clone(&self.closed), id }
    }

    /// The share partition, if a member has fetched from it.
    pub fn hosted(&self, key: &SharePartitionKey) -> Option<Arc<HostedSharePartition>> {
        self.hosted.lock().get(key).cloned()
    }

    /// Every share partition of this broker, ordered by group.
    pub fn all_hosted(&self) -> Vec<Arc<HostedSharePartition>> {
        self.hosted.lock().values().cloned().collect()
    }

    /// Counts acknowledged records for the metrics.
    pub(crate) fn count_acknowledged(&self, acknowledgements: &[Acknowledgement]) {
        for Acknowledgement { first, last, says } in acknowledgements {
            self.acknowledged[*says as usize].fetch_add((last - first + 1) as u64, Ordering::Relaxed);
        }
    }

    /// How many records were acknowledged with this type.
    pub fn acknowledged(&self, says: AcknowledgeType) -> u64 {
        self.acknowledged[says as usize].load(Ordering::Relaxed)
    }

    /// Removes a share partition that is closed.
    pub(crate) fn remove_closed(&self, closed: &Arc<HostedSharePartition>) {
        let mut hosted = self.hosted.lock();
        if hosted.get(&closed.key).is_some_and(|known| Arc::ptr_eq(known, closed)) {
            hosted.remove(&closed.key);
        }
    }

    /// The effective settings of a group.
    pub fn settings(&self, group: &str) -> ShareSettings {
        let image = self.metadata.image();
        let own = image.settings.of(ResourceKind::Group, group);
        let config = self.config.load();
        let (first_ms, max_ms) = share_backoff_ms(&config, &own);
        let has_queues = image.features.share_version() >= 2;
        let settings = ShareSettings::of(&config.group(&own), ShareBackoff { first_ms, max_ms }, has_queues);
        ShareSettings { records_max: share_poll_records_max(&config, &own), ..settings }
    }

    /// The share partition for a partition that this broker leads. The first request from a member loads it.
    pub fn share_partition(
        self: &Arc<Self>,
        group: &Arc<str>,
        id: TopicIdPartition,
        settings: &ShareSettings,
    ) -> Result<Arc<HostedSharePartition>, ErrorCode> {
        let partition = self.partitions.hosted(id)?;
        partition.offsets()?;
        let leader_epoch = partition.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let key = SharePartitionKey::new(group, id);
        let new = {
            let mut hosted = self.hosted.lock();
            if let Some(known) = hosted.get(&key) {
                if known.leader_epoch == leader_epoch && known.reopen() {
                    known.set_backoff(settings.backoff);
                    return Ok(Arc::clone(known));
                }
                known.close(ErrorCode::NotLeaderOrFollower);
            }
            let first = SharePartitionKey { topic: KafkaUuid::ZERO, partition: PartitionIndex::MIN, ..key.clone() };
            let sibling = hosted.range(first..).next().filter(|(known, _)| known.group == key.group);
            let letters = sibling.map(|(_, sibling)| Arc::clone(&sibling.letters)).unwrap_or_default();
            let served = (partition, leader_epoch);
            let new = Arc::new(HostedSharePartition::new(key.clone(), served, letters, settings.limits));
            hosted.insert(key, Arc::clone(&new));
            new
        };
        let groups = Arc::clone(self);
        let loading = Arc::clone(&new);
        let settings = *settings;
        self.env.spawn(async move {
            let loaded = groups.load_share_partition(&loading, &settings).await;
            if let Err(code) = &loaded {
                tracing::info!(share_partition = %loading.key, %code, "cannot load a share partition");
            }
            loading.loaded(&groups, loaded);
        });
        Ok(new)
    }

    /// Reads the state from the share coordinator, which fences earlier leaders. Errors are mapped to codes that
    /// consumers retry.
    async fn load_share_partition(
        &self,
        hosted: &HostedSharePartition,
        settings: &ShareSettings,
    ) -> Result<(SharePartition, i32), ErrorCode> {
        let requested = ReadShareState { key: hosted.key.clone(), leader_epoch: hosted.leader_epoch };
        let stored = self.persister.ask(vec![requested]).await.pop().unwrap_or(Err(ErrorCode::UnknownServerError));
        let stored = stored.map_err(|code| match code {
            ErrorCode::FencedLeaderEpoch => ErrorCode::NotLeaderOrFollower,
            ErrorCode::InvalidRequest => ErrorCode::UnknownServerError,
            _ => ErrorCode::OffsetNotAvailable,
        })?;
        if stored.start < 0 {
            // The counts are those of a deleted group with the same ID.
            self.counters.forget(&hosted.key);
        }
        let start = match stored.start {
            0.. => stored.start,
            _ => first_offset(&hosted.partition, settings.reset, self.env.wall_ms()).await?,
        };
        let mut loaded =
            SharePartition::load(start, &stored.batches, stored.start).ok_or(ErrorCode::UnknownServerError)?;
        match self.suspended.take(&hosted.key, hosted.leader_epoch) {
            Some(waits) => settings.backoff.resume(&mut loaded, &waits),
            None => settings.backoff.begin(&mut loaded, self.elapsed_ms()),
        }
        Ok((loaded, stored.state_epoch))
    }

    /// Ends the session of a member that has sent its final request, and frees its records.
    pub fn end_session(self: &Arc<Self>, member: &ShareMemberId) {
        self.sessions.lock().end(member);
        self.leave(member);
    }

    /// Applies a member's acknowledgements for one partition. The future resolves when they are written.
    pub fn acknowledge(
        self: &Arc<Self>,
        member: &ShareMemberId,
        id: TopicIdPartition,
        acknowledgements: &[Acknowledgement],
    ) -> Result<BoxFuture<'static, Result<(), ErrorCode>>, ErrorCode> {
        let key = SharePartitionKey::new(&member.group, id);
        let Some(hosted) = self.hosted(&key) else {
            self.partitions.hosted(id)?.offsets()?;
            return Err(ErrorCode::UnknownTopicOrPartition);
        };
        self.count_acknowledged(acknowledgements);
        let written = hosted.acknowledge(self, &member.id, acknowledgements)?;
        Ok(Box::pin(async move {
            match written {
                // A share partition that closes sends no response.
                Some(written) => written.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
                None => Ok(()),
            }
        }))
    }

    /// Ends the sessions of connections that close. Never returns.
    pub async fn follow_connections(self: Arc<Self>) {
        loop {
            self.closed.changed.notified().await;
            let closed = std::mem::take(&mut *self.closed.ids.lock());
            for connection in closed {
                let members = self.sessions.lock().end_connection(connection);
                members.iter().for_each(|member| self.leave(member));
            }
        }
    }

    /// Frees the records of a member whose session is over, and closes the share partitions of a group without members.
    pub(crate) fn leave(self: &Arc<Self>, member: &ShareMemberId) {
        self.session_ended.notify_waiters();
        let is_last = !self.sessions.lock().has_group(&member.group);
        for hosted in self.of_group(&member.group) {
            hosted.release(self, &member.id);
            if is_last {
                hosted.abandon(self);
            }
        }
    }

    fn of_group(&self, group: &Arc<str>) -> Vec<Arc<HostedSharePartition>> {
        let first =
            SharePartitionKey { group: Arc::clone(group), topic: KafkaUuid::ZERO, partition: PartitionIndex::MIN };
        let hosted = self.hosted.lock();
        let of_group = hosted.range(first..).take_while(|(key, _)| key.group == *group);
        of_group.map(|(_, hosted)| Arc::clone(hosted)).collect()
    }
}

/// Returns when the broker has fewer than `sessions_max` share sessions.
pub async fn await_free_session(groups: &ShareGroups, sessions_max: usize) {
    loop {
        let ended = groups.session_ended.notified();
        if groups.sessions.lock().count() < sessions_max {
            return;
        }
        ended.await;
    }
}

/// The retries in every share partition that this broker knows, or in those of one group.
pub fn retries_of(groups: &ShareGroups, group: Option<&str>) -> Vec<PartitionRetries> {
    let is_requested = |key: &SharePartitionKey| group.is_none_or(|group| *key.group == *group);
    let mut all = groups.counters.of(group);
    for hosted in groups.all_hosted().into_iter().filter(|hosted| is_requested(&hosted.key)) {
        let Some(waiting) = hosted.waiting() else { continue };
        let new = || PartitionRetries::new(&hosted.key, hosted.partition.topic());
        all.entry(hosted.key.clone()).or_insert_with(new).retries.waiting = waiting;
    }
    all.into_values().collect()
}

/// The settings of a share group that matter to the leaders of partitions.
#[derive(Clone, Copy, Debug)]
pub struct ShareSettings {
    pub limits: DeliveryLimits,
    pub isolation: Isolation,
    pub lock_ms: i32,
    reset: OffsetReset,
    backoff: ShareBackoff,
    /// `ottla.share.max.poll.records`
    pub(super) records_max: Option<i64>,
}

impl ShareSettings {
    /// `has_queues`: the cluster has dead-letter queues (`share.version` 2).
    fn of(settings: &GroupSettings, backoff: ShareBackoff, has_queues: bool) -> ShareSettings {
        let limits = DeliveryLimits {
            deliveries_max: i16::try_from(settings.share_delivery_count_limit).unwrap_or(i16::MAX),
            locks_max: i64::from(settings.share_partition_max_record_locks),
            lock_ms: u64::try_from(settings.share_record_lock_duration_ms).unwrap_or(0),
            renews: settings.share_renew_acknowledge_enable,
            has_dead_letters: has_queues && !settings.errors_deadletterqueue_topic_name.is_empty(),
        };
        let isolation = match settings.share_isolation_level.as_str() {
            "read_committed" => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        };
        let lock_ms = settings.share_record_lock_duration_ms;
        let reset = settings.share_offset_reset();
        ShareSettings { limits, isolation, lock_ms, reset, backoff, records_max: None }
    }
}

/// The start offset for a group that has no offset yet.
async fn first_offset(partition: &Partition, reset: OffsetReset, now_ms: i64) -> Result<Offset, ErrorCode> {
    let timestamp = match reset {
        OffsetReset::Earliest => special::EARLIEST,
        OffsetReset::Latest => special::LATEST,
        OffsetReset::Ago { ms } => now_ms.saturating_sub(ms).max(0),
    };
    let reader = OffsetReader { isolation: Isolation::ReadUncommitted, leader_epoch: -1, leader_only: true };
    let at = |timestamp| Lookup { timestamp, reader };
    match locate(partition, at(timestamp)).await? {
        Some(found) => Ok(found.offset),
        None => Ok(locate(partition, at(special::LATEST)).await?.ok_or(ErrorCode::OffsetNotAvailable)?.offset),
    }
}
