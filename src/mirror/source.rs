//! The topics of a source and their leaders, as one of its brokers has told them.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use crate::link::{MirrorLink, MirrorParts};
use ottla_admin::mirrors::MembershipInquiry;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, PartitionIndex, TopicId};
use ottla_client::{Address, BrokerAddress, Destination, KafkaClient, PartitionName};
use ottla_metadata::MirroredTopic;

/// One answer to Metadata.
#[derive(Default, Debug)]
pub struct SourceView {
    pub cluster_id: String,
    pub brokers: BTreeMap<i32, BrokerAddress>,
    pub topics: BTreeMap<String, Result<ViewedTopic, ErrorCode>>,
}

/// A topic of the source.
#[derive(Debug)]
pub struct ViewedTopic {
    /// Zero if the source has none for it.
    pub id: TopicId,
    pub is_internal: bool,
    /// The fewest replicas of a partition: one that is being moved has more.
    pub factor: usize,
    /// Leader and leader epoch, by partition. Either may be -1.
    pub partitions: Vec<(i32, LeaderEpoch)>,
}

impl SourceView {
    /// Asks for these topics, or for all that the login may describe.
    pub async fn ask(source: &KafkaClient, topics: Option<&[&str]>) -> Result<SourceView, String> {
        let answer = source.metadata(topics).await?;
        let brokers = answer.brokers.iter().map(|broker| {
            let address = Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) };
            (broker.node_id.0, BrokerAddress { id: Some(BrokerId(broker.node_id.0)), address })
        });
        let topics = answer.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), viewed(topic))));
        let cluster_id = answer.cluster_id.as_deref().unwrap_or_default().to_owned();
        Ok(SourceView { cluster_id, brokers: brokers.collect(), topics: topics.collect() })
    }

    /// The same, of the mirror's source alone.
    pub async fn of(link: &MirrorLink, source: &KafkaClient, topics: Option<&[&str]>) -> Result<SourceView, String> {
        let view = SourceView::ask(source, topics).await?;
        if view.cluster_id != link.cluster_id {
            let (found, wanted) = (&view.cluster_id, &link.cluster_id);
            return Err(format!("the source address belongs to cluster {found:?}, expected {wanted}"));
        }
        view.check_other_cluster(&link.parts, source).await.map(|()| view)
    }

    /// The views of all brokers that `broker` lists, or why they are unavailable.
    pub async fn of_every_broker(
        link: &MirrorLink,
        broker: &KafkaClient,
        topics: &[&str],
    ) -> Vec<Result<SourceView, String>> {
        let listed = match SourceView::of(link, broker, Some(topics)).await {
            Ok(view) => view.brokers,
            Err(why) => return vec![Err(why)],
        };
        let ask = async |(id, address)| {
            let view = SourceView::of(link, &link.settings.client_of(address), Some(topics)).await;
            view.map_err(|why| format!("source broker {id} is unavailable: {why}"))
        };
        join_all(listed.into_iter().map(ask)).await
    }

    /// Fails if the view is of this cluster. Its ID does not tell: an image or a chart gives many clusters the same.
    pub async fn check_other_cluster(&self, parts: &MirrorParts, source: &KafkaClient) -> Result<(), String> {
        if self.cluster_id != parts.metadata.image().cluster_id.to_string() {
            return Ok(());
        }
        match source.ask(Destination::Any, &MembershipInquiry { incarnation: parts.metadata.incarnation().0 }).await {
            Ok(true) => Err("the source address points to this cluster itself".into()),
            Err(error) if !error.lacks_facts() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// The topic that a note is about, or why it is not in this view.
    pub fn original(&self, name: &str, note: &MirroredTopic) -> Result<&ViewedTopic, ErrorCode> {
        let topic = self.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?.as_ref().map_err(|code| *code)?;
        let is_other = note.source_id != 0 && !topic.id.is_zero() && topic.id.0 != note.source_id;
        if is_other { Err(ErrorCode::InconsistentTopicId) } else { Ok(topic) }
    }

    /// The leader of a partition, and its epoch.
    pub fn leader(&self, topic: &ViewedTopic, index: PartitionIndex) -> Option<(&BrokerAddress, LeaderEpoch)> {
        let (leader, epoch) = topic.partitions.get(usize::try_from(index).ok()?)?;
        Some((self.brokers.get(leader)?, *epoch))
    }
}

/// Succeeds if every broker has responded, and none knows a later leader epoch of the partition.
pub fn confirm_epoch(
    views: &[Result<SourceView, String>],
    name: &PartitionName,
    epoch: LeaderEpoch,
) -> Result<(), String> {
    let epoch_in = |view: &SourceView| {
        let topic = view.topics.get(&*name.topic)?.as_ref().ok()?;
        topic.partitions.get(usize::try_from(name.partition).ok()?).map(|(_, epoch)| *epoch)
    };
    if let Some(newer) = views.iter().flatten().filter_map(epoch_in).max().filter(|newest| *newest > epoch) {
        return Err(format!("the source's leader in epoch {epoch} was replaced in epoch {newer}"));
    }
    let missing = views.iter().find_map(|view| view.as_ref().err().map(String::as_str));
    match missing.or(views.is_empty().then_some("it lists no brokers")) {
        Some(why) => Err(format!(
            "the source's leader in epoch {epoch} lacks records that were copied, and may have been replaced: {why}"
        )),
        None => Ok(()),
    }
}

fn viewed(topic: &MetadataResponseTopic) -> Result<ViewedTopic, ErrorCode> {
    match ErrorCode::from_code(topic.error_code) {
        ErrorCode::None | ErrorCode::ReplicaNotAvailable if !topic.partitions.is_empty() => {}
        ErrorCode::None => return Err(ErrorCode::LeaderNotAvailable),
        code => return Err(code),
    }
    let mut partitions = vec![(-1, -1); topic.partitions.len()];
    for told in &topic.partitions {
        let place = usize::try_from(told.partition_index).ok().and_then(|index| partitions.get_mut(index));
        *place.ok_or(ErrorCode::LeaderNotAvailable)? = (told.leader_id.0, told.leader_epoch);
    }
    let factor = topic.partitions.iter().map(|told| told.replica_nodes.len()).min().unwrap_or(1);
    Ok(ViewedTopic { id: KafkaUuid::from(topic.topic_id), is_internal: topic.is_internal, factor, partitions })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Confirms epoch 1, given the epoch that each broker reports. `None` is an unavailable broker.
    fn check(epochs: &[Option<LeaderEpoch>]) -> Result<(), String> {
        let view = |epoch| {
            let topic = ViewedTopic { id: TopicId(0), is_internal: false, factor: 3, partitions: vec![(1, epoch)] };
            SourceView { topics: BTreeMap::from([("orders".into(), Ok(topic))]), ..SourceView::default() }
        };
        let views: Vec<_> = epochs.iter().map(|epoch| epoch.map(view).ok_or("timed out".into())).collect();
        confirm_epoch(&views, &PartitionName::new("orders", 0), 1)
    }

    #[test]
    fn a_leader_epoch_needs_the_confirmation_of_every_broker() {
        assert_eq!(check(&[Some(1), Some(1), Some(0)]), Ok(()));
        assert!(check(&[Some(1), None, Some(4)]).unwrap_err().ends_with("was replaced in epoch 4"));
        assert!(check(&[Some(1), None, Some(1)]).unwrap_err().ends_with("timed out"));
        assert!(check(&[]).is_err());
    }
}
