//! The loads of topics and partitions, from all their leaders, and the skew between partitions.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::loads::{PartitionLoad, PartitionLoadsRequest, TopicLoad, TopicLoadsRequest};
use ottla_admin::{Gathered, SilentNode};
use ottla_base::ids::PartitionIndex;

/// Fewer records than this fall unevenly by chance.
pub(super) const RECORDS_TO_JUDGE: f64 = 100.0;
/// The shortest time over which a broker takes a rate, once it has run that long.
const RATE_WINDOW_S: f64 = 10.0;

/// Every topic that the caller may describe. Partitions without a leader that answers are missing from the sums.
#[derive(Clone, Default, Debug, Serialize)]
pub struct TopicLoads {
    pub topics: BTreeMap<String, TopicLoad>,
    pub silent: Vec<SilentNode>,
}

/// The partitions of one topic, but those without a leader that answers.
#[derive(Clone, Default, Debug, Serialize)]
pub struct PartitionLoads {
    pub partitions: BTreeMap<PartitionIndex, PartitionLoad>,
    pub total: TopicLoad,
    /// Of the records that arrive now; if those are few, of the offsets that are stored.
    pub skew: Option<PartitionSkew>,
    pub silent: Vec<SilentNode>,
}

/// How much more the busiest partition has than the others.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct PartitionSkew {
    pub partition: PartitionIndex,
    /// Its part of all records, from 0 to 1.
    pub share: f64,
    /// How many partitions were compared.
    pub partitions: usize,
    /// True if it has at least twice the mean of the others, and more than chance explains.
    pub is_skewed: bool,
}

impl KafkaClient {
    /// The size and the traffic of every topic, with one question to each broker.
    pub async fn topic_loads(&self) -> Result<TopicLoads, ClientError> {
        let Gathered { answers: responses, silent } = self.ask_all(&TopicLoadsRequest {}).await?;
        let mut topics = BTreeMap::<String, TopicLoad>::new();
        for (topic, load) in responses.into_iter().flat_map(|(_, loads)| loads) {
            topics.entry(topic).or_default().add(&load);
        }
        Ok(TopicLoads { topics, silent })
    }

    /// The offsets, the size and the traffic of each partition of a topic; none if the topic does not exist.
    pub async fn partition_loads(&self, topic: &str) -> Result<PartitionLoads, ClientError> {
        let Gathered { answers: responses, silent } =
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
    /// From the records of each partition. `None` with one partition, or with too few records to judge.
    pub(super) fn of(records: impl Iterator<Item = (PartitionIndex, f64)> + Clone) -> Option<PartitionSkew> {
        let partitions = records.clone().count();
        let all = records.clone().map(|(_, count)| count).sum::<f64>();
        let (partition, most) = records.reduce(|most, next| if next.1 > most.1 { next } else { most })?;
        (partitions > 1 && all >= RECORDS_TO_JUDGE).then(|| {
            let others = (all - most) / (partitions - 1) as f64;
            let is_skewed = most >= 2.0 * others && most >= others + 5.0 * others.sqrt() + 5.0;
            PartitionSkew { partition, share: most / all, partitions, is_skewed }
        })
    }
}

/// A sentence without its full stop.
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

/// `62 %`, `4.5 %`, `< 0.1 %`.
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
