//! The tiered storage metrics. There are none unless tiered storage is configured.
//!
//! Invariant: only a partition's leader counts that partition, and only the live broker with the lowest id reports the
//! bucket-wide series, so that a sum over all nodes is correct. As in Kafka, the topic gauges exclude the copies of
//! compacted topics.

use super::series::set;
use ottla_admin::tier::{TierMode, TierSizes};
use ottla_api::{LeaderTierTopic, Services, summarize_bucket, summarize_tier};
use ottla_metadata::ClusterImage;
use ottla_metrics as table;
use ottla_tier_format::{TierCounts, TierOperation};

const COUNTED: [TierOperation; 4] =
    [TierOperation::Copy, TierOperation::Fetch, TierOperation::Delete, TierOperation::Start];

pub fn collect(services: &Services, image: &ClusterImage) {
    let Some(tier) = services.partitions.replication().tier() else { return };
    let meters = tier.meters();
    for work in COUNTED {
        counters(work, &[], meters.total(work));
    }
    let mut topics = summarize_tier(services, None);
    topics.retain(|topic| !matches!(topic.facts.mode, TierMode::Off | TierMode::Copied));
    gauges(&[], &topics);
    topics.iter().for_each(|topic| gauges(&[&topic.name], std::slice::from_ref(topic)));
    // Counters persist after leadership moves, and followers also read from tiered storage.
    for topic in image.topics.iter() {
        for work in COUNTED {
            let counts = meters.of_topic(work, topic.id);
            if counts.requests > 0 {
                counters(work, &[&topic.name], counts);
            }
        }
    }
    let sent = tier.bucket().requests();
    for (kind, count) in [("put", sent.put), ("get", sent.get), ("delete", sent.delete), ("list", sent.list)] {
        set(&table::TIER_REQUESTS, &[kind], count as f64);
    }
    set(&table::TIER_FAILED, &[], sent.failed as f64);
    if image.brokers.iter().filter(|broker| !broker.fenced).map(|broker| broker.id).min() == Some(services.node) {
        bucket_gauges(services, image);
    }
}

fn counters(work: TierOperation, labels: &[&str], counts: TierCounts) {
    let (requests, errors, bytes) = match work {
        TierOperation::Copy => (&table::TIER_COPY_REQUESTS, &table::TIER_COPY_ERRORS, Some(&table::TIER_COPY_BYTES)),
        TierOperation::Fetch => {
            (&table::TIER_FETCH_REQUESTS, &table::TIER_FETCH_ERRORS, Some(&table::TIER_FETCH_BYTES))
        }
        TierOperation::Start => (&table::TIER_START_REQUESTS, &table::TIER_START_ERRORS, None),
        _ => (&table::TIER_DELETE_REQUESTS, &table::TIER_DELETE_ERRORS, None),
    };
    set(requests, labels, counts.requests as f64);
    set(errors, labels, counts.errors as f64);
    bytes.into_iter().for_each(|bytes| set(bytes, labels, counts.bytes as f64));
}

fn gauges(labels: &[&str], topics: &[LeaderTierTopic]) {
    let mut sizes = TierSizes::default();
    topics.iter().for_each(|topic| sizes.add(&topic.facts.sizes));
    set(&table::TIER_SIZE, labels, sizes.tier_bytes as f64);
    set(&table::TIER_LAG_BYTES, labels, sizes.lag_bytes as f64);
    set(&table::TIER_LAG_TIME, labels, sizes.lag_ms as f64 / 1000.0);
    set(&table::TIER_RUNS, labels, topics.iter().map(|topic| topic.runs).sum::<u64>() as f64);
    set(&table::TIER_LAG_SEGMENTS, labels, topics.iter().map(|topic| topic.lag_chunks).sum::<u64>() as f64);
}

fn bucket_gauges(services: &Services, image: &ClusterImage) {
    let Some(bucket) = summarize_bucket(services) else { return };
    set(&table::TIER_OBJECTS, &[], bucket.objects as f64);
    set(&table::TIER_STORED, &[], bucket.bytes as f64);
    set(&table::TIER_DEAD, &[], bucket.dead_bytes as f64);
    let dead = image.tier.packs().filter(|(_, pack)| pack.is_dead());
    let (count, bytes) =
        dead.fold((0.0, 0.0), |(count, bytes), (_, pack)| (count + 1.0, bytes + f64::from(pack.bytes)));
    set(&table::TIER_DELETE_LAG, &[], bytes);
    set(&table::TIER_DELETE_LAG_PACKS, &[], count);
    bucket.restore_point_age_ms.into_iter().for_each(|ms| set(&table::TIER_RESTORE_POINT_AGE, &[], ms as f64 / 1000.0));
}
