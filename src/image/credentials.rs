//! The SCRAM credentials of users (KIP-554, KIP-900).
//!
//! Invariant: a user has at most one for each mechanism. Pure.

use std::sync::Arc;

use imbl::OrdMap;

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_security::Secret;
use ottla_security::scram::{ScramCredential, ScramMechanism};

/// Every credential, by user and mechanism.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct ScramCredentials {
    by_user: OrdMap<(String, ScramMechanism), Arc<ScramCredential>>,
}

impl ScramCredentials {
    /// Every credential, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, ScramMechanism, &ScramCredential)> {
        self.by_user.iter().map(|((user, mechanism), credential)| (user.as_str(), *mechanism, &**credential))
    }

    pub fn get(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.by_user.get(&(user.to_owned(), mechanism)).map(|credential| &**credential)
    }

    pub(super) fn set(&mut self, user: &str, mechanism: ScramMechanism, credential: Option<&ScramCredential>) {
        let key = (user.to_owned(), mechanism);
        match credential {
            Some(credential) => self.by_user.insert(key, Arc::new(credential.clone())),
            None => self.by_user.remove(&key),
        };
    }
}

pub(super) fn encode(credential: &ScramCredential, out: &mut FieldWriter) {
    out.bytes(&credential.salt);
    out.bytes(&credential.stored_key.0);
    out.bytes(&credential.server_key.0);
    out.i32(credential.iterations);
}

pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<ScramCredential, MalformedMetadata> {
    Ok(ScramCredential {
        salt: body.bytes()?.to_vec(),
        stored_key: Secret(body.bytes()?.to_vec()),
        server_key: Secret(body.bytes()?.to_vec()),
        iterations: body.i32()?,
    })
}

/// The mechanism with this number.
pub(super) fn mechanism(code: u8) -> Result<ScramMechanism, MalformedMetadata> {
    let code = i8::try_from(code).ok();
    code.and_then(ScramMechanism::from_code).ok_or(MalformedMetadata("unknown SCRAM mechanism"))
}
