//! Partition end offsets at the source and in this cluster, and tracking of when a compacted topic was last caught up
//! with its source.

use std::collections::BTreeMap;

use super::notices::NoticeCategory;
use crate::link::MirrorLink;
use ottla_admin::mirrors::MirrorNotice;
use ottla_base::ids::{Offset, WallMillis};
use ottla_client::{IsolationLevel, KafkaClient, LATEST, PartitionName};
use ottla_metadata::{Failback, MirrorChange, MirroredTopic, ResourceKind, Topic};

/// Offsets by partition.
pub type PartitionEnds = BTreeMap<PartitionName, Offset>;

/// For each compacted topic, a mark: a timestamp and the source's end offsets at that time.
#[derive(Default)]
pub struct CatchUpCheckpoints(BTreeMap<String, (WallMillis, PartitionEnds)>);

pub fn partitions_of(topic: &Topic) -> impl Iterator<Item = PartitionName> {
    (0..).zip(&topic.partitions).map(|(index, _)| PartitionName::new(&topic.name, index))
}

/// The high watermarks of the given partitions, omitting those that the cluster does not report.
pub async fn known_ends(client: &KafkaClient, partitions: &[PartitionName]) -> PartitionEnds {
    let times = partitions.iter().map(|name| (name.clone(), LATEST)).collect();
    let found = client.offsets_at(&times, IsolationLevel::Everything).await;
    found.into_iter().filter_map(|(name, end)| Some((name, end.ok()?))).collect()
}

/// The end offsets of all given partitions at the source. Fails if any is unknown.
pub async fn source_ends(
    link: &MirrorLink,
    partitions: &[PartitionName],
    of: IsolationLevel,
) -> Result<PartitionEnds, MirrorNotice> {
    let times = partitions.iter().map(|name| (name.clone(), LATEST)).collect();
    let found = link.source.offsets_at(&times, of).await.into_iter();
    let unknown = |name: &PartitionName, why| {
        NoticeCategory::Source.error(
            Some(&name.topic),
            format!("cannot get the end offset of partition {} from the source: {why}", name.partition),
        )
    };
    found.map(|(name, end)| end.map_err(|why| unknown(&name, why)).map(|end| (name, end))).collect()
}

impl CatchUpCheckpoints {
    /// Stores the timestamp of each mark that the copy has reached. A topic gets a new mark after a quarter of its
    /// `delete.retention.ms`, so that its next leader can determine whether tombstones may have been removed.
    pub async fn advance(&mut self, link: &MirrorLink, local: &KafkaClient) {
        let image = link.parts.metadata.image();
        let config = link.parts.config.load_full();
        let now_ms = link.env().wall_ms();
        let is_due = |(topic, note): &(&Topic, MirroredTopic)| {
            let settings = config.topic(&image.settings.of(ResourceKind::Topic, &topic.name));
            note.is_closed()
                && Failback::running(&image, topic).is_none()
                && settings.cleanup_policy.compact
                && now_ms - note.caught_up_ms > settings.delete_retention_ms / 4
        };
        let due: BTreeMap<&str, &Topic> = MirroredTopic::existing(&image, &link.name)
            .filter(is_due)
            .map(|(topic, _)| (&*topic.name, topic))
            .collect();
        self.0
            .retain(|name, (_, ends)| due.get(name.as_str()).is_some_and(|topic| topic.partitions.len() == ends.len()));
        let unmarked = due.values().filter(|topic| !self.0.contains_key(&*topic.name));
        let unmarked: Vec<_> = unmarked.flat_map(|topic| partitions_of(topic)).collect();
        for (name, end) in known_ends(&link.source, &unmarked).await {
            self.0.entry(name.topic.clone()).or_insert((now_ms, PartitionEnds::new())).1.insert(name, end);
        }
        let marked: Vec<_> = self.0.values().flat_map(|(_, ends)| ends.keys().cloned()).collect();
        let copied = known_ends(local, &marked).await;
        let is_reached = |name: &String, (_, ends): &mut (WallMillis, PartitionEnds)| {
            due[name.as_str()].partitions.len() == ends.len()
                && ends.iter().all(|(of, end)| copied.get(of) >= Some(end))
        };
        let reached: Vec<_> = self.0.extract_if(.., is_reached).map(|(name, (at_ms, _))| (name, at_ms)).collect();
        if !reached.is_empty()
            && let Err(why) = link.change(MirrorChange::CaughtUp(reached)).await
        {
            tracing::debug!(mirror = link.name, why, "cannot store mirror progress");
        }
    }
}
