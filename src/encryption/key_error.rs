//! The errors for a key that is unavailable or fails to decrypt.

use std::fmt;

/// The end of the message of [`KeyError::Retired`], for callers that have only the text.
pub const RETIRED: &str = "which was retired (permanently destroyed)";

/// Why a key is unavailable or fails to decrypt. No variant contains key material.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyError {
    /// The key with this id was destroyed on purpose.
    Retired(u64),
    /// The key with this id is not among the available keys.
    Unknown(u64),
    /// The root key with the fingerprint `needed` is not among those that were `given`.
    OtherRoot { needed: String, given: Vec<String> },
    /// The data or its associated data was modified after encryption.
    Changed,
    /// The source of the root key or the key ring cannot be used; the text says why.
    Unusable(String),
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyError::Retired(id) => {
                write!(f, "the data is encrypted with key {id:016x}, {RETIRED}")
            }
            KeyError::Unknown(id) => {
                write!(f, "the data is encrypted with key {id:016x}, which is not in the key ring")
            }
            KeyError::OtherRoot { needed, given } => write!(
                f,
                "decryption requires the root key with fingerprint {needed}, but ottla.encryption.root.key provides {}",
                given.join(", ")
            ),
            KeyError::Changed => f.write_str("the data was modified after it was encrypted"),
            KeyError::Unusable(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for KeyError {}
