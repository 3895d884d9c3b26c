//! Access to one cluster's objects in the bucket, in particular its packs, which are stored as `packs/<id>`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::keys::TierKeys;
use crate::pack::{self, PackWriter, TRAILER_BYTES};
use crate::rereading::read_with_retries;
use crate::run::{RunDecoder, RunHeader};
use crate::tier_error::TierError;
use ottla_base::env::Env;
use ottla_base::ids::{KafkaUuid, TopicIdPartition};
use ottla_encryption::RootKeys;
use ottla_image::tier::{PackId, Run};
use ottla_tier_store::{Bucket, StoredObject};

/// The objects of one cluster. Cheap to clone.
#[derive(Clone)]
pub struct Packs {
    env: Env,
    bucket: Bucket,
    keys: Arc<TierKeys>,
}

impl Packs {
    /// `bucket` is the cluster's own directory in the bucket. Without `root`, nothing encrypted can be read or written.
    pub fn new(env: &Env, bucket: Bucket, root: Option<RootKeys>) -> Packs {
        Packs { env: env.clone(), keys: Arc::new(TierKeys::new(env, bucket.clone(), root)), bucket }
    }

    /// A handle to the same objects that retries for longer, for use in long scans; see [`Bucket::patient`].
    pub fn patient(&self) -> Packs {
        Packs { bucket: self.bucket.patient(), ..self.clone() }
    }

    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    pub fn keys(&self) -> &TierKeys {
        &self.keys
    }

    pub async fn put(&self, pack: PackWriter) -> Result<(), TierError> {
        let name = name_of(pack.id());
        self.bucket.put(&name, pack.finish()).await.map_err(|error| TierError::of(&name, error))
    }

    pub async fn delete(&self, pack: PackId) -> Result<(), TierError> {
        let name = name_of(pack);
        self.bucket.delete(&name).await.map_err(|error| TierError::of(&name, error))
    }

    /// Lists every object under `packs/`: its name, its pack id if the name is a valid id, and its size.
    pub async fn list(&self) -> Result<Vec<(String, Option<PackId>, u64)>, TierError> {
        let listed = self.bucket.list("packs").await.map_err(|error| TierError::of("packs", error))?;
        Ok(listed.into_iter().map(|object| (object.name.clone(), id_of(&object.name), object.bytes)).collect())
    }

    /// Calls `visit` with the id and size of every pack, without holding the listing in memory.
    pub async fn visit(&self, visit: &mut (dyn FnMut(PackId, u64) + Send)) -> Result<(), TierError> {
        if let Some((objects, example)) = self.visit_all(visit).await? {
            tracing::warn!(
                objects,
                example,
                "ignoring objects with unrecognized names under the bucket's packs/ prefix"
            );
        }
        Ok(())
    }

    /// As [`Packs::visit`]. Returns how many objects are not packs, and the name of one, if there are any.
    pub async fn visit_all(
        &self,
        visit: &mut (dyn FnMut(PackId, u64) + Send),
    ) -> Result<Option<(u64, String)>, TierError> {
        let mut other: Option<(u64, String)> = None;
        let mut visit = |object: StoredObject| match id_of(&object.name) {
            Some(id) => visit(id, object.bytes),
            None => other = Some((other.as_ref().map_or(1, |(count, _)| count + 1), object.name)),
        };
        self.bucket.visit("packs", &mut visit).await.map_err(|error| TierError::of("packs", error))?;
        Ok(other)
    }

    /// Like [`Packs::table`], for a pack whose runs are known to take `run_bytes`.
    pub async fn table_after(&self, pack: PackId, run_bytes: u32) -> Result<Vec<(TopicIdPartition, Run)>, TierError> {
        let start = pack::table_position(run_bytes);
        let length = pack::table_length(&self.get(pack, start..start + 4).await?)?;
        let mut table = self.get(pack, start..start + length + TRAILER_BYTES as u64).await?;
        let (_, checksum) = pack::read_trailer(&table.split_off(table.len() - TRAILER_BYTES))?;
        let runs = pack::read_table(&table, checksum, start)?;
        // The table and its checksum came in one response, so both could be those of another pack.
        match runs.iter().all(|(_, run)| run.pack == pack) {
            true => Ok(runs),
            false => Err(TierError::Unreadable(format!("{} has another object's table of contents", name_of(pack)))),
        }
    }

    /// Reads all runs of a pack from the pack's own table. `bytes` is the size of the pack.
    pub async fn table(&self, pack: PackId, bytes: u64) -> Result<Vec<(TopicIdPartition, Run)>, TierError> {
        let short = || TierError::Unreadable(format!("{} is too short", name_of(pack)));
        let end = bytes.checked_sub(TRAILER_BYTES as u64).ok_or_else(short)?;
        let read = || async {
            let (length, checksum) = pack::read_trailer(&self.get(pack, end..bytes).await?)?;
            let start = end.checked_sub(length).ok_or_else(short)?;
            pack::read_table(&self.get(pack, start..end).await?, checksum, start)
        };
        read_with_retries(read).await
    }

    pub async fn head(&self, id: TopicIdPartition, run: &Run) -> Result<RunHeader, TierError> {
        let opener = self.run_decoder(id, run).await?;
        opener.head(self.part(run, 0, run.head_length).await?)
    }

    /// The batches of the block `index` of a run.
    pub async fn block(
        &self,
        id: TopicIdPartition,
        run: &Run,
        head: &Arc<RunHeader>,
        index: usize,
    ) -> Result<Vec<Bytes>, TierError> {
        let opener = self.run_decoder(id, run).await?;
        let block = head.blocks[index];
        let head = head.clone();
        let stored = self.part(run, block.position, block.length).await?;
        self.env.blocking(move || opener.block(&head, index, stored)).await
    }

    /// The head of a run and the batches of each of its blocks, with one request.
    pub async fn whole(&self, id: TopicIdPartition, run: &Run) -> Result<(RunHeader, Vec<Vec<Bytes>>), TierError> {
        self.open(id, run, self.part(run, 0, run.length).await?).await
    }

    /// Like `whole`, but decodes the run's already fetched `stored` bytes.
    pub async fn open(
        &self,
        id: TopicIdPartition,
        run: &Run,
        stored: Bytes,
    ) -> Result<(RunHeader, Vec<Vec<Bytes>>), TierError> {
        if stored.len() != run.length as usize || run.head_length > run.length {
            return Err(TierError::Unreadable(format!(
                "a section of tiered storage object {} has an invalid length",
                name_of(run.pack)
            )));
        }
        let opener = self.run_decoder(id, run).await?;
        let open = move || {
            let head = opener.head(stored.slice(..opener.run.head_length as usize))?;
            let blocks = head.blocks.iter().enumerate().map(|(index, block)| {
                let start = block.position as usize;
                opener.block(&head, index, stored.slice(start..start + block.length as usize))
            });
            let blocks = blocks.collect::<Result<_, _>>()?;
            Ok((head, blocks))
        };
        self.env.blocking(open).await
    }

    /// Reads a byte range of a pack as stored, without verifying it.
    pub async fn get(&self, pack: PackId, range: Range<u64>) -> Result<Bytes, TierError> {
        let name = name_of(pack);
        self.bucket.get_range(&name, range).await.map_err(|error| TierError::of(&name, error))
    }

    async fn part(&self, run: &Run, position: u32, length: u32) -> Result<Bytes, TierError> {
        let start = u64::from(run.position) + u64::from(position);
        self.get(run.pack, start..start + u64::from(length)).await
    }

    async fn run_decoder(&self, id: TopicIdPartition, run: &Run) -> Result<RunDecoder, TierError> {
        let key = if run.key == 0 { None } else { Some(self.keys.get(run.key).await?) };
        Ok(RunDecoder { id, run: *run, key })
    }
}

pub(crate) fn id_of(name: &str) -> Option<PackId> {
    u128::from_str_radix(name, 16).ok().filter(|_| name.len() == 32).map(KafkaUuid)
}

fn name_of(pack: PackId) -> String {
    format!("packs/{:032x}", { pack.0 })
}
