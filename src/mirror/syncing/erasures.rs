//! Repeats the source's erasure jobs in this cluster, if the source runs Ottla.
//!
//! Invariant: a copy has the same offsets and leader epochs as its source, so a job erases the same records here.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{UNSHARED, made, note};
use super::divergence::DivergedEpochs;
use super::notices::{NoticeCategory, Notices};
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::jobs::{JobAction, JobDetails, JobPage, JobPageRequest, from_hex};
use ottla_admin::mirrors::MirrorNotice;
use ottla_base::ids::KafkaUuid;
use ottla_client::{ClientError, Destination, KafkaClient, PartitionName};
use ottla_metadata::{MirrorEdit, MirroredTopic, NewJob, ResourceKind, edit_mirror};

/// The prefix of the note that holds the last examined source job, followed by the topic selection.
const LAST: &str = "Erasures ";
/// Up to this many jobs are submitted without checking whether this cluster already has them. A new mirror also starts
/// this many jobs back.
const UNCHECKED_JOBS_MAX: u32 = 20;

/// Skips the source's older jobs before the first topic is copied, because the source has already removed the records
/// that they erase.
pub async fn skip_history(link: &MirrorLink) {
    if made(link, LAST).is_empty()
        && MirroredTopic::all(&link.parts.metadata.image(), &link.name).next().is_none()
        && let Ok(list) = link.source.orders(Some(0)).await
    {
        // Without the note, all jobs are repeated.
        let _ = record_last_job(link, list.in_effect.saturating_sub(UNCHECKED_JOBS_MAX)).await;
    }
}

/// Repeats the jobs that are new since the last round.
pub async fn copy(link: &MirrorLink, local: &KafkaClient, view: &SourceView) -> Result<(), MirrorNotice> {
    let image = link.parts.metadata.image();
    let notes = made(link, LAST);
    let last = notes.iter().filter_map(|it| parse_last(it)).find(|(_, choice)| *choice == link.settings.erasures_text);
    // The source hides the jobs of a topic that it hides.
    let mut copies = MirroredTopic::existing(&image, &link.name).filter(|(_, it)| it.is_closed() && !it.is_orphan());
    let sees_all = copies.all(|(topic, _)| view.topics.contains_key(&*topic.name));
    let mut notices = Notices::of(NoticeCategory::Erasures);
    for note in made(link, UNSHARED) {
        let why = "the source missed an erasure: the erasure job ran only in this cluster, so the erased records may \
             still be readable at the source. Run the same erasure on the source cluster, unless you already have";
        notices.leave_out(note.strip_prefix(UNSHARED), why);
    }
    let repeated = repeat(link, local, last.map_or(0, |(id, _)| id), Vec::new(), sees_all).await;
    repeated.unwrap_or_else(|why| notices.fail(None, why));
    notices.publish(link)
}

/// Exchanges erasure jobs for a failback of these topics. Repeats all of the source's jobs here. This cluster's jobs
/// that the source never saw, according to the notes of its mirrors, are restored from the archive so that they filter
/// the copied records.
pub async fn exchange(
    link: &MirrorLink,
    local: &KafkaClient,
    topics: Vec<String>,
    copies: &[String],
    epochs: &BTreeMap<PartitionName, DivergedEpochs>,
) -> Result<(), String> {
    let shared = survey(link, &topics, epochs).await?;
    repeat(link, local, 0, topics.clone(), false).await?;
    let after = copies.iter().filter_map(|note| parse_last(note)).map(|(id, _)| id).min().unwrap_or(0);
    let mut requested = with_hashes(0, topics);
    let mut unshared = made(link, UNSHARED);
    let image = link.parts.metadata.image();
    let latest = image.orders.latest();
    loop {
        let JobPage { orders: jobs, next, .. } = page(local, &requested).await?;
        for job in jobs.iter().filter(|job| job.id <= latest) {
            let Some(new) = local_job(link, job, |note| note.id)?.filter(|it| !shared.contains(&it.salt)) else {
                continue;
            };
            if reaches_new_records(job, epochs) {
                return Err(overlap(
                    job,
                    "of this cluster would also erase newer records when they are copied from the source",
                ));
            }
            // The source's mirror skips the jobs of topics that it has cut over, but still advances `after`.
            let note = MirroredTopic::named(&image, &job.topic);
            if job.id > after || note.is_some_and(|note| job.given_ms >= note.caught_up_ms) {
                link.parts.metadata.give_order(new).await.map_err(|why| format!("erasure job {}: {why}", job.id))?;
                unshared.insert(format!("{UNSHARED}{}", job.topic));
            }
        }
        let Some(next) = next.filter(|next| (requested.after + 1..latest).contains(next)) else { break };
        requested.after = next;
    }
    note(link, UNSHARED, unshared.into_iter()).await
}

/// Returns the salts of the source's jobs, or the reason why the failback must not continue. Jobs that this cluster
/// already has are checked too, because an ordinary round may have repeated one without this check.
async fn survey(
    link: &MirrorLink,
    topics: &[String],
    epochs: &BTreeMap<PartitionName, DivergedEpochs>,
) -> Result<BTreeSet<u128>, String> {
    let mut salts = BTreeSet::new();
    let mut conflict = None;
    let look = |job: &JobDetails| {
        let salt = from_hex(&job.salt);
        salts.extend(salt);
        if conflict.is_none() && salt.is_some() && misses_diverged(job, epochs) {
            conflict =
                Some(overlap(job, "of the source cluster would fail to erase records that exist only in this cluster"));
        }
    };
    for_each_job(&link.source, topics, look).await?;
    conflict.map_or(Ok(salts), Err)
}

/// True if the source started the job after the failover, and the job does not cover a diverged record in this cluster.
fn misses_diverged(job: &JobDetails, epochs: &BTreeMap<PartitionName, DivergedEpochs>) -> bool {
    job.ends.iter().any(|end| {
        let of = epochs.get(&PartitionName::new(&job.topic, end.partition));
        of.is_some_and(|of| end.epoch >= of.source_first && of.local_last >= Some((end.epoch, end.end)))
    })
}

/// True if this cluster's job has an epoch that reaches the epochs of the records that the source wrote itself.
fn reaches_new_records(job: &JobDetails, epochs: &BTreeMap<PartitionName, DivergedEpochs>) -> bool {
    let of = |partition| epochs.get(&PartitionName::new(&job.topic, partition));
    job.ends.iter().any(|end| of(end.partition).is_some_and(|of| end.epoch >= of.source_first))
}

fn overlap(JobDetails { id, topic, .. }: &JobDetails, effect: &str) -> String {
    format!(
        "cannot fail back {topic}: the leader epochs of the two clusters overlap but cover different records. Erasure \
         job {id} {effect}, because erasure jobs select records by leader epoch. To copy the topic from scratch \
         instead: (1) run the erasure on both clusters; (2) run --stop --force --topics {topic}; (3) save any records \
         you need with `ottla consume`; (4) delete the topic in this cluster; (5) run --start"
    )
}

/// Repeats the source's erasure jobs after job `last`, for the given topics or for all. Records the progress if
/// `is_noted`.
async fn repeat(
    link: &MirrorLink,
    local: &KafkaClient,
    last: u32,
    topics: Vec<String>,
    is_noted: bool,
) -> Result<(), String> {
    let mut requested = with_hashes(last, topics);
    let mut known = None;
    loop {
        let JobPage { orders: jobs, next, .. } = page(&link.source, &requested).await?;
        // After a failover, the source also has the jobs that it has copied from here.
        if known.is_none() && !jobs.is_empty() && (last == 0 || jobs.len() > UNCHECKED_JOBS_MAX as usize) {
            known = Some(salts(local, &requested.topics).await?);
        }
        for job in &jobs {
            let new = local_job(link, job, |note| note.source_id)?;
            if let Some(new) = new.filter(|new| !known.as_ref().is_some_and(|it| it.contains(&(new.topic, new.salt)))) {
                let given = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Erase(new, link.env().wall_ms()));
                given.await.map_err(|why| format!("erasure job {}: {why}", job.id))?;
            }
        }
        let Some(seen) = next.or(jobs.last().map(|it| it.id)).filter(|seen| *seen > requested.after) else {
            return Ok(());
        };
        if is_noted {
            record_last_job(link, seen).await?;
        }
        if next.is_none() {
            return Ok(());
        }
        requested.after = seen;
    }
}

async fn record_last_job(link: &MirrorLink, id: u32) -> Result<(), String> {
    note(link, LAST, [format!("{LAST}{id} {}", link.settings.erasures_text)].into_iter()).await
}

fn parse_last(note: &str) -> Option<(u32, &str)> {
    let (id, choice) = note.strip_prefix(LAST)?.split_once(' ')?;
    Some((id.parse().ok()?, choice))
}

/// Converts a job into a job for this cluster. Returns `None` unless it erases records of a topic that is being copied.
/// `id_of` returns the topic's ID in the cluster that the job comes from.
fn local_job(link: &MirrorLink, job: &JobDetails, id_of: fn(&MirroredTopic) -> u128) -> Result<Option<NewJob>, String> {
    let image = link.parts.metadata.image();
    let name = &job.topic;
    let is_copy = |note: MirroredTopic| {
        note.mirror == link.name && note.is_closed() && KafkaUuid(id_of(&note)).to_string() == job.topic_id
    };
    let topic = image.topics.by_name(name).filter(|topic| MirroredTopic::of(&image, topic).is_some_and(is_copy));
    let Some(topic) = topic.filter(|_| job.keys > 0 && link.settings.erasures.has(name)) else { return Ok(None) };
    let hashes: Option<Vec<u128>> = job.hashes.iter().map(|hash| from_hex(hash)).collect();
    let (salt, hashes) = from_hex(&job.salt).zip(hashes.filter(|it| !it.is_empty())).ok_or_else(|| {
        format!(
            "cannot apply the source's erasure job {} to this cluster. The source withholds the keys to erase unless \
             the mirror's principal has the ClusterAction permission on the source cluster. To skip the erasure \
             instead, use --alter to add the topic to erasures.exclude",
            job.id
        )
    })?;
    let is_encrypted = link.parts.config.load().encrypts(name, &image.settings.of(ResourceKind::Topic, name));
    let action = if is_encrypted { job.action } else { JobAction::Erase };
    let ends: BTreeMap<_, _> = job.ends.iter().map(|it| (it.partition, (it.end, it.epoch))).collect();
    let ends = (0..).zip(&topic.partitions).map(|(index, _)| ends.get(&index).copied().unwrap_or((0, -1))).collect();
    Ok(Some(NewJob { action, salt, topic: topic.id.0, hashes, ends }))
}

/// The topic ID and the salt of each job.
async fn salts(client: &KafkaClient, topics: &[String]) -> Result<BTreeSet<(u128, u128)>, ClientError> {
    let mut salts = BTreeSet::new();
    let add = |it: &JobDetails| salts.extend(KafkaUuid::parse(&it.topic_id).map(|id| id.0).zip(from_hex(&it.salt)));
    for_each_job(client, topics, add).await?;
    Ok(salts)
}

async fn for_each_job(
    client: &KafkaClient,
    topics: &[String],
    mut visit: impl FnMut(&JobDetails),
) -> Result<(), ClientError> {
    let mut requested = with_hashes(0, topics.to_vec());
    loop {
        let JobPage { orders: jobs, next, .. } = page(client, &requested).await?;
        jobs.iter().for_each(&mut visit);
        let Some(next) = next.filter(|next| *next > requested.after) else { return Ok(()) };
        requested.after = next;
    }
}

fn with_hashes(after: u32, topics: Vec<String>) -> JobPageRequest {
    JobPageRequest { after, topics, with_hashes: true, is_for_mirror: true }
}

/// Fetches one page of jobs. Kafka has no erasure jobs, and Ottla 0.1 does not support pagination.
async fn page(client: &KafkaClient, requested: &JobPageRequest) -> Result<JobPage, ClientError> {
    match client.ask(Destination::Any, requested).await {
        Err(why) if why.lacks_facts() => {}
        page => return page,
    }
    let mut jobs = match client.orders(None).await {
        Err(why) if why.lacks_facts() => Vec::new(),
        list => list?.orders,
    };
    jobs.retain(|job| job.id > requested.after);
    Ok(JobPage { orders: jobs, ..JobPage::default() })
}
