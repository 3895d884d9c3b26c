//! Issuing, renewing, expiring and removing delegation tokens (KIP-48, `DelegationTokenControlManager`).
//!
//! Invariants: a token never outlives its maximum lifetime; the current time is passed in with each request.

use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_image::tokens::DelegationToken;

/// The maximum number of tokens that one sweep removes.
pub const SWEPT_MAX: usize = 1000;

/// Issues a token. Principals are written as `Type:name`.
pub struct CreateDelegationToken {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// The requested lifetime. Zero or less means the maximum that the settings allow.
    pub lifetime_ms: i64,
    pub now_ms: i64,
}

impl ControllerRequest for CreateDelegationToken {
    type Answer = Result<DelegationToken, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        if !round.image().features.has_delegation_tokens() {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        let CreateDelegationToken { id, owner, requester, renewers, lifetime_ms, now_ms: issued_ms } = self;
        let tokens = round.rules().controller.tokens;
        let lifetime_ms = if lifetime_ms > 0 { lifetime_ms.min(tokens.max_ms) } else { tokens.max_ms };
        let max_ms = issued_ms.saturating_add(lifetime_ms);
        let expires_ms = max_ms.min(issued_ms.saturating_add(tokens.expiry_ms));
        let token = DelegationToken { owner, requester, renewers, issued_ms, max_ms, expires_ms };
        round.accept(vec![MetadataRecord::DelegationToken { id, token: Some(token.clone()) }]);
        Ok(token)
    }
}

/// When a token is to expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenChange {
    /// Expires this many milliseconds from now, at most at the configured limit; zero or less means that limit.
    Renew(i64),
    /// Expires this many milliseconds from now; at once if negative.
    Expire(i64),
}

/// Changes a token's expiry time.
pub struct ChangeDelegationToken {
    pub id: String,
    /// The principal that made the request.
    pub requester: String,
    pub change: TokenChange,
    pub now_ms: i64,
}

impl ControllerRequest for ChangeDelegationToken {
    /// The new expiry time.
    type Answer = Result<i64, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let ChangeDelegationToken { id, requester, change, now_ms } = self;
        if !round.image().features.has_delegation_tokens() {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        let mut token = round.image().delegation_tokens.get(&id).ok_or(ErrorCode::DelegationTokenNotFound)?.clone();
        let has_expired = token.has_expired(now_ms);
        let may = token.may_be_renewed_by(&requester);
        let expiry_ms = round.rules().controller.tokens.expiry_ms;
        let lifetime_ms = match change {
            TokenChange::Renew(_) if has_expired => return Err(ErrorCode::DelegationTokenExpired.into()),
            _ if !may => return Err(ErrorCode::DelegationTokenOwnerMismatch.into()),
            TokenChange::Expire(period_ms) if period_ms < 0 => {
                round.accept(vec![MetadataRecord::DelegationToken { id, token: None }]);
                return Ok(now_ms);
            }
            TokenChange::Expire(_) if has_expired => return Err(ErrorCode::DelegationTokenExpired.into()),
            TokenChange::Expire(period_ms) => period_ms,
            TokenChange::Renew(period_ms) if period_ms > 0 => period_ms.min(expiry_ms),
            TokenChange::Renew(_) => expiry_ms,
        };
        token.expires_ms = token.max_ms.min(now_ms.saturating_add(lifetime_ms));
        let expires_ms = token.expires_ms;
        round.accept(vec![MetadataRecord::DelegationToken { id, token: Some(token) }]);
        Ok(expires_ms)
    }
}

/// Removes tokens that have expired.
pub struct SweepDelegationTokens {
    pub now_ms: i64,
}

impl ControllerRequest for SweepDelegationTokens {
    /// The id and owner of each removed token, at most [`SWEPT_MAX`].
    type Answer = Vec<(String, String)>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let tokens = round.image().delegation_tokens.iter();
        let expired = tokens.filter(|(_, token)| token.has_expired(self.now_ms)).take(SWEPT_MAX);
        let expired: Vec<_> = expired.map(|(id, token)| (id.to_owned(), token.owner.clone())).collect();
        let removal = |(id, _): &(String, String)| MetadataRecord::DelegationToken { id: id.clone(), token: None };
        round.accept(expired.iter().map(removal).collect());
        expired
    }
}
