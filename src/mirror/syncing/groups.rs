//! Copies the committed offsets of the source's groups, and their settings.
//!
//! Invariants: an offset is committed here only when the copy has reached it, and never for a group that has members
//! here. It moves back only if it has done so at the source: a group that has read on here repeats nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::ends::{PartitionEnds, known_ends};
use super::notices::{Area, Notices};
use super::topic_settings::alter;
use crate::link::MirrorLink;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_base::sabotage;
use ottla_client::{
    ClientError, ConfigResource, ConfigSource, GroupFamily, GroupListing, KafkaClient, PartitionName, StoredCommit,
    StoredCommits,
};
use ottla_facts::mirrors::MirrorNotice;
use ottla_metadata::{ClusterImage, MirroredTopic, ResourceKind};

const GROUPS_AT_ONCE: usize = 64;

/// Which copy of the offsets this is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupRound {
    Ordinary,
    /// Before a stop: every group is compared, and none may have offsets in an open transaction.
    Last,
}

/// What this broker has seen of the source's groups.
#[derive(Default)]
pub struct GroupCopier(BTreeMap<String, SeenGroup>);

struct SeenGroup {
    listing: GroupListing,
    /// Of the topics that are copied.
    commits: StoredCommits,
    /// The partitions whose offset has moved back at the source, and not yet here.
    rewound: BTreeSet<PartitionName>,
    /// When all of them were last found here, or committed; `None` if one has changed since.
    settled: Option<Instant>,
}

impl GroupCopier {
    pub async fn copy(
        &mut self,
        link: &MirrorLink,
        local: &KafkaClient,
        round: GroupRound,
    ) -> Result<(), MirrorNotice> {
        if round == GroupRound::Last && sabotage::on(sabotage::LastOffsetsUncopied) {
            return Ok(());
        }
        let mut notices = Notices::of(Area::Groups);
        match self.read(link, round, &mut notices).await {
            Ok(_) => self.write(link, local, (round == GroupRound::Last, false), &mut notices).await,
            Err(why) => notices.fail(None, why),
        }
        copy_settings(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
        link.status.sync.lock().get_or_insert_default().groups = self.0.len();
        notices.publish(link)
    }

    /// Fails if a group has committed for a stopping topic since the last copy.
    pub async fn check_unmoved(&mut self, link: &MirrorLink) -> Result<(), MirrorNotice> {
        let mut notices = Notices::of(Area::Groups);
        let moved =
            self.read(link, GroupRound::Last, &mut notices).await.map_err(|why| Area::Groups.error(None, why))?;
        let moved = moved.filter(|_| !sabotage::on(sabotage::LastOffsetsUncopied));
        let moved = moved.map(|group| about(&group, "it still commits at the source: stop its consumers".into()));
        moved.or(notices.into_blocking()).map_or(Ok(()), Err)
    }

    /// For a forced stop: commits what the source last told, but no more than the copy has.
    pub async fn clamp(&mut self, link: &MirrorLink, local: &KafkaClient) {
        let (mut notices, stopping) = (Notices::of(Area::Groups), copied_topics(link));
        let mut forced = GroupCopier::default();
        for (id, seen) in &self.0 {
            let mut commits = seen.commits.clone();
            commits.retain(|name, _| stopping.get(&name.topic).is_some_and(|note| note.is_forced));
            let (listing, rewound) = (seen.listing.clone(), seen.rewound.clone());
            forced.0.insert(id.clone(), SeenGroup { listing, commits, rewound, settled: None });
        }
        forced.write(link, local, (true, true), &mut notices).await;
        // A forced stop waits for nothing.
        let _ = notices.publish(link);
    }

    /// Asks the source. Returns a group whose offset for a stopping topic has changed.
    async fn read(
        &mut self,
        link: &MirrorLink,
        round: GroupRound,
        notices: &mut Notices,
    ) -> Result<Option<String>, String> {
        let mut listings = link.source.list_groups().await?;
        listings.retain(|listing| link.settings.groups.has(&listing.id));
        let found = link.source.commits_of_groups(&listings, round == GroupRound::Last).await;
        let (topics, mut before, mut moved) = (copied_topics(link), std::mem::take(&mut self.0), None);
        for (listing, commits) in listings.into_iter().zip(found) {
            let (id, seen) = (listing.id.clone(), before.remove(&listing.id));
            let mut commits = match commits {
                Ok(commits) => commits,
                Err(why) if why.code() == ErrorCode::GroupIdNotFound => continue,
                Err(why) => {
                    notices.add(about(&id, why.into()), true);
                    self.0.extend(seen.map(|seen| (id, seen)));
                    continue;
                }
            };
            commits.retain(|name, commit| commit.offset >= 0 && topics.contains_key(&name.topic));
            if commits.is_empty() {
                continue;
            }
            let new = || SeenGroup { listing, commits: BTreeMap::new(), rewound: BTreeSet::new(), settled: None };
            let mut seen = seen.unwrap_or_else(new);
            for (name, commit) in commits.iter().filter(|(name, commit)| seen.commits.get(*name) != Some(commit)) {
                let earlier = seen.commits.get(name).map(|earlier| earlier.offset);
                seen.rewound.extend((earlier > Some(commit.offset)).then(|| name.clone()));
                seen.settled = None;
                if topics[&name.topic].is_stopping() && earlier != Some(commit.offset) {
                    moved = Some(id.clone());
                }
            }
            self.0.insert(id, SeenGroup { commits, ..seen });
        }
        Ok(moved)
    }

    /// Commits what has changed, or `all`. Offsets are also renewed before they could expire.
    async fn write(
        &mut self,
        link: &MirrorLink,
        local: &KafkaClient,
        (all, clamps): (bool, bool),
        notices: &mut Notices,
    ) {
        let (image, now) = (link.parts.metadata.image(), link.env().now());
        let retention_minutes = link.parts.config.load().broker().offsets_retention_minutes.unsigned_abs();
        let renewal = Duration::from_secs(u64::from(retention_minutes) * 60) / 4;
        let is_due = |seen: &&mut SeenGroup| all || seen.settled.is_none_or(|at| now - at >= renewal);
        let mut due: Vec<&mut SeenGroup> = self.0.values_mut().filter(is_due).collect();
        let partitions: BTreeSet<_> = due.iter().flat_map(|seen| seen.commits.keys().cloned()).collect();
        let ends = known_ends(local, &Vec::from_iter(partitions)).await;
        for groups in due.chunks_mut(GROUPS_AT_ONCE) {
            let written: Vec<_> = groups.iter().map(|seen| commit(local, &image, seen, (&ends, clamps))).collect();
            let outcomes = join_all(written).await;
            for (seen, outcome) in groups.iter_mut().zip(outcomes) {
                let id = &seen.listing.id;
                match outcome {
                    Ok(waiting) if waiting.is_empty() => (seen.settled, seen.rewound) = (Some(now), BTreeSet::new()),
                    Ok(waiting) => {
                        let is_stopping = |name: &PartitionName| is_stopping(&image, &name.topic);
                        let why = format!("its offset for {} waits until the copy has reached it", waiting[0]);
                        notices
                            .add(MirrorNotice { is_error: false, ..about(id, why) }, waiting.iter().any(is_stopping));
                    }
                    Err((ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup, _)) => {
                        notices
                            .add(about(id, "it has members in this cluster, and keeps its own offsets".into()), false);
                    }
                    Err((_, why)) => notices.add(about(id, why), true),
                }
            }
        }
    }
}

/// What becomes of one offset of the source.
#[derive(PartialEq, Eq, Debug)]
enum OffsetFate {
    Commit(Offset),
    /// The group is further here.
    Keep,
    Wait,
}

/// `end` is that of the copy, if it is known.
fn fate(source: Offset, here: Option<Offset>, end: Option<Offset>, (is_rewound, clamps): (bool, bool)) -> OffsetFate {
    match end.map(|end| if clamps { source.min(end) } else { source }).filter(|offset| Some(*offset) <= end) {
        _ if here > Some(source) && !is_rewound => OffsetFate::Keep,
        Some(offset) => OffsetFate::Commit(offset),
        None => OffsetFate::Wait,
    }
}

/// Commits the offsets of one group. Returns the partitions whose offsets wait.
async fn commit(
    local: &KafkaClient,
    image: &ClusterImage,
    seen: &SeenGroup,
    (ends, clamps): (&PartitionEnds, bool),
) -> Result<Vec<PartitionName>, (ErrorCode, String)> {
    let failed = |why: ClientError| (why.code(), String::from(why));
    let here = match local.offsets_of_group(&seen.listing).await {
        Err(why) if why.code() == ErrorCode::GroupIdNotFound => BTreeMap::new(),
        kept => kept.map_err(failed)?,
    };
    let (is_share, mut commits, mut waiting) =
        (seen.listing.family == GroupFamily::Share, StoredCommits::new(), Vec::new());
    for (name, commit) in &seen.commits {
        let (here, end) = (here.get(name).map(|kept| kept.offset), ends.get(name).copied());
        match fate(commit.offset, here, end, (seen.rewound.contains(name), clamps)) {
            // Setting its start again would make a share group forget what it has completed behind it.
            OffsetFate::Commit(offset) if is_share && here == Some(offset) => {}
            OffsetFate::Commit(offset) => {
                // A consumer would wait for an epoch that this cluster has not reached.
                let own = image.topics.by_name(&name.topic).and_then(|topic| topic.partition(name.partition));
                let is_known =
                    |epoch: &i32| offset == commit.offset && own.is_some_and(|own| *epoch < own.leader_epoch);
                let leader_epoch = commit.leader_epoch.filter(is_known);
                commits.insert(name.clone(), StoredCommit { offset, leader_epoch, metadata: commit.metadata.clone() });
            }
            OffsetFate::Keep => {}
            OffsetFate::Wait => waiting.push(name.clone()),
        }
    }
    let (id, starts) = (&seen.listing.id, || commits.iter().map(|(name, it)| (name.clone(), it.offset)).collect());
    let codes = match is_share {
        _ if commits.is_empty() => return Ok(waiting),
        true => local.alter_share_offsets(id, &starts()).await,
        false => local.alter_commits(id, &commits).await,
    };
    match codes.map_err(failed)?.into_iter().find(|(_, code)| code.is_error()) {
        Some((name, code)) => Err((code, format!("this cluster answers {} for {name}", code.name()))),
        None => Ok(waiting),
    }
}

/// A source before Kafka 4.1 does not list the groups that have settings.
async fn copy_settings(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    let listed = match link.source.list_config_resources(&ConfigResource::Group(String::new())).await {
        Err(why) if why.code() == ErrorCode::UnsupportedVersion => return Ok(()),
        Err(why) if why.code() == ErrorCode::ClusterAuthorizationFailed => {
            notices.add(Area::Groups.error(None, "their settings need DescribeConfigs on the cluster"), false);
            return Ok(());
        }
        listed => listed?,
    };
    let ids: Vec<String> = listed.into_iter().filter(|id| link.settings.groups.has(id)).collect();
    let resources: Vec<_> = ids.iter().cloned().map(ConfigResource::Group).collect();
    for (id, described) in ids.iter().zip(link.source.describe_many_configs(&resources).await?) {
        let own = described.iter().flatten().map(|it| &it.effective).filter(|it| it.source == ConfigSource::Group);
        let wanted = own.filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect();
        let has = link.parts.metadata.image().settings.of(ResourceKind::Group, id);
        let altered = match described {
            Ok(_) => alter(local, ConfigResource::Group(id.clone()), &has, &wanted).await,
            Err(why) => Err(why.to_string()),
        };
        altered.unwrap_or_else(|why| notices.add(about(id, format!("its settings are not copied: {why}")), false));
    }
    Ok(())
}

/// The topics whose offsets are copied. One that has failed may be another topic at the source by now.
fn copied_topics(link: &MirrorLink) -> BTreeMap<String, MirroredTopic> {
    let image = link.parts.metadata.image();
    let topics = MirroredTopic::existing(&image, &link.name).filter(|(_, note)| note.is_closed() && !note.is_orphan());
    topics.map(|(topic, note)| (topic.name.to_string(), note)).collect()
}

fn is_stopping(image: &ClusterImage, topic: &str) -> bool {
    MirroredTopic::named(image, topic).is_some_and(|note| note.is_stopping())
}

fn about(group: &str, text: String) -> MirrorNotice {
    MirrorNotice { group: Some(group.to_owned()), ..Area::Groups.error(None, text) }
}

#[cfg(test)]
mod tests {
    use super::OffsetFate::{Commit, Keep, Wait};
    use super::*;

    #[test]
    fn an_offset_waits_for_the_copy_and_moves_back_only_with_the_source() {
        let plain = (false, false);
        assert_eq!([9, 10, 11].map(|source| fate(source, None, Some(10), plain)), [Commit(9), Commit(10), Wait]);
        assert_eq!(fate(5, None, None, plain), Wait, "the end is not known");
        assert_eq!(fate(5, Some(8), Some(10), plain), Keep);
        assert_eq!(fate(5, Some(8), Some(10), (true, false)), Commit(5));
        assert_eq!(fate(12, Some(8), Some(10), (false, true)), Commit(10), "a forced stop clamps it");
    }
}
