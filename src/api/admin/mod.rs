//! The questions beyond Kafka's APIs ([`ottla_admin`]): one row each, and one file for its handler.
//!
//! A handler is an `async fn(&Context, I) -> Result<I::Answer, ApiError>`. It leaves out of its answer what
//! [`Context::may`] does not allow the client, and rejects a request with `Context::require`, which audits the denial.
//!
//! Invariants: only an order changes anything. A question is read only after the login, and its time
//! counts for the request quota. The questions of one connection are answered one after the other. A handler never runs
//! on a worker of the runtime, so it may walk all groups or partitions.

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
use ottla_admin::Inquiry;
use ottla_admin::balancing::BalancingInquiry;
use ottla_admin::clients::ClientsInquiry;
use ottla_admin::connect::{ChangeConnector, DescribeConnector, ListConnectClusters, ListConnectors};
use ottla_admin::damage::SkipDamaged;
use ottla_admin::delays::{DelaySourcesInquiry, DelaysInquiry, ShareProblemsRequest, ShareRetriesInquiry};
use ottla_admin::framing::{ANSWER_BYTES_MAX, AnswerHead, INQUIRY_API, QUESTION_BYTES_MAX, split_question};
use ottla_admin::group_pages::GroupPageInquiry;
use ottla_admin::groups::{FindUnread, InspectGroup, LagHistoryInquiry, ListGroupOverviews};
use ottla_admin::jobs::{JobPageInquiry, JobsInquiry, KeysInquiry, LedEndsInquiry, StartJob};
use ottla_admin::loads::{PartitionLoadsInquiry, TopicLoadsInquiry};
use ottla_admin::mirrors::{MembershipInquiry, MirrorCommand, MirrorsInquiry};
use ottla_admin::nodes::{LastBackupRequest, NodeStatusInquiry};
use ottla_admin::refusals::RefusalsInquiry;
use ottla_admin::roles::RolesInquiry;
use ottla_admin::standby::{CredentialsInquiry, TakeoverInquiry};
use ottla_admin::tier::{RebuildTier, TierInquiry};
use ottla_admin::transactions::{TransactionOwnersInquiry, UnstableWritesInquiry};
use ottla_admin::upgrade::UpgradeInquiry;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_wire::header;
use ottla_wire::reply::{Body, ResponseTo};

/// The table. A row reads `SomeInquiry::NAME => run(ctx, json, some::answer).await`.
async fn route(ctx: &Context, name: &str, json: &[u8]) -> Result<Vec<u8>, ApiError> {
    match name {
        NodeStatusInquiry::NAME => run(ctx, json, nodes::status).await,
        LastBackupRequest::NAME => run(ctx, json, nodes::last_backup).await,
        TopicLoadsInquiry::NAME => run(ctx, json, loads::of_topics).await,
        PartitionLoadsInquiry::NAME => run(ctx, json, loads::of_partitions).await,
        TierInquiry::NAME => run(ctx, json, tier::answer).await,
        RebuildTier::NAME => run(ctx, json, tier::rebuild).await,
        UnstableWritesInquiry::NAME => run(ctx, json, transactions::unstable).await,
        TransactionOwnersInquiry::NAME => run(ctx, json, transactions::owners).await,
        ListGroupOverviews::NAME => run(ctx, json, groups::list).await,
        GroupPageInquiry::NAME => run(ctx, json, groups::page).await,
        InspectGroup::NAME => run(ctx, json, groups::inspect).await,
        LagHistoryInquiry::NAME => run(ctx, json, groups::history).await,
        FindUnread::NAME => Box::pin(run(ctx, json, groups::unread)).await,
        ShareRetriesInquiry::NAME => run(ctx, json, delays::of_group).await,
        ShareProblemsRequest::NAME => run(ctx, json, delays::problems).await,
        DelaysInquiry::NAME => run(ctx, json, delays::of_topic).await,
        DelaySourcesInquiry::NAME => run(ctx, json, delays::sources).await,
        RolesInquiry::NAME => run(ctx, json, roles::answer).await,
        ClientsInquiry::NAME => run(ctx, json, clients::answer).await,
        RefusalsInquiry::NAME => run(ctx, json, refusals::answer).await,
        BalancingInquiry::NAME => run(ctx, json, balancing::answer).await,
        MirrorsInquiry::NAME => run(ctx, json, mirrors::report).await,
        MirrorCommand::NAME => run(ctx, json, mirrors::command).await,
        MembershipInquiry::NAME => run(ctx, json, mirrors::membership).await,
        TakeoverInquiry::NAME => run(ctx, json, mirrors::takeover).await,
        CredentialsInquiry::NAME => run(ctx, json, mirrors::credentials).await,
        StartJob::NAME => run(ctx, json, jobs::give).await,
        JobsInquiry::NAME => run(ctx, json, jobs::list).await,
        JobPageInquiry::NAME => run(ctx, json, jobs::page).await,
        LedEndsInquiry::NAME => run(ctx, json, jobs::led_ends).await,
        KeysInquiry::NAME => run(ctx, json, jobs::keys).await,
        UpgradeInquiry::NAME => run(ctx, json, upgrade::report).await,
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

/// Answers the request in `body`. Later requests of its connection are handled meanwhile.
pub(crate) fn handle(ctx: Context, body: Bytes) -> DispatchOutcome {
    ctx.spent.as_deref().inspect(|spent| spent.pause());
    let env = ctx.services.env.clone();
    let answering = async move {
        let answer = match split_question(&body).filter(|_| body.len() <= QUESTION_BYTES_MAX) {
            Some((name, json)) => timed(ctx.spent.as_deref(), Box::pin(route(&ctx, name, json))).await,
            None => Err(ApiError::new(ErrorCode::InvalidRequest, "the request is malformed or too large")),
        };
        let (error_code, rest) = match answer {
            Ok(json) => (0, json),
            Err(error) => (error.code.code(), error.message.into_bytes()),
        };
        let head = AnswerHead { throttle_time_ms: ctx.throttle_request(), error_code };
        encode(ResponseTo::from(&ctx.request), Body::from_parts(vec![head.to_bytes().into(), rest.into()]))
    };
    DispatchOutcome::Later(Box::pin(async move { env.aside(answering).await }))
}

/// The throttle time in a response to a question; `response` is its header and body.
pub(crate) fn throttle_time(response: &Bytes) -> i32 {
    let Ok((_, body)) = header::parse_response(response, INQUIRY_API, 0) else { return 0 };
    AnswerHead::split(&body).map_or(0, |(head, _)| head.throttle_time_ms)
}

/// Reads the question, awaits its handler, and writes the answer.
async fn run<'a, I: Inquiry, F: Future<Output = Result<I::Answer, ApiError>>>(
    ctx: &'a Context,
    json: &[u8],
    handler: impl FnOnce(&'a Context, I) -> F,
) -> Result<Vec<u8>, ApiError> {
    let unreadable = |why| ApiError::new(ErrorCode::InvalidRequest, format!("cannot parse the request: {why}"));
    let answer = handler(ctx, serde_json::from_slice(json).map_err(unreadable)?).await?;
    let json =
        serde_json::to_vec(&answer).map_err(|why| ApiError::new(ErrorCode::UnknownServerError, why.to_string()))?;
    if json.len() > ANSWER_BYTES_MAX {
        let why = format!("the response size of {} bytes exceeds the limit of {ANSWER_BYTES_MAX}", json.len());
        return Err(ApiError::new(ErrorCode::MessageTooLarge, why));
    }
    Ok(json)
}
