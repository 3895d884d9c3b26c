//! The partition leader's part in a failback: it identifies the diverged records, and later truncates them.
//!
//! Invariant: a partition copies nothing until every replica is truncated. The two clusters may have used the same
//! leader epochs for different records, so a replica that was unavailable could not determine where its log diverges.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;

use crate::link::MirrorLink;
use ottla_admin::mirrors::FailbackPhase;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{EARLIEST, IsolationLevel, PartitionName};
use ottla_metadata::{
    ClusterImage, Failback, MirrorChange, MirrorEdit, MirrorFailure, MirrorRemedy, MirroredTopic, ResourceKind, Topic,
    edit_mirror,
};
use ottla_partitions::{Partition, replicas_not_at_end};

/// Enough space for the markers of about 800 transactions, which follow the cutover offset at the source.
const MARKERS_BYTES: i32 = 64 << 10;

/// Runs the next failback step for the partitions that this broker leads. Returns true while any of them has work left.
pub async fn advance(link: &MirrorLink, image: &ClusterImage) -> bool {
    let mut is_running = false;
    let mut truncated = Vec::new();
    for (topic, note) in MirroredTopic::existing(image, &link.name).filter(|(_, note)| !note.is_forced) {
        let Some(Failback { phase, mut cuts, .. }) = Failback::running(image, topic) else { continue };
        let mut led = link.parts.partitions.of_topic(topic.id);
        led.retain(|it| {
            it.leader_epoch().is_some() && cuts.contains_key(&it.index()) && note.failure(it.index()).is_none()
        });
        is_running |= !led.is_empty();
        if phase == FailbackPhase::Saving {
            find_aborted(link, &led, &cuts).await;
        } else if phase == FailbackPhase::Truncating {
            let lacking = lacking_starts(link, image, &led).await;
            led.retain(|partition| lacking.get(&partition.index()).is_none_or(Option::is_some));
            cuts.extend(lacking.into_iter().filter(|(_, it)| *it == Some(true)).map(|(index, _)| (index, 0)));
        }
        let steps: Vec<_> = led.iter().map(|it| step(link, topic, it, phase, cuts[&it.index()])).collect();
        let done = led.iter().zip(join_all(steps).await).filter(|(_, is_done)| *is_done);
        truncated.push((topic.name.to_string(), Vec::from_iter(done.map(|(partition, _)| partition.index()))));
    }
    truncated.retain(|(_, partitions)| !partitions.is_empty());
    if !truncated.is_empty()
        && let Err(why) = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Truncated(truncated)).await
    {
        tracing::debug!(mirror = link.name, %why, "cannot store failback progress");
    }
    is_running
}

/// Queries the source for the transactions that it aborted at its cutover. This cluster may have committed them
/// afterwards.
async fn find_aborted(link: &MirrorLink, led: &[Arc<Partition>], cuts: &BTreeMap<PartitionIndex, Offset>) {
    let progress = |partition: &Partition| link.status.partitions.lock().get(&partition.id()).cloned();
    let unknown = led.iter().filter_map(|it| Some((PartitionName::new(it.topic(), it.index()), progress(it)?)));
    let unknown: BTreeMap<_, _> = unknown.filter(|(_, progress)| progress.lock().aborted_from.is_none()).collect();
    let wanted = unknown.keys().map(|name| (name.clone(), (cuts[&name.partition], MARKERS_BYTES))).collect();
    let fetched =
        Box::pin(link.source.fetch_many(&wanted, IsolationLevel::Committed, link.settings.response_bytes_max)).await;
    for (name, fetched) in fetched {
        let (Some(progress), Ok(fetched)) = (unknown.get(&name), fetched) else { continue };
        let cut = cuts[&name.partition];
        let fetched = fetched.unwrap_or_default();
        // The response may have had no space left for this partition.
        if !fetched.records.is_empty() || fetched.unstable.start <= cut {
            progress.lock().aborted_from = Some(fetched.aborted.iter().fold(cut, |first, (_, it)| first.min(*it)));
        }
    }
}

/// For each partition that has deleted records, whether the source still has some of them within its `retention.ms`;
/// `None` if the source does not respond. Such records can only be copied by restarting with an empty log.
async fn lacking_starts(
    link: &MirrorLink,
    image: &ClusterImage,
    led: &[Arc<Partition>],
) -> BTreeMap<PartitionIndex, Option<bool>> {
    let Some(topic) = led.first().map(|partition| partition.topic()) else { return BTreeMap::new() };
    let settings = link.parts.config.load().topic(&image.settings.of(ResourceKind::Topic, topic));
    let expires = settings.cleanup_policy.delete && settings.retention_ms >= 0;
    let time = if expires { link.env().wall_ms().saturating_sub(settings.retention_ms).max(0) } else { EARLIEST };
    let starts = led.iter().filter_map(|it| Some((it.index(), it.mirror_position()?.log_start)));
    let starts: BTreeMap<_, _> = starts.filter(|(_, start)| *start > 0).collect();
    let times = starts.keys().map(|index| (PartitionName::new(topic, *index), time)).collect();
    let kept = Box::pin(link.source.offsets_at(&times, IsolationLevel::Everything)).await.into_iter();
    kept.map(|(name, kept)| (name.partition, kept.ok().map(|it| (0..starts[&name.partition]).contains(&it)))).collect()
}

/// Runs one failback step for a partition. Returns true once all replicas end at or before `cut`.
async fn step(link: &MirrorLink, topic: &Topic, partition: &Arc<Partition>, phase: FailbackPhase, cut: Offset) -> bool {
    let progress = link.status.partitions.lock().get(&partition.id()).cloned();
    let Some((at, progress)) = partition.mirror_position().zip(progress) else { return false };
    let is_readable = phase == FailbackPhase::Saving && at.high_watermark >= at.from;
    {
        let mut progress = progress.lock();
        let first = progress.aborted_from.filter(|_| phase == FailbackPhase::Saving);
        progress.aborted_from = first.map(|first| first.max(at.log_start));
        progress.diverged = first.filter(|_| is_readable).map(|_| cut.max(at.log_start).min(at.from)..at.from);
    }
    if phase != FailbackPhase::Truncating {
        return false;
    }
    if partition.tier_figures().is_some_and(|it| it.runs > 0 && it.tier_end > cut || it.log_start > cut) {
        let why = format!(
            "The log diverges from the source at offset {cut}, but tiered data cannot be truncated. Use --recover to \
             recreate the topic here and copy it again."
        );
        let failure = MirrorFailure { cure: MirrorRemedy::CopyAnew, at: at.from, why };
        let failures = BTreeMap::from([(partition.index(), Some(failure))]);
        // The next iteration retries.
        let _ = link.change(MirrorChange::Fail { topic: topic.id.0, failures }).await;
        return false;
    }
    if partition.truncate_to(&at, cut).await.is_err() || at.from > cut {
        return false;
    }
    let replicas = topic.partition(partition.index()).map_or(&[][..], |it| &it.replicas);
    let awaited = replicas_not_at_end(partition, replicas);
    let why = |id| {
        format!(
            "failback is waiting for the replica on broker {id} to truncate its log. If that broker is permanently \
             lost, reassign the replica"
        )
    };
    progress.lock().error = awaited.first().map(why);
    awaited.is_empty()
}
