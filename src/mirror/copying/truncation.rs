//! A leader's part in a failback: it names the records that have diverged, and later truncates them.
//!
//! Invariant: a partition copies nothing until every replica is truncated. The two clusters may have used the same
//! leader epochs for different records, so a replica that was away could not tell where its log diverges.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;

use crate::link::MirrorLink;
use ottla_base::ids::Offset;
use ottla_facts::mirrors::FailbackPhase;
use ottla_metadata::{
    ClusterImage, Failback, MirrorChange, MirrorCure, MirrorEdit, MirrorFailure, MirroredTopic, Topic, edit_mirror,
};
use ottla_partitions::{Partition, unlevel_replicas};

/// Takes the next step for the partitions that this broker leads. True while one of them has more to do.
pub async fn advance(link: &MirrorLink, image: &ClusterImage) -> bool {
    let (mut is_running, mut truncated) = (false, Vec::new());
    for (topic, note) in MirroredTopic::existing(image, &link.name).filter(|(_, note)| !note.is_forced) {
        let Some(Failback { phase, cuts, .. }) = Failback::running(image, topic) else { continue };
        let mut led = link.parts.partitions.of_topic(topic.id);
        led.retain(|it| {
            it.leader_epoch().is_some() && cuts.contains_key(&it.index()) && note.failure(it.index()).is_none()
        });
        is_running |= !led.is_empty();
        let steps: Vec<_> = led.iter().map(|it| step(link, topic, it, (phase, cuts[&it.index()]))).collect();
        let done = led.iter().zip(join_all(steps).await).filter(|(_, is_done)| *is_done);
        truncated.push((topic.name.to_string(), Vec::from_iter(done.map(|(partition, _)| partition.index()))));
    }
    truncated.retain(|(_, partitions)| !partitions.is_empty());
    if !truncated.is_empty()
        && let Err(why) = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Truncated(truncated)).await
    {
        tracing::debug!(mirror = link.name, %why, "the progress of a failback cannot be stored");
    }
    is_running
}

/// True once all replicas end at `cut` or before it.
async fn step(
    link: &MirrorLink,
    topic: &Topic,
    partition: &Arc<Partition>,
    (phase, cut): (FailbackPhase, Offset),
) -> bool {
    let progress = link.status.partitions.lock().get(&partition.id()).cloned();
    let Some((at, progress)) = partition.mirror_position().zip(progress) else { return false };
    let is_readable = phase == FailbackPhase::Saving && at.high_watermark >= at.from;
    progress.lock().diverged = is_readable.then(|| cut.max(at.log_start).min(at.from)..at.from);
    if phase != FailbackPhase::Truncating {
        return false;
    }
    if partition.tier_figures().is_some_and(|it| it.runs > 0 && it.tier_end > cut || it.log_start > cut) {
        let why = format!(
            "The tier has records from offset {cut} on that the source never got, and a tier cannot be truncated. \
             --recover deletes the topic here and copies it anew."
        );
        let failure = MirrorFailure { cure: MirrorCure::CopyAnew, at: at.from, why };
        let failures = BTreeMap::from([(partition.index(), Some(failure))]);
        // The next look tries again.
        let _ = link.change(MirrorChange::Fail { topic: topic.id.0, failures }).await;
        return false;
    }
    if partition.truncate_to(&at, cut).await.is_err() || at.from > cut {
        return false;
    }
    let replicas = topic.partition(partition.index()).map_or(&[][..], |it| &it.replicas);
    let awaited = unlevel_replicas(partition, replicas);
    let why = |id| format!("the failback waits until its replica on broker {id} is truncated, or is reassigned");
    progress.lock().error = awaited.first().map(why);
    awaited.is_empty()
}
