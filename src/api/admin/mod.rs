//! Admin requests that extend Kafka's APIs ([`ottla_admin`]). Each has one row in the routing table and a handler in
//! one of these files.
//!
//! A handler is an `async fn(&Context, I) -> Result<I::Answer, ApiError>`. It omits from its response whatever
//! [`Context::may`] does not allow the client to see, and rejects a request with `Context::require`, which audits the
//! denial.
//!
//! Invariants: only commands change state. A request is parsed only after authentication, and its processing time
//! counts toward the request quota. The admin requests of one connection are handled sequentially. A handler never runs
//! on a runtime worker thread, so it may iterate over all groups or partitions.

mod balancing;
mod clients;
mod connect;
mod damage;
mod delays;
mod groups;
mod jobs;
mod loads;
mod mirrors;
mod nodes;
mod refusals;
mod roles;
mod tier;
mod transactions;
mod upgrade;

use bytes::Bytes;

use crate::context::Context;
use crate::dispatch::codec::{DispatchOutcome, encode};
use crate::throttling::timed;
use ottla_admin::AdminRequest;
use ottla_admin::balancing::BalancingRequest;
use ottla_admin::clients::ClientsRequest;
use ottla_admin::connect::{ChangeConnector, DescribeConnector, ListConnectClusters, ListConnectors};
use ottla_admin::damage::SkipDamaged;
use ottla_admin::delays::{DelaySourcesRequest, DelaysRequest, ShareProblemsRequest, ShareRetriesRequest};
use ottla_admin::framing::{ADMIN_API, REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX, ResponseHead, split_request};
use ottla_admin::group_pages::GroupPageRequest;
use ottla_admin::groups::{FindUnread, InspectGroup, LagHistoryRequest, ListGroupOverviews};
use ottla_admin::jobs::{EncryptionStatusRequest, JobPageRequest, JobsRequest, LeaderEndOffsetsRequest, StartJob};
use ottla_admin::loads::{PartitionLoadsRequest, TopicLoadsRequest};
use ottla_admin::mirrors::{MembershipRequest, MirrorCommand, MirrorsRequest};
use ottla_admin::nodes::{LastBackupRequest, NodeStatusRequest};
use ottla_admin::refusals::RefusalsRequest;
use ottla_admin::roles::RolesRequest;
use ottla_admin::standby::{CredentialsRequest, TakeoverRequest};
use ottla_admin::tier::{RebuildTier, TierRequest};
use ottla_admin::transactions::{TransactionOwnersRequest, UnstableWritesRequest};
use ottla_admin::upgrade::UpgradeRequest;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_wire::header;
use ottla_wire::reply::{Body, ResponseContext};

/// The routing table. Each row has the form `SomeRequest::NAME => run(ctx, json, some::respond).await`.
async fn route(ctx: &Context, name: &str, json: &[u8]) -> Result<Vec<u8>, ApiError> {
    match name {
        NodeStatusRequest::NAME => run(ctx, json, nodes::status).await,
        LastBackupRequest::NAME => run(ctx, json, nodes::last_backup).await,
        TopicLoadsRequest::NAME => run(ctx, json, loads::of_topics).await,
        PartitionLoadsRequest::NAME => run(ctx, json, loads::partition_loads).await,
        TierRequest::NAME => run(ctx, json, tier::respond).await,
        RebuildTier::NAME => run(ctx, json, tier::rebuild).await,
        UnstableWritesRequest::NAME => run(ctx, json, transactions::unstable).await,
        TransactionOwnersRequest::NAME => run(ctx, json, transactions::owners).await,
        ListGroupOverviews::NAME => run(ctx, json, groups::list).await,
        GroupPageRequest::NAME => run(ctx, json, groups::page).await,
        InspectGroup::NAME => run(ctx, json, groups::inspect).await,
        LagHistoryRequest::NAME => run(ctx, json, groups::history).await,
        FindUnread::NAME => Box::pin(run(ctx, json, groups::unread)).await,
        ShareRetriesRequest::NAME => run(ctx, json, delays::of_group).await,
        ShareProblemsRequest::NAME => run(ctx, json, delays::problems).await,
        DelaysRequest::NAME => run(ctx, json, delays::of_topic).await,
        DelaySourcesRequest::NAME => run(ctx, json, delays::sources).await,
        RolesRequest::NAME => run(ctx, json, roles::respond).await,
        ClientsRequest::NAME => run(ctx, json, clients::respond).await,
        RefusalsRequest::NAME => run(ctx, json, refusals::respond).await,
        BalancingRequest::NAME => run(ctx, json, balancing::respond).await,
        MirrorsRequest::NAME => run(ctx, json, mirrors::report).await,
        MirrorCommand::NAME => run(ctx, json, mirrors::command).await,
        MembershipRequest::NAME => run(ctx, json, mirrors::membership).await,
        TakeoverRequest::NAME => run(ctx, json, mirrors::takeover).await,
        CredentialsRequest::NAME => run(ctx, json, mirrors::credentials).await,
        StartJob::NAME => run(ctx, json, jobs::start).await,
        JobsRequest::NAME => run(ctx, json, jobs::list).await,
        JobPageRequest::NAME => run(ctx, json, jobs::page).await,
        LeaderEndOffsetsRequest::NAME => run(ctx, json, jobs::leader_end_offsets).await,
        EncryptionStatusRequest::NAME => run(ctx, json, jobs::keys).await,
        UpgradeRequest::NAME => run(ctx, json, upgrade::report).await,
        SkipDamaged::NAME => run(ctx, json, damage::skip).await,
        ListConnectClusters::NAME => run(ctx, json, connect::clusters).await,
        ListConnectors::NAME => Box::pin(run(ctx, json, connect::list)).await,
        DescribeConnector::NAME => Box::pin(run(ctx, json, connect::describe)).await,
        ChangeConnector::NAME => Box::pin(run(ctx, json, connect::change)).await,
        _ => Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "this broker's version of Ottla does not support this request",
        )),
    }
}

/// Handles the admin request in `body`. Later requests on the same connection are processed in the meantime.
pub(crate) fn handle(ctx: Context, body: Bytes) -> DispatchOutcome {
    ctx.spent.as_deref().inspect(|spent| spent.pause());
    let env = ctx.services.env.clone();
    let answering = async move {
        let response = match split_request(&body).filter(|_| body.len() <= REQUEST_BYTES_MAX) {
            Some((name, json)) => timed(ctx.spent.as_deref(), Box::pin(route(&ctx, name, json))).await,
            None => Err(ApiError::new(ErrorCode::InvalidRequest, "the request is malformed or too large")),
        };
        let (error_code, rest) = match response {
            Ok(json) => (0, json),
            Err(error) => (error.code.code(), error.message.into_bytes()),
        };
        let head = ResponseHead { throttle_time_ms: ctx.throttle_request(), error_code };
        encode(ResponseContext::from(&ctx.request), Body::from_parts(vec![head.to_bytes().into(), rest.into()]))
    };
    DispatchOutcome::Later(Box::pin(async move { env.aside(answering).await }))
}

/// Extracts the throttle time from an admin response. `response` contains the header and the body.
pub(crate) fn throttle_time(response: &Bytes) -> i32 {
    let Ok((_, body)) = header::parse_response(response, ADMIN_API, 0) else { return 0 };
    ResponseHead::split(&body).map_or(0, |(head, _)| head.throttle_time_ms)
}

/// Deserializes the request, awaits its handler, and serializes the response.
async fn run<'a, I: AdminRequest, F: Future<Output = Result<I::Answer, ApiError>>>(
    ctx: &'a Context,
    json: &[u8],
    handler: impl FnOnce(&'a Context, I) -> F,
) -> Result<Vec<u8>, ApiError> {
    let unreadable = |why| ApiError::new(ErrorCode::InvalidRequest, format!("cannot parse the request: {why}"));
    let response = handler(ctx, serde_json::from_slice(json).map_err(unreadable)?).await?;
    let json =
        serde_json::to_vec(&response).map_err(|why| ApiError::new(ErrorCode::UnknownServerError, why.to_string()))?;
    if json.len() > RESPONSE_BYTES_MAX {
        let why = format!("the response size of {} bytes exceeds the limit of {RESPONSE_BYTES_MAX}", json.len());
        return Err(ApiError::new(ErrorCode::MessageTooLarge, why));
    }
    Ok(json)
}
