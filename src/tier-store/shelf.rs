//! The interface that object stores and shared directories have in common: requests, errors and timeouts.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use ottla_base::env::Env;

/// The timeout for a request that transfers no data.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);
/// The slowest transfer rate that the timeouts allow for.
const BYTES_PER_SECOND_MIN: u64 = 512 << 10;
/// The largest object, or part of one, that is read.
const OBJECT_BYTES_MAX: u64 = 2 << 30;

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BucketError {
    /// The bucket exists, but has no such object.
    NotFound,
    /// The object already exists, perhaps from an earlier attempt whose response was lost.
    Exists,
    /// Any other failure. A failed write may still take effect, even later.
    Failed(String),
    /// A failure that a retry may overcome. Once the retries are used up, it becomes `Failed`.
    Transient(String),
    /// A request that has reached its deadline. It becomes `Failed`, too.
    TimedOut(String),
}

/// One entry of a listing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StoredObject {
    /// The name, relative to the directory that was listed.
    pub name: String,
    pub bytes: u64,
}

/// A storage backend for objects: an object store or a directory. Paths are full paths, and a directory path has no
/// trailing `/`.
#[async_trait]
pub(crate) trait BucketBackend: Send + Sync {
    async fn write(&self, path: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError>;
    /// Reads an object or a range of it. Enforces its own timeout, because it is the first to know the size.
    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError>;
    async fn delete(&self, path: &str) -> Result<(), BucketError>;
    /// Calls `visit` for the objects below `folder` whose names sort after `after`, a name that an earlier call
    /// visited. Enforces its own timeouts.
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

/// The timeout for a request that transfers this many bytes.
pub(crate) fn transfer_timeout(bytes: u64) -> Duration {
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

/// The byte range to read from an object of `size` bytes.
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
