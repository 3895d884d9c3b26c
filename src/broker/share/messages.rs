//! The wire messages of the requests that brokers send to share coordinators.

use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, WriteShareGroupStateRequest,
    WriteShareGroupStateResponse, delete_share_group_state_request, initialize_share_group_state_request,
    read_share_group_state_request, read_share_group_state_summary_request, write_share_group_state_request,
};

use super::persister::{ByTopic, ShareStateCall};
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_coordinator::share::{
    DeleteShareState, InitializeShareState, ReadShareState, SharePartitionKey, ShareStateSummary, StoredShareState,
    SummarizeShareState, WriteShareState,
};
use ottla_partitions::share::DeliveryBatch;
use ottla_wire::bridge;

/// Translates each partition.
fn map<T, U>(topics: ByTopic<T>, translate: impl Fn((i32, T)) -> U) -> impl Iterator<Item = (uuid::Uuid, Vec<U>)> {
    topics.into_iter().map(move |(topic, partitions)| (topic, partitions.into_iter().map(&translate).collect()))
}

fn outcome<T>(code: i16, response: T) -> Result<T, ErrorCode> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(response),
        code => Err(code),
    }
}

/// Parses a response that has only an error code for each partition.
macro_rules! outcomes {
    ($answer:ident) => {{
        let topics = $answer.results.into_iter().map(|topic| {
            let partitions = topic.partitions.iter();
            (topic.topic_id, partitions.map(|result| (result.partition, outcome(result.error_code, ()))).collect())
        });
        topics.collect()
    }};
}

impl ShareStateCall for InitializeShareState {
    type Message = InitializeShareGroupStateRequest;
    const VERSION: i16 = 0;

    fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    fn message(group: &str, requested: ByTopic<&Self>) -> InitializeShareGroupStateRequest {
        use initialize_share_group_state_request::{InitializeStateData, PartitionData};
        let topics = map(requested, |(partition, requested)| {
            let data = PartitionData::default().with_partition(partition);
            data.with_state_epoch(requested.state_epoch).with_start_offset(requested.start)
        });
        let topic = |(id, partitions)| InitializeStateData::default().with_topic_id(id).with_partitions(partitions);
        InitializeShareGroupStateRequest::default().with_group_id(text(group)).with_topics(topics.map(topic).collect())
    }

    fn results(response: InitializeShareGroupStateResponse) -> ByTopic<Result<(), ErrorCode>> {
        outcomes!(response)
    }
}

impl ShareStateCall for ReadShareState {
    type Message = ReadShareGroupStateRequest;
    const VERSION: i16 = 0;

    fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    fn message(group: &str, requested: ByTopic<&Self>) -> ReadShareGroupStateRequest {
        use read_share_group_state_request::{PartitionData, ReadStateData};
        let topics = map(requested, |(partition, requested)| {
            PartitionData::default().with_partition(partition).with_leader_epoch(requested.leader_epoch)
        });
        let topic = |(id, partitions)| ReadStateData::default().with_topic_id(id).with_partitions(partitions);
        ReadShareGroupStateRequest::default().with_group_id(text(group)).with_topics(topics.map(topic).collect())
    }

    fn results(response: ReadShareGroupStateResponse) -> ByTopic<Result<StoredShareState, ErrorCode>> {
        let topics = response.results.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|result| {
                let batches = result.state_batches.iter().map(|batch| {
                    let first = batch.first_offset;
                    let last = batch.last_offset;
                    DeliveryBatch::checked(first, last, batch.delivery_state, batch.delivery_count)
                });
                let batches = batches.collect::<Option<Vec<_>>>().ok_or(ErrorCode::UnknownServerError);
                let stored = batches.map(|batches| StoredShareState {
                    state_epoch: result.state_epoch,
                    start: result.start_offset,
                    batches,
                });
                (result.partition, outcome(result.error_code, ()).and(stored))
            });
            (topic.topic_id, partitions.collect())
        });
        topics.collect()
    }
}

impl ShareStateCall for WriteShareState {
    type Message = WriteShareGroupStateRequest;
    const VERSION: i16 = 1;

    fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    fn message(group: &str, requested: ByTopic<&Self>) -> WriteShareGroupStateRequest {
        use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
        let topics = map(requested, |(partition, requested)| {
            let batches = requested.batches.iter().map(|batch| {
                let data = StateBatch::default().with_first_offset(batch.first).with_last_offset(batch.last);
                data.with_delivery_state(batch.state as i8).with_delivery_count(batch.count)
            });
            let mut data = PartitionData::default()
                .with_partition(partition)
                .with_state_epoch(requested.state_epoch)
                .with_leader_epoch(requested.leader_epoch)
                .with_start_offset(requested.start)
                .with_state_batches(batches.collect());
            let aside = &mut data.unknown_tagged_fields;
            bridge::carry_i32(aside, bridge::DELIVERY_COMPLETE_COUNT, requested.complete_count);
            data
        });
        let topic = |(id, partitions)| WriteStateData::default().with_topic_id(id).with_partitions(partitions);
        WriteShareGroupStateRequest::default().with_group_id(text(group)).with_topics(topics.map(topic).collect())
    }

    fn results(response: WriteShareGroupStateResponse) -> ByTopic<Result<(), ErrorCode>> {
        outcomes!(response)
    }
}

impl ShareStateCall for DeleteShareState {
    type Message = DeleteShareGroupStateRequest;
    const VERSION: i16 = 0;

    fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    fn message(group: &str, requested: ByTopic<&Self>) -> DeleteShareGroupStateRequest {
        use delete_share_group_state_request::{DeleteStateData, PartitionData};
        let topics = map(requested, |(partition, _)| PartitionData::default().with_partition(partition));
        let topic = |(id, partitions)| DeleteStateData::default().with_topic_id(id).with_partitions(partitions);
        DeleteShareGroupStateRequest::default().with_group_id(text(group)).with_topics(topics.map(topic).collect())
    }

    fn results(response: DeleteShareGroupStateResponse) -> ByTopic<Result<(), ErrorCode>> {
        outcomes!(response)
    }
}

impl ShareStateCall for SummarizeShareState {
    type Message = ReadShareGroupStateSummaryRequest;
    const VERSION: i16 = 1;

    fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    fn message(group: &str, requested: ByTopic<&Self>) -> ReadShareGroupStateSummaryRequest {
        use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
        // Nothing is fenced by a summary, so no leader epoch is checked.
        let topics = map(requested, |(partition, _)| PartitionData::default().with_partition(partition));
        let topic = |(id, partitions)| ReadStateSummaryData::default().with_topic_id(id).with_partitions(partitions);
        ReadShareGroupStateSummaryRequest::default().with_group_id(text(group)).with_topics(topics.map(topic).collect())
    }

    fn results(response: ReadShareGroupStateSummaryResponse) -> ByTopic<Result<ShareStateSummary, ErrorCode>> {
        let topics = response.results.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|result| {
                let complete = bridge::carried_i32(&result.unknown_tagged_fields, bridge::DELIVERY_COMPLETE_COUNT);
                let summary = ShareStateSummary {
                    state_epoch: result.state_epoch,
                    leader_epoch: result.leader_epoch,
                    start: result.start_offset,
                    complete_count: complete.unwrap_or(-1),
                };
                (result.partition, outcome(result.error_code, summary))
            });
            (topic.topic_id, partitions.collect())
        });
        topics.collect()
    }
}
