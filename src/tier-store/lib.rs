//! Object store access for tiered storage: S3 and compatible stores, GCS, Azure, or a shared directory.
//!
//! Main modules:
//! * `clouds` and `objects`: the cloud stores, through the `object_store` crate.
//! * `folder`: objects as files in a directory.
//! * `settings` and `credentials`: the bucket's location and its credential sources.
//! * `versions`: whether the bucket keeps old versions of objects.
//! * `iam_login`: authentication to Amazon MSK with the same credential sources.
//!
//! Invariants:
//! * Every request, and every page of a listing, has a deadline and is retried a few times after a transient failure.
//! * `NotFound` and an empty listing imply that the bucket exists. A missing or unavailable bucket is an error.
//! * Credentials come only from the configured source.
//! * No error message contains a secret.
//!
//! Test suite in `compat-tests`: `tiering`.

mod clouds;
mod connections;
mod credentials;
mod folder;
mod iam_login;
mod objects;
mod settings;
mod shelf;
#[cfg(test)]
mod tests;
mod versions;

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use object_store::ObjectStore;

use folder::DirectoryBackend;
use objects::ObjectStoreBackend;
use ottla_base::env::Env;
use ottla_config::Config;
use settings::BucketLocation;
use shelf::{BucketBackend, TIMEOUT, failed, is_path, transfer_timeout, within};

pub use iam_login::with_iam_login;
pub use object_store;
pub use shelf::{BucketError, StoredObject};

/// The timeout for listing the clusters in a bucket.
const DIRECTORIES_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of attempts for one request. The pause between attempts triples each time, and random jitter
/// makes it up to twice as long.
const ATTEMPTS_MAX: u32 = 4;
const INITIAL_BACKOFF_MS: u64 = 40;
/// The maximum number of attempts for one request in a long scan. The pauses add up to at least 43 seconds.
const SCAN_ATTEMPTS_MAX: u32 = 8;
/// The longest listing that is held in memory: 600 TB in packs of 64 MiB.
const LISTED_MAX: usize = 10_000_000;

/// A bucket, or a directory in it. Cheap to clone. The components of an object name are separated by `/`.
#[derive(Clone)]
pub struct Bucket {
    shared: Arc<SharedBucket>,
    /// Empty, or ends with `/`.
    prefix: Arc<str>,
    is_read_only: bool,
    is_long_scan: bool,
}

/// Request counts since the bucket was opened. All pages of a listing count as one request.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct BucketRequestCounts {
    pub put: u64,
    pub get: u64,
    pub delete: u64,
    pub list: u64,
    /// The requests of any kind that ended with [`BucketError::Failed`].
    pub failed: u64,
}

/// What the clones of a bucket share.
struct SharedBucket {
    env: Env,
    shelf: Box<dyn BucketBackend>,
    place: String,
    put: AtomicU64,
    get: AtomicU64,
    delete: AtomicU64,
    list: AtomicU64,
    failed: AtomicU64,
}

impl Bucket {
    /// Opens the bucket that the settings name. Returns `None` without `ottla.tier.url`. Sends no request. An error
    /// names the invalid setting.
    pub fn open(env: &Env, config: &Config) -> Result<Option<Bucket>, String> {
        let Some(place) = BucketLocation::of(config)? else { return Ok(None) };
        Ok(Some(match place {
            BucketLocation::Folder(root) => {
                let place = format!("file://{}", root.display());
                Bucket::of(env, Box::new(DirectoryBackend::new(env, root)), &place)
            }
            BucketLocation::Cloud(cloud) => {
                let (store, versions) = clouds::store(env, config, &cloud)?;
                let shelf = ObjectStoreBackend { env: env.clone(), store, versions };
                Bucket::of(env, Box::new(shelf), &cloud.to_string()).below(&cloud.prefix)
            }
        }))
    }

    /// A bucket backed by any store, for tests and the simulation. Messages refer to it as `place`.
    pub fn on(env: &Env, store: Arc<dyn ObjectStore>, place: &str) -> Bucket {
        Bucket::of(env, Box::new(ObjectStoreBackend { env: env.clone(), store, versions: None }), place)
    }

    /// A handle to a directory in this bucket.
    pub fn below(&self, folder: &str) -> Bucket {
        let folder = folder.trim_matches('/');
        let prefix = if folder.is_empty() { self.prefix.clone() } else { format!("{}{folder}/", self.prefix).into() };
        Bucket { prefix, ..self.clone() }
    }

    /// A read-only handle to the same bucket. Every write and deletion fails without sending a request.
    pub fn read_only(&self) -> Bucket {
        Bucket { is_read_only: true, ..self.clone() }
    }

    /// A handle to the same bucket for a long scan, whose progress one failed request would discard. It retries
    /// requests for longer, and also retries reads after a timeout.
    pub fn patient(&self) -> Bucket {
        Bucket { is_long_scan: true, ..self.clone() }
    }

    /// Writes an object in one request, with a checksum. Readers see all of it or nothing.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        self.write(name, parts, false).await
    }

    /// Writes an object unless one with that name already exists.
    pub async fn create(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.write(name, vec![bytes], true).await
    }

    /// Reads a whole object.
    pub async fn get(&self, name: &str) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        self.read(&path, None).await
    }

    /// Reads exactly this byte range of an object.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.read(&path, Some(range)).await
    }

    /// Deletes an object, if it is there.
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        let path = self.writable_path(name)?;
        let request = self.with_retries(&self.shared.delete, || self.shared.shelf.delete(&path));
        self.describe_error("delete", &path, within(&self.shared.env, TIMEOUT, request).await)
    }

    /// Every object below `folder`, sorted by name. The empty name lists everything.
    pub async fn list(&self, folder: &str) -> Result<Vec<StoredObject>, BucketError> {
        let mut objects = Vec::new();
        self.visit(folder, &mut |object| objects.extend((objects.len() <= LISTED_MAX).then_some(object))).await?;
        if objects.len() > LISTED_MAX {
            return Err(failed(format!("cannot list {self}/{folder}: it has more than {LISTED_MAX} objects")));
        }
        objects.sort();
        Ok(objects)
    }

    /// Calls `visit` for every object below `folder`, in any order. After a failed page, the listing resumes where it
    /// stopped.
    pub async fn visit(&self, folder: &str, visit: &mut (dyn FnMut(StoredObject) + Send)) -> Result<(), BucketError> {
        let path = self.below(folder).root_path()?;
        let mut last = None::<String>;
        let mut failures = 0;
        loop {
            self.shared.list.fetch_add(1, Ordering::Relaxed);
            let after = last.clone();
            let mut note = |object: StoredObject| {
                last = Some(object.name.clone());
                visit(object);
            };
            let outcome = self.shared.shelf.list(&path, after.as_deref(), &mut note).await;
            failures = if last == after { failures + 1 } else { 1 };
            // A page that times out in the middle of a long listing is worth retrying.
            if !self.back_off(&outcome, failures, last.is_some()).await {
                return self.describe_error("list", &path, outcome);
            }
        }
    }

    /// The immediate subdirectories of this directory, sorted.
    pub async fn folders(&self) -> Result<Vec<String>, BucketError> {
        let path = self.root_path()?;
        let request = self.with_retries(&self.shared.list, || self.shared.shelf.folders(&path));
        let mut folders =
            self.describe_error("list", &path, within(&self.shared.env, DIRECTORIES_TIMEOUT, request).await)?;
        folders.sort();
        Ok(folders)
    }

    /// True if there may be old versions of the objects in this directory. Fails if the store does not report this.
    pub async fn keeps_versions(&self) -> Result<bool, BucketError> {
        let request = self.with_retries(&self.shared.list, || self.shared.shelf.keeps_versions(&self.prefix));
        let outcome = within(&self.shared.env, DIRECTORIES_TIMEOUT, request).await;
        self.describe_error("check the versioning of", &self.root_path()?, outcome)
    }

    /// The request counts of this bucket and of all handles derived from it.
    pub fn requests(&self) -> BucketRequestCounts {
        let SharedBucket { put, get, delete, list, failed, .. } = &*self.shared;
        let [put, get, delete, list, failed] = [put, get, delete, list, failed].map(|one| one.load(Ordering::Relaxed));
        BucketRequestCounts { put, get, delete, list, failed }
    }

    fn of(env: &Env, shelf: Box<dyn BucketBackend>, place: &str) -> Bucket {
        let env = env.clone();
        let place = place.trim_end_matches('/').to_owned();
        let [put, get, delete, list, failed] = Default::default();
        let shared = Arc::new(SharedBucket { env, shelf, place, put, get, delete, list, failed });
        Bucket { shared, prefix: "".into(), is_read_only: false, is_long_scan: false }
    }

    async fn write(&self, name: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError> {
        let path = self.writable_path(name)?;
        let time = transfer_timeout(parts.iter().map(|part| part.len() as u64).sum());
        let request =
            self.with_retries(&self.shared.put, || self.shared.shelf.write(&path, parts.clone(), must_be_new));
        self.describe_error("write", &path, within(&self.shared.env, time, request).await)
    }

    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let outcome = self.with_retries(&self.shared.get, || self.shared.shelf.read(path, range.clone())).await;
        self.describe_error("read", path, outcome)
    }

    /// Repeats a request until it succeeds or is not worth retrying, and counts each attempt.
    async fn with_retries<T, F>(&self, count: &AtomicU64, attempt: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>>,
    {
        let mut failures = 0;
        loop {
            count.fetch_add(1, Ordering::Relaxed);
            let outcome = attempt().await;
            failures += 1;
            let failure = outcome.as_ref().map(drop).map_err(Clone::clone);
            if !self.back_off(&failure, failures, false).await {
                return outcome;
            }
        }
    }

    /// Returns true, after a pause, if a request that has failed `failures` times in a row should be retried.
    async fn back_off(&self, outcome: &Result<(), BucketError>, failures: u32, repeats_timeouts: bool) -> bool {
        let is_transient = match outcome {
            Err(BucketError::Transient(_)) => true,
            Err(BucketError::TimedOut(_)) => repeats_timeouts || self.is_long_scan,
            _ => false,
        };
        if !is_transient || failures >= if self.is_long_scan { SCAN_ATTEMPTS_MAX } else { ATTEMPTS_MAX } {
            return false;
        }
        self.shared.failed.fetch_add(1, Ordering::Relaxed);
        let pause_ms = INITIAL_BACKOFF_MS * 3u64.pow(failures - 1);
        self.shared.env.sleep(Duration::from_millis(pause_ms + self.shared.env.random_below(pause_ms))).await;
        true
    }

    /// Counts a failure, and adds the attempted operation to its message.
    fn describe_error<T>(&self, verb: &str, path: &str, outcome: Result<T, BucketError>) -> Result<T, BucketError> {
        outcome.map_err(|error| {
            if matches!(error, BucketError::NotFound | BucketError::Exists) {
                return error;
            }
            self.shared.failed.fetch_add(1, Ordering::Relaxed);
            failed(format!("cannot {verb} {}/{path}: {error}", self.shared.place))
        })
    }

    fn writable_path(&self, name: &str) -> Result<String, BucketError> {
        if self.is_read_only {
            Err(failed(format!("cannot write or delete objects because {self} is opened read-only")))
        } else {
            self.path(name)
        }
    }

    fn path(&self, name: &str) -> Result<String, BucketError> {
        checked(format!("{}{name}", self.prefix))
    }

    fn root_path(&self) -> Result<String, BucketError> {
        self.prefix.strip_suffix('/').map_or(Ok(String::new()), |path| checked(path.to_owned()))
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shared.place)?;
        self.prefix.strip_suffix('/').map_or(Ok(()), |folder| write!(f, "/{folder}"))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({self})")
    }
}

/// Validates a path. Names may come from a listing or from an object, so they must not be able to escape the bucket.
fn checked(path: String) -> Result<String, BucketError> {
    if is_path(&path) { Ok(path) } else { Err(failed(format!("{path:?} is not a valid object name"))) }
}
