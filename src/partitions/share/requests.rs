//! What a share partition is asked: records to acquire, acknowledgements, and the limits of its group. Pure.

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
    /// What is given up goes to a dead-letter topic (`errors.deadletterqueue.topic.name`).
    pub has_dead_letters: bool,
}

/// Why records are given up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GiveUpReason {
    /// A consumer has rejected them.
    Rejected,
    /// They were delivered as often as the group allows.
    DeliveredTooOften,
}

/// Records in a row that are given up, and not yet copied to the dead-letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetters {
    pub first: Offset,
    pub last: Offset,
    pub count: i16,
    /// `None`: an earlier leader knew it.
    pub reason: Option<GiveUpReason>,
}

impl DeliveryLimits {
    /// How many records that were delivered `count` times, at first `together`, may be in one answer; `None` for as
    /// many as fit. One of them may be what breaks the consumers, so fewer travel together each time, and the last
    /// attempt is made with one alone.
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
    /// Records from this offset on are not delivered yet, because too many others are under way.
    pub until: Offset,
}

/// A batch of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBatch {
    pub first: Offset,
    pub last: Offset,
    /// False for what an aborted transaction wrote if the group reads committed records only.
    pub is_deliverable: bool,
}

/// A consumer that wants records which were read from the log.
#[derive(Clone, Debug)]
pub struct AcquireRequest<'a> {
    pub member: &'a Arc<str>,
    pub read: NextRead,
    /// What the log has from `read.from` on.
    pub batches: &'a [LogBatch],
    pub records_max: i64,
    /// Not one record more; else the last batch is delivered whole (KIP-1206).
    pub is_strict: bool,
}

/// Records that a consumer has got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcquiredRange {
    pub first: Offset,
    pub last: Offset,
    /// How often they have been delivered, this time included.
    pub count: i16,
}

/// The records that a consumer has got, and whether it may get more from behind them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Acquired {
    pub ranges: Vec<AcquiredRange>,
    pub has_more: bool,
    /// How many more may travel with records that were delivered often.
    pub(super) suspects_left: Option<i64>,
}

/// What a consumer says of records, by Kafka's names and numbers (`AcknowledgeType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    Accept,
    /// It shall be delivered again.
    Release,
    /// It shall not.
    Reject,
    /// The consumer is still busy with it.
    Renew,
}

impl AcknowledgeType {
    /// Every type, at the place of its number.
    pub const ALL: [AcknowledgeType; 5] = [
        AcknowledgeType::Gap,
        AcknowledgeType::Accept,
        AcknowledgeType::Release,
        AcknowledgeType::Reject,
        AcknowledgeType::Renew,
    ];

    /// The type with this number.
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

/// What a consumer says of records in a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    pub first: Offset,
    pub last: Offset,
    pub says: AcknowledgeType,
}
