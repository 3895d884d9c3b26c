//! Repeats the reads on which an irreversible decision depends: deleting an object, skipping it during recovery, or
//! giving up ownership of the bucket.
//!
//! Invariant: a single corrupted response is never mistaken for an object's content, or for damage to the object.

use bytes::Bytes;

use crate::tier_error::TierError;
use ottla_tier_store::BucketError;

const READS_MAX: usize = 5;

/// Repeats `read`, which verifies what it reads, while it fails with [`TierError::Unreadable`].
pub async fn read_with_retries<T, F>(read: impl Fn() -> F) -> Result<T, TierError>
where
    F: Future<Output = Result<T, TierError>>,
{
    let mut reads = 1;
    loop {
        match read().await {
            Err(TierError::Unreadable(_)) if reads < READS_MAX => reads += 1,
            outcome => return outcome,
        }
    }
}

/// Repeats `read` until two consecutive responses for the object `name` are identical. This is for bytes that no
/// checksum ties to that object.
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
    async fn only_repeated_failures_count_as_damage() {
        for (failures, is_read) in [(0, true), (READS_MAX - 1, true), (READS_MAX, false)] {
            let reads = &std::cell::Cell::new(0);
            let outcome = read_with_retries(|| async move {
                let is_corrupted = reads.replace(reads.get() + 1) < failures;
                if is_corrupted { Err(TierError::Unreadable("checksum mismatch".into())) } else { Ok(()) }
            });
            assert_eq!((outcome.await.is_ok(), reads.get()), (is_read, READS_MAX.min(failures + 1)));
        }
    }

    #[tokio::test]
    async fn a_corrupted_response_is_outvoted() {
        for responses in [&["good", "good"][..], &["bad", "good", "good"], &["good", "bad", "good", "good"]] {
            assert_eq!(check(responses).await.unwrap(), "good");
        }
        assert!(matches!(check(&["a", "b", "a", "b", "a"]).await, Err(TierError::Unavailable(_))));
    }
}
