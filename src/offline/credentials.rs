//! `storage format --add-scram`: the initial SCRAM credentials of a cluster (KIP-900).
//!
//! Invariant: errors never show a password.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use ottla_base::env::Env;
use ottla_metadata::MetadataRecord;
use ottla_security::Secret;
use ottla_security::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential, ScramMechanism};

const FORMAT_HINT: &str = "expected SCRAM-SHA-256=[name=USER,password=PASSWORD], optionally with iterations and salt";

/// Parses one credential, such as `SCRAM-SHA-512=[name=admin,password=secret,iterations=8192]`, into a metadata record.
pub fn scram_record(env: &Env, text: &str) -> Result<MetadataRecord, String> {
    let refused = |why: &str| format!("--add-scram: {why}");
    let (name, options) = text.split_once('=').ok_or_else(|| refused(FORMAT_HINT))?;
    let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    let mechanism = mechanisms.into_iter().find(|mechanism| mechanism.name() == name.trim());
    let mechanism = mechanism.ok_or_else(|| refused(&format!("mechanism {name} is not supported; {FORMAT_HINT}")))?;
    let options = options.trim().strip_prefix('[').and_then(|options| options.strip_suffix(']'));
    let options: Option<Vec<(&str, &str)>> =
        options.ok_or_else(|| refused(FORMAT_HINT))?.split(',').map(|option| option.trim().split_once('=')).collect();
    let options = options.ok_or_else(|| refused(FORMAT_HINT))?;
    let known = ["name", "password", "saltedpassword", "salt", "iterations"];
    if let Some((unknown, _)) = options.iter().find(|(key, _)| !known.contains(key)) {
        return Err(refused(&format!("unknown option {unknown}; {FORMAT_HINT}")));
    }
    let option = |key: &str| {
        let value = options.iter().find(|(known, _)| *known == key).map(|(_, value)| value.trim());
        value.map(|value| value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value))
    };
    let user = option("name").filter(|name| !name.is_empty()).ok_or_else(|| refused("name is required"))?;
    let iterations = option("iterations").map_or(Ok(ITERATIONS_MIN), str::parse);
    let iterations = iterations.ok().filter(|iterations| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(iterations));
    let iterations =
        iterations.ok_or_else(|| refused(&format!("iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}")))?;
    let bytes = |key: &str| option(key).map(|text| BASE64.decode(text)).transpose();
    let salt = bytes("salt").map_err(|_| refused("salt is not valid Base64"))?;
    let salted = bytes("saltedpassword").map_err(|_| refused("saltedpassword is not valid Base64"))?;
    let (salt, salted) = match (option("password"), salted, salt) {
        (Some(password), None, salt) if !password.is_empty() => {
            let salt = salt.unwrap_or_else(|| env.random_uuid().0.to_be_bytes().to_vec());
            let salted = mechanism.salted_password(password.as_bytes(), &salt, iterations);
            (salt, salted)
        }
        (None, Some(salted), Some(salt)) => (salt, Secret(salted)),
        (None, Some(_), None) => return Err(refused("saltedpassword requires the salt that was used to compute it")),
        _ => return Err(refused("specify either password or saltedpassword")),
    };
    let credential = ScramCredential::new(mechanism, &salted, salt, iterations);
    Ok(MetadataRecord::ScramCredential { user: user.to_owned(), mechanism, credential: Some(credential) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_and_what_is_made_of_it_give_the_same_credential() {
        let env = Env::real();
        let salt = BASE64.encode(b"salt");
        let plain = format!("SCRAM-SHA-512=[name=\"a\",password=p,salt={salt},iterations=8192]");
        let salted = BASE64.encode(ScramMechanism::Sha512.salted_password(b"p", b"salt", 8192).0);
        let made = format!("SCRAM-SHA-512=[name=a,saltedpassword={salted},salt={salt},iterations=8192]");
        assert_eq!(scram_record(&env, &plain).unwrap(), scram_record(&env, &made).unwrap());
        assert!(scram_record(&env, "SCRAM-SHA-256=[name=a,password=secret]").is_ok());
    }

    #[test]
    fn mistakes_are_named_and_passwords_are_not() {
        let refused = |text: &str| scram_record(&Env::real(), text).unwrap_err();
        assert!(refused("secret").contains("expected SCRAM-SHA-256=["));
        assert!(refused("PLAIN=[name=a,password=secret]").contains("PLAIN is not supported"));
        assert!(refused("SCRAM-SHA-256=[password=secret]").contains("name is required"));
        assert!(refused("SCRAM-SHA-256=[name=a]").contains("specify either password"));
        assert!(refused("SCRAM-SHA-256=[name=a,password=secret,iterations=10]").contains("from 4096 to 16384"));
        assert!(refused("SCRAM-SHA-256=[name=a,saltedpassword=AAAA]").contains("requires the salt"));
        assert!(refused("SCRAM-SHA-256=[name=a,other=secret]").contains("unknown option other"));
        for text in
            ["SCRAM-SHA-256=[name=a,password=secret", "SCRAM-SHA-256=[name=a,secret]", "x=[name=a,password=secret]"]
        {
            assert!(!refused(text).contains("secret"), "{}", refused(text));
        }
    }
}
