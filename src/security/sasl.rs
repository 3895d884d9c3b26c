//! The built-in SASL mechanisms, and the server side of an exchange.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::bearer::{BearerServer, BearerStep, TokenIdentity, TokenRules};
use super::plain;
use super::scram::{ScramCredential, ScramMechanism, ScramServer, ScramStep, ScramUser};
use super::{Secret, scram};

/// The reason for rejecting a wrong password or an unknown user, in the words of Kafka's PLAIN server.
pub const WRONG_CREDENTIALS: &str = "Invalid username or password";
/// The reason for rejecting wrong SCRAM credentials or an unknown SCRAM user.
pub const WRONG_SCRAM_CREDENTIALS: &str = "wrong password, unknown user, or expired delegation token";

/// A SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SaslMechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
}

impl SaslMechanism {
    /// Every mechanism that is built in.
    pub const ALL: [SaslMechanism; 4] = [
        SaslMechanism::Plain,
        SaslMechanism::Scram(ScramMechanism::Sha256),
        SaslMechanism::Scram(ScramMechanism::Sha512),
        SaslMechanism::OAuthBearer,
    ];

    /// The name in settings and handshakes.
    pub const fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::Scram(mechanism) => mechanism.name(),
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism with this upper-case name.
    pub fn named(name: &str) -> Option<SaslMechanism> {
        SaslMechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The settings and randomness that an exchange needs.
pub struct SaslInput {
    /// The users of PLAIN, with their passwords.
    pub plain_users: Arc<BTreeMap<String, Secret>>,
    /// The validation rules for OAUTHBEARER tokens.
    pub token_rules: Option<Arc<TokenRules>>,
    /// Random text for SCRAM, without a comma.
    pub nonce: String,
    /// See [`ScramServer::new`].
    pub disguise: Secret,
}

/// The server side of one SASL authentication.
pub enum SaslExchange {
    Plain(Arc<BTreeMap<String, Secret>>),
    Scram(Box<ScramServer>),
    /// Without validation rules, every token is rejected.
    OAuthBearer(Option<BearerServer>),
}

/// The result of processing one SASL message from the client.
pub enum SaslStep {
    /// The server sends this challenge and expects another message.
    Continue(Vec<u8>),
    /// The client is authenticated as this user.
    Done {
        user: String,
        /// True if `user` is the id of a delegation token, with which the client authenticates as the token's owner.
        is_token: bool,
        /// The groups listed in the identity provider's token.
        groups: Vec<String>,
        answer: Vec<u8>,
        /// When the client's credential expires, in milliseconds since 1970.
        expires_ms: Option<i64>,
    },
    /// Authentication failed.
    Refused {
        /// The reason, for the log.
        why: String,
        /// The error message for the client; a generic one if `None`.
        told: Option<String>,
    },
}

impl SaslExchange {
    pub fn new(mechanism: SaslMechanism, input: SaslInput) -> SaslExchange {
        let SaslInput { plain_users, token_rules, nonce, disguise } = input;
        match mechanism {
            SaslMechanism::Plain => SaslExchange::Plain(plain_users),
            SaslMechanism::Scram(mechanism) => {
                SaslExchange::Scram(Box::new(ScramServer::new(mechanism, nonce, disguise)))
            }
            SaslMechanism::OAuthBearer => SaslExchange::OAuthBearer(token_rules.map(BearerServer::new)),
        }
    }

    /// Processes one SASL message from the client. `credential` looks up a SCRAM user or a delegation token.
    pub fn receive(
        &mut self,
        token: &[u8],
        now_ms: i64,
        credential: impl Fn(&ScramUser) -> Option<ScramCredential>,
    ) -> SaslStep {
        match self {
            SaslExchange::Plain(users) => match plain::authenticate(users, token) {
                Ok(user) => {
                    SaslStep::Done { user, is_token: false, groups: Vec::new(), answer: Vec::new(), expires_ms: None }
                }
                Err(why) => SaslStep::Refused { told: Some(why.clone()), why },
            },
            SaslExchange::Scram(server) => match server.receive(token, credential) {
                Ok(ScramStep::Challenge(response)) => SaslStep::Continue(response),
                Ok(ScramStep::Done { user: ScramUser { name: user, is_token }, answer: response }) => {
                    SaslStep::Done { user, is_token, groups: Vec::new(), answer: response, expires_ms: None }
                }
                Err(scram::ScramRefusal(why)) => SaslStep::Refused { why: why.to_owned(), told: None },
            },
            SaslExchange::OAuthBearer(None) => {
                SaslStep::Refused { why: "token validation is not configured".into(), told: None }
            }
            SaslExchange::OAuthBearer(Some(server)) => match server.receive(token, now_ms) {
                BearerStep::Continue(response) => SaslStep::Continue(response),
                BearerStep::Done(TokenIdentity { user, groups, expires_ms }) => {
                    SaslStep::Done { user, is_token: false, groups, answer: Vec::new(), expires_ms: Some(expires_ms) }
                }
                BearerStep::Refused { why, told } => SaslStep::Refused { why, told },
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::token_keys::TokenKeys;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn input(is_signed: bool) -> SaslInput {
        let keys = TokenKeys::new("file:".into());
        keys.replace(include_bytes!("samples/jwks.json")).unwrap();
        let rules = TokenRules {
            keys: is_signed.then_some(keys),
            subject_claim: "sub".into(),
            groups_claim: crate::groups_claim::GroupsClaim::parse("groups").ok(),
            scope_claim: "scope".into(),
            required_scope: Vec::new(),
            audiences: Vec::new(),
            issuer: None,
            skew_ms: 0,
        };
        SaslInput {
            plain_users: Arc::new([("u".to_owned(), Secret(b"secret".to_vec()))].into()),
            token_rules: Some(Arc::new(rules)),
            nonce: "n".into(),
            disguise: Secret(b"disguise".to_vec()),
        }
    }

    /// Arbitrary bytes, or a near-valid message of one of the mechanisms.
    fn message() -> impl Strategy<Value = Vec<u8>> {
        let text = |pattern: &'static str| pattern.prop_map(String::into_bytes);
        prop_oneof![
            vec(any::<u8>(), 0..60),
            text("u?\0u?\0(secret|[a-z]{0,4})"),
            text("n,(a=u)?,n=u(=2C|=3D|=4)?,r=[!-~]{0,8}(,tokenauth=true)?"),
            text("c=(biws|eSws)?,r=c?n?[!-~]{0,3},p=[A-Za-z0-9+/]{0,88}={0,2}"),
            text("n,(a=u)?,\u{1}auth=[Bb]earer [a-zA-Z0-9._-]{0,60}\u{1}\u{1}"),
        ]
    }

    proptest! {
        /// `PROPTEST_CASES` sets the length of the run.
        #[test]
        fn no_exchange_fails_whatever_is_sent(which in 0..4usize, is_signed: bool, messages in vec(message(), 1..4)) {
            let mechanism = SaslMechanism::ALL[which];
            let mut exchange = SaslExchange::new(mechanism, input(is_signed));
            let credential = |user: &ScramUser| {
                let keys = Secret(vec![7; 32]);
                let stored_key = keys.clone();
                let server_key = keys;
                (user.name == "u").then(|| ScramCredential { salt: vec![1], stored_key, server_key, iterations: 4096 })
            };
            for message in &messages {
                match exchange.receive(message, NOW_MS, credential) {
                    SaslStep::Continue(_) => {}
                    SaslStep::Done { user, .. } => {
                        prop_assert_eq!((mechanism, user.as_str()), (SaslMechanism::Plain, "u"));
                        prop_assert!(message.ends_with(b"\0secret"));
                        break;
                    }
                    SaslStep::Refused { .. } => break,
                }
            }
        }
    }
}
