//! Uses the Fetch request version to choose how a client is advanced past offsets that have no records. Pure.

use kafka_protocol::messages::FetchRequest;

use ottla_partitions::Read;
use ottla_records::gaps::{GapFormat, STORED_BATCHES};

/// The replica id of a consumer.
const CONSUMER: i32 = -1;

/// Returns how this client is advanced past offsets that have no records, or `None` if it receives the batches as
/// stored.
pub(crate) fn gap_format(request: &FetchRequest, version: i16, replica: i32) -> Option<GapFormat> {
    let first = request.topics.iter().flat_map(|topic| &topic.partitions).next();
    let wants_stored = replica != CONSUMER || first.is_some_and(|first| first.log_start_offset == STORED_BATCHES);
    (!wants_stored).then_some(match version {
        // The versions that kafka-python 2.0 and kafka-go use.
        4 | 10 => GapFormat::MarkersBeforeStart,
        // From the version that KafkaJS uses onward, every known client hides markers from the application. librdkafka
        // treats a response with neither a record nor a marker as truncated, and reports an error at the eleventh such
        // response.
        11.. => GapFormat::MarkerAtEnd,
        _ => GapFormat::EmptyBatch,
    })
}

/// Converts the batches in `read` to the client's gap format.
pub(crate) fn without_gaps(mut read: Read, format: Option<GapFormat>) -> Read {
    if let Some(format) = format {
        format.convert(&mut read.batches);
    }
    read
}
