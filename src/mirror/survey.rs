//! The metadata of all brokers of a source, requested before a step that cannot be undone.
//!
//! A broker that is isolated from its controller keeps serving its old metadata, and the partitions that it used to
//! lead. Only the other brokers can reveal this.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_base::ids::LeaderEpoch;
use ottla_client::{BrokerAddress, PartitionName, prefer_broker};

/// How long a survey waits for the slowest broker, including the connection and the authentication.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// The least time between two isolation checks. Each one opens a connection to every source broker.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The response of each broker, by ID.
pub struct SourceSurvey(BTreeMap<i32, (BrokerAddress, Result<SourceView, String>)>);

/// Switches a mirror away from an isolated source broker, which would otherwise block a cutover until the isolation
/// ends.
#[derive(Default)]
pub struct IsolationCheck {
    not_before: Option<Instant>,
}

impl IsolationCheck {
    /// True if the link has switched to another broker. Does nothing until `CHECK_INTERVAL` has passed.
    pub async fn run(&mut self, link: &MirrorLink, view: &SourceView) -> bool {
        if self.not_before.is_some_and(|due| link.env().now() < due) {
            return false;
        }
        let survey = SourceSurvey::take(link, view, Some(&[])).await;
        self.not_before = Some(link.env().now() + CHECK_INTERVAL);
        survey.check_brokers(link, view).is_err()
    }
}

impl SourceSurvey {
    /// Requests the metadata of `topics`, or of all topics, from every broker that `view` lists.
    pub async fn take(link: &MirrorLink, view: &SourceView, topics: Option<&[&str]>) -> SourceSurvey {
        let ask = async |id: i32, broker: BrokerAddress| {
            let client = link.settings.client_of(broker.clone());
            let view = link.env().timeout(SURVEY_TIMEOUT, Box::pin(SourceView::of(link, &client, topics))).await;
            (id, (broker, view.unwrap_or_else(|| Err("the request timed out".into()))))
        };
        let requests: Vec<_> = view.brokers.iter().map(|(id, broker)| ask(*id, broker.clone())).collect();
        SourceSurvey(join_all(requests).await.into_iter().collect())
    }

    /// Fails if a broker no longer lists one that `view` does, which is how an isolated broker appears to the others.
    /// The broker with the shorter list becomes the source of metadata.
    pub fn check_brokers(&self, link: &MirrorLink, view: &SourceView) -> Result<(), String> {
        let Some((broker, id)) = self.unlisted_broker(view) else { return Ok(()) };
        prefer_broker(&link.source, broker.clone());
        Err(format!("the source's brokers disagree on whether broker {id} is available"))
    }

    /// Fails if a broker knows a later leader epoch of the partition. That broker becomes the source of metadata.
    pub fn check_epoch(&self, link: &MirrorLink, name: &PartitionName, epoch: LeaderEpoch) -> Result<(), String> {
        let Some((broker, newer)) = self.newer_epoch(name, epoch) else { return Ok(()) };
        prefer_broker(&link.source, broker.clone());
        Err(format!("the source's leader epoch has changed from {epoch} to {newer}"))
    }

    /// Fails unless the brokers that have replicas of the topic have responded. One of them could be its leader.
    pub fn check_replicas(&self, view: &SourceView, topic: &str) -> Result<(), String> {
        let Some(Ok(topic)) = view.topics.get(topic) else { return Err("the source does not list the topic".into()) };
        let failure = |id| Some((id, self.0.get(id)?.1.as_ref().err()?));
        topic.brokers.iter().find_map(failure).map_or(Ok(()), |(id, why)| {
            Err(format!("cannot confirm the source's leader because source broker {id} is unavailable: {why}"))
        })
    }

    /// Fails if a broker knows a selected topic, or partitions of one, that `view` lacks. The link does not switch to
    /// that broker, because it may be the outdated one and have missed a deletion.
    pub fn check_partitions(&self, view: &SourceView, is_selected: impl Fn(&str) -> bool) -> Result<(), String> {
        let size = |view: &SourceView, name: &str| Some(view.topics.get(name)?.as_ref().ok()?.partitions.len());
        let larger = self.0.iter().find_map(|(id, (_, other))| {
            let other = other.as_ref().ok()?;
            let is_larger = |name: &&String| size(other, name) > size(view, name) && is_selected(name);
            Some((id, other.topics.keys().find(is_larger)?))
        });
        let Some((id, topic)) = larger else { return Ok(()) };
        Err(format!("source broker {id} lists partitions of topic {topic} that another source broker does not"))
    }

    /// True if at least two brokers have responded, or the source's only broker has.
    pub fn is_confirmed(&self) -> bool {
        self.views().count() >= self.0.len().clamp(1, 2)
    }

    /// The views of the brokers that have responded.
    pub fn views(&self) -> impl Iterator<Item = (&BrokerAddress, &SourceView)> {
        self.0.values().filter_map(|(broker, view)| Some((broker, view.as_ref().ok()?)))
    }

    fn unlisted_broker(&self, view: &SourceView) -> Option<(&BrokerAddress, i32)> {
        let unlisted = |other: &SourceView| view.brokers.keys().copied().find(|id| !other.brokers.contains_key(id));
        self.views().find_map(|(broker, other)| Some((broker, unlisted(other)?)))
    }

    fn newer_epoch(&self, name: &PartitionName, epoch: LeaderEpoch) -> Option<(&BrokerAddress, LeaderEpoch)> {
        let epochs = self.views().filter_map(|(broker, view)| Some((broker, view.epoch(name)?)));
        epochs.filter(|(_, other)| *other > epoch).max_by_key(|(_, other)| *other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceTopicView;
    use ottla_base::ids::KafkaUuid;
    use ottla_client::Address;

    /// One topic with replicas on brokers 0 and 1.
    fn view(epoch: LeaderEpoch) -> SourceView {
        let brokers = [0, 1].into();
        let partitions = vec![(0, epoch)];
        let topic = SourceTopicView { id: KafkaUuid(0), is_internal: false, factor: 2, brokers, partitions };
        SourceView { topics: [("orders".into(), Ok(topic))].into(), ..SourceView::default() }
    }

    /// The leader epoch that each broker reports. `None` is an unavailable broker.
    fn survey(epochs: &[Option<LeaderEpoch>]) -> SourceSurvey {
        let response = |(id, epoch): (u16, &Option<LeaderEpoch>)| {
            let broker = BrokerAddress { id: None, address: Address { host: "source".into(), port: id } };
            (id.into(), (broker, epoch.map(view).ok_or("timed out".into())))
        };
        SourceSurvey((0..).zip(epochs).map(response).collect())
    }

    #[test]
    fn the_broker_with_the_latest_epoch_is_found() {
        let newer = |epochs| {
            let survey = survey(epochs);
            survey.newer_epoch(&PartitionName::new("orders", 0), 1).map(|(broker, epoch)| (broker.address.port, epoch))
        };
        assert_eq!(newer(&[Some(1), Some(0), None]), None);
        assert_eq!(newer(&[Some(1), None, Some(4), Some(2)]), Some((2, 4)));
    }

    #[test]
    fn a_topic_or_partition_that_the_view_lacks_is_found() {
        let mut survey = survey(&[Some(1), Some(1)]);
        assert_eq!(survey.check_partitions(&view(1), |_| true), Ok(()));
        assert!(survey.check_partitions(&SourceView::default(), |_| true).unwrap_err().contains("topic orders"));
        assert_eq!(survey.check_partitions(&SourceView::default(), |_| false), Ok(()));
        let topics = &mut survey.0.get_mut(&1).unwrap().1.as_mut().unwrap().topics;
        topics.get_mut("orders").unwrap().as_mut().unwrap().partitions.push((1, 0));
        assert!(survey.check_partitions(&view(1), |_| true).unwrap_err().contains("broker 1 lists"));
    }

    #[test]
    fn one_of_several_brokers_corroborates_nothing() {
        assert!(survey(&[Some(1)]).is_confirmed());
        assert!(survey(&[Some(1), None, Some(1)]).is_confirmed());
        assert!(!survey(&[Some(1), None, None]).is_confirmed());
        assert!(!survey(&[]).is_confirmed());
    }

    #[test]
    fn only_listed_brokers_with_replicas_must_respond() {
        assert_eq!(survey(&[Some(1), Some(1), None]).check_replicas(&view(1), "orders"), Ok(()));
        assert_eq!(survey(&[Some(1)]).check_replicas(&view(1), "orders"), Ok(()));
        assert!(
            survey(&[Some(1), None])
                .check_replicas(&view(1), "orders")
                .unwrap_err()
                .contains("broker 1 is unavailable")
        );
    }
}
