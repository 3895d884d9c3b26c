//! Formats mirror status for the CLI and the console, as sentences without a final period. Pure.

use std::collections::BTreeMap;

use ottla_admin::mirror_findings::offsets_text;
use ottla_admin::mirrors::{MirrorDetails, MirrorNotice, MirrorProgress, MirrorState, TopicPatterns};
use ottla_base::phrases::{counted, format_duration, grouped};
use ottla_client::diagnostics::MirrorProgressStats;

const UNKNOWN: &str = "unknown";

/// Counts topics by state, such as `3 topics MIRRORING, 1 topic FAILED`. A topic with a failed partition counts as
/// FAILED.
pub fn states(mirror: &MirrorDetails) -> String {
    let mut counts = BTreeMap::<MirrorState, usize>::new();
    for figures in mirror.topics.iter().filter_map(|topic| MirrorProgressStats::of_topics([topic])) {
        *counts.entry(figures.state).or_default() += 1;
    }
    let parts = counts.into_iter().map(|(state, count)| format!("{} {}", counted(count, "topic"), state.word()));
    Some(Vec::from_iter(parts).join(", ")).filter(|text| !text.is_empty()).unwrap_or_else(|| "no topics".into())
}

/// Table cells for the source's end offset, the local end offset, the lag and the time behind. A dash replaces a value
/// that no longer applies after the cutover.
pub fn cells(figures: &MirrorProgressStats) -> [String; 4] {
    let known = |number: Option<i64>| number.map_or_else(|| UNKNOWN.to_owned(), grouped);
    if figures.state == MirrorState::Stopped {
        return [figures.source_end.map_or("-".into(), grouped), known(figures.end), "-".into(), "-".into()];
    }
    let behind = figures.behind_ms.map_or(UNKNOWN.into(), |ms| format_duration((ms - ms % 1000) as i64));
    [known(figures.source_end), known(figures.end), known(figures.lag), behind]
}

/// A one-line summary of the topic states and the lag.
pub fn progress(mirror: &MirrorDetails) -> String {
    let lag = MirrorProgressStats::of_topics(&mirror.topics).and_then(|figures| figures.lag);
    format!("{}, lag {}", states(mirror), lag.map_or(UNKNOWN.into(), grouped))
}

/// A notice, prefixed with the topic, group or area that it concerns.
pub fn notice(notice: &MirrorNotice) -> String {
    match (&notice.group, &notice.topic) {
        (Some(group), _) => format!("group {group}: {}", notice.text),
        (None, Some(topic)) => format!("topic {topic}: {}", notice.text),
        (None, None) => format!("{}: {}", notice.area, notice.text),
    }
}

/// When the source last responded, and how many groups have their offsets synced.
pub fn syncing(mirror: &MirrorDetails) -> String {
    let Some(sync) = &mirror.sync else {
        return "The sync status of topics, settings and groups is unknown: no broker has reported it".into();
    };
    match sync.answered_ms {
        None => "The source has not responded yet".into(),
        Some(ms) => {
            let ago = format_duration(ms as i64);
            let groups = counted(sync.groups, "group");
            format!("The source last responded {ago} ago. Offsets are synced for {groups}")
        }
    }
}

/// Describes the patterns that select which new source topics are mirrored.
pub fn started(mirror: &MirrorDetails) -> String {
    let one = |TopicPatterns { include, exclude }: &TopicPatterns| {
        let include = if include.is_empty() { ".*".into() } else { include.join(",") };
        if exclude.is_empty() { include } else { format!("{include} except {}", exclude.join(",")) }
    };
    match mirror.started.as_slice() {
        [] => "New topics are not mirrored".into(),
        started => {
            format!("New topics are mirrored if they match {}", Vec::from_iter(started.iter().map(one)).join(" or "))
        }
    }
}

/// The known losses that a forced cutover of these topics would cause.
pub fn losses(mirror: &MirrorDetails) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut unsure = 0_usize;
    for topic in mirror.topics.iter().filter(|topic| topic.state != MirrorState::Stopped) {
        for partition in &topic.partitions {
            let name = format!("{}-{}", topic.name, partition.partition);
            let MirrorProgress { high_watermark, source_end, lag, open_transaction, .. } =
                partition.progress.clone().unwrap_or_default();
            unsure += usize::from(lag.is_none());
            let left = source_end.map(|end| high_watermark..end).filter(|left| !left.is_empty());
            sentences.extend(left.map(|left| format!("{name}: {} will not be copied", offsets_text(&left))));
            let aborted = |first| format!("{name}: open transactions will be aborted, starting at offset {first}");
            sentences.extend(open_transaction.map(aborted));
        }
    }
    if unsure > 0 {
        let unsure = counted(unsure, "partition");
        sentences.push(format!(
            "Lag is unknown for {unsure}. A forced cutover skips any records that have not been copied yet"
        ));
    }
    sentences.extend(unresolved(mirror));
    sentences
}

/// The ACLs, users and topic settings that differ from the source's, and that a cutover without force waits for.
pub fn unresolved(mirror: &MirrorDetails) -> impl Iterator<Item = String> {
    let notices = mirror.sync.iter().flat_map(|sync| &sync.notices);
    notices.filter(|it| it.is_incomplete && ["acls", "users", "settings"].contains(&&*it.area)).map(notice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::mirrors::{MirroredPartitionStatus, MirroredTopicStatus};

    #[test]
    fn a_forced_stop_names_what_is_known_to_be_lost_and_counts_the_rest() {
        let progress = |source_end, lag, open_transaction| {
            Some(MirrorProgress { high_watermark: 5, source_end, lag, open_transaction, ..Default::default() })
        };
        let all = [progress(Some(5), Some(0), None), progress(Some(8), None, Some(3)), None];
        let partition = |(partition, progress)| MirroredPartitionStatus { partition, progress, ..Default::default() };
        let partitions = (0..).zip(all).map(partition).collect();
        let topics = vec![MirroredTopicStatus { name: "t".into(), partitions, ..Default::default() }];
        let mirror = MirrorDetails { topics, ..Default::default() };
        let wanted = [
            "t-1: offsets 5 to 7 will not be copied",
            "t-1: open transactions will be aborted, starting at offset 3",
            "Lag is unknown for 2 partitions. A forced cutover skips any records that have not been copied yet",
        ];
        assert_eq!(losses(&mirror), wanted);
        assert_eq!(super::progress(&mirror), "1 topic MIRRORING, lag unknown");
    }
}
