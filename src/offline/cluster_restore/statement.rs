//! Summarizes what a restore recovers and what is missing, as text and as JSON. Pure.

use std::fmt;

use serde::Serialize;

use super::image::in_bucket;
use super::plan::RestorePlan;
use ottla_base::ids::{BrokerId, Offset, TopicIdPartition, WallMillis, internal_topics};
use ottla_base::phrases::{byte_size, counted, format_duration, printable};
use ottla_base::timestamps::timestamp_text;
use ottla_metadata::state_table::RecoveryPath;
use ottla_metadata::tier::{RemoteKind, indexes_of};
use ottla_metadata::tier_retention::{RetentionLimit, TieredRetention};
use ottla_metadata::{ClusterImage, Topic};

/// The maximum number of partitions per topic whose offsets the text lists.
const LISTED_PARTITIONS_MAX: usize = 12;

const MISSING: &str = "\
Missing:
  records at or after the end offsets shown above
  changes after the restore point to topics, settings, users, ACLs and committed offsets
  erasures made after the restore point
  passwords and private keys in dynamic broker settings and in mirrors, if the cluster had no root key
After the restore:
  Run the missing erasures again, and revoke any access that was revoked after the restore point.
  Restart transactional producers, because the restore ends all open transactions.
  Each partition ends at a different point in time, so parts of committed transactions may be missing.
  New records reuse the offsets of the missing records.
  A group whose committed offset is beyond a partition's end offset resumes at the end offset.
  Other groups may consume some records again.";

/// The outcome of a restore for the whole cluster.
#[derive(Debug, Serialize)]
pub struct RestoreSummary {
    cluster_id: String,
    generation: i64,
    restore_point_ms: WallMillis,
    brokers: Vec<BrokerId>,
    acls: usize,
    scram_credentials: usize,
    orders: usize,
    /// The default retention that tiered topics inherit. `None` if it comes from the new configuration files.
    default_retention_ms: Option<i64>,
    topics: Vec<RestoredTopicSummary>,
}

#[derive(Debug, Serialize)]
struct RestoredTopicSummary {
    name: String,
    /// `tier`, `copy` or `nothing`.
    source: &'static str,
    bytes: u64,
    newest_record_ms: Option<WallMillis>,
    partitions: Vec<RestoredOffsets>,
}

#[derive(Debug, Default, Serialize)]
struct RestoredOffsets {
    start: Offset,
    end: Offset,
}

impl RestoreSummary {
    pub(super) fn new(image: &ClusterImage, plan: &RestorePlan, restore_point_ms: WallMillis) -> RestoreSummary {
        RestoreSummary {
            cluster_id: image.cluster_id.to_string(),
            generation: plan.owner.generation,
            restore_point_ms,
            brokers: plan.brokers.iter().copied().collect(),
            acls: image.acls.iter().count(),
            scram_credentials: image.scram_credentials.iter().count(),
            orders: image.orders.iter().count(),
            default_retention_ms: TieredRetention::of(image).get(RetentionLimit::Time),
            topics: image.topics.iter().map(|topic| RestoredTopicSummary::of(image, topic)).collect(),
        }
    }
}

impl RestoredTopicSummary {
    fn of(image: &ClusterImage, topic: &Topic) -> RestoredTopicSummary {
        let ids = (0..).zip(&topic.partitions).map(|(partition, _)| TopicIdPartition { topic: topic.id, partition });
        let indexed = ids.clone().filter_map(|id| indexes_of(&image.tier).span(id)).map(|span| span.max_timestamp);
        let found: Vec<_> = ids.map(|id| in_bucket(image, id)).collect();
        let logs = || found.iter().flatten().map(|(_, log)| log);
        let source = match found.iter().flatten().next() {
            Some((RemoteKind::Tiered, _)) => "tier",
            Some(_) => "copy",
            None => "nothing",
        };
        let offsets = found.iter().map(|it| it.map(|(_, log)| RestoredOffsets { start: log.start, end: log.end }));
        RestoredTopicSummary {
            name: topic.name.to_string(),
            source,
            bytes: logs().map(|log| log.bytes).sum(),
            newest_record_ms: logs().flat_map(|log| log.runs.iter()).map(|run| run.max_timestamp).chain(indexed).max(),
            partitions: offsets.map(Option::unwrap_or_default).collect(),
        }
    }
}

impl fmt::Display for RestoredTopicSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.source == "tier" { "served from tiered storage" } else { "copied from the bucket" };
        write!(f, "{}: {}, {how}", printable(&self.name), byte_size(self.bytes))?;
        if let Some(at_ms) = self.newest_record_ms {
            write!(f, ", newest record {}", timestamp_text(at_ms))?;
        }
        if internal_topics::is_internal(&self.name) {
            return Ok(());
        }
        write!(f, "\n    offsets by partition:")?;
        self.partitions.iter().take(LISTED_PARTITIONS_MAX).try_for_each(|it| write!(f, " {}..{}", it.start, it.end))?;
        match self.partitions.len().saturating_sub(LISTED_PARTITIONS_MAX) {
            0 => Ok(()),
            more => write!(f, " and {more} more (see --json)"),
        }
    }
}

impl fmt::Display for RestoreSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RestoreSummary { cluster_id, generation, topics, .. } = self;
        let brokers = self.brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        writeln!(f, "Restore of cluster {} to brokers {brokers} (restore ID {generation}).", printable(cluster_id))?;
        writeln!(f, "Restored as of {}:", timestamp_text(self.restore_point_ms))?;
        let acls = counted(self.acls, "ACL");
        let users = counted(self.scram_credentials, "SCRAM credential");
        let count = counted(topics.len(), "topic");
        let jobs = counted(self.orders, "job");
        writeln!(f, "  {count} with their IDs and settings, {acls}, {users}, {jobs} (erasure or encryption)")?;
        let (empty, found): (Vec<_>, Vec<_>) = topics.iter().partition(|topic| topic.source == "nothing");
        found.iter().try_for_each(|topic| writeln!(f, "  {topic}"))?;
        if !empty.is_empty() {
            writeln!(f, "These topics have no data in the bucket and are restored empty, at offset 0:")?;
            empty.iter().try_for_each(|topic| writeln!(f, "  {}", printable(&topic.name)))?;
        }
        if let Some(retention_ms) = self.default_retention_ms {
            let span = if retention_ms < 0 { "unlimited".to_owned() } else { format_duration(retention_ms) };
            writeln!(f, "The default retention of tiered topics is {span}.")?;
        }
        RecoveryPath::RestoreCluster.losses().iter().try_for_each(|losses| writeln!(f, "{losses}"))?;
        f.write_str(MISSING)
    }
}
