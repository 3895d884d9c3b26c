//! Adoption: updates the manifest of a cluster that was restored to an earlier state with what its bucket holds, namely
//! the newest restore point and the packs that no restore point lists.
//!
//! Invariants: the bucket is only read. The manifest is updated one log at a time, while the cluster may neither upload
//! nor delete. An interrupted adoption can be repeated.

mod archive;
mod catalog;
mod chain;
mod schemas;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::{StreamExt, stream};

use crate::ownership::newest_point;
use crate::tier_parts::{JOB_PAUSE, TierContext};
use catalog::{AdoptingBroker, CatalogImages};
use chain::FoundRuns;
use ottla_base::ids::{Offset, TopicIdPartition, WallMillis};
use ottla_metadata::fields::FieldWriter;
use ottla_metadata::jobs::with_archived;
use ottla_metadata::state_table::RecoveryPath;
use ottla_metadata::tier::{PackId, PackState, RemoteKind, TierNote, indexes_of};
use ottla_metadata::{ClusterImage, ClusterRecord, ManifestChange};
use ottla_tier_format::{RestorePointName, TierError};
use wanted::{AdoptionSources, DesiredManifest};

const TABLES_AT_ONCE: usize = 32;
const CONCURRENT_INDEXES: usize = 8;
/// The maximum number of partitions named in log messages.
const NAMED_MAX: usize = 100;
/// A request to the controller ends with the group of records that brings it to this size.
const REQUEST_BYTES: usize = 512 << 10;
/// The longest wait for in-sync brokers, in multiples of `broker.session.timeout.ms`.
const AWAITED_SESSIONS: u32 = 2;

/// What is adopted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdoptionScope {
    /// Everything that was uploaded after the metadata offset `since`. Nothing has been produced in the meantime.
    Everything { since: Offset },
    /// Only the current locations of the records that the manifest already covers, because the local logs may have
    /// diverged.
    OwnOffsets,
    /// Everything that the packs hold, without using manifests or indexes. Nothing is produced in the meantime.
    /// Unless `extends` is set, no offset that a local log has is adopted, because packs from an earlier history may
    /// hold different records there.
    Rebuild { extends: bool },
}

impl AdoptionScope {
    /// True if the bucket decides where the logs end.
    pub fn extends(self) -> bool {
        matches!(self, AdoptionScope::Everything { .. } | AdoptionScope::Rebuild { extends: true })
    }

    fn is_rebuild(self) -> bool {
        matches!(self, AdoptionScope::Rebuild { .. })
    }
}

/// Runs an adoption. Returns the time of the newest restore point, or 0 if there is none.
pub async fn adopt(parts: &TierContext, scope: AdoptionScope) -> Result<WallMillis, TierError> {
    let newest = newest_point(parts).await?;
    let newer = newer_image(parts, scope, newest).await?;
    let extends = scope.extends();
    if let Some(newer) = &newer {
        adopt_catalog(parts, newer, extends).await?;
    }
    let newest_job = newer.as_ref().map_or(0, |it| it.orders.latest());
    let newer = newer.filter(|_| !scope.is_rebuild());
    let own = parts.metadata.image();
    let mut stored = BTreeMap::new();
    parts.packs_for_scan().visit(&mut |id, bytes| _ = stored.insert(id, bytes)).await?;
    let indexed = indexed_packs(parts, newer.as_ref().unwrap_or(&own), scope).await?;
    let local = |id: TopicIdPartition| {
        let partition = parts.partitions.hosted(id).ok()?;
        Some(partition.tier_figures()?.local_start..partition.offsets_if_any()?.log_end)
    };
    let exists = |id: PackId| stored.contains_key(&id);
    let sources = AdoptionSources {
        own: &own,
        newer: newer.as_ref(),
        scope,
        indexed: &indexed,
        exists: &exists,
        maintainer: parts.partitions.node(),
        local: &local,
    };
    let mut wanted = DesiredManifest::of(&sources);
    let in_newer =
        |id| newer.as_ref().and_then(|it| it.tier.pack(id)).is_some_and(|it| it.state == PackState::Committed);
    // An interrupted adoption may have left packs whose runs are not part of any log yet.
    let is_used = |id| own.tier.pack(id).is_some_and(|it| it.live_bytes > 0 && it.live_bytes == it.bytes);
    let is_known = |id| indexed.contains(&id) || in_newer(id) || is_used(id);
    let foreign = match TierNote::FirstGeneration.get(&own).filter(|_| scope != AdoptionScope::OwnOffsets) {
        Some(generation) => parts.packs().foreign(generation).await?,
        None => BTreeSet::new(),
    };
    let unknown = stored.iter().filter(|(id, _)| (scope.is_rebuild() || !is_known(**id)) && !foreign.contains(id));
    let needs_tables = extends || scope.is_rebuild() || wanted.has_missing_packs(&sources);
    let found = read_tables(parts, unknown.filter(|_| needs_tables).map(|(id, bytes)| (*id, *bytes)).collect()).await?;
    if extends {
        schemas::adopt(parts, newer.as_ref().unwrap_or(&own), &found).await?;
        tracing::info!("adopting the changes in the bucket. {}", RecoveryPath::Adoption.losses().unwrap_or_default());
    }
    let missing = wanted.complete(&sources, &found);
    log_losses(&sources, &wanted, &missing);
    let groups = wanted.records(&sources, &found);
    let job = found.newest_job.max(newest_job);
    let notes = [
        Some((TierNote::MissingRanges, missing.len() as i64)),
        Some((TierNote::AdoptedOrder, i64::from(job).max(TierNote::AdoptedOrder.get(&own).unwrap_or(0)))),
        newer.as_ref().and_then(|newer| Some((TierNote::PointIntervalMs, TierNote::PointIntervalMs.get(newer)?))),
    ];
    let notes: Vec<_> = notes.into_iter().flatten().filter(|(note, value)| note.get(&own) != Some(*value)).collect();
    if !notes.is_empty() {
        parts.change_manifest(ManifestChange::Notes(notes)).await?;
    }
    if !groups.is_empty() {
        submit(parts, groups).await?;
        tracing::info!(?scope, "updated the tiered storage manifest from the bucket");
    }
    Ok(newest.map_or(0, |(_, written_ms)| written_ms))
}

/// Adopts the topics, settings, access control and erasure jobs of a newer restore point.
async fn adopt_catalog(parts: &TierContext, newer: &ClusterImage, extends: bool) -> Result<(), TierError> {
    if extends {
        await_in_sync_brokers(parts, newer).await?;
    }
    let own = parts.metadata.image();
    let config = parts.config.load_full();
    let images = CatalogImages { own: &own, newer };
    let last_shared = catalog::last_shared_job(images, extends);
    let archived = archive::erasures_after(parts, newer, last_shared).await?;
    let all_jobs = with_archived(&newer.orders, &archived);
    let jobs = Vec::from_iter(all_jobs.after(last_shared).map(|state| &*state.order));
    let records = with_maintainer(parts, |broker| catalog::records(images, &jobs, &config, extends, broker));
    submit(parts, records).await
}

/// Calls `decide` with this broker.
fn with_maintainer<T>(parts: &TierContext, decide: impl FnOnce(AdoptingBroker<'_>) -> T) -> T {
    let has_stray_logs = &|topic| parts.partitions.log_dirs().has_unclaimed(topic);
    let controller = parts.metadata.image().controller.map(|it| it.node);
    decide(AdoptingBroker { id: parts.partitions.node(), controller, has_stray_logs })
}

/// Gives the brokers that hold the partitions to adopt some time to register with the recovered controller. The wait is
/// limited because they may be permanently lost.
async fn await_in_sync_brokers(parts: &TierContext, newer: &ClusterImage) -> Result<(), TierError> {
    let awaited = || {
        let own = parts.metadata.image();
        with_maintainer(parts, |broker| catalog::awaited_brokers(CatalogImages { own: &own, newer }, broker))
    };
    let brokers = Vec::from_iter(awaited().iter().map(|id| id.0));
    if brokers.is_empty() {
        return Ok(());
    }
    // Revocations must not wait.
    let access = catalog::access_records(CatalogImages { own: &parts.metadata.image(), newer }, &parts.config.load());
    submit(parts, access.into_iter().map(|record| vec![record.into()]).collect()).await?;
    let limit = AWAITED_SESSIONS * parts.broker_session_timeout();
    tracing::info!(?brokers, ?limit, "waiting for brokers that may hold records that are not in the bucket");
    let deadline = parts.env.now() + limit;
    while parts.env.now() < deadline && !awaited().is_empty() {
        parts.env.sleep_until(deadline.min(parts.env.now() + JOB_PAUSE)).await;
        if !parts.is_maintainer(&parts.metadata.image()) {
            return Err(TierError::Unavailable(
                "another broker has taken over the recovery from the bucket".to_owned(),
            ));
        }
    }
    Ok(())
}

/// Logs the offsets that no object holds, and the offsets in a backup that remain deleted.
fn log_losses(sources: &AdoptionSources<'_>, wanted: &DesiredManifest, missing: &[(TopicIdPartition, Range<Offset>)]) {
    let name = |id: &TopicIdPartition| {
        let topic = sources.own.topics.by_id(id.topic);
        format!("{}-{}", topic.map_or_else(|| id.topic.to_string(), |topic| topic.name.to_string()), id.partition)
    };
    for (id, range) in missing.iter().take(NAMED_MAX) {
        let partition = name(id);
        let offsets = format!("{range:?}");
        tracing::error!(
            partition,
            offsets,
            "a range of offsets is missing from the bucket, fetch requests for that range will fail"
        );
    }
    let logs = sources.own.tier.logs().filter(|((kind, _), _)| *kind == RemoteKind::Tiered);
    let deleted = logs.filter_map(|((_, id), log)| Some((id, log.start..wanted.start_of(id)?)));
    for (id, range) in deleted.filter(|(_, range)| !range.is_empty() && sources.scope.extends()).take(NAMED_MAX) {
        let partition = name(&id);
        let offsets = format!("{range:?}");
        tracing::warn!(
            partition,
            offsets,
            "some records in the backup were not restored because they were deleted after the backup was taken. To \
             recover them into a new topic, use `ottla restore-topic --as NEW_NAME`. If the bucket still has the \
             records, you can also use `ottla restore-cluster --restore-point`"
        );
    }
}

/// The image of the newest restore point that can be read, if that is newer than this cluster's manifest.
async fn newer_image(
    parts: &TierContext,
    scope: AdoptionScope,
    newest: Option<(RestorePointName, WallMillis)>,
) -> Result<Option<ClusterImage>, TierError> {
    let own = parts.metadata.image();
    let offset = match scope {
        AdoptionScope::Everything { since } => since,
        // This cluster's metadata offsets have advanced independently since it diverged from the bucket's owner.
        AdoptionScope::OwnOffsets | AdoptionScope::Rebuild { extends: true } => 0,
        AdoptionScope::Rebuild { extends: false } => return Ok(None),
    };
    let Some((name, written_ms)) = newest else { return Ok(None) };
    let is_announced = TierNote::PointMs.get(&own).is_some_and(|last_ms| written_ms < last_ms);
    let generation = own.tier.owner.generation;
    // This cluster announces its own points before it writes them, so only their offsets show which is newer.
    let is_ordered_by_offset = matches!(scope, AdoptionScope::Everything { .. }) && name.generation == generation;
    let is_known = !is_ordered_by_offset && TierNote::PointMs.get(&own) == Some(written_ms);
    if is_known || name <= (RestorePointName { generation, offset }) || (name.generation == generation && is_announced)
    {
        return Ok(None);
    }
    match parts.packs().read_restore_point(name).await {
        Err(failure @ (TierError::Unreadable(_) | TierError::Missing(_))) if scope.is_rebuild() => {
            tracing::error!(%name, %failure, "cannot read the latest restore point. Repeat every erasure and every \
                change of users and ACLs that was made after the backup was taken");
            Ok(None)
        }
        // The packs alone are sufficient, unless there are indexes.
        Err(TierError::Unreadable(why)) if indexes_of(&own.tier).summaries().next().is_none() => {
            tracing::warn!(%name, why, "the latest restore point (metadata snapshot) is unreadable, so recovery will \
                scan the objects in the bucket instead");
            Ok(None)
        }
        point => Ok(Some(point?.image)),
    }
}

/// The packs that the indexes of `image` list. A rebuild skips indexes that cannot be read.
async fn indexed_packs(
    parts: &TierContext,
    image: &ClusterImage,
    scope: AdoptionScope,
) -> Result<BTreeSet<PackId>, TierError> {
    let places: Vec<_> = indexes_of(&image.tier).summaries().map(|(_, summary)| summary.place).collect();
    let mut lists = stream::iter(places).map(|place| parts.tier.indexes().packs_of(place)).buffered(CONCURRENT_INDEXES);
    let mut packs = BTreeSet::new();
    while let Some(listed) = lists.next().await {
        match listed {
            Err(TierError::Missing(_) | TierError::Unreadable(_)) if scope.is_rebuild() => {}
            Err(TierError::Missing(name)) => {
                return Err(TierError::Unreadable(format!(
                    "the index object {name} is missing from the bucket; run `ottla tier rebuild`"
                )));
            }
            listed => packs.extend(listed?.into_keys()),
        }
    }
    Ok(packs)
}

/// Reads the runs of the given packs, which are pairs of id and size. A damaged pack contributes no runs.
async fn read_tables(parts: &TierContext, packs: Vec<(PackId, u64)>) -> Result<FoundRuns, TierError> {
    let count = packs.len();
    let mut found = FoundRuns::default();
    let scanned = parts.packs_for_scan();
    let mut tables =
        stream::iter(packs).map(|(id, bytes)| scanned.table(id, bytes)).buffered(TABLES_AT_ONCE).enumerate();
    while let Some((done, table)) = tables.next().await {
        match table {
            Err(failure @ TierError::Unavailable(_)) => return Err(failure),
            table => found.add(table.unwrap_or_default()),
        }
        if done % 10_000 == 9999 {
            tracing::info!(done = done + 1, count, "scanning the data objects in the bucket");
        }
    }
    Ok(found)
}

/// Submits groups of records to the controller. Each group is applied atomically.
async fn submit(parts: &TierContext, groups: Vec<Vec<ClusterRecord>>) -> Result<(), TierError> {
    let mut groups = groups.into_iter().peekable();
    let mut count = 0;
    let mut body = Vec::new();
    while let Some(group) = groups.next() {
        let mut out = FieldWriter::new();
        group.iter().for_each(|record| record.encode(&mut out));
        body.extend(out.into_bytes());
        count += group.len();
        if body.len() >= REQUEST_BYTES || groups.peek().is_none() {
            let mut list = FieldWriter::new();
            list.count(std::mem::take(&mut count));
            list.rest(&std::mem::take(&mut body));
            parts.change_manifest(ManifestChange::Adopt(list.into_bytes())).await?;
        }
    }
    Ok(())
}
