//! Restore points. The object `restore/<generation>-<metadata offset>` holds the cluster's metadata image, including
//! its manifest.
//!
//! Layout: magic, timestamp, the wrapped key (empty if unencrypted), the snapshot, CRC-32C. With a root key, the
//! snapshot is encrypted with its own data key, because it contains the secrets in the metadata.

use std::fmt;

use bytes::Bytes;

use crate::packs::Packs;
use crate::rereading::read_confirmed;
use crate::tier_error::TierError;
use ottla_base::formats;
use ottla_base::ids::{Offset, WallMillis};
use ottla_encryption::DataKey;
use ottla_image::ClusterImage;
use ottla_image::fields::{FieldReader, FieldWriter};

const MAGIC: u32 = u32::from_be_bytes(formats::RESTORE_POINT_1.marker());
/// The size of the magic, the timestamp, the length of the wrapped key, and the root key id at the start of the wrapped
/// key.
const HEAD_BYTES: u64 = 24;
/// The directory of the restore points. It is also the context with which their keys are wrapped.
const FOLDER: &str = "restore";

/// The name of a restore point. Newer restore points sort later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RestorePointName {
    pub generation: i64,
    pub offset: Offset,
}

impl fmt::Display for RestorePointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FOLDER}/{:010}-{:019}", self.generation, self.offset)
    }
}

/// A snapshot of the cluster metadata at one point in time.
#[derive(Clone, PartialEq, Debug)]
pub struct RestorePoint {
    pub written_ms: WallMillis,
    pub image: ClusterImage,
}

/// The header fields of a restore point. They have no checksum of their own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestorePointHeader {
    pub written_ms: WallMillis,
    /// The id of the root key that decrypts the restore point; `None` if it is not encrypted.
    pub root: Option<u64>,
}

impl RestorePointName {
    /// Parses `GENERATION-OFFSET`, with or without the directory prefix.
    pub fn parse(text: &str) -> Option<RestorePointName> {
        let (generation, offset) = text.strip_prefix("restore/").unwrap_or(text).split_once('-')?;
        Some(RestorePointName { generation: generation.parse().ok()?, offset: offset.parse().ok()? })
    }
}

impl Packs {
    pub async fn restore_point_header(&self, name: RestorePointName) -> Result<RestorePointHeader, TierError> {
        let name = name.to_string();
        let bytes = read_confirmed(&name, || self.bucket().get_range(&name, 0..HEAD_BYTES)).await?;
        let mut fields = FieldReader::new(&bytes);
        let magic = fields.u32()?;
        let written_ms = fields.i64()?;
        let wrapped_bytes = fields.u32()?;
        let root = fields.u64()?;
        match magic == MAGIC {
            true => Ok(RestorePointHeader { written_ms, root: (wrapped_bytes > 0).then_some(root) }),
            false => Err(TierError::Unreadable(format!("{name} is damaged or was written by a newer version"))),
        }
    }

    /// Reads, verifies and decrypts a restore point.
    pub async fn read_restore_point(&self, name: RestorePointName) -> Result<RestorePoint, TierError> {
        let packs = self.clone();
        let bytes = self.get_restore_point(name).await?;
        self.env().aside(async move { packs.decode_restore_point(&bytes).await }).await
    }

    /// The restore points in the bucket, oldest first.
    pub async fn restore_points(&self) -> Result<Vec<RestorePointName>, TierError> {
        let listed = self.bucket().list(FOLDER).await.map_err(|error| TierError::of(FOLDER, error))?;
        let mut names: Vec<_> = listed.iter().filter_map(|object| RestorePointName::parse(&object.name)).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Encodes a restore point. The result may be stored under any name. Blocking.
    pub fn encode_restore_point(&self, point: &RestorePoint) -> Bytes {
        let mut out = FieldWriter::new();
        let snapshot = point.image.encode_snapshot();
        out.u32(MAGIC);
        out.i64(point.written_ms);
        match self.keys().root() {
            Some(root) => {
                let key = DataKey::generate();
                out.bytes(&root.wrap(&key, FOLDER.as_bytes()));
                out.rest(&key.encrypt(&point.written_ms.to_be_bytes(), &snapshot));
            }
            None => {
                out.bytes(&[]);
                out.rest(&snapshot);
            }
        }
        let mut bytes = out.into_bytes();
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        bytes.into()
    }

    /// Verifies and decodes the output of [`Packs::encode_restore_point`]. An unencrypted restore point is accepted
    /// even with a root key, because it may predate enabling encryption.
    pub async fn decode_restore_point(&self, bytes: &[u8]) -> Result<RestorePoint, TierError> {
        let unreadable =
            |why: &dyn fmt::Display| TierError::Unreadable(format!("cannot read the restore point: {why}"));
        let body = bytes.split_last_chunk().filter(|(body, sum)| crc32c::crc32c(body).to_be_bytes() == **sum);
        let mut fields = FieldReader::new(body.ok_or_else(|| unreadable(&"checksum mismatch"))?.0);
        if fields.u32()? != MAGIC {
            return Err(unreadable(&"it was written by a newer version"));
        }
        let written_ms = fields.i64()?;
        let wrapped = fields.bytes()?;
        let stored = fields.rest();
        let image = if wrapped.is_empty() {
            ClusterImage::decode_snapshot(stored)
        } else {
            let key = self.keys().unwrap(wrapped, FOLDER).await?;
            let snapshot = key.decrypt(&written_ms.to_be_bytes(), stored).map_err(|error| unreadable(&error))?;
            ClusterImage::decode_snapshot(&snapshot)
        };
        Ok(RestorePoint { written_ms, image: image.map_err(|error| unreadable(&error))? })
    }

    pub async fn put_restore_point(&self, name: RestorePointName, bytes: Bytes) -> Result<(), TierError> {
        let name = name.to_string();
        self.bucket().put(&name, vec![bytes]).await.map_err(|error| TierError::of(&name, error))
    }

    /// The bytes of a restore point as they are stored. Their checksum is not verified, and does not cover the name.
    pub async fn get_restore_point(&self, name: RestorePointName) -> Result<Bytes, TierError> {
        let name = name.to_string();
        read_confirmed(&name, || self.bucket().get(&name)).await
    }

    pub async fn delete_restore_point(&self, name: RestorePointName) -> Result<(), TierError> {
        let name = name.to_string();
        self.bucket().delete(&name).await.map_err(|error| TierError::of(&name, error))
    }
}
