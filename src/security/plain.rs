//! SASL/PLAIN (RFC 4616): the user name and password in one message.
//!
//! The error messages are Kafka's (`PlainSaslServer`), because clients print them.

use std::collections::BTreeMap;

use super::{Secret, secrets_equal};

/// Verifies a PLAIN message and returns the authenticated user. The error is for the client.
pub fn authenticate(users: &BTreeMap<String, Secret>, message: &[u8]) -> Result<String, String> {
    let failed = |why: &str| Err(format!("Authentication failed: {why}"));
    let text = String::from_utf8_lossy(message);
    let parts: Vec<&str> = text.splitn(4, '\0').collect();
    let &[acts_as, user, password] = parts.as_slice() else {
        return Err(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len()));
    };
    if user.is_empty() {
        return failed("username not specified");
    }
    if password.is_empty() {
        return failed("password not specified");
    }
    // Checking an unknown user takes as long as checking an existing one.
    let known = users.get(user);
    let none = Secret::default();
    let expected = &known.unwrap_or(&none).0;
    // Java reads a UTF-8 properties file as Latin-1, so Java clients send each byte of an `ä` as a separate character.
    let of_java: String = expected.iter().copied().map(char::from).collect();
    if !(secrets_equal(password.as_bytes(), expected) | secrets_equal(password.as_bytes(), of_java.as_bytes()))
        || known.is_none()
    {
        return failed(super::sasl::WRONG_CREDENTIALS);
    }
    if !acts_as.is_empty() && acts_as != user {
        return failed("Client requested an authorization id that is different from username");
    }
    Ok(user.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_of_a_known_user_counts() {
        let users =
            BTreeMap::from([("alice".to_owned(), Secret("żółw".into())), ("mute".to_owned(), Secret::default())]);
        let told = |message: &str| authenticate(&users, message.as_bytes());
        assert_eq!(told("\0alice\0żółw"), Ok("alice".into()));
        assert_eq!(told("alice\0alice\0żółw"), Ok("alice".into()));
        let wrong = Err("Authentication failed: Invalid username or password".into());
        assert_eq!([told("\0alice\0zolw"), told("\0bob\0żółw")], [wrong.clone(), wrong.clone()]);
        assert_eq!(told("bob\0alice\0zolw"), wrong, "nothing is said about the rest before the password is right");
        assert!(told("bob\0alice\0żółw").unwrap_err().contains("authorization id"));
        assert!(told("\0mute\0").unwrap_err().contains("password not specified"));
        assert!(told("\0\0x").unwrap_err().contains("username not specified"));
        for (message, count) in [("", 1), ("alice\0żółw", 2), ("\0alice\0żółw\0", 4), ("\0a\0b\0c\0d", 4)] {
            assert!(told(message).unwrap_err().ends_with(&format!("got {count}")), "{message:?}");
        }
    }
}
