//! Collects from all leaders how much data is on the brokers, in the tier, and encrypted.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::tier::{
    BucketStatus, PartitionTierStatus, TierMode, TierReport, TierRequest, TierSizes, TopicTierStatus,
};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::PartitionIndex;

/// The topics that use the tier or are encrypted. The totals exclude partitions without a responsive leader.
#[derive(Clone, Default, Debug, Serialize)]
pub struct TierOverview {
    /// `None` without a tier, or without Describe on the cluster.
    pub bucket: Option<BucketStatus>,
    /// The total over all `topics` that use the tier.
    pub total: TierSizes,
    pub topics: BTreeMap<String, TopicTierStatus>,
    /// The partitions of the requested topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub partitions: BTreeMap<PartitionIndex, PartitionTierStatus>,
    pub silent: Vec<UnresponsiveNode>,
}

impl KafkaClient {
    /// Returns the overview of all topics, or of one topic with its partitions, with one request per broker.
    pub async fn tier_overview(&self, topic: Option<&str>) -> Result<TierOverview, ClientError> {
        Ok(TierOverview::of(self.ask_all(&TierRequest { topic: topic.map(str::to_owned) }).await?))
    }
}

impl TierOverview {
    /// True if there is neither a bucket nor a topic to report.
    pub fn is_empty(&self) -> bool {
        self.bucket.is_none() && self.topics.is_empty()
    }

    fn of(BrokerResponses { answers: responses, silent }: BrokerResponses<TierReport>) -> TierOverview {
        let mut all = TierOverview { silent, ..TierOverview::default() };
        for (_, report) in responses {
            // The broker that writes restore points has the most complete information.
            if all.bucket.as_ref().is_none_or(|bucket| bucket.restore_point_age_ms.is_none()) {
                all.bucket = report.bucket.or(all.bucket);
            }
            for (name, topic) in report.topics {
                all.topics.entry(name).and_modify(|sum| sum.sizes.add(&topic.sizes)).or_insert(topic);
                if topic.mode != TierMode::Off {
                    all.total.add(&topic.sizes);
                }
            }
            all.partitions.extend(report.partitions.into_iter().map(|facts| (facts.partition, facts)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_add_up_and_the_longest_lag_counts() {
        let report = |node: i32| {
            let sizes = TierSizes { local_bytes: 1, tier_bytes: 10, lag_bytes: 1, lag_ms: i64::from(node % 3) };
            let topic = |name: &str, mode| (name.to_owned(), TopicTierStatus { mode, is_encrypted: true, sizes });
            let bucket = Some(BucketStatus { restore_point_age_ms: (node == 2).then_some(7), ..Default::default() });
            let topics = vec![topic("orders", TierMode::Tiered), topic("secret", TierMode::Off)];
            (node, TierReport { bucket, topics, partitions: Vec::new() })
        };
        let all = TierOverview::of(BrokerResponses { answers: (1..=3).map(report).collect(), silent: Vec::new() });
        let sum = TierSizes { local_bytes: 3, tier_bytes: 30, lag_bytes: 3, lag_ms: 2 };
        assert_eq!((all.topics["orders"].sizes, all.total), (sum, sum));
        assert_eq!(all.bucket.unwrap().restore_point_age_ms, Some(7));
    }
}
