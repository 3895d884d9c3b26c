//! The frozen list of the paths below `ottla::api`.

pub use ottla_api::{
    Body, Connection, Context, LeaderTierTopic as LedTierTopic, MirrorControl as MirrorDesk, Reply, ServiceParts,
    Services, SupportedFeature, apis, apis_markdown, check_settings, in_process_client,
    summarize_bucket as survey_bucket, summarize_tier as survey_tier, supported_features, verify_produced,
};

pub mod acl_authorizer {
    pub use ottla_broker::acl_authorizer::AclAuthorizer;
}

pub mod alterations {
    pub use ottla_api::alterations::{RequestedAlteration, alter, invalid};
}

pub mod audit_limit {
    pub use ottla_broker::audit_limit::AuditLimit;
}

pub mod authentication {
    pub use ottla_api::authentication::{Admission, SaslSession, log_in};
    pub use ottla_broker::logins::fake_salt_key as disguise;
}

pub mod authorizer {
    pub use ottla_api::authorizer::{
        Access, AclRequirement as Requirement, CLUSTER_NAME, Operation, Permissions as Rights, ResourceType,
    };
    pub use ottla_broker::authorizer::{AuthorizationAction as Question, Authorizer, Requester};
}

pub mod broker_peers {
    #[allow(deprecated)]
    pub use ottla_broker::legacy::BrokerPeers;
}

pub mod config_changes {
    pub use ottla_api::config_changes::{
        SettingLookupFn as RowOf, broker_changes, changes, check_well_formed as check_form,
    };

    pub mod operation {
        pub use ottla_api::config_changes::operation::{APPEND, DELETE, SET, SUBTRACT};
    }
}

pub mod config_views {
    pub use ottla_api::config_views::{ConfigDetailOptions as Detail, created, described, logger};

    pub mod resource {
        pub use ottla_api::config_views::resource::{ALL, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
    }
}

pub mod context {
    pub use ottla_api::context::{ClientSoftware, Connection, Context, ServiceParts, Services};
}

pub mod deadlines {
    pub use ottla_broker::deadlines::{millis, reconciled, within, write_timeout, write_timeout as write_patience};
}

pub mod dispatch {
    pub use ottla_api::dispatch::{DispatchOutcome, dispatch};
}

pub mod endpoints {
    pub use ottla_broker::endpoints::{
        any_live_broker, brokers, endpoint, is_reachable, live_brokers, offline_replicas, visible_leader,
    };
}

pub mod faults {
    pub use ottla_api::faults::{
        FaultEffect, InjectedFault as OrderedFault, REQUEST_FAULTS_MAX, RequestFault, RequestFaults,
    };
}

pub mod features {
    pub use ottla_api::features::{SupportedFeature, supported_features};
}

pub mod fetch_body {
    pub use ottla_api::fetch_body::{
        CURRENT_LEADER_SINCE as NAMES_LEADERS_SINCE, FetchResponseBody as Fetched, FetchedPartition,
    };
}

pub mod fetch_session {
    pub use ottla_broker::fetch_session::{
        FetchKey, FetchPlan, FetchReader, FetchSession, FetchSessions, SessionRequest,
    };
}

pub mod forward {
    pub use ottla_api::forward::{ForwardOutcome as Forwarded, client_connection, forward, forward_part, may_retry};
    pub use ottla_broker::Forwarding;
}

pub mod handlers {
    pub mod add_offsets_to_txn {
        pub use ottla_api::handlers::add_offsets_to_txn::handle;
    }

    pub mod add_partitions_to_txn {
        pub use ottla_api::handlers::add_partitions_to_txn::handle;
    }

    pub mod add_raft_voter {
        pub use ottla_api::handlers::add_raft_voter::handle;
    }

    pub mod allocate_producer_ids {
        pub use ottla_api::handlers::allocate_producer_ids::handle;
    }

    pub mod alter_client_quotas {
        pub use ottla_api::handlers::alter_client_quotas::handle;
    }

    pub mod alter_configs {
        pub use ottla_api::handlers::alter_configs::handle;
    }

    pub mod alter_partition {
        pub use ottla_api::handlers::alter_partition::handle;
    }

    pub mod alter_partition_reassignments {
        pub use ottla_api::handlers::alter_partition_reassignments::handle;
    }

    pub mod alter_replica_log_dirs {
        pub use ottla_api::handlers::alter_replica_log_dirs::handle;
    }

    pub mod alter_share_group_offsets {
        pub use ottla_api::handlers::alter_share_group_offsets::handle;
    }

    pub mod alter_user_scram_credentials {
        pub use ottla_api::handlers::alter_user_scram_credentials::handle;
    }

    pub mod api_versions {
        pub use ottla_api::handlers::api_versions::{handle, unknown_version};
    }

    pub mod assign_replicas_to_dirs {
        pub use ottla_api::handlers::assign_replicas_to_dirs::handle;
    }

    pub mod broker_heartbeat {
        pub use ottla_api::handlers::broker_heartbeat::handle;
    }

    pub mod broker_registration {
        pub use ottla_api::handlers::broker_registration::handle;
    }

    pub mod consumer_group_describe {
        pub use ottla_api::handlers::consumer_group_describe::handle;
    }

    pub mod consumer_group_heartbeat {
        pub use ottla_api::handlers::consumer_group_heartbeat::handle;
    }

    pub mod create_acls {
        pub use ottla_api::handlers::create_acls::handle;
    }

    pub mod create_delegation_token {
        pub use ottla_api::handlers::create_delegation_token::handle;
    }

    pub mod create_partitions {
        pub use ottla_api::handlers::create_partitions::handle;
    }

    pub mod create_topics {
        pub use ottla_api::handlers::create_topics::handle;
    }

    pub mod delete_acls {
        pub use ottla_api::handlers::delete_acls::handle;
    }

    pub mod delete_groups {
        pub use ottla_api::handlers::delete_groups::handle;
    }

    pub mod delete_records {
        pub use ottla_api::handlers::delete_records::handle;
    }

    pub mod delete_share_group_offsets {
        pub use ottla_api::handlers::delete_share_group_offsets::handle;
    }

    pub mod delete_share_group_state {
        pub use ottla_api::handlers::delete_share_group_state::handle;
    }

    pub mod delete_topics {
        pub use ottla_api::handlers::delete_topics::handle;
    }

    pub mod describe_acls {
        pub use ottla_api::handlers::describe_acls::handle;
    }

    pub mod describe_client_quotas {
        pub use ottla_api::handlers::describe_client_quotas::handle;
    }

    pub mod describe_cluster {
        pub use ottla_api::handlers::describe_cluster::handle;
    }

    pub mod describe_configs {
        pub use ottla_api::handlers::describe_configs::handle;
    }

    pub mod describe_delegation_token {
        pub use ottla_api::handlers::describe_delegation_token::handle;
    }

    pub mod describe_groups {
        pub use ottla_api::handlers::describe_groups::handle;
    }

    pub mod describe_log_dirs {
        pub use ottla_api::handlers::describe_log_dirs::handle;
    }

    pub mod describe_producers {
        pub use ottla_api::handlers::describe_producers::handle;
    }

    pub mod describe_quorum {
        pub use ottla_api::handlers::describe_quorum::handle;
    }

    pub mod describe_share_group_offsets {
        pub use ottla_api::handlers::describe_share_group_offsets::handle;
    }

    pub mod describe_topic_partitions {
        pub use ottla_api::handlers::describe_topic_partitions::handle;
    }

    pub mod describe_transactions {
        pub use ottla_api::handlers::describe_transactions::handle;
    }

    pub mod describe_user_scram_credentials {
        pub use ottla_api::handlers::describe_user_scram_credentials::handle;
    }

    pub mod elect_leaders {
        pub use ottla_api::handlers::elect_leaders::handle;
    }

    pub mod end_txn {
        pub use ottla_api::handlers::end_txn::handle;
    }

    pub mod envelope {
        pub use ottla_api::handlers::envelope::handle;
    }

    pub mod expire_delegation_token {
        pub use ottla_api::handlers::expire_delegation_token::handle;
    }

    pub mod fetch {
        pub use ottla_api::handlers::fetch::handle;
    }

    pub mod find_coordinator {
        pub use ottla_api::handlers::find_coordinator::handle;
    }

    pub mod get_telemetry_subscriptions {
        pub use ottla_api::handlers::get_telemetry_subscriptions::handle;
    }

    pub mod heartbeat {
        pub use ottla_api::handlers::heartbeat::handle;
    }

    pub mod incremental_alter_configs {
        pub use ottla_api::handlers::incremental_alter_configs::handle;
    }

    pub mod init_producer_id {
        pub use ottla_api::handlers::init_producer_id::handle;
    }

    pub mod initialize_share_group_state {
        pub use ottla_api::handlers::initialize_share_group_state::handle;
    }

    pub mod join_group {
        pub use ottla_api::handlers::join_group::handle;
    }

    pub mod leave_group {
        pub use ottla_api::handlers::leave_group::handle;
    }

    pub mod list_config_resources {
        pub use ottla_api::handlers::list_config_resources::handle;
    }

    pub mod list_groups {
        pub use ottla_api::handlers::list_groups::handle;
    }

    pub mod list_offsets {
        pub use ottla_api::handlers::list_offsets::handle;
    }

    pub mod list_partition_reassignments {
        pub use ottla_api::handlers::list_partition_reassignments::handle;
    }

    pub mod list_transactions {
        pub use ottla_api::handlers::list_transactions::handle;
    }

    pub mod metadata {
        pub use ottla_api::handlers::metadata::handle;
    }

    pub mod offset_commit {
        pub use ottla_api::handlers::offset_commit::handle;
    }

    pub mod offset_delete {
        pub use ottla_api::handlers::offset_delete::handle;
    }

    pub mod offset_fetch {
        pub use ottla_api::handlers::offset_fetch::handle;
    }

    pub mod offset_for_leader_epoch {
        pub use ottla_api::handlers::offset_for_leader_epoch::handle;
    }

    pub mod produce {
        pub use ottla_api::handlers::produce::handle;
    }

    pub mod push_telemetry {
        pub use ottla_api::handlers::push_telemetry::handle;
    }

    pub mod read_share_group_state {
        pub use ottla_api::handlers::read_share_group_state::handle;
    }

    pub mod read_share_group_state_summary {
        pub use ottla_api::handlers::read_share_group_state_summary::handle;
    }

    pub mod remove_raft_voter {
        pub use ottla_api::handlers::remove_raft_voter::handle;
    }

    pub mod renew_delegation_token {
        pub use ottla_api::handlers::renew_delegation_token::handle;
    }

    pub mod sasl_authenticate {
        pub use ottla_api::handlers::sasl_authenticate::handle;
    }

    pub mod sasl_handshake {
        pub use ottla_api::handlers::sasl_handshake::handle;
    }

    pub mod share_acknowledge {
        pub use ottla_api::handlers::share_acknowledge::handle;
    }

    pub mod share_fetch {
        pub use ottla_api::handlers::share_fetch::handle;
    }

    pub mod share_group_describe {
        pub use ottla_api::handlers::share_group_describe::handle;
    }

    pub mod share_group_heartbeat {
        pub use ottla_api::handlers::share_group_heartbeat::handle;
    }

    pub mod streams_group_describe {
        pub use ottla_api::handlers::streams_group_describe::handle;
    }

    pub mod streams_group_heartbeat {
        pub use ottla_api::handlers::streams_group_heartbeat::handle;
    }

    pub mod streams_group_topology_description_update {
        pub use ottla_api::handlers::streams_group_topology_description_update::handle;
    }

    pub mod sync_group {
        pub use ottla_api::handlers::sync_group::handle;
    }

    pub mod txn_offset_commit {
        pub use ottla_api::handlers::txn_offset_commit::handle;
    }

    pub mod unregister_broker {
        pub use ottla_api::handlers::unregister_broker::handle;
    }

    pub mod unregister_controller {
        pub use ottla_api::handlers::unregister_controller::handle;
    }

    pub mod update_features {
        pub use ottla_api::handlers::update_features::handle;
    }

    pub mod update_raft_voter {
        pub use ottla_api::handlers::update_raft_voter::handle;
    }

    pub mod write_share_group_state {
        pub use ottla_api::handlers::write_share_group_state::handle;
    }

    pub mod write_txn_markers {
        pub use ottla_api::handlers::write_txn_markers::handle;
    }
}

pub mod hosting {}

pub mod internal_topics {
    pub use ottla_broker::internal_topics::TopicCreator;
}

pub mod leader_offsets {
    pub use ottla_broker::leader_offsets::LeaderOffsets;
}

pub mod loggers {
    pub use ottla_broker::loggers::{ApplyFilter, Loggers};
}

pub mod offset_commits {
    pub use ottla_api::offset_commits::{CheckedOffsets, RejectedOffsets as RefusedOffsets, RequestedOffsets};
}

pub mod offset_lookups {
    pub use ottla_broker::offset_lookups::{Lookup, TimestampLookupResult as Located, is_known, locate};

    pub mod special {
        pub use ottla_broker::offset_lookups::special::{
            EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
        };
    }
}

pub mod operations {
    pub use ottla_api::operations::OPERATIONS_OMITTED as NOT_ASKED;
}

pub mod principal {
    pub use ottla_broker::principal::Principal;
}

pub mod producer_ids {
    pub use ottla_broker::producer_ids::ProducerIds;
}

pub mod quotas {
    pub use ottla_broker::quotas::{
        BoundedMeter as Measured, QuotaAccount as Account, Quotas, Reading, Resource, Windows,
    };
}

pub mod redirects {
    pub use ottla_api::redirects::{Node, Redirects};
}

pub mod share {
    #[allow(deprecated)]
    pub use crate::legacy::{follow_share_connections, prune_share_state};
    pub use ottla_api::share::{
        AcknowledgedPartitions, AcknowledgementBatch, AcknowledgementBatch as SaidBatch,
        ShareFetchReply as ShareFetchAnswer, check_partition,
    };
    pub use ottla_broker::share::{
        ByTopic, EPOCH_FINAL, EPOCH_INITIAL, HostedSharePartition, ShareConnection, ShareFetch, ShareGroups,
        ShareMemberId, ShareOffsets, SharePartitionProgress, SharePersister, ShareSessionRequest, ShareStateCall,
        ShareTarget, SharedReads,
    };
}

pub mod stats {
    pub use ottla_api::stats::{ApiStats, ApiStatsSnapshot as ApiReading};
    pub use ottla_broker::logins::FailedLogins;
}

pub mod streams_messages {
    pub use ottla_api::streams_messages::{
        DescribedStreamsGroup, DescribedStreamsMember, DescribedSubtopology, DescribedTasks, DescribedTopology,
        EndpointPartitionsValue, NullableStruct, QueryablePartitions, SentGlobalStore, SentNode, SentSubtopology,
        SentTopology, StatusValue, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
        StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
        StreamsGroupTopologyDescriptionUpdateResponse, TaskOffsetValue, TopologyDescription,
    };
}

pub mod table {
    pub use ottla_api::table::{
        API_VERSIONS, APIS, Api, OLD_VERSIONS, Route, Scope, advertised, apis, apis_markdown, find,
    };
}

pub mod telemetry {
    pub use ottla_broker::telemetry::{
        Client, ClientInstanceGuard as Presence, GrantedSubscription as Granted, Push, Telemetry, TelemetryCounters,
    };
}

pub mod throttling {
    pub use ottla_api::throttling::{MutationThrottle as Mutations, RequestTime, ThrottledUntil, timed};
}

pub mod topic_pages {
    pub use ottla_api::topic_pages::{Page, PageStart};
}

pub mod topic_views {
    pub use ottla_api::topic_views::TopicView;
}

pub mod topics_in_creation {
    pub use ottla_broker::topics_in_creation::{CreationGuard, InflightTopicCreations as TopicsInCreation};
}

pub mod transactions {
    pub use ottla_api::verify_produced;
    #[allow(deprecated)]
    pub use ottla_broker::legacy::TransactionConnections;
    pub use ottla_broker::transactions::{
        TransactionClient, TransactionManager, TxnPartitionsQuery as MembershipQuestion, partitions_of, push_partition,
    };
}

pub mod translate {
    pub use ottla_api::translate::{
        address, broker_ids, from_wire_broker_ids as our_broker_ids, message, sort_as_kafka, text, topic_name,
    };
}
