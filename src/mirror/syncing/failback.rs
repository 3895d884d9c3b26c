//! The steps of a failback that concern the whole cluster: erasures before the diverged records are saved, and groups,
//! ACLs, quotas and users before they are dropped.

use std::collections::BTreeMap;

use super::notices::{Area, Notices};
use super::{access, divergence, erasures, topic_settings};
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::mirrors::FailbackPhase::{self, Erasing, Resetting, Saving, Truncating};
use ottla_admin::mirrors::MirrorNotice;
use ottla_admin::standby::TakeoverInquiry;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_client::{Destination, GroupFamily, KafkaClient, PartitionName, StoredCommit};
use ottla_metadata::{ClusterImage, Failback, MirrorEdit, MirroredTopic, Topic, edit_mirror};

const GROUPS_AT_ONCE: usize = 256;

/// The topics of a mirror that are in a failback.
pub fn running<'a>(image: &'a ClusterImage, mirror: &'a str) -> impl Iterator<Item = (&'a Topic, Failback)> {
    MirroredTopic::existing(image, mirror).filter_map(|(topic, _)| Some((topic, Failback::running(image, topic)?)))
}

/// True while a failback has yet to find out which ACLs and users this cluster has revoked.
pub fn awaits_access(link: &MirrorLink) -> bool {
    running(&link.parts.metadata.image(), &link.name).any(|(_, failback)| failback.phase < Truncating)
}

/// Takes the steps that are due. One that fails is a notice, and the next round tries again.
pub async fn advance(link: &MirrorLink, local: &KafkaClient, view: &SourceView) {
    let (image, mut notices) = (link.parts.metadata.image(), Notices::of(Area::Failback));
    let topics: Vec<_> = running(&image, &link.name).collect();
    let within = |phase| topics.iter().filter(move |(_, it)| it.phase == phase);
    let names = |phase| Vec::from_iter(within(phase).map(|(topic, _)| topic.name.to_string()));
    let next = async |from: FailbackPhase, to: FailbackPhase| {
        let edited = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Advance(names(from), from, to));
        edited.await.map_err(|why| why.to_string())
    };
    let asked = TakeoverInquiry { cluster_id: image.cluster_id.to_string() };
    let takeover = async || link.source.ask(Destination::Any, &asked).await;
    let cuts = |phase| {
        let mut cuts = BTreeMap::new();
        for (topic, failback) in within(phase) {
            cuts.extend(failback.cuts.iter().map(|(index, cut)| (PartitionName::new(&topic.name, *index), *cut)));
        }
        cuts
    };
    // The operator may take long to save, and the source may erase meanwhile.
    let recheck = async {
        if within(Saving).next().is_some() {
            let epochs = divergence::epochs(link, local, &cuts(Saving), &takeover().await?).await?;
            if let Some(conflict) = erasures::survey(link, &names(Saving), &epochs).await?.conflict {
                next(Saving, Erasing).await?;
                return Err(conflict);
            }
        }
        Ok::<(), String>(())
    };
    Box::pin(recheck).await.unwrap_or_else(|why| notices.fail(None, why));
    let steps = async {
        if within(Erasing).next().is_some() {
            let takeover = takeover().await?;
            let epochs = divergence::check(link, local, cuts(Erasing), &takeover).await?;
            erasures::exchange(link, local, names(Erasing), &takeover.copies, &epochs).await?;
            next(Erasing, Saving).await?;
        }
        let cuts = cuts(Resetting);
        if !cuts.is_empty() {
            // The leaders judge by the source's retention whether they lack records.
            topic_settings::copy(link, local, view).await.map_err(|notice| notice.text)?;
            access::take_back(link, local, takeover().await?.copies).await?;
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

/// No group may stay beyond where the logs part, or beyond its offset at the source: it would skip records.
async fn rewind_groups(
    link: &MirrorLink,
    local: &KafkaClient,
    cuts: &BTreeMap<PartitionName, Offset>,
    notices: &mut Notices,
) -> Result<(), String> {
    let (groups, stable) = (local.list_groups().await?, Default::default());
    for groups in groups.chunks(GROUPS_AT_ONCE) {
        let (own, theirs) =
            (local.commits_of_groups(groups, &stable).await, link.source.commits_of_groups(groups, &stable).await);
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
            let is_due = |to: Offset, at: Offset| to < at || (group.family == GroupFamily::Share && at >= 0);
            let ahead = own.iter().filter_map(|(name, it)| {
                Some((name.clone(), limit(name).filter(|to| is_due(*to, it.offset))?.min(it.offset)))
            });
            let offsets: BTreeMap<PartitionName, Offset> = ahead.collect();
            let commit = |(name, offset): (&PartitionName, &Offset)| {
                (name.clone(), StoredCommit { offset: *offset, ..StoredCommit::default() })
            };
            let codes = match group.family {
                _ if offsets.is_empty() => continue,
                GroupFamily::Share => local.alter_share_offsets(&group.id, &offsets).await,
                _ => local.alter_commits(&group.id, &offsets.iter().map(commit).collect()).await,
            };
            if let Some(code) =
                codes.map_or_else(|why| Some(why.code()), |it| it.into_values().find(|it| it.is_error()))
            {
                let why =
                    format!("cannot rewind the group's offsets ({}): stop its members in this cluster", code.name());
                notices.add(MirrorNotice { group: Some(group.id.clone()), ..Area::Failback.error(None, why) }, true);
            }
        }
    }
    Ok(())
}
