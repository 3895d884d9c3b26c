//! OAUTHBEARER (RFC 7628): the client presents a token from an identity provider (JWT, RFC 7519).
//!
//! A rejected client receives a JSON message, responds with one byte, and then receives the error. Clients rely on all
//! three steps. Unsigned tokens are accepted only if the authentication settings enable them, which is meant for tests.
//!
//! Invariants: the caller supplies the time. Tokens are never logged.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use serde_json::{Map, Value, json};

use super::groups_claim::GroupsClaim;
use super::token_keys::{TokenKeys, decoded};
use ottla_config::trim;

/// The character that terminates each field of a message.
const END: char = '\u{1}';

/// A client's response to the rejection of its token.
pub const ERROR_ACK: &[u8] = b"\x01";

ottla_base::message_error! {
    /// Why an OpenID Connect ID token was rejected.
    pub struct InvalidIdToken;
}

/// The rules for validating a token.
#[derive(Clone, Debug)]
pub struct TokenRules {
    /// `None`: tokens are not signed.
    pub keys: Option<Arc<TokenKeys>>,
    /// The claim with the user's name.
    pub subject_claim: String,
    /// `None`: no client has groups.
    pub groups_claim: Option<GroupsClaim>,
    pub scope_claim: String,
    pub required_scope: Vec<String>,
    /// The token must name one of these audiences. If the list is empty, any audience is accepted.
    pub audiences: Vec<String>,
    pub issuer: Option<String>,
    /// The tolerated clock skew.
    pub skew_ms: i64,
}

/// The identity and expiry time from a valid token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenIdentity {
    pub user: String,
    pub groups: Vec<String>,
    /// Milliseconds since 1970.
    pub expires_ms: i64,
}

/// Why a token was rejected: a status for the client, and a message for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenRefusal {
    status: &'static str,
    why: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenKind {
    Access,
    Id,
}

/// Validates an OIDC ID token that the provider issued to `client_id`, and returns its holder. The error is for the
/// log.
pub fn validate_id_token(
    rules: &TokenRules,
    token: &str,
    client_id: &str,
    now_ms: i64,
) -> Result<TokenIdentity, InvalidIdToken> {
    let rules = TokenRules { audiences: vec![client_id.into()], ..rules.clone() };
    Ok(rules.check(token, now_ms, TokenKind::Id).map_err(|refusal| refusal.why)?)
}

fn invalid(why: impl Into<String>) -> TokenRefusal {
    TokenRefusal { status: "invalid_token", why: why.into() }
}

fn time_ms(claims: &Value, name: &str) -> Option<i64> {
    claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64)
}

/// The whitespace-separated words of a string claim, or the strings of an array claim.
fn words(claim: &Value) -> Vec<&str> {
    match claim {
        Value::String(text) => text.split_whitespace().collect(),
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

impl TokenRules {
    /// Validates a token that was presented outside SASL, and returns its holder. The error is for the log.
    pub fn holder(&self, token: &str, now_ms: i64) -> Result<TokenIdentity, String> {
        self.check(token, now_ms, TokenKind::Access).map_err(|refusal| refusal.why)
    }

    fn check(&self, token: &str, now_ms: i64, kind: TokenKind) -> Result<TokenIdentity, TokenRefusal> {
        let parts: Vec<&str> = token.splitn(4, '.').collect();
        let &[head, claims, signature] = parts.as_slice() else {
            return Err(invalid("the token is not a three-part JWT"));
        };
        let json = |part: &str| decoded(part).and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let (header, claims) = json(head).zip(json(claims)).ok_or_else(|| invalid("the token is malformed"))?;
        if !header["crit"].is_null() {
            return Err(invalid("the token has a crit header (critical extensions), which is not supported"));
        }
        let algorithm = header["alg"].as_str().unwrap_or_default();
        match &self.keys {
            None if algorithm == "none" && signature.is_empty() => {}
            None => return Err(invalid("the token is signed, but no signing keys are configured")),
            Some(keys) if keys.have_expired(now_ms) => {
                keys.missed.notify_one();
                return Err(invalid(
                    "the cached JWKS has expired: it has not been fetched within oauth.jwks.expiry.seconds",
                ));
            }
            Some(keys) => {
                let signed = &token[..token.len() - signature.len() - 1];
                let signature = decoded(signature).ok_or_else(|| invalid("the token's signature is malformed"))?;
                keys.verify(algorithm, header["kid"].as_str(), signed.as_bytes(), &signature).map_err(invalid)?;
            }
        }
        self.check_claims(&claims, now_ms, kind)
    }

    fn check_claims(&self, claims: &Value, now_ms: i64, kind: TokenKind) -> Result<TokenIdentity, TokenRefusal> {
        let expires_ms = time_ms(claims, "exp").ok_or_else(|| invalid("the token has no valid exp claim"))?;
        if now_ms >= expires_ms.saturating_add(self.skew_ms) {
            return Err(invalid("the token has expired"));
        }
        // Strimzi's validator checks neither iat nor nbf.
        let strimzi = self.keys.as_ref().and_then(|keys| keys.strimzi.as_ref());
        if strimzi.is_none() {
            self.check_not_before(claims, now_ms)?;
        }
        if self.issuer.is_some() && claims["iss"].as_str() != self.issuer.as_deref() {
            return Err(invalid("the token's issuer does not match the expected issuer"));
        }
        let audiences = match &claims["aud"] {
            Value::String(audience) if strimzi.is_none() => vec![audience.as_str()],
            list => words(list),
        };
        if !self.audiences.is_empty() && !audiences.iter().any(|one| self.audiences.iter().any(|wanted| wanted == one))
        {
            return Err(invalid("the token's audience does not match the expected audience"));
        }
        let scope = words(&claims[&self.scope_claim]);
        if let Some(missing) = self.required_scope.iter().find(|wanted| !scope.contains(&wanted.as_str())) {
            return Err(TokenRefusal {
                status: "insufficient_scope",
                why: format!("the token lacks the required scope {missing}"),
            });
        }
        let user = claims[&self.subject_claim].as_str().map(trim).filter(|user| !user.is_empty());
        let user = match strimzi {
            Some(strimzi) if kind == TokenKind::Id => strimzi.user(claims).map_err(invalid)?,
            Some(strimzi) => strimzi.check_type(claims).and_then(|()| strimzi.user(claims)).map_err(invalid)?,
            None => user.ok_or_else(|| invalid(format!("the token has no {} claim", self.subject_claim)))?.to_owned(),
        };
        let groups =
            self.groups_claim.as_ref().map_or(Ok(Vec::new()), |claim| claim.groups(claims)).map_err(invalid)?;
        Ok(TokenIdentity { user, groups, expires_ms })
    }

    fn check_not_before(&self, claims: &Value, now_ms: i64) -> Result<(), TokenRefusal> {
        let time = |name: &str| time_ms(claims, name);
        if ["iat", "nbf"].iter().any(|name| !claims[name].is_null() && time(name).is_none_or(|millis| millis < 0)) {
            return Err(invalid("the token's iat or nbf claim is malformed"));
        }
        // Kafka tolerates a provider whose clock is ahead.
        let issued = time("iat").filter(|_| self.keys.is_none());
        if [issued, time("nbf")].into_iter().flatten().any(|begin| begin > now_ms + self.skew_ms) {
            return Err(invalid("the token is not valid yet"));
        }
        if self.keys.is_some() && time("iat").is_none() {
            return Err(invalid("the token has no iat claim"));
        }
        Ok(())
    }
}

/// The broker's side of an OAUTHBEARER exchange.
pub struct BearerServer {
    rules: Arc<TokenRules>,
    /// If the token was rejected: the message sent to the client, and the reason.
    refused: Option<(String, String)>,
}

/// The result of processing a message from the client.
#[derive(PartialEq, Eq, Debug)]
pub enum BearerStep {
    Continue(Vec<u8>),
    Done(TokenIdentity),
    /// Authentication failed. If `told` is `None`, the client gets a generic error message.
    Refused {
        why: String,
        told: Option<String>,
    },
}

impl BearerServer {
    pub fn new(rules: Arc<TokenRules>) -> BearerServer {
        BearerServer { rules, refused: None }
    }

    /// Processes a message from the client.
    pub fn receive(&mut self, message: &[u8], now_ms: i64) -> BearerStep {
        if let Some((told, why)) = self.refused.take() {
            // As in Kafka, the error is repeated only to a client that acknowledges the rejection.
            return BearerStep::Refused { why, told: (message == ERROR_ACK).then_some(told) };
        }
        let malformed = |why: &str| BearerStep::Refused { why: why.to_owned(), told: None };
        let Some((acts_as, token)) = std::str::from_utf8(message).ok().and_then(parts) else {
            return malformed("the client's message does not conform to RFC 7628");
        };
        match self.rules.check(token, now_ms, TokenKind::Access) {
            Ok(holder) if !acts_as.is_empty() && acts_as != holder.user => BearerStep::Refused {
                why: "the authorization ID does not match the token's principal".into(),
                told: Some(format!("Authentication failed: the token is for {}, not for {acts_as}", holder.user)),
            },
            Ok(holder) => BearerStep::Done(holder),
            Err(TokenRefusal { status, why }) => {
                let told = json!({ "status": status }).to_string();
                self.refused = Some((told.clone(), format!("token validation failed: {why}")));
                BearerStep::Continue(told.into_bytes())
            }
        }
    }
}

/// Parses a client's message into its authorization ID and its token.
fn parts(message: &str) -> Option<(&str, &str)> {
    let (acts_as, fields) = message.strip_prefix("n,")?.split_once(',')?;
    let acts_as = if acts_as.is_empty() { acts_as } else { acts_as.strip_prefix("a=")? };
    let fields = fields.strip_prefix(END)?.strip_suffix(END)?.strip_suffix(END)?;
    let header = fields.split(END).find_map(|field| field.strip_prefix("auth="))?;
    let (scheme, token) = header.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((acts_as, token.trim()))
}

/// The message with which a node authenticates to another node, using an unsigned token that it creates itself.
pub fn unsigned_message(user: &str, now_ms: i64) -> Vec<u8> {
    message(&unsigned_token(Map::from_iter([("sub".into(), user.into())]), now_ms), &BTreeMap::new())
}

/// An unsigned token with these claims that is valid for one hour.
pub fn unsigned_token(mut claims: Map<String, Value>, now_ms: i64) -> String {
    const LIFETIME_S: i64 = 3600;
    let now = now_ms / 1000;
    claims.extend([("iat".into(), now.into()), ("exp".into(), (now + LIFETIME_S).into())]);
    let part = |json: Value| BASE64_URL.encode(json.to_string());
    format!("{}.{}.", part(json!({ "alg": "none" })), part(claims.into()))
}

/// The client message that presents a token.
pub fn message(token: &str, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let extensions: String = extensions.iter().map(|(key, value)| format!("{key}={value}{END}")).collect();
    format!("n,,{END}auth=Bearer {token}{END}{extensions}{END}").into_bytes()
}

/// A token's expiry time, in milliseconds since 1970. The token is not validated.
pub fn expiry_ms(token: &str) -> Option<i64> {
    let claims: Value = serde_json::from_slice(&decoded(token.split('.').nth(1)?)?).ok()?;
    time_ms(&claims, "exp")
}

/// The PKCE code challenge (RFC 7636) that a browser login sends to the provider, for the `verifier` that it will
/// present later.
pub fn code_challenge(verifier: &str) -> String {
    BASE64_URL.encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, verifier.as_bytes()))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
    };

    use super::*;
    use crate::sample;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn rules(keys: Option<Arc<TokenKeys>>) -> TokenRules {
        TokenRules {
            keys,
            subject_claim: "sub".into(),
            groups_claim: None,
            scope_claim: "scope".into(),
            required_scope: vec![],
            audiences: vec![],
            issuer: None,
            skew_ms: 0,
        }
    }

    fn claims() -> Value {
        json!({
            "sub": "alice", "iat": NOW_MS / 1000, "exp": NOW_MS / 1000 + 60,
            "iss": "me", "aud": ["kafka", "x"], "scope": "a b", "groups": ["g"]
        })
    }

    fn part(json: &Value) -> String {
        BASE64_URL.encode(json.to_string())
    }

    fn unsigned(claims: &Value) -> String {
        format!("{}.{}.", part(&json!({ "alg": "none" })), part(claims))
    }

    fn holder() -> TokenIdentity {
        TokenIdentity { user: "alice".into(), groups: vec![], expires_ms: NOW_MS + 60_000 }
    }

    #[test]
    fn the_three_steps_of_a_refusal() {
        let mut server = BearerServer::new(Arc::new(rules(None)));
        let message = |token: &str| format!("n,,\u{1}auth=bearer {token}\u{1}traceId=7\u{1}\u{1}").into_bytes();
        assert_eq!(server.receive(&message(&unsigned(&claims())), NOW_MS), BearerStep::Done(holder()));
        let late = server.receive(&message(&unsigned(&claims())), NOW_MS + 60_000);
        assert_eq!(late, BearerStep::Continue(br#"{"status":"invalid_token"}"#.to_vec()));
        let BearerStep::Refused { why, told } = server.receive(b"\x01", NOW_MS) else { panic!() };
        assert_eq!(
            (told.as_deref(), why.as_str()),
            (Some(r#"{"status":"invalid_token"}"#), "token validation failed: the token has expired")
        );
        server.receive(&message(&unsigned(&claims())), NOW_MS + 60_000);
        let other = server.receive(b"\x01\x01", NOW_MS);
        assert!(matches!(other, BearerStep::Refused { told: None, .. }), "{other:?}");
        for wrong in [&b""[..], b"n,,", b"n,,\x01auth=Bearer x\x01", b"n,a=bob,\x01auth=Basic x\x01\x01", b"\xff"] {
            assert!(matches!(server.receive(wrong, NOW_MS), BearerStep::Refused { .. }), "{wrong:?}");
        }
        let other = String::from_utf8(message(&unsigned(&claims()))).unwrap().replacen("n,,", "n,a=bob,", 1);
        assert!(matches!(server.receive(other.as_bytes(), NOW_MS), BearerStep::Refused { .. }));
        assert!(matches!(server.receive(&unsigned_message("node", NOW_MS), NOW_MS), BearerStep::Done(_)));
    }

    #[test]
    fn claims_are_checked() {
        let check = |change: fn(&mut TokenRules), edit: fn(&mut Value)| {
            let mut rules = rules(None);
            let mut claims = claims();
            change(&mut rules);
            edit(&mut claims);
            rules.check(&unsigned(&claims), NOW_MS, TokenKind::Access).map_err(|refused| refused.why)
        };
        let same = |_: &mut Value| {};
        assert_eq!(check(|rules| rules.issuer = Some("me".into()), same), Ok(holder()));
        assert!(check(|rules| rules.issuer = Some("you".into()), same).unwrap_err().contains("issuer"));
        assert_eq!(check(|rules| rules.audiences = vec!["kafka".into()], same), Ok(holder()));
        assert!(check(|rules| rules.audiences = vec!["other".into()], same).unwrap_err().contains("audience"));
        assert_eq!(check(|rules| rules.required_scope = vec!["b".into()], same), Ok(holder()));
        assert!(check(|rules| rules.required_scope = vec!["c".into()], same).unwrap_err().contains("scope c"));
        assert!(check(|rules| rules.subject_claim = "name".into(), same).unwrap_err().contains("no name claim"));
        let with_groups = |rules: &mut TokenRules| rules.groups_claim = GroupsClaim::parse("groups").ok();
        assert_eq!(check(with_groups, same).unwrap().groups, ["g"]);
        assert!(check(with_groups, |claims| claims["groups"] = json!(1)).unwrap_err().contains("groups claim"));
        assert!(check(|_| {}, |claims| claims["exp"] = Value::Null).unwrap_err().contains("no valid exp"));
        assert!(check(|_| {}, |claims| claims["nbf"] = json!(NOW_MS / 1000 + 5)).unwrap_err().contains("valid yet"));
        assert!(check(|rules| rules.skew_ms = 9000, |claims| claims["nbf"] = json!(NOW_MS / 1000 + 5)).is_ok());
    }

    #[test]
    fn a_token_that_openssl_signed_is_good() {
        let keys = TokenKeys::new("file:/keys".into());
        assert_eq!(keys.replace(&sample("jwks.json")), Ok(1));
        let token = String::from_utf8(sample("token.jwt")).unwrap();
        assert_eq!(rules(Some(keys)).check(token.trim(), NOW_MS, TokenKind::Access), Ok(holder()));
    }

    #[test]
    fn keys_are_read_as_providers_spell_them() {
        use base64::engine::general_purpose::STANDARD;
        let mut document: Value = serde_json::from_slice(&sample("jwks.json")).unwrap();
        let modulus = [vec![0], decoded(document["keys"][0]["n"].as_str().unwrap()).unwrap()].concat();
        document["keys"][0]["n"] = STANDARD.encode(modulus).into();
        let pair = Ed25519KeyPair::generate().unwrap();
        let edwards = json!({ "kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": BASE64_URL.encode(pair.public_key()) });
        document["keys"].as_array_mut().unwrap().push(edwards);
        let keys = TokenKeys::new("file:/keys".into());
        assert_eq!(keys.replace(document.to_string().as_bytes()), Ok(2));
        let rules = rules(Some(keys.clone()));
        assert_eq!(
            rules.check(String::from_utf8(sample("token.jwt")).unwrap().trim(), NOW_MS, TokenKind::Access),
            Ok(holder())
        );
        let check = |header: Value, edit: fn(&mut Value)| {
            let mut claims = claims();
            edit(&mut claims);
            let text = format!("{}.{}", part(&header), part(&claims));
            let token = format!("{text}.{}", BASE64_URL.encode(pair.sign(text.as_bytes())));
            rules
                .check(&token, NOW_MS, TokenKind::Access)
                .map(|holder| holder.user)
                .unwrap_or_else(|refused| refused.why)
        };
        let header = || json!({ "alg": "EdDSA", "kid": "ed" });
        assert_eq!(check(header(), |claims| claims["iat"] = json!(NOW_MS / 1000 + 120)), "alice");
        assert_eq!(check(header(), |claims| claims["sub"] = json!(" admin\u{a0}")), "admin\u{a0}");
        assert!(check(header(), |claims| claims["nbf"] = json!("9999999999")).contains("malformed"));
        assert!(check(json!({ "alg": "EdDSA", "kid": "ed", "crit": ["x"], "x": 1 }), |_| {}).contains("crit header"));
        assert!(keys.replace(br#"{"keys":[]}"#).is_err() && check(header(), |_| {}).contains("no key"));
    }

    #[test]
    fn a_key_on_the_largest_curve_signs_with_its_own_algorithm_only() {
        let pair = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(66);
        let key = json!({ "kty": "EC", "crv": "P-521", "x": BASE64_URL.encode(x), "y": BASE64_URL.encode(y) });
        let keys = TokenKeys::new("file:/keys".into());
        keys.replace(json!({ "keys": [key] }).to_string().as_bytes()).unwrap();
        let signature = pair.sign(&SystemRandom::new(), b"token").unwrap();
        let holds = |algorithm, message: &[u8]| keys.verify(algorithm, None, message, signature.as_ref()).is_ok();
        assert!(holds("ES512", b"token") && !holds("ES512", b"other") && !holds("ES256", b"token"));
    }

    #[test]
    fn only_the_providers_signature_counts() {
        let random = SystemRandom::new();
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let point = pair.public_key().as_ref();
        let x = BASE64_URL.encode(&point[1..33]);
        let y = BASE64_URL.encode(&point[33..]);
        let keys = TokenKeys::new("file:/keys".into());
        let document = json!({ "keys": [
            { "kty": "oct", "k": "AAAA", "kid": "shared" },
            { "kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": "one", "use": "sig" },
        ] });
        assert_eq!(keys.replace(document.to_string().as_bytes()), Ok(1));
        assert!(keys.replace(b"{}").is_err() && keys.replace(b"<html>").is_err());
        let signed = |algorithm: &str, id: &str, claims: &Value| {
            let text = format!("{}.{}", part(&json!({ "alg": algorithm, "kid": id })), part(claims));
            let signature = pair.sign(&random, text.as_bytes()).unwrap();
            format!("{text}.{}", BASE64_URL.encode(signature))
        };
        let rules = rules(Some(keys));
        let why = |token: &str| rules.check(token, NOW_MS, TokenKind::Access).unwrap_err().why;
        assert_eq!(rules.check(&signed("ES256", "one", &claims()), NOW_MS, TokenKind::Access), Ok(holder()));
        assert!(why(&signed("ES256", "two", &claims())).contains("no key with ID \"two\""));
        assert!(why(&signed("HS256", "one", &claims())).contains("is invalid"));
        assert!(why(&signed("none", "one", &claims())).contains("is invalid"));
        assert!(why(&unsigned(&claims())).contains("is invalid") || why(&unsigned(&claims())).contains("no key"));
        let mut other = claims();
        other["sub"] = json!("admin");
        let good = signed("ES256", "one", &claims());
        let forged = signed("ES256", "one", &other);
        let forged =
            [good.split('.').next().unwrap(), forged.split('.').nth(1).unwrap(), good.rsplit('.').next().unwrap()];
        assert!(why(&forged.join(".")).contains("is invalid"));
    }
}
