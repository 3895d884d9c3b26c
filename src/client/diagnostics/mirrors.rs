//! Merges the mirror status reported by all brokers, and computes the progress of mirrored topics and partitions.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::mirrors::{
    MirrorDetails, MirrorState, MirroredPartitionStatus, MirroredTopicStatus, MirrorsReport, MirrorsRequest,
};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::Offset;

/// The mirrors of a cluster. States come from the broker with the newest metadata, and progress from each partition
/// leader.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterMirrors {
    pub metadata_offset: Offset,
    pub mirrors: Vec<MirrorDetails>,
    pub silent: Vec<UnresponsiveNode>,
}

/// The progress of one or more partitions. `None` means unknown, and a total is known only if all its parts are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MirrorProgressStats {
    /// For several partitions, the first of FAILED, MIRRORING, PAUSED, STOPPING and STOPPED that any of them has.
    pub state: MirrorState,
    pub source_end: Option<Offset>,
    /// After the cutover, the copy's end offset at the time of the cutover.
    pub end: Option<Offset>,
    pub lag: Option<i64>,
    pub behind_ms: Option<u64>,
}

impl KafkaClient {
    /// All mirrors, without the topics and groups that this client may not describe.
    pub async fn mirrors(&self) -> Result<ClusterMirrors, ClientError> {
        Ok(ClusterMirrors::joined(self.ask_all(&MirrorsRequest {}).await?))
    }
}

impl ClusterMirrors {
    fn joined(BrokerResponses { answers: mut responses, silent }: BrokerResponses<MirrorsReport>) -> ClusterMirrors {
        responses.sort_by_key(|(_, report)| report.metadata_offset);
        let MirrorsReport { metadata_offset, mut mirrors } = responses.pop().unwrap_or_default().1;
        // If two brokers both claim to be the leader, the one with the newer metadata wins.
        for other in responses.into_iter().rev().flat_map(|(_, report)| report.mirrors) {
            if let Some(mirror) = mirrors.iter_mut().find(|mirror| mirror.name == other.name) {
                complete(mirror, other);
            }
        }
        ClusterMirrors { metadata_offset, mirrors, silent }
    }
}

impl MirrorProgressStats {
    pub fn of_partition(partition: &MirroredPartitionStatus) -> MirrorProgressStats {
        let state = partition.state;
        let progress = partition.progress.as_ref();
        if state == MirrorState::Stopped {
            let end = partition.stop_offset.filter(|offset| *offset >= 0);
            return MirrorProgressStats {
                state,
                source_end: partition.late_end,
                end,
                lag: Some(0),
                behind_ms: Some(0),
            };
        }
        MirrorProgressStats {
            state,
            source_end: progress.and_then(|progress| progress.source_end),
            end: progress.map(|progress| progress.high_watermark),
            lag: progress.and_then(|progress| progress.lag),
            behind_ms: progress.map(|progress| progress.behind_ms),
        }
    }

    /// Aggregates all partitions of these topics: the totals, and the longest time behind. Stopped partitions add no
    /// lag.
    pub fn of_topics<'a>(topics: impl IntoIterator<Item = &'a MirroredTopicStatus>) -> Option<MirrorProgressStats> {
        let sum = |one: Option<i64>, other: Option<i64>| Some(one?.saturating_add(other?));
        let partitions = topics.into_iter().flat_map(|topic| &topic.partitions);
        partitions.map(MirrorProgressStats::of_partition).reduce(|one, other| MirrorProgressStats {
            state: std::cmp::min_by_key(one.state, other.state, |state| (*state != MirrorState::Failed, *state)),
            source_end: sum(one.source_end, other.source_end),
            end: sum(one.end, other.end),
            lag: sum(one.lag, other.lag),
            behind_ms: one.behind_ms.zip(other.behind_ms).map(|(one, other)| one.max(other)),
        })
    }
}

/// Adds what only the `other` broker knows.
fn complete(mirror: &mut MirrorDetails, other: MirrorDetails) {
    mirror.copied_bytes += other.copied_bytes;
    mirror.sync = mirror.sync.take().or(other.sync);
    let mut told: BTreeMap<_, _> = other.topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
    for topic in mirror.topics.iter_mut().filter(|topic| topic.state != MirrorState::Stopped) {
        for (partition, told) in topic.partitions.iter_mut().zip(told.remove(&topic.name).unwrap_or_default()) {
            partition.progress = partition.progress.take().or(told.progress);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::mirrors::MirrorProgress;

    /// A report of one topic, from a broker that leads the partitions with a lag.
    fn report(metadata_offset: Offset, state: MirrorState, lags: [Option<i64>; 2]) -> (i32, MirrorsReport) {
        let partitions = lags.map(|lag| {
            let progress = lag.map(|_| MirrorProgress { lag, ..Default::default() });
            MirroredPartitionStatus { state, progress, ..Default::default() }
        });
        let topics = vec![MirroredTopicStatus { state, partitions: partitions.into(), ..Default::default() }];
        (0, MirrorsReport { metadata_offset, mirrors: vec![MirrorDetails { topics, ..Default::default() }] })
    }

    fn state_and_lag(responses: Vec<(i32, MirrorsReport)>) -> (MirrorState, Option<i64>) {
        let joined = ClusterMirrors::joined(BrokerResponses { answers: responses, silent: Vec::new() });
        MirrorProgressStats::of_topics(&joined.mirrors[0].topics).map(|figures| (figures.state, figures.lag)).unwrap()
    }

    #[test]
    fn the_newest_report_counts_and_a_lag_without_its_leader_is_unknown() {
        let new = report(9, MirrorState::Stopping, [Some(1), None]);
        let old = report(8, MirrorState::Mirroring, [Some(50), Some(2)]);
        assert_eq!(state_and_lag(vec![new.clone(), old]), (MirrorState::Stopping, Some(3)));
        assert_eq!(state_and_lag(vec![new]), (MirrorState::Stopping, None));
    }
}
