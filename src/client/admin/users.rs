//! Users with SCRAM credentials (KIP-554): listing them, setting and deleting their passwords.
//!
//! Invariant: a password does not travel. The client sends what it derives from it with a random salt.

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
    /// Each mechanism that the user can log in with, and its iterations.
    pub credentials: Vec<(ScramMechanism, i32)>,
}

/// A change of one credential of a user.
#[derive(Clone, Debug)]
pub enum UserChange {
    Set { user: String, mechanism: ScramMechanism, iterations: i32, password: Secret },
    Delete { user: String, mechanism: ScramMechanism },
}

impl KafkaClient {
    /// Some users, or with `None` all, in the order of their names. A user without a credential is left out.
    pub async fn describe_users(&self, users: Option<&[&str]>) -> Result<Vec<UserDescription>, ClientError> {
        // A broker takes an empty list for all users.
        if users.is_some_and(<[&str]>::is_empty) {
            return Ok(Vec::new());
        }
        // Null also means all, but Kafka 3.9 then closes the connection of a client that it denies.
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

    /// Makes the changes in one request, which may name each user once. If one is refused, the others may be made.
    /// Deriving a key takes some milliseconds of the calling thread.
    pub async fn alter_users(&self, changes: &[UserChange]) -> Result<(), ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        for change in changes {
            match change {
                UserChange::Set { user, mechanism, iterations, password } => {
                    let salt = Bytes::from(self.env().random_text());
                    // The broker refuses more iterations, so they are not worth computing.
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
