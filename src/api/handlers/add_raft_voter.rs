//! AddRaftVoter (80): promotes a controller that follows the quorum to a voter (KIP-853).
//!
//! v1: the response may be sent before the change is committed, for controllers that join automatically (KIP-1186).

use std::time::Duration;

use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_metadata::{Member, MemberEndpoint, Metadata};
use ottla_peer::Address;
use ottla_wire::bridge;

/// Adds the voter. Runs on the quorum leader.
pub async fn handle(ctx: &Context, request: AddRaftVoterRequest) -> Reply<AddRaftVoterResponse> {
    Reply::Later(Box::pin(ctx.administer(|services, log| async move {
        let response = AddRaftVoterResponse::default();
        match add(&services.metadata, &request).await {
            Ok(()) => {
                let id = request.voter_id;
                let directory = KafkaUuid::from(request.voter_directory_id);
                log.note(format_args!("voter {id} with directory {directory} added"));
                response.with_error_message(None)
            }
            Err(refused) => response.with_error_code(refused.code.code()).with_error_message(message(&refused)),
        }
    })))
}

async fn add(metadata: &Metadata, request: &AddRaftVoterRequest) -> Result<(), ApiError> {
    metadata.check_cluster(request.cluster_id.as_deref())?;
    let endpoints = request.listeners.iter().map(|listener| MemberEndpoint {
        listener: listener.name.to_string(),
        address: Address { host: listener.host.to_string(), port: listener.port },
    });
    let member = Member { endpoints: endpoints.collect() };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let until_committed = bridge::carried_bool(&request.unknown_tagged_fields, bridge::ACK_WHEN_COMMITTED);
    let id = BrokerId(request.voter_id);
    let directory = request.voter_directory_id.into();
    metadata.add_voter(id, directory, member, timeout, until_committed.unwrap_or(true)).await
}
