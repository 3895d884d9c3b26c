//! DescribeUserScramCredentials (50): lists users' SCRAM credentials (KIP-554).
//!
//! v0: initial version, flexible. `kafka-configs` sends it whenever it describes user quotas. The response contains
//! only mechanisms and iteration counts.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;

/// Describes every requested user or, if none is named, every user that has credentials.
pub async fn handle(
    ctx: &Context,
    request: DescribeUserScramCredentialsRequest,
) -> Reply<DescribeUserScramCredentialsResponse> {
    let image = ctx.services.metadata.image();
    let mut infos: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for (user, mechanism, credential) in image.scram_credentials.iter() {
        let info = CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(credential.iterations);
        infos.entry(user).or_default().push(info);
    }
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *times.entry(user.name.as_str()).or_default() += 1;
    }
    if times.is_empty() {
        times = infos.keys().map(|user| (*user, 1)).collect();
    }
    let results = times.into_iter().map(|(user, times)| result(user, times, infos.remove(user)));
    let response = DescribeUserScramCredentialsResponse::default().with_error_message(None);
    Reply::Now(response.with_results(results.collect()))
}

fn result(user: &str, times: usize, infos: Option<Vec<CredentialInfo>>) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(text(user)).with_error_message(None);
    let (code, why) = match infos {
        _ if times > 1 => (
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request: ",
        ),
        Some(infos) => return result.with_credential_infos(infos),
        None => (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist: "),
    };
    result.with_error_code(code.code()).with_error_message(Some(text(&format!("{why}{user}"))))
}
