//! Computes when a record in a delay topic is due, and validates the records produced to such a topic. Pure.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::batch::{BatchBuilder, BatchHeader};
use crate::record::Record;
use crate::stream::{BatchRecordSelection, visit_bounded};
use crate::validate::ProduceRejected;
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{format_duration, printable};
use ottla_base::timestamps::timestamp_text;

/// The header with a record's due time, in decimal milliseconds since 1970. If it is repeated, the last one takes
/// effect.
pub const DELIVER_AT: &str = "ottla.deliver.at";

const DAY_MS: i64 = 86_400_000;

/// What a delay topic and its target require of a record.
pub struct DueRules {
    pub now_ms: WallMillis,
    /// `ottla.delay.max.ms`.
    pub delay_ms_max: i64,
    /// The topic replaces the producer's timestamps.
    pub has_append_time: bool,
    /// The `max.message.bytes` of the target.
    pub target_bytes_max: usize,
    pub is_target_compacted: bool,
}

/// The time in the header, or else the record's timestamp plus `delay_ms`. Never negative.
pub fn due_ms(batch: &BatchHeader, record: &Record, delay_ms: i64) -> WallMillis {
    header_of(record).and_then(parse).unwrap_or_else(|| record.timestamp(batch).saturating_add(delay_ms).max(0))
}

/// Rejects a well-formed batch with a record that has no valid due time, or that the target would reject.
pub fn check_due(batch: &Bytes, rules: &DueRules) -> Result<(), ProduceRejected> {
    let header = BatchHeader::parse(batch)?;
    let choice = BatchRecordSelection { offsets: i64::MIN..=i64::MAX, record_bytes_max: rules.target_bytes_max };
    let mut indexes = 0..;
    let fault = visit_bounded(batch, &choice, usize::MAX, |record| {
        let checked = record.map_err(|_| rules.too_large()).and_then(|record| rules.check(&header, &record));
        indexes.next().zip(checked.err()).map_or(ControlFlow::Continue(()), ControlFlow::Break)
    })?;
    fault.map_or(Ok(()), |(index, message)| {
        Err(ProduceRejected { code: ErrorCode::InvalidRecord, records: vec![(index, Some(message.clone()))], message })
    })
}

impl DueRules {
    fn check(&self, batch: &BatchHeader, record: &Record) -> Result<(), String> {
        let latest_ms = self.now_ms.saturating_add(self.delay_ms_max);
        let due_ms = match header_of(record).map(|value| (parse(value), value)) {
            Some((None, value)) => {
                let value = String::from_utf8_lossy(&value[..value.len().min(40)]);
                let value = printable(&value);
                return Err(format!("Invalid header {DELIVER_AT}=\"{value}\": expected milliseconds since 1970."));
            }
            Some((Some(at), _))
                if (self.now_ms - DAY_MS..=self.now_ms + 366 * DAY_MS).contains(&at.saturating_mul(1000)) =>
            {
                return Err(format!(
                    "Invalid header {DELIVER_AT}={at}: expected milliseconds since 1970, not seconds."
                ));
            }
            Some((Some(at_ms), _)) => at_ms,
            None if self.has_append_time => self.now_ms,
            None if record.timestamp(batch) < 0 => {
                return Err(format!("The record has no timestamp, so it needs the header {DELIVER_AT}."));
            }
            // The topic's delay is not added, because a producer's clock that is slightly ahead would exceed the limit.
            None => record.timestamp(batch),
        };
        if due_ms > latest_ms {
            let due = timestamp_text(due_ms);
            let most = format_duration(self.delay_ms_max);
            return Err(format!(
                "The record is due at {due}, but ottla.delay.max.ms allows a delay of at most {most}."
            ));
        }
        if self.is_target_compacted && record.key.is_none() {
            return Err("The record has no key, but the target of this delay topic is compacted.".into());
        }
        self.check_size(record)
    }

    fn check_size(&self, record: &Record) -> Result<(), String> {
        let mut alone = BatchBuilder::new(0);
        if alone.size_bytes() + record.held_bytes() > self.target_bytes_max {
            alone.push(0, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        if alone.size_bytes() <= self.target_bytes_max { Ok(()) } else { Err(self.too_large()) }
    }

    fn too_large(&self) -> String {
        let most = self.target_bytes_max;
        format!("The uncompressed record exceeds max.message.bytes of this delay topic's target, which is {most}.")
    }
}

fn header_of(record: &Record) -> Option<&[u8]> {
    record.headers.iter().rfind(|header| header.key == DELIVER_AT).map(|it| it.value.as_deref().unwrap_or_default())
}

fn parse(value: &[u8]) -> Option<WallMillis> {
    str::from_utf8(value).ok().filter(|_| value.iter().all(u8::is_ascii_digit))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Header;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn check(timestamp: i64, header: Option<&str>, value_bytes: usize) -> Result<(), String> {
        let header = header.map(|text| Header { key: DELIVER_AT.into(), value: Some(text.to_owned().into()) });
        let mut batch = BatchBuilder::new(timestamp);
        batch.push(timestamp, None, Some(&vec![0; value_bytes]), header.as_slice());
        let rules = DueRules {
            now_ms: NOW_MS,
            delay_ms_max: 1000,
            has_append_time: false,
            target_bytes_max: 1000,
            is_target_compacted: false,
        };
        check_due(&batch.build(), &rules).map_err(|refused| refused.message)
    }

    #[test]
    fn a_record_needs_a_due_time_within_the_limit() {
        for header in [None, Some("0"), Some("1700000001000")] {
            assert_eq!(check(NOW_MS + 5, header, 1), Ok(()));
        }
        for text in ["", " 1", "+1", "-1", "1.5", "1e12", "2026-01-01", "99999999999999999999", "1700000060"] {
            assert!(check(NOW_MS, Some(text), 1).unwrap_err().contains("expected milliseconds"), "{text}");
        }
        for text in ["1700000001001", "9223372036854775807"] {
            assert!(check(NOW_MS, Some(text), 1).unwrap_err().contains("ottla.delay.max.ms"));
        }
        assert!(check(-1, None, 1).unwrap_err().contains("no timestamp"));
    }

    #[test]
    fn a_record_must_fit_the_target() {
        assert_eq!(check(NOW_MS, None, 930), Ok(()));
        assert!([931, 5000].iter().all(|bytes| check(NOW_MS, None, *bytes).unwrap_err().contains("max.message.bytes")));
    }
}
