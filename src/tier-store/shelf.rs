//! What a store and a folder have in common: their requests, their failures and their deadlines.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use ottla_base::env::Env;

/// The time for a request without data.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);
/// The slowest transfer that is waited for.
const BYTES_PER_SECOND_MIN: u64 = 512 << 10;
/// The largest object, or part of one, that is read.
const OBJECT_BYTES_MAX: u64 = 2 << 30;

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BucketError {
    /// The bucket is there, and has no such object.
    NotFound,
    /// The name is taken, perhaps by an earlier attempt whose answer was lost.
    Exists,
    /// Anything else. A write may still take effect, also later.
    Failed(String),
    /// A failure that a retry may overcome. Once the retries are used up, it becomes `Failed`.
    Transient(String),
    /// A request that has reached its deadline. It becomes `Failed`, too.
    TimedOut(String),
}

/// One line of a listing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StoredObject {
    /// The name within the folder that was listed.
    pub name: String,
    pub bytes: u64,
}

/// Where objects lie: in a store or in a folder. Paths are whole, and that of a folder has no `/` at its end.
#[async_trait]
pub(crate) trait Shelf: Send + Sync {
    async fn write(&self, path: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError>;
    /// Keeps its own deadline, since it is the first to know the size.
    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError>;
    async fn delete(&self, path: &str) -> Result<(), BucketError>;
    /// Shows the objects below `folder` whose names come `after` one that an earlier call has shown. Keeps its own
    /// deadlines.
    async fn list(&self, folder: &str, after: Option<&str>, visit: &mut ObjectVisitor<'_>) -> Result<(), BucketError>;
    async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError>;

    async fn keeps_versions(&self, _folder: &str) -> Result<bool, BucketError> {
        Ok(false)
    }
}

pub(crate) type ObjectVisitor<'a> = dyn FnMut(StoredObject) + Send + 'a;

impl fmt::Display for BucketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            BucketError::NotFound => "the object does not exist in the bucket",
            BucketError::Exists => "the object already exists in the bucket",
            BucketError::Failed(why) | BucketError::Transient(why) | BucketError::TimedOut(why) => why,
        })
    }
}

impl std::error::Error for BucketError {}

pub(crate) fn failed(why: impl fmt::Display) -> BucketError {
    BucketError::Failed(why.to_string())
}

pub(crate) fn is_path(path: &str) -> bool {
    path.split('/').all(|part| !matches!(part, "" | "." | "..") && !part.contains(char::is_control))
}

/// The time that a request may take which moves so many bytes.
pub(crate) fn time_for(bytes: u64) -> Duration {
    TIMEOUT + Duration::from_secs(bytes.min(OBJECT_BYTES_MAX) / BYTES_PER_SECOND_MIN)
}

pub(crate) async fn within<T>(
    env: &Env,
    time: Duration,
    request: impl Future<Output = Result<T, BucketError>>,
) -> Result<T, BucketError> {
    let timed_out = || Err(BucketError::TimedOut(format!("no response within {} s", time.as_secs())));
    env.timeout(time, request).await.unwrap_or_else(timed_out)
}

/// The bytes to read of an object of `size` bytes.
pub(crate) fn part_of(size: u64, range: Option<Range<u64>>) -> Result<Range<u64>, BucketError> {
    let range = range.unwrap_or(0..size);
    if range.end > size {
        return Err(failed(format!("the object has {size} bytes, expected at least {}", range.end)));
    }
    if range.end - range.start > OBJECT_BYTES_MAX {
        return Err(failed(format!("the object is larger than {OBJECT_BYTES_MAX} bytes")));
    }
    Ok(range)
}
