//! Multi-partition requests: one request is sent to each leader, concurrently, and only the failed partitions are
//! retried.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use kafka_protocol::protocol::Request;

use crate::client::KafkaClient;
use crate::error::{BrokerAddress, ClientError, Refusal};
use crate::retry::is_retriable;
use crate::routes::Destination;
use ottla_base::ids::PartitionIndex;

/// A partition, identified by topic name and index.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartitionName {
    pub topic: String,
    pub partition: PartitionIndex,
}

/// The per-partition results of one response.
pub(crate) type ByPartition<T> = BTreeMap<PartitionName, Result<T, Refusal>>;

/// The result of the last attempt for one partition.
pub(crate) struct LeaderOutcome<T> {
    pub result: Result<T, ClientError>,
    /// True if that attempt was not the first.
    pub is_repeated: bool,
}

impl PartitionName {
    pub fn new(topic: &str, partition: PartitionIndex) -> PartitionName {
        PartitionName { topic: topic.to_owned(), partition }
    }

    fn leader(&self) -> Destination<'_> {
        Destination::Leader(&self.topic, self.partition)
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl KafkaClient {
    /// Returns a result for every partition, retrying according to the retry policy. `request` gets one leader's
    /// partitions, sorted.
    pub(crate) async fn query_leaders<Q: Request, T>(
        &self,
        mut partitions: Vec<PartitionName>,
        versions: RangeInclusive<i16>,
        request: impl Fn(&[PartitionName]) -> Q,
        read: impl Fn(Q::Response) -> ByPartition<T>,
    ) -> BTreeMap<PartitionName, LeaderOutcome<T>> {
        let mut outcomes = BTreeMap::new();
        let mut backoff = self.retries.begin(self.env());
        let mut is_repeated = false;
        loop {
            partitions.sort();
            let (led, mut results) = self.leaders_of(partitions).await;
            let mut requested = Vec::new();
            for (leader, names) in led {
                requested.push(self.query_leader(leader, request(&names), names, versions.clone(), &read));
            }
            for answered in join_all(requested).await {
                results.extend(answered);
            }
            let mut failed = Vec::new();
            for (name, result) in results {
                match result {
                    Err(error) if self.retries.retries(&error) => failed.push((name, error)),
                    result => drop(outcomes.insert(name, LeaderOutcome { result, is_repeated })),
                }
            }
            if failed.is_empty() || !backoff.wait().await {
                for (name, error) in failed {
                    outcomes.insert(name, LeaderOutcome { result: Err(backoff.given_up(error)), is_repeated });
                }
                return outcomes;
            }
            (partitions, is_repeated) = (failed.into_iter().map(|(name, _)| name).collect(), true);
        }
    }

    /// Groups partitions by leader, preserving their order. Also returns the errors of the partitions that have no
    /// leader.
    pub(crate) async fn leaders_of<T>(
        &self,
        partitions: Vec<PartitionName>,
    ) -> (BTreeMap<BrokerAddress, Vec<PartitionName>>, Vec<(PartitionName, Result<T, ClientError>)>) {
        let mut led = BTreeMap::<_, Vec<_>>::new();
        let mut failed = Vec::new();
        for name in partitions {
            match self
                .routes
                .find(name.leader(), self.request_timeout)
                .await
                .inspect_err(|error| self.note_error(error))
            {
                Ok(leader) => led.entry(leader).or_default().push(name),
                Err(error) => failed.push((name, Err(error))),
            }
        }
        (led, failed)
    }

    /// Sends a request about `partitions` to their leader, once. After a retriable error the leader is looked up again.
    pub(crate) async fn query_leader<Q: Request, T>(
        &self,
        leader: BrokerAddress,
        request: Q,
        partitions: Vec<PartitionName>,
        versions: RangeInclusive<i16>,
        read: impl FnOnce(Q::Response) -> ByPartition<T>,
    ) -> Vec<(PartitionName, Result<T, ClientError>)> {
        let mut found = self.negotiator.send(&leader, versions.into(), &request, self.request_timeout).await.map(read);
        let results = partitions.into_iter().map(|name| {
            let refused = |refusal| ClientError::Refused { broker: leader.clone(), api: Q::KEY, refusal };
            let result = match &mut found {
                Ok(found) => found.remove(&name).unwrap_or_else(|| Err(Refusal::missing(&name))).map_err(refused),
                Err(error) => Err(error.clone()),
            };
            if let Err(error) = &result {
                self.note_error(error);
                if is_retriable(error.code()) {
                    self.routes.invalidate(name.leader(), error);
                }
            }
            (name, result)
        });
        results.collect()
    }
}

/// Groups partitions by topic, as requests list them. Adjacent partitions of the same topic share an entry.
pub(crate) fn by_topic(partitions: &[PartitionName]) -> impl Iterator<Item = (&str, &[PartitionName])> {
    partitions.chunk_by(|one, next| one.topic == next.topic).map(|names| (names[0].topic.as_str(), names))
}
