//! Chooses by the version of a Fetch request how its client is moved past offsets without records. Pure.

use kafka_protocol::messages::FetchRequest;

use ottla_partitions::Read;
use ottla_records::gaps::{GapFormat, STORED_BATCHES};

/// The replica id of a consumer.
const CONSUMER: i32 = -1;

/// How this client is moved past offsets without records; `None` if it gets the stored batches.
pub(crate) fn gap_format(request: &FetchRequest, version: i16, replica: i32) -> Option<GapFormat> {
    let first = request.topics.iter().flat_map(|topic| &topic.partitions).next();
    let wants_stored = replica != CONSUMER || first.is_some_and(|first| first.log_start_offset == STORED_BATCHES);
    (!wants_stored).then_some(match version {
        // The versions of kafka-python 2.0 and of kafka-go.
        4 | 10 => GapFormat::MarkersBeforeStart,
        // From the version of KafkaJS on, every known client hides markers from the application. librdkafka takes a
        // response with neither a record nor a marker for one that is cut off, and reports an error at the eleventh.
        11.. => GapFormat::MarkerAtEnd,
        _ => GapFormat::EmptyBatch,
    })
}

/// `read` as a client with this format gets it.
pub(crate) fn without_gaps(mut read: Read, format: Option<GapFormat>) -> Read {
    if let Some(format) = format {
        format.convert(&mut read.batches);
    }
    read
}
