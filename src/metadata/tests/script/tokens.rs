//! The delegation token requests in test scripts.

use std::fmt::Debug;

use super::{Runner, Words};
use crate::TokenChange;
use crate::controller::tokens::{ChangeDelegationToken, CreateDelegationToken, SweepDelegationTokens};
use ottla_base::error::ApiError;

/// These errors have no message.
fn show_response<T: Debug>(response: Result<T, ApiError>) -> String {
    response.map_or_else(|why| why.code.to_string(), |response| format!("ok {response:?}"))
}

impl Runner {
    /// `issue ID owner=… by=… renewers=a,b lifetime=…`, `renew ID by=… period=…`, `expire ID by=… period=…`, `sweep`;
    /// each at a time in hours.
    pub(super) fn token(&mut self, words: &Words<'_>) {
        const HOUR_MS: i64 = 3_600_000;
        let named = |key: &str| words.value(key).unwrap_or("User:alice").to_owned();
        let verb = words.0[0];
        let id = words.0.get(1).map_or_else(String::new, |id| (*id).to_owned());
        let now_ms = words.number("at", 0) * HOUR_MS;
        let requester = named("by");
        let period_ms = |key: &str| words.number(key, 0) * HOUR_MS;
        let change = match verb {
            "issue" => {
                let renewers = words.value("renewers").into_iter().flat_map(|text| text.split(','));
                let owner = named("owner");
                let renewers = renewers.map(str::to_owned).collect();
                let lifetime_ms = period_ms("lifetime");
                let request = CreateDelegationToken { id, owner, requester, renewers, lifetime_ms, now_ms };
                return self.decide(request, show_response);
            }
            "renew" => TokenChange::Renew(period_ms("period")),
            "expire" => TokenChange::Expire(period_ms("period")),
            _ => return self.decide(SweepDelegationTokens { now_ms }, |swept| format!("{swept:?}")),
        };
        let request = ChangeDelegationToken { id, requester, change, now_ms };
        self.decide(request, |response| show_response(response.map(|ms| ms / HOUR_MS)));
    }
}
