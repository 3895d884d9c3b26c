//! RemoveRaftVoter (81): removes a voter from the quorum (KIP-853).

use std::time::Duration;

use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_metadata::Metadata;

/// How long the change may take to be committed (`request.timeout.ms`).
const TIMEOUT: Duration = Duration::from_secs(30);

/// Removes the voter. Runs on the quorum leader.
pub async fn handle(ctx: &Context, request: RemoveRaftVoterRequest) -> Reply<RemoveRaftVoterResponse> {
    Reply::Later(Box::pin(ctx.administer(|services, log| async move {
        let response = RemoveRaftVoterResponse::default();
        match remove(&services.metadata, &request).await {
            Ok(()) => {
                let id = request.voter_id;
                let directory = KafkaUuid::from(request.voter_directory_id);
                log.note(format_args!("voter {id} with directory {directory} removed"));
                response.with_error_message(None)
            }
            Err(refused) => response.with_error_code(refused.code.code()).with_error_message(message(&refused)),
        }
    })))
}

async fn remove(metadata: &Metadata, request: &RemoveRaftVoterRequest) -> Result<(), ApiError> {
    metadata.check_cluster(request.cluster_id.as_deref())?;
    metadata.remove_voter(BrokerId(request.voter_id), request.voter_directory_id.into(), TIMEOUT).await
}
