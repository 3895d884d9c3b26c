//! The bucket that holds the tier: S3 and compatible stores, GCS, Azure, or a folder.
//!
//! Invariants: nothing is tried twice here, and every request has a deadline. `NotFound` and an empty listing are
//! answers of a bucket that is there; a bucket that is missing or away is a failure. Credentials come from the one
//! source that the settings name. No error shows a secret.

mod clouds;
mod connections;
mod credentials;
mod folder;
mod objects;
mod settings;
mod shelf;
#[cfg(test)]
mod tests;

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use object_store::ObjectStore;

use folder::FolderShelf;
use objects::ObjectShelf;
use ottla_base::env::Env;
use ottla_config::Config;
use settings::BucketPlace;
use shelf::{Shelf, TIMEOUT, failed, is_path, time_for, within};

pub use object_store;
pub use shelf::{BucketError, StoredObject};

/// The time for all pages of a listing.
const LIST_TIMEOUT: Duration = Duration::from_secs(300);

/// A bucket, or a folder in it. Cheap to clone. Names have `/` between their parts.
#[derive(Clone)]
pub struct Bucket {
    shared: Arc<SharedBucket>,
    /// Empty, or ends with `/`.
    prefix: Arc<str>,
    is_read_only: bool,
}

/// The requests since the bucket was opened. All pages of a listing count as one.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct BucketRequests {
    pub put: u64,
    pub get: u64,
    pub delete: u64,
    pub list: u64,
    /// Those of all kinds that ended with [`BucketError::Failed`].
    pub failed: u64,
}

/// What the clones of a bucket share.
struct SharedBucket {
    env: Env,
    shelf: Box<dyn Shelf>,
    place: String,
    put: AtomicU64,
    get: AtomicU64,
    delete: AtomicU64,
    list: AtomicU64,
    failed: AtomicU64,
}

impl Bucket {
    /// The bucket that the settings name; `None` without `ottla.tier.url`. Sends nothing. The error names a setting.
    pub fn open(env: &Env, config: &Config) -> Result<Option<Bucket>, String> {
        let Some(place) = BucketPlace::of(config)? else { return Ok(None) };
        Ok(Some(match place {
            BucketPlace::Folder(root) => {
                let place = format!("file://{}", root.display());
                Bucket::of(env, Box::new(FolderShelf::new(env, root)), &place)
            }
            BucketPlace::Cloud(cloud) => {
                Bucket::on(env, clouds::store(env, config, &cloud)?, &cloud.to_string()).below(&cloud.prefix)
            }
        }))
    }

    /// A bucket on any store, for tests and the simulation. Messages call it `place`.
    pub fn on(env: &Env, store: Arc<dyn ObjectStore>, place: &str) -> Bucket {
        Bucket::of(env, Box::new(ObjectShelf { env: env.clone(), store }), place)
    }

    /// A folder of this bucket.
    pub fn below(&self, folder: &str) -> Bucket {
        let folder = folder.trim_matches('/');
        let prefix = if folder.is_empty() { self.prefix.clone() } else { format!("{}{folder}/", self.prefix).into() };
        Bucket { prefix, ..self.clone() }
    }

    /// The same bucket, in which every write and deletion fails without a request.
    pub fn read_only(&self) -> Bucket {
        Bucket { is_read_only: true, ..self.clone() }
    }

    /// Writes an object in one request, with a checksum. Readers see all of it or nothing.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        self.write(name, parts, false).await
    }

    /// Writes an object unless there is one of that name.
    pub async fn create(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.write(name, vec![bytes], true).await
    }

    /// A whole object.
    pub async fn get(&self, name: &str) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        self.counted(&self.shared.get, "read", &path, self.shared.shelf.read(&path, None)).await
    }

    /// Exactly this part of an object.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.counted(&self.shared.get, "read", &path, self.shared.shelf.read(&path, Some(range))).await
    }

    /// Deletes an object, if it is there.
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        let path = self.path_to_change(name)?;
        let request = within(&self.shared.env, TIMEOUT, self.shared.shelf.delete(&path));
        self.counted(&self.shared.delete, "delete", &path, request).await
    }

    /// Every object below `folder`, sorted by name. The empty name lists everything.
    pub async fn list(&self, folder: &str) -> Result<Vec<StoredObject>, BucketError> {
        let path = self.below(folder).own_path()?;
        let request = within(&self.shared.env, LIST_TIMEOUT, self.shared.shelf.list(&path));
        let mut objects = self.counted(&self.shared.list, "list", &path, request).await?;
        objects.sort();
        Ok(objects)
    }

    /// The folders directly in this one, sorted.
    pub async fn folders(&self) -> Result<Vec<String>, BucketError> {
        let path = self.own_path()?;
        let request = within(&self.shared.env, LIST_TIMEOUT, self.shared.shelf.folders(&path));
        let mut folders = self.counted(&self.shared.list, "list", &path, request).await?;
        folders.sort();
        Ok(folders)
    }

    /// The requests of this bucket and of all that were made from it.
    pub fn requests(&self) -> BucketRequests {
        let SharedBucket { put, get, delete, list, failed, .. } = &*self.shared;
        let [put, get, delete, list, failed] = [put, get, delete, list, failed].map(|one| one.load(Ordering::Relaxed));
        BucketRequests { put, get, delete, list, failed }
    }

    fn of(env: &Env, shelf: Box<dyn Shelf>, place: &str) -> Bucket {
        let (env, place) = (env.clone(), place.trim_end_matches('/').to_owned());
        let [put, get, delete, list, failed] = Default::default();
        let shared = Arc::new(SharedBucket { env, shelf, place, put, get, delete, list, failed });
        Bucket { shared, prefix: "".into(), is_read_only: false }
    }

    async fn write(&self, name: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError> {
        let path = self.path_to_change(name)?;
        let time = time_for(parts.iter().map(|part| part.len() as u64).sum());
        let request = within(&self.shared.env, time, self.shared.shelf.write(&path, parts, must_be_new));
        self.counted(&self.shared.put, "write", &path, request).await
    }

    /// Counts a request, and says in its failure what was tried.
    async fn counted<T>(
        &self,
        count: &AtomicU64,
        verb: &str,
        path: &str,
        request: impl Future<Output = Result<T, BucketError>>,
    ) -> Result<T, BucketError> {
        count.fetch_add(1, Ordering::Relaxed);
        request.await.map_err(|error| {
            let BucketError::Failed(why) = error else { return error };
            self.shared.failed.fetch_add(1, Ordering::Relaxed);
            failed(format!("cannot {verb} {}/{path}: {why}", self.shared.place))
        })
    }

    fn path_to_change(&self, name: &str) -> Result<String, BucketError> {
        if self.is_read_only { Err(failed(format!("{self} is open for reading only"))) } else { self.path(name) }
    }

    fn path(&self, name: &str) -> Result<String, BucketError> {
        checked(format!("{}{name}", self.prefix))
    }

    fn own_path(&self) -> Result<String, BucketError> {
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

/// Names may come from a listing or from an object, so none may lead out of the bucket.
fn checked(path: String) -> Result<String, BucketError> {
    if is_path(&path) { Ok(path) } else { Err(failed(format!("{path:?} is not the name of an object"))) }
}
