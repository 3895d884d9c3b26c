//! Changes to the tiered storage manifest other than uploads: indexes, notes, and the adoption of a newer manifest.
//!
//! Invariants: an index replaces only the version that it was built from, and removes a pack from the image only
//! together with all its runs. Records are adopted only while the cluster may not write to the bucket, so no upload
//! races with them. A request is accepted or rejected as a whole. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::controller::leader_epochs::EpochRaise;
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::tier::{claim, refused};
use crate::state_table::{RecoveryPath, StateKind};
use ottla_base::error::ApiError;
use ottla_base::ids::TopicIdPartition;
use ottla_image::fields::FieldReader;
use ottla_image::jobs::JobChange;
use ottla_image::record::RECORD_BYTES_MIN;
use ottla_image::tier::{
    FirstRun, IndexRecord, IndexSummary, IndexedSpan, Pack, PackId, PackState, RemoteKind, TierOwner, TierRecord,
    indexes_of,
};
use ottla_image::tier_notes::{TierNote, TierOwnershipState};
use ottla_image::{ClusterImage, ClusterRecord, MetadataRecord, replay_records};

/// The approximate maximum number of records in one round that raise a leader epoch by one.
const EPOCH_STEPS_MAX: usize = 100_000;

/// A request from tier maintenance to the controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ManifestChange {
    Notes(Vec<(TierNote, i64)>),
    /// Adds the records that were removed, and the packs that were rewritten, to the counts of each open job.
    Tally(Vec<(u32, u64, u64)>),
    /// Each of these packs contains nothing that the jobs up to the given id remove.
    Searched(Vec<(PackId, u32)>),
    Index(Box<IndexCommit>),
    /// Replaces the bucket ownership claim if it still equals `before`. A cluster that becomes the owner starts a new
    /// history.
    Standing {
        before: TierOwner,
        after: TierOwner,
        standing: TierOwnershipState,
    },
    /// An encoded list of records that update the state carried over by an adoption.
    Adopt(Vec<u8>),
}

/// A new version of an index.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct IndexCommit {
    pub number: u32,
    /// The version that the new one was built from.
    pub before: Option<IndexSummary>,
    /// The new version. Its pack is in the begun state, unless it is the pack of `before`. `None` if nothing is left of
    /// the index.
    pub after: Option<IndexSummary>,
    /// The packs that the index lists from now on: committed packs from the image (`taken`), and begun packs that were
    /// written for it (`written`).
    pub taken: Vec<PackId>,
    pub written: Vec<PackId>,
    /// The packs that the index no longer lists, each with its job, topics and bytes. They stay in the image until they
    /// are deleted.
    pub dead: Vec<(PackId, u32, u64, u32)>,
    pub spans: Vec<SpanChange>,
}

/// What a new version of an index changes for one log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SpanChange {
    pub id: TopicIdPartition,
    /// True if the log had a span when the version was built.
    pub had_span: bool,
    /// The changes to the runs that were already in the index.
    pub bytes: i64,
    pub runs: i64,
    pub first: Option<FirstRun>,
    /// The runs that come from the image.
    pub added: Option<IndexedSpan>,
}

impl ControllerRequest for ManifestChange {
    type Answer = Result<(), ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let image = round.image();
        let records = match self {
            ManifestChange::Notes(notes) if notes.iter().any(|note| is_outdated(image, *note)) => {
                return Err(refused("cannot record a restore point: another broker has recorded a later one"));
            }
            ManifestChange::Notes(notes) => notes.into_iter().map(|(note, it)| note.record(Some(it)).into()).collect(),
            ManifestChange::Tally(counts) => tally(image, counts),
            ManifestChange::Searched(packs) => {
                let is_changed = |(id, job): &(PackId, u32)| image.tier.pack(*id).is_some_and(|it| it.order < *job);
                let record = |(id, job)| ClusterRecord::TierIndex(IndexRecord::PackSearched { id, job });
                packs.into_iter().filter(is_changed).map(record).collect()
            }
            ManifestChange::Index(commit) => commit_index(image, *commit).map_err(refused)?,
            ManifestChange::Standing { before, after, standing } if image.tier.owner == before => {
                change_ownership(round, after, standing)
            }
            ManifestChange::Standing { .. } => {
                return Err(refused(
                    "cannot update the bucket's ownership record: another broker changed it concurrently",
                ));
            }
            ManifestChange::Adopt(bytes) => adopted(image, &bytes).map_err(refused)?,
        };
        replay_records(image.clone(), &records).map_err(|misfit| refused(misfit.0))?;
        round.accept_any(records);
        Ok(())
    }
}

/// True for a delayed request from a former tier maintainer. If the recorded time moved backwards, the cluster would
/// mistake its own newest restore point for that of a later copy of the cluster, and give up the bucket.
fn is_outdated(image: &ClusterImage, (note, value): (TierNote, i64)) -> bool {
    note == TierNote::PointMs && note.get(image).is_some_and(|last_ms| value < last_ms)
}

fn tally(image: &ClusterImage, counts: Vec<(u32, u64, u64)>) -> Vec<ClusterRecord> {
    let open = counts.into_iter().filter(|(id, ..)| image.orders.by_id(*id).is_some_and(|it| it.tier.is_none()));
    let notes = open.flat_map(|(id, records, packs)| {
        [(TierNote::RecordsRemoved(id), records), (TierNote::PacksRewritten(id), packs)]
    });
    let add = |(note, count): (TierNote, u64)| note.record(Some(note.get(image).unwrap_or(0) + count as i64)).into();
    notes.filter(|(_, count)| *count > 0).map(add).collect()
}

fn tier_record(record: TierRecord) -> ClusterRecord {
    MetadataRecord::Tier(record).into()
}

fn change_ownership(round: &Round, after: TierOwner, standing: TierOwnershipState) -> Vec<ClusterRecord> {
    let image = round.image();
    let mut records: Vec<MetadataRecord> = claim(image, after).into_iter().map(MetadataRecord::Tier).collect();
    records.extend(standing.records(image));
    if standing == TierOwnershipState::Owner {
        records.push(TierNote::FirstGeneration.record(Some(after.generation)));
    }
    let mut records: Vec<_> = records.into_iter().map(ClusterRecord::Base).collect();
    if TierOwnershipState::of(image).awaits_manifest() && !standing.awaits_manifest() {
        records.extend(new_epochs(image, EpochRaise::of(round)));
    }
    records
}

/// Raises the leader epoch of every tiered partition above the epochs in tiered storage. The leader then compares its
/// log with the tier.
fn new_epochs(image: &ClusterImage, raise: EpochRaise) -> Vec<ClusterRecord> {
    let tiered: Vec<_> = image.tier.logs().filter(|((kind, _), _)| *kind == RemoteKind::Tiered).collect();
    let steps_max = (EPOCH_STEPS_MAX / tiered.len().max(1)).max(1);
    let steps = tiered.into_iter().filter_map(|((_, id), log)| {
        let topic = image.topics.by_id(id.topic)?;
        let partition = topic.partition(id.partition)?;
        let last = log.epoch_of(log.end - 1).or_else(|| indexes_of(&image.tier).span(id)?.epoch_of(log.end - 1));
        let wanted = last.unwrap_or(0).max(partition.leader_epoch).saturating_add(1);
        Some(raise.records(topic, id.partition, wanted).take(steps_max))
    });
    steps.flatten().collect()
}

fn adopted(image: &ClusterImage, bytes: &[u8]) -> Result<Vec<ClusterRecord>, String> {
    if TierOwnershipState::of(image) == TierOwnershipState::Owner {
        return Err(
            "cannot import tiered storage metadata: an import is only possible while taking over a bucket, and \
            this cluster is already the bucket's owner"
                .into(),
        );
    }
    let records = FieldReader::new(bytes).list(RECORD_BYTES_MIN, ClusterRecord::decode).map_err(|it| it.to_string())?;
    let is_allowed = |record: &ClusterRecord| match record.base() {
        Some(MetadataRecord::Tier(TierRecord::Owner(_)) | MetadataRecord::RemoveTopic { .. }) => false,
        Some(MetadataRecord::Order(change)) if !matches!(change, JobChange::Given(_)) => false,
        _ => StateKind::of_cluster_record(record).is_preserved(RecoveryPath::Adoption),
    };
    if records.iter().all(is_allowed) {
        Ok(records)
    } else {
        Err("the tiered storage metadata contains an unexpected record".into())
    }
}

fn commit_index(image: &ClusterImage, commit: IndexCommit) -> Result<Vec<ClusterRecord>, String> {
    let IndexCommit { number, before, mut after, taken, written, dead, spans } = commit;
    let indexes = indexes_of(&image.tier);
    let state = |id: &PackId| image.tier.pack(*id).map(|pack| pack.state);
    let current = indexes.summary(number);
    let is_newest = indexes.summaries().next_back().is_none_or(|(newest, _)| newest <= number);
    if image.tier.owner.other.is_some()
        || current.map(|it| it.place) != before.map(|it| it.place)
        || (!is_newest && (before.is_none() || !taken.is_empty()))
    {
        return Err(format!("cannot update tiered storage index {number}: another update changed it first"));
    }
    let place = after.map(|it| it.place).filter(|place| Some(*place) != before.map(|it| it.place));
    if written.iter().chain(place.iter().map(|it| &it.pack)).any(|id| state(id) != Some(PackState::Begun)) {
        return Err(format!(
            "cannot update tiered storage index {number}: the update refers to an upload that is no longer in progress"
        ));
    }
    let mut records = Vec::from_iter(place.map(|place| {
        let job = image.orders.latest();
        let bytes = place.length;
        tier_record(
            Pack { state: PackState::Committed, order: job, topics: 0, bytes, live_bytes: 0 }.record(place.pack),
        )
    }));
    let packs = BTreeSet::from_iter(taken.iter().copied());
    let mut removals = current.map_or(0, |it| it.removals);
    removals = removals.saturating_sub(before.map_or(0, |it| it.removals));
    for change in spans {
        let id = change.id;
        let adds = change.added.is_some();
        match changed_span(image, number, change, &packs)? {
            Some((start, span)) => {
                records.push(ClusterRecord::TierIndex(IndexRecord::Span { id, start, span: Some(Arc::new(span)) }));
            }
            None => removals += u32::from(adds),
        }
    }
    after.iter_mut().for_each(|summary| summary.removals = removals);
    records.push(ClusterRecord::TierIndex(IndexRecord::Index { number, summary: after }));
    records.extend(taken.into_iter().chain(written).map(|id| tier_record(TierRecord::RemovePack { id })));
    let dead = dead.into_iter().filter(|(id, ..)| state(id).is_none());
    let state = PackState::Committed;
    records.extend(
        dead.map(|(id, job, topics, bytes)| tier_record(TierRecord::Pack { id, state, order: job, topics, bytes })),
    );
    Ok(records)
}

/// Returns a log's start offset and new span, or `None` if its runs in the index have been deleted in the meantime.
fn changed_span(
    image: &ClusterImage,
    number: u32,
    change: SpanChange,
    taken: &BTreeSet<PackId>,
) -> Result<Option<(i64, IndexedSpan)>, String> {
    let Some(log) = image.tier.tiered(change.id) else { return Ok(None) };
    let current = indexes_of(&image.tier).span(change.id).filter(|span| span.first.index <= number);
    let mut span = current.filter(|_| change.had_span).map(|span| IndexedSpan {
        first: change.first.unwrap_or(span.first),
        bytes: span.bytes.saturating_add_signed(change.bytes),
        runs: span.runs.saturating_add_signed(change.runs),
        ..(**span).clone()
    });
    if let Some(added) = change.added.filter(|added| log.start < added.to && added.to <= log.end) {
        let is_taken = log.runs[..log.index_of(added.to)].iter().all(|run| taken.contains(&run.pack));
        if !is_taken || current.is_some() != change.had_span {
            return Err("cannot update the tiered storage index: a partition's data changed during the update".into());
        }
        span = Some(match span {
            Some(span) => span.joined(&added),
            None => added,
        });
    }
    Ok(span.map(|span| (log.start, span)))
}

#[cfg(test)]
mod tests;
