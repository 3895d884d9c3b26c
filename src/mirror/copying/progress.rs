//! The copy progress of one partition, as tracked by its leader, and the detection of records that compaction at the
//! source may have removed before they were copied. None of it is persisted. Pure: time is an argument.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use ottla_admin::mirrors::MirrorProgress;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};

/// The lag is reported as unknown when the source has not responded for this long.
const LAG_UNKNOWN_AFTER: Duration = Duration::from_secs(5);

/// The shortest gap that counts as an interruption of copying, and the minimum time allowed for an uninterrupted copy.
/// These are lower bounds because no reader could be sure to keep up with a shorter `delete.retention.ms`.
const INTERRUPTION_MS_MIN: i64 = 1000;
const COPY_MS_MIN: i64 = 3_600_000;

/// The batches that the source sent for a fetch at `from`, and the source's high watermark.
#[derive(Clone, Copy)]
pub struct SourceBatches<'a> {
    pub from: Offset,
    pub batches: &'a Bytes,
    pub source_end: Offset,
}

/// The copy progress of one partition.
#[derive(Debug)]
pub struct PartitionCopy {
    /// The source's high watermark, and when the source reported it.
    source_end: Option<(Offset, Instant)>,
    /// When the copy was last caught up with the source or, if it never was, when tracking began.
    level: Instant,
    /// When the source last responded, and when the copy was last caught up. Both use the wall clock, as the metadata
    /// does.
    heard_ms: WallMillis,
    caught_up_ms: WallMillis,
    /// Below this offset, compaction may have removed tombstones or transaction markers that the copy needs.
    suspect_below: Offset,
    pub error: Option<String>,
    pub not_before: Option<Instant>,
    /// The log end offsets after the last two appends, oldest first. Followers must reach the older one before the next
    /// fetch.
    pub appended: [Offset; 2],
    /// The source epoch in which the source's leader cannot report epoch end offsets, for example for a log in an old
    /// message format.
    pub is_without_epochs: Option<LeaderEpoch>,
    /// The number of consecutive responses that started with a corrupt batch.
    pub damaged: u32,
    /// The source epoch in which the source was verified to still have the copied log; `None` after an interruption.
    pub verified_in: Option<LeaderEpoch>,
    /// This leader began with an empty log, and has not reached the source's end yet.
    pub is_first_copy: bool,
    /// The number of offsets that the source deleted during the initial copy, before they were fetched.
    pub skipped: i64,
    /// See `MirrorProgress::diverged`.
    pub diverged: Option<std::ops::Range<Offset>>,
    /// See `MirrorProgress::aborted_from`. If there is no such transaction, this is the offset at which the logs
    /// diverge.
    pub aborted_from: Option<Offset>,
}

impl PartitionCopy {
    /// `caught_up_ms` is the value recorded for the topic in the metadata.
    pub fn new(now: Instant, caught_up_ms: WallMillis) -> PartitionCopy {
        PartitionCopy {
            source_end: None,
            level: now,
            heard_ms: caught_up_ms,
            caught_up_ms,
            suspect_below: 0,
            error: None,
            not_before: None,
            appended: [0; 2],
            is_without_epochs: None,
            damaged: 0,
            verified_in: None,
            is_first_copy: false,
            skipped: 0,
            diverged: None,
            aborted_from: None,
        }
    }

    /// True if the source had records beyond `log_end` when it last responded.
    pub fn is_behind(&self, log_end: Offset) -> bool {
        self.source_end.is_some_and(|(end, _)| end > log_end)
    }

    /// True if copying has not been interrupted since the source was verified to have the copied log.
    pub fn is_verified(&self, source_epoch: LeaderEpoch, now: Instant) -> bool {
        self.verified_in == Some(source_epoch) && self.source_end.is_some_and(|(_, at)| now - at < LAG_UNKNOWN_AFTER)
    }

    /// True once the source has served a fetch.
    pub fn has_begun(&self) -> bool {
        self.source_end.is_some()
    }

    /// Records that nothing has been copied yet, so nothing can be out of date.
    pub fn record_empty(&mut self, now_ms: WallMillis) {
        self.heard_ms = now_ms;
        self.caught_up_ms = now_ms;
        self.suspect_below = 0;
    }

    /// Returns the first offset, in the `batches` fetched from `from`, that compaction at the source removed while
    /// copying was interrupted for longer than `retention_ms` (its `delete.retention.ms`). The removed record may have
    /// been a tombstone or a transaction marker.
    pub fn hidden(
        &mut self,
        SourceBatches { from, batches, source_end }: SourceBatches<'_>,
        retention_ms: i64,
        now_ms: WallMillis,
    ) -> Option<Offset> {
        let was_away = now_ms - self.heard_ms > retention_ms.max(INTERRUPTION_MS_MIN);
        if was_away || now_ms - self.caught_up_ms > retention_ms.max(COPY_MS_MIN) {
            self.suspect_below = self.suspect_below.max(source_end);
        }
        let mut next = from;
        for (header, _) in ottla_records::batches(batches.clone()).map_while(Result::ok) {
            if next >= self.suspect_below {
                break;
            }
            if header.base_offset > next || header.records_count <= header.last_offset_delta {
                return Some(next);
            }
            next = header.next_offset();
        }
        None
    }

    /// Records a response from the source, after which the local log ends at `log_end`.
    pub fn note_response(&mut self, source_end: Offset, log_end: Offset, now: Instant, now_ms: WallMillis) {
        self.source_end = Some((source_end, now));
        self.heard_ms = now_ms;
        self.error = None;
        self.not_before = None;
        self.damaged = 0;
        self.appended = [self.appended[1].min(log_end), log_end];
        if log_end >= source_end {
            self.level = now;
            self.caught_up_ms = now_ms;
            self.is_first_copy = false;
        }
    }

    /// The progress reported to users, given the high watermark of the copy.
    pub fn report(&self, high_watermark: Offset, now: Instant) -> MirrorProgress {
        let fresh = self.source_end.filter(|(_, at)| self.error.is_none() && now - *at < LAG_UNKNOWN_AFTER);
        MirrorProgress {
            high_watermark,
            source_end: self.source_end.map(|(end, _)| end),
            lag: fresh.map(|(end, _)| (end - high_watermark).max(0)),
            behind_ms: (now - self.level).as_millis() as u64,
            open_transaction: None,
            error: self.error.clone(),
            skipped: self.skipped,
            expiring: None,
            diverged: self.diverged.clone(),
            aborted_from: self.aborted_from,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;
    use ottla_records::{EndMarker, TransactionMarker};

    /// A batch of one record at each of these offsets.
    fn batches(offsets: &[Offset]) -> Bytes {
        let end = EndMarker { committed: true, coordinator_epoch: 0 };
        let batch = TransactionMarker { producer_id: 1, producer_epoch: 0, end, transaction_version: 0 }.batch(0);
        offsets.iter().flat_map(|offset| [&offset.to_be_bytes(), &batch[8..]].concat()).collect()
    }

    fn sent(from: Offset, batches: &Bytes, source_end: Offset) -> SourceBatches<'_> {
        SourceBatches { from, batches, source_end }
    }

    #[test]
    fn a_gap_counts_only_where_the_copy_was_away_for_too_long() {
        let now = Env::real().now();
        let mut progress = PartitionCopy::new(now, 0);
        assert_eq!(progress.hidden(sent(5, &batches(&[5, 7]), 8), 60_000, 60_000), None);
        progress.note_response(8, 8, now, 60_000);
        assert_eq!(progress.hidden(sent(8, &batches(&[8, 9]), 20), 60_000, 120_001), None, "nothing is missing here");
        progress.note_response(20, 10, now, 120_001);
        assert_eq!(progress.hidden(sent(10, &batches(&[10, 12]), 30), 60_000, 120_002), Some(11));
        assert_eq!(progress.hidden(sent(19, &batches(&[19, 25]), 30), 60_000, 120_002), None, "that was written since");
    }

    #[test]
    fn the_lag_is_unknown_while_the_source_is_silent() {
        let start = Env::real().now();
        let mut progress = PartitionCopy::new(start, 0);
        progress.note_response(10, 10, start, 0);
        let report = |seconds| progress.report(7, start + Duration::from_secs(seconds));
        assert_eq!((report(1).lag, report(6).lag, report(6).behind_ms), (Some(3), None, 6000));
    }
}
