//! Delegation tokens (KIP-48): who owns them, and how long they are valid.
//!
//! Invariant: a token's password is not stored here; every node derives it. Pure.

use std::sync::Arc;

use imbl::OrdMap;

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};

/// A token with which clients authenticate as its owner. Principals are written `Type:name`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationToken {
    pub owner: String,
    /// The principal that requested the token.
    pub requester: String,
    pub renewers: Vec<String>,
    /// When it was issued; this and the others are in milliseconds since 1970.
    pub issued_ms: i64,
    /// It cannot be renewed beyond this.
    pub max_ms: i64,
    pub expires_ms: i64,
}

impl DelegationToken {
    /// True if the token is no longer valid.
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.min(self.max_ms) < now_ms
    }

    /// True if this principal owns the token, requested it or may renew it (`TokenInformation.ownerOrRenewer`).
    pub fn is_known_to(&self, principal: &str) -> bool {
        self.requester == principal || self.may_be_renewed_by(principal)
    }

    /// True if this principal may change when it expires.
    pub fn may_be_renewed_by(&self, principal: &str) -> bool {
        self.owner == principal || self.renewers.iter().any(|renewer| renewer == principal)
    }
}

/// Every token, by its id.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct DelegationTokens {
    by_id: OrdMap<String, Arc<DelegationToken>>,
}

impl DelegationTokens {
    /// Id and token, in the order of ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &DelegationToken)> {
        self.by_id.iter().map(|(id, token)| (id.as_str(), &**token))
    }

    pub fn get(&self, id: &str) -> Option<&DelegationToken> {
        self.by_id.get(id).map(|token| &**token)
    }

    pub(super) fn set(&mut self, id: &str, token: Option<&DelegationToken>) {
        match token {
            Some(token) => self.by_id.insert(id.to_owned(), Arc::new(token.clone())),
            None => self.by_id.remove(id),
        };
    }
}

pub(super) fn encode(token: &DelegationToken, out: &mut FieldWriter) {
    out.str(&token.owner);
    out.str(&token.requester);
    out.list(token.renewers.iter(), |out, renewer| out.str(renewer));
    out.i64(token.issued_ms);
    out.i64(token.max_ms);
    out.i64(token.expires_ms);
}

pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<DelegationToken, MalformedMetadata> {
    Ok(DelegationToken {
        owner: body.string()?,
        requester: body.string()?,
        renewers: body.list(4, FieldReader::string)?,
        issued_ms: body.i64()?,
        max_ms: body.i64()?,
        expires_ms: body.i64()?,
    })
}
