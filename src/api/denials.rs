//! Authorizes the resources that each request names, and builds the error responses for those that are denied.
//!
//! A denied cluster operation, group or transactional ID fails the whole request. In a list of topics or groups, only
//! the denied entries fail: they are removed from the request, the handler processes the rest, and their errors are
//! added to its response (as in Kafka's `KafkaApis` and `ControllerApis`).
//!
//! Invariant: a handler never sees what was denied.

use std::collections::BTreeSet;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use kafka_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::*;
use kafka_protocol::messages::{describe_transactions_response, incremental_alter_configs_response};
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

use crate::authorizer::{Access, Operation, ResourceType};
use crate::config_views::resource;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicId;
use ottla_records::BatchHeader;
use ottla_wire::bridge;
use ottla_wire::reply::Body;

/// The authorization result for a request.
pub enum AccessResult<A> {
    /// The handler processes the whole request.
    Allowed,
    /// The handler processes what is left of the request, and this function adds the denied parts to its response.
    Partly(Box<dyn FnOnce(&mut A) + Send>),
    /// The request is denied with this response.
    Denied(A),
}

impl<A: Send + 'static> AccessResult<A> {
    /// Adds the errors for the denied resources to the handler's reply.
    pub fn complete(self, reply: Reply<A>) -> Reply<A> {
        match (self, reply) {
            (AccessResult::Allowed, reply) => reply,
            (AccessResult::Denied(response), _) => Reply::Now(response),
            (AccessResult::Partly(add), Reply::Now(mut response)) => {
                add(&mut response);
                Reply::Now(response)
            }
            (AccessResult::Partly(add), Reply::Later(response)) => Reply::Later(Box::pin(async move {
                let mut response = response.await;
                add(&mut response);
                response
            })),
            (AccessResult::Partly(_), Reply::Silent | Reply::Close) => Reply::Close,
        }
    }
}

/// A request that knows which resources it names.
pub trait Authorized: Request {
    /// The response type of the API's handler.
    type Answer;

    /// Removes the resources that `access` denies from the request.
    fn authorize(&mut self, access: &Access) -> AccessResult<Self::Answer>;
}

/// Removes the elements that `check` denies from `list`, and returns them with their error codes.
fn take<T>(list: &mut Vec<T>, check: impl Fn(&T) -> Result<(), ErrorCode>) -> Vec<(T, i16)> {
    let mut denied = Vec::new();
    for element in std::mem::take(list) {
        match check(&element) {
            Ok(()) => list.push(element),
            Err(code) => denied.push((element, code.code())),
        }
    }
    denied
}

/// Removes the elements that `check` denies from `list`. `add` later adds each of them, with its error code, to the
/// response.
fn take_denied<T: Send + 'static, A: 'static>(
    list: &mut Vec<T>,
    check: impl Fn(&T) -> Result<(), ErrorCode>,
    add: fn(&mut A, T, i16),
) -> AccessResult<A> {
    let denied = take(list, check);
    match denied.is_empty() {
        true => AccessResult::Allowed,
        false => AccessResult::Partly(Box::new(move |response| {
            denied.into_iter().for_each(|(element, code)| add(response, element, code));
        })),
    }
}

macro_rules! authorized {
    ($request:ident => $answer:ty, |$this:ident, $access:ident| $verdict:expr) => {
        impl Authorized for $request {
            type Answer = $answer;

            fn authorize(&mut self, $access: &Access) -> AccessResult<$answer> {
                let $this = self;
                $verdict
            }
        }
    };
}

mod groups;

/// For APIs that require no permission, or whose handlers perform their own checks.
macro_rules! allowed {
    ($($request:ident => $answer:ty),* $(,)?) => {
        $(authorized!($request => $answer, |_request, _access| AccessResult::Allowed);)*
    };
}

/// For APIs that one check denies as a whole, with a top-level error code in the response. `message` marks the
/// responses that also have an error message field.
macro_rules! refused_at_the_top {
    (|$this:ident, $access:ident| $check:expr, $($request:ident => $answer:ident $($message:ident)?),* $(,)?) => {
        $(authorized!($request => $answer, |$this, $access| match $check {
            Ok(()) => AccessResult::Allowed,
            Err(code) => {
                let answer = $answer::default().with_error_code(code.code());
                AccessResult::Denied(answer$(.with_error_message(refused_at_the_top!($message)))?)
            }
        });)*
    };
    (message) => { None };
}

allowed! {
    DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse,
    FetchRequest => Body,
    MetadataRequest => MetadataResponse,
    SaslAuthenticateRequest => SaslAuthenticateResponse,
    SaslHandshakeRequest => SaslHandshakeResponse,
    ShareAcknowledgeRequest => ShareAcknowledgeResponse,
    ShareFetchRequest => Body,
}

// Like the APIs above, but their handlers perform no check that an injected fault could fail.
refused_at_the_top! { |_request, access| access.check_fault(None),
    ApiVersionsRequest => ApiVersionsResponse,
    CreateDelegationTokenRequest => CreateDelegationTokenResponse,
    DescribeDelegationTokenRequest => DescribeDelegationTokenResponse,
    ExpireDelegationTokenRequest => ExpireDelegationTokenResponse,
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse,
    PushTelemetryRequest => PushTelemetryResponse,
    RenewDelegationTokenRequest => RenewDelegationTokenResponse,
}

refused_at_the_top! { |_request, access| access.cluster(),
    AddRaftVoterRequest => AddRaftVoterResponse message,
    AllocateProducerIdsRequest => AllocateProducerIdsResponse,
    AlterPartitionRequest => AlterPartitionResponse,
    AssignReplicasToDirsRequest => AssignReplicasToDirsResponse,
    BrokerHeartbeatRequest => BrokerHeartbeatResponse,
    BrokerRegistrationRequest => BrokerRegistrationResponse,
    DescribeAclsRequest => DescribeAclsResponse message,
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    EnvelopeRequest => EnvelopeResponse,
    ListConfigResourcesRequest => ListConfigResourcesResponse,
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse message,
    RemoveRaftVoterRequest => RemoveRaftVoterResponse message,
    UnregisterBrokerRequest => UnregisterBrokerResponse message,
    UpdateFeaturesRequest => UpdateFeaturesResponse message,
    UpdateRaftVoterRequest => UpdateRaftVoterResponse,
}

// Nodes send this request to the controller for their health pages.
refused_at_the_top! { |_request, access| if access.is_node_at_controller() { Ok(()) } else { access.cluster() },
    DescribeQuorumRequest => DescribeQuorumResponse message,
}

refused_at_the_top! { |request, access| access.group(&request.group_id),
    HeartbeatRequest => HeartbeatResponse,
    LeaveGroupRequest => LeaveGroupResponse,
    SyncGroupRequest => SyncGroupResponse,
}

// Any client may send this request to a broker. On a controller listener, it requires permission on the cluster.
refused_at_the_top! { |_request, access| if access.to_controller { access.cluster() } else { access.check_fault(None) },
    DescribeClusterRequest => DescribeClusterResponse message,
}

authorized!(JoinGroupRequest => JoinGroupResponse, |request, access| match access.group(&request.group_id) {
    Ok(()) => AccessResult::Allowed,
    Err(code) => {
        // Before version 7 the protocol is never null.
        let protocol = (access.version < 7).then(Default::default);
        AccessResult::Denied(JoinGroupResponse::default().with_error_code(code.code()).with_protocol_name(protocol))
    }
});

authorized!(DescribeClientQuotasRequest => DescribeClientQuotasResponse, |_request, access| match access.cluster() {
    Ok(()) => AccessResult::Allowed,
    Err(code) => {
        let answer = DescribeClientQuotasResponse::default().with_error_code(code.code());
        AccessResult::Denied(answer.with_error_message(None).with_entries(None))
    }
});

authorized!(InitProducerIdRequest => InitProducerIdResponse, |request, access| {
    let allowed = match &request.transactional_id {
        Some(id) => access.check(ResourceType::TransactionalId, id).and_then(|()| {
            let is_two_phase = bridge::carried_bool(&request.unknown_tagged_fields, bridge::ENABLE_2PC) == Some(true);
            let may = || access.allows(Operation::TwoPhaseCommit.on(ResourceType::TransactionalId), id);
            (!is_two_phase || may()).then_some(()).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
        }),
        None => access.idempotent_producer(),
    };
    match allowed {
        Ok(()) => AccessResult::Allowed,
        Err(code) => {
            let answer = InitProducerIdResponse::default().with_error_code(code.code());
            AccessResult::Denied(answer.with_producer_id(ProducerId(-1)).with_producer_epoch(-1))
        }
    }
});

refused_at_the_top! { |request, access| access.check(ResourceType::TransactionalId, &request.transactional_id),
    EndTxnRequest => EndTxnResponse,
}

refused_at_the_top! { |request, access| {
        let id = access.check(ResourceType::TransactionalId, &request.transactional_id);
        id.and_then(|()| access.group(&request.group_id))
    },
    AddOffsetsToTxnRequest => AddOffsetsToTxnResponse,
}

authorized!(AddPartitionsToTxnRequest => AddPartitionsToTxnResponse, |request, access| {
    // Versions 4 and later are sent by brokers.
    if access.version >= 4 {
        return match access.cluster() {
            Ok(()) => AccessResult::Allowed,
            Err(code) => AccessResult::Denied(AddPartitionsToTxnResponse::default().with_error_code(code.code())),
        };
    }
    let id = access.check(ResourceType::TransactionalId, &request.v3_and_below_transactional_id);
    let topics = &request.v3_and_below_topics;
    if id.is_ok() && topics.iter().all(|topic| access.topic(&topic.name).is_ok()) {
        return AccessResult::Allowed;
    }
    // If any partition is denied, none is added.
    let result = |topic: &AddPartitionsToTxnTopic| {
        let code = id.and_then(|()| access.topic(&topic.name)).err().unwrap_or(ErrorCode::OperationNotAttempted);
        let partitions = topic.partitions.iter().map(|index| {
            let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
            result.with_partition_error_code(code.code())
        });
        let result = AddPartitionsToTxnTopicResult::default().with_results_by_partition(partitions.collect());
        result.with_name(topic.name.clone())
    };
    let results = topics.iter().map(result).collect();
    AccessResult::Denied(AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results))
});

authorized!(WriteTxnMarkersRequest => WriteTxnMarkersResponse, |request, access| {
    take_denied(&mut request.markers, |_| access.cluster(), |answer: &mut WriteTxnMarkersResponse, marker, code| {
        let topics = marker.topics.into_iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code)
            });
            let partitions = partitions.collect();
            WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(partitions)
        });
        let result = WritableTxnMarkerResult::default().with_producer_id(marker.producer_id);
        answer.markers.push(result.with_topics(topics.collect()));
    })
});

authorized!(TxnOffsetCommitRequest => TxnOffsetCommitResponse, |request, access| {
    let id = access.check(ResourceType::TransactionalId, &request.transactional_id);
    let group = id.and_then(|()| access.group(&request.group_id));
    take_denied(
        &mut request.topics,
        |topic| group.and_then(|()| check_offset_topic(access, &topic.name, &topic.unknown_tagged_fields)),
        |answer: &mut TxnOffsetCommitResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                let result = TxnOffsetCommitResponsePartition::default().with_error_code(code);
                result.with_partition_index(partition.partition_index)
            });
            let mut result = TxnOffsetCommitResponseTopic::default().with_partitions(partitions.collect());
            if let Some(id) = bridge::carried_id(&topic.unknown_tagged_fields, bridge::TOPIC_ID) {
                bridge::carry_id(&mut result.unknown_tagged_fields, bridge::TOPIC_ID, id);
            }
            answer.topics.push(result.with_name(topic.name));
        },
    )
});

authorized!(DescribeTransactionsRequest => DescribeTransactionsResponse, |request, access| {
    let denied = take(&mut request.transactional_ids, |id| access.check(ResourceType::TransactionalId, id));
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut DescribeTransactionsResponse| {
        for state in &mut answer.transaction_states {
            state.topics.retain(|topic| access.may(Operation::Describe, ResourceType::Topic, &topic.topic));
        }
        for (id, code) in denied {
            let state = describe_transactions_response::TransactionState::default().with_error_code(code);
            answer.transaction_states.push(state.with_transactional_id(id));
        }
    }))
});

authorized!(ListTransactionsRequest => ListTransactionsResponse, |_request, access| {
    if let Err(code) = access.check_fault(None) {
        return AccessResult::Denied(ListTransactionsResponse::default().with_error_code(code.code()));
    }
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut ListTransactionsResponse| {
        let may_see = |id: &str| access.may_see(ResourceType::TransactionalId, id);
        answer.transaction_states.retain(|state| may_see(&state.transactional_id));
    }))
});

authorized!(ElectLeadersRequest => ElectLeadersResponse, |request, access| match access.cluster() {
    Ok(()) => AccessResult::Allowed,
    Err(code) => {
        let partition = |index: &i32| {
            let result = PartitionResult::default().with_partition_id(*index);
            result.with_error_code(code.code()).with_error_message(None)
        };
        let topics = request.topic_partitions.iter().flatten().map(|topic| {
            let results = topic.partitions.iter().map(partition).collect();
            ReplicaElectionResult::default().with_topic(topic.topic.clone()).with_partition_result(results)
        });
        let answer = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
        // Version 0 has no top-level error code.
        AccessResult::Denied(if access.version == 0 { answer } else { answer.with_error_code(code.code()) })
    }
});

authorized!(AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse, |request, access| {
    take_denied(&mut request.dirs, |_| access.cluster(), |answer: &mut AlterReplicaLogDirsResponse, dir, code| {
        for topic in dir.topics {
            let partition = |index: &i32| {
                AlterReplicaLogDirPartitionResult::default().with_partition_index(*index).with_error_code(code)
            };
            let partitions = topic.partitions.iter().map(partition).collect();
            let result = AlterReplicaLogDirTopicResult::default().with_topic_name(topic.name);
            answer.results.push(result.with_partitions(partitions));
        }
    })
});

authorized!(CreateAclsRequest => CreateAclsResponse, |request, access| {
    take_denied(&mut request.creations, |_| access.cluster(), |answer: &mut CreateAclsResponse, _, code| {
        answer.results.push(AclCreationResult::default().with_error_code(code).with_error_message(None));
    })
});

authorized!(DeleteAclsRequest => DeleteAclsResponse, |request, access| {
    take_denied(&mut request.filters, |_| access.cluster(), |answer: &mut DeleteAclsResponse, _, code| {
        answer.filter_results.push(DeleteAclsFilterResult::default().with_error_code(code).with_error_message(None));
    })
});

authorized!(AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse, |request, access| {
    let Err(code) = access.cluster() else { return AccessResult::Allowed };
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let result = ReassignablePartitionResponse::default().with_partition_index(partition.partition_index);
            result.with_error_code(code.code()).with_error_message(None)
        });
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    let answer = AlterPartitionReassignmentsResponse::default().with_error_code(code.code()).with_error_message(None);
    AccessResult::Denied(answer.with_responses(responses.collect()))
});

authorized!(DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, |request, access| {
    let Err(code) = access.cluster() else { return AccessResult::Allowed };
    let results = request.users.iter().flatten().map(|_| {
        let result = DescribeUserScramCredentialsResult::default().with_error_code(code.code());
        result.with_error_message(None)
    });
    let answer = DescribeUserScramCredentialsResponse::default().with_error_code(code.code()).with_error_message(None);
    AccessResult::Denied(answer.with_results(results.collect()))
});

authorized!(AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse, |request, access| {
    let Err(code) = access.cluster() else { return AccessResult::Allowed };
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let users: BTreeSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    let result = |user: &StrBytes| {
        let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
        result.with_error_code(code.code()).with_error_message(None)
    };
    let results = users.into_iter().map(result).collect();
    AccessResult::Denied(AlterUserScramCredentialsResponse::default().with_results(results))
});

authorized!(AlterClientQuotasRequest => AlterClientQuotasResponse, |request, access| {
    take_denied(&mut request.entries, |_| access.cluster(), |answer: &mut AlterClientQuotasResponse, entry, code| {
        let entity = entry.entity.into_iter().map(|entity| {
            EntityData::default().with_entity_type(entity.entity_type).with_entity_name(entity.entity_name)
        });
        let result = EntryData::default().with_error_code(code).with_error_message(None);
        answer.entries.push(result.with_entity(entity.collect()));
    })
});

authorized!(FindCoordinatorRequest => FindCoordinatorResponse, |request, access| {
    const TRANSACTION: i8 = 1;
    const SHARE: i8 = 2;
    let key_type = request.key_type;
    let check = |key: &str| match key_type {
        TRANSACTION => access.check(ResourceType::TransactionalId, key),
        SHARE => access.cluster(),
        _ => access.group(key),
    };
    // Before version 4 there is one key.
    match if access.version < 4 { Some(check(&request.key)) } else { None } {
        None => {
            let denied = take(&mut request.coordinator_keys, |key| check(key));
            let denied = denied.into_iter().map(|(key, code)| {
                let coordinator = Coordinator::default().with_key(key).with_node_id(BrokerId(-1)).with_port(-1);
                coordinator.with_error_code(code).with_error_message(None)
            });
            let denied: Vec<Coordinator> = denied.collect();
            if denied.is_empty() {
                AccessResult::Allowed
            } else if request.coordinator_keys.is_empty() {
                // The handler would create the internal topic.
                AccessResult::Denied(FindCoordinatorResponse::default().with_coordinators(denied))
            } else {
                AccessResult::Partly(Box::new(|answer: &mut FindCoordinatorResponse|
                    answer.coordinators.extend(denied)))
            }
        }
        Some(Ok(())) => AccessResult::Allowed,
        Some(Err(code)) => {
            let answer = FindCoordinatorResponse::default().with_error_code(code.code()).with_error_message(None);
            AccessResult::Denied(answer.with_node_id(BrokerId(-1)).with_port(-1))
        }
    }
});

authorized!(DescribeGroupsRequest => DescribeGroupsResponse, |request, access| {
    take_denied(&mut request.groups, |id| access.group(id), |answer: &mut DescribeGroupsResponse, id, code| {
        answer.groups.push(DescribedGroup::default().with_group_id(id).with_error_code(code).with_error_message(None));
    })
});

authorized!(DeleteGroupsRequest => DeleteGroupsResponse, |request, access| {
    take_denied(&mut request.groups_names, |id| access.group(id), |answer: &mut DeleteGroupsResponse, id, code| {
        answer.results.push(DeletableGroupResult::default().with_group_id(id).with_error_code(code));
    })
});

authorized!(ListGroupsRequest => ListGroupsResponse, |_request, access| {
    if let Err(code) = access.check_fault(None) {
        return AccessResult::Denied(ListGroupsResponse::default().with_error_code(code.code()));
    }
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut ListGroupsResponse| {
        answer.groups.retain(|group| access.may_see(ResourceType::Group, &group.group_id));
    }))
});

/// Checks a topic of the offset APIs. Their later versions carry only an ID.
fn check_offset_topic(access: &Access, name: &str, aside: &bridge::UnknownTaggedFields) -> Result<(), ErrorCode> {
    let id = bridge::carried_id(aside, bridge::TOPIC_ID);
    access.topic_or_unknown_id(name, id.unwrap_or(TopicId::ZERO), id.is_some())
}

authorized!(OffsetCommitRequest => OffsetCommitResponse, |request, access| {
    let group = access.group(&request.group_id);
    take_denied(
        &mut request.topics,
        |topic| group.and_then(|()| check_offset_topic(access, &topic.name, &topic.unknown_tagged_fields)),
        |answer: &mut OffsetCommitResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                let result = OffsetCommitResponsePartition::default().with_partition_index(partition.partition_index);
                result.with_error_code(code)
            });
            let mut result = OffsetCommitResponseTopic::default().with_partitions(partitions.collect());
            if let Some(id) = bridge::carried_id(&topic.unknown_tagged_fields, bridge::TOPIC_ID) {
                bridge::carry_id(&mut result.unknown_tagged_fields, bridge::TOPIC_ID, id);
            }
            answer.topics.push(result.with_name(topic.name));
        },
    )
});

authorized!(OffsetDeleteRequest => OffsetDeleteResponse, |request, access| match access.group(&request.group_id) {
    Err(code) => AccessResult::Denied(OffsetDeleteResponse::default().with_error_code(code.code())),
    Ok(()) => take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.name),
        |answer: &mut OffsetDeleteResponse, topic, code| {
            // A group-level error applies to all topics.
            if answer.error_code != 0 {
                return;
            }
            let partitions = topic.partitions.iter().map(|partition| {
                let result = OffsetDeleteResponsePartition::default().with_partition_index(partition.partition_index);
                result.with_error_code(code)
            });
            let result = OffsetDeleteResponseTopic::default().with_partitions(partitions.collect());
            answer.topics.push(result.with_name(topic.name));
        },
    ),
});

/// Removes the topics that `check` denies from a response for `all` topics. If the request named the topics, sets their
/// error codes instead.
macro_rules! hide_offsets {
    ($topics:expr, $all:expr, $check:expr) => {
        $topics.retain_mut(|topic| match $check(topic) {
            Ok(()) => true,
            Err(code) => {
                for partition in &mut topic.partitions {
                    (partition.committed_offset, partition.committed_leader_epoch) = (-1, -1);
                    (partition.metadata, partition.error_code) = (Some(Default::default()), ErrorCode::code(code));
                }
                !$all
            }
        })
    };
}

authorized!(OffsetFetchRequest => OffsetFetchResponse, |request, access| {
    let access = access.clone();
    // Before version 8 a request has a single group, and before version 2 the group's error is repeated in every
    // partition.
    if access.version < 8 {
        let group = access.group(&request.group_id);
        let all = request.topics.is_none();
        return match group {
            Err(code) if access.version >= 2 => {
                AccessResult::Denied(OffsetFetchResponse::default().with_error_code(code.code()))
            }
            _ => AccessResult::Partly(Box::new(move |answer: &mut OffsetFetchResponse| {
                let access = if all { access.filtering() } else { access };
                let check = |topic: &OffsetFetchResponseTopic| group.and_then(|()| access.topic(&topic.name));
                hide_offsets!(answer.topics, all, check);
            })),
        };
    }
    let denied = take(&mut request.groups, |group| access.group(&group.group_id));
    let all: Vec<bool> = request.groups.iter().map(|group| group.topics.is_none()).collect();
    AccessResult::Partly(Box::new(move |answer: &mut OffsetFetchResponse| {
        for (group, all) in answer.groups.iter_mut().zip(all) {
            let access = if all { &access.filtering() } else { &access };
            let check = |topic: &OffsetFetchResponseTopics| {
                check_offset_topic(access, &topic.name, &topic.unknown_tagged_fields)
            };
            hide_offsets!(group.topics, all, check);
        }
        answer.groups.extend(denied.into_iter().map(|(group, code)| {
            OffsetFetchResponseGroup::default().with_group_id(group.group_id).with_error_code(code)
        }));
    }))
});

authorized!(ProduceRequest => ProduceResponse, |request, access| {
    let batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let mut headers = batches.filter_map(|data| BatchHeader::parse(data.records.as_deref()?).ok());
    let transactional_id = request.transactional_id.as_ref().filter(|_| headers.any(|batch| batch.is_transactional()));
    let transaction = transactional_id.map_or(Ok(()), |id| access.check(ResourceType::TransactionalId, id));
    take_denied(
        &mut request.topic_data,
        |topic| transaction.and_then(|()| access.check_produce_or_fetch(&topic.name, topic.topic_id.into())),
        |answer: &mut ProduceResponse, topic, code| {
            let partitions = topic.partition_data.iter().map(|partition| {
                let result = PartitionProduceResponse::default().with_index(partition.index).with_base_offset(-1);
                result.with_error_code(code).with_error_message(None)
            });
            let result = TopicProduceResponse::default().with_name(topic.name).with_topic_id(topic.topic_id);
            answer.responses.push(result.with_partition_responses(partitions.collect()));
        },
    )
});

authorized!(ListOffsetsRequest => ListOffsetsResponse, |request, access| {
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.name),
        |answer: &mut ListOffsetsResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                let result = ListOffsetsPartitionResponse::default().with_partition_index(partition.partition_index);
                result.with_error_code(code)
            });
            let result = ListOffsetsTopicResponse::default().with_partitions(partitions.collect());
            answer.topics.push(result.with_name(topic.name));
        },
    )
});

authorized!(DeleteRecordsRequest => DeleteRecordsResponse, |request, access| {
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.name),
        |answer: &mut DeleteRecordsResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                let result = DeleteRecordsPartitionResult::default().with_partition_index(partition.partition_index);
                result.with_low_watermark(-1).with_error_code(code)
            });
            let result = DeleteRecordsTopicResult::default().with_partitions(partitions.collect());
            answer.topics.push(result.with_name(topic.name));
        },
    )
});

authorized!(OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse, |request, access| {
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.topic),
        |answer: &mut OffsetForLeaderEpochResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                EpochEndOffset::default().with_partition(partition.partition).with_error_code(code)
            });
            let result = OffsetForLeaderTopicResult::default().with_partitions(partitions.collect());
            answer.topics.push(result.with_topic(topic.topic));
        },
    )
});

authorized!(DescribeProducersRequest => DescribeProducersResponse, |request, access| {
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.name),
        |answer: &mut DescribeProducersResponse, topic, code| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                let result = PartitionResponse::default().with_partition_index(*index);
                result.with_error_code(code).with_error_message(None)
            });
            let result = TopicResponse::default().with_partitions(partitions.collect());
            answer.topics.push(result.with_name(topic.name));
        },
    )
});

authorized!(CreateTopicsRequest => CreateTopicsResponse, |request, access| {
    let denied = take(&mut request.topics, |topic| access.topic(&topic.name));
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut CreateTopicsResponse| {
        // Before version 5 the response does not include topic configs.
        let may_not_see =
            |name: &str| access.version >= 5 && !access.may(Operation::DescribeConfigs, ResourceType::Topic, name);
        for topic in answer.topics.iter_mut().filter(|topic| topic.error_code == 0 && may_not_see(&topic.name)) {
            (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, Some(Vec::new()));
            topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        }
        answer.topics.extend(denied.into_iter().map(|(topic, code)| {
            let result = CreatableTopicResult::default().with_name(topic.name);
            result.with_error_code(code).with_error_message(None)
        }));
    }))
});

authorized!(CreatePartitionsRequest => CreatePartitionsResponse, |request, access| {
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.name),
        |answer: &mut CreatePartitionsResponse, topic, code| {
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            answer.results.push(result.with_error_code(code).with_error_message(None));
        },
    )
});

authorized!(DeleteTopicsRequest => DeleteTopicsResponse, |request, access| {
    let result = |name, id, code| {
        let result = DeletableTopicResult::default().with_name(name).with_topic_id(id);
        result.with_error_code(code).with_error_message(None)
    };
    // A client with Describe permission on a topic may learn that it does not exist.
    let check = |name: &str, id: TopicId| {
        let is_known_missing = id.is_zero() && !access.exists(name);
        let may_know = || access.may(Operation::Describe, ResourceType::Topic, name);
        // Respond here, because the handler would delete a topic that was created in the meantime.
        let told = |code| match code {
            ErrorCode::TopicAuthorizationFailed if is_known_missing && may_know() => ErrorCode::UnknownTopicOrPartition,
            code => code,
        };
        access.topic_or_id(name, id).map_err(told)
    };
    let by_name = take(&mut request.topic_names, |name| check(name, TopicId::ZERO));
    let by_either = take(&mut request.topics, |topic| {
        check(topic.name.as_ref().map_or("", |name| name.as_str()), topic.topic_id.into())
    });
    AccessResult::Partly(Box::new(move |answer: &mut DeleteTopicsResponse| {
        answer.responses.extend(by_name.into_iter().map(|(name, code)| result(Some(name), Uuid::nil(), code)));
        answer.responses.extend(by_either.into_iter().map(|(topic, code)| result(topic.name, topic.topic_id, code)));
    }))
});

/// Authorizes access to the configs of a resource. Broker, broker logger and client metrics configs are authorized
/// against the cluster.
fn check_config(access: &Access, resource_type: i8, name: &str) -> Result<(), ErrorCode> {
    match resource_type {
        resource::TOPIC => access.topic(name),
        resource::GROUP => access.group(name),
        _ => access.cluster(),
    }
}

authorized!(DescribeConfigsRequest => DescribeConfigsResponse, |request, access| {
    take_denied(
        &mut request.resources,
        |resource| check_config(access, resource.resource_type, &resource.resource_name),
        |answer: &mut DescribeConfigsResponse, resource, code| {
            let result = DescribeConfigsResult::default().with_resource_type(resource.resource_type);
            let result = result.with_resource_name(resource.resource_name);
            answer.results.push(result.with_error_code(code).with_error_message(None));
        },
    )
});

authorized!(AlterConfigsRequest => AlterConfigsResponse, |request, access| {
    take_denied(
        &mut request.resources,
        |resource| check_config(access, resource.resource_type, &resource.resource_name),
        |answer: &mut AlterConfigsResponse, resource, code| {
            let result = AlterConfigsResourceResponse::default().with_resource_type(resource.resource_type);
            let result = result.with_resource_name(resource.resource_name);
            answer.responses.push(result.with_error_code(code).with_error_message(None));
        },
    )
});

authorized!(IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, |request, access| {
    take_denied(
        &mut request.resources,
        |resource| check_config(access, resource.resource_type, &resource.resource_name),
        |answer: &mut IncrementalAlterConfigsResponse, resource, code| {
            let result = incremental_alter_configs_response::AlterConfigsResourceResponse::default();
            let result = result.with_resource_type(resource.resource_type).with_resource_name(resource.resource_name);
            answer.responses.push(result.with_error_code(code).with_error_message(None));
        },
    )
});

mod share;
