//! What the Produce handler keeps of a batch after it has handed the batch to its partition.

use kafka_protocol::messages::produce_request::PartitionProduceData;

use ottla_base::ids::PartitionIndex;
use ottla_records::BatchHeader;

#[derive(Clone, Copy)]
pub(crate) struct SentBatch {
    pub partition: PartitionIndex,
    pub bytes: usize,
    pub header: Option<BatchHeader>,
}

impl SentBatch {
    pub(crate) fn of(data: &PartitionProduceData) -> SentBatch {
        let records = data.records.as_deref().unwrap_or_default();
        SentBatch { partition: data.index, bytes: records.len(), header: BatchHeader::parse(records).ok() }
    }
}
