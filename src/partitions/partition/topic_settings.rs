//! Converts a topic's settings into the form that the log and batch validation need. Pure.

use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_config::{CompressionType, TimestampType, TopicSettings};
use ottla_records::compression::DECODED_BYTES_MAX;
use ottla_records::{Codec, Compression, ProduceRules};

/// The rules of Produce for the topic of the partition at `place`.
pub(super) fn produce_rules<'a>(
    place: (&'a str, PartitionIndex),
    settings: &TopicSettings,
    now_ms: WallMillis,
) -> ProduceRules<'a> {
    ProduceRules {
        place,
        max_message_bytes: settings.max_message_bytes,
        max_record_bytes: settings.max_decompressed_message_bytes,
        max_decoded_bytes: max_decoded_bytes(settings),
        segment_bytes: settings.segment_bytes,
        compacted: settings.cleanup_policy.compact,
        log_append_time: settings.message_timestamp_type == TimestampType::LogAppendTime,
        timestamp_before_max_ms: settings.message_timestamp_before_max_ms,
        timestamp_after_max_ms: settings.message_timestamp_after_max_ms,
        now_ms,
        compression: compression(settings),
    }
}

/// The maximum decoded size of a batch, as a multiple of `max.message.bytes`, unless a setting specifies a size.
const EXPANSION_MAX: usize = 100;

fn max_decoded_bytes(settings: &TopicSettings) -> usize {
    let message_bytes = usize::try_from(settings.max_message_bytes).unwrap_or(0);
    let following = message_bytes.saturating_mul(EXPANSION_MAX).max(DECODED_BYTES_MAX);
    usize::try_from(settings.ottla_max_decompressed_batch_bytes).unwrap_or(following)
}

/// A tiered topic with segments smaller than this, which only tests use, has one chunk per batch.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// The maximum time span of the records in one chunk. A chunk expires as a whole, so it must be short relative to the
/// retention time; and the chunk that is being filled is not compacted.
pub(super) fn chunk_span(settings: &TopicSettings) -> i64 {
    if settings.remote_storage_enable && settings.tiered_segment_bytes() < SEGMENT_BYTES_MIN {
        return i64::MIN;
    }
    let retention_ms =
        if settings.remote_storage_enable { settings.local_retention().0 } else { settings.retention_ms };
    let by_retention = if retention_ms > 0 { (retention_ms / 8).max(1000) } else { i64::MAX };
    segment_span(settings).min(by_retention)
}

/// The maximum time span of Kafka's active segment (`UnifiedLog.maxSegmentMs`).
pub(super) fn segment_span(settings: &TopicSettings) -> i64 {
    let by_lag = if settings.cleanup_policy.compact { settings.max_compaction_lag_ms } else { i64::MAX };
    settings.segment_ms.min(by_lag)
}

fn compression(settings: &TopicSettings) -> Option<Compression> {
    let (codec, level) = match settings.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => (Codec::None, None),
        CompressionType::Gzip => (Codec::Gzip, Some(settings.compression_gzip_level).filter(|&level| level >= 0)),
        CompressionType::Snappy => (Codec::Snappy, None),
        CompressionType::Lz4 => (Codec::Lz4, Some(settings.compression_lz4_level)),
        CompressionType::Zstd => (Codec::Zstd, Some(settings.compression_zstd_level)),
    };
    Some(Compression { codec, level })
}
