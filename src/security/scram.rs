//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677): credentials, and both sides of the exchange.
//!
//! The password is never sent: both sides prove that they know a value derived from it.
//!
//! There are two differences from Kafka. An unknown user is rejected at the same step as a wrong password, and always
//! gets the same salt. Also, the final message of librdkafka up to 2.6.0, which repeats the client's nonce, is
//! accepted, because it still contains the server's nonce.
//!
//! Invariant: signatures cover the messages exactly as they were sent.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{Secret, secrets_equal};

/// The minimum iteration count that clients accept, and the maximum that may be stored (`ScramControlManager`).
pub const ITERATIONS_MIN: i32 = 4096;
pub const ITERATIONS_MAX: i32 = 16384;

/// The two SCRAM mechanisms.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramMechanism {
    /// The numeric code used in requests and records.
    pub const fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<ScramMechanism> {
        [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The SASL mechanism name.
    pub const fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    const fn hmac(self) -> hmac::Algorithm {
        match self {
            ScramMechanism::Sha256 => hmac::HMAC_SHA256,
            ScramMechanism::Sha512 => hmac::HMAC_SHA512,
        }
    }

    const fn digest(self) -> &'static digest::Algorithm {
        match self {
            ScramMechanism::Sha256 => &digest::SHA256,
            ScramMechanism::Sha512 => &digest::SHA512,
        }
    }

    fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message).as_ref().to_vec()
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.digest(), bytes).as_ref().to_vec()
    }

    /// Derives the salted password that both sides use.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Secret {
        let algorithm = match self {
            ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.digest().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        Secret(salted)
    }
}

/// The credential that a broker stores instead of a password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Secret,
    pub server_key: Secret,
    pub iterations: i32,
}

impl ScramCredential {
    /// Derives the credential from a salted password.
    pub fn new(mechanism: ScramMechanism, salted_password: &Secret, salt: Vec<u8>, iterations: i32) -> ScramCredential {
        let client_key = mechanism.sign(&salted_password.0, b"Client Key");
        let server_key = mechanism.sign(&salted_password.0, b"Server Key");
        let stored_key = Secret(mechanism.hash(&client_key));
        ScramCredential { salt, stored_key, server_key: Secret(server_key), iterations }
    }

    /// The credential of a delegation token. It looks the same as that of a token that does not exist.
    pub fn of_token(mechanism: ScramMechanism, id: &str, password: &str, disguise: &Secret) -> ScramCredential {
        let salt = salt(id, disguise);
        let salted = mechanism.salted_password(password.as_bytes(), &salt, ITERATIONS_MIN);
        ScramCredential::new(mechanism, &salted, salt, ITERATIONS_MIN)
    }

    /// A fake credential for an unknown user: no password matches it, and its salt is the same every time.
    fn for_unknown_user(mechanism: ScramMechanism, user: &str, disguise: &Secret) -> ScramCredential {
        let salt = salt(user, disguise);
        let key = Secret(mechanism.sign(&disguise.0, &salt));
        ScramCredential { salt, stored_key: key.clone(), server_key: key, iterations: ITERATIONS_MIN }
    }
}

/// A password that was received in plaintext, as in HTTP Basic authentication, and the credential that it must match.
pub struct PasswordClaim {
    mechanism: ScramMechanism,
    password: Secret,
    credential: ScramCredential,
    /// Equal for claims with the same password and credential. It reveals neither without this process's key.
    pub fingerprint: Vec<u8>,
}

impl PasswordClaim {
    /// Rejecting a user without a `credential` takes as long as rejecting a wrong password.
    pub fn new(
        mechanism: ScramMechanism,
        (user, password): (&str, &str),
        credential: Option<ScramCredential>,
        disguise: &Secret,
    ) -> PasswordClaim {
        let credential = credential.unwrap_or_else(|| ScramCredential::for_unknown_user(mechanism, user, disguise));
        let fingerprint = mechanism.sign(&disguise.0, &[&credential.stored_key.0, password.as_bytes()].concat());
        PasswordClaim { mechanism, password: Secret(password.into()), credential, fingerprint }
    }

    /// True if the password matches. This derives the key, which takes milliseconds.
    pub fn is_right(&self) -> bool {
        let ScramCredential { salt, iterations, stored_key, .. } = &self.credential;
        let salted = self.mechanism.salted_password(&self.password.0, salt, *iterations);
        secrets_equal(
            &ScramCredential::new(self.mechanism, &salted, Vec::new(), *iterations).stored_key.0,
            &stored_key.0,
        )
    }
}

/// A salt that depends only on the name, for the lifetime of the process.
fn salt(name: &str, disguise: &Secret) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &disguise.0), name.as_bytes()).as_ref().to_vec()
}

/// The user that a client claims to be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScramUser {
    /// The name of a user, or the id of a delegation token.
    pub name: String,
    /// True for a delegation token, with which the client authenticates as the token's owner (KIP-48).
    pub is_token: bool,
}

/// The server side of a SCRAM exchange.
pub struct ScramServer {
    mechanism: ScramMechanism,
    /// Random text without a comma.
    nonce: String,
    /// A random key that lives as long as the process.
    disguise: Secret,
    sent: Option<FirstMessages>,
}

/// The state of the exchange before the client's final message.
struct FirstMessages {
    user: ScramUser,
    credential: ScramCredential,
    /// The client-first and server-first messages, each followed by a comma.
    signed: String,
    client_nonce: String,
    /// The GS2 header of the client's first message, which its final message repeats.
    head: String,
}

/// The result of processing a message from the client.
#[derive(PartialEq, Eq, Debug)]
pub enum ScramStep {
    /// The exchange continues with this response.
    Challenge(Vec<u8>),
    /// The client is authenticated as this user. The response proves that the broker knows the credential.
    Done { user: ScramUser, answer: Vec<u8> },
}

/// The reason for rejecting a client. It must not be sent to the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScramRefusal(pub &'static str);

impl ScramServer {
    pub fn new(mechanism: ScramMechanism, nonce: String, disguise: Secret) -> ScramServer {
        ScramServer { mechanism, nonce, disguise, sent: None }
    }

    /// Processes a message from the client. `credential` looks up a user's credential.
    pub fn receive(
        &mut self,
        message: &[u8],
        credential: impl Fn(&ScramUser) -> Option<ScramCredential>,
    ) -> Result<ScramStep, ScramRefusal> {
        let text = std::str::from_utf8(message).map_err(|_| ScramRefusal("SCRAM message is not valid UTF-8"))?;
        match self.sent.take() {
            None => self.first(text, credential),
            Some(sent) => self.last(text, &sent),
        }
    }

    fn first(
        &mut self,
        text: &str,
        credential: impl Fn(&ScramUser) -> Option<ScramCredential>,
    ) -> Result<ScramStep, ScramRefusal> {
        let malformed = ScramRefusal("malformed client-first message");
        // `n,` means that the client does not use channel binding. The authorization ID follows, if there is one.
        if text.starts_with("p=") || text.starts_with("y,") {
            return Err(ScramRefusal("channel binding is not supported"));
        }
        let rest = text.strip_prefix("n,").ok_or(malformed)?;
        let (acts_as, bare) = rest.split_once(',').ok_or(malformed)?;
        let mut fields = bare.split(',');
        let name_of_user = fields.next().and_then(|field| field.strip_prefix("n=")).and_then(name).ok_or(malformed)?;
        let client_nonce = fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(malformed)?;
        if client_nonce.is_empty() || name_of_user.is_empty() {
            return Err(malformed);
        }
        if !acts_as.is_empty() && acts_as.strip_prefix("a=").and_then(name).as_ref() != Some(&name_of_user) {
            return Err(ScramRefusal("the authorization ID does not match the username"));
        }
        let is_token = fields.filter_map(|field| field.strip_prefix("tokenauth=")).any(is_true);
        let user = ScramUser { name: name_of_user, is_token };
        let credential = credential(&user)
            .unwrap_or_else(|| ScramCredential::for_unknown_user(self.mechanism, &user.name, &self.disguise));
        let salt = BASE64.encode(&credential.salt);
        let response = format!("r={client_nonce}{},s={salt},i={}", self.nonce, credential.iterations);
        self.sent = Some(FirstMessages {
            user,
            signed: format!("{bare},{response},"),
            client_nonce: client_nonce.to_owned(),
            head: text[..text.len() - bare.len()].to_owned(),
            credential,
        });
        Ok(ScramStep::Challenge(response.into_bytes()))
    }

    fn last(&self, text: &str, sent: &FirstMessages) -> Result<ScramStep, ScramRefusal> {
        let malformed = ScramRefusal("malformed client-final message");
        let (unproven, proof) = text.rsplit_once(",p=").ok_or(malformed)?;
        let proof = BASE64.decode(proof).map_err(|_| malformed)?;
        let mut fields = unproven.split(',');
        let head = fields.next().and_then(|field| field.strip_prefix("c=")).ok_or(malformed)?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(malformed)?;
        let head = BASE64.decode(head).map_err(|_| malformed)?;
        if head != sent.head.as_bytes() && head != b"n,," {
            return Err(ScramRefusal("the GS2 header differs between the client's first and final messages"));
        }
        let expected = format!("{}{}", sent.client_nonce, self.nonce);
        if nonce != expected && nonce.strip_prefix(&sent.client_nonce) != Some(expected.as_str()) {
            return Err(ScramRefusal("nonce mismatch"));
        }
        let signed = format!("{}{unproven}", sent.signed);
        let ScramCredential { stored_key, server_key, .. } = &sent.credential;
        let signature = self.mechanism.sign(&stored_key.0, signed.as_bytes());
        if proof.len() != signature.len() {
            return Err(malformed);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        if !secrets_equal(&self.mechanism.hash(&client_key), &stored_key.0) {
            return Err(ScramRefusal(super::sasl::WRONG_SCRAM_CREDENTIALS));
        }
        let response = format!("v={}", BASE64.encode(self.mechanism.sign(&server_key.0, signed.as_bytes())));
        Ok(ScramStep::Done { user: sent.user.clone(), answer: response.into_bytes() })
    }
}

/// The client side of a SCRAM exchange, used by a broker that authenticates to another.
pub struct ScramClient {
    mechanism: ScramMechanism,
    password: Secret,
    bare: String,
    nonce: String,
    /// The signature that the server must send in its final message.
    expected: Option<Vec<u8>>,
}

impl ScramClient {
    pub fn new(mechanism: ScramMechanism, user: &str, password: Secret, nonce: String) -> ScramClient {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        ScramClient { mechanism, password, bare, nonce, expected: None }
    }

    /// The client-first message.
    pub fn first(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into_bytes()
    }

    /// Builds the client-final message from the server-first message.
    pub fn last(&mut self, response: &[u8]) -> Result<Vec<u8>, String> {
        let malformed = || "the server's first SCRAM message is malformed".to_owned();
        let response = std::str::from_utf8(response).map_err(|_| malformed())?;
        let field = |name: &str| response.split(',').find_map(|field| field.strip_prefix(name)).ok_or_else(malformed);
        let nonce = field("r=")?;
        let salt = BASE64.decode(field("s=")?).map_err(|_| malformed())?;
        let iterations: i32 = field("i=")?.parse().map_err(|_| malformed())?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(
                "the server's SCRAM nonce must consist of the client's nonce followed by additional characters".into(),
            );
        }
        if !(ITERATIONS_MIN..=1_000_000).contains(&iterations) {
            return Err(format!("the server's SCRAM iteration count {iterations} is out of range"));
        }
        let salted = self.mechanism.salted_password(&self.password.0, &salt, iterations);
        let credential = ScramCredential::new(self.mechanism, &salted, salt, iterations);
        let unproven = format!("c=biws,r={nonce}");
        let signed = format!("{},{response},{unproven}", self.bare);
        let client_key = self.mechanism.sign(&salted.0, b"Client Key");
        let signature = self.mechanism.sign(&credential.stored_key.0, signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        self.expected = Some(self.mechanism.sign(&credential.server_key.0, signed.as_bytes()));
        Ok(format!("{unproven},p={}", BASE64.encode(proof)).into_bytes())
    }

    /// Verifies that the server knows the credential.
    pub fn verify(&self, response: &[u8]) -> Result<(), String> {
        let signature = response.strip_prefix(b"v=").and_then(|signature| BASE64.decode(signature).ok());
        match (signature, &self.expected) {
            (Some(signature), Some(expected)) if secrets_equal(&signature, expected) => Ok(()),
            _ => Err("the server's SCRAM signature is invalid".into()),
        }
    }
}

fn is_true(text: &str) -> bool {
    text.eq_ignore_ascii_case("true")
}

/// Decodes a name in a SCRAM message: `=2C` is a comma and `=3D` an equals sign.
fn name(text: &str) -> Option<String> {
    let mut name = String::with_capacity(text.len());
    let mut parts = text.split('=');
    name.push_str(parts.next()?);
    for part in parts {
        let escaped = part.get(..2)?;
        let rest = part.get(2..)?;
        name.push(match escaped {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA256: ScramMechanism = ScramMechanism::Sha256;

    fn credential(mechanism: ScramMechanism, password: &str) -> ScramCredential {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = mechanism.salted_password(password.as_bytes(), &salt, ITERATIONS_MIN);
        ScramCredential::new(mechanism, &salted, salt, ITERATIONS_MIN)
    }

    fn server(mechanism: ScramMechanism, nonce: &str) -> ScramServer {
        ScramServer::new(mechanism, nonce.into(), Secret(b"disguise".to_vec()))
    }

    #[test]
    fn the_example_of_rfc_7677_is_understood() {
        let lookup = |user: &ScramUser| (user.name == "user").then(|| credential(SHA256, "pencil"));
        let mut server = server(SHA256, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let first = server.receive(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO", lookup);
        let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        assert_eq!(first, Ok(ScramStep::Challenge(challenge.into())));
        let last = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                    p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let response = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".into();
        let user = ScramUser { name: "user".into(), is_token: false };
        assert_eq!(server.receive(last.as_bytes(), lookup), Ok(ScramStep::Done { user, answer: response }));
    }

    /// What a client of ours gets when it logs in; `None`: refused.
    fn logs_in(mechanism: ScramMechanism, user: &str, password: &str) -> Option<String> {
        let lookup = |user: &ScramUser| (user.name == "a=b,c").then(|| credential(mechanism, "żółw"));
        let mut server = server(mechanism, "server-nonce");
        let mut client = ScramClient::new(mechanism, user, Secret(password.into()), "client-nonce".into());
        let Ok(ScramStep::Challenge(challenge)) = server.receive(&client.first(), lookup) else {
            panic!("no challenge")
        };
        let last = client.last(&challenge).unwrap();
        match server.receive(&last, lookup) {
            Ok(ScramStep::Done { user, answer: response }) => {
                assert_eq!(client.verify(&response), Ok(()));
                assert!(client.verify(b"v=AAAA").is_err() && client.verify(b"").is_err());
                Some(user.name)
            }
            Ok(ScramStep::Challenge(_)) => panic!("a second challenge"),
            Err(_) => None,
        }
    }

    #[test]
    fn a_client_with_the_password_logs_in_and_no_other() {
        for mechanism in [SHA256, ScramMechanism::Sha512] {
            assert_eq!(logs_in(mechanism, "a=b,c", "żółw").as_deref(), Some("a=b,c"));
            assert_eq!(logs_in(mechanism, "a=b,c", "zolw"), None);
            assert_eq!(logs_in(mechanism, "nobody", "żółw"), None, "refused at the same step as a wrong password");
        }
    }

    #[test]
    fn a_nonce_that_was_not_drawn_is_refused() {
        let lookup = |_: &ScramUser| Some(credential(SHA256, "p"));
        let attempt = |nonce: fn(&str) -> String| {
            let mut server = server(SHA256, "server");
            let mut client = ScramClient::new(SHA256, "u", Secret(b"p".to_vec()), "client".into());
            let Ok(ScramStep::Challenge(challenge)) = server.receive(&client.first(), lookup) else { panic!() };
            // The client signs what it sends.
            let challenge = String::from_utf8(challenge).unwrap();
            let salted = SHA256.salted_password(b"p", &credential(SHA256, "p").salt, ITERATIONS_MIN);
            let unproven = format!("c=biws,r={}", nonce("clientserver"));
            let signed = format!("{},{challenge},{unproven}", client.bare);
            let stored = SHA256.hash(&SHA256.sign(&salted.0, b"Client Key"));
            let signature = SHA256.sign(&stored, signed.as_bytes());
            let key = SHA256.sign(&salted.0, b"Client Key");
            let proof: Vec<u8> = key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
            assert!(client.last(challenge.as_bytes()).is_ok());
            server.receive(format!("{unproven},p={}", BASE64.encode(proof)).as_bytes(), lookup).is_ok()
        };
        assert!(attempt(|nonce| nonce.to_owned()));
        assert!(attempt(|nonce| format!("client{nonce}")), "librdkafka up to 2.6.0");
        assert!(!attempt(|_| "client".into()));
        assert!(!attempt(|nonce| format!("x{nonce}")));
        assert!(!attempt(|nonce| format!("{nonce}x")));
    }

    #[test]
    fn a_client_says_that_its_name_is_that_of_a_token() {
        for (extensions, expected) in
            [(",tokenauth=true", true), (",x=1,tokenauth=TRUE", true), (",tokenauth=false", false), ("", false)]
        {
            let seen = std::cell::Cell::new(None);
            let lookup = |user: &ScramUser| {
                seen.set(Some(user.is_token));
                None
            };
            assert!(server(SHA256, "s").receive(format!("n,,n=u,r=c{extensions}").as_bytes(), lookup).is_ok());
            assert_eq!(seen.get(), Some(expected), "{extensions}");
        }
    }

    #[test]
    fn malformed_messages_are_refused() {
        let lookup = |_: &ScramUser| Some(credential(SHA256, "p"));
        let firsts = [
            "",
            "n",
            "n,",
            "n,,",
            "y,,n=u,r=c",
            "p=tls-unique,,n=u,r=c",
            "n,,n=u",
            "n,,n=,r=c",
            "n,,n=u,r=",
            "n,,m=1,n=u,r=c",
            "n,,n=u=,r=c",
            "n,,n=u=41,r=c",
            "n,a=other,n=u,r=c",
            "n,,n=u=ż,r=c",
        ];
        for first in firsts {
            assert!(server(SHA256, "s").receive(first.as_bytes(), lookup).is_err(), "{first:?}");
        }
        assert!(server(SHA256, "s").receive(b"n,,n=\xff,r=c", lookup).is_err());
        assert!(server(SHA256, "s").receive(b"n,a=u,n=u,r=c,tokenauth=false", lookup).is_ok());
        for last in
            ["", "c=biws,r=cs", "c=biws,r=cs,p=", "c=biws,r=cs,p=AAAA", "c=eSws,r=cs,p=AAAA", "r=cs,c=biws,p=AAAA"]
        {
            let mut server = server(SHA256, "s");
            assert!(server.receive(b"n,,n=u,r=c", lookup).is_ok());
            assert!(server.receive(last.as_bytes(), lookup).is_err(), "{last:?}");
        }
    }
}
