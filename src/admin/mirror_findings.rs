//! Problems with a mirror's partitions, as messages shared by the CLI, the console and health checks. Pure.

use std::fmt;
use std::ops::Range;

use crate::mirrors::{MirrorDetails, MirroredPartitionStatus, MirroredTopicStatus};
use ottla_base::ids::{Offset, PartitionIndex};

/// The kinds of problem, most severe first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MirrorProblemKind {
    /// Records reached the source after a cutover that was not forced.
    Late,
    Failed,
    /// The last fetch failed and is being retried.
    Unfetched,
    /// The source has records beyond a forced cutover.
    LeftBehind,
}

/// A problem with one partition.
#[derive(Clone, Debug)]
pub struct MirrorFinding<'a> {
    pub trouble: MirrorProblemKind,
    pub topic: &'a str,
    pub partition: PartitionIndex,
    /// The message, without its final full stop.
    pub text: String,
}

impl MirrorDetails {
    /// Returns at most one finding for each partition, most severe first.
    pub fn findings(&self) -> Vec<MirrorFinding<'_>> {
        let of_topics = self.topics.iter().flat_map(|topic| topic.partitions.iter().filter_map(|it| topic.finding(it)));
        let mut findings = Vec::from_iter(of_topics);
        findings.sort_by_key(|finding| finding.trouble);
        findings
    }
}

impl MirroredTopicStatus {
    /// Returns the most severe problem of one of the topic's partitions.
    pub fn finding(&self, of: &MirroredPartitionStatus) -> Option<MirrorFinding<'_>> {
        let (trouble, text) = match (of.late_offsets(), &of.failure) {
            (Some(_), _) if of.stop_offset < Some(0) && self.is_forced => {
                let end = of.late_end.unwrap_or_default();
                (
                    MirrorProblemKind::LeftBehind,
                    format!(
                        "records may be missing because the partition had no leader during the forced cutover. The \
                         partition's end offset at the source is {end}"
                    ),
                )
            }
            (Some(late), _) if self.is_forced => (
                MirrorProblemKind::LeftBehind,
                format!("the forced cutover left {} uncopied at the source", offsets_text(&late)),
            ),
            (Some(late), _) => {
                let late = offsets_text(&late);
                (
                    MirrorProblemKind::Late,
                    format!("{late} reached the source after the cutover and will not be copied to this cluster"),
                )
            }
            (None, Some(failure)) => (MirrorProblemKind::Failed, failure.trim_end_matches('.').to_owned()),
            (None, None) => {
                let error = of.progress.as_ref()?.error.as_ref()?;
                (MirrorProblemKind::Unfetched, format!("the last fetch failed: {error}"))
            }
        };
        Some(MirrorFinding { trouble, topic: &self.name, partition: of.partition, text })
    }
}

impl MirroredPartitionStatus {
    /// The offsets that the source has beyond the cutover.
    pub fn late_offsets(&self) -> Option<Range<Offset>> {
        Some(self.stop_offset.unwrap_or(0).max(0)..self.late_end?)
    }
}

impl fmt::Display for MirrorFinding<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}: {}", self.topic, self.partition, self.text)
    }
}

/// Formats a range as `offset 7` or `offsets 7 to 9`, with both ends inclusive.
pub fn offsets_text(offsets: &Range<Offset>) -> String {
    match offsets.end - 1 {
        last if last == offsets.start => format!("offset {last}"),
        last => format!("offsets {} to {last}", offsets.start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_beyond_a_stop_are_late_unless_it_was_forced() {
        let found = |is_forced, stop, end| {
            let topic = MirroredTopicStatus { name: "t".into(), is_forced, ..Default::default() };
            let partition = MirroredPartitionStatus { stop_offset: Some(stop), late_end: end, ..Default::default() };
            topic.finding(&partition).map(|finding| format!("{:?} {finding}", finding.trouble)).unwrap_or_default()
        };
        assert_eq!(found(false, 7, None), "");
        assert!(found(false, 7, Some(10)).starts_with("Late t-0: offsets 7 to 9 reached the source"));
        assert_eq!(found(true, 7, Some(8)), "LeftBehind t-0: the forced cutover left offset 7 uncopied at the source");
        assert!(found(true, -1, Some(8)).contains("no leader"));
    }
}
