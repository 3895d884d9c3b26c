//! The task that maintains a consumer's group membership: it joins, sends heartbeats, watches the topics, and
//! auto-commits.
//!
//! Invariant: before a rebalance revokes the partitions, the current read has ended and the delivered records are
//! committed, or the consumer has had [`COMMIT_GRACE`] to do so. While the coordinator is unreachable, the consumer
//! keeps its positions and reads nothing. A non-retriable error ends the task, and the next read restarts it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use tokio::time::Instant;

use super::embedded;
use super::state::{ConsumerCore, GroupConsumerState, PartitionCursor, TopicSubscription};
use crate::client::{KafkaClient, client_blocking};
use crate::error::{ClientError, Refusal};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::text::text;
use ottla_base::error::ErrorCode;

/// The defaults of Java's consumer: `session.timeout.ms`, `max.poll.interval.ms`, `auto.commit.interval.ms`.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How often topic metadata is checked for changes. Each listed partition adds a millisecond.
const METADATA_INTERVAL: Duration = Duration::from_secs(4);
const COMMIT_GRACE: Duration = Duration::from_secs(30);
const REJOIN_BACKOFF: Duration = Duration::from_millis(100);
/// The timeout that applies to the final commit and, separately, to LeaveGroup.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

struct MemberTask {
    core: Arc<ConsumerCore>,
    /// Set if this member computed the assignment: the topics of all members, and their partition counts at that time.
    assigned_from: Option<(BTreeSet<String>, BTreeMap<String, usize>)>,
    refresh_at: Instant,
}

pub(super) async fn run(core: Arc<ConsumerCore>) {
    let mut membership = MemberTask { refresh_at: core.env().now(), core: Arc::clone(&core), assigned_from: None };
    // An earlier task may have been cancelled in the middle of a join.
    core.change(|state| state.must_rejoin |= state.is_joining);
    let mut commit_at = core.env().now() + COMMIT_INTERVAL;
    loop {
        match membership.step().await {
            Ok(()) => {}
            Err(error) if is_retriable(error.code()) => {
                core.change(|state| state.must_rejoin = state.interest.is_some());
                core.env().sleep(REJOIN_BACKOFF).await;
            }
            Err(error) => {
                leave(&core).await;
                return core.change(|state| state.failure = Some(error));
            }
        }
        if core.env().now() >= commit_at {
            core.auto_commit(&core.group_client, PartitionCursor::overdue).await;
            commit_at = core.env().now() + COMMIT_INTERVAL;
        }
    }
}

/// Commits pending auto-commit offsets, leaves the group and releases all partitions. No join may be awaited
/// concurrently.
pub(super) async fn leave(core: &ConsumerCore) {
    // An abandoned join may still occupy the connection to the coordinator.
    let client = if core.state.lock().is_joining { &core.fetch_client } else { &core.group_client };
    core.env().timeout(LEAVE_TIMEOUT, core.auto_commit(client, PartitionCursor::owed)).await;
    let member_id = core.change(|state| {
        state.resign();
        state.joined_topics.clear();
        state.is_joining = false;
        std::mem::take(&mut state.member_id)
    });
    if !member_id.is_empty() {
        let group = &core.settings.group;
        let request = LeaveGroupRequest::default().with_group_id(text(group).into()).with_member_id(text(&member_id));
        let left = client.call(core.coordinator(), 0..=2, &request, |it| Refusal::check(it.error_code, group));
        core.env().timeout(LEAVE_TIMEOUT, left).await;
    }
}

impl MemberTask {
    /// Waits until a heartbeat is due or a rejoin is needed, and then performs it.
    async fn step(&mut self) -> Result<(), ClientError> {
        let core = Arc::clone(&self.core);
        let beat_at = core.env().now() + HEARTBEAT_INTERVAL;
        if core.wait(beat_at, |state| state.must_rejoin.then_some(())).await.is_some() {
            self.hand_over().await?;
            return self.rejoin().await;
        }
        self.heartbeat().await?;
        let interest = core.state.lock().interest.clone();
        if let Some(interest) = interest.filter(|_| core.env().now() >= self.refresh_at)
            && self.have_topics_changed(&interest).await?
        {
            core.change(|state| state.must_rejoin = true);
        }
        Ok(())
    }

    async fn heartbeat(&self) -> Result<(), ClientError> {
        let core = &self.core;
        let group = &self.core.settings.group;
        let request = {
            let state = core.state.lock();
            let Some(generation) = state.generation else { return Ok(()) };
            HeartbeatRequest::default().with_generation_id(generation).with_member_id(text(&state.member_id))
        };
        let request = request.with_group_id(text(group).into());
        let beaten = core.group_client.call(core.coordinator(), 0..=4, &request, |response| {
            Refusal::check(response.error_code, format_args!("group {group}"))
        });
        beaten.await.or_else(|error| self.recover(error))
    }

    /// Schedules a rejoin if that would fix the error.
    fn recover(&self, error: ClientError) -> Result<(), ClientError> {
        self.core.change(|state| {
            match error.code() {
                ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired => state.must_rejoin = true,
                ErrorCode::IllegalGeneration => state.resign(),
                ErrorCode::UnknownMemberId => {
                    state.resign();
                    state.member_id.clear();
                }
                _ => return Err(error),
            }
            Ok(())
        })
    }

    /// Gives the consumer time to commit delivered records while the current generation is still valid.
    async fn hand_over(&self) -> Result<(), ClientError> {
        let core = &self.core;
        let is_ready = |state: &mut GroupConsumerState| {
            let is_owed = state.is_processing && state.cursors.values().any(|cursor| cursor.owed().is_some());
            let is_busy = state.has_taken || (is_owed && !core.settings.commits_itself);
            (!is_busy).then_some(())
        };
        let deadline = core.env().now() + COMMIT_GRACE;
        while core.wait(core.env().now() + HEARTBEAT_INTERVAL, is_ready).await.is_none() && core.env().now() < deadline
        {
            self.heartbeat().await?;
        }
        core.auto_commit(&core.group_client, PartitionCursor::owed).await;
        Ok(())
    }

    async fn rejoin(&mut self) -> Result<(), ClientError> {
        let core = Arc::clone(&self.core);
        let _turn = core.turn.lock().await;
        let interest = core.change(|state| {
            state.must_rejoin = false;
            state.is_joining = state.interest.is_some();
            state.interest.clone()
        });
        let Some(interest) = interest else { return Ok(()) };
        match self.join_and_sync(&interest).await {
            Ok((generation, partitions)) => core.change(|state| {
                // If a generation was missed, another member may have consumed further in the meantime.
                let is_unbroken = state.generation.is_some_and(|last| matches!(generation.wrapping_sub(last), 0 | 1));
                state.revoke_all_except(if is_unbroken { &partitions } else { const { &BTreeSet::new() } });
                state.assign(partitions);
                state.generation = Some(generation);
                state.is_joining = false;
            }),
            Err(error) => {
                let is_expected = error.code() == ErrorCode::MemberIdRequired;
                self.recover(error)?;
                if !is_expected {
                    core.env().sleep(REJOIN_BACKOFF).await;
                }
            }
        }
        Ok(())
    }

    /// Returns the new generation, and the partitions of this member in it.
    async fn join_and_sync(
        &mut self,
        interest: &TopicSubscription,
    ) -> Result<(i32, BTreeSet<PartitionName>), ClientError> {
        let core = Arc::clone(&self.core);
        let group = &core.settings.group;
        let topics = self.subscribed_topics(interest).await?;
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
        let request = JoinGroupRequest::default()
            .with_group_id(text(group).into())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_member_id(text(&core.state.lock().member_id))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol.with_metadata(embedded::subscription(&topics))]);
        core.state.lock().joined_topics = topics;
        let patient = core.group_client.with_request_timeout(Duration::from_millis(REBALANCE_TIMEOUT_MS as u64 + 5000));
        let joined = patient.call(core.coordinator(), 4..=7, &request, |response| {
            if !response.member_id.is_empty() {
                core.state.lock().member_id = response.member_id.to_string();
            }
            Refusal::check(response.error_code, format_args!("group {group}")).map(|()| response)
        });
        let joined = joined.await?;
        self.assigned_from = None;
        let assignments = if joined.leader == joined.member_id { self.assign(&joined).await? } else { Vec::new() };
        let request = SyncGroupRequest::default()
            .with_group_id(text(group).into())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_assignments(assignments);
        let synced = patient.call(core.coordinator(), 2..=4, &request, |response| {
            Refusal::check(response.error_code, format_args!("group {group}")).map(|()| response.assignment)
        });
        let malformed = || ClientError::Invalid(format!("the leader of group {group} sent a malformed assignment"));
        Ok((joined.generation_id, embedded::assigned(&synced.await?).ok_or_else(malformed)?))
    }

    /// Computes the assignment as the group leader. A member whose subscription cannot be decoded gets no partitions.
    async fn assign(&mut self, joined: &JoinGroupResponse) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let mut members = BTreeMap::new();
        for member in &joined.members {
            members.insert(member.member_id.to_string(), embedded::subscribed(&member.metadata).unwrap_or_default());
        }
        let topics: BTreeSet<String> = members.values().flatten().cloned().collect();
        let counts = partition_counts(&self.core.group_client, &topics).await?;
        let shares = embedded::assign_ranges(&members, &counts).into_iter().map(|(member_id, partitions)| {
            let share = SyncGroupRequestAssignment::default().with_member_id(text(&member_id));
            share.with_assignment(embedded::assignment(&partitions))
        });
        let shares = shares.collect();
        self.assigned_from = Some((topics, counts));
        Ok(shares)
    }

    async fn have_topics_changed(&mut self, interest: &TopicSubscription) -> Result<bool, ClientError> {
        let topics = self.subscribed_topics(interest).await?;
        if topics != self.core.state.lock().joined_topics {
            return Ok(true);
        }
        let Some((topics, counts)) = &self.assigned_from else { return Ok(false) };
        Ok(partition_counts(&self.core.group_client, topics).await? != *counts)
    }

    /// The topics to subscribe to. A listed topic that the consumer may not see is an error.
    async fn subscribed_topics(&mut self, interest: &TopicSubscription) -> Result<BTreeSet<String>, ClientError> {
        let listed = match interest {
            TopicSubscription::Listed(topics) => Some(topics),
            TopicSubscription::Matching(..) => None,
        };
        let found = described(&self.core.group_client, listed).await?;
        let partitions: usize = found.values().map(|topic| topic.partitions.len()).sum();
        self.refresh_at = self.core.env().now() + METADATA_INTERVAL + Duration::from_millis(partitions as u64);
        match interest.clone() {
            TopicSubscription::Listed(topics) => {
                let code = ErrorCode::TopicAuthorizationFailed;
                match found.iter().find(|(_, topic)| topic.error_code == code.code()) {
                    Some((name, _)) => Err(ClientError::Unavailable { code, why: format!("{name}: {code}") }),
                    None => Ok(topics),
                }
            }
            TopicSubscription::Matching(text, pattern) => {
                let matched = client_blocking(self.core.env(), move || {
                    let mut topics = BTreeSet::new();
                    for (name, topic) in found {
                        if !topic.is_internal && pattern.matches(&name)? {
                            topics.insert(name);
                        }
                    }
                    Some(topics)
                });
                matched.await.ok_or_else(|| ClientError::Invalid(format!("the pattern {text} takes too long to match")))
            }
        }
    }
}

/// Returns the partition counts of those topics that exist and that the client may describe.
async fn partition_counts(
    client: &KafkaClient,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, usize>, ClientError> {
    let found = described(client, Some(topics)).await?.into_iter();
    Ok(found.map(|(name, topic)| (name, topic.partitions.len())).filter(|(_, count)| *count > 0).collect())
}

/// Returns the metadata of the given topics, or of all topics for `None`, keyed by name.
async fn described(
    client: &KafkaClient,
    topics: Option<&BTreeSet<String>>,
) -> Result<BTreeMap<String, MetadataResponseTopic>, ClientError> {
    let names: Option<Vec<&str>> = topics.map(|topics| topics.iter().map(String::as_str).collect());
    let found = client.metadata(names.as_deref()).await?.topics.into_iter();
    Ok(found.filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic))).collect())
}
