//! The health conditions of mirrors: late records, failed partitions, and an unreadable source.

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::health::finding::{HealthFinding, counted};
use ottla_admin::mirror_findings::{MirrorFinding, MirrorProblemKind};
use ottla_admin::mirrors::{MirrorDetails, MirrorProgress, MirrorState, MirroredPartitionStatus};
use ottla_api::Services;
use ottla_metrics::{Condition, MIRROR_INCOMPLETE};

/// A report scans all mirrored partitions, so its findings are cached for this multiple of the time it took.
const CACHE_TTL_FACTOR: u32 = 100;
/// The maximum number of partitions that a line lists by name. The rest are only counted.
const NAMED_MAX: usize = 3;
/// A leader change on the source cluster makes fetches fail for less time than this.
const FETCH_STALL_MS_MAX: u64 = 10_000;

/// The cached findings and their expiry time.
#[derive(Default)]
pub struct MirrorHealth(Mutex<(Option<Instant>, Vec<HealthFinding>)>);

impl MirrorHealth {
    /// Returns at most one finding per condition and mirror.
    pub fn findings(&self, services: &Services) -> Vec<HealthFinding> {
        let mut kept = self.0.lock();
        let began = services.env.now();
        if let Some(desk) = services.mirrors.get().filter(|_| kept.0.is_none_or(|until| began >= until)) {
            let found = (desk.report)().mirrors.iter().flat_map(of_mirror).collect();
            *kept = (Some(began + (services.env.now() - began) * CACHE_TTL_FACTOR), found);
        }
        kept.1.clone()
    }
}

fn of_mirror(mirror: &MirrorDetails) -> Vec<HealthFinding> {
    let findings = mirror.findings();
    let having = |trouble| named(findings.iter().filter(|finding| finding.trouble == trouble).cloned());
    let all = [
        (&Condition::MIRROR_LATE, having(MirrorProblemKind::Late)),
        (&Condition::MIRROR_FAILED, having(MirrorProblemKind::Failed)),
        (&Condition::MIRROR_SOURCE_SILENT, source_error(mirror).or_else(|| fetch_stall_message(mirror))),
        (&MIRROR_INCOMPLETE, incomplete(mirror)),
    ];
    let finding = |(condition, details): (_, Option<String>)| {
        Some(HealthFinding { condition, details: format!("mirror {}: {}", mirror.name, details?) })
    };
    all.into_iter().filter_map(finding).collect()
}

/// The error from the source cluster, if any. The source may be shut down once the mirror's topics are stopped or
/// paused.
fn source_error(mirror: &MirrorDetails) -> Option<String> {
    let error = mirror.sync.as_ref()?.notices.iter().find(|notice| notice.is_error && notice.area == "source")?;
    let is_needed = mirror.topics.iter().any(|topic| is_fetched(topic.state));
    is_needed.then(|| error.text.clone())
}

/// Summarizes what was not copied. Does not name topics or groups, because the viewer may not have permission to
/// describe them.
fn incomplete(mirror: &MirrorDetails) -> Option<String> {
    let is_active = !mirror.started.is_empty() || mirror.topics.iter().any(|topic| topic.state != MirrorState::Stopped);
    let lacking = mirror.sync.as_ref()?.notices.iter().filter(|it| it.is_incomplete && it.area != "source");
    let areas: Vec<&str> = lacking.filter(|_| is_active).map(|notice| notice.area.as_str()).collect();
    let of_area = |same: &[&str]| format!("{} in {}", counted(same.len(), "error"), same[0]);
    (!areas.is_empty()).then(|| Vec::from_iter(areas.chunk_by(|one, next| one == next).map(of_area)).join(", "))
}

fn fetch_stall_message(mirror: &MirrorDetails) -> Option<String> {
    let is_long = |progress: &MirrorProgress| progress.behind_ms > FETCH_STALL_MS_MAX;
    let is_stuck = |it: &&MirroredPartitionStatus| is_fetched(it.state) && it.progress.as_ref().is_some_and(is_long);
    let topics = mirror.topics.iter();
    named(topics.flat_map(|topic| topic.partitions.iter().filter(is_stuck).filter_map(move |it| topic.finding(it))))
}

fn is_fetched(state: MirrorState) -> bool {
    matches!(state, MirrorState::Mirroring | MirrorState::Stopping)
}

fn named<'a>(mut findings: impl Iterator<Item = MirrorFinding<'a>>) -> Option<String> {
    let mut parts = Vec::from_iter(findings.by_ref().take(NAMED_MAX).map(|finding| finding.to_string()));
    parts.extend(Some(findings.count()).filter(|more| *more > 0).map(|more| counted(more, "other partition")));
    (!parts.is_empty()).then(|| parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::mirrors::{MirrorNotice, MirrorSyncStatus, MirroredTopicStatus};

    /// The conditions of a mirror with one partition, whose source does not answer.
    fn conditions(state: MirrorState, is_forced: bool, late_end: Option<i64>) -> Vec<&'static str> {
        let partitions = vec![MirroredPartitionStatus { state, late_end, ..Default::default() }];
        let topics = vec![MirroredTopicStatus { state, is_forced, partitions, ..Default::default() }];
        let notices = vec![MirrorNotice { area: "source".into(), is_error: true, ..Default::default() }];
        let sync = Some(MirrorSyncStatus { notices, ..Default::default() });
        of_mirror(&MirrorDetails { topics, sync, ..Default::default() }).iter().map(|it| it.condition.name).collect()
    }

    #[test]
    fn after_a_stop_only_late_records_count_and_after_a_forced_one_nothing() {
        assert_eq!(conditions(MirrorState::Mirroring, false, None), ["mirror_source_silent"]);
        assert_eq!(conditions(MirrorState::Stopped, false, Some(3)), ["mirror_late_records"]);
        assert_eq!(conditions(MirrorState::Stopped, true, Some(3)), [""; 0]);
    }
}
