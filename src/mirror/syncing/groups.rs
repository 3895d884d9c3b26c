//! Copies the committed offsets and the settings of the source's groups.
//!
//! Invariants: an offset is committed in this cluster only once the copy has reached it, and never for a group that has
//! members here. A group that has consumed further here keeps its offset, and the cutover waits until an operator
//! resolves the conflict. When in doubt, a group gets the source's offset, so that it skips no records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;

use super::access::is_fully_cut_over;
use super::delay_cursors::{HeldCursors, TopicCursors};
use super::ends::known_ends;
use super::notices::{NoticeCategory, Notices};
use super::offset_guard::OffsetGuard;
use super::offset_writer::{GroupRound, OffsetWriter, SkippedOffsets, SourceGroupState};
use super::topic_settings::alter;
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::mirrors::MirrorNotice;
use ottla_base::error::ErrorCode;
use ottla_base::ids::DELAY_GROUP_PREFIX;
use ottla_base::phrases::counted;
use ottla_base::sabotage;
use ottla_client::migration::share_positions;
use ottla_client::{ConfigResource, ConfigSource, GroupListing, KafkaClient, ListedGroupType, StoredCommits};
use ottla_metadata::{MirroredTopic, ResourceKind};

const GROUPS_PER_BATCH: usize = 64;
const CONFLICT_ADVICE: &str = "To use the source's offsets, stop the group's members in this cluster and run `ottla \
                       groups delete`. To keep this cluster's offsets, use --alter to add the group to groups.exclude";

/// What this broker has seen of the source's groups.
#[derive(Default)]
pub struct GroupCopier {
    groups: BTreeMap<String, SourceGroupState>,
    /// The topic ids of the copies. When a copy is recreated, its group offsets are deleted with it.
    topics: BTreeSet<u128>,
    guard: OffsetGuard,
    cursors: HeldCursors,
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
        let mut notices = Notices::of(NoticeCategory::Groups);
        self.guard.begin_round(&copied_topics(link));
        match self.read(link, local, round, &mut notices).await {
            Ok(_) => self.write(link, local, round, &mut notices).await,
            Err(why) => {
                self.record_outage();
                notices.fail(None, why);
            }
        }
        self.report_redeliveries(link, &mut notices).await;
        if !is_fully_cut_over(link) {
            copy_settings(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
        }
        link.status.sync.lock().get_or_insert_default().groups = self.groups.len();
        notices.publish(link)
    }

    /// See [`OffsetGuard::record_outage`].
    pub fn record_outage(&mut self) {
        self.guard.record_outage();
    }

    /// The groups of the source, with their offsets in the topics that are copied.
    pub fn commits(&self) -> impl Iterator<Item = (&str, &StoredCommits)> {
        self.groups.iter().map(|(id, seen)| (id.as_str(), &seen.commits))
    }

    /// Reports how many records each share group may receive again. The source does not report which records after the
    /// start offset a share group has completed.
    async fn report_redeliveries(&self, link: &MirrorLink, notices: &mut Notices) {
        for seen in self.groups.values().filter(|seen| seen.listing.family == ListedGroupType::Share) {
            let positions = share_positions(&link.source, &seen.listing).await.unwrap_or_default();
            let copied = positions.iter().filter(|(name, _)| seen.commits.contains_key(*name));
            if let repeats @ 1.. = copied.map(|(_, position)| position.repeats).sum::<i64>() {
                let text = format!(
                    "up to {} that the share group already processed at the source will be redelivered here. To avoid \
                     this, let the group catch up before cutover",
                    counted(repeats, "record")
                );
                notices.add(MirrorNotice { is_error: false, ..about(&seen.listing.id, text) }, false);
            }
        }
    }

    /// Fails if a group has committed offsets for a topic in cutover since the offsets were last copied.
    pub async fn check_no_new_commits(&mut self, link: &MirrorLink, local: &KafkaClient) -> Result<(), MirrorNotice> {
        let mut notices = Notices::of(NoticeCategory::Groups);
        let moved = self
            .read(link, local, GroupRound::Last, &mut notices)
            .await
            .map_err(|why| NoticeCategory::Groups.error(None, why))?;
        let moved = moved.filter(|_| !sabotage::on(sabotage::LastOffsetsUncopied));
        let moved = moved
            .map(|group| about(&group, "still committing offsets at the source: stop the group's consumers".into()));
        moved.or(notices.into_blocking()).map_or(Ok(()), Err)
    }

    /// For a forced cutover: commits the offsets that the source last reported, capped at the end of the copy.
    pub async fn clamp(&mut self, link: &MirrorLink, local: &KafkaClient) {
        let mut notices = Notices::of(NoticeCategory::Groups);
        let stopping = copied_topics(link);
        let mut forced = GroupCopier { guard: self.guard.without_source(), ..GroupCopier::default() };
        for (id, seen) in &self.groups {
            let mut commits = seen.commits.clone();
            commits.retain(|name, _| stopping.get(&name.topic).is_some_and(|note| note.is_forced));
            let listing = seen.listing.clone();
            let mut written = seen.written.clone();
            written.retain(|name, _| commits.contains_key(name));
            forced.groups.insert(id.clone(), SourceGroupState { commits, written, ..SourceGroupState::new(listing) });
        }
        forced.write(link, local, GroupRound::Forced, &mut notices).await;
        // A forced cutover waits for nothing.
        let _ = notices.publish(link);
    }

    /// Reads the group offsets from the source. Returns a group whose offset has changed for a topic in cutover, if
    /// any.
    async fn read(
        &mut self,
        link: &MirrorLink,
        local: &KafkaClient,
        round: GroupRound,
        notices: &mut Notices,
    ) -> Result<Option<String>, String> {
        let (listings, listed) = self.list(link).await?;
        let mut topics = copied_topics(link);
        let stable = topics.iter().filter(|(_, note)| round == GroupRound::Last && note.is_stopping());
        let stable: BTreeSet<String> = stable.map(|(name, _)| name.clone()).collect();
        let found = link.source.commits_of_groups(&listings, &stable).await;
        // Offsets also disappear when their topic is deleted, or the permission to see it is revoked. The copy then
        // keeps its offsets.
        let names: Vec<&str> = topics.keys().map(String::as_str).collect();
        let view = SourceView::of(link, &link.source, Some(&names)).await?;
        let mut before = std::mem::take(&mut self.groups);
        let mut moved = None;
        let copies = std::mem::replace(&mut self.topics, topics.values().map(|note| note.id).collect());
        if !copies.is_subset(&self.topics) {
            before.values_mut().for_each(|seen| seen.settled = None);
        }
        if let Some(name) = stable.iter().find(|name| view.original(name, &topics[*name]).is_err()) {
            notices.fail(
                Some(name),
                "the topic was not found in the source's metadata, so its group offsets cannot be copied",
            );
        }
        topics.retain(|name, note| view.original(name, note).is_ok());
        for (listing, commits) in listings.into_iter().zip(found) {
            let id = listing.id.clone();
            let seen = before.remove(&listing.id);
            let mut commits = match commits {
                Ok(commits) => commits,
                Err(why) if why.code() == ErrorCode::GroupIdNotFound => StoredCommits::new(),
                Err(why) => {
                    // A group that the mirror's principal may no longer describe is treated as invisible, like any
                    // other such group.
                    if listed.contains(&id) || why.code() != ErrorCode::GroupAuthorizationFailed {
                        notices.add(about(&id, why.into()), true);
                        self.groups.extend(seen.map(|seen| (id, seen)));
                    }
                    continue;
                }
            };
            commits.retain(|name, commit| commit.offset >= 0 && topics.contains_key(&name.topic));
            let mut seen =
                SourceGroupState { listing: listing.clone(), ..seen.unwrap_or_else(|| SourceGroupState::new(listing)) };
            if let Some(topic) = id.strip_prefix(DELAY_GROUP_PREFIX) {
                let cursors = TopicCursors { topic, newest: &mut commits, released: &seen.commits };
                if Box::pin(self.cursors.hold_back(link, local, cursors, round)).await && stable.contains(topic) {
                    notices.fail(Some(topic), "the records that the source has delivered are not all copied yet");
                }
            }
            seen.written.retain(|name, _| topics.contains_key(&name.topic));
            if seen.written.keys().any(|name| !commits.contains_key(name)) {
                seen.settled = None;
            } else if commits.is_empty() {
                continue;
            }
            for (name, commit) in commits.iter().filter(|(name, commit)| seen.commits.get(*name) != Some(commit)) {
                let earlier = seen.commits.get(name).map(|earlier| earlier.offset);
                seen.settled = None;
                if topics[&name.topic].is_stopping() && earlier != Some(commit.offset) {
                    moved = Some(id.clone());
                }
            }
            self.groups.insert(id, SourceGroupState { commits, ..seen });
        }
        Ok(moved)
    }

    /// The groups whose offsets are requested, and the IDs of those that the source lists now.
    async fn list(&self, link: &MirrorLink) -> Result<(Vec<GroupListing>, BTreeSet<String>), String> {
        let mut listings = link.source.list_groups().await?;
        listings.retain(|listing| link.settings.copies_group(&listing.id));
        // The list also omits groups whose coordinator is unavailable, and only the coordinator can confirm that a
        // group was deleted.
        let listed: BTreeSet<String> = listings.iter().map(|listing| listing.id.clone()).collect();
        listings
            .extend(self.groups.values().filter(|it| !listed.contains(&it.listing.id)).map(|it| it.listing.clone()));
        Ok((listings, listed))
    }

    /// Commits the offsets that have changed, or all offsets at a cutover. Offsets are also committed again before they
    /// could expire.
    async fn write(&mut self, link: &MirrorLink, local: &KafkaClient, round: GroupRound, notices: &mut Notices) {
        let image = link.parts.metadata.image();
        let now = link.env().now();
        let retention_minutes = link.parts.config.load().broker().offsets_retention_minutes.unsigned_abs();
        let renewal = Duration::from_secs(u64::from(retention_minutes) * 60) / 4;
        let is_due = |seen: &&mut SourceGroupState| {
            round != GroupRound::Ordinary || seen.settled.is_none_or(|at| now - at >= renewal)
        };
        let mut due: Vec<&mut SourceGroupState> = self.groups.values_mut().filter(is_due).collect();
        if due.is_empty() {
            return;
        }
        let joined = match local.list_groups().await {
            Ok(groups) => groups.into_iter().filter(|it| !it.protocol_type.is_empty()).map(|it| it.id).collect(),
            Err(why) => return notices.fail(None, format!("cannot list the groups in this cluster: {why}")),
        };
        let partitions: BTreeSet<_> = due.iter().flat_map(|seen| seen.commits.keys().cloned()).collect();
        let ends = known_ends(local, &Vec::from_iter(partitions)).await;
        let stopping = copied_topics(link).into_iter().filter(|(_, note)| note.is_stopping()).map(|(name, _)| name);
        let writer = OffsetWriter { local, image: &image, ends, joined, stopping: stopping.collect(), round };
        for groups in due.chunks_mut(GROUPS_PER_BATCH) {
            let stored: Vec<_> = groups.iter().map(|seen| writer.stored(&seen.listing)).collect();
            let stored = join_all(stored).await;
            if round != GroupRound::Forced {
                let known = groups.iter().zip(&stored).filter_map(|(seen, here)| Some((seen, here.as_ref().ok()?)));
                let held = known.flat_map(|(seen, here)| seen.held_by(&self.guard, here)).collect();
                self.guard.compare(link, local, held).await;
            }
            let written: Vec<_> =
                groups.iter_mut().zip(stored).map(|(seen, here)| writer.commit(seen, here, &self.guard)).collect();
            let outcomes = join_all(written).await;
            for (seen, outcome) in groups.iter_mut().zip(outcomes) {
                let id = &seen.listing.id;
                let hint = |why| MirrorNotice { is_error: false, ..about(id, why) };
                match outcome {
                    Ok(SkippedOffsets { kept, .. }) if !kept.is_empty() => {
                        for (topic, why) in kept {
                            let why = format!("{why}. {CONFLICT_ADVICE}");
                            notices.add(MirrorNotice { topic: Some(topic), ..about(id, why) }, true);
                        }
                    }
                    Ok(SkippedOffsets { held, waiting, .. }) if !held.is_empty() => {
                        let why = format!(
                            "the group's offset for {} is not updated until the mirror has verified that the source \
                             still has the copied records",
                            held[0]
                        );
                        let mut names = held.iter().chain(&waiting);
                        notices.add(hint(why), names.any(|name| writer.stopping.contains(&name.topic)));
                    }
                    Ok(SkippedOffsets { waiting, .. }) if !waiting.is_empty() => {
                        let why = format!(
                            "the group's offset for {} will be copied once the mirror reaches that offset",
                            waiting[0]
                        );
                        notices.add(hint(why), waiting.iter().any(|name| writer.stopping.contains(&name.topic)));
                    }
                    Ok(_) => seen.settled = Some(now),
                    Err((_, why)) => notices.add(about(id, why), true),
                }
            }
        }
    }
}

/// Copies the group settings. A source older than Kafka 4.1 cannot list the groups that have settings.
async fn copy_settings(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    let listed = match link.source.list_config_resources(&ConfigResource::Group(String::new())).await {
        Err(why) if why.code() == ErrorCode::UnsupportedVersion => return Ok(()),
        Err(why) if why.code() == ErrorCode::ClusterAuthorizationFailed => {
            notices.add(
                NoticeCategory::Groups.error(None, "copying group settings requires DescribeConfigs on the cluster"),
                false,
            );
            return Ok(());
        }
        listed => listed?,
    };
    let ids: Vec<String> = listed.into_iter().filter(|id| link.settings.copies_group(id)).collect();
    let resources: Vec<_> = ids.iter().cloned().map(ConfigResource::Group).collect();
    for (id, described) in ids.iter().zip(link.source.describe_many_configs(&resources).await?) {
        let own = described.iter().flatten().map(|it| &it.effective).filter(|it| it.source == ConfigSource::Group);
        let wanted = own.filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect();
        let has = link.parts.metadata.image().settings.of(ResourceKind::Group, id);
        let altered = match described {
            Ok(_) => alter(local, ConfigResource::Group(id.clone()), &has, &wanted).await,
            Err(why) => Err(why.to_string()),
        };
        altered.unwrap_or_else(|why| notices.add(about(id, format!("cannot copy the group's settings: {why}")), false));
    }
    Ok(())
}

/// The topics whose group offsets are copied. A failed topic may have been replaced by a different topic at the source.
fn copied_topics(link: &MirrorLink) -> BTreeMap<String, MirroredTopic> {
    let image = link.parts.metadata.image();
    let topics = MirroredTopic::existing(&image, &link.name).filter(|(_, note)| note.is_closed() && !note.is_orphan());
    let topics = topics.filter(|(topic, _)| ottla_metadata::Failback::running(&image, topic).is_none());
    topics.map(|(topic, note)| (topic.name.to_string(), note)).collect()
}

fn about(group: &str, text: String) -> MirrorNotice {
    MirrorNotice { group: Some(group.to_owned()), ..NoticeCategory::Groups.error(None, text) }
}
