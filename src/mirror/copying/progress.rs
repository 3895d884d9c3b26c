//! What the leader of one partition knows of its copying, and whether a compacted source may have hidden something from
//! it. None of it is stored. Pure: time is an argument.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use ottla_admin::mirrors::MirrorProgress;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};

/// The lag counts as unknown when the source has not answered for so long.
const SILENCE: Duration = Duration::from_secs(5);

/// The least that counts as a break in the copying, and the least that an unbroken copy may take. With a shorter
/// `delete.retention.ms`, no reader could ever be sure.
const BREAK_MS_MIN: i64 = 1000;
const COPY_MS_MIN: i64 = 3_600_000;

/// One partition.
#[derive(Debug)]
pub struct PartitionCopy {
    /// The source's high watermark, and when it told it.
    source_end: Option<(Offset, Instant)>,
    /// When the copy was last at the source's end, or else when this began.
    level: Instant,
    /// When the source last answered, and when the copy was last at its end; by the clock that the metadata uses.
    heard_ms: WallMillis,
    caught_up_ms: WallMillis,
    /// Below this, compaction may have removed tombstones or markers that the copy needs.
    suspect_below: Offset,
    pub error: Option<String>,
    pub not_before: Option<Instant>,
    /// The log ends after the last two appends, the older first. Followers must have that before the next fetch.
    pub appended: [Offset; 2],
    /// In this epoch the source's leader cannot tell where epochs end, as in a log of an old format.
    pub is_without_epochs: Option<LeaderEpoch>,
    /// Answers in a row that began with a damaged batch.
    pub damaged: u32,
    /// In which epoch of the source it was found to have the copied log; `None` after an interruption.
    pub verified_in: Option<LeaderEpoch>,
    /// This leader began with an empty log, and has not reached the source's end yet.
    pub is_first_copy: bool,
    /// The offsets that the source deleted meanwhile, before they were fetched.
    pub skipped: i64,
    /// See `MirrorProgress::diverged`.
    pub diverged: Option<std::ops::Range<Offset>>,
    /// See `MirrorProgress::aborted_from`. It is where the logs part if there is no such transaction.
    pub aborted_from: Option<Offset>,
}

impl PartitionCopy {
    /// `caught_up_ms` is what the metadata says of the topic.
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

    /// True if the source had more when it last answered.
    pub fn is_behind(&self, log_end: Offset) -> bool {
        self.source_end.is_some_and(|(end, _)| end > log_end)
    }

    /// True if the copying has gone on without a break since the source was found to have the copied log.
    pub fn is_verified(&self, source_epoch: LeaderEpoch, now: Instant) -> bool {
        self.verified_in == Some(source_epoch) && self.source_end.is_some_and(|(_, at)| now - at < SILENCE)
    }

    /// True once the source has served a fetch.
    pub fn has_begun(&self) -> bool {
        self.source_end.is_some()
    }

    /// Notes that nothing is copied yet, so that nothing can be out of date.
    pub fn note_empty(&mut self, now_ms: WallMillis) {
        self.heard_ms = now_ms;
        self.caught_up_ms = now_ms;
        self.suspect_below = 0;
    }

    /// The first offset of `batches`, which follow `from`, that a compacted source has removed while the copy was away
    /// for longer than `retention_ms`, its `delete.retention.ms`. It may have been a tombstone or a marker.
    pub fn hidden(
        &mut self,
        (from, batches, source_end): (Offset, &Bytes, Offset),
        retention_ms: i64,
        now_ms: WallMillis,
    ) -> Option<Offset> {
        let was_away = now_ms - self.heard_ms > retention_ms.max(BREAK_MS_MIN);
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

    /// Notes an answer of the source, after which the log ends at `log_end`.
    pub fn note_response(&mut self, source_end: Offset, log_end: Offset, (now, now_ms): (Instant, WallMillis)) {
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

    /// What users are told of a copy whose high watermark is this.
    pub fn told(&self, high_watermark: Offset, now: Instant) -> MirrorProgress {
        let fresh = self.source_end.filter(|(_, at)| self.error.is_none() && now - *at < SILENCE);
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

    #[test]
    fn a_gap_counts_only_where_the_copy_was_away_for_too_long() {
        let now = Env::real().now();
        let mut progress = PartitionCopy::new(now, 0);
        assert_eq!(progress.hidden((5, &batches(&[5, 7]), 8), 60_000, 60_000), None);
        progress.note_response(8, 8, (now, 60_000));
        assert_eq!(progress.hidden((8, &batches(&[8, 9]), 20), 60_000, 120_001), None, "nothing is missing here");
        progress.note_response(20, 10, (now, 120_001));
        assert_eq!(progress.hidden((10, &batches(&[10, 12]), 30), 60_000, 120_002), Some(11));
        assert_eq!(progress.hidden((19, &batches(&[19, 25]), 30), 60_000, 120_002), None, "that was written since");
    }

    #[test]
    fn the_lag_is_unknown_while_the_source_is_silent() {
        let start = Env::real().now();
        let mut progress = PartitionCopy::new(start, 0);
        progress.note_response(10, 10, (start, 0));
        let told = |seconds| progress.told(7, start + Duration::from_secs(seconds));
        assert_eq!((told(1).lag, told(6).lag, told(6).behind_ms), (Some(3), None, 6000));
    }
}
