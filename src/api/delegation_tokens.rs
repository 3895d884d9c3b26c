//! Which clients may ask about delegation tokens, and which token they mean (KIP-48).
//!
//! Kafka also looks at the security protocol. The principal says as much: without a login or a certificate it is
//! anonymous; and it is what a broker forwards.

use crate::context::Context;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::principal::Principal;
use ottla_metadata::TokenChange;

impl Context {
    /// Refuses a client that is unknown, or that has logged in with such a token itself.
    pub fn authorize_token_request(&self) -> Result<(), ErrorCode> {
        match self.principal.is_by_token || self.principal.is(&Principal::anonymous().to_string()) {
            true => Err(ErrorCode::DelegationTokenRequestNotAllowed),
            false => Ok(()),
        }
    }

    /// Refuses requests where no secret for tokens is set.
    pub fn check_tokens_enabled(&self) -> Result<(), ErrorCode> {
        let are_enabled = self.services.logins.token_passwords.are_enabled();
        are_enabled.then_some(()).ok_or(ErrorCode::DelegationTokenAuthDisabled)
    }

    /// Changes when the token with this HMAC expires; that time, in milliseconds since 1970.
    pub async fn change_token(&self, hmac: &[u8], change: TokenChange) -> Result<i64, ApiError> {
        let id = self.token_with(hmac)?;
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

    /// The id of the token with this HMAC, for a client that may ask.
    fn token_with(&self, hmac: &[u8]) -> Result<String, ErrorCode> {
        self.authorize_token_request()?;
        self.check_tokens_enabled()?;
        let image = self.services.metadata.image();
        let passwords = &self.services.logins.token_passwords;
        let found = image.delegation_tokens.iter().find(|(id, _)| passwords.is_hmac(id, hmac));
        found.map(|(id, _)| id.to_owned()).ok_or(ErrorCode::DelegationTokenNotFound)
    }
}
