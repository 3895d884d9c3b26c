//! The source cluster's topics and partition leaders, as reported by one of its brokers.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use crate::link::{MirrorDependencies, MirrorLink};
use ottla_admin::mirrors::MembershipRequest;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, PartitionIndex, TopicId};
use ottla_client::{Address, BrokerAddress, Destination, KafkaClient, PartitionName};
use ottla_metadata::MirroredTopic;

/// The contents of one Metadata response from the source.
#[derive(Default, Debug)]
pub struct SourceView {
    pub cluster_id: String,
    pub brokers: BTreeMap<i32, BrokerAddress>,
    pub topics: BTreeMap<String, Result<SourceTopicView, ErrorCode>>,
}

/// A topic of the source.
#[derive(Debug)]
pub struct SourceTopicView {
    /// The topic ID, or zero if the source has none for this topic.
    pub id: TopicId,
    pub is_internal: bool,
    /// The smallest replica count of any partition. A partition that is being reassigned has more replicas.
    pub factor: usize,
    /// The brokers that have a replica of any partition.
    pub brokers: BTreeSet<i32>,
    /// Leader and leader epoch, by partition. Either may be -1.
    pub partitions: Vec<(i32, LeaderEpoch)>,
}

impl SourceView {
    /// Requests the metadata of `topics` or, if `None`, of all topics that the mirror's principal may describe.
    pub async fn query(source: &KafkaClient, topics: Option<&[&str]>) -> Result<SourceView, String> {
        let response = source.metadata(topics).await?;
        let brokers = response.brokers.iter().map(|broker| {
            let address = Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) };
            (broker.node_id.0, BrokerAddress { id: Some(BrokerId(broker.node_id.0)), address })
        });
        let topics =
            response.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic_view(topic))));
        let cluster_id = response.cluster_id.as_deref().unwrap_or_default().to_owned();
        Ok(SourceView { cluster_id, brokers: brokers.collect(), topics: topics.collect() })
    }

    /// Like `ask`, but fails unless the response comes from the mirror's source cluster.
    pub async fn of(link: &MirrorLink, source: &KafkaClient, topics: Option<&[&str]>) -> Result<SourceView, String> {
        let view = SourceView::query(source, topics).await?;
        if view.cluster_id != link.cluster_id {
            let found = &view.cluster_id;
            let wanted = &link.cluster_id;
            return Err(format!("the source address belongs to cluster {found:?}, expected {wanted}"));
        }
        view.check_other_cluster(&link.parts, source).await.map(|()| view)
    }

    /// Fails if the view describes this cluster itself. The cluster ID is not enough to tell, because a container image
    /// or Helm chart can give many clusters the same ID.
    pub async fn check_other_cluster(&self, parts: &MirrorDependencies, source: &KafkaClient) -> Result<(), String> {
        if self.cluster_id != parts.metadata.image().cluster_id.to_string() {
            return Ok(());
        }
        match source.ask(Destination::Any, &MembershipRequest { incarnation: parts.metadata.incarnation().0 }).await {
            Ok(true) => Err("the source address points to this cluster itself".into()),
            Err(error) if !error.lacks_facts() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns the source topic that `note` refers to, or the reason why it is not in this view.
    pub fn original(&self, name: &str, note: &MirroredTopic) -> Result<&SourceTopicView, ErrorCode> {
        let topic = self.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?.as_ref().map_err(|code| *code)?;
        let is_other = note.source_id != 0 && !topic.id.is_zero() && topic.id.0 != note.source_id;
        if is_other { Err(ErrorCode::InconsistentTopicId) } else { Ok(topic) }
    }

    /// The leader epoch of a partition, if the source reports it.
    pub fn epoch(&self, name: &PartitionName) -> Option<LeaderEpoch> {
        let topic = self.topics.get(&name.topic)?.as_ref().ok()?;
        topic.partitions.get(usize::try_from(name.partition).ok()?).map(|(_, epoch)| *epoch).filter(|epoch| *epoch >= 0)
    }

    /// The leader of a partition, and its epoch.
    pub fn leader(&self, topic: &SourceTopicView, index: PartitionIndex) -> Option<(&BrokerAddress, LeaderEpoch)> {
        let (leader, epoch) = topic.partitions.get(usize::try_from(index).ok()?)?;
        Some((self.brokers.get(leader)?, *epoch))
    }
}

fn topic_view(topic: &MetadataResponseTopic) -> Result<SourceTopicView, ErrorCode> {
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
    let brokers = topic.partitions.iter().flat_map(|told| &told.replica_nodes).map(|id| id.0).collect();
    Ok(SourceTopicView {
        id: KafkaUuid::from(topic.topic_id),
        is_internal: topic.is_internal,
        factor,
        brokers,
        partitions,
    })
}
