//! Mirror changes that were added after the exported [`super::mirrors::MirrorChange`] was frozen, mainly failback.
//!
//! Invariants: every change is idempotent. A topic fails back only to a cluster that cut it over later than this one
//! did. Pure.

use serde::{Deserialize, Serialize};

use crate::controller::job_archive::repeated_job_record;
use crate::controller::jobs::{ChangeJobs, JobRequest, NewJob};
use crate::controller::leader_epochs::{next_epoch, next_epochs};
use crate::controller::mirrors::{invalid, skip_producer_ids};
use crate::controller::round::{ControllerRequest, Round};
use crate::mirror_notes::{Failback, MirrorDefinition, MirroredTopic};
use ottla_admin::mirrors::FailbackPhase;
use ottla_admin::standby::{CutOverTopic, UserCredential};
use ottla_base::error::ApiError;
use ottla_base::ids::{KafkaUuid, PartitionIndex, WallMillis};
use ottla_image::ClusterImage;
use ottla_image::record::MetadataRecord;
use ottla_security::Secret;
use ottla_security::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential, ScramMechanism};

/// A change to a mirror.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MirrorEdit {
    /// Forgets that these topics were cut over and then deleted here, so that they are copied again.
    Forget(Vec<String>),
    /// Makes those of the topics that the source has copied from this cluster read-only, all or none, and starts their
    /// failback.
    FailBack(Vec<CutOverTopic>),
    /// Advances the failbacks of these topics from the first given phase to the second.
    Advance(Vec<String>, FailbackPhase, FailbackPhase),
    /// Reports that all replicas of these partitions have been truncated.
    Truncated(Vec<(String, Vec<PartitionIndex>)>),
    /// Repeats an erasure job of the source, at the given time.
    Erase(NewJob, WallMillis),
    /// Stores the credentials in the first list, and deletes those of the users and mechanisms in the second.
    Users(Vec<UserCredential>, Vec<(String, i8)>),
    /// These partitions diverge from the source before its cutover offset, so a failback saves and truncates them
    /// entirely.
    DivergedEntirely(Vec<(String, Vec<PartitionIndex>)>),
}

/// A [`MirrorEdit`] of the named mirror.
#[derive(Serialize, Deserialize)]
pub struct EditMirror(pub String, pub MirrorEdit);

impl ControllerRequest for EditMirror {
    type Answer = Result<(), ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let EditMirror(mirror, edit) = self;
        let image = round.image().clone();
        MirrorDefinition::of(&image, &mirror).ok_or_else(|| invalid(format!("mirror {mirror:?} does not exist")))?;
        let running = |name: &str| {
            let topic = image.topics.by_name(name)?;
            MirroredTopic::of(&image, topic).filter(|note| note.mirror == mirror)?;
            Some((topic, Failback::running(&image, topic)?))
        };
        let mut records = Vec::new();
        match edit {
            MirrorEdit::Forget(names) => {
                let is_deleted = |note: MirroredTopic| {
                    note.mirror == mirror && !note.is_closed() && image.topics.by_id(KafkaUuid(note.id)).is_none()
                };
                for name in names.iter().filter(|name| MirroredTopic::named(&image, name).is_some_and(is_deleted)) {
                    records.extend([MirroredTopic::record(name, None), Failback::record(name, None)]);
                }
            }
            MirrorEdit::FailBack(topics) => {
                for taken in &topics {
                    records.extend(closing(&image, &mirror, taken)?);
                }
                skip_producer_ids(round, 0);
            }
            MirrorEdit::Advance(names, from, phase) => {
                let due = names.iter().filter_map(|name| running(name)).filter(|(_, it)| it.phase == from);
                records.extend(due.map(|(topic, it)| Failback::record(&topic.name, Some(&Failback { phase, ..it }))));
            }
            MirrorEdit::Truncated(topics) => {
                for (name, partitions) in &topics {
                    let due = running(name).filter(|(_, it)| it.phase == FailbackPhase::Truncating);
                    let Some((topic, mut failback)) = due else { continue };
                    // Consumers check their positions when they see a new epoch.
                    let done = partitions.iter().filter(|index| failback.cuts.remove(index).is_some());
                    records.extend(done.map(|index| next_epoch(topic, *index)));
                    records.push(Failback::record(name, Some(&failback)));
                }
            }
            MirrorEdit::DivergedEntirely(topics) => {
                for (name, partitions) in &topics {
                    let due = running(name).filter(|(_, it)| it.phase == FailbackPhase::Erasing);
                    let Some((_, mut failback)) = due else { continue };
                    for index in partitions {
                        failback.cuts.entry(*index).and_modify(|cut| *cut = 0);
                    }
                    records.push(Failback::record(name, Some(&failback)));
                }
            }
            MirrorEdit::Erase(job, now_ms) => {
                let id = ChangeJobs { request: JobRequest::Give(job), now_ms }.decide(round)?;
                records.extend((id > image.orders.latest()).then(|| repeated_job_record(id, true)));
            }
            MirrorEdit::Users(stored, deleted) => records = user_records(stored, deleted)?,
        }
        round.accept(records);
        Ok(())
    }
}

/// Returns the records that start a failback. There are none for a topic that is already a mirror, or that is not the
/// original of the source's topic.
fn closing(image: &ClusterImage, mirror: &str, taken: &CutOverTopic) -> Result<Vec<MetadataRecord>, ApiError> {
    let name = &taken.name;
    let Some(topic) = image.topics.by_name(name).filter(|it| it.id.0 == taken.source_id) else { return Ok(Vec::new()) };
    let own = MirroredTopic::of(image, topic);
    let epoch = taken.stops.first().map_or(0, |(_, epoch)| *epoch);
    match own {
        Some(own) if own.is_closed() => return Ok(Vec::new()),
        Some(own)
            if !Failback::was_abandoned(image, topic) && own.stops.first().is_some_and(|stop| stop.epoch >= epoch) =>
        {
            return Err(invalid(format!(
                "cannot fail back topic {name}: the last cutover moved the topic to this cluster, so this cluster has \
                 the newer records. Run the failback on the other cluster"
            )));
        }
        _ if topic.partitions.len() != taken.stops.len() => {
            let here = topic.partitions.len();
            let there = taken.stops.len();
            return Err(invalid(format!(
                "{name} has {here} partitions on this cluster, but had {there} on the source at cutover. To skip the \
                 topic, use --exclude. To copy it from scratch instead, back up and delete this cluster's copy, then \
                 run --start"
            )));
        }
        _ => {}
    }
    let id = topic.id.0;
    let source_id = taken.id;
    let caught_up_ms = taken.caught_up_ms;
    let note = MirroredTopic { mirror: mirror.to_owned(), id, source_id, caught_up_ms, ..MirroredTopic::default() };
    let cuts = (0..).zip(&taken.stops).map(|(index, (offset, _))| (index, (*offset).max(0))).collect();
    let failback = Failback { id, epoch, phase: FailbackPhase::Erasing, cuts };
    let notes = [MirroredTopic::record(name, Some(&note)), Failback::record(name, Some(&failback))];
    Ok(notes.into_iter().chain(next_epochs(topic)).collect())
}

fn user_records(stored: Vec<UserCredential>, deleted: Vec<(String, i8)>) -> Result<Vec<MetadataRecord>, ApiError> {
    let stored =
        stored.into_iter().map(|UserCredential { user, mechanism, iterations, salt, stored_key, server_key }| {
            let stored_key = Secret(stored_key);
            let server_key = Secret(server_key);
            (user, mechanism, Some(ScramCredential { salt, stored_key, server_key, iterations }))
        });
    let record = |(user, mechanism, credential): (String, i8, Option<ScramCredential>)| {
        let is_sound = credential.as_ref().is_none_or(|it| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&it.iterations));
        match ScramMechanism::from_code(mechanism).filter(|_| is_sound && !user.is_empty()) {
            Some(mechanism) => Ok(MetadataRecord::ScramCredential { user, mechanism, credential }),
            None => Err(invalid(format!("invalid SCRAM credentials for user {user:?}"))),
        }
    };
    stored.chain(deleted.into_iter().map(|(user, mechanism)| (user, mechanism, None))).map(record).collect()
}

/// The SCRAM credentials of a cluster, by user.
pub fn credentials_of(image: &ClusterImage) -> impl Iterator<Item = UserCredential> {
    image.scram_credentials.iter().map(|(user, mechanism, it)| UserCredential {
        user: user.to_owned(),
        mechanism: mechanism.code(),
        iterations: it.iterations,
        salt: it.salt.clone(),
        stored_key: it.stored_key.0.clone(),
        server_key: it.server_key.0.clone(),
    })
}
