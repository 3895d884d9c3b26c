//! Stores objects through the `object_store` crate, and classifies its errors.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures_util::{TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload};

use crate::connections::ObjectBody;
use crate::shelf::{
    BucketBackend, BucketError, ObjectVisitor, StoredObject, failed, part_of, transfer_timeout, within,
};
use crate::versions::VersionProbe;
use ottla_base::env::Env;

/// The timeout for one page of a listing.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The text before the HTTP status in an error message, including errors from `ottla_peer::web`, such as a proxy error.
const STATUS: &str = "HTTP";
/// The maximum memory that is preallocated based on the object size that the store reports.
const RESERVED_BYTES_MAX: usize = 128 << 20;
/// The texts in a 404 response which mean that the whole bucket is missing.
const NO_BUCKET: [&str; 3] = ["NoSuchBucket", "ContainerNotFound", "bucket does not exist"];
/// The texts which mean that only the object is missing. Any other 404 may come from a gateway in front of the store.
const NO_OBJECT: [&str; 2] = ["NoSuchKey", "BlobNotFound"];

pub(crate) struct ObjectStoreBackend {
    pub env: Env,
    pub store: Arc<dyn ObjectStore>,
    /// `None` if the store cannot be queried for old versions.
    pub versions: Option<VersionProbe>,
}

#[async_trait]
impl BucketBackend for ObjectStoreBackend {
    async fn write(&self, path: &str, parts: Vec<Bytes>, must_be_new: bool) -> Result<(), BucketError> {
        let store = Arc::clone(&self.store);
        let path = Path::parse(path).map_err(failed)?;
        let payload: PutPayload = parts.into_iter().filter(|part| !part.is_empty()).collect();
        let mode = if must_be_new { PutMode::Create } else { PutMode::Overwrite };
        // Checksumming a pack takes a tenth of a second, and must not block producers.
        match self.env.aside(async move { store.put_opts(&path, payload, mode.into()).await }).await {
            Ok(_) => Ok(()),
            // S3 gives this 409 to one of two racing writers, though the other may fail, too.
            Err(error) if error.to_string().contains("ConditionalRequestConflict") => Err(describe_error(&error)),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) if must_be_new => Err(BucketError::Exists),
            Err(error) => Err(describe_error(&error)),
        }
    }

    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let path = Path::parse(path).map_err(failed)?;
        let mut options = GetOptions { range: range.clone().map(Into::into), ..GetOptions::default() };
        options.extensions.insert(ObjectBody);
        let head = async { self.store.get_opts(&path, options).await.map_err(|error| missing_or_failed(&error)) };
        let response = within(&self.env, transfer_timeout(0), head).await?;
        let range = part_of(response.meta.size, range)?;
        let length = (range.end - range.start) as usize;
        let body = async {
            let mut pieces = response.into_stream();
            let mut bytes = BytesMut::with_capacity(length.min(RESERVED_BYTES_MAX));
            while bytes.len() <= length
                && let Some(piece) = pieces.try_next().await.map_err(|error| describe_error(&error))?
            {
                bytes.extend_from_slice(&piece);
            }
            match bytes.len() {
                sent if sent == length => Ok(bytes.freeze()),
                sent => Err(BucketError::Transient(format!("the response has {sent} bytes, expected {length}"))),
            }
        };
        within(&self.env, transfer_timeout(length as u64), body).await
    }

    async fn delete(&self, path: &str) -> Result<(), BucketError> {
        let deleted = self.store.delete(&Path::parse(path).map_err(failed)?).await;
        match deleted.map_err(|error| missing_or_failed(&error)) {
            Err(BucketError::NotFound) => Ok(()),
            other => other,
        }
    }

    async fn list(&self, folder: &str, after: Option<&str>, visit: &mut ObjectVisitor<'_>) -> Result<(), BucketError> {
        let prefix = Path::parse(folder).map_err(failed)?;
        let mut listing = match after.map(|name| Path::parse(format!("{folder}/{name}"))).transpose().map_err(failed)? {
            Some(offset) => self.store.list_with_offset(Some(&prefix), &offset),
            None => self.store.list(Some(&prefix)),
        };
        while let Some(object) =
            within(&self.env, PAGE_TIMEOUT, listing.try_next().map_err(|it| describe_error(&it))).await?
        {
            relative_name(folder, &object.location)
                .into_iter()
                .for_each(|name| visit(StoredObject { name, bytes: object.size }));
        }
        Ok(())
    }

    async fn keeps_versions(&self, folder: &str) -> Result<bool, BucketError> {
        let probe = self.versions.as_ref().ok_or_else(|| failed("Ottla cannot check the versioning of this store"))?;
        probe.keeps_versions(folder).await
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let prefix = Path::parse(folder).map_err(failed)?;
        let listing = self.store.list_with_delimiter(Some(&prefix)).await.map_err(|error| describe_error(&error))?;
        Ok(listing.common_prefixes.iter().filter_map(|path| relative_name(folder, path)).collect())
    }
}

/// The name of `path` relative to `folder`. `None` for the empty object that web consoles create to represent a
/// directory.
fn relative_name(folder: &str, path: &Path) -> Option<String> {
    let rest = path.as_ref().strip_prefix(folder)?;
    Some(if folder.is_empty() { rest } else { rest.strip_prefix('/')? }.to_owned())
}

/// Distinguishes a missing object from other failures. The in-memory store, and one part of Azure's batch deletion,
/// report a missing object without an HTTP response.
fn missing_or_failed(error: &Error) -> BucketError {
    let said = cause_of(error);
    let is_from_store = parse_status(&said).is_none() || NO_OBJECT.iter().any(|code| said.contains(code));
    let is_missing = matches!(error, Error::NotFound { .. }) && is_from_store && !is_bucket_missing(&said);
    if is_missing { BucketError::NotFound } else { describe_error(error) }
}

fn is_bucket_missing(said: &str) -> bool {
    NO_BUCKET.iter().any(|words| said.contains(words))
}

/// The innermost cause. The outer ones repeat the address.
fn cause_of(error: &Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string().replace("Server returned non-2xx status code:", STATUS)
}

/// Converts an error into a message with its cause and a suggested fix.
fn describe_error(error: &Error) -> BucketError {
    let said = cause_of(error);
    let has = |words: &[&str]| words.iter().any(|word| said.contains(word));
    let advice = match () {
        () if is_bucket_missing(&said) => "; create the bucket, or correct ottla.tier.url",
        () if has(&["RequestTimeTooSkewed"]) => "; synchronize this machine's clock",
        () if has(&["AuthorizationHeaderMalformed", "redirect"]) => "; check ottla.tier.region",
        () if has(&["certificate"]) => "; check ottla.tier.ca.file",
        () if has(&["401 ", "403 ", "ExpiredToken"]) => {
            "; check ottla.tier.credentials and the permissions granted to those credentials"
        }
        () => "",
    };
    let why = format!("{}{advice}", said.trim_end_matches([' ', ':', '.']));
    if is_transient(&said) { BucketError::Transient(why) } else { BucketError::Failed(why) }
}

/// Among 4xx statuses, only a timeout, a conflict, throttling and a gateway's 404 are transient.
fn is_transient(said: &str) -> bool {
    match parse_status(said) {
        None | Some(408 | 409 | 429 | 500..) => true,
        Some(404) => !is_bucket_missing(said),
        Some(_) => said.contains("RequestTimeout"),
    }
}

/// `object_store` exposes the status and the store's error code only as text.
fn parse_status(said: &str) -> Option<u16> {
    said.split(STATUS).skip(1).find_map(|rest| rest.strip_prefix(' ')?.get(..3)?.parse().ok())
}
