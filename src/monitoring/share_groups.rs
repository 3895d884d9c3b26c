//! Share group metrics. The group's coordinator reports its progress, and the partition leaders report deliveries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;

use super::group_series::{GROUPS_TIMEOUT, GroupProgress};
use super::series::set;
use ottla_api::Services;
use ottla_base::ids::TopicIdPartition;
use ottla_broker::share::{HostedSharePartition, PartitionRetries, retries_of};
use ottla_coordinator::group::GroupSummary;
use ottla_metrics as table;
use ottla_partitions::share::AcknowledgeType;

/// Queries the share coordinators for the progress of the share groups. Returns nothing on timeout.
pub async fn progress(services: &Services, groups: &[GroupSummary]) -> Vec<GroupProgress> {
    let requested = groups.iter().filter(|group| !group.shared.is_empty()).map(|group| async move {
        let ids: Vec<TopicIdPartition> = group.shared.iter().map(|shared| shared.id).collect();
        let progress = services.share_offsets.progress(&group.group, &ids).await;
        let known = group.shared.iter().zip(progress).filter(|(_, progress)| progress.start >= 0);
        let known = known.map(|(shared, progress)| GroupProgress {
            group: group.group.clone(),
            topic: shared.topic.clone(),
            partition: shared.id.partition,
            offset: progress.start,
            lag: (progress.lag >= 0).then_some(progress.lag),
        });
        known.collect::<Vec<_>>()
    });
    let responses = services.env.timeout(GROUPS_TIMEOUT, join_all(requested)).await;
    responses.unwrap_or_default().into_iter().flatten().collect()
}

/// Sets the delivery metrics.
pub fn collect(services: &Services) {
    let hosted = services.share_groups.all_hosted();
    hosted.iter().for_each(|hosted| deliveries(hosted));
    letters(&hosted);
    for PartitionRetries { group, topic, partition, retries } in retries_of(&services.share_groups, None) {
        let labels: &[&str] = &[&group, &topic, &partition.to_string()];
        set(&table::SHARE_WAITING, labels, retries.waiting as f64);
        set(&table::SHARE_DISCARDED, labels, retries.discarded as f64);
        set(&table::SHARE_EXPIRED_LOCKS, labels, retries.expired_locks as f64);
        set(&table::SHARE_REDELIVERED, labels, retries.redeliveries as f64);
        set(&table::SHARE_FAILED_DEAD_LETTERS, labels, retries.failed_dead_letters as f64);
    }
    for says in AcknowledgeType::ALL.into_iter().filter(|says| *says != AcknowledgeType::Gap) {
        set(&table::SHARE_ACKNOWLEDGED, &[says.name()], services.share_groups.acknowledged(says) as f64);
    }
}

fn deliveries(hosted: &HostedSharePartition) {
    let Some(figures) = hosted.figures() else { return };
    let labels: &[&str] = &[&hosted.key.group, hosted.partition.topic(), &hosted.key.partition.to_string()];
    set(&table::SHARE_UNDER_WAY, labels, figures.under_way as f64);
    set(&table::SHARE_LOCKED, labels, figures.locked as f64);
    set(&table::SHARE_EXPIRED, labels, figures.expired as f64);
    set(&table::SHARE_DELIVERED, labels, figures.delivered as f64);
    set(&table::SHARE_ARCHIVED, labels, figures.given_up as f64);
}

/// Sets each group's dead-letter metrics. All share partitions of a group have the same counts.
fn letters(hosted: &[Arc<HostedSharePartition>]) {
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as f64;
    for of_group in hosted.chunk_by(|one, next| one.key.group == next.key.group) {
        let group = &of_group[0].key.group;
        let letters = &of_group[0].letters;
        set(&table::DEAD_LETTERS, &[group], read(&letters.records));
        set(&table::DEAD_LETTER_REQUESTS, &[group], read(&letters.requests));
        set(&table::DEAD_LETTER_FAILURES, &[group], read(&letters.failed_requests));
    }
}
