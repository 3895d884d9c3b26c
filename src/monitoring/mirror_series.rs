//! The metrics of cluster mirrors. There are none if no mirror exists.
//!
//! Invariant: only a partition's leader reports its series, and only the broker that syncs a mirror reports the
//! mirror-wide series, so that a sum over all nodes is correct. Series with unknown values are omitted.

use super::series::set;
use ottla_admin::mirrors::{MirrorDetails, MirrorState, MirrorSyncStatus};
use ottla_api::Services;
use ottla_metrics as table;

const AREAS: [&str; 6] = ["source", "topics", "settings", "acls", "quotas", "groups"];

pub fn collect(services: &Services) {
    for mirror in services.mirrors.get().into_iter().flat_map(|desk| (desk.report)().mirrors) {
        set(&table::MIRROR_BYTES, &[&mirror.name], mirror.copied_bytes as f64);
        led_partitions(&mirror);
        mirror.sync.iter().for_each(|sync| whole(&mirror, sync));
    }
}

fn led_partitions(mirror: &MirrorDetails) {
    for topic in &mirror.topics {
        for (index, progress) in topic.partitions.iter().filter_map(|it| Some((it.partition, it.progress.as_ref()?))) {
            let labels: &[&str] = &[&mirror.name, &topic.name, &index.to_string()];
            set(&table::MIRROR_BEHIND, labels, progress.behind_ms as f64 / 1000.0);
            progress.lag.into_iter().for_each(|lag| set(&table::MIRROR_LAG, labels, lag as f64));
        }
    }
}

fn whole(mirror: &MirrorDetails, sync: &MirrorSyncStatus) {
    use MirrorState::{Failed, Mirroring, Paused, Stopped, Stopping};
    let name = mirror.name.as_str();
    for state in [Mirroring, Paused, Stopping, Stopped, Failed] {
        let partitions = mirror.topics.iter().flat_map(|topic| &topic.partitions).filter(|it| it.state == state);
        set(&table::MIRROR_PARTITIONS, &[name, state.word()], partitions.count() as f64);
    }
    for (stop, is_forced) in [("drained", false), ("forced", true)] {
        let partitions = mirror.topics.iter().filter(|it| it.is_forced == is_forced).flat_map(|it| &it.partitions);
        let late: i64 = partitions.filter_map(|it| it.late_offsets()).map(|late| late.end - late.start).sum();
        set(&table::MIRROR_LATE, &[name, stop], late as f64);
    }
    for area in AREAS {
        let errors = sync.notices.iter().filter(|notice| notice.is_error && notice.area == area);
        set(&table::MIRROR_SYNC_ERRORS, &[name, area], errors.count() as f64);
    }
    sync.answered_ms.into_iter().for_each(|ms| set(&table::MIRROR_SILENCE, &[name], ms as f64 / 1000.0));
}
