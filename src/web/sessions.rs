//! Browser login sessions, identified by a cookie. Pure.
//!
//! Invariants: there are at most [`SESSIONS_MAX`] sessions. At the limit, a new session evicts the oldest session of
//! the user who has the most, so that one user's logins do not end another user's sessions. Sessions are keyed by the
//! hash of their id, so the id itself is never compared.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::logins::{LoginBasis, VerifiedLogin};
use crate::oidc::ProviderGrant;
use ottla_base::ids::WallMillis;
use ottla_security::bearer::code_challenge;

const SESSIONS_MAX: usize = 4096;
/// A token is renewed this long before it expires.
const RENEWAL_LEAD_MS: i64 = 30_000;

pub(crate) struct BrowserSessions {
    lifetime: Duration,
    open: BTreeMap<String, BrowserSession>,
}

struct BrowserSession {
    login: VerifiedLogin,
    grant: Option<ProviderGrant>,
    began: Instant,
}

impl BrowserSessions {
    pub(crate) fn new(lifetime: Duration) -> BrowserSessions {
        BrowserSessions { lifetime, open: BTreeMap::new() }
    }

    pub(crate) fn begin(&mut self, id: &str, login: VerifiedLogin, grant: Option<ProviderGrant>, now: Instant) {
        if self.open.len() >= SESSIONS_MAX {
            self.evict_sessions(now);
        }
        self.open.insert(code_challenge(id), BrowserSession { login, grant, began: now });
    }

    pub(crate) fn login(&self, id: &str, now: Instant) -> Option<VerifiedLogin> {
        let session = self.open.get(&code_challenge(id)).filter(|session| now < session.began + self.lifetime)?;
        Some(session.login.clone())
    }

    /// The grant of a session whose token is about to expire.
    pub(crate) fn due(&self, id: &str, now_ms: WallMillis) -> Option<ProviderGrant> {
        let session = self.open.get(&code_challenge(id))?;
        let LoginBasis::Token { expires_ms } = session.login.basis else { return None };
        session.grant.clone().filter(|_| now_ms + RENEWAL_LEAD_MS >= expires_ms)
    }

    /// Replaces a session's login. The session keeps its user and its expiry time.
    pub(crate) fn renew(&mut self, id: &str, login: VerifiedLogin) {
        let session = self.open.get_mut(&code_challenge(id));
        if let Some(session) = session.filter(|session| session.login.principal.name == login.principal.name) {
            session.login = login;
        }
    }

    /// Ends a session and returns its grant.
    pub(crate) fn end(&mut self, id: &str) -> Option<ProviderGrant> {
        self.open.remove(&code_challenge(id))?.grant
    }

    fn evict_sessions(&mut self, now: Instant) {
        self.open.retain(|_, session| now < session.began + self.lifetime);
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        self.open.values().for_each(|session| *counts.entry(&session.login.principal.name).or_default() += 1);
        let rank = |session: &BrowserSession| (counts[&*session.login.principal.name], now - session.began);
        let least = self.open.iter().max_by_key(|(_, session)| rank(session)).map(|(key, _)| key.clone());
        least.filter(|_| self.open.len() >= SESSIONS_MAX).map(|key| self.open.remove(&key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;
    use ottla_broker::principal::Principal;

    const HOUR: Duration = Duration::from_secs(3600);

    fn login(user: &str, expires_ms: WallMillis) -> VerifiedLogin {
        VerifiedLogin { principal: Principal::user(user), basis: LoginBasis::Token { expires_ms } }
    }

    #[test]
    fn a_user_who_logs_in_without_end_loses_only_their_own_sessions() {
        let mut sessions = BrowserSessions::new(HOUR);
        let start = Env::real().now();
        sessions.begin("first", login("alice", 0), None, start);
        for number in 0..SESSIONS_MAX as u64 + 10 {
            sessions.begin(&number.to_string(), login("bob", 0), None, start + Duration::from_millis(number));
        }
        assert_eq!(sessions.open.len(), SESSIONS_MAX);
        assert_eq!(["first", "10", "11"].map(|id| sessions.login(id, start).is_some()), [true, false, true]);
        assert!(sessions.login("first", start + HOUR).is_none());
    }

    #[test]
    fn a_renewal_changes_no_user() {
        let mut sessions = BrowserSessions::new(HOUR);
        let now = Env::real().now();
        sessions.begin("id", login("alice", 100_000), Some(ProviderGrant::default()), now);
        assert_eq!([0, 70_000, 70_001].map(|ms| sessions.due("id", ms).is_some()), [false, true, true]);
        sessions.renew("id", login("root", 200_000));
        assert_eq!(&*sessions.login("id", now).unwrap().principal.name, "alice");
        sessions.renew("id", login("alice", 200_000));
        assert_eq!([100_000, 200_000].map(|ms| sessions.due("id", ms).is_some()), [false, true]);
    }
}
