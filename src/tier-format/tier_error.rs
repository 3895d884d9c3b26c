//! The errors of reading from and writing to tiered storage.

use std::fmt;

use ottla_image::fields::MalformedMetadata;
use ottla_tier_store::BucketError;

/// Why a request to the tier failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TierError {
    /// The bucket is unavailable or rejected the request, for this reason. Retrying later may help.
    Unavailable(String),
    /// The object of this name is not in the bucket.
    Missing(String),
    /// The data differs from what was written, or there is no key to decrypt it.
    Unreadable(String),
}

impl TierError {
    pub(crate) fn of(name: &str, error: BucketError) -> TierError {
        match error {
            BucketError::NotFound => TierError::Missing(name.to_owned()),
            BucketError::Exists => TierError::Unavailable(format!("{name} already exists")),
            BucketError::Failed(why) | BucketError::Transient(why) | BucketError::TimedOut(why) => {
                TierError::Unavailable(why)
            }
        }
    }
}

impl fmt::Display for TierError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TierError::Unavailable(why) | TierError::Unreadable(why) => f.write_str(why),
            TierError::Missing(name) => write!(f, "the object {name} is missing from the bucket"),
        }
    }
}

impl std::error::Error for TierError {}

impl From<MalformedMetadata> for TierError {
    fn from(malformed: MalformedMetadata) -> TierError {
        TierError::Unreadable(format!("malformed object: {}", malformed.0))
    }
}
