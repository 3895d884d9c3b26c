//! Commits the offsets of one source group in this cluster, or reports why it leaves them unchanged.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::ends::PartitionEnds;
use super::offset_guard::OffsetGuard;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_client::{
    ClientError, GroupListing, KafkaClient, ListedGroupType, PartitionName, StoredCommit, StoredCommits,
};
use ottla_metadata::ClusterImage;

/// The kind of round in which offsets are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupRound {
    Ordinary,
    /// The last round before a cutover. Every group is compared, and none may have offsets in an open transaction.
    Last,
    /// A forced cutover, without the source. No offset may lie beyond the end of its copy.
    Forced,
}

/// A group of the source.
pub struct SourceGroupState {
    pub listing: GroupListing,
    /// The group's commits at the source, for the topics that are copied.
    pub commits: StoredCommits,
    /// What this task has last committed here.
    pub written: PartitionEnds,
    /// Earlier commits that the copy had not reached yet. They are kept because a copy that always lags would never
    /// reach the newest commit.
    pub awaited: StoredCommits,
    /// When all of the group's offsets were last confirmed or committed here; `None` if one has changed since.
    pub settled: Option<Instant>,
}

impl SourceGroupState {
    pub fn new(listing: GroupListing) -> SourceGroupState {
        let (commits, written, awaited) = Default::default();
        SourceGroupState { listing, commits, written, awaited, settled: None }
    }

    /// The partitions for which `guard` holds back a change of the offsets `here`.
    pub fn held_by(&self, guard: &OffsetGuard, here: &PartitionEnds) -> Vec<PartitionName> {
        let new = |name| self.commits.get(name).map(|commit| commit.offset);
        let names = self.commits.keys().chain(self.written.keys());
        names.filter(|name| guard.holds(name, here.get(*name).copied(), new(*name))).cloned().collect()
    }
}

/// What to do with one offset from the source.
#[derive(PartialEq, Eq, Debug)]
enum OffsetAction {
    Commit(Offset),
    /// The group has consumed further in this cluster.
    Keep,
    Wait,
}

/// Decides what to do with a source offset. `own` is the offset that the group itself has committed here, and `end` is
/// the end offset of the copy, if known.
fn fate(source: Offset, own: Option<Offset>, end: Option<Offset>, round: GroupRound) -> OffsetAction {
    match (end, round) {
        _ if own > Some(source) => OffsetAction::Keep,
        (Some(end), GroupRound::Forced) => OffsetAction::Commit(source.min(end)),
        // The copy is complete, so such an offset lies beyond the end at the source too.
        (Some(_), GroupRound::Last) => OffsetAction::Commit(source),
        (Some(end), GroupRound::Ordinary) if source <= end => OffsetAction::Commit(source),
        _ => OffsetAction::Wait,
    }
}

/// Commits offsets in this cluster, in one round.
pub struct OffsetWriter<'a> {
    pub local: &'a KafkaClient,
    pub image: &'a ClusterImage,
    pub ends: PartitionEnds,
    /// The groups that have had members here, and the topics that are in cutover.
    pub joined: BTreeSet<String>,
    pub stopping: BTreeSet<String>,
    pub round: GroupRound,
}

/// The partitions for which a group did not receive the source's offset.
#[derive(Default)]
pub struct SkippedOffsets {
    pub waiting: Vec<PartitionName>,
    /// See [`OffsetGuard::holds`].
    pub held: Vec<PartitionName>,
    /// For each topic, why the group keeps a different offset here.
    pub kept: BTreeMap<String, String>,
}

impl OffsetWriter<'_> {
    fn round_of(&self, name: &PartitionName) -> GroupRound {
        if self.stopping.contains(&name.topic) { self.round } else { GroupRound::Ordinary }
    }

    /// The offsets that a group has in this cluster.
    pub async fn stored(&self, listing: &GroupListing) -> Result<PartitionEnds, ClientError> {
        match self.local.offsets_of_group(listing).await {
            Err(why) if why.code() == ErrorCode::GroupIdNotFound => Ok(PartitionEnds::new()),
            kept => Ok(kept?.into_iter().map(|(name, kept)| (name, kept.offset)).collect()),
        }
    }

    /// Deletes the offsets that the source no longer has, unless the group has moved them here. Returns those that
    /// `guard` holds.
    async fn delete_removed(
        &self,
        seen: &mut SourceGroupState,
        here: &PartitionEnds,
        guard: &OffsetGuard,
    ) -> Result<Vec<PartitionName>, ClientError> {
        // The last round does not see all offsets of the topics that are still being mirrored.
        let is_gone = |name: &PartitionName| !seen.commits.contains_key(name) && self.round_of(name) == self.round;
        let unmoved = seen.written.iter().filter(|(name, offset)| is_gone(name) && here.get(*name) == Some(*offset));
        let (held, unmoved): (BTreeSet<_>, BTreeSet<_>) =
            unmoved.map(|(name, _)| name.clone()).partition(|name| guard.holds(name, here.get(name).copied(), None));
        if !unmoved.is_empty() && seen.listing.family != ListedGroupType::Share {
            // The deletion is rejected for a partition that members are consuming here, so they keep the offset.
            self.local.delete_offsets(&seen.listing.id, &Vec::from_iter(unmoved)).await?;
        }
        seen.written.retain(|name, _| !is_gone(name) || held.contains(name));
        Ok(Vec::from_iter(held))
    }

    /// Decides which of a group's offsets to commit, and which to leave as they are `here`.
    fn plan(
        &self,
        seen: &mut SourceGroupState,
        here: &PartitionEnds,
        guard: &OffsetGuard,
    ) -> (StoredCommits, SkippedOffsets) {
        let id = &seen.listing.id;
        let is_share = seen.listing.family == ListedGroupType::Share;
        let mut commits = StoredCommits::new();
        let mut left = SkippedOffsets::default();
        for (name, newest) in &seen.commits {
            let here = here.get(name).copied();
            let end = self.ends.get(name).copied();
            // The mirror's own commit makes a share group look as if it had had members.
            let written = seen.written.get(name).copied();
            let is_own =
                |here: &Offset| written.as_ref().map_or(!is_share && self.joined.contains(id), |it| it != here);
            let decide = |commit: &StoredCommit| fate(commit.offset, here.filter(is_own), end, self.round_of(name));
            let earlier = seen.awaited.remove(name).filter(|earlier| earlier.offset <= newest.offset);
            let mut commit = newest;
            if decide(newest) == OffsetAction::Wait {
                left.waiting.push(name.clone());
                commit = earlier.as_ref().unwrap_or(newest);
                let awaited = if decide(commit) == OffsetAction::Wait { commit } else { newest };
                seen.awaited.insert(name.clone(), awaited.clone());
            }
            let is_clamped = self.round == GroupRound::Forced && here > end;
            match decide(commit) {
                OffsetAction::Commit(offset) if !is_clamped && guard.holds(name, here, Some(offset)) => {
                    left.held.push(name.clone());
                }
                // Setting the start offset again would make a share group forget the records that it has completed
                // beyond it.
                OffsetAction::Commit(offset) if is_share && here == Some(offset) => {
                    seen.written.insert(name.clone(), offset);
                }
                OffsetAction::Commit(offset) => {
                    // A consumer would wait for an epoch that this cluster has not reached.
                    let own = self.image.topics.by_name(&name.topic).and_then(|it| it.partition(name.partition));
                    let is_known =
                        |epoch: &i32| offset == commit.offset && own.is_some_and(|own| *epoch < own.leader_epoch);
                    let leader_epoch = commit.leader_epoch.filter(is_known);
                    let metadata = commit.metadata.clone();
                    commits.insert(name.clone(), StoredCommit { offset, leader_epoch, metadata });
                }
                OffsetAction::Keep => {
                    let here = here.unwrap_or(-1);
                    let source = commit.offset;
                    let why = format!("the offset for {name} is {here} in this cluster but {source} at the source");
                    left.kept.insert(name.topic.clone(), why);
                }
                OffsetAction::Wait => {}
            }
        }
        (commits, left)
    }

    pub async fn commit(
        &self,
        seen: &mut SourceGroupState,
        here: Result<PartitionEnds, ClientError>,
        guard: &OffsetGuard,
    ) -> Result<SkippedOffsets, (ErrorCode, String)> {
        let failed = |why: ClientError| (why.code(), String::from(why));
        let here = here.map_err(failed)?;
        let undeleted = self.delete_removed(seen, &here, guard).await.map_err(failed)?;
        let (commits, mut left) = self.plan(seen, &here, guard);
        left.held.extend(undeleted);
        let id = &seen.listing.id;
        let is_share = seen.listing.family == ListedGroupType::Share;
        let offsets: PartitionEnds = commits.iter().map(|(name, it)| (name.clone(), it.offset)).collect();
        // If the response is lost, the offset found here later may be either the old or the new one.
        seen.written.retain(|name, _| !offsets.contains_key(name));
        let codes = match is_share {
            _ if commits.is_empty() => return Ok(left),
            true => self.local.alter_share_offsets(id, &offsets).await,
            false => self.local.alter_commits(id, &commits).await,
        };
        let rejected = match codes {
            Ok(codes) => codes
                .into_iter()
                .find(|(_, code)| code.is_error())
                .map(|(name, code)| (code, format!("this cluster returned {} for {name}", code.name()))),
            Err(why) => Some(failed(why)),
        };
        match rejected {
            Some((ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup, _)) => {
                let differing = offsets.iter().filter(|(name, offset)| here.get(*name) != Some(*offset));
                let why = |name| format!("cannot copy the offset for {name}: the group has members in this cluster");
                left.kept.extend(differing.map(|(name, _)| (name.topic.clone(), why(name))));
                return Ok(left);
            }
            Some(failure) => return Err(failure),
            None => {}
        }
        seen.written.extend(offsets);
        Ok(left)
    }
}

#[cfg(test)]
mod tests {
    use super::OffsetAction::{Commit, Keep, Wait};
    use super::*;

    #[test]
    fn an_offset_waits_for_the_copy_and_leaves_the_progress_of_its_group_here() {
        let ordinary = |source, own, end| fate(source, own, end, GroupRound::Ordinary);
        assert_eq!([9, 10, 11].map(|source| ordinary(source, None, Some(10))), [Commit(9), Commit(10), Wait]);
        assert_eq!(ordinary(5, None, None), Wait, "the end is not known");
        assert_eq!([5, 9].map(|source| ordinary(source, Some(8), Some(10))), [Keep, Commit(9)]);
        assert_eq!(fate(12, Some(8), Some(10), GroupRound::Last), Commit(12));
        assert_eq!(fate(12, Some(8), Some(10), GroupRound::Forced), Commit(10));
    }
}
