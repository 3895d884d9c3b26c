//! SCRAM credential changes (AlterUserScramCredentials, KIP-554). Error messages match Kafka's (`ScramControlManager`),
//! because the tools print them.

use std::collections::BTreeMap;

use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_security::Secret;
use ottla_security::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential, ScramMechanism};

/// A SCRAM credential to create or update.
#[derive(Clone, Debug)]
pub struct ScramUpsertion {
    pub user: String,
    /// The mechanism's numeric code, which may be unknown.
    pub mechanism: i8,
    pub iterations: i32,
    pub salt: Vec<u8>,
    pub salted_password: Secret,
}

/// Sets and removes SCRAM credentials, at most one per user.
pub struct ScramAlterations {
    /// Pairs of user name and mechanism code.
    pub deletions: Vec<(String, i8)>,
    pub upsertions: Vec<ScramUpsertion>,
}

impl ControllerRequest for ScramAlterations {
    /// The results, keyed by user name.
    type Answer = BTreeMap<String, Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let mut decided: BTreeMap<String, Result<MetadataRecord, ApiError>> = BTreeMap::new();
        let mut decide = |user: String, outcome: Result<MetadataRecord, ApiError>| {
            let twice = "A user credential cannot be altered twice in the same request";
            let outcome = match decided.remove(&user) {
                None => outcome,
                Some(Ok(_)) => Err(ApiError::new(ErrorCode::DuplicateResource, twice)),
                Some(refused) => refused,
            };
            decided.insert(user, outcome);
        };
        for (user, mechanism) in self.deletions {
            let record = deletion(round, &user, mechanism);
            decide(user, record);
        }
        for upsertion in self.upsertions {
            let record = upsertion_record(&upsertion);
            decide(upsertion.user, record);
        }
        let accept = |(user, record): (String, Result<MetadataRecord, ApiError>)| {
            (user, record.map(|record| round.accept(vec![record])))
        };
        decided.into_iter().map(accept).collect()
    }
}

fn check(user: &str, mechanism: i8) -> Result<ScramMechanism, ApiError> {
    if user.is_empty() {
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = || ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(mechanism).ok_or_else(unknown)
}

fn deletion(round: &Round, user: &str, mechanism: i8) -> Result<MetadataRecord, ApiError> {
    let mechanism = check(user, mechanism)?;
    if round.image().scram_credentials.get(user, mechanism).is_none() {
        let why = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, why));
    }
    Ok(MetadataRecord::ScramCredential { user: user.to_owned(), mechanism, credential: None })
}

fn upsertion_record(upsertion: &ScramUpsertion) -> Result<MetadataRecord, ApiError> {
    let ScramUpsertion { user, mechanism, iterations, salt, salted_password } = upsertion;
    let mechanism = check(user, *mechanism)?;
    let unacceptable = |why: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, why));
    if *iterations < ITERATIONS_MIN {
        return unacceptable("Too few iterations");
    }
    if *iterations > ITERATIONS_MAX {
        return unacceptable("Too many iterations");
    }
    let credential = ScramCredential::new(mechanism, salted_password, salt.clone(), *iterations);
    Ok(MetadataRecord::ScramCredential { user: user.clone(), mechanism, credential: Some(credential) })
}
