//! The cluster-wide steps of a failback. Erasure jobs are handled before the diverged records are saved; groups, ACLs,
//! quotas and users are handled before those records are dropped.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{REVOKED, UNFINISHED};
use super::ends::known_ends;
use super::notices::{NoticeCategory, Notices};
use super::{access, divergence, erasures, origins, topic_settings};
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::mirrors::FailbackPhase::{self, Erasing, Resetting, Saving, Truncating};
use ottla_admin::mirrors::MirrorNotice;
use ottla_admin::standby::{Takeover, TakeoverRequest};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{DELAY_GROUP_PREFIX, Offset};
use ottla_client::{Destination, KafkaClient, ListedGroupType, PartitionName, StoredCommit};
use ottla_config::queues::cursor_metadata_at;
use ottla_metadata::{ClusterImage, Failback, MirrorEdit, MirroredTopic, Topic, edit_mirror};

const GROUPS_PER_BATCH: usize = 256;

/// The topics of a mirror that are in a failback.
pub fn running<'a>(image: &'a ClusterImage, mirror: &'a str) -> impl Iterator<Item = (&'a Topic, Failback)> {
    MirroredTopic::existing(image, mirror).filter_map(|(topic, _)| Some((topic, Failback::running(image, topic)?)))
}

/// True while a failback has yet to find out which ACLs and users this cluster has revoked.
pub fn awaits_access(link: &MirrorLink) -> bool {
    running(&link.parts.metadata.image(), &link.name).any(|(_, failback)| failback.phase < Truncating)
}

/// Runs the failback steps that are due. A failed step is reported as a notice, and retried in the next round.
pub async fn advance(link: &MirrorLink, local: &KafkaClient, view: &SourceView) {
    let image = link.parts.metadata.image();
    let mut notices = Notices::of(NoticeCategory::Failback);
    let topics: Vec<_> = running(&image, &link.name).collect();
    let within = |phase| topics.iter().filter(move |(_, it)| it.phase == phase);
    let names = |phase| Vec::from_iter(within(phase).map(|(topic, _)| topic.name.to_string()));
    let next = async |from: FailbackPhase, to: FailbackPhase| {
        let edited = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Advance(names(from), from, to));
        edited.await.map_err(|why| why.to_string())
    };
    let steps = async {
        record_unfinished(link, &completed(link, &image), false).await?;
        record_running(link).await?;
        if within(Erasing).next().is_some() {
            let takeover = takeover(link).await?;
            let epochs = divergence::check(link, local, cuts(within(Erasing)), &takeover).await?;
            erasures::exchange(link, local, names(Erasing), &takeover.copies, &epochs).await?;
            next(Erasing, Saving).await?;
        }
        let cuts = cuts(within(Resetting));
        if !cuts.is_empty() {
            // The leaders use the source's retention settings to decide whether they are missing records.
            topic_settings::copy(link, local, view).await.map_err(|notice| notice.text)?;
            origins::begin_failback(link, local, takeover(link).await?.copies).await?;
            rewind_groups(link, local, &cuts, &mut notices).await?;
            if !notices.is_blocking() {
                next(Resetting, Truncating).await?;
            }
        }
        Ok::<(), String>(())
    };
    Box::pin(steps).await.unwrap_or_else(|why| notices.fail(None, why));
    for name in names(Saving) {
        notices.fail(
            Some(&name),
            "copying is paused because failback will delete the records that exist only in this cluster. Save those \
             records first with `ottla cluster-mirrors --failback --save FILE`",
        );
    }
    let _ = notices.publish(link);
}

/// Notes the topics that are in a failback, so that [`finish_abandoned`] knows them even after they are deleted.
pub async fn record_running(link: &MirrorLink) -> Result<(), String> {
    let names = Vec::from_iter(running(&link.parts.metadata.image(), &link.name).map(|(it, _)| it.name.to_string()));
    record_unfinished(link, &names, true).await
}

/// Repeats the erasure step for those of the topics whose diverged records are waiting to be saved. Either cluster may
/// have run an erasure since.
pub async fn recheck_erasures(link: &MirrorLink, names: &[String]) -> Result<(), String> {
    let image = link.parts.metadata.image();
    let names = BTreeSet::from_iter(names.iter().map(String::as_str));
    let is_due = |(topic, it): &(&Topic, Failback)| it.phase == Saving && names.contains(&*topic.name);
    let topics = Vec::from_iter(running(&image, &link.name).filter(is_due));
    if topics.is_empty() {
        return Ok(());
    }
    let local = &link.local_client().ok_or("the broker is shutting down")?;
    let takeover = takeover(link).await?;
    let epochs = divergence::epochs(link, local, &cuts(topics.iter()), &takeover).await?;
    let names = topics.iter().map(|(topic, _)| topic.name.to_string()).collect();
    erasures::exchange(link, local, names, &takeover.copies, &epochs).await
}

/// Keeps `--start` after an abandoned failback from restoring the ACLs and users that this cluster has revoked. If a
/// topic of that failback is copied again, this cluster also follows the source's revocations.
pub async fn finish_abandoned(link: &MirrorLink, local: &KafkaClient) -> Result<(), String> {
    let image = link.parts.metadata.image();
    let notes = access::made(link, UNFINISHED);
    let topic = |name: &str| image.topics.by_name(name);
    let is_abandoned = |name: &&str| {
        topic(name)
            .is_none_or(|topic| Failback::running(&image, topic).is_none() && !Failback::is_complete(&image, topic))
    };
    let is_copied = |name: &&str| {
        let note = topic(name).and_then(|topic| MirroredTopic::of(&image, topic));
        note.is_some_and(|note| note.mirror == link.name && note.is_closed())
    };
    let abandoned = Vec::from_iter(notes.iter().filter_map(|note| note.strip_prefix(UNFINISHED)).filter(is_abandoned));
    let copied = Vec::from_iter(abandoned.iter().copied().filter(is_copied).map(str::to_owned));
    if !copied.is_empty() {
        origins::begin_failback(link, local, takeover(link).await?.copies).await?;
        return record_unfinished(link, &copied, false).await;
    }
    if abandoned.is_empty() || access::is_fully_cut_over(link) || access::made(link, REVOKED).contains(REVOKED) {
        return Ok(());
    }
    access::record_revoked(link, local, &takeover(link).await?.copies).await
}

/// The topics that are noted as unfinished although all their partitions have been truncated.
fn completed(link: &MirrorLink, image: &ClusterImage) -> Vec<String> {
    let notes = access::made(link, UNFINISHED);
    let topics = notes.iter().filter_map(|note| image.topics.by_name(note.strip_prefix(UNFINISHED)?));
    topics.filter(|topic| Failback::is_complete(image, topic)).map(|topic| topic.name.to_string()).collect()
}

async fn record_unfinished(link: &MirrorLink, topics: &[String], is_unfinished: bool) -> Result<(), String> {
    if topics.is_empty() {
        return Ok(());
    }
    let mut notes = access::made(link, UNFINISHED);
    for note in topics.iter().map(|topic| format!("{UNFINISHED}{topic}")) {
        match is_unfinished {
            true => notes.insert(note),
            false => notes.remove(&note),
        };
    }
    access::note(link, UNFINISHED, notes.into_iter()).await
}

async fn takeover(link: &MirrorLink) -> Result<Takeover, String> {
    let requested = TakeoverRequest { cluster_id: link.parts.metadata.image().cluster_id.to_string() };
    Ok(link.source.ask(Destination::Any, &requested).await?)
}

fn cuts<'a>(topics: impl Iterator<Item = &'a (&'a Topic, Failback)>) -> BTreeMap<PartitionName, Offset> {
    let mut cuts = BTreeMap::new();
    for (topic, failback) in topics {
        cuts.extend(failback.cuts.iter().map(|(index, cut)| (PartitionName::new(&topic.name, *index), *cut)));
    }
    cuts
}

/// Rewinds group offsets. No group may stay beyond the divergence point or beyond its offset at the source, because it
/// would skip records.
async fn rewind_groups(
    link: &MirrorLink,
    local: &KafkaClient,
    cuts: &BTreeMap<PartitionName, Offset>,
    notices: &mut Notices,
) -> Result<(), String> {
    let groups = local.list_groups().await?;
    let stable = Default::default();
    let ends = known_ends(local, &Vec::from_iter(cuts.keys().cloned())).await;
    let has_diverged = cuts.iter().any(|(name, cut)| ends.get(name).is_none_or(|end| end > cut));
    for groups in groups.chunks(GROUPS_PER_BATCH) {
        let own = local.commits_of_groups(groups, &stable).await;
        let theirs = link.source.commits_of_groups(groups, &stable).await;
        for ((group, own), theirs) in groups.iter().zip(own).zip(theirs) {
            let theirs = match theirs {
                Err(why)
                    if ![ErrorCode::GroupIdNotFound, ErrorCode::GroupAuthorizationFailed].contains(&why.code()) =>
                {
                    return Err(why.into());
                }
                commits => commits.ok().filter(|_| link.settings.copies_group(&group.id)).unwrap_or_default(),
            };
            let limit =
                |name| Some((*cuts.get(name)?).min(theirs.get(name).map_or(Offset::MAX, |it| it.offset.max(0))));
            let own = own?;
            // Setting the start offset also makes a share group forget its acknowledgements of diverged records.
            // Likewise, a delay topic forgets the deliveries that are truncated from its target.
            let is_cursor = group.id.starts_with(DELAY_GROUP_PREFIX);
            let is_reset = group.family == ListedGroupType::Share || (is_cursor && has_diverged);
            let is_due = |to: Offset, at: Offset| to < at || (is_reset && at >= 0);
            let ahead = own.iter().filter_map(|(name, it)| {
                Some((name.clone(), limit(name).filter(|to| is_due(*to, it.offset))?.min(it.offset)))
            });
            let offsets: BTreeMap<PartitionName, Offset> = ahead.collect();
            let commit = |(name, offset): (&PartitionName, &Offset)| {
                let metadata = if is_cursor { cursor_metadata_at(*offset) } else { String::new() };
                (name.clone(), StoredCommit { offset: *offset, metadata, ..StoredCommit::default() })
            };
            let codes = match group.family {
                _ if offsets.is_empty() => continue,
                ListedGroupType::Share => local.alter_share_offsets(&group.id, &offsets).await,
                _ => local.alter_commits(&group.id, &offsets.iter().map(commit).collect()).await,
            };
            if let Some(code) =
                codes.map_or_else(|why| Some(why.code()), |it| it.into_values().find(|it| it.is_error()))
            {
                let why =
                    format!("cannot rewind the group's offsets ({}): stop its members in this cluster", code.name());
                notices.add(
                    MirrorNotice { group: Some(group.id.clone()), ..NoticeCategory::Failback.error(None, why) },
                    true,
                );
            }
        }
    }
    Ok(())
}
