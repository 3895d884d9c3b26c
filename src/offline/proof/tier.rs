//! The proof for the tier: every run of the topic in every pack, by the pack's own table, so also the dead ones.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{ErasureClaim, Proof};
use ottla_base::env::Env;
use ottla_bucket::Bucket;
use ottla_config::Config;
use ottla_encryption::RootKeys;
use ottla_metadata::tier::PackId;
use ottla_packs::{Packs, TierError};

/// Searches the tier that `config` names; `None` if it names none. The cluster may run. Of `bytes`, the first grows by
/// those of each pack that is done, and the second by those of all.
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
        return Err(format!("ottla.tier.url: {bucket} has nothing of cluster {}", claim.cluster_id));
    }
    let (keys, objects) = (packs.keys().list().await.map_err(failed)?, packs.list().await.map_err(failed)?);
    let kept = claim.destroyed_keys.iter().filter(|id| keys.contains(id));
    let findings = kept.map(|id| format!("{bucket} still has the key {id:016x}")).collect();
    let mut proof = Proof { findings, ..Proof::default() };
    total_bytes.fetch_add(objects.iter().map(|(.., bytes)| bytes).sum(), Ordering::Relaxed);
    for (name, pack, bytes) in objects {
        let searched = match pack {
            Some(pack) => search(claim, &packs, (pack, bytes), &mut proof).await,
            None => Err(TierError::Unreadable("it is no pack".into())),
        };
        match searched {
            Ok(records) => proof.note(format_args!("packs/{name}"), records),
            // A running cluster has deleted it since the listing.
            Err(TierError::Missing(_)) => {}
            Err(error) => return Err(format!("{bucket}: packs/{name} cannot be searched: {error}")),
        }
        proof.places += 1;
        done_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
    Ok(Some(proof))
}

/// The erased records in a pack of so many bytes.
async fn search(
    claim: &ErasureClaim,
    packs: &Packs,
    (pack, bytes): (PackId, u64),
    proof: &mut Proof,
) -> Result<u64, TierError> {
    let mut records = 0;
    for (id, run) in packs.table(pack, bytes).await?.into_iter().filter(|(id, _)| id.topic == claim.topic) {
        if run.key != 0 && matches!(packs.keys().get(run.key).await, Err(TierError::Missing(_))) {
            proof.closed += 1;
            continue;
        }
        for batch in packs.whole(id, &run).await?.1.iter().flatten() {
            proof.opened += 1;
            records += claim.count_in(id, batch).map_err(TierError::Unreadable)?;
        }
    }
    Ok(records)
}
