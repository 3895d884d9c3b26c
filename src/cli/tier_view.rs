//! The tiered storage and encryption sections of the `ottla status` output.

use std::cmp::Reverse;

use super::output::print_table;
use super::print_line;
use ottla_admin::tier::{BucketStatus, TierMode, TierSizes};
use ottla_base::ids::internal_topics;
use ottla_base::phrases::{byte_size, counted, format_duration, printable};
use ottla_client::diagnostics::TierOverview;

/// The maximum number of topics that are listed, largest first.
const TOPICS_MAX: usize = 20;

/// Prints the tiered storage and encryption sections, or nothing if the cluster has neither tiered storage nor an
/// encrypted topic. `topic` is the topic that the user selected.
pub(super) fn print_tier(tier: &TierOverview, topic: Option<&str>) {
    if let Some(bucket) = &tier.bucket {
        print_bucket(bucket);
    }
    match topic {
        Some(topic) if tier.topics.is_empty() => {
            print_line(format_args!("\nNo leader of {} uses tiered storage or encryption.", printable(topic)));
        }
        _ => print_topics(tier, topic.is_some()),
    }
    if !tier.partitions.is_empty() {
        let rows = tier.partitions.values().map(|it| {
            let tier_end = it.tier_end.map_or("-".into(), |end| end.to_string());
            let offsets = [it.partition.to_string(), it.start.to_string(), it.local_start.to_string(), tier_end];
            offsets.into_iter().chain(sizes(&it.sizes)).collect()
        });
        print_line("");
        print_table(&["PARTITION", "START", "LOCAL START", "TIER END", "LOCAL", "IN TIER", "TO UPLOAD", "LAG"], rows);
    }
    for silent in tier.silent.iter().filter(|_| !tier.is_empty()) {
        print_line(format_args!("These totals exclude the partitions led by node {}.", silent.node));
    }
}

fn print_bucket(bucket: &BucketStatus) {
    let place = printable(&bucket.place);
    let objects = counted(bucket.objects, "object");
    let bytes = byte_size(bucket.bytes);
    let dead = byte_size(bucket.dead_bytes);
    let restore_point = match bucket.restore_point_age_ms {
        Some(ms) => format!("the restore point is {} old", format_duration(ms)),
        None => "no restore point (snapshot of the cluster metadata) has been reported yet".into(),
    };
    print_line(format_args!(
        "\nTiered storage at {place} holds {bytes} in {objects} ({dead} can be reclaimed); {restore_point}"
    ));
}

fn print_topics(tier: &TierOverview, with_internal: bool) {
    let shown = tier.topics.iter().filter(|(name, _)| with_internal || !internal_topics::is_internal(name));
    let mut topics: Vec<_> = shown.collect();
    if topics.is_empty() {
        return;
    }
    topics.sort_by_key(|(_, topic)| Reverse(topic.sizes.tier_bytes.max(topic.sizes.local_bytes)));
    let rows = topics.iter().take(TOPICS_MAX).map(|(name, topic)| {
        let mut sizes = sizes(&topic.sizes);
        match topic.mode {
            TierMode::Off => sizes[1..].fill("-".into()),
            TierMode::Copied => sizes[2..].fill("-".into()),
            _ => {}
        }
        let encrypted = if topic.is_encrypted { "yes" } else { "no" };
        [name.as_str(), encrypted, topic.mode.word()].map(str::to_owned).into_iter().chain(sizes).collect()
    });
    print_line("");
    print_table(&["TOPIC", "ENCRYPTED", "TIER", "LOCAL", "IN TIER", "TO UPLOAD", "LAG"], rows);
    if topics.len() > TOPICS_MAX {
        print_line(format_args!(
            "{} not shown; use --json to see all topics.",
            counted(topics.len() - TOPICS_MAX, "smaller topic")
        ));
    }
}

fn sizes(sizes: &TierSizes) -> [String; 4] {
    [
        byte_size(sizes.local_bytes),
        byte_size(sizes.tier_bytes),
        byte_size(sizes.lag_bytes),
        format_duration(sizes.lag_ms),
    ]
}
