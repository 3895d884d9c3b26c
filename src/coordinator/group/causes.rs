//! The causes of a group rebalance: the events that a decision records, and what can be inferred from them (pure).
//!
//! Consumers send `max.poll.interval.ms` as their rebalance timeout. When they exceed it, they behave as follows:
//!
//! | member | classic protocol | KIP-848 |
//! |---|---|---|
//! | Java | LeaveGroup with a reason | a heartbeat with epoch -1 |
//! | Java, static | heartbeats stop | a heartbeat with epoch -2 |
//! | librdkafka | LeaveGroup without a reason | heartbeats stop until the next poll (seen in 2.15) |
//! | librdkafka, static | heartbeats stop | the same |
//!
//! Without a reason, this looks like a shutdown. The difference is that the process keeps running: it keeps its
//! connection, and rejoins over that connection or with its old member id.
//!
//! Invariant: a poll timeout is inferred only for a member that committed no progress for about the poll interval and
//! that was not shut down: either its process kept running, or it stopped sending heartbeats when a shutdown would have
//! notified the coordinator.

use std::sync::Arc;

use super::requests::{InstanceId, MemberId};
use ottla_base::ids::{PartitionIndex, TopicName, WallMillis};

/// Longer names and reasons are truncated.
const TEXT_BYTES_MAX: usize = 200;
/// An automatic commit follows a poll by up to 5 seconds, and the last heartbeat precedes the timeout by up to 3.
const IDLE_SLACK_MS: i64 = 10_000;
/// A consumer that closes or unsubscribes commits just before it leaves.
const IDLE_MS_MIN: i64 = 250;
/// A member joins shortly after the poll that triggers the join.
const JOIN_SLACK_MS: i64 = 1_000;

/// The event that the coordinator observed as the cause of a rebalance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RebalanceCause {
    Joined,
    Left,
    /// The member left, and reported that it had not polled in time.
    PollInterval,
    /// An administrator removed the member.
    Removed,
    SessionExpired,
    SlowToRejoin,
    SlowToSync,
    SlowToRevoke,
    /// A member that is still in the group joined as if it were new.
    Fenced,
    /// A static member left, and its partitions stay reserved for it.
    StaticLeft,
    /// The session of a static member that had left expired.
    StaticStayedAway,
    /// A static member that had not left was replaced by one with its instance id.
    StaticReplaced,
    SubscriptionChanged,
    PartitionsChanged,
    /// The share coordinator has initialized partitions.
    PartitionsReady,
    /// The second half of a cooperative rebalance.
    Revoked,
    /// A member requested a rebalance.
    Rejoined,
    SettingsChanged,
    TooLarge,
}

/// Identifies a member in the rebalance history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberLabel {
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
}

/// One event that began a rebalance, or happened during one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RebalanceTrigger {
    pub(super) cause: RebalanceCause,
    pub(super) at_ms: WallMillis,
    pub member: Option<MemberLabel>,
    /// The reason that the client gave (KIP-800).
    pub reason: Option<Arc<str>>,
    pub(super) session_timeout_ms: i32,
    /// Zero or negative if the member did not specify a rebalance timeout.
    pub(super) rebalance_timeout_ms: i32,
    /// The connection over which a member of the classic protocol joined.
    pub(super) connection: Option<u64>,
    /// The member had committed no progress for about its rebalance timeout when it departed.
    pub(super) was_idle: bool,
    /// The member is a KIP-848 consumer: it may silently stop sending heartbeats if it does not poll, but not when it
    /// is closed.
    pub(super) may_fall_silent: bool,
    /// A KIP-848 member stopped sending heartbeats just as its rebalance timeout elapsed.
    pub(super) stopped_at_timeout: bool,
    /// The member's process was observed to be alive after the event.
    pub(super) was_alive_after: bool,
}

/// The partitions that a member was consuming.
pub(super) type ConsumedPartitions = Vec<(TopicName, PartitionIndex)>;

/// Evidence that the process of a departed member is still alive.
#[derive(Debug)]
pub(super) enum LivenessEvidence {
    /// The connection over which the member left is still open.
    Connected(MemberId),
    /// A member is joining, and may have been in the group before.
    Joins { member: MemberLabel, connection: Option<u64>, reason: Option<Arc<str>> },
}

/// The rebalance information that one decision records.
#[derive(Default, Debug)]
pub(super) struct RebalanceDetails {
    pub(super) triggers: Vec<(RebalanceTrigger, ConsumedPartitions)>,
    pub(super) liveness_evidence: Option<LivenessEvidence>,
    /// The decision starts a rebalance, unless one is already in progress.
    pub(super) begins: bool,
    /// A member that the rebalance has waited for until now.
    pub(super) awaited: Option<MemberLabel>,
    /// The number of partitions that a new assignment moves to members that did not own them.
    pub(super) moved: Option<usize>,
    /// The new assignment has more or fewer partitions than the one before.
    pub(super) partition_count_changed: bool,
    /// The baseline assignment, with which the next one would be compared, was dropped.
    pub(super) has_lost_assignment: bool,
}

impl RebalanceCause {
    /// Returns the cause for a LeaveGroup request. `is_own` is true if the request carries the member's own client id.
    pub(super) fn from_leave(reason: Option<&str>, is_own: bool) -> RebalanceCause {
        match reason.unwrap_or_default() {
            // Sent by the Java consumer and by Connect workers.
            reason if reason.contains("poll timeout has expired") => RebalanceCause::PollInterval,
            reason if !is_own || reason == "member was removed by an admin" => RebalanceCause::Removed,
            _ => RebalanceCause::Left,
        }
    }

    /// True if the member departed in a way that a missed poll can explain.
    pub(super) fn is_departure(self) -> bool {
        use RebalanceCause::{Fenced, Left, SessionExpired, StaticLeft, StaticReplaced, StaticStayedAway};
        matches!(self, Fenced | Left | SessionExpired | StaticLeft | StaticReplaced | StaticStayedAway)
    }

    /// True if the event gets a history entry even without a rebalance.
    pub(super) fn is_standalone(self) -> bool {
        matches!(self, RebalanceCause::StaticLeft | RebalanceCause::StaticReplaced | RebalanceCause::Fenced)
    }
}

impl MemberLabel {
    pub(super) fn new(
        member_id: &MemberId,
        instance_id: Option<&InstanceId>,
        (client_id, client_host): (&Arc<str>, &Arc<str>),
    ) -> MemberLabel {
        MemberLabel {
            member_id: shortened(member_id),
            instance_id: instance_id.map(shortened),
            client_id: shortened(client_id),
            client_host: shortened(client_host),
        }
    }

    /// True if both labels have the same member id or the same instance id.
    pub(super) fn is_same(&self, other: &MemberLabel) -> bool {
        self.member_id == other.member_id || (self.instance_id.is_some() && self.instance_id == other.instance_id)
    }

    pub(super) fn text_bytes(&self) -> usize {
        let instance = self.instance_id.as_deref().map_or(0, str::len);
        self.member_id.len() + instance + self.client_id.len() + self.client_host.len()
    }
}

impl RebalanceTrigger {
    /// An event that no member caused.
    pub(super) fn new(cause: RebalanceCause, at_ms: WallMillis) -> RebalanceTrigger {
        RebalanceTrigger {
            cause,
            at_ms,
            member: None,
            reason: None,
            session_timeout_ms: 0,
            rebalance_timeout_ms: 0,
            connection: None,
            was_idle: false,
            may_fall_silent: false,
            stopped_at_timeout: false,
            was_alive_after: false,
        }
    }

    /// True if the member probably exceeded `max.poll.interval.ms` without reporting it.
    pub fn is_inferred(&self) -> bool {
        // Any other member would have left explicitly, so missing heartbeats indicate a frozen process or a network
        // problem.
        let would_leave = !self.is_static() && !self.may_fall_silent;
        let is_explained = self.reason.is_some() || (self.cause == RebalanceCause::SessionExpired && would_leave);
        self.was_idle && (self.was_alive_after || self.stopped_at_timeout) && !is_explained
    }

    /// True if the event indicates an application failure. Session expiry of a static member of the classic protocol
    /// does not, because such a member lets its session expire when it is closed.
    pub fn is_fault(&self) -> bool {
        use RebalanceCause::{Fenced, PollInterval, SessionExpired, SlowToRejoin, SlowToRevoke, SlowToSync};
        matches!(self.cause, PollInterval | SlowToRejoin | SlowToSync | SlowToRevoke | Fenced)
            || (self.cause == SessionExpired && (!self.is_static() || self.may_fall_silent))
            || self.is_inferred()
    }

    pub(super) fn is_static(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.instance_id.is_some())
    }

    /// Determines whether a departed member had stopped making progress, given when it joined and when its committed
    /// offsets last changed.
    pub(super) fn evaluate_idle(&mut self, joined_ms: Option<WallMillis>, moved_ms: Option<WallMillis>) {
        let silent_ms = if self.cause == RebalanceCause::SessionExpired { self.session_timeout_ms } else { 0 };
        let gone_ms = self.at_ms - i64::from(silent_ms);
        let timeout_ms = i64::from(self.rebalance_timeout_ms);
        let is_before = |at_ms: Option<WallMillis>, by_ms| at_ms.is_none_or(|at| gone_ms.saturating_sub(at) >= by_ms);
        let join_slack_ms = if silent_ms > 0 { IDLE_SLACK_MS } else { JOIN_SLACK_MS };
        self.was_idle = timeout_ms > 0
            && is_before(joined_ms, timeout_ms - join_slack_ms)
            && is_before(moved_ms, (timeout_ms - IDLE_SLACK_MS).max(IDLE_MS_MIN));
        let on_time = (timeout_ms - IDLE_SLACK_MS).max(timeout_ms / 2)..=timeout_ms + IDLE_SLACK_MS;
        let is_on_time = joined_ms.max(moved_ms).is_some_and(|at_ms| on_time.contains(&gone_ms.saturating_sub(at_ms)));
        self.stopped_at_timeout = self.may_fall_silent && silent_ms > 0 && is_on_time;
    }
}

impl RebalanceDetails {
    pub(super) fn push(&mut self, mut trigger: RebalanceTrigger, reason: Option<&Arc<str>>, read: ConsumedPartitions) {
        trigger.reason = reason.filter(|reason| !reason.is_empty()).map(shortened);
        if matches!(trigger.cause, RebalanceCause::SlowToRejoin | RebalanceCause::SlowToRevoke) {
            self.awaited.clone_from(&trigger.member);
        }
        self.triggers.push((trigger, read));
    }
}

impl LivenessEvidence {
    /// True if this evidence concerns the member that departed in `departure`.
    pub(super) fn is_of(&self, departure: &RebalanceTrigger) -> bool {
        let Some(gone) = &departure.member else { return false };
        match self {
            LivenessEvidence::Connected(member_id) => gone.member_id == shortened(member_id),
            LivenessEvidence::Joins { member, connection, reason } => {
                // The Java consumer sends this reason after it has given up its membership.
                let says_so = reason.as_deref() == Some("consumer pro-actively leaving the group");
                let is_connected = connection.is_some() && *connection == departure.connection;
                gone.member_id == member.member_id
                    || (is_connected && gone.instance_id == member.instance_id)
                    || (says_so && gone.is_same(member))
            }
        }
    }
}

/// Shortens a long text by removing its middle, because the unique part of a member id is at the end.
fn shortened(text: &Arc<str>) -> Arc<str> {
    const END_BYTES: usize = 40;
    if text.len() <= TEXT_BYTES_MAX {
        return text.clone();
    }
    let boundary = |at: &usize| text.is_char_boundary(*at);
    let head = (0..=TEXT_BYTES_MAX - END_BYTES - '…'.len_utf8()).rev().find(boundary).unwrap_or(0);
    let tail = (text.len() - END_BYTES..text.len()).find(boundary).unwrap_or(text.len());
    format!("{}…{}", &text[..head], &text[tail..]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_keep_both_ends() {
        for filler in ["x", "ż", "😀"] {
            let short = shortened(&format!("a{}z", filler.repeat(500)).into());
            assert!(short.len() <= TEXT_BYTES_MAX && short.starts_with('a') && short.ends_with('z'), "{short}");
        }
        assert_eq!(&*shortened(&"m1".into()), "m1");
    }
}
