//! The cutover of a mirror's topics: deciding when the source is drained, the forced cutover that does not wait for
//! that, and detecting records that reach the source afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::ends::{PartitionEnds, known_ends, partitions_of};
use super::groups::GroupCopier;
use super::notices::NoticeCategory;
use super::topics::topic_filter;
use crate::identity::check_last_batches;
use crate::link::MirrorLink;
use crate::source::SourceView;
use crate::survey::SourceSurvey;
use ottla_admin::mirrors::{MirrorNotice, MirrorState};
use ottla_admin::standby::{Takeover, TakeoverRequest};
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::sabotage;
use ottla_client::{Destination, KafkaClient, PartitionName, is_retriable};
use ottla_config::queues::delay_target;
use ottla_metadata::{ClusterImage, Failback, MirrorChange, MirrorDefinition, MirroredTopic, ResourceKind};

/// The maximum number of lagging partitions that a cutover watches.
const WATCHED_MAX: usize = 64;
const UNCORROBORATED: &str = "cannot confirm the source's metadata because no second source broker is available";
const WATCH_INTERVAL: Duration = Duration::from_millis(50);

/// The offsets that show whether the source is drained.
#[derive(Clone, Copy)]
pub struct CutoverOffsets<'a> {
    /// The source's high watermarks.
    pub ends: &'a PartitionEnds,
    /// The source's last stable offsets.
    pub stable: &'a PartitionEnds,
    /// The high watermarks in this cluster.
    pub copied: &'a PartitionEnds,
}

/// The state of a cutover that waits for its source to drain.
#[derive(Default)]
pub struct PendingCutover {
    /// The source's end offsets, and since when they are known to be unchanged.
    quiet: Option<(PartitionEnds, Instant)>,
    /// A sample of the partitions that were behind an idle source at the last check, with their ends at the source.
    behind: PartitionEnds,
}

impl PendingCutover {
    /// Waits, at most for `timeout`, while the next check would fail because the copy is incomplete. A check requests
    /// the offsets of all partitions, so repeating it during the whole copy would cost time in proportion to the square
    /// of their number.
    pub async fn await_copy(&mut self, link: &MirrorLink, local: &KafkaClient, timeout: Duration) {
        let env = link.env();
        let mut behind = std::mem::take(&mut self.behind);
        let watching = async {
            while !behind.is_empty() {
                let copied = known_ends(local, &Vec::from_iter(behind.keys().cloned())).await;
                behind.retain(|name, end| copied.get(name).is_some_and(|copied| *copied < *end));
                if !behind.is_empty() {
                    env.sleep(WATCH_INTERVAL).await;
                }
            }
        };
        env.timeout(timeout, Box::pin(watching)).await;
    }

    /// Fails unless the source has been idle for `ottla.mirror.stop.quiet.ms`, has no open transaction, and all of its
    /// records are committed here.
    pub fn check(
        &mut self,
        link: &MirrorLink,
        CutoverOffsets { ends, stable, copied }: CutoverOffsets<'_>,
    ) -> Result<(), MirrorNotice> {
        let quiet = Duration::from_millis(link.parts.config.load().broker().ottla_mirror_stop_quiet_ms.unsigned_abs());
        let waits = |name: &PartitionName, why: String| {
            Err(NoticeCategory::Source.error(Some(&name.topic), format!("partition {} {why}", name.partition)))
        };
        let now = link.env().now();
        let before = self.quiet.take();
        let moved = before.as_ref().and_then(|(was, _)| ends.keys().find(|name| was.get(*name) != ends.get(*name)));
        let since = before.filter(|_| moved.is_none()).map_or(now, |(_, since)| since);
        self.quiet = Some((ends.clone(), since));
        if sabotage::on(sabotage::StoppedUndrained) {
            return Ok(());
        }
        if let Some(name) = moved {
            let advice =
                match delay_routes(&link.parts.metadata.image(), link).into_iter().find(|(_, to)| *to == name.topic) {
                    Some((from, _)) => {
                        format!(". At the source, also run `ottla topics pause-delivery {from}`")
                    }
                    None => String::new(),
                };
            return waits(name, format!("is still receiving records at the source: stop its producers{advice}"));
        }
        let behind = || ends.iter().filter(|(name, end)| copied.get(*name).is_some_and(|copied| copied < *end));
        let sample = behind().step_by(behind().count().div_ceil(WATCHED_MAX).max(1));
        self.behind = sample.map(|(name, end)| (name.clone(), *end)).collect();
        for (name, end) in ends {
            match (stable.get(name), copied.get(name)) {
                (Some(open), _) if open < end => {
                    return waits(name, format!("has an open transaction at the source, starting at offset {open}"));
                }
                (_, Some(copied)) if copied == end => {}
                (_, Some(copied)) => {
                    return waits(name, format!("ends at offset {copied} here but at offset {end} at the source"));
                }
                (_, None) => return waits(name, "has no leader in this cluster".into()),
            }
        }
        match now - since >= quiet {
            true => Ok(()),
            false => Err(NoticeCategory::Source
                .error(None, "waiting for the source to stay idle for the time set in ottla.mirror.stop.quiet.ms")),
        }
    }
}

/// The partitions of the topics in a forced or a regular cutover, depending on `is_forced`. In a regular cutover, a
/// failed partition is an error.
pub fn partitions(link: &MirrorLink, is_forced: bool) -> Result<Vec<PartitionName>, MirrorNotice> {
    let image = link.parts.metadata.image();
    let mut partitions = Vec::new();
    let topics = MirroredTopic::existing(&image, &link.name);
    for (topic, note) in topics.filter(|(_, note)| note.is_stopping() && note.is_forced == is_forced) {
        if let Some(failure) = note.failures.values().next().filter(|_| !is_forced) {
            let why = format!("mirroring failed: {}", failure.why.trim_end_matches('.'));
            return Err(NoticeCategory::Topics.error(Some(&topic.name), why));
        }
        if !is_forced && Failback::running(&image, topic).is_some() {
            return Err(
                NoticeCategory::Failback.error(Some(&topic.name), "failback is not complete: run --failback again")
            );
        }
        partitions.extend(partitions_of(topic));
    }
    let is_stopping = |topic: &str| partitions.iter().any(|name| name.topic == topic);
    match delay_routes(&image, link).into_iter().find(|(from, to)| !is_forced && is_stopping(from) != is_stopping(to)) {
        Some((from, to)) => {
            let why = format!("the delay topic {from} delivers to {to}, so stop both topics together");
            Err(NoticeCategory::Topics.error(Some(if is_stopping(&from) { &from } else { &to }), why))
        }
        None => Ok(partitions),
    }
}

/// The pairs of delay topic and target topic in which both topics are still mirrored.
fn delay_routes(image: &ClusterImage, link: &MirrorLink) -> Vec<(String, String)> {
    let topics = MirroredTopic::existing(image, &link.name).filter(|(_, note)| note.is_closed());
    let names: BTreeSet<&str> = topics.map(|(topic, _)| &*topic.name).collect();
    let route = |name: &&str| {
        let settings = image.settings.of(ResourceKind::Topic, name);
        Some((name.to_string(), delay_target(&settings).filter(|target| names.contains(target))?.to_owned()))
    };
    names.iter().filter_map(route).collect()
}

/// Fails unless the source has the last batch of each of these copies. Equal ends alone prove nothing.
pub async fn check_identity(link: &MirrorLink, local: &KafkaClient, ends: &PartitionEnds) -> Result<(), MirrorNotice> {
    let filled = ends.iter().filter(|(_, end)| **end > 0).map(|(name, end)| (name.clone(), *end));
    for (name, verdict) in Box::pin(check_last_batches(link, local, filled.collect())).await {
        let why = match verdict {
            Ok(true) => continue,
            Ok(false) => "has diverged from the source: the last record batch differs".into(),
            Err(why) => format!("cannot be compared with the source: {why}"),
        };
        return Err(NoticeCategory::Source.error(Some(&name.topic), format!("partition {} {why}", name.partition)));
    }
    Ok(())
}

/// Fails unless the other source brokers confirm `view`. An outdated view would hide new records, partitions or topics.
pub async fn check_view(
    link: &MirrorLink,
    view: &SourceView,
    stopping: &[PartitionName],
    definition: &MirrorDefinition,
) -> Result<(), MirrorNotice> {
    let is_whole = definition.state == MirrorState::Stopping;
    let is_chosen = topic_filter(link, definition);
    let topics = Vec::from_iter(BTreeSet::from_iter(stopping.iter().map(|name| name.topic.as_str())));
    let survey = SourceSurvey::take(link, view, (!is_whole).then_some(topics.as_slice())).await;
    survey.check_brokers(link, view).map_err(|why| NoticeCategory::Source.error(None, why))?;
    for (name, epoch) in stopping.iter().filter_map(|name| Some((name, view.epoch(name)?))) {
        let checked = survey.check_epoch(link, name, epoch);
        checked.map_err(|why| {
            NoticeCategory::Source.error(Some(&name.topic), format!("partition {}: {why}", name.partition))
        })?;
    }
    let is_selected = |name: &str| topics.binary_search(&name).is_ok() || is_chosen(name);
    survey.check_partitions(view, is_selected).map_err(|why| NoticeCategory::Source.error(None, why))?;
    for topic in topics {
        survey.check_replicas(view, topic).map_err(|why| NoticeCategory::Source.error(Some(topic), why))?;
    }
    if !survey.is_confirmed() {
        return Err(NoticeCategory::Source.error(None, UNCORROBORATED));
    }
    Ok(())
}

/// Makes the topics in cutover writable. Their partitions end at `ends`.
pub async fn promote(link: &MirrorLink, ends: &PartitionEnds, is_forced: bool) -> Result<(), MirrorNotice> {
    let mut by_topic: BTreeMap<String, Vec<Offset>> = BTreeMap::new();
    ends.iter().for_each(|(name, end)| by_topic.entry(name.topic.clone()).or_default().push(*end));
    let stopped = link.change(MirrorChange::Promote { ends: by_topic, is_forced }).await;
    let topics = stopped.map_err(|why| NoticeCategory::Topics.error(None, why))?.len();
    tracing::info!(mirror = link.name, topics, is_forced, "mirroring stopped, topics are now writable");
    Ok(())
}

/// Performs a forced cutover, without the source. The leaders abort any open transactions.
pub async fn force(link: &MirrorLink, local: &KafkaClient, groups: &mut GroupCopier) -> Result<(), MirrorNotice> {
    let stopping = partitions(link, true)?;
    groups.clamp(link, local).await;
    let copied = known_ends(local, &stopping).await;
    let ends = stopping.into_iter().map(|name| (copied.get(&name).copied().unwrap_or(-1), name));
    promote(link, &ends.map(|(end, name)| (name, end)).collect(), true).await
}

/// Records the partitions that have grown at the source beyond the end that their copies had at the cutover.
pub async fn watch(link: &MirrorLink, view: &SourceView) {
    let image = link.parts.metadata.image();
    let stopped = MirroredTopic::existing(&image, &link.name).filter(|(_, note)| !note.is_closed());
    let stopped: Vec<_> =
        stopped.filter_map(|(it, note)| Some((view.original(&it.name, &note).ok()?, it, note))).collect();
    if stopped.is_empty() {
        return;
    }
    let names = stopped.iter().flat_map(|(original, topic, _)| {
        (0..).zip(&original.partitions).map(|(index, _)| PartitionName::new(&topic.name, index))
    });
    let ends = known_ends(&link.source, &names.collect::<Vec<_>>()).await;
    let mut changes = Vec::new();
    let Some(reversed) = reversed_topics(link, &image).await else { return };
    for (original, topic, note) in &stopped {
        if reversed.get(&note.id).is_some_and(|epoch| note.stops.first().is_none_or(|stop| stop.epoch < *epoch)) {
            changes.extend((!note.late.is_empty()).then(|| (topic.name.to_string(), BTreeMap::new())));
            continue;
        }
        let mut late = note.late.clone();
        for (index, _) in (0..).zip(&original.partitions) {
            // A partition that was added at the source after the cutover has no copy at all.
            let stop = note.stops.get(index as usize).map_or(0, |stop| stop.offset);
            let Some(end) = ends.get(&PartitionName::new(&topic.name, index)).filter(|end| **end > stop.max(0)) else {
                continue;
            };
            if late.insert(index, *end).is_none() && !note.is_forced {
                tracing::error!(
                    mirror = link.name, topic = %topic.name, partition = index, offset = stop, source_end = end,
                    "records were written to the source after cutover and are missing from this cluster"
                );
            }
        }
        changes.extend((late != note.late).then(|| (topic.name.to_string(), late)));
    }
    if !changes.is_empty()
        && let Err(why) = link.change(MirrorChange::Late(changes)).await
    {
        tracing::debug!(
            mirror = link.name,
            why,
            "cannot record in the cluster metadata that the source was written to after cutover"
        );
    }
}

/// The topics that the source has copied from this cluster, keyed by local topic ID, with the epoch in which it took
/// them over. While the source is still copying a topic, its new records come from this cluster. Returns `None` if the
/// source does not respond.
async fn reversed_topics(link: &MirrorLink, image: &ClusterImage) -> Option<BTreeMap<u128, LeaderEpoch>> {
    let requested = TakeoverRequest { cluster_id: image.cluster_id.to_string() };
    let Takeover { topics, following, .. } = match link.source.ask(Destination::Any, &requested).await {
        Err(why) if why.lacks_facts() || !is_retriable(why.code()) => Takeover::default(),
        response => response.ok()?,
    };
    let taken = topics.iter().filter_map(|topic| Some((topic.source_id, topic.stops.first()?.1)));
    Some(taken.chain(following.into_iter().map(|id| (id, LeaderEpoch::MAX))).collect())
}
