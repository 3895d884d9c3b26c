//! Handles the source's fetch response for a partition. The result is an append, a restart of the log at a later
//! offset, a truncation, or a failure.
//!
//! Invariant: mirroring never silently skips or drops a record. If the source no longer has records that the copy
//! needs, or has lost records that it served, the partition fails with an error that names the offsets. It resumes only
//! once the operator has accepted the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::messages::fetch_response::PartitionData;

use super::item::{CopyItem, CopyShared};
use super::progress::SourceBatches;
use crate::identity::check_last_batches;
use crate::source::SourceView;
use crate::survey::SourceSurvey;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use ottla_base::sabotage;
use ottla_base::version::LEVEL_EPOCH_JUMPS;
use ottla_client::{EARLIEST, IsolationLevel, KafkaClient, LATEST};
use ottla_metadata::gate::levels::finalized_level;
use ottla_metadata::{ClusterImage, MIRROR_EPOCH_LEAD, MirrorChange, MirrorFailure, MirrorRemedy, ProducerIdSpace};
use ottla_partitions::{Divergence, FetchPosition, FollowerError, missing_offsets};
use ottla_records::old_formats;

/// A batch is considered corrupt at the source once this many consecutive responses have started with it.
const DAMAGED_RESPONSES: u32 = 3;
/// The leader epoch is not raised to follow a batch whose epoch is further ahead than this, because no checksum covers
/// that field and epochs never decrease.
const EPOCH_JUMP_MAX: LeaderEpoch = 100_000;
/// How long a partition waits for its last batch to be committed, so that it can be compared.
const COMMIT_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a survey that a broker did not respond to. Surveys delay the other partitions of the fetcher.
const SURVEY_PAUSE: Duration = Duration::from_secs(5);

/// A partition in a fetch.
#[derive(Clone, Copy)]
pub struct RequestedPartition<'a> {
    pub item: &'a CopyItem,
    pub at: FetchPosition,
    /// The partition's index among the partitions of its fetcher.
    pub place: usize,
    pub sends_last_epoch: bool,
}

/// Processes the partitions of one fetch response. Work that waits for the disk or for another request is batched at
/// the end.
pub struct ResponseRound<'a> {
    shared: &'a CopyShared,
    client: &'a KafkaClient,
    producers: ProducerIdSpace,
    later_starts: Vec<(&'a CopyItem, Offset)>,
    raises: Vec<(&'a CopyItem, LeaderEpoch)>,
    out_of_range: Vec<&'a RequestedPartition<'a>>,
    /// The partitions that are behind the source's log start offset, with that offset. `diverged` holds those whose
    /// logs have diverged, with the divergence point.
    below_log_start: Vec<(&'a RequestedPartition<'a>, Offset)>,
    diverged: Vec<(&'a RequestedPartition<'a>, Divergence)>,
    failures: BTreeMap<TopicId, BTreeMap<PartitionIndex, Option<MirrorFailure>>>,
}

impl<'a> ResponseRound<'a> {
    pub fn new(shared: &'a CopyShared, client: &'a KafkaClient) -> ResponseRound<'a> {
        ResponseRound {
            shared,
            client,
            producers: ProducerIdSpace::of(&shared.link.parts.metadata.image()),
            later_starts: Vec::new(),
            raises: Vec::new(),
            out_of_range: Vec::new(),
            below_log_start: Vec::new(),
            diverged: Vec::new(),
            failures: BTreeMap::new(),
        }
    }

    /// Checks that the source still has the same logs for the partitions whose copying was interrupted.
    pub async fn verify(&mut self, served: Vec<&'a RequestedPartition<'a>>) {
        let link = &self.shared.link;
        let now = self.shared.link.env().now();
        let mut doubted = BTreeMap::new();
        for requested in served.into_iter().filter(|it| !it.item.progress.lock().is_verified(it.item.source_epoch, now))
        {
            let RequestedPartition { item, at, .. } = requested;
            let mut progress = requested.item.progress.lock();
            // A tiered log that has just restarted empty has not yet raised its log start offset in the tier.
            let start = missing_offsets(&item.partition).map_or(at.log_start, |missing| missing.end);
            progress.verified_in = (at.from <= start).then_some(item.source_epoch);
            // Only committed batches can be read.
            let is_readable = item.partition.mirror_position().is_some_and(|now| now.high_watermark >= at.from);
            match progress.verified_in {
                None if is_readable => drop(doubted.insert(item.name(), requested)),
                None => progress.not_before = Some(now + COMMIT_PAUSE),
                Some(_) => {}
            }
        }
        let ends = doubted.iter().map(|(name, requested)| (name.clone(), requested.at.from)).collect();
        for (name, verdict) in Box::pin(check_last_batches(link, &self.shared.local, ends)).await {
            let requested = doubted[&name];
            match verdict {
                Ok(true) => requested.item.progress.lock().verified_in = Some(requested.item.source_epoch),
                Ok(false) => {
                    drop(self.fail(requested, MirrorRemedy::CopyAnew, log_mismatch_message(requested.at.from - 1)))
                }
                Err(why) => self.shared.retry(requested.item, why),
            }
        }
    }

    /// Processes the response for one partition. Returns true if the log has grown.
    pub async fn take(&mut self, requested: &'a RequestedPartition<'a>, response: PartitionData) -> bool {
        let parting = &response.diverging_epoch;
        let is_verified = requested.item.progress.lock().verified_in.is_some();
        if requested.at.from == 0 && !requested.item.progress.lock().has_begun() {
            requested.item.progress.lock().is_first_copy = true;
        }
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None if parting.epoch >= 0 && parting.end_offset >= 0 => {
                self.diverged.push((requested, Divergence { epoch: parting.epoch, end_offset: parting.end_offset }));
            }
            ErrorCode::None if !is_verified => {}
            ErrorCode::None => match self.append(requested, response).await {
                Ok(has_grown) => return has_grown,
                Err(why) => self.shared.retry(requested.item, why),
            },
            ErrorCode::OffsetOutOfRange => self.out_of_range.push(requested),
            code => self.shared.retry(requested.item, format!("the source returned {}", code.name())),
        }
        false
    }

    pub async fn finish(mut self) {
        self.look_up_ranges().await;
        self.ignore_deposed_leader().await;
        let below_log_start = std::mem::take(&mut self.below_log_start);
        let diverged = std::mem::take(&mut self.diverged);
        let starts: Vec<_> =
            below_log_start.into_iter().filter(|(requested, start)| self.may_skip(requested, *start)).collect();
        let cuts: Vec<_> =
            diverged.into_iter().filter(|(requested, parting)| self.may_truncate(requested, *parting)).collect();
        // A log that is still being written rejects the operation, and gets the same response on the next fetch.
        join_all(starts.iter().map(|(it, start)| it.item.partition.restart_at(&it.at, *start))).await;
        join_all(cuts.iter().map(|(it, parting)| it.item.partition.truncate_to_divergence(&it.at, *parting))).await;
        join_all(self.later_starts.iter().map(|(item, start)| item.partition.follow_log_start(*start))).await;
        // Consumers check their positions when they see a new epoch.
        self.raises.extend(cuts.iter().map(|(it, _)| (it.item, it.at.epoch + 1)));
        let raises = self.raises.iter().map(|(it, epoch)| (it.topic().to_string(), it.partition.index(), *epoch));
        let raise = Some(MirrorChange::RaiseEpochs(raises.collect())).filter(|_| !self.raises.is_empty());
        let failures =
            self.failures.into_iter().map(|(topic, failures)| MirrorChange::Fail { topic: topic.0, failures });
        for change in raise.into_iter().chain(failures).collect::<Vec<_>>() {
            if let Err(why) = self.shared.link.change(change).await {
                tracing::debug!(mirror = self.shared.link.name, why, "cannot store the mirror state");
            }
        }
    }

    async fn append(&mut self, requested: &'a RequestedPartition<'a>, response: PartitionData) -> Result<bool, String> {
        let link = &self.shared.link;
        let RequestedPartition { item, at, .. } = requested;
        let sent = response.records.unwrap_or_default();
        let now_ms = link.env().wall_ms();
        if !sent.is_empty() && item.is_halted(&link.parts.metadata.image()) {
            return Ok(false);
        }
        let batches = match old_formats::upgrade(sent.clone(), at.last_epoch) {
            Ok(batches) => batches,
            Err(why) => match old_formats::upgrade(valid_entries(&sent), at.last_epoch) {
                Ok(batches) if !batches.is_empty() => batches,
                _ => return Err(self.damaged(requested, &why.to_string())),
            },
        };
        if let Some(offset) = hidden(requested, &batches, response.high_watermark, now_ms) {
            let why = format!(
                "Tombstones and transaction markers may be missing from the copy. The mirror lagged for longer than \
                 delete.retention.ms, and compaction at the source removed offset {offset} before it was copied. Use \
                 --recover to copy the topic from scratch."
            );
            return Err(self.fail(requested, MirrorRemedy::CopyAnew, why));
        }
        self.await_producer_id_gap(&batches).await?;
        let appended = item.partition.append_mirrored(at, batches.clone()).or_else(|refused| match refused {
            FollowerError::Invalid(_) => item
                .partition
                .append_mirrored(at, valid_entries(&batches))
                .ok()
                .filter(|end| *end > at.from)
                .ok_or(refused),
            _ => Err(refused),
        });
        let end = match appended {
            Ok(end) => end,
            Err(FollowerError::Outdated) => return Ok(false),
            Err(FollowerError::Invalid(why)) => return Err(self.damaged(requested, &why)),
            Err(FollowerError::Storage(code)) => {
                return Err(format!("writing to this broker's disk failed with {}", code.name()));
            }
        };
        item.progress.lock().note_response(response.high_watermark, end, link.env().now(), now_ms);
        if end == at.from
            && let Some(Ok((first, _))) = ottla_records::batches(batches.clone()).next()
        {
            // Normally the source's Metadata response reports a new epoch first, but not after the source was rebuilt
            // on old disks.
            let wanted = Some(first.leader_epoch).filter(|epoch| *epoch < at.epoch.saturating_add(EPOCH_JUMP_MAX));
            self.raises.extend(wanted.map(|epoch| (*item, epoch + MIRROR_EPOCH_LEAD)));
            return Err(epoch_behind_message(&link.parts.metadata.image()));
        }
        link.status.copied_bytes.fetch_add(batches.len() as u64, Ordering::Relaxed);
        if item.note.accepted.contains_key(&item.partition.index()) {
            // The accepted loss has been passed, and the acceptance must not cover a later loss.
            self.failures.entry(item.partition.topic_id()).or_default().insert(item.partition.index(), None);
        }
        if response.log_start_offset.min(at.high_watermark) > at.log_start {
            self.later_starts.push((item, response.log_start_offset));
        }
        Ok(end > at.from)
    }

    /// Waits until this cluster no longer allocates producer ids close to those in these batches.
    async fn await_producer_id_gap(&mut self, batches: &Bytes) -> Result<(), String> {
        let ids = ottla_records::batches(batches.clone()).map_while(Result::ok).map(|(header, _)| header.producer_id);
        if let Some(near) = ids.filter(|id| *id >= 0 && !self.producers.is_clear_of(*id)).max() {
            self.shared.link.change(MirrorChange::AvoidProducer(near)).await?;
            self.producers = ProducerIdSpace::of(&self.shared.link.parts.metadata.image());
        }
        Ok(())
    }

    /// Determines whether each out-of-range fetch offset is before the start or after the end of the source's log.
    async fn look_up_ranges(&mut self) {
        if self.out_of_range.is_empty() {
            return;
        }
        let name = |requested: &RequestedPartition<'_>| requested.item.name();
        let times =
            |time| self.out_of_range.iter().map(|requested| (name(requested), time)).collect::<BTreeMap<_, _>>();
        let mut starts = self.client.offsets_at(&times(EARLIEST), IsolationLevel::Everything).await;
        let mut ends = self.client.offsets_at(&times(LATEST), IsolationLevel::Everything).await;
        for requested in std::mem::take(&mut self.out_of_range) {
            let RequestedPartition { item, at, .. } = requested;
            match (starts.remove(&name(requested)), ends.remove(&name(requested))) {
                (Some(Ok(start)), _) if start > at.from => self.below_log_start.push((requested, start)),
                (Some(Ok(_)), Some(Ok(end))) if end < at.from => {
                    self.diverged.push((requested, Divergence { epoch: at.last_epoch, end_offset: end }));
                }
                (Some(Ok(_)), Some(Ok(_))) if requested.sends_last_epoch => {
                    item.progress.lock().is_without_epochs = Some(item.source_epoch);
                }
                (Some(Err(why)), _) | (_, Some(Err(why))) => self.shared.retry(item, why.into()),
                _ => self.shared.retry(item, "the source returned OFFSET_OUT_OF_RANGE".into()),
            }
        }
    }

    /// Ignores divergence reported by a deposed leader. A leader that is unaware of its successor lacks the successor's
    /// records, but those are not lost.
    async fn ignore_deposed_leader(&mut self) {
        let doubted: Vec<_> = self.diverged.extract_if(.., |(requested, _)| requested.item.source_epoch >= 0).collect();
        if doubted.is_empty() {
            return;
        }
        let link = &self.shared.link;
        let topics =
            Vec::from_iter(BTreeSet::from_iter(doubted.iter().map(|(requested, _)| &**requested.item.topic())));
        let view = match SourceView::of(link, self.client, Some(&topics)).await {
            Ok(view) => view,
            Err(why) => {
                return doubted.iter().for_each(|(requested, _)| self.shared.retry(requested.item, why.clone()));
            }
        };
        let survey = SourceSurvey::take(link, &view, Some(&topics)).await;
        for (requested, parting) in doubted {
            let item = requested.item;
            if let Err(why) = survey.check_epoch(link, &item.name(), item.source_epoch) {
                self.shared.retry(item, why);
            } else if let Err(why) = survey.check_replicas(&view, item.topic()) {
                self.shared.retry(item, why);
                item.progress.lock().not_before = Some(link.env().now() + SURVEY_PAUSE);
            } else {
                self.diverged.push((requested, parting));
            }
        }
    }

    /// Returns true if the log may restart empty at `start`. Otherwise, fails the partition.
    fn may_skip(&mut self, requested: &RequestedPartition<'_>, start: Offset) -> bool {
        let from = requested.at.from;
        let is_beginning = from == 0 && !requested.item.progress.lock().has_begun();
        if is_beginning || is_accepted(requested) || sabotage::on(sabotage::MirrorSkipsSilently) {
            return true;
        }
        if requested.item.progress.lock().is_first_copy {
            // The copy follows the source's log start offset, so it would have deleted these records too.
            let mirror = &self.shared.link.name;
            let partition = &requested.item.partition;
            tracing::warn!(mirror, ?partition, from, start, "the source deleted records during the initial copy");
            requested.item.progress.lock().skipped += start - from;
            return true;
        }
        // Kafka Streams deletes records from these topics moments after processing them, and sets no other retention
        // limit.
        if requested.item.topic().ends_with("-repartition") && requested.item.partition.settings().retention_ms < 0 {
            let mirror = &self.shared.link.name;
            let partition = &requested.item.partition;
            tracing::info!(mirror, ?partition, from, start, "Kafka Streams purged records before they were copied");
            return true;
        }
        let why = format!(
            "The source deleted offsets {from} to {} before they were copied. Use --recover to resume from offset \
             {start}. Doing so deletes this cluster's records before that offset.",
            start - 1
        );
        self.fail(requested, MirrorRemedy::AcceptLoss, why);
        false
    }

    /// Returns true if the log may drop the records that the source has lost. Otherwise, fails the partition.
    fn may_truncate(&mut self, requested: &RequestedPartition<'_>, parting: Divergence) -> bool {
        let RequestedPartition { item, at, .. } = requested;
        let is_allowed = self.shared.link.settings.follows_unclean_elections
            || item.partition.settings().mirror_unclean_leader_election_enable;
        let is_tiered = item.partition.tier_figures().is_some();
        if (!is_tiered && (is_allowed || is_accepted(requested))) || at.last_epoch < 0 {
            return true;
        }
        let own_end = item.partition.offset_for_epoch(parting.epoch, -1).map_or(-1, |(_, end)| end);
        let first = if own_end < 0 { parting.end_offset } else { parting.end_offset.min(own_end) };
        if first >= at.from {
            // Only an epoch without records is dropped.
            return true;
        }
        let (cure, effect) = match is_tiered {
            true => (
                MirrorRemedy::CopyAnew,
                "delete this cluster's copy of the topic and copy it again, because tiered data cannot be truncated",
            ),
            false => (MirrorRemedy::AcceptLoss, "delete those records from this cluster too"),
        };
        let why = format!(
            "The source lost offsets {first} to {}, possibly in an unclean leader election. This cluster still has \
             those records. To keep them, end mirroring with --stop --force. To resume mirroring, use --recover, which \
             will {effect}.",
            at.from - 1
        );
        self.fail(requested, cure, why);
        false
    }

    /// Counts a response whose first batch cannot be stored, and returns the error message.
    fn damaged(&mut self, requested: &RequestedPartition<'_>, why: &str) -> String {
        let why = format!("Cannot store the source's batch at offset {}: {why}", requested.at.from);
        let mut progress = requested.item.progress.lock();
        progress.damaged += 1;
        if progress.damaged < DAMAGED_RESPONSES {
            return why;
        }
        drop(progress);
        let cure = "Use --recover to retry, for example after the source elects a leader with an intact copy.";
        self.fail(requested, MirrorRemedy::Retry, format!("{why}. {cure}"))
    }

    fn fail(
        &mut self,
        RequestedPartition { item, at, .. }: &RequestedPartition<'_>,
        cure: MirrorRemedy,
        why: String,
    ) -> String {
        if item.progress.lock().error.as_ref() != Some(&why) {
            tracing::error!(mirror = self.shared.link.name, partition = ?item.partition, "mirroring failed: {why}");
        }
        self.shared.retry(item, why.clone());
        let failure = MirrorFailure { cure, at: at.from, why: why.clone() };
        self.failures.entry(item.partition.topic_id()).or_default().insert(item.partition.index(), Some(failure));
        why
    }
}

fn log_mismatch_message(offset: Offset) -> String {
    format!(
        "The source's records at offset {offset} differ from the copied records: the source topic was recreated or \
         restored. Use --recover to copy the topic from scratch, or --stop --force to keep the existing copy."
    )
}

fn epoch_behind_message(image: &ClusterImage) -> String {
    let pace = match finalized_level(image) < LEVEL_EPOCH_JUMPS {
        true => {
            ", which can take hours after a recovery of the source. To avoid the wait, run `ottla upgrade finalize`"
        }
        false => "",
    };
    format!(
        "copying is paused until this partition's leader epoch is higher than the epoch at the source. The mirror \
         raises the epoch automatically{pace}"
    )
}

fn is_accepted(RequestedPartition { item, at, .. }: &RequestedPartition<'_>) -> bool {
    item.note.accepted.get(&item.partition.index()) == Some(&at.from)
}

/// See `PartitionCopy::hidden`.
fn hidden(
    RequestedPartition { item, at, .. }: &RequestedPartition<'_>,
    batches: &Bytes,
    source_end: Offset,
    now_ms: i64,
) -> Option<Offset> {
    let mut progress = item.progress.lock();
    if at.last_epoch < 0 {
        progress.record_empty(now_ms);
    }
    let retention_ms = item.is_compacted.then(|| item.partition.settings().delete_retention_ms)?;
    progress.hidden(SourceBatches { from: at.from, batches, source_end }, retention_ms, now_ms)
}

/// The entries of a log, in any message format, that precede the first entry with an invalid checksum.
fn valid_entries(log: &Bytes) -> Bytes {
    // An entry begins with its offset and the length of the rest.
    let entry = |from: usize| {
        let length = usize::try_from(i32::from_be_bytes(*log.get(from + 8..)?.first_chunk()?)).ok()?;
        log.get(from..from + 12 + length).filter(|entry| old_formats::check_entry(entry))
    };
    let ends = std::iter::successors(Some(0), |from| Some(from + entry(*from)?.len()));
    log.slice(..ends.last().unwrap_or(0))
}
