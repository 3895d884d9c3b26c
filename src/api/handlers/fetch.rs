//! Fetch (1), versions 4–18.
//!
//! * v4 isolation level, v5 log start offset, v7 sessions, v9 leader epoch, v11 rack, v12 flexible with diverging
//!   epochs, v13 topic IDs, v15 replica state, v16 the current leader of partitions that this broker does not lead
//!   (KIP-951), v17 directory IDs, v18 the follower's high watermark. Before v6 a disk failure is reported as
//!   NOT_LEADER_OR_FOLLOWER, because clients retry that error.
//! * From v11 on a follower may serve a consumer, and the leader may redirect a consumer to a follower in its rack
//!   (KIP-392).
//! * If a client exceeds its quota, the response is empty, as if nothing had been fetched, and the client repeats its
//!   request later. Client quotas do not apply to followers.
//! * Not in Kafka: a follower can send its durable end offsets with a fetch or as a standalone report, and a broker can
//!   fetch for a repair ([`private_fields`]).
//! * Not in Kafka: a consumer never receives a stored batch that has no records. How it is replaced depends on the
//!   version (`fetch_gaps`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::messages::FetchRequest;

use crate::context::Context;
use crate::fetch_body::{CURRENT_LEADER_SINCE, FetchResponseBody, FetchedPartition};
use crate::fetch_gaps::{gap_format, without_gaps};
use crate::redirects::Redirects;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_broker::fetch_session::{FetchKey, FetchReader, SessionRequest, changed_streamed, stream_records};
use ottla_config::later_settings;
use ottla_metadata::ClusterImage;
use ottla_partitions::{
    DeferredBatches, DiskMaintenance, Fetch, FetchParams, FetchTarget, Isolation, Partition, PartitionFetch, Read,
    brokers_in_rack, count_streamed, private_fields, take_deferred,
};
use ottla_wire::reply::Body;

/// The replica id of Kafka's debugging consumer, which reads up to the log end.
const DEBUGGING_CONSUMER: i32 = -2;
/// From this version on a consumer may read from followers (KIP-392).
const FOLLOWER_FETCH_SINCE: i16 = 11;
/// The first version in which clients understand KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_SINCE: i16 = 6;
/// From this version on there are sessions, and the response has a field for their errors.
const SESSIONS_SINCE: i16 = 7;
const SESSION_ERRORS: [ErrorCode; 3] =
    [ErrorCode::FetchSessionIdNotFound, ErrorCode::InvalidFetchSessionEpoch, ErrorCode::FetchSessionTopicIdError];
/// Bytes of a response without partitions, and of a partition without records.
const RESPONSE_BYTES: usize = 20;
const PARTITION_BYTES: usize = 40;

pub async fn handle(ctx: &Context, request: FetchRequest) -> Reply<Body> {
    let version = ctx.request.version;
    let services = ctx.services.clone();
    let replica = if version >= 15 { request.replica_state.replica_id.0 } else { request.replica_id.0 };
    let is_follower = replica >= 0;
    let is_repair = replica == DEBUGGING_CONSUMER && private_fields::is_repair(&request);
    let image = services.metadata.image();
    // The generator has a node-wide lock, and only a new session needs an ID.
    let random = if request.session_epoch == 0 { services.env.random_u64() } else { 0 };
    let requested = SessionRequest::read(&request, version, is_follower, (services.env.wall_ms() as u64, random));
    let params = params(ctx, &request, replica, &image);
    let gap_format = gap_format(&request, version, replica);
    if is_follower && private_fields::is_sync_report(&request) {
        // The sync report takes effect immediately, even if the follower's previous fetch is still waiting.
        Fetch::new(&services.env, params, find(ctx, is_follower, &requested.wanted)).note_synced();
        return Reply::Now(empty(version, ErrorCode::None, 0, 0));
    }
    DiskMaintenance(&services.partitions).record_full_directories(BrokerId(replica), &request);
    let plan = match ctx.fault_among(if version >= SESSIONS_SINCE { &SESSION_ERRORS } else { &[] }) {
        Some(error) => Err(error),
        None if replica < DEBUGGING_CONSUMER => Err(ErrorCode::InvalidRequest),
        None => services.fetch_sessions.begin(requested),
    };
    let mut plan = match plan.inspect_err(|error| ctx.count_error(*error)) {
        Ok(plan) => plan,
        Err(error) => return Reply::Now(empty(version, error, 0, 0)),
    };
    let gives_durable_ends = is_follower && private_fields::durable_ends(&request).is_some();
    let received_ms = services.partitions.replication().ms_at(ctx.received);
    let reader = (FetchReader::new(&ctx.principal, &image, &params), received_ms);
    ctx.connection.response_pool.get_or_init(|| services.env.memory().pool(is_follower).clone());
    if ctx.connection.sends_deferred_records {
        ctx.connection.has_follower_fetches.store(is_follower, Ordering::Relaxed);
        let verification_ms = later_settings(&services.config.load()).ottla_read_verification_ms;
        stream_records(&mut plan, Duration::from_millis(verification_ms.unsigned_abs()));
    }
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        let (fetch, (reads, memory)) =
            plan.run(&services.env, params, reader, |wanted| find(&ctx, is_follower || is_repair, wanted)).await;
        let mut deferred = take_deferred(&fetch);
        let sizes = reads.iter().flatten().map(Read::bytes).chain(deferred.values().map(DeferredBatches::bytes));
        let record_bytes: usize = sizes.clone().sum();
        let bytes = RESPONSE_BYTES + record_bytes + sizes.filter(|bytes| *bytes > 0).count() * PARTITION_BYTES;
        DiskMaintenance(&services.partitions).note_fetch(&services.env, is_repair && bytes > RESPONSE_BYTES);
        let throttle_ms = if is_follower || is_repair { 0 } else { ctx.throttle_fetch(bytes) };
        if throttle_ms > 0 {
            // An existing session continues from its previous state. A new session is discarded, and the client never
            // learns its ID.
            if !plan.is_incremental {
                services.fetch_sessions.end(plan.session_id);
            }
            let session_id = if plan.is_incremental { plan.session_id } else { 0 };
            return empty(version, ErrorCode::None, session_id, throttle_ms);
        }
        count_streamed(&fetch, &reads, &deferred);
        if let Some(client) = ctx.registered().filter(|_| bytes > RESPONSE_BYTES) {
            client.received(record_bytes);
        }
        let image = services.metadata.image();
        let mut redirects = Redirects::new(&image, &ctx.connection.listener);
        let partitions = changed_streamed(&mut plan, reads, &mut deferred).into_iter().map(|(key, read)| match read {
            Ok(read) => FetchedPartition::of(key, without_gaps(read, gap_format)),
            Err(error) => refused(version, key, error, &mut redirects),
        });
        let partitions = partitions.inspect(|partition| ctx.count_error(partition.error)).collect();
        let nodes = redirects.nodes();
        let session_id = plan.session_id;
        let response = FetchResponseBody { throttle_time_ms: 0, error: ErrorCode::None, session_id, partitions, nodes };
        response.encode_streamed(version, gives_durable_ends, deferred).holding(memory)
    }))
}

fn params(ctx: &Context, request: &FetchRequest, replica: i32, image: &ClusterImage) -> FetchParams {
    let version = ctx.request.version;
    let config = ctx.services.config.load();
    let broker_epoch = if version >= 15 { request.replica_state.replica_epoch } else { -1 };
    let follower = (replica >= 0).then_some((BrokerId(replica), broker_epoch));
    let for_consumer = || (config.broker().fetch_max_bytes.max(1024) as usize).min(ctx.fetch_bytes_max());
    let bytes_limit = if follower.is_some() { usize::MAX } else { for_consumer() };
    FetchParams {
        isolation: match (replica, request.isolation_level) {
            (DEBUGGING_CONSUMER | 0.., _) => Isolation::LogEnd,
            (_, 1) => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        },
        leader_only: follower.is_some() || (version < FOLLOWER_FETCH_SINCE && replica != DEBUGGING_CONSUMER),
        rack_brokers: match follower {
            Some(_) => Vec::new(),
            None => brokers_in_rack(&config, image, &request.rack_id, &ctx.connection.listener),
        },
        bytes_min: request.min_bytes.max(0) as usize,
        bytes_max: bytes_limit.min(request.max_bytes.max(0) as usize),
        wait_max: Duration::from_millis(request.max_wait_ms.max(0) as u64),
        follower,
    }
}

/// The partitions of `wanted` that the client may read, and that are hosted here.
fn find(ctx: &Context, is_broker: bool, wanted: &[(FetchKey, PartitionFetch)]) -> Vec<FetchTarget> {
    // Take the image first, so that the permissions snapshot knows every topic in it.
    let image = ctx.services.metadata.image();
    let mut authorize = ctx.fetch_rights(is_broker);
    let mut find = |key: &FetchKey| {
        authorize(&key.topic, key.topic_id.into())?;
        hosted(ctx, &image, key)
    };
    let targets: Vec<FetchTarget> = wanted.iter().map(|(key, wanted)| (find(key), *wanted)).collect();
    if let Some(client) = ctx.registered() {
        client.reads(targets.iter().filter_map(|(partition, _)| Some(partition.as_ref().ok()?.topic_id())));
    }
    targets
}

fn hosted(ctx: &Context, image: &ClusterImage, key: &FetchKey) -> Result<Arc<Partition>, ErrorCode> {
    let topic = match ctx.request.version {
        13.. => image.topics.by_id(key.topic_id.into()).ok_or(ErrorCode::UnknownTopicId)?,
        _ => image.topics.by_name(&key.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?,
    };
    ctx.services.partitions.of(topic, key.partition)
}

fn empty(version: i16, error: ErrorCode, session_id: i32, throttle_time_ms: i32) -> Body {
    let response = FetchResponseBody { throttle_time_ms, error, session_id, partitions: Vec::new(), nodes: Vec::new() };
    Body::from_parts(response.encode(version))
}

/// Builds a partition's error response with an error code that the version understands, and with the current leader if
/// another broker leads the partition.
fn refused(version: i16, key: FetchKey, error: ErrorCode, redirects: &mut Redirects<'_>) -> FetchedPartition {
    let is_elsewhere = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
    let leader = (is_elsewhere && version >= CURRENT_LEADER_SINCE)
        .then(|| redirects.leader(key.topic_id.into(), key.partition))
        .flatten();
    let error = match error {
        ErrorCode::KafkaStorageError if version < STORAGE_ERROR_SINCE => ErrorCode::NotLeaderOrFollower,
        error => error,
    };
    // Kafka has an empty list of aborted transactions, not null, for a partition that it did not look at.
    let is_unseen = matches!(
        error,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed
    );
    FetchedPartition { leader, aborted: is_unseen.then(Vec::new), ..FetchedPartition::refused(key, error) }
}
