//! Decides which clients may send delegation token requests, and finds the token that a request refers to (KIP-48).
//!
//! Kafka also checks the security protocol. The principal carries the same information, because it is anonymous without
//! SASL authentication or a client certificate. The principal is also what a broker forwards.

use crate::context::Context;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::principal::Principal;
use ottla_metadata::TokenChange;

impl Context {
    /// Rejects a client that is anonymous or that authenticated with a delegation token.
    pub fn authorize_token_request(&self) -> Result<(), ErrorCode> {
        match self.principal.is_by_token || self.principal.is(&Principal::anonymous().to_string()) {
            true => Err(ErrorCode::DelegationTokenRequestNotAllowed),
            false => Ok(()),
        }
    }

    /// Rejects the request if no delegation token secret is configured.
    pub fn check_tokens_enabled(&self) -> Result<(), ErrorCode> {
        let are_enabled = self.services.logins.token_passwords.are_enabled();
        are_enabled.then_some(()).ok_or(ErrorCode::DelegationTokenAuthDisabled)
    }

    /// Changes the expiry time of the token with this HMAC, and returns the new time in milliseconds since the Unix
    /// epoch.
    pub async fn change_token(&self, hmac: &[u8], change: TokenChange) -> Result<i64, ApiError> {
        let id = self.token_id_by_hmac(hmac)?;
        let requester = self.principal.to_string();
        let verb = if matches!(change, TokenChange::Renew(_)) { "renewed" } else { "expired" };
        let changed = self.administer(|services, log| async move {
            let expires_ms = services.metadata.change_delegation_token(id.clone(), requester, change).await?;
            log.note(format_args!(
                "delegation token {id} {verb}: expiry time is {expires_ms} (Unix time in milliseconds)"
            ));
            Ok(expires_ms)
        });
        self.within(self.services.config.load().broker().request_timeout_ms, changed).await
    }

    /// Returns the ID of the token with this HMAC, if the client may send token requests.
    fn token_id_by_hmac(&self, hmac: &[u8]) -> Result<String, ErrorCode> {
        self.authorize_token_request()?;
        self.check_tokens_enabled()?;
        let image = self.services.metadata.image();
        let passwords = &self.services.logins.token_passwords;
        let found = image.delegation_tokens.iter().find(|(id, _)| passwords.is_hmac(id, hmac));
        found.map(|(id, _)| id.to_owned()).ok_or(ErrorCode::DelegationTokenNotFound)
    }
}
