//! Builds this broker's status report for one mirror, from the states in the metadata and the progress of its local
//! tasks.

use std::sync::atomic::Ordering;

use crate::link::{MirrorDependencies, MirrorStatus, SyncStatus};
use crate::settings::BOOTSTRAP_SERVERS;
use ottla_admin::mirrors::{
    MirrorDetails, MirrorProgress, MirrorState, MirrorSyncStatus, MirroredPartitionStatus, MirroredTopicStatus,
    RetentionForecast,
};
use ottla_base::ids::{PartitionIndex, TopicIdPartition};
use ottla_config::TopicSettings;
use ottla_metadata::{ClusterImage, Failback, MirrorDefinition, MirroredTopic, ResourceKind, Topic};
use ottla_partitions::retention_forecast;

const NOTICES_MAX: usize = 1000;

pub fn mirror(
    parts: &MirrorDependencies,
    image: &ClusterImage,
    name: &str,
    definition: MirrorDefinition,
    status: &MirrorStatus,
) -> MirrorDetails {
    let config = parts.config.load_full();
    let topic = |(topic, note): (&Topic, MirroredTopic)| {
        // The source may have gained partitions since the cutover.
        let with_late = note.late.last_key_value().map_or(0, |(index, _)| *index as usize + 1);
        let count = if note.is_closed() { topic.partitions.len() } else { note.stops.len().max(with_late) };
        let settings = note.is_closed().then(|| config.topic(&image.settings.of(ResourceKind::Topic, &topic.name)));
        let partition = |index: PartitionIndex| MirroredPartitionStatus {
            partition: index,
            state: note.failure(index).map_or(note.state, |_| MirrorState::Failed),
            failure: note.failure(index).map(|failure| failure.why.clone()),
            stop_offset: note.stops.get(index as usize).map(|stop| stop.offset),
            late_end: note.late.get(&index).copied(),
            progress: progress(
                parts,
                TopicIdPartition { topic: topic.id, partition: index },
                status,
                settings.as_ref(),
            )
            .map(|it| MirrorProgress { lag: it.lag.filter(|_| !note.is_halted()), ..it }),
        };
        let partitions = (0..count as PartitionIndex).map(partition).collect();
        let name = topic.name.to_string();
        let failback = Failback::running(image, topic).map(|it| it.phase);
        MirroredTopicStatus { name, state: note.state, is_forced: note.is_forced, failback, partitions }
    };
    let sync = |sync: SyncStatus| MirrorSyncStatus {
        answered_ms: sync.last_response.map(|at| (parts.env.now() - at).as_millis() as u64),
        groups: sync.groups,
        notices: sync.notices.into_values().flatten().take(NOTICES_MAX).collect(),
        stop_waits_for: sync.stop_waits_for,
    };
    let synced = status.sync.lock().clone();
    MirrorDetails {
        name: name.to_owned(),
        bootstrap_servers: definition.source.settings.get(BOOTSTRAP_SERVERS).cloned().unwrap_or_default(),
        source_cluster_id: definition.cluster_id,
        started: definition.started,
        topics: MirroredTopic::existing(image, name).map(topic).collect(),
        copied_bytes: status.copied_bytes.load(Ordering::Relaxed),
        sync: synced.map(sync),
    }
}

fn progress(
    parts: &MirrorDependencies,
    id: TopicIdPartition,
    status: &MirrorStatus,
    settings: Option<&TopicSettings>,
) -> Option<MirrorProgress> {
    let partition = parts.partitions.hosted(id).ok()?;
    let (offsets, _) = partition.offsets().ok().zip(partition.mirrored_epoch())?;
    let known = status.partitions.lock().get(&id).cloned();
    let reported = known.map(|progress| progress.lock().report(offsets.high_watermark, parts.env.now()));
    let reported =
        reported.unwrap_or_else(|| MirrorProgress { error: status.unusable.lock().clone(), ..Default::default() });
    let open_transaction = Some(offsets.last_stable).filter(|stable| *stable < offsets.high_watermark);
    let expiring = settings.and_then(|settings| retention_forecast(&partition, settings));
    let expiring = expiring.map(|(offsets, [by_time, by_size])| RetentionForecast { offsets, by_time, by_size });
    Some(MirrorProgress { high_watermark: offsets.high_watermark, open_transaction, expiring, ..reported })
}
