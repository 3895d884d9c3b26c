//! Authorization for share group state requests.

use kafka_protocol::messages::{
    delete_share_group_state_response, initialize_share_group_state_response, read_share_group_state_response,
    read_share_group_state_summary_response, write_share_group_state_response,
};

use super::*;

/// For inter-broker requests whose denial is reported per partition.
macro_rules! refused_by_partition {
    ($($request:ident => $answer:ident: $module:ident::$result:ident),* $(,)?) => {
        $(authorized!($request => $answer, |request, access| {
            take_denied(&mut request.topics, |_| access.cluster(), |answer: &mut $answer, topic, code| {
                let partitions = topic.partitions.iter().map(|asked| {
                    let result = $module::PartitionResult::default().with_partition(asked.partition);
                    result.with_error_code(code).with_error_message(None)
                });
                let result = $module::$result::default().with_topic_id(topic.topic_id);
                answer.results.push(result.with_partitions(partitions.collect()));
            })
        });)*
    };
}

refused_by_partition! {
    DeleteShareGroupStateRequest => DeleteShareGroupStateResponse:
        delete_share_group_state_response::DeleteStateResult,
    InitializeShareGroupStateRequest => InitializeShareGroupStateResponse:
        initialize_share_group_state_response::InitializeStateResult,
    ReadShareGroupStateRequest => ReadShareGroupStateResponse: read_share_group_state_response::ReadStateResult,
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse:
        read_share_group_state_summary_response::ReadStateSummaryResult,
    WriteShareGroupStateRequest => WriteShareGroupStateResponse: write_share_group_state_response::WriteStateResult,
}
