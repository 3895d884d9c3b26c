//! The erasure proof for the tier. It searches all of the topic's runs in every pack, using each pack's own table, so
//! dead runs are included.
//!
//! Restore points supply the topic names. The runs of a topic that they do not name are searched too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::future::join_all;

use super::topic_names::{TopicNames, TopicRelation};
use super::{ErasureClaim, Proof};
use crate::error::OfflineError;
use ottla_base::env::Env;
use ottla_base::ids::{TopicId, TopicIdPartition};
use ottla_config::Config;
use ottla_encryption::RootKeys;
use ottla_metadata::tier::Run;
use ottla_tier_format::{Packs, TierError};
use ottla_tier_store::Bucket;

const CONCURRENT_TABLES: usize = 32;
const NAME_REMEDY: &str = "If the topic is new, verify again after the next restore point is written. If the topic was \
    deleted, verify again after its objects are removed from the bucket";

/// The search of one cluster's packs.
struct PackProof<'a> {
    claim: &'a ErasureClaim,
    packs: &'a Packs,
    names: TopicNames<'a>,
    proof: Proof,
    /// The topics without a known name that have erased keys.
    unnamed: BTreeSet<TopicId>,
}

/// Searches the tier configured in `config`, or returns `None` if there is none. The cluster may be running. The first
/// counter grows by the size of each completed pack, and the second by the total size of all packs.
pub async fn prove_tier(
    env: &Env,
    claim: &ErasureClaim,
    config: &Config,
    [done_bytes, total_bytes]: [&AtomicU64; 2],
) -> Result<Option<Proof>, String> {
    let Some(bucket) = Bucket::open(env, config)? else { return Ok(None) };
    let root = config.broker().root_key_source().map(RootKeys::load).transpose().map_err(|why| why.to_string())?;
    let packs = Packs::new(env, bucket.read_only().below(&claim.cluster_id), root);
    let failed = |error: TierError| format!("{bucket}: {error}");
    if packs.owner().await.map_err(failed)?.0 == 0 {
        return Err(format!("ottla.tier.url: {bucket} has no data for cluster {}", claim.cluster_id));
    }
    // The bucket has responded, so it is worth waiting for.
    let packs = Packs::new(env, packs.bucket().patient(), packs.keys().root().cloned());
    let keys = packs.keys().list().await.map_err(failed)?;
    let mut objects = Vec::new();
    if let Some((_, name)) = packs.visit_all(&mut |id, bytes| objects.push((id, bytes))).await.map_err(failed)? {
        return Err(format!(
            "{bucket}: cannot check packs/{name} for erased records, because Ottla does not recognize the object's name"
        ));
    }
    let kept = claim.destroyed_keys.iter().filter(|id| keys.contains(id));
    let findings = kept.map(|id| format!("{bucket} still contains key {id:016x}")).collect();
    let names = topic_names(claim, &packs).await.map_err(failed)?;
    let proof = Proof { findings, ..Proof::default() };
    let mut search = PackProof { claim, packs: &packs, names, proof, unnamed: BTreeSet::new() };
    total_bytes.fetch_add(objects.iter().map(|(.., bytes)| bytes).sum(), Ordering::Relaxed);
    objects.sort_unstable();
    for some in objects.chunks(CONCURRENT_TABLES) {
        let tables = join_all(some.iter().map(|(pack, bytes)| packs.table(*pack, *bytes))).await;
        for (&(pack, bytes), table) in some.iter().zip(tables) {
            let name = format!("{:032x}", { pack.0 });
            let searched = match table {
                Ok(table) => search.pack(table).await,
                Err(error) => Err(error),
            };
            match searched {
                Ok(records) => search.proof.note(format_args!("packs/{name}"), records),
                // A running cluster has deleted it since the listing.
                Err(TierError::Missing(_)) => {}
                Err(error) => return Err(format!("{bucket}: cannot search packs/{name}: {error}")),
            }
            search.proof.places += 1;
            done_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }
    claim.conclude(search.proof, &search.unnamed, NAME_REMEDY).map(Some)
}

/// True if the bucket configured in `config` may keep old object versions, which a proof cannot read. Fails if the
/// object store does not report this.
pub async fn tier_keeps_versions(env: &Env, claim: &ErasureClaim, config: &Config) -> Result<bool, OfflineError> {
    let Some(bucket) = Bucket::open(env, config)? else { return Ok(false) };
    Ok(bucket.below(&claim.cluster_id).patient().keeps_versions().await.map_err(|error| error.to_string())?)
}

/// The names in the newest restore point of each generation.
async fn topic_names<'a>(claim: &'a ErasureClaim, packs: &Packs) -> Result<TopicNames<'a>, TierError> {
    let mut names = claim.names();
    let newest: BTreeMap<_, _> = packs.restore_points().await?.into_iter().map(|it| (it.generation, it)).collect();
    for name in newest.into_values().rev() {
        // A point that cannot be read leaves topics unnamed, which widens the search.
        if let Ok(point) = packs.read_restore_point(name).await {
            names.learn(&point.image);
        }
    }
    Ok(names)
}

impl PackProof<'_> {
    /// Counts the erased records in the pack with this table.
    async fn pack(&mut self, table: Vec<(TopicIdPartition, Run)>) -> Result<u64, TierError> {
        let mut records = 0;
        for (id, run) in table {
            let relation = self.names.relation(id.topic);
            // A run without a topic is an index, which holds no records.
            if relation == TopicRelation::Unrelated || id.topic.is_zero() {
                continue;
            }
            let batches = self.open(id, &run).await?;
            let counts = batches.iter().flatten().map(|batch| self.claim.count_in(relation, id, batch));
            let found = counts.sum::<Result<u64, _>>().map_err(TierError::Unreadable)?;
            if relation == TopicRelation::Unnamed {
                self.unnamed.extend((found > 0).then_some(id.topic));
                continue;
            }
            records += found;
            match batches {
                Some(batches) => self.proof.opened += batches.len() as u64,
                None => self.proof.closed += 1,
            }
        }
        Ok(records)
    }

    /// The batches of a run; `None` if its key is destroyed.
    async fn open(&self, id: TopicIdPartition, run: &Run) -> Result<Option<Vec<Bytes>>, TierError> {
        if run.key != 0 && matches!(self.packs.keys().get(run.key).await, Err(TierError::Missing(_))) {
            return Ok(None);
        }
        Ok(Some(self.packs.whole(id, run).await?.1.concat()))
    }
}
