//! Reports records that the source deleted during the initial copy, and unread records that retention would delete
//! after the cutover. Kafka deletes only whole segments, so a low-traffic topic holds far more data there than its
//! retention settings imply.

use std::collections::BTreeMap;

use super::groups::GroupCopier;
use super::notices::{NoticeCategory, Notices};
use crate::link::MirrorLink;
use ottla_admin::mirrors::{MirrorNotice, RetentionForecast};
use ottla_base::ids::DELAY_GROUP_PREFIX;
use ottla_base::phrases::counted;
use ottla_client::{KafkaClient, PartitionName};

/// Publishes notices about skipped and expiring records. They never block a cutover.
pub async fn announce(link: &MirrorLink, local: &KafkaClient, groups: &GroupCopier) {
    let Ok(all) = local.mirrors().await else { return };
    let mut notices = Notices::of(NoticeCategory::Retention);
    let mut forecasts = BTreeMap::new();
    for topic in all.mirrors.iter().filter(|mirror| mirror.name == link.name).flat_map(|mirror| &mirror.topics) {
        let reported = || topic.partitions.iter().filter_map(|it| Some((it.partition, it.progress.as_ref()?)));
        let expiring = reported().filter_map(|(index, it)| Some((index, it.expiring.as_ref()?)));
        forecasts.extend(expiring.map(|(index, forecast)| (PartitionName::new(&topic.name, index), forecast)));
        if let skipped @ 1.. = reported().map(|(_, progress)| progress.skipped).sum::<i64>() {
            let why = format!(
                "the mirror skipped {} during the initial copy, because the source had already deleted the records",
                counted(skipped, "offset")
            );
            notices.leave_out(Some(&topic.name), why);
        }
    }
    for (group, commits) in
        groups.commits().filter(|(id, _)| !forecasts.is_empty() && !id.starts_with(DELAY_GROUP_PREFIX))
    {
        let mut by_topic: BTreeMap<&str, (i64, RetentionForecast)> = BTreeMap::new();
        for (name, commit) in commits {
            let Some(forecast) = forecasts.get(name) else { continue };
            let (unread, limits) = by_topic.entry(&name.topic).or_default();
            *unread += forecast.unread(commit.offset);
            (limits.by_time, limits.by_size) = (limits.by_time | forecast.by_time, limits.by_size | forecast.by_size);
        }
        for (topic, (unread, limits)) in by_topic.into_iter().filter(|(_, (unread, _))| *unread > 0) {
            let text = format!(
                "after cutover, retention will delete {} of {topic} that the group has not read. To keep these \
                 records, set {} on the source topic; the mirror copies the setting to this cluster",
                counted(unread, "record"),
                limits.remedy()
            );
            let notice = NoticeCategory::Retention.error(Some(topic), text);
            notices.add(MirrorNotice { is_error: false, group: Some(group.to_owned()), ..notice }, false);
        }
    }
    let _ = notices.publish(link);
}
