//! The inputs of a share partition: requests to acquire records, acknowledgements, and the limits of its group. Pure.

use std::sync::Arc;

use ottla_base::ids::Offset;

/// The limits of a share group, from its settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliveryLimits {
    /// `share.delivery.count.limit`
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`
    pub locks_max: i64,
    /// `share.record.lock.duration.ms`
    pub lock_ms: u64,
    /// `share.renew.acknowledge.enable`
    pub renews: bool,
    /// Discarded records go to a dead-letter topic (`errors.deadletterqueue.topic.name`).
    pub has_dead_letters: bool,
}

/// Why records are discarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareDiscardReason {
    /// A consumer has rejected them.
    Rejected,
    /// They reached the group's delivery limit.
    DeliveredTooOften,
}

/// Consecutive records that are discarded, and not yet copied to the dead-letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetterRange {
    pub first: Offset,
    pub last: Offset,
    pub count: i16,
    /// `None` if only an earlier leader knew the reason.
    pub reason: Option<ShareDiscardReason>,
}

impl DeliveryLimits {
    /// The maximum number of records per response, for records that were delivered `count` times, initially in a group
    /// of `together`; `None` for as many as fit. One of them may be what makes the consumers fail, so fewer
    /// are delivered together each time, and the last attempt delivers a single record.
    pub(super) fn suspects_max(&self, count: i16, together: i64) -> Option<i64> {
        let count = i64::from(count);
        let limit = i64::from(self.deliveries_max);
        let suspicious_from = ((limit + 1) / 2).max(2);
        if count < suspicious_from {
            return None;
        }
        let halvings = u32::try_from(count - suspicious_from + 1).unwrap_or(u32::MAX);
        let is_last = limit > 2 && count >= limit - 1;
        Some(if is_last { 1 } else { together.checked_shr(halvings).unwrap_or(0).max(1) })
    }
}

/// Where the next records of a share partition are read from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NextRead {
    pub from: Offset,
    /// Records from this offset on are not delivered yet, because too many others are in flight.
    pub until: Offset,
}

/// A batch of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBatch {
    pub first: Offset,
    pub last: Offset,
    /// False for a batch of an aborted transaction, if the group reads only committed records.
    pub is_deliverable: bool,
}

/// A consumer's request to acquire records that were read from the log.
#[derive(Clone, Debug)]
pub struct AcquireRequest<'a> {
    pub member: &'a Arc<str>,
    pub read: NextRead,
    /// The batches of the log from `read.from` on.
    pub batches: &'a [LogBatch],
    pub records_max: i64,
    /// If set, the record limit is never exceeded; otherwise the last batch is delivered in full (KIP-1206).
    pub is_strict: bool,
}

/// A range of records that a consumer has acquired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcquiredRange {
    pub first: Offset,
    pub last: Offset,
    /// How often they have been delivered, this time included.
    pub count: i16,
}

/// The records that a consumer has acquired, and whether it may acquire more after them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Acquired {
    pub ranges: Vec<AcquiredRange>,
    pub has_more: bool,
    /// How many more records may be delivered together with records that have a high delivery count.
    pub(super) suspects_left: Option<i64>,
}

/// How a consumer acknowledges records, with Kafka's names and codes (`AcknowledgeType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record should not be delivered again.
    Reject,
    /// The consumer is still processing the record.
    Renew,
}

impl AcknowledgeType {
    /// Every type, indexed by its code.
    pub const ALL: [AcknowledgeType; 5] = [
        AcknowledgeType::Gap,
        AcknowledgeType::Accept,
        AcknowledgeType::Release,
        AcknowledgeType::Reject,
        AcknowledgeType::Renew,
    ];

    /// The type with this code.
    pub fn from_code(code: i8) -> Option<AcknowledgeType> {
        AcknowledgeType::ALL.get(usize::try_from(code).ok()?).copied()
    }

    /// Its name in Kafka's metrics.
    pub const fn name(self) -> &'static str {
        match self {
            AcknowledgeType::Gap => "Gap",
            AcknowledgeType::Accept => "Accept",
            AcknowledgeType::Release => "Release",
            AcknowledgeType::Reject => "Reject",
            AcknowledgeType::Renew => "Renew",
        }
    }
}

/// A consumer's acknowledgement of consecutive records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    pub first: Offset,
    pub last: Offset,
    pub says: AcknowledgeType,
}
