//! Changes to the tiered storage manifest, requested by partition leaders and the tier maintainer.
//!
//! Invariants: a log accepts runs only from its partition's leader in the current epoch, and only at its end. A pack is
//! committed once, and never after it was abandoned. No pack is begun without a job applied that the tier has already
//! reported as complete. A rejected run stays in its pack as dead bytes.

use serde::{Deserialize, Serialize};

use crate::controller::leader_epochs::next_epochs;
use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::flag;
use crate::gate::features::TIERED;
use crate::gate::levels::finalized_level;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{LeaderEpoch, Offset, TopicIdPartition, WallMillis};
use ottla_base::sabotage;
use ottla_base::version::LEVEL_TIER_INDEXES;
use ottla_image::ClusterImage;
use ottla_image::jobs::{JobKind, JobState};
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::tier::{
    Pack, PackId, PackState, RemoteId, RemoteKind, Run, TierKey, TierOwner, TierRecord, replaces_exactly, topic_bit,
};

const FETCH_BACK: &str = "ottla.tier.fetch.back";

/// A change to the manifest that a broker requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TierChange {
    /// A pack is about to be written with these keys, which are already in the bucket. The jobs up to `order` have been
    /// applied to it. Later jobs must still be open, and then wait for this pack.
    Begin {
        pack: PackId,
        order: u32,
        keys: Vec<(u64, TierKey)>,
    },
    /// The pack has been uploaded to the bucket, with `bytes` bytes of runs.
    Commit {
        pack: PackId,
        bytes: u32,
        uploads: Vec<Upload>,
        rewrites: Vec<RunRewrite>,
    },
    Abandon(Vec<PackId>),
    /// The objects of these dead packs and of these keys were deleted.
    Deleted {
        packs: Vec<PackId>,
        keys: Vec<u64>,
    },
    /// Changes that leaders make to their remote logs, each with the leader epoch.
    Logs(Vec<(RemoteId, LeaderEpoch, LogChange)>),
    /// Replaces the ownership claim on the bucket prefix if it still equals `before`.
    Owner {
        before: TierOwner,
        after: TierOwner,
    },
}

/// New runs of one log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub id: RemoteId,
    pub leader_epoch: LeaderEpoch,
    pub runs: Vec<Run>,
    /// True if these are the first runs of a log that does not exist yet.
    pub opens: bool,
    /// True if these runs complete a draft, which then becomes the copy.
    pub completes: bool,
}

/// A run that replaces other runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunRewrite {
    pub id: RemoteId,
    /// The pack and position of each run that it was built from.
    pub sources: Vec<(PackId, u32)>,
    pub run: Run,
}

/// A leader's change to its remote log that involves no pack.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LogChange {
    /// Raises the log's start offset.
    Start(Offset),
    /// Releases the log's runs if it still starts at or after this offset, from which every replica has all records.
    Release(Offset),
    Remove,
}

pub struct ChangeTier {
    pub change: TierChange,
    pub now_ms: WallMillis,
}

impl ControllerRequest for ChangeTier {
    /// For each upload, rewrite or log change, in order: whether it was accepted.
    type Answer = Result<Vec<bool>, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let image = round.image();
        let now_ms = self.now_ms;
        let state_of = |pack| image.tier.pack(pack).map(|pack| pack.state);
        let records: Vec<TierRecord> = match self.change {
            TierChange::Begin { pack, order: job, keys } => begin(image, pack, job, keys)?,
            // This must differ from the error for an abandoned pack, which makes the sender delete the object.
            TierChange::Commit { pack, .. } if state_of(pack) == Some(PackState::Committed) => {
                return Err(ApiError::new(
                    ErrorCode::DuplicateResource,
                    format!("duplicate commit: the upload of tiered storage object {pack} has already completed"),
                ));
            }
            TierChange::Commit { pack, bytes, uploads, rewrites } => {
                let is_late =
                    sabotage::on(sabotage::AbandonedPackCommitted) && state_of(pack) == Some(PackState::Abandoned);
                let begun = image.tier.pack(pack).filter(|pack| pack.state == PackState::Begun || is_late);
                let begun = *begun.ok_or_else(|| {
                    refused(format!("cannot commit tiered storage object {pack}: its upload is no longer in progress"))
                })?;
                let logs = uploads.iter().map(|it| it.id).chain(rewrites.iter().map(|it| it.id));
                let topics = logs.fold(0, |bits, (_, id)| bits | topic_bit(id.topic));
                decide(round, |_| {
                    Some(vec![Pack { state: PackState::Committed, topics, bytes, ..begun }.record(pack)])
                });
                let mut taken = Vec::new();
                taken.extend(uploads.into_iter().map(|it| decide(round, |image| upload(image, pack, it, now_ms))));
                taken.extend(rewrites.into_iter().map(|it| decide(round, |image| rewrite(image, pack, it))));
                return Ok(taken);
            }
            TierChange::Logs(changes) => {
                return Ok(changes
                    .into_iter()
                    .map(|it| decide(round, |image| change_log(image, it, now_ms)))
                    .collect());
            }
            TierChange::Abandon(packs) => {
                let known = packs.into_iter().filter_map(|id| Some((id, *image.tier.pack(id)?)));
                let begun = known.filter(|(_, pack)| pack.state == PackState::Begun);
                begun.map(|(id, pack)| Pack { state: PackState::Abandoned, ..pack }.record(id)).collect()
            }
            TierChange::Deleted { packs, keys } => {
                let dead = packs.into_iter().filter(|pack| image.tier.pack(*pack).is_some_and(|pack| pack.is_dead()));
                let keys = keys.into_iter().map(|id| TierRecord::Key { id, key: None });
                dead.map(|id| TierRecord::RemovePack { id }).chain(keys).collect()
            }
            TierChange::Owner { before, after } if image.tier.owner == before => claim(image, after),
            TierChange::Owner { .. } => {
                return Err(refused(
                    "cannot update the bucket's ownership record: another broker changed it concurrently",
                ));
            }
        };
        decide(round, |_| Some(records));
        Ok(Vec::new())
    }
}

/// Returns the records that delete a topic's tiered data if its new settings `next` disable tiering. New leader epochs
/// fence the uploads in flight: if tiering is enabled again, one of them could start the log at a deleted offset.
pub(super) fn on_topic_settings(image: &ClusterImage, topic: &str, next: &SettingMap) -> Vec<MetadataRecord> {
    let Some(topic) = image.topics.by_name(topic).filter(|_| !is_on(next, TIERED)) else { return Vec::new() };
    let logs = image.tier.of_topic(RemoteKind::Tiered, topic.id);
    let was_tiered = is_on(&image.settings.of(ResourceKind::Topic, &topic.name), TIERED);
    let new_epochs = next_epochs(topic).filter(|_| was_tiered);
    logs.map(|(id, _)| MetadataRecord::Tier(TierRecord::Remove { id })).chain(new_epochs).collect()
}

fn is_on(settings: &SettingMap, key: &str) -> bool {
    flag(settings, key) == Some(true)
}

fn topic_has(image: &ClusterImage, id: TopicIdPartition, key: &str) -> bool {
    image.topics.by_id(id.topic).is_some_and(|topic| is_on(&image.settings.of(ResourceKind::Topic, &topic.name), key))
}

pub(super) fn refused(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why.into())
}

/// Accepts the records that `rule` returns. Returns false if `rule` rejects the change.
fn decide(round: &mut Round, rule: impl FnOnce(&ClusterImage) -> Option<Vec<TierRecord>>) -> bool {
    let records = rule(round.image());
    records.map(|records| round.accept(records.into_iter().map(MetadataRecord::Tier).collect())).is_some()
}

fn begin(image: &ClusterImage, pack: PackId, job: u32, keys: Vec<(u64, TierKey)>) -> Result<Vec<TierRecord>, ApiError> {
    if let Some(other) = image.tier.owner.other {
        return Err(refused(format!("cannot upload: another cluster owns the bucket (ownership record {other})")));
    }
    if image.tier.pack(pack).is_some() {
        return Err(refused(format!("data object {pack} already exists")));
    }
    // The pack's keys may be wrapped by the old root key.
    let is_missed = |state: &JobState| state.tier.is_some() || state.order.kind == JobKind::RotateRoot;
    if job > image.orders.latest() || image.orders.after(job).any(is_missed) {
        return Err(refused(
            "cannot upload to tiered storage: an erasure or key rotation job started after the data was prepared for \
             upload",
        ));
    }
    let new = keys.into_iter().filter(|(id, _)| image.tier.key(*id).is_none());
    let begun = TierRecord::Pack { id: pack, state: PackState::Begun, order: job, topics: 0, bytes: 0 };
    Ok(new.map(|(id, key)| TierRecord::Key { id, key: Some(key) }).chain([begun]).collect())
}

/// Returns the records for a new ownership claim. A cluster that claims an empty location has no copies and no keys
/// there. It keeps the keys of tiered runs, whose objects may still be moved there.
pub(super) fn claim(image: &ClusterImage, owner: TierOwner) -> Vec<TierRecord> {
    let mut records = vec![TierRecord::Owner(owner)];
    if owner.generation > image.tier.owner.generation && owner.previous.is_zero() {
        let copies = image.tier.logs().filter(|((kind, _), _)| *kind != RemoteKind::Tiered);
        records.extend(copies.map(|(id, _)| TierRecord::Remove { id }));
        let keys = image.tier.keys().filter(|(_, key)| !image.tier.has_runs(key.topic));
        records.extend(keys.map(|(id, _)| TierRecord::Key { id, key: None }));
    }
    records
}

/// True if the leader of this epoch may change the log.
fn is_current_leader(image: &ClusterImage, (kind, id): RemoteId, epoch: LeaderEpoch) -> bool {
    let Some(topic) = image.topics.by_id(id.topic) else { return false };
    topic.partition(id.partition).is_some_and(|partition| partition.leader_epoch == epoch)
        && (kind != RemoteKind::Tiered || topic_has(image, id, TIERED))
}

/// True if the run lies in `pack`, has a key that exists, and the cluster still owns the bucket.
fn is_current(image: &ClusterImage, id: TopicIdPartition, pack: PackId, run: &Run) -> bool {
    let has_key = run.key == 0 || image.tier.key(run.key).is_some_and(|key| key.topic == id.topic);
    let room = image.tier.pack(pack).map_or(0, |pack| pack.bytes);
    let fits = run.length > 0 && run.position.checked_add(run.length).is_some() && run.length <= room;
    run.pack == pack && fits && 0 <= run.from && run.from < run.to && has_key && image.tier.owner.other.is_none()
}

fn upload(image: &ClusterImage, pack: PackId, upload: Upload, now_ms: WallMillis) -> Option<Vec<TierRecord>> {
    let Upload { id, leader_epoch, runs, opens, completes } = upload;
    let start = runs.first()?.from;
    let log = image.tier.log(id);
    let follows = log.map_or(opens, |log| log.end == start || sabotage::on(sabotage::TierRunOverlaps));
    let is_sound = runs.iter().all(|run| is_current(image, id.1, pack, run))
        && runs.windows(2).all(|pair| pair[0].to == pair[1].from);
    let open = log.is_none().then_some(TierRecord::Open { id, start, opened_ms: now_ms });
    let adopt = (completes && id.0 == RemoteKind::Draft).then_some(TierRecord::Adopt { id: id.1 });
    let records = open.into_iter().chain([TierRecord::Append { id, runs }]).chain(adopt);
    (is_current_leader(image, id, leader_epoch) && follows && is_sound).then(|| records.collect())
}

fn rewrite(image: &ClusterImage, pack: PackId, RunRewrite { id, sources, run }: RunRewrite) -> Option<Vec<TierRecord>> {
    let log = image.tier.log(id)?;
    let old = log.runs.get(log.index_of(run.from)..log.index_of(run.to))?;
    let is_same = old.iter().map(|old| (old.pack, old.position)).eq(sources);
    let may_trim = finalized_level(image) >= LEVEL_TIER_INDEXES;
    let covers = replaces_exactly(old, &run, if may_trim { log.start } else { 0 });
    (is_same && covers && is_current(image, id.1, pack, &run)).then(|| vec![TierRecord::Replace { id, run }])
}

fn change_log(
    image: &ClusterImage,
    (id, epoch, change): (RemoteId, LeaderEpoch, LogChange),
    now_ms: WallMillis,
) -> Option<Vec<TierRecord>> {
    let open = |start| TierRecord::Open { id, start, opened_ms: now_ms };
    let record = match (change, image.tier.log(id)) {
        (LogChange::Start(offset), None) if id.0 == RemoteKind::Tiered && offset >= 0 => open(offset),
        (LogChange::Start(offset), Some(_)) => TierRecord::Start { id, offset },
        (LogChange::Release(local), Some(log)) if local <= log.start && topic_has(image, id.1, FETCH_BACK) => {
            open(log.start)
        }
        (LogChange::Remove, Some(_)) if id.0 != RemoteKind::Tiered => TierRecord::Remove { id },
        _ => return None,
    };
    is_current_leader(image, id, epoch).then(|| vec![record])
}

#[cfg(test)]
mod tests;
