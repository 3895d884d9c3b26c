//! The health conditions of tiered storage and of jobs.
//!
//! Invariant: no message names a topic, because every principal with Describe permission on the cluster can see it.

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::health::finding::{HealthFinding, counted};
use ottla_api::{Services, summarize_tier};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{byte_size, format_duration};
use ottla_config::BrokerSettings;
use ottla_metadata::tier::{RemoteKind, TierOwnershipState};
use ottla_metadata::{ClusterImage, awaited_by};
use ottla_metrics::Condition;
use ottla_tier_format::{TierFailure, TierOperation};

/// The upload check scans all hosted partitions, so its result is cached for this multiple of the time it took.
const CACHE_TTL_FACTOR: u32 = 100;
/// The number of upload intervals after which uploads are lagging, and of restore point intervals after which the
/// restore point is out of date.
const UPLOAD_INTERVALS_MAX: i64 = 10;
const RESTORE_INTERVALS_MAX: i64 = 3;
/// The minimum lateness threshold: requests take time, however short the configured interval is.
const LATE_MS_MIN: i64 = 5000;
/// An operation that is never requested again never succeeds again, so its failure expires after this time plus two
/// intervals.
const FAILURE_EXPIRY_MS: i64 = 60_000;
const JOB_OPEN_MS_MAX: i64 = 24 * 3_600_000;

/// The cached finding about upload lag, and its expiry time.
#[derive(Default)]
pub struct TierHealth(Mutex<(Option<Instant>, Option<String>)>);

impl TierHealth {
    pub fn findings(&self, services: &Services, image: &ClusterImage) -> Vec<HealthFinding> {
        let config = services.config.load();
        let now_ms = services.env.wall_ms();
        let mut all = vec![(&Condition::JOB_OPEN, open_job(image, now_ms))];
        if let Some(tier) = services.partitions.replication().tier() {
            let settings = config.broker();
            let meters = tier.meters();
            let limit_ms = late_ms(settings.ottla_tier_restore_point_interval_ms, RESTORE_INTERVALS_MAX);
            let age_ms = meters.restore_point_ms().map(|at_ms| now_ms - at_ms).filter(|age_ms| *age_ms > limit_ms);
            all.extend([
                (&Condition::TIER_OTHER_OWNER, image.tier.owner.other.map(|it| other_owner(image, it))),
                (&Condition::TIER_FAILING, failing(&meters.failures(), settings, now_ms)),
                (&Condition::TIER_LAGGING, self.lagging(services, settings)),
                (&Condition::RESTORE_POINT_OLD, age_ms.map(|ms| format!("last written {} ago", format_duration(ms)))),
            ]);
        } else if config.has_role("broker") && needs_tier(image) {
            let details = "ottla.tier.url is not set on this broker, but topics have records in tiered storage";
            all.push((&Condition::TIER_FAILING, Some(details.into())));
        }
        all.into_iter()
            .filter_map(|(condition, details)| Some(HealthFinding { condition, details: details? }))
            .collect()
    }

    fn lagging(&self, services: &Services, settings: &BrokerSettings) -> Option<String> {
        let mut kept = self.0.lock();
        let began = services.env.now();
        if kept.0.is_none_or(|until| began >= until) {
            let limit_ms = late_ms(settings.remote_log_manager_task_interval_ms, UPLOAD_INTERVALS_MAX);
            let partitions = summarize_tier(services, None).into_iter().flat_map(|topic| topic.partitions);
            let late: Vec<_> = partitions.map(|it| it.sizes).filter(|sizes| sizes.lag_ms > limit_ms).collect();
            let details = late.iter().map(|sizes| sizes.lag_ms).max().map(|lag_ms| {
                let bytes = byte_size(late.iter().map(|sizes| sizes.lag_bytes).sum());
                format!("{bytes} in {}, overdue by {}", counted(late.len(), "partition"), format_duration(lag_ms))
            });
            *kept = (Some(began + (services.env.now() - began) * CACHE_TTL_FACTOR), details);
        }
        kept.1.clone()
    }
}

fn late_ms(interval_ms: i64, intervals: i64) -> i64 {
    interval_ms.saturating_mul(intervals).max(LATE_MS_MIN)
}

fn other_owner(image: &ClusterImage, generation: i64) -> String {
    match TierOwnershipState::of(image) {
        TierOwnershipState::Recovered(_) | TierOwnershipState::Rebuilding(_) => {
            "tiered storage metadata is being loaded from the bucket; tiered topics reject writes until loading \
             completes"
                .into()
        }
        TierOwnershipState::Adopted(_) => {
            "this restored cluster will not write to the bucket until it has checked that the original cluster has \
             stopped using the bucket"
                .into()
        }
        _ if image.tier.owner.generation == 0 => format!(
            "the bucket holds data from an earlier cluster. To recover that data, run `ottla restore-cluster` on empty \
             data directories. To use the bucket without recovering the data, set ottla.tier.take.over={generation}"
        ),
        _ => {
            format!(
                "if the cluster that owns the bucket is permanently lost, take over the bucket by setting \
                 ottla.tier.take.over={generation}"
            )
        }
    }
}

/// The failure that has lasted longest.
fn failing(failures: &[(TierOperation, TierFailure)], settings: &BrokerSettings, now_ms: WallMillis) -> Option<String> {
    let is_recent = |(work, failure): &&(TierOperation, TierFailure)| {
        let interval_ms = match work {
            TierOperation::Fetch | TierOperation::Start => 0,
            TierOperation::Copy | TierOperation::Delete | TierOperation::Rewrite => {
                settings.remote_log_manager_task_interval_ms
            }
            TierOperation::Keep | TierOperation::Audit => settings.ottla_tier_restore_point_interval_ms,
        };
        now_ms - failure.last_ms - FAILURE_EXPIRY_MS <= interval_ms.saturating_mul(2)
    };
    let (work, failure) = failures.iter().filter(is_recent).min_by_key(|(_, failure)| failure.since_ms)?;
    let work = match work {
        TierOperation::Copy => "uploads",
        TierOperation::Fetch | TierOperation::Start => "reads",
        TierOperation::Delete => "deletions",
        TierOperation::Keep => "attempts to write restore points or delete objects",
        TierOperation::Rewrite => "object rewrites",
        TierOperation::Audit => "bucket checks",
    };
    Some(format!("{work} have been failing for {}: {}", format_duration(now_ms - failure.since_ms), failure.why))
}

fn needs_tier(image: &ClusterImage) -> bool {
    image.tier.logs().take_while(|((kind, _), _)| *kind == RemoteKind::Tiered).any(|(_, log)| log.start < log.end)
}

/// Describes the oldest open job, if it has been open for too long.
fn open_job(image: &ClusterImage, now_ms: WallMillis) -> Option<String> {
    let state = image.orders.open().next().filter(|state| now_ms - state.order.given_ms > JOB_OPEN_MS_MAX)?;
    let (brokers, awaits_tier) = awaited_by(state, image);
    let awaited =
        brokers.iter().map(|broker| format!("broker {broker}")).chain(awaits_tier.then(|| "tiered storage".into()));
    let id = state.order.id;
    let age = format_duration(now_ms - state.order.given_ms);
    Some(format!("job {id} started {age} ago and is waiting for {}", awaited.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{Broker, Job, JobChange, JobKind, MetadataRecord};

    #[test]
    fn a_job_is_reported_after_a_day_until_it_is_complete() {
        let (topic_name, hashes, ends, brokers) = Default::default();
        let kind = JobKind::RotateRoot;
        let topic = KafkaUuid(0);
        let job = Job { id: 1, kind, given_ms: 0, salt: 0, topic, topic_name, hashes, ends, brokers };
        let given = MetadataRecord::Order(JobChange::Given(Arc::new(job)));
        let image = ClusterImage::default().replay(&[MetadataRecord::RegisterBroker(Broker::plain(3)), given]);
        assert_eq!(open_job(&image, JOB_OPEN_MS_MAX), None);
        let line = open_job(&image, 2 * JOB_OPEN_MS_MAX);
        assert_eq!(line.as_deref(), Some("job 1 started 2 d ago and is waiting for broker 3"));
        let image = image.replay(&[MetadataRecord::Order(JobChange::Completed { id: 1, at_ms: 1 })]);
        assert_eq!(open_job(&image, 2 * JOB_OPEN_MS_MAX), None);
    }

    #[test]
    fn a_failure_that_is_not_repeated_is_forgotten() {
        let failure = |work, since_ms| (work, TierFailure { since_ms, last_ms: 2000, why: "503".into() });
        let failures = [failure(TierOperation::Copy, 2000), failure(TierOperation::Fetch, 1000)];
        let at = |now_ms| failing(&failures, &BrokerSettings::read(&|_| None), now_ms);
        assert_eq!(at(3000).as_deref(), Some("reads have been failing for 2 s: 503"));
        assert_eq!(at(92_000).as_deref(), Some("uploads have been failing for 1 min 30 s: 503"));
        assert_eq!(at(123_000), None);
    }
}
