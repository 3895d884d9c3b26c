//! Every API that this broker serves, one row each, ordered by key.
//!
//! Dispatch, the ApiVersions response and `docs/reference/apis.md` all read this table; nothing else registers an API.
//! A row `api!(key, name, versions, route, handler(Request))` decodes with the protocol crate, awaits
//! `handlers::<handler>::handle(&Context, Request)` and encodes the result: a message of the crate, or a
//! [`ottla_wire::reply::Body`] that the handler encoded itself.
//!
//! Invariants: keys are in ascending order. Every version in a row has a shape in `wire::schema` and is known to the
//! protocol crate, or has a row in `wire::bridge`. The advertised version range covers the served range.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use crate::authorizer::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs, DescribeTokens,
    IdempotentWrite, Read, Write,
};
use crate::authorizer::ResourceType::{Cluster, DelegationToken, Group, Topic, TransactionalId, User};
use crate::authorizer::{Access, AclRequirement};
use crate::context::Context;
use crate::denials::{AccessResult, Authorized};
use crate::dispatch::codec::{DispatchOutcome, decode, decode_in, finish};
use crate::handlers;
use crate::reply::Reply;
use crate::streams_messages::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use ottla_admin::framing::ADMIN_API;
use ottla_base::env::BoxFuture;
use ottla_wire::guard;
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::schema::{self, Direction};

pub struct Api {
    pub key: i16,
    /// The API's name in Kafka.
    pub name: &'static str,
    /// The versions that are always served.
    pub versions: RangeInclusive<i16>,
    /// The lowest version that ApiVersions advertises. It is lower than the lowest served version where old clients
    /// require that.
    pub advertised_min: i16,
    /// True if ApiVersions advertises the highest version only with `unstable.api.versions.enable`.
    pub is_last_unstable: bool,
    /// True if ApiVersions advertises the API only while a client metrics subscription exists.
    pub needs_subscription: bool,
    pub route: Route,
    /// Which listeners serve it.
    pub scope: Scope,
    /// The required permissions, which are the same as in Kafka's broker. There is one requirement per resource type.
    pub requirements: &'static [AclRequirement],
    /// Known limitations, for the generated documentation.
    pub gaps: &'static str,
    pub(super) run: HandlerFn,
    /// Decodes a body and runs its authorization checks, without handling the request.
    pub(super) authorizes: fn(&Access, Bytes),
    decodes: DecodeFn,
}

/// Decodes a request, runs its handler, and encodes the response.
type HandlerFn = fn(Context, Bytes) -> BoxFuture<'static, DispatchOutcome>;

/// Decodes a request, and returns the number of trailing bytes.
type DecodeFn = fn(i16, Bytes) -> Result<usize, String>;

/// Which node handles a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// The broker that received the request.
    Here,
    /// The controller, on behalf of the broker that received the request.
    Controller,
    /// The broker that received the request handles its own part, and the controller handles the rest.
    Split,
}

/// On which listeners an API is served (`listeners` in Kafka's message definitions).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Broker listeners.
    Brokers,
    /// Controller listeners.
    Controllers,
    /// All listeners.
    Both,
}

impl Scope {
    /// Whether this scope includes controller listeners (if `controller` is true) or broker listeners (otherwise).
    pub fn covers(self, controller: bool) -> bool {
        match self {
            Scope::Brokers => !controller,
            Scope::Controllers => controller,
            Scope::Both => true,
        }
    }
}

impl Api {
    const fn on(mut self, scope: Scope) -> Api {
        self.scope = scope;
        self
    }

    /// Decodes a body that [`ottla_wire::guard`] has accepted as a request of `version`, and returns the number of
    /// trailing bytes. This is for tests; the request is not handled.
    pub fn decodes(&self, version: i16, body: Bytes) -> Result<usize, String> {
        (self.decodes)(version, body)
    }

    const fn requires(mut self, requirements: &'static [AclRequirement]) -> Api {
        self.requirements = requirements;
        self
    }

    const fn advertised_from(mut self, version: i16) -> Api {
        self.advertised_min = version;
        self
    }

    const fn last_unstable(mut self) -> Api {
        self.is_last_unstable = true;
        self
    }

    /// The lowest version that is served. `old`: [`OLD_VERSIONS`] is on.
    pub fn served_min(&self, old: bool) -> i16 {
        if old { schema::dropped(self.key).next() } else { None }.unwrap_or(*self.versions.start())
    }

    /// The highest version that ApiVersions advertises.
    pub fn advertised_max(&self, unstable: bool) -> i16 {
        self.versions.end() - i16::from(self.is_last_unstable && !unstable)
    }

    const fn needs_subscription(mut self) -> Api {
        self.needs_subscription = true;
        self
    }

    /// Reuses this row for another API key, which the protocol crate lacks and which has the same wire format.
    const fn under(mut self, key: i16, name: &'static str) -> Api {
        self.key = key;
        self.name = name;
        self
    }

    const fn gaps(mut self, gaps: &'static str) -> Api {
        self.gaps = gaps;
        self
    }
}

/// The key of ApiVersions, which gets a response in any version.
pub const API_VERSIONS: i16 = 18;

/// The setting that also enables the versions in [`schema::dropped`].
pub const OLD_VERSIONS: &str = "ottla.old.request.versions.enable";

macro_rules! api {
    ($key:literal, $name:literal, $min:literal ..= $max:literal, $route:ident, $handler:ident($request:ident)) => {{
        const { assert!(<$request as Request>::KEY == $key, "the key and the request of a row differ") };
        fn run(ctx: Context, body: Bytes) -> BoxFuture<'static, DispatchOutcome> {
            Box::pin(async move {
                let Some(mut request) = decode::<$request>(&ctx, body) else { return DispatchOutcome::Close };
                let verdict = ctx.access().map_or(AccessResult::Allowed, |access| request.authorize(&access));
                if let AccessResult::Denied(answer) = verdict {
                    return finish(ctx, Reply::Now(answer));
                }
                ctx.record_ids(&request);
                let reply = handlers::$handler::handle(&ctx, request).await;
                finish(ctx, verdict.complete(reply))
            })
        }
        fn authorizes(access: &Access, body: Bytes) {
            if let Ok((mut request, _)) = decode_in::<$request>($key, access.version, body) {
                request.authorize(access);
            }
        }
        fn decodes(version: i16, body: Bytes) -> Result<usize, String> {
            decode_in::<$request>($key, version, body).map(|(_, left)| left.len())
        }
        Api {
            key: $key,
            name: $name,
            versions: RangeInclusive::new($min, $max),
            advertised_min: $min,
            is_last_unstable: false,
            needs_subscription: false,
            route: Route::$route,
            scope: Scope::Brokers,
            requirements: &[],
            gaps: "",
            run,
            authorizes,
            decodes,
        }
    }};
}

pub static APIS: &[Api] = &[
    // Clients based on librdkafka turn features off unless they see the oldest versions (KAFKA-18659).
    api!(0, "Produce", 3..=13, Here, produce(ProduceRequest))
        .requires(&[Write.on(TransactionalId), Write.on(Topic)])
        .advertised_from(0),
    api!(1, "Fetch", 4..=18, Here, fetch(FetchRequest)).requires(&[Read.on(Topic), ClusterAction.on(Cluster)]),
    api!(2, "ListOffsets", 1..=11, Here, list_offsets(ListOffsetsRequest)).requires(&[Describe.on(Topic)]),
    api!(3, "Metadata", 0..=13, Here, metadata(MetadataRequest)).requires(&[Describe.on(Topic)]),
    api!(8, "OffsetCommit", 2..=10, Here, offset_commit(OffsetCommitRequest))
        .requires(&[Read.on(Group), Read.on(Topic)]),
    api!(9, "OffsetFetch", 1..=10, Here, offset_fetch(OffsetFetchRequest))
        .requires(&[Describe.on(Group), Describe.on(Topic)]),
    api!(10, "FindCoordinator", 0..=6, Here, find_coordinator(FindCoordinatorRequest)).requires(&[
        Describe.on(Group),
        Describe.on(TransactionalId),
        ClusterAction.on(Cluster),
    ]),
    api!(11, "JoinGroup", 0..=9, Here, join_group(JoinGroupRequest)).requires(&[Read.on(Group)]),
    api!(12, "Heartbeat", 0..=4, Here, heartbeat(HeartbeatRequest)).requires(&[Read.on(Group)]),
    api!(13, "LeaveGroup", 0..=5, Here, leave_group(LeaveGroupRequest)).requires(&[Read.on(Group)]),
    api!(14, "SyncGroup", 0..=5, Here, sync_group(SyncGroupRequest)).requires(&[Read.on(Group)]),
    api!(15, "DescribeGroups", 0..=6, Here, describe_groups(DescribeGroupsRequest)).requires(&[Describe.on(Group)]),
    api!(16, "ListGroups", 0..=5, Here, list_groups(ListGroupsRequest))
        .requires(&[Describe.on(Group).or_on_cluster(Describe)]),
    api!(17, "SaslHandshake", 0..=1, Here, sasl_handshake(SaslHandshakeRequest)).on(Scope::Both),
    api!(18, "ApiVersions", 0..=5, Here, api_versions(ApiVersionsRequest)).on(Scope::Both),
    api!(19, "CreateTopics", 2..=7, Controller, create_topics(CreateTopicsRequest))
        .requires(&[Create.on(Topic).or_on_cluster(Create)])
        .on(Scope::Both),
    api!(20, "DeleteTopics", 1..=6, Controller, delete_topics(DeleteTopicsRequest))
        .requires(&[Delete.on(Topic).or_on_cluster(Delete)])
        .on(Scope::Both),
    api!(21, "DeleteRecords", 0..=2, Here, delete_records(DeleteRecordsRequest)).requires(&[Delete.on(Topic)]),
    api!(22, "InitProducerId", 0..=6, Here, init_producer_id(InitProducerIdRequest))
        .requires(&[Write.on(TransactionalId), IdempotentWrite.on(Cluster)])
        .last_unstable()
        .gaps("two-phase commit (KIP-939) is not supported: KeepPreparedTxn=true fails with UNSUPPORTED_VERSION"),
    api!(23, "OffsetForLeaderEpoch", 2..=4, Here, offset_for_leader_epoch(OffsetForLeaderEpochRequest))
        .requires(&[Describe.on(Topic).or_on_cluster(ClusterAction)]),
    api!(24, "AddPartitionsToTxn", 0..=5, Here, add_partitions_to_txn(AddPartitionsToTxnRequest)).requires(&[
        Write.on(TransactionalId),
        Write.on(Topic),
        ClusterAction.on(Cluster),
    ]),
    api!(25, "AddOffsetsToTxn", 0..=4, Here, add_offsets_to_txn(AddOffsetsToTxnRequest))
        .requires(&[Write.on(TransactionalId), Read.on(Group)]),
    api!(26, "EndTxn", 0..=5, Here, end_txn(EndTxnRequest)).requires(&[Write.on(TransactionalId)]),
    api!(27, "WriteTxnMarkers", 1..=2, Here, write_txn_markers(WriteTxnMarkersRequest))
        .requires(&[ClusterAction.on(Cluster).or_on_cluster(Alter)]),
    api!(28, "TxnOffsetCommit", 0..=6, Here, txn_offset_commit(TxnOffsetCommitRequest)).requires(&[
        Write.on(TransactionalId),
        Read.on(Group),
        Read.on(Topic),
    ]),
    api!(29, "DescribeAcls", 1..=3, Here, describe_acls(DescribeAclsRequest))
        .requires(&[Describe.on(Cluster)])
        .on(Scope::Both),
    api!(30, "CreateAcls", 1..=3, Controller, create_acls(CreateAclsRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(31, "DeleteAcls", 1..=3, Controller, delete_acls(DeleteAclsRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(32, "DescribeConfigs", 1..=4, Here, describe_configs(DescribeConfigsRequest))
        .requires(&[DescribeConfigs.on(Topic), DescribeConfigs.on(Group), DescribeConfigs.on(Cluster)])
        .on(Scope::Both),
    api!(33, "AlterConfigs", 0..=2, Split, alter_configs(AlterConfigsRequest))
        .requires(&[AlterConfigs.on(Topic), AlterConfigs.on(Group), AlterConfigs.on(Cluster)])
        .on(Scope::Both),
    api!(34, "AlterReplicaLogDirs", 1..=2, Here, alter_replica_log_dirs(AlterReplicaLogDirsRequest))
        .requires(&[Alter.on(Cluster)]),
    api!(35, "DescribeLogDirs", 1..=5, Here, describe_log_dirs(DescribeLogDirsRequest))
        .requires(&[Describe.on(Cluster)]),
    api!(36, "SaslAuthenticate", 0..=2, Here, sasl_authenticate(SaslAuthenticateRequest)).on(Scope::Both),
    api!(37, "CreatePartitions", 0..=3, Controller, create_partitions(CreatePartitionsRequest))
        .requires(&[Alter.on(Topic)])
        .on(Scope::Both),
    api!(38, "CreateDelegationToken", 1..=3, Controller, create_delegation_token(CreateDelegationTokenRequest))
        .requires(&[CreateTokens.on(User)])
        .on(Scope::Both),
    api!(39, "RenewDelegationToken", 1..=2, Controller, renew_delegation_token(RenewDelegationTokenRequest))
        .on(Scope::Both),
    api!(40, "ExpireDelegationToken", 1..=2, Controller, expire_delegation_token(ExpireDelegationTokenRequest))
        .on(Scope::Both),
    api!(41, "DescribeDelegationToken", 1..=3, Here, describe_delegation_token(DescribeDelegationTokenRequest))
        .requires(&[Describe.on(DelegationToken), DescribeTokens.on(User)])
        .on(Scope::Both),
    api!(42, "DeleteGroups", 0..=3, Here, delete_groups(DeleteGroupsRequest)).requires(&[Delete.on(Group)]),
    api!(43, "ElectLeaders", 0..=2, Controller, elect_leaders(ElectLeadersRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(44, "IncrementalAlterConfigs", 0..=1, Split, incremental_alter_configs(IncrementalAlterConfigsRequest))
        .requires(&[AlterConfigs.on(Topic), AlterConfigs.on(Group), AlterConfigs.on(Cluster)])
        .on(Scope::Both),
    api!(
        45,
        "AlterPartitionReassignments",
        0..=1,
        Controller,
        alter_partition_reassignments(AlterPartitionReassignmentsRequest)
    )
    .requires(&[Alter.on(Cluster)])
    .on(Scope::Both),
    api!(
        46,
        "ListPartitionReassignments",
        0..=0,
        Controller,
        list_partition_reassignments(ListPartitionReassignmentsRequest)
    )
    .requires(&[Describe.on(Cluster)])
    .on(Scope::Both),
    api!(47, "OffsetDelete", 0..=0, Here, offset_delete(OffsetDeleteRequest))
        .requires(&[Delete.on(Group), Read.on(Topic)]),
    api!(48, "DescribeClientQuotas", 0..=1, Here, describe_client_quotas(DescribeClientQuotasRequest))
        .requires(&[DescribeConfigs.on(Cluster)]),
    api!(49, "AlterClientQuotas", 0..=1, Controller, alter_client_quotas(AlterClientQuotasRequest))
        .requires(&[AlterConfigs.on(Cluster)])
        .on(Scope::Both),
    api!(
        50,
        "DescribeUserScramCredentials",
        0..=0,
        Here,
        describe_user_scram_credentials(DescribeUserScramCredentialsRequest)
    )
    .requires(&[Describe.on(Cluster)]),
    api!(
        51,
        "AlterUserScramCredentials",
        0..=0,
        Controller,
        alter_user_scram_credentials(AlterUserScramCredentialsRequest)
    )
    .requires(&[Alter.on(Cluster)])
    .on(Scope::Both),
    api!(55, "DescribeQuorum", 0..=2, Controller, describe_quorum(DescribeQuorumRequest))
        .requires(&[Describe.on(Cluster)])
        .on(Scope::Both),
    api!(56, "AlterPartition", 2..=3, Here, alter_partition(AlterPartitionRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(57, "UpdateFeatures", 0..=2, Controller, update_features(UpdateFeaturesRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(58, "Envelope", 0..=0, Here, envelope(EnvelopeRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(60, "DescribeCluster", 0..=2, Here, describe_cluster(DescribeClusterRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(61, "DescribeProducers", 0..=0, Here, describe_producers(DescribeProducersRequest))
        .requires(&[Read.on(Topic)]),
    api!(62, "BrokerRegistration", 0..=4, Here, broker_registration(BrokerRegistrationRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(63, "BrokerHeartbeat", 0..=2, Here, broker_heartbeat(BrokerHeartbeatRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(64, "UnregisterBroker", 0..=0, Controller, unregister_broker(UnregisterBrokerRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(65, "DescribeTransactions", 0..=0, Here, describe_transactions(DescribeTransactionsRequest))
        .requires(&[Describe.on(TransactionalId)]),
    api!(66, "ListTransactions", 0..=2, Here, list_transactions(ListTransactionsRequest))
        .requires(&[Describe.on(TransactionalId)]),
    api!(67, "AllocateProducerIds", 0..=0, Here, allocate_producer_ids(AllocateProducerIdsRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(68, "ConsumerGroupHeartbeat", 0..=1, Here, consumer_group_heartbeat(ConsumerGroupHeartbeatRequest))
        .requires(&[Read.on(Group), Describe.on(Topic)]),
    api!(69, "ConsumerGroupDescribe", 0..=1, Here, consumer_group_describe(ConsumerGroupDescribeRequest))
        .requires(&[Describe.on(Group), Describe.on(Topic)]),
    // librdkafka logs a warning at every startup if these APIs are advertised but it has no metrics to push.
    api!(71, "GetTelemetrySubscriptions", 0..=0, Here, get_telemetry_subscriptions(GetTelemetrySubscriptionsRequest))
        .needs_subscription(),
    api!(72, "PushTelemetry", 0..=0, Here, push_telemetry(PushTelemetryRequest)).needs_subscription(),
    api!(73, "AssignReplicasToDirs", 0..=0, Here, assign_replicas_to_dirs(AssignReplicasToDirsRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(74, "ListConfigResources", 0..=1, Here, list_config_resources(ListConfigResourcesRequest))
        .requires(&[DescribeConfigs.on(Cluster)]),
    api!(75, "DescribeTopicPartitions", 0..=0, Here, describe_topic_partitions(DescribeTopicPartitionsRequest))
        .requires(&[Describe.on(Topic)]),
    api!(76, "ShareGroupHeartbeat", 1..=1, Here, share_group_heartbeat(ShareGroupHeartbeatRequest))
        .requires(&[Read.on(Group), Describe.on(Topic)]),
    api!(77, "ShareGroupDescribe", 1..=1, Here, share_group_describe(ShareGroupDescribeRequest))
        .requires(&[Describe.on(Group), Describe.on(Topic)]),
    api!(78, "ShareFetch", 1..=2, Here, share_fetch(ShareFetchRequest)).requires(&[Read.on(Group), Read.on(Topic)]),
    api!(79, "ShareAcknowledge", 1..=2, Here, share_acknowledge(ShareAcknowledgeRequest))
        .requires(&[Read.on(Group), Read.on(Topic)]),
    api!(80, "AddRaftVoter", 0..=1, Controller, add_raft_voter(AddRaftVoterRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(81, "RemoveRaftVoter", 0..=0, Controller, remove_raft_voter(RemoveRaftVoterRequest))
        .requires(&[Alter.on(Cluster)])
        .on(Scope::Both),
    api!(82, "UpdateRaftVoter", 0..=0, Here, update_raft_voter(UpdateRaftVoterRequest))
        .requires(&[ClusterAction.on(Cluster)])
        .on(Scope::Controllers),
    api!(83, "InitializeShareGroupState", 0..=0, Here, initialize_share_group_state(InitializeShareGroupStateRequest))
        .requires(&[ClusterAction.on(Cluster)]),
    api!(84, "ReadShareGroupState", 0..=0, Here, read_share_group_state(ReadShareGroupStateRequest))
        .requires(&[ClusterAction.on(Cluster)]),
    api!(85, "WriteShareGroupState", 0..=1, Here, write_share_group_state(WriteShareGroupStateRequest))
        .requires(&[ClusterAction.on(Cluster)]),
    api!(86, "DeleteShareGroupState", 0..=0, Here, delete_share_group_state(DeleteShareGroupStateRequest))
        .requires(&[ClusterAction.on(Cluster)]),
    api!(
        87,
        "ReadShareGroupStateSummary",
        0..=1,
        Here,
        read_share_group_state_summary(ReadShareGroupStateSummaryRequest)
    )
    .requires(&[ClusterAction.on(Cluster)]),
    api!(88, "StreamsGroupHeartbeat", 0..=1, Here, streams_group_heartbeat(StreamsGroupHeartbeatRequest))
        .requires(&[Read.on(Group), Describe.on(Topic)]),
    api!(89, "StreamsGroupDescribe", 0..=1, Here, streams_group_describe(StreamsGroupDescribeRequest))
        .requires(&[Describe.on(Group), Describe.on(Topic)]),
    api!(90, "DescribeShareGroupOffsets", 0..=1, Here, describe_share_group_offsets(DescribeShareGroupOffsetsRequest))
        .requires(&[Describe.on(Group), Describe.on(Topic)]),
    api!(91, "AlterShareGroupOffsets", 0..=0, Here, alter_share_group_offsets(AlterShareGroupOffsetsRequest))
        .requires(&[Read.on(Group), Read.on(Topic)]),
    api!(92, "DeleteShareGroupOffsets", 0..=0, Here, delete_share_group_offsets(DeleteShareGroupOffsetsRequest))
        .requires(&[Delete.on(Group), Read.on(Topic)]),
    api!(
        93,
        "StreamsGroupTopologyDescriptionUpdate",
        0..=0,
        Here,
        streams_group_topology_description_update(StreamsGroupTopologyDescriptionUpdateRequest)
    )
    .requires(&[Read.on(Group)])
    .gaps("always returns an error: Ottla does not support the plugins that store Kafka Streams topology descriptions"),
    api!(64, "UnregisterBroker", 0..=0, Controller, unregister_controller(UnregisterBrokerRequest))
        .requires(&[Alter.on(Cluster)])
        .under(94, "UnregisterController")
        .on(Scope::Both)
        .gaps(
            "never unregisters a controller. The request fails for a quorum voter, and succeeds with no effect for any \
             other ID",
        ),
];

/// The row with this key.
pub fn find(key: i16) -> Option<&'static Api> {
    APIS.binary_search_by_key(&key, |api| api.key).ok().map(|index| &APIS[index])
}

/// A request with a valid header, version and body.
pub(super) enum Admitted {
    Call {
        api: &'static Api,
        request: WireRequestHeader,
        body: Bytes,
    },
    /// An admin request outside Kafka's APIs. It has no row here, because [`crate::admin`] has its own table.
    AdminRequest {
        request: WireRequestHeader,
        body: Bytes,
    },
    /// An ApiVersions request with an unknown version. It still gets a response, so that the client can choose a lower
    /// version (KIP-511).
    UnknownApiVersions {
        correlation_id: i32,
    },
}

/// Parses the header, finds the API's row and validates the body; pure. The error is a message for the log.
pub(super) fn admit(frame: &Bytes, controller: bool) -> Result<Admitted, String> {
    admit_old(frame, controller, || false)
}

/// Like [`admit`], but also admits a version that Kafka 4 has dropped if `old` returns true. `old` is called only for
/// such versions.
pub(super) fn admit_old(frame: &Bytes, controller: bool, old: impl FnOnce() -> bool) -> Result<Admitted, String> {
    let (request, body) = header::parse(frame).map_err(|malformed| format!("request header: {malformed}"))?;
    let WireRequestHeader { api_key, version, correlation_id, .. } = request;
    if api_key == ADMIN_API && version == 0 && !controller {
        return Ok(Admitted::AdminRequest { request, body });
    }
    let Some(api) = find(api_key).filter(|api| api.scope.covers(controller)) else {
        return Err(format!("invalid API key {api_key} on this listener"));
    };
    if !(api.versions.contains(&version) || (schema::dropped(api_key).contains(&version) && old())) {
        if api_key == API_VERSIONS {
            return Ok(Admitted::UnknownApiVersions { correlation_id });
        }
        return Err(format!("{} version {version} is not supported", api.name));
    }
    let Some(shape) = schema::request(api_key, version) else {
        return Err(format!("cannot parse {} version {version}: the broker has no schema for this version", api.name));
    };
    guard::walk(shape, &body).map_err(|malformed| format!("{} version {version}: {malformed}", api.name))?;
    Ok(Admitted::Call { api, request, body })
}

/// Returns the rows that ApiVersions advertises on a controller or broker listener. `subscribed` is true if a client
/// metrics subscription exists.
pub fn advertised(controller: bool, subscribed: bool) -> impl Iterator<Item = &'static Api> {
    APIS.iter().filter(move |api| api.scope.covers(controller) && (subscribed || !api.needs_subscription))
}

/// Key and name of every row.
pub fn apis() -> impl Iterator<Item = (i16, &'static str)> {
    APIS.iter().map(|api| (api.key, api.name))
}

/// The text of `docs/reference/apis.md`: what is served, and what Kafka 4.4 serves beyond it.
pub fn apis_markdown() -> String {
    let mut text = String::from(
        "# APIs\n\nGenerated from `src/api/table.rs`; do not edit. The *Versions* column lists the API versions that \
         Ottla supports. The *Kafka 4.4* column lists the API versions that Kafka 4.4 supports. *Listeners* shows \
         whether the API is available on broker listeners, controller listeners or both. *Handled by* shows which node \
         processes the request: the broker that receives the request, a controller, or both. Versions marked *old* \
         require `ottla.old.request.versions.enable`: see [old clients](../develop/old-clients.md).\n\n| key | name | \
         versions | Kafka 4.4 | listeners | handled by | limitations |\n|---|---|---|---|---|---|---|\n",
    );
    for api in APIS {
        let decided = match api.route {
            Route::Here if api.scope == Scope::Controllers => "controller",
            Route::Here => "broker",
            Route::Controller => "controller",
            Route::Split => "broker, controller",
        };
        let scope = match api.scope {
            Scope::Brokers => "brokers",
            Scope::Controllers => "controllers",
            Scope::Both => "both",
        };
        let old = schema::dropped(api.key);
        let advertised = if !old.is_empty() {
            format!(" (old: {})", versions(&(old.start..=old.end - 1)))
        } else if api.advertised_min < *api.versions.start() {
            format!(" (advertised from {})", api.advertised_min)
        } else if api.is_last_unstable {
            format!(" ({} only with `unstable.api.versions.enable`)", api.versions.end())
        } else if api.needs_subscription {
            " (advertised while a client-metrics subscription exists)".to_owned()
        } else {
            String::new()
        };
        let versions = versions(&api.versions);
        let kafka = kafka_versions(api.key);
        let key = api.key;
        let name = api.name;
        let gaps = api.gaps;
        // Writing to a string cannot fail.
        let _ = writeln!(text, "| {key} | {name} | {versions}{advertised} | {kafka} | {scope} | {decided} | {gaps} |");
    }
    let missing: Vec<String> = missing_apis().map(|(key, name)| format!("{name} ({key})")).collect();
    let _ = write!(text, "\nNot supported: {}.\n", missing.join(", "));
    text
}

fn versions(range: &RangeInclusive<i16>) -> String {
    if range.start() == range.end() { range.start().to_string() } else { format!("{}-{}", range.start(), range.end()) }
}

fn kafka_versions(key: i16) -> String {
    let of_key = || schema::messages().filter(|message| message.api_key == key);
    let min = of_key().map(|message| message.version_min).min();
    let max = of_key().map(|message| message.version_max).max();
    min.zip(max).map_or_else(String::new, |(min, max)| versions(&(min..=max)))
}

fn missing_apis() -> impl Iterator<Item = (i16, &'static str)> {
    let mut last = None;
    schema::messages()
        .filter(|message| message.direction == Direction::Request && find(message.api_key).is_none())
        .map(|message| (message.api_key, message.name))
        .filter(move |api| last.replace(*api) != Some(*api))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::generate::Generator;

    #[test]
    fn rows_ascend_and_agree_with_the_shapes() {
        assert!(APIS.is_sorted_by(|a, b| a.key < b.key));
        for api in APIS {
            assert_eq!(schema::api_name(api.key), Some(api.name));
            assert!(api.advertised_min <= *api.versions.start());
            for version in api.versions.clone() {
                assert!(schema::request(api.key, version).is_some(), "{} v{version}", api.name);
                assert!(schema::response(api.key, version).is_some(), "{} v{version}", api.name);
            }
        }
        assert!(find(API_VERSIONS).is_some_and(|api| api.name == "ApiVersions"));
        assert!(find(4).is_none());
    }

    #[test]
    fn the_document_names_every_api_once() {
        let text = apis_markdown();
        let cells: Vec<usize> =
            text.lines().filter(|line| line.starts_with('|')).map(|line| line.matches('|').count()).collect();
        assert_eq!(cells, vec![8; APIS.len() + 2], "every row has a cell for every heading");
        assert!(text.contains("| 0 | Produce | 3-13 (advertised from 0) | 3-13 | brokers | broker |  |"), "{text}");
        assert!(text.contains("| 75 | DescribeTopicPartitions | 0 | 0 | brokers | broker |"));
        for name in schema::messages().map(|message| message.name) {
            let times = |pattern: String| text.matches(&pattern).count();
            assert_eq!(times(format!("| {name} |")) + times(format!(" {name} (")), 1, "{name}");
        }
    }

    #[test]
    fn what_passes_the_guard_decodes() {
        let versions =
            |api: &'static Api| (api.served_min(true)..=*api.versions.end()).map(move |version| (api, version));
        for (api, version) in APIS.iter().flat_map(versions) {
            let shape = schema::request(api.key, version).unwrap();
            let mut generator = Generator::new(u64::from(version as u16));
            for _ in 0..100 {
                let body = generator.body(shape);
                assert_eq!(guard::walk(shape, &body), Ok(body.len()));
                assert_eq!(api.decodes(version, body.clone()), Ok(0), "{} v{version}: {body:?}", api.name);
                let mut spoiled = body.to_vec();
                generator.mutate(&mut spoiled);
                if guard::walk(shape, &spoiled).is_ok() {
                    // May be refused, for example for its UTF-8; must not panic or ask for the moon.
                    let _ = api.decodes(version, spoiled.into());
                }
            }
        }
    }
}
