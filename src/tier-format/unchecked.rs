//! Reads of bytes that no checksum covers.
//!
//! Invariant: a single corrupted response never passes for an object's content. Decisions that depend on these bytes
//! delete objects, or give up the ownership of the bucket.

use bytes::Bytes;

use crate::tier_error::TierError;
use ottla_tier_store::BucketError;

const READS_MAX: usize = 5;

/// Repeats `read` until two consecutive responses for the object `name` are identical.
pub(crate) async fn read_confirmed<F>(name: &str, read: impl Fn() -> F) -> Result<Bytes, TierError>
where
    F: Future<Output = Result<Bytes, BucketError>>,
{
    let mut previous = None;
    for _ in 0..READS_MAX {
        let bytes = read().await.map_err(|error| TierError::of(name, error))?;
        if previous.as_ref() == Some(&bytes) {
            return Ok(bytes);
        }
        previous = Some(bytes);
    }
    Err(TierError::Unavailable(format!("cannot read {name}: the object store returns different data each time")))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(responses: &[&'static str]) -> Result<Bytes, TierError> {
        let responses = std::cell::RefCell::new(responses.iter());
        read_confirmed("name", || std::future::ready(Ok(Bytes::from(*responses.borrow_mut().next().unwrap())))).await
    }

    #[tokio::test]
    async fn a_corrupted_response_is_outvoted() {
        for responses in [&["good", "good"][..], &["bad", "good", "good"], &["good", "bad", "good", "good"]] {
            assert_eq!(check(responses).await.unwrap(), "good");
        }
        assert!(matches!(check(&["a", "b", "a", "b", "a"]).await, Err(TierError::Unavailable(_))));
    }
}
