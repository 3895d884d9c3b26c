//! JoinGroup (11): a member requests to join the next generation of its group.
//!
//! v0: the session timeout is also the rebalance timeout. v1: a rebalance timeout. v4: a dynamic member without an ID
//! is assigned one and must join again (KIP-394). v5: static members (KIP-345). v6: flexible. v7: the protocol type,
//! and a missing protocol is null instead of empty. v8: a reason, which is recorded with the rebalance (KIP-800). v9: a
//! leader may be instructed to skip the assignment (KIP-814).
//!
//! The response may be delayed until all members have joined.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use crate::context::Context;
use crate::new_state::admit_member;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_coordinator::group::{JoinGroup, JoinRejected, Joined, JoinedMember, Protocol};

/// From this version on a member without an id is first given one.
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// From this version on the protocol may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// From this version on a leader can be told to skip the assignment.
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

/// Joins the group and waits for its generation to begin.
pub async fn handle(ctx: &Context, request: JoinGroupRequest) -> Reply<JoinGroupResponse> {
    let version = ctx.request.version;
    if request.group_id.is_empty() {
        let member_id = Arc::from(request.member_id.as_str());
        return Reply::Now(refused(version, JoinRejected { code: ErrorCode::InvalidGroupId, member_id }));
    }
    let offered_bytes = request.protocols.iter().map(|offered| offered.metadata.len()).sum();
    if let Err(rejected) = admit_member(ctx, &request.group_id, request.member_id.is_empty(), offered_bytes).await {
        return Reply::Now(refused(version, JoinRejected { code: rejected.code, member_id: "".into() }));
    }
    let join = join(ctx, &request);
    let group = join.group.clone();
    let response = ctx.services.groups.send(&group, join);
    Reply::Later(Box::pin(async move {
        match response.await {
            Ok(Ok(outcome)) => joined(outcome),
            Ok(Err(outcome)) => refused(version, outcome),
            Err(code) => refused(version, JoinRejected { code, member_id: "".into() }),
        }
    }))
}

fn join(ctx: &Context, request: &JoinGroupRequest) -> JoinGroup {
    let version = ctx.request.version;
    let instance_id: Option<Arc<str>> = request.group_instance_id.as_deref().map(Arc::from);
    let name = instance_id.as_deref().unwrap_or(&ctx.request.client_id);
    let random = uuid::Uuid::from(ctx.services.env.random_uuid());
    let protocol = |offered: &JoinGroupRequestProtocol| Protocol {
        name: Arc::from(offered.name.as_str()),
        // Copied, because a group outlives the buffer the request was read into.
        metadata: Bytes::copy_from_slice(&offered.metadata),
    };
    JoinGroup {
        group: Arc::from(request.group_id.as_str()),
        member_id: Arc::from(request.member_id.as_str()),
        new_member_id: Arc::from(format!("{name}-{random}")),
        instance_id,
        client_id: ctx.request.client_id.clone(),
        client_host: ctx.connection.client_host(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms },
        protocol_type: Arc::from(request.protocol_type.as_str()),
        protocols: request.protocols.iter().map(protocol).collect(),
        takes_member_id_first: version >= MEMBER_ID_REQUIRED_SINCE,
        takes_skip_assignment: version >= SKIP_ASSIGNMENT_SINCE,
        reason: request.reason.as_deref().map(Arc::from),
        // Clients whose requests arrive in envelopes share one inter-broker connection, and report no client software
        // on it.
        connection: ctx.connection.client_software.get().map(|_| ctx.connection.id),
    }
}

fn joined(outcome: Joined) -> JoinGroupResponse {
    let member = |member: &JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance_id.as_deref().map(text))
            .with_metadata(member.metadata.clone())
    };
    JoinGroupResponse::default()
        .with_generation_id(outcome.generation)
        .with_protocol_type(outcome.protocol_type.as_deref().map(text))
        .with_protocol_name(Some(text(outcome.protocol.as_deref().unwrap_or_default())))
        .with_leader(text(&outcome.leader))
        .with_skip_assignment(outcome.skip_assignment)
        .with_member_id(text(&outcome.member_id))
        .with_members(outcome.members.iter().map(member).collect())
}

fn refused(version: i16, outcome: JoinRejected) -> JoinGroupResponse {
    let no_protocol = if version < NULL_PROTOCOL_SINCE { Some(text("")) } else { None };
    JoinGroupResponse::default()
        .with_error_code(outcome.code.code())
        .with_protocol_name(no_protocol)
        .with_member_id(text(&outcome.member_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_join_names_no_generation() {
        let outcome = || JoinRejected { code: ErrorCode::MemberIdRequired, member_id: "m".into() };
        let response = refused(4, outcome());
        assert_eq!((response.error_code, response.generation_id, &*response.member_id), (79, -1, "m"));
        assert_eq!(response.protocol_name.as_deref(), Some(""));
        assert_eq!(refused(7, outcome()).protocol_name, None);
    }
}
