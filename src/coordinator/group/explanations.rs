//! Describes the cause of a rebalance: a machine-readable name, a sentence, and advice (pure).
//!
//! Invariants: an inferred cause is qualified with "probably". No sentence names a topic, because the reader may not
//! have permission to see it.

use super::causes::{RebalanceCause, RebalanceTrigger};
use ottla_base::phrases::{format_duration, printable};

const POLL_MORE_OFTEN: &str = "Call poll() more often: process fewer records per call (max.poll.records in Java), move \
                               slow work to another thread, or raise max.poll.interval.ms.";
const POLL_OR_UNSUBSCRIBE: &str = "The broker cannot distinguish a poll timeout from unsubscribe(). Search the \
                                   consumer's log for \"max.poll.interval.ms\". If the log shows a timeout, process \
                                   fewer records per poll() call or raise max.poll.interval.ms.";

impl RebalanceTrigger {
    /// The machine-readable name of the cause, also used in the log.
    pub fn name(&self) -> &'static str {
        match self.cause {
            _ if self.is_inferred() => "max_poll_interval",
            RebalanceCause::PollInterval => "max_poll_interval",
            RebalanceCause::Joined => "joined",
            RebalanceCause::Left => "left",
            RebalanceCause::Removed => "removed",
            RebalanceCause::SessionExpired => "session_expired",
            RebalanceCause::SlowToRejoin => "slow_to_rejoin",
            RebalanceCause::SlowToSync => "slow_to_sync",
            RebalanceCause::SlowToRevoke => "slow_to_revoke",
            RebalanceCause::Fenced => "fenced",
            RebalanceCause::StaticLeft => "static_left",
            RebalanceCause::StaticStayedAway => "static_stayed_away",
            RebalanceCause::StaticReplaced => "static_replaced",
            RebalanceCause::SubscriptionChanged => "subscription_changed",
            RebalanceCause::PartitionsChanged => "partitions_changed",
            RebalanceCause::PartitionsReady => "partitions_ready",
            RebalanceCause::Revoked => "revoked",
            RebalanceCause::Rejoined => "rejoined",
            RebalanceCause::SettingsChanged => "settings_changed",
            RebalanceCause::TooLarge => "group_too_large",
        }
    }

    /// Explains the cause to an application developer.
    pub fn sentence(&self) -> String {
        let who = self.subject();
        let session = format_duration(self.session_timeout_ms.into());
        let timeout = format_duration(self.rebalance_timeout_ms.into());
        let saying = self.reason.as_deref().map_or_else(String::new, |reason| format!(": \"{}\"", printable(reason)));
        let removed = |what: &str| format!("{who} was removed because it {what}.");
        match self.cause {
            _ if self.is_inferred() => {
                let evidence = self.evidence();
                format!("{who} probably did not call poll() within max.poll.interval.ms ({timeout}): {evidence}.")
            }
            RebalanceCause::PollInterval => {
                format!("{who} left because it did not call poll() within max.poll.interval.ms ({timeout}).")
            }
            RebalanceCause::Joined => format!("{who} joined."),
            RebalanceCause::Left if self.is_unexplained() => {
                format!("{who} left the group without shutting down, and gave no reason.")
            }
            RebalanceCause::Left => format!("{who} left{saying}."),
            RebalanceCause::Removed => format!("{who} was removed by an administrator{saying}."),
            RebalanceCause::SessionExpired => {
                removed(&format!("sent no heartbeat within its session timeout ({session})"))
            }
            RebalanceCause::SlowToRejoin => removed(&format!("did not join the rebalance within {timeout}")),
            RebalanceCause::SlowToSync => removed(&format!("did not fetch its assignment within {timeout}")),
            RebalanceCause::SlowToRevoke => removed(&format!("did not revoke its partitions within {timeout}")),
            RebalanceCause::Fenced => {
                format!(
                    "{who} lost its partitions and rejoined, probably because the coordinator had fenced it (removed \
                     it from the group)."
                )
            }
            RebalanceCause::StaticLeft => format!("{who} left; its partitions stay reserved for up to {session}."),
            RebalanceCause::StaticStayedAway => removed(&format!("left and did not rejoin within {session}")),
            RebalanceCause::StaticReplaced => format!("{who} was replaced by a member with the same instance ID."),
            RebalanceCause::SubscriptionChanged => format!("{who} changed its subscription."),
            RebalanceCause::PartitionsChanged => {
                "A subscribed topic was created or deleted, or gained partitions.".into()
            }
            RebalanceCause::PartitionsReady => {
                "Partitions of a subscribed topic were initialized for the share group.".into()
            }
            RebalanceCause::Revoked => {
                format!("{who} gave up some partitions so that this rebalance can assign them to other members.")
            }
            RebalanceCause::Rejoined => format!("{who} requested a rebalance{saying}."),
            RebalanceCause::SettingsChanged if self.member.is_some() => format!("{who} changed its settings."),
            RebalanceCause::SettingsChanged => "A group setting changed.".into(),
            RebalanceCause::TooLarge => "The group had more members than group.max.size allows.".into(),
        }
    }

    /// The recommended action, if there is one.
    pub fn advice(&self) -> Option<&'static str> {
        Some(match self.cause {
            RebalanceCause::SessionExpired | RebalanceCause::Fenced if self.is_inferred() => POLL_MORE_OFTEN,
            _ if self.is_inferred() => POLL_OR_UNSUBSCRIBE,
            RebalanceCause::PollInterval => POLL_MORE_OFTEN,
            RebalanceCause::Left if self.is_unexplained() => {
                "The consumer probably unsubscribed or exceeded max.poll.interval.ms. Check the consumer's log."
            }
            RebalanceCause::SessionExpired if self.may_fall_silent => {
                "The consumer was probably killed, frozen or disconnected from the broker. If the consumer uses \
                 librdkafka, also check its log for a max.poll.interval.ms error."
            }
            RebalanceCause::SessionExpired if self.is_static() => {
                "The consumer may have shut down or exceeded max.poll.interval.ms. A static member does not notify the \
                 broker in either case. To avoid rebalances on restart, set the session timeout to longer than a \
                 restart takes."
            }
            RebalanceCause::SessionExpired => {
                "The consumer was probably killed, frozen or disconnected from the broker. Call close() on shutdown so \
                 that the consumer's partitions are reassigned without waiting for the timeout."
            }
            RebalanceCause::SlowToRejoin | RebalanceCause::SlowToSync | RebalanceCause::SlowToRevoke => {
                "A consumer can take part in a rebalance only while it calls poll(), and must finish rebalancing \
                 within max.poll.interval.ms. Call poll() more often, and keep rebalance listener callbacks short."
            }
            RebalanceCause::StaticReplaced => {
                "This is normal when a static member restarts. Otherwise, check whether two processes use the same \
                 group.instance.id and are fencing each other."
            }
            _ => return None,
        })
    }

    /// True if the member left without giving a reason and did not shut down.
    fn is_unexplained(&self) -> bool {
        self.was_alive_after && self.reason.is_none()
    }

    fn evidence(&self) -> &'static str {
        match self.cause {
            RebalanceCause::SessionExpired if !self.was_alive_after => {
                "the consumer made no progress for max.poll.interval.ms, and then its session expired"
            }
            RebalanceCause::SessionExpired | RebalanceCause::StaticReplaced | RebalanceCause::Fenced => {
                "the consumer stopped committing for about max.poll.interval.ms and stopped sending heartbeats. It had \
                 not crashed, because the same process later rejoined"
            }
            RebalanceCause::StaticStayedAway => {
                "the consumer left the group while still running, and did not rejoin within its session timeout"
            }
            _ => {
                "the consumer committed no offsets for about max.poll.interval.ms, and then left the group without \
                 shutting down"
            }
        }
    }

    /// Identifies the member by the name that its application chose, and by its host.
    fn subject(&self) -> String {
        let Some(member) = &self.member else { return "A member".into() };
        let (kind, name) = match &member.instance_id {
            Some(instance) => ("Static member", instance),
            None if member.client_id.is_empty() => ("Member", &member.member_id),
            None => ("Client", &member.client_id),
        };
        format!("{kind} {} at {}", printable(name), member.client_host.trim_start_matches('/'))
    }
}
