//! SCRAM credentials (KIP-554): lists users, and sets and deletes their passwords.
//!
//! Invariant: a password is never sent over the network. The client sends a value derived from it with a random salt.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_security::Secret;
use ottla_security::scram::{ITERATIONS_MAX, ScramMechanism};

/// A user that has a password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserDescription {
    pub name: String,
    /// Each mechanism that the user can authenticate with, and its iteration count.
    pub credentials: Vec<(ScramMechanism, i32)>,
}

/// A change to one of a user's credentials.
#[derive(Clone, Debug)]
pub enum UserChange {
    Set { user: String, mechanism: ScramMechanism, iterations: i32, password: Secret },
    Delete { user: String, mechanism: ScramMechanism },
}

impl KafkaClient {
    /// Describes the given users, or all users for `None`, sorted by name. A user without credentials is omitted.
    pub async fn describe_users(&self, users: Option<&[&str]>) -> Result<Vec<UserDescription>, ClientError> {
        // A broker interprets an empty list as all users.
        if users.is_some_and(<[&str]>::is_empty) {
            return Ok(Vec::new());
        }
        // Null also means all users, but Kafka 3.9 then closes the connection if it denies the request.
        let names = users.unwrap_or_default().iter().map(|user| UserName::default().with_name(text(user)));
        let request = DescribeUserScramCredentialsRequest::default().with_users(Some(names.collect()));
        let described = self.call(Destination::Any, 0..=0, &request, |response| {
            Refusal::check_with(response.error_code, "users", response.error_message.as_ref())?;
            let mut users = Vec::new();
            for it in response.results.iter().filter(|it| it.error_code != ErrorCode::ResourceNotFound.code()) {
                Refusal::check_with(it.error_code, format_args!("user {}", it.user), it.error_message.as_ref())?;
                let infos = it.credential_infos.iter();
                let known =
                    infos.filter_map(|info| Some((ScramMechanism::from_code(info.mechanism)?, info.iterations)));
                users.push(UserDescription { name: it.user.to_string(), credentials: known.collect() });
            }
            users.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(users)
        });
        described.await
    }

    /// The owner of each delegation token that this client may describe, such as `User:alice`.
    pub async fn token_owners(&self) -> Result<Vec<String>, ClientError> {
        let request = DescribeDelegationTokenRequest::default().with_owners(None);
        let described = self.call(Destination::Any, 1..=3, &request, |response| {
            Refusal::check(response.error_code, "delegation tokens")?;
            Ok(response.tokens.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name)).collect())
        });
        described.await
    }

    /// Applies the changes in one request, which may name each user only once. If one change is rejected, the others
    /// may still be applied. Deriving a key blocks the calling thread for a few milliseconds.
    pub async fn alter_users(&self, changes: &[UserChange]) -> Result<(), ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        for change in changes {
            match change {
                UserChange::Set { user, mechanism, iterations, password } => {
                    let salt = Bytes::from(self.env().random_text());
                    // The broker rejects a higher iteration count, so there is no point in computing more.
                    let salted = mechanism.salted_password(&password.0, &salt, ITERATIONS_MAX.min(*iterations));
                    let upsertion = ScramCredentialUpsertion::default()
                        .with_name(text(user))
                        .with_mechanism(mechanism.code())
                        .with_iterations(*iterations)
                        .with_salt(salt)
                        .with_salted_password(salted.0.into());
                    request.upsertions.push(upsertion);
                }
                UserChange::Delete { user, mechanism } => {
                    let deletion = ScramCredentialDeletion::default().with_name(text(user));
                    request.deletions.push(deletion.with_mechanism(mechanism.code()));
                }
            }
        }
        let altered = self.call(Destination::Any, 0..=0, &request, |response| {
            response.results.iter().try_for_each(|it| {
                Refusal::check_with(it.error_code, format_args!("user {}", it.user), it.error_message.as_ref())
            })
        });
        altered.await
    }
}
