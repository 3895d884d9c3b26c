//! The SASL state of one connection, and which frames it admits (KIP-368). `authentication` performs the state
//! transitions.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ottla_broker::principal::Principal;
use ottla_security::kerberos::KerberosExchange;
use ottla_security::listeners::EnabledMechanism;
use ottla_security::sasl::SaslExchange;

pub(super) const SASL_HANDSHAKE: i16 = 17;

/// The shortest time between two re-authentications on one connection (`Selector`).
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The SASL authentication state of one connection.
pub struct SaslSession(Mutex<SaslState>);

impl Default for SaslSession {
    fn default() -> SaslSession {
        SaslSession(Mutex::new(SaslState::Greeting { knows_versions: false }))
    }
}

pub(super) enum SaslState {
    /// The client has sent nothing yet, or only ApiVersions.
    Greeting {
        knows_versions: bool,
    },
    Exchange(Box<LoginExchange>),
    Session(SaslLogin),
    /// The client was rejected.
    Ended,
}

/// An authentication that is in progress.
pub(super) struct LoginExchange {
    pub exchange: MechanismExchange,
    pub mechanism: &'static str,
    /// `connections.max.reauth.ms`.
    pub session_max: Option<Duration>,
    /// True if tokens arrive in SaslAuthenticate requests, false if they arrive as raw frames.
    pub in_requests: bool,
    /// The previous authentication, if this is a re-authentication.
    pub renews: Option<SaslLogin>,
    /// The user name that the client sent, if that user exists.
    pub user: Option<String>,
}

/// [`SaslExchange`], which is exported, together with the mechanisms that were added later.
pub(super) enum MechanismExchange {
    Base(SaslExchange, EnabledMechanism),
    Kerberos(KerberosExchange),
}

/// A successful authentication.
#[derive(Clone)]
pub(super) struct SaslLogin {
    pub principal: Principal,
    pub mechanism: &'static str,
    /// When the client last re-authenticated.
    pub renewed: Option<Instant>,
    pub ends: Option<Instant>,
}

/// How a frame is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The frame is an ordinary request.
    Serve,
    /// The frame is part of SASL authentication.
    LogIn,
    /// The session has expired, so the connection closes.
    Expired,
}

impl SaslSession {
    /// True once the client has authenticated.
    pub fn is_open(&self) -> bool {
        matches!(&*self.0.lock(), SaslState::Session(_))
    }

    /// The mechanism of the current session.
    pub(super) fn mechanism(&self) -> Option<&'static str> {
        match &*self.0.lock() {
            SaslState::Session(login) => Some(login.mechanism),
            _ => None,
        }
    }

    /// Decides how a frame with this API key is handled.
    pub fn admission(&self, api_key: Option<i16>, now: Instant) -> Admission {
        let state = self.0.lock();
        let SaslState::Session(login) = &*state else { return Admission::LogIn };
        let Some(ends) = login.ends else { return Admission::Serve };
        match api_key == Some(SASL_HANDSHAKE) {
            true if login.renewed.is_none_or(|at| now >= at + REAUTH_INTERVAL_MIN) => Admission::LogIn,
            true => Admission::Serve,
            false if now >= ends => Admission::Expired,
            false => Admission::Serve,
        }
    }

    pub(super) fn put(&self, state: SaslState) {
        *self.0.lock() = state;
    }

    /// Takes the state out. Unless a new state is stored, the connection is rejected from now on.
    pub(super) fn take(&self) -> SaslState {
        std::mem::replace(&mut self.0.lock(), SaslState::Ended)
    }
}
