//! This broker's view of tiered storage and encryption, for the console, the metrics and the health conditions.
//!
//! Invariants: a partition is counted only on its leader, so the sum over all brokers is accurate. A survey iterates
//! over the hosted partitions, never over their runs. With neither tiered storage nor a root key, it does nothing.

use std::sync::Arc;

use crate::context::Services;
use ottla_admin::tier::{BucketStatus, PartitionTierStatus, TierMode, TierSizes, TopicTierStatus};
use ottla_base::ids::{TopicId, WallMillis};
use ottla_config::TopicSettings;
use ottla_metadata::gate::capabilities::is_encrypted_everywhere;
use ottla_metadata::tier::{PackState, RemoteKind, indexes_of};
use ottla_metadata::{ClusterImage, ResourceKind};
use ottla_partitions::Partition;

/// The partitions that this broker leads in a topic that is tiered or encrypted.
#[derive(Default)]
pub struct LeaderTierTopic {
    pub id: TopicId,
    pub name: String,
    pub facts: TopicTierStatus,
    /// Empty unless the topic uses tiered storage.
    pub partitions: Vec<PartitionTierStatus>,
    pub runs: u64,
    /// The number of log chunks that have not been uploaded.
    pub lag_chunks: u64,
}

/// Surveys the partitions that this broker leads, for one topic or for all topics.
pub fn summarize_tier(services: &Services, topic: Option<TopicId>) -> Vec<LeaderTierTopic> {
    let config = services.config.load();
    let image = services.metadata.image();
    if services.partitions.replication().tier().is_none() && config.broker().root_key_source().is_none() {
        return Vec::new();
    }
    let mut led = topic.map_or_else(|| services.partitions.all(), |topic| services.partitions.of_topic(topic));
    led.retain(|partition| partition.leader_epoch().is_some());
    let now_ms = services.env.wall_ms();
    let surveyed = led.chunk_by(|one, next| one.topic_id() == next.topic_id()).map(|partitions| {
        let mut topic = LeaderTierTopic::of(partitions, &image, now_ms);
        topic.facts.is_encrypted = config.encrypts(&topic.name, &image.settings.of(ResourceKind::Topic, &topic.name))
            && image.topics.by_name(&topic.name).is_some_and(|it| is_encrypted_everywhere(&image, it));
        topic
    });
    surveyed.filter(|topic| topic.facts.is_encrypted || topic.facts.mode != TierMode::Off).collect()
}

/// Summarizes the whole cluster's data in the bucket by iterating over the packs. Returns `None` without tiered
/// storage.
pub fn summarize_bucket(services: &Services) -> Option<BucketStatus> {
    let tier = services.partitions.replication().tier()?;
    let image = services.metadata.image();
    let written_ms = tier.meters().written_restore_point_ms();
    let committed = image.tier.packs().filter(|(_, pack)| pack.state == PackState::Committed).count() as u64;
    let indexed: u64 = indexes_of(&image.tier).summaries().map(|(_, index)| u64::from(index.packs)).sum();
    Some(BucketStatus {
        place: tier.bucket().to_string(),
        objects: committed + indexed,
        bytes: image.tier.stored_bytes(),
        dead_bytes: image.tier.dead_bytes(),
        restore_point_age_ms: written_ms.map(|at_ms| (services.env.wall_ms() - at_ms).max(0)),
    })
}

impl LeaderTierTopic {
    fn of(partitions: &[Arc<Partition>], image: &ClusterImage, now_ms: WallMillis) -> LeaderTierTopic {
        let id = partitions[0].topic_id();
        let name = partitions[0].topic().to_string();
        let mut topic = LeaderTierTopic { id, name, ..LeaderTierTopic::default() };
        let settings = partitions[0].settings();
        topic.facts.mode = mode(&settings, image.tier.of_topic(RemoteKind::Copy, id).next().is_some());
        for partition in partitions {
            let mut sizes = TierSizes { local_bytes: partition.size().0, ..TierSizes::default() };
            if topic.facts.mode == TierMode::Copied {
                sizes.tier_bytes = image.tier.log((RemoteKind::Copy, partition.id())).map_or(0, |copy| copy.bytes);
            } else if let Some(figures) = partition.tier_figures() {
                sizes.tier_bytes = figures.tier_bytes;
                sizes.lag_bytes = figures.lag_bytes;
                sizes.lag_ms = figures.due_since_ms.map_or(0, |since_ms| (now_ms - since_ms).max(0));
                topic.runs += figures.runs as u64;
                topic.lag_chunks += figures.lag_chunks as u64;
                topic.partitions.push(PartitionTierStatus {
                    partition: partition.index(),
                    start: figures.log_start,
                    local_start: figures.local_start,
                    tier_end: (figures.runs > 0).then_some(figures.tier_end),
                    sizes,
                });
            }
            topic.facts.sizes.add(&sizes);
        }
        topic
    }
}

fn mode(settings: &TopicSettings, has_copies: bool) -> TierMode {
    match settings.remote_storage_enable {
        true if settings.ottla_tier_fetch_back => TierMode::FetchingBack,
        true if settings.remote_log_copy_disable => TierMode::ReadOnly,
        true => TierMode::Tiered,
        false if has_copies => TierMode::Copied,
        false => TierMode::Off,
    }
}
