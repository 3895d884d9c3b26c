//! Stores objects as files in a directory that all nodes of a cluster share.
//!
//! The local file store of `object_store` is not used, because it recreates its root, treats a missing root as empty,
//! and leaves partial files behind where no listing finds them.
//!
//! Invariants: the root is never created, so an unmounted root is an error. A file gets its final name only after it
//! has been synced. A hung file system blocks at most `THREADS_MAX` threads, and none that the logs need.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::shelf::{
    BucketBackend, BucketError, ObjectVisitor, StoredObject, failed, part_of, transfer_timeout, within,
};
use ottla_base::env::Env;

const THREADS_MAX: usize = 16;
const LIST_TIMEOUT: Duration = Duration::from_secs(1800);
/// As in a data directory, other users have no access to records and metadata.
const FILE_MODE: u32 = 0o660;
const FOLDER_MODE: u32 = 0o770;
/// The subdirectory of the root in which files are written before they get their final name.
const PARTIAL: &str = ".partial";
/// After this time, the writer of a partial file is assumed to have died.
const PARTIAL_SECONDS_MAX: i64 = 3600;

pub(crate) struct DirectoryBackend {
    env: Env,
    root: Arc<Path>,
    threads: Arc<Semaphore>,
}

impl DirectoryBackend {
    pub fn new(env: &Env, root: PathBuf) -> DirectoryBackend {
        DirectoryBackend { env: env.clone(), root: root.into(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// Runs `work` on the root directory. Its result is used only if the root existed both before and after.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        let root = Arc::clone(&self.root);
        let permit = Arc::clone(&self.threads).acquire_owned().await;
        let checked_work = move || {
            let _permit = permit;
            check_root(&root)?;
            let outcome = work(&root);
            check_root(&root).and(outcome)
        };
        self.env.priority_blocking(checked_work).await
    }
}

#[async_trait]
impl BucketBackend for DirectoryBackend {
    async fn write(&self, path: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError> {
        let partial = format!("{PARTIAL}/{}{:016x}", partial_prefix(path), self.env.random_u64());
        let path = path.to_owned();
        self.run(move |root| {
            create_directories(root, &partial).and_then(|()| create_directories(root, &path)).map_err(failed)?;
            let partial = root.join(partial);
            let file = root.join(path);
            let name = || if must_be_new { fs::hard_link(&partial, &file) } else { fs::rename(&partial, &file) };
            let named = write_synced(&partial, &parts).and_then(|()| name());
            // If this fails, a later deletion removes the leftover file.
            let _ = fs::remove_file(&partial);
            match named.and_then(|()| sync_parent_dir(&file)) {
                Err(error) if must_be_new && error.kind() == ErrorKind::AlreadyExists => Err(BucketError::Exists),
                other => other.map_err(failed),
            }
        })
        .await
    }

    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let path = path.to_owned();
        let open = self.run(move |root| {
            let file = ignore_not_found(File::open(root.join(path))).map_err(failed)?.ok_or(BucketError::NotFound)?;
            Ok((part_of(file.metadata().map_err(failed)?.len(), range)?, file))
        });
        let (range, file) = within(&self.env, transfer_timeout(0), open).await?;
        let length = range.end - range.start;
        let read = self.run(move |_| {
            let mut bytes = vec![0; length as usize];
            file.read_exact_at(&mut bytes, range.start).map_err(failed)?;
            Ok(bytes.into())
        });
        within(&self.env, transfer_timeout(length), read).await
    }

    async fn delete(&self, path: &str) -> Result<(), BucketError> {
        let path = path.to_owned();
        let now_s = self.env.wall_ms() / 1000;
        let delete = move |root: &Path| {
            // A partial file of this object that was left by a crash holds the same records.
            for (name, found) in entries(&root.join(PARTIAL))? {
                if name.starts_with(&partial_prefix(&path)) || found.mtime() < now_s - PARTIAL_SECONDS_MAX {
                    remove(&root.join(PARTIAL).join(name))?;
                }
            }
            remove(&root.join(&path))
        };
        self.run(move |root| delete(root).map_err(failed)).await
    }

    async fn list(&self, folder: &str, _: Option<&str>, visit: &mut ObjectVisitor<'_>) -> Result<(), BucketError> {
        let folder = folder.to_owned();
        let listing = self.run(move |root| {
            let mut objects = Vec::new();
            let mut open = vec![String::new()];
            while let Some(below) = open.pop() {
                for (name, found) in entries(&root.join(&folder).join(&below)).map_err(failed)? {
                    if found.is_dir() {
                        open.push(format!("{below}{name}/"));
                    } else {
                        objects.push(StoredObject { name: format!("{below}{name}"), bytes: found.len() });
                    }
                }
            }
            Ok(objects)
        });
        within(&self.env, LIST_TIMEOUT, listing).await?.into_iter().for_each(visit);
        Ok(())
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let folder = folder.to_owned();
        let found = self.run(move |root| entries(&root.join(folder)).map_err(failed)).await?;
        Ok(found.into_iter().filter(|(_, found)| found.is_dir()).map(|(name, _)| name).collect())
    }
}

fn check_root(root: &Path) -> Result<(), BucketError> {
    let why = match fs::metadata(root) {
        Ok(found) if found.is_dir() => return Ok(()),
        Ok(_) => "it is a file".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(failed(format!("the directory in ottla.tier.url is not available ({why}); mount or create it")))
}

fn partial_prefix(path: &str) -> String {
    format!("{}#", path.replace('/', "#"))
}

/// Creates the directories between `root` and the file `path` one at a time, so that the root itself is never created.
fn create_directories(root: &Path, path: &str) -> io::Result<()> {
    for (end, _) in path.match_indices('/') {
        let folder = root.join(&path[..end]);
        match fs::DirBuilder::new().mode(FOLDER_MODE).create(&folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            // Sync even if the directory already existed: the process that created it may not have got this far.
            _ => sync_parent_dir(&folder)?,
        }
    }
    Ok(())
}

fn write_synced(path: &Path, parts: &[Bytes]) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
    parts.iter().try_for_each(|part| file.write_all(part))?;
    file.sync_all()
}

fn remove(file: &Path) -> io::Result<()> {
    ignore_not_found(fs::remove_file(file))?.map_or(Ok(()), |()| sync_parent_dir(file))
}

fn sync_parent_dir(file: &Path) -> io::Result<()> {
    File::open(file.parent().unwrap_or(file))?.sync_all()
}

/// Lists a directory, skipping hidden files such as those that NFS creates. A directory that was never written to is
/// empty.
fn entries(folder: &Path) -> io::Result<Vec<(String, fs::Metadata)>> {
    let mut found = Vec::new();
    for entry in ignore_not_found(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            found.extend(ignore_not_found(entry.metadata())?.map(|metadata| (name, metadata)));
        }
    }
    Ok(found)
}

fn ignore_not_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
