//! Recovers a damaged last write from other replicas, before this broker is elected as the last known leader.
//!
//! The other replicas would truncate that write as its followers. So the broker copies what they have beyond its log
//! end before it is unfenced. Invariant: records are copied only from a log that contains this one, judging by the
//! leader epochs, and first from the log that continues with the latest epoch.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};

use super::CONCURRENT_REPLICAS;
use super::copies::{RepairPeers, ReplicaCopyError};
use crate::partition::Partition;
use crate::partition::following::FetchedRecords;
use crate::registry::Partitions;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch};
use ottla_config::Config;
use ottla_metadata::{ClusterImage, Metadata};
use ottla_peer::Connector;
use ottla_storage::dirs::DirMaintenance;

/// How long the other replicas may take to respond. After a power failure, they are starting too.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A partition whose log may lack its last write, and what is known of its other replicas.
struct LogEndSearch {
    partition: Arc<Partition>,
    /// The brokers that have yet to respond.
    pending: Vec<BrokerId>,
    /// The brokers whose logs continue this one, each with the epoch of the next batch.
    longer: Vec<(LeaderEpoch, BrokerId)>,
}

/// Does nothing unless a data directory has lost a write.
pub(crate) async fn complete_logs(
    partitions: &Partitions,
    metadata: &Metadata,
    connector: &Connector,
    config: &Config,
) {
    let env = connector.env();
    let damaged: Vec<_> =
        partitions.log_dirs().online().filter(|it| DirMaintenance(it).has_lost_write()).cloned().collect();
    if damaged.is_empty() {
        return;
    }
    let connect = || RepairPeers::connect(connector, &metadata.image(), config, partitions.node());
    let directories: Vec<_> = damaged.iter().map(|directory| directory.id).collect();
    let mut searches = searches(partitions, &metadata.image(), &directories);
    let deadline = env.now() + REPLICA_TIMEOUT;
    loop {
        let others = connect();
        let round: Vec<_> = searches.into_iter().map(|search| search.query(&others)).collect();
        searches = stream::iter(round).buffered(CONCURRENT_REPLICAS).collect().await;
        let Some(unfinished) = searches.iter().find(|search| !search.pending.is_empty()) else { break };
        if env.now() >= deadline {
            tracing::warn!(
                partition = ?unfinished.partition, brokers = ?unfinished.pending,
                "other replicas did not respond; they will truncate any records that this broker has lost"
            );
            break;
        }
        env.sleep(RETRY_PAUSE).await;
    }
    let others = connect();
    let copies: Vec<_> = searches.into_iter().map(|search| search.copy(&others)).collect();
    stream::iter(copies).buffer_unordered(CONCURRENT_REPLICAS).count().await;
    env.priority_blocking(move || damaged.iter().for_each(|directory| DirMaintenance(directory).forget_lost_write()))
        .await;
}

fn searches(partitions: &Partitions, image: &ClusterImage, damaged: &[KafkaUuid]) -> Vec<LogEndSearch> {
    let node = partitions.node();
    let search = |partition: Arc<Partition>| {
        let registration = image.topics.by_id(partition.topic_id())?.partition(partition.index())?;
        let is_affected = registration.last_known_elr == [node] && damaged.contains(&partition.directory()?);
        let others = registration.replicas.iter().filter(|id| **id != node && image.brokers.by_id(**id).is_some());
        is_affected.then(|| LogEndSearch { partition, pending: others.copied().collect(), longer: Vec::new() })
    };
    partitions.all().into_iter().filter_map(search).collect()
}

impl LogEndSearch {
    async fn query(mut self, others: &RepairPeers) -> LogEndSearch {
        for broker in std::mem::take(&mut self.pending) {
            let Some(at) = self.partition.position_without_leader(broker) else { continue };
            match others.continuation(self.partition.id(), &at).await {
                Ok((batches, _)) => {
                    let next = ottla_records::batches(batches).map_while(Result::ok).next();
                    self.longer.extend(next.map(|(header, _)| (header.leader_epoch, broker)));
                }
                Err(ReplicaCopyError::Refused(ErrorCode::OffsetOutOfRange | ErrorCode::CorruptMessage)) => {}
                Err(_) => self.pending.push(broker),
            }
        }
        self
    }

    async fn copy(mut self, others: &RepairPeers) {
        self.longer.sort_unstable();
        for (_, broker) in self.longer.into_iter().rev() {
            if let Err(reason) = copy_log_end(&self.partition, broker, others).await {
                tracing::warn!(partition = ?self.partition, %broker, reason, "cannot copy the end of another replica");
            }
        }
    }
}

/// Appends the records that `broker` has beyond the log end.
async fn copy_log_end(partition: &Arc<Partition>, broker: BrokerId, others: &RepairPeers) -> Result<(), String> {
    let mut previous = None;
    while let Some(at) = partition.position_without_leader(broker).filter(|at| previous < Some(at.from)) {
        let response = others.continuation(partition.id(), &at).await;
        let (batches, high_watermark) = match response {
            Err(ReplicaCopyError::Refused(ErrorCode::OffsetOutOfRange)) => break,
            other => other.map_err(|why| why.describe(broker))?,
        };
        if previous.replace(at.from).is_none() && !batches.is_empty() {
            tracing::warn!(?partition, %broker, from = at.from, "copying records that only another replica has");
        }
        let records = FetchedRecords { batches, high_watermark, log_start: at.log_start };
        partition.append_from_leader(&at, records).await.map_err(|error| format!("{error:?}"))?;
    }
    Ok(())
}
