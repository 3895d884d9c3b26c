//! Collects the load of topics and partitions from all their leaders, and computes the skew between partitions.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::loads::{PartitionLoad, PartitionLoadsRequest, TopicLoad, TopicLoadsRequest};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::PartitionIndex;

/// With fewer records than this, an uneven distribution can be due to chance.
pub(super) const SKEW_RECORDS_MIN: f64 = 100.0;
/// The shortest window over which a broker measures a rate, once it has been running that long.
const RATE_WINDOW_S: f64 = 10.0;

/// The load of every topic that the caller may describe. The totals exclude partitions without a responsive leader.
#[derive(Clone, Default, Debug, Serialize)]
pub struct TopicLoads {
    pub topics: BTreeMap<String, TopicLoad>,
    pub silent: Vec<UnresponsiveNode>,
}

/// The load of one topic's partitions, excluding those without a responsive leader.
#[derive(Clone, Default, Debug, Serialize)]
pub struct PartitionLoads {
    pub partitions: BTreeMap<PartitionIndex, PartitionLoad>,
    pub total: TopicLoad,
    /// Computed from the records arriving now or, if there are too few, from the stored offsets.
    pub skew: Option<PartitionSkew>,
    pub silent: Vec<UnresponsiveNode>,
}

/// How far the busiest partition's record count exceeds that of the others.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct PartitionSkew {
    pub partition: PartitionIndex,
    /// The partition's share of all records, from 0 to 1.
    pub share: f64,
    /// How many partitions were compared.
    pub partitions: usize,
    /// True if it has at least twice the mean of the others, and more than chance explains.
    pub is_skewed: bool,
}

impl KafkaClient {
    /// Returns the size and traffic of every topic, with one request per broker.
    pub async fn topic_loads(&self) -> Result<TopicLoads, ClientError> {
        let BrokerResponses { answers: responses, silent } = self.ask_all(&TopicLoadsRequest {}).await?;
        let mut topics = BTreeMap::<String, TopicLoad>::new();
        for (topic, load) in responses.into_iter().flat_map(|(_, loads)| loads) {
            topics.entry(topic).or_default().add(&load);
        }
        Ok(TopicLoads { topics, silent })
    }

    /// Returns the offsets, size and traffic of each partition of a topic. Empty if the topic does not exist.
    pub async fn partition_loads(&self, topic: &str) -> Result<PartitionLoads, ClientError> {
        let BrokerResponses { answers: responses, silent } =
            self.ask_all(&PartitionLoadsRequest { topic: topic.to_owned() }).await?;
        let loads = responses.into_iter().flat_map(|(_, loads)| loads);
        let partitions: BTreeMap<_, _> = loads.map(|load| (load.partition, load)).collect();
        let mut total = TopicLoad::default();
        partitions.values().for_each(|load| total.add(&load.into()));
        let arriving = partitions.values().map(|load| (load.partition, load.records_in_per_s * RATE_WINDOW_S));
        let stored = partitions.values().map(|load| (load.partition, TopicLoad::from(load).offsets as f64));
        let skew = PartitionSkew::of(arriving).or_else(|| PartitionSkew::of(stored));
        Ok(PartitionLoads { partitions, total, skew, silent })
    }
}

impl PartitionSkew {
    /// Computes the skew from per-partition record counts. Returns `None` for a single partition or too few records.
    pub(super) fn of(records: impl Iterator<Item = (PartitionIndex, f64)> + Clone) -> Option<PartitionSkew> {
        let partitions = records.clone().count();
        let all = records.clone().map(|(_, count)| count).sum::<f64>();
        let (partition, most) = records.reduce(|most, next| if next.1 > most.1 { next } else { most })?;
        (partitions > 1 && all >= SKEW_RECORDS_MIN).then(|| {
            let others = (all - most) / (partitions - 1) as f64;
            let is_skewed = most >= 2.0 * others && most >= others + 5.0 * others.sqrt() + 5.0;
            PartitionSkew { partition, share: most / all, partitions, is_skewed }
        })
    }
}

/// A sentence without a final period.
impl fmt::Display for PartitionSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = self.partition;
        let share = percent(self.share);
        let even = percent(1.0 / self.partitions as f64);
        match self.is_skewed {
            true => write!(f, "Partition {partition} has {share} of the records; an even share would be {even}"),
            false => write!(f, "The records are spread evenly: the busiest partition has {share}"),
        }
    }
}

/// Formats a share as, for example, `62 %`, `4.5 %` or `< 0.1 %`.
pub fn percent(share: f64) -> String {
    match share * 100.0 {
        large if large >= 9.95 || large <= 0.0 => format!("{large:.0} %"),
        small if small >= 0.1 => format!("{small:.1} %"),
        _ => "< 0.1 %".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skew(records: &[f64]) -> Option<PartitionSkew> {
        PartitionSkew::of((0..).zip(records.iter().copied()))
    }

    #[test]
    fn skew_is_twice_the_others_and_beyond_chance() {
        let skewed = skew(&[100.0, 700.0, 100.0, 100.0]).unwrap();
        assert_eq!(skewed.to_string(), "Partition 1 has 70 % of the records; an even share would be 25 %");
        assert!(!skew(&[400.0, 600.0]).unwrap().is_skewed);
        let mut thin = vec![1.0; 200];
        thin[7] = 5.0;
        assert!(!skew(&thin).unwrap().is_skewed, "five records among single ones are chance");
        assert_eq!((skew(&[1000.0]), skew(&[50.0, 0.0]), skew(&[])), (None, None, None));
    }
}
