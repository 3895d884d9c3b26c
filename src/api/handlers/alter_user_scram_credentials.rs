//! AlterUserScramCredentials (51): sets and removes users' SCRAM credentials (KIP-554).
//!
//! v0: initial version, flexible. The client derives the salted password, so the password itself is never sent. Each
//! user may be named only once and gets one result.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::ApiError;
use ottla_metadata::{ScramAlterations, ScramUpsertion};
use ottla_security::Secret;
use ottla_security::scram::ScramMechanism;

/// Responds once the credentials are in the image.
pub async fn handle(
    ctx: &Context,
    request: AlterUserScramCredentialsRequest,
) -> Reply<AlterUserScramCredentialsResponse> {
    let users: Vec<String> = request.deletions.iter().map(|deletion| deletion.name.to_string()).collect();
    let users: Vec<String> =
        users.into_iter().chain(request.upsertions.iter().map(|upsertion| upsertion.name.to_string())).collect();
    let alterations = ScramAlterations {
        deletions: request.deletions.iter().map(|one| (one.name.to_string(), one.mechanism)).collect(),
        upsertions: request.upsertions.into_iter().map(upsertion).collect(),
    };
    let altered = ctx.administer(|services, log| async move {
        let deleted = alterations.deletions.iter().map(|(user, mechanism)| (user.clone(), *mechanism, "deleted"));
        let set = alterations.upsertions.iter().map(|one| (one.user.clone(), one.mechanism, "set"));
        let changes: Vec<_> = deleted.chain(set).collect();
        let outcomes = services.metadata.alter_scram_credentials(alterations).await?;
        for (user, mechanism, verb) in changes {
            if let (Some(Ok(())), Some(mechanism)) = (outcomes.get(&user), ScramMechanism::from_code(mechanism)) {
                log.note(format_args!("{} credentials for user {user:?} {verb}", mechanism.name()));
            }
        }
        Ok(outcomes)
    });
    let timeout_ms = ctx.services.config.load().broker().request_timeout_ms;
    let outcomes = match ctx.within(timeout_ms, altered).await {
        Ok(outcomes) => outcomes,
        Err(refused) => users.into_iter().map(|user| (user, Err(refused.clone()))).collect(),
    };
    let result = |(user, outcome): (String, Result<(), ApiError>)| {
        let result = AlterUserScramCredentialsResult::default().with_user(text(&user)).with_error_message(None);
        match outcome {
            Ok(()) => result,
            Err(refused) => result.with_error_code(refused.code.code()).with_error_message(message(&refused)),
        }
    };
    let results = outcomes.into_iter().map(result).collect();
    Reply::Now(AlterUserScramCredentialsResponse::default().with_results(results))
}

fn upsertion(requested: ScramCredentialUpsertion) -> ScramUpsertion {
    ScramUpsertion {
        user: requested.name.to_string(),
        mechanism: requested.mechanism,
        iterations: requested.iterations,
        salt: requested.salt.to_vec(),
        salted_password: Secret(requested.salted_password.to_vec()),
    }
}
