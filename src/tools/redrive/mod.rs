//! `ottla redrive`: sends the records of a dead-letter topic back to their original topics, in any Kafka cluster.
//!
//! ```text
//!  dead letter ─► picked? ─► with its own headers and a count ─► the original partition ─► remembered as sent
//! ```
//!
//! Invariants: a record is marked as sent only once all in-sync replicas have it. Records that go from one partition to
//! another keep their order. A run stops at the end offsets that the topic had when it started, so records that fail
//! again wait for the next run.

mod encryption;
mod letters;
mod memory;
mod origin;
mod originals;
mod plan;
mod report;
mod survey;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::Instant;

use self::encryption::EncryptedTopics;
use self::letters::{Letter, read_dead_letters};
use self::memory::RedrivenOffsets;
use self::origin::NAME_BYTES_MAX;
pub use self::origin::{DeadLetterOrigin, LetterCause};
use self::originals::OriginalRecords;
pub use self::plan::{Filter, RedrivePlan, RedriveProgress, RedriveScope};
pub use self::report::{LetterCounts, RedriveReport};
pub use self::survey::{CauseCount, DeadLetterSummary, survey};
use self::trust::{OriginAccess, OriginUse, TrustedOrigins, untrusted_marker_group};
use crate::error::ToolError;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::pacing::time_at_rate;
use ottla_client::{CommittedOffset, IdempotentProducer, KafkaClient, is_record_error};
use ottla_records::BatchBuilder;
use ottla_records::compression::Codec;

/// The maximum number of records sent between two progress commits.
const COMMIT_RECORDS_MAX: usize = 500;
/// The approximate maximum size of a produced batch.
const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of topics whose partition count is cached. Topic names come from headers, so their number is
/// unbounded.
const TOPICS_MAX: usize = 10_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The retention of progress commits: a hundred years, instead of the broker's default of a week.
const RETENTION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A record that is ready to be redriven.
struct RedriveRecord {
    /// The offset of the dead-letter record.
    offset: Offset,
    /// The record's original topic.
    from: String,
    record: Letter,
}

/// The topic and partition that a record is sent to.
type RedriveTarget = (String, PartitionIndex);

/// The state of one redrive run.
struct RedriveRun<'a> {
    plan: &'a RedrivePlan,
    scope: &'a RedriveScope,
    env: Env,
    client: KafkaClient,
    producer: IdempotentProducer,
    /// The number of partitions of each topic that records go to; 0 if it does not exist.
    partition_counts: BTreeMap<String, usize>,
    report: RedriveReport,
    watch: &'a mut (dyn FnMut(RedriveProgress) -> ControlFlow<()> + Send),
    is_stopped: bool,
    began: Instant,
    progress: RedriveProgress,
    originals: OriginalRecords,
    encrypted: EncryptedTopics,
    trusted: TrustedOrigins,
}

/// Redrives the records that the plan selects. `note` receives a progress message every second. An error says why the
/// run ended early; the records that the report counts as sent were still sent.
pub async fn run(
    client: &KafkaClient,
    plan: &RedrivePlan,
    note: &mut (dyn FnMut(&str) + Send),
) -> (RedriveReport, Result<(), ToolError>) {
    let env = client.env();
    let mut noted = env.now();
    let mut watch = |RedriveProgress { scanned_offsets, total, sent, is_first_run }| {
        if scanned_offsets == 0 && is_first_run && !plan.again && total > 0 {
            note(&format!(
                "group {} has no progress from an earlier run (no committed offsets): starting from the first record",
                plan.memory
            ));
        } else if scanned_offsets > 0 && env.now().duration_since(noted) >= PROGRESS_INTERVAL {
            noted = env.now();
            note(&format!("{scanned_offsets} of {total} records scanned, {sent} sent"));
        }
        ControlFlow::Continue(())
    };
    run_scoped(client, plan, &RedriveScope::default(), &mut watch).await
}

/// Like [`run`], but limited to `scope`. `watch` receives the progress at the start, and whenever everything sent so
/// far has been committed. It may stop the run at those points.
pub async fn run_scoped(
    client: &KafkaClient,
    plan: &RedrivePlan,
    scope: &RedriveScope,
    watch: &mut (dyn FnMut(RedriveProgress) -> ControlFlow<()> + Send),
) -> (RedriveReport, Result<(), ToolError>) {
    let mut run = RedriveRun {
        plan,
        scope,
        env: client.env().clone(),
        client: client.clone(),
        producer: IdempotentProducer::new(client.clone()),
        partition_counts: BTreeMap::new(),
        report: RedriveReport::new(plan.is_dry_run),
        watch,
        is_stopped: false,
        began: client.env().now(),
        progress: RedriveProgress::default(),
        originals: OriginalRecords::default(),
        encrypted: EncryptedTopics::default(),
        trusted: TrustedOrigins::default(),
    };
    let ended = run.topic().await;
    (run.report, ended.map_err(ToolError))
}

impl RedriveRun<'_> {
    async fn topic(&mut self) -> Result<(), String> {
        let plan = self.plan;
        let topic = &*self.plan.topic;
        let found = self.client.topic(topic).await?.ok_or_else(|| format!("topic {topic} does not exist"))?;
        let mut parts = Vec::new();
        let mut remembers = false;
        for partition in (0..).take(found.partitions.len()) {
            let (first, end) = self.client.ends(topic, partition).await?;
            let CommittedOffset { offset, metadata: text, .. } =
                self.client.committed(&plan.memory, topic, partition).await?;
            let memory = RedrivenOffsets::read(offset, &text).map_err(|why| format!("group {}: {why}", plan.memory))?;
            remembers |= offset >= 0;
            if offset >= 0 && !plan.is_dry_run {
                // Commit again, because an offset committed by another tool or an earlier version would expire.
                self.commit(partition, offset, text).await?;
            }
            let from = if plan.again { first } else { first.max(memory.start()) };
            if let Some(offsets) = self.scope.narrow(partition, from..end) {
                self.progress.total += offsets.end.saturating_sub(offsets.start).max(0);
                parts.push((partition, memory, offsets));
            }
        }
        self.progress.is_first_run = !remembers;
        self.is_stopped = (self.watch)(self.progress).is_break();
        for (partition, memory, offsets) in parts {
            self.partition(partition, memory, offsets).await?;
        }
        Ok(())
    }

    async fn partition(
        &mut self,
        partition: PartitionIndex,
        mut memory: RedrivenOffsets,
        offsets: std::ops::Range<Offset>,
    ) -> Result<(), String> {
        let topic = &*self.plan.topic;
        let mut at = offsets.start;
        let group = untrusted_marker_group(topic);
        let mut noted = match self.client.committed(&group, topic, partition).await {
            Err(error) if error.code() == ErrorCode::GroupAuthorizationFailed => Offset::MAX,
            committed => committed?.offset,
        };
        self.trusted.suspect_before.insert(partition, [if noted == Offset::MAX { 0 } else { noted }, 0]);
        while at < offsets.end && !self.is_full() {
            let (letters, next) = read_dead_letters(&self.client, topic, partition, at..offsets.end).await?;
            if next == at {
                break;
            }
            let mut rest = &letters[..];
            while at < next && !self.is_full() {
                let (slice, later) = rest.split_at(rest.len().min(self.commit_records_max()));
                let end = later.first().map_or(next, |letter| letter.offset);
                self.slice(partition, &mut memory, slice, at..end).await?;
                let [_, offset] = self.trusted.suspect_before[&partition];
                if offset > noted.max(0) && !self.plan.is_dry_run {
                    let offsets = [CommittedOffset { partition, offset, metadata: String::new() }];
                    self.client.commit(&group, topic, &offsets, Some(RETENTION)).await?;
                    noted = offset;
                }
                self.progress.scanned_offsets += end - at;
                self.report.reach(partition, offsets.start..end);
                rest = later;
                at = end;
                self.pace().await;
            }
        }
        Ok(())
    }

    /// True once as many records were sent as the plan allows, or the run was stopped.
    fn is_full(&self) -> bool {
        self.is_stopped || self.plan.records_max.is_some_and(|most| self.report.sent() >= most)
    }

    fn commit_records_max(&self) -> usize {
        let left = self.plan.records_max.map_or(u64::MAX, |most| most.saturating_sub(self.report.sent()));
        let rate = self.plan.rate.map_or(COMMIT_RECORDS_MAX, |rate| rate as usize);
        usize::try_from(left).unwrap_or(COMMIT_RECORDS_MAX).min(rate).clamp(1, COMMIT_RECORDS_MAX)
    }

    /// Enforces the rate limit, and reports progress.
    async fn pace(&mut self) {
        if let Some(rate) = self.plan.rate.filter(|_| !self.plan.is_dry_run) {
            let due = time_at_rate(self.report.sent(), rate.max(1).into());
            self.env.sleep_until(self.began + due).await;
        }
        self.progress.sent = self.report.sent();
        self.is_stopped = (self.watch)(self.progress).is_break();
        self.env.make_way().await;
    }

    /// Redrives the selected records among `letters`, which must be all the records in the offset range.
    async fn slice(
        &mut self,
        partition: PartitionIndex,
        memory: &mut RedrivenOffsets,
        letters: &[Letter],
        offsets: std::ops::Range<Offset>,
    ) -> Result<(), String> {
        let plan = self.plan;
        let mut left = BTreeSet::new();
        let mut parcels: BTreeMap<RedriveTarget, Vec<RedriveRecord>> = BTreeMap::new();
        for letter in letters.iter().filter(|letter| plan.again || !memory.has(letter.offset)) {
            let origin = DeadLetterOrigin::read(&letter.headers);
            let picked = match plan.filter.selects(&origin) {
                _ if !self.scope.has(&origin) => None,
                Ok(true) => self.pack(partition, letter, &origin).await?,
                Ok(false) => None,
                Err(why) => Some(Err(why)),
            };
            match picked {
                Some(Ok((target, parcel))) => parcels.entry(target).or_default().push(parcel),
                Some(Err(why)) => {
                    self.report.refuse(&origin.topic, why);
                    left.insert(letter.offset);
                }
                None => {
                    self.report.leave_out(&origin.topic);
                    left.insert(letter.offset);
                }
            }
        }
        let is_full = || {
            format!(
                "{}-{partition}: cannot save progress at offset {}: the list of skipped records is too long for the \
                 offset metadata of consumer group {}. Redrive the skipped records, or track progress in another group \
                 with --memory GROUP",
                plan.topic, offsets.start, plan.memory
            )
        };
        if !plan.is_dry_run && !parcels.is_empty() {
            progress_after(memory, &offsets, &left).text().ok_or_else(is_full)?;
        }
        let has_parcels = !parcels.is_empty();
        for (target, parcels) in parcels {
            let refused = if plan.is_dry_run { BTreeMap::new() } else { self.send(&target, &parcels).await? };
            for parcel in &parcels {
                match refused.get(&parcel.offset) {
                    None => self.report.send(&parcel.from),
                    Some(code) => {
                        self.report.refuse(&parcel.from, format!("{}: {code}", target.0));
                        left.insert(parcel.offset);
                    }
                }
            }
        }
        if has_parcels && !plan.is_dry_run {
            *memory = progress_after(memory, &offsets, &left);
            let text = memory.text().ok_or_else(is_full)?;
            self.commit(partition, memory.start(), text).await?;
        }
        Ok(())
    }

    /// Commits the progress of one partition to the consumer group.
    async fn commit(&mut self, partition: PartitionIndex, offset: Offset, metadata: String) -> Result<(), String> {
        let offsets = [CommittedOffset { partition, offset, metadata }];
        Ok(self.client.commit(&self.plan.memory, &self.plan.topic, &offsets, Some(RETENTION)).await?)
    }

    /// The partition count of a topic, which is requested once per run; 0 if the topic does not exist.
    async fn partition_count(&mut self, topic: &str) -> Result<usize, String> {
        if let Some(count) = self.partition_counts.get(topic) {
            return Ok(*count);
        } else if topic.len() > NAME_BYTES_MAX {
            return Ok(0);
        }
        let count = match self.client.topic(topic).await {
            // A header may contain an invalid topic name, and one such record must not block the others.
            Err(error) if error.code() == ErrorCode::InvalidTopicException => 0,
            found => found?.map_or(0, |topic| topic.partitions.len()),
        };
        if self.partition_counts.len() < TOPICS_MAX {
            self.partition_counts.insert(topic.to_owned(), count);
        }
        Ok(count)
    }

    /// Prepares a record for sending. `None` if it has been redriven too often. The inner error says why it cannot be
    /// sent.
    async fn pack(
        &mut self,
        lies_in: PartitionIndex,
        letter: &Letter,
        origin: &DeadLetterOrigin,
    ) -> Result<Option<Result<(RedriveTarget, RedriveRecord), String>>, String> {
        let plan = self.plan;
        let to = plan.to.as_ref().unwrap_or(&origin.topic);
        if to.is_empty() {
            let remedy = if plan.is_from_console { "choose a destination" } else { "set a destination with --to" };
            return Ok(Some(Err(format!("the headers do not identify the original topic; {remedy}"))));
        }
        let count @ 1.. = self.partition_count(to).await? else {
            return Ok(Some(Err(format!("topic {to} does not exist"))));
        };
        let is_copied = origin.lacks_headers && letter.key.is_none() && letter.value.is_none();
        let usage = match plan.to {
            None => Some(if is_copied { OriginUse::Repetition } else { OriginUse::Destination }),
            Some(_) => (is_copied && *to != origin.topic).then_some(OriginUse::Source),
        };
        let mut original = None;
        if let Some(access) = usage.map(|usage| OriginAccess { topic: &origin.topic, usage })
            && let Some(objection) = self.trusted.objection(&self.client, plan, access, lies_in, letter.offset).await?
        {
            if objection.allows_copies {
                original = self.originals.find_original(&self.client, letter, origin).await;
            }
            if original.is_none() {
                if objection.is_writer_untrusted {
                    self.trusted.suspect_before.entry(lies_in).or_default()[1] = letter.offset + 1;
                }
                return Ok(Some(Err(objection.why)));
            }
        }
        if *to != origin.topic
            && let Some(why) = self.encrypted.objection(&self.client, [&plan.topic, &origin.topic], to).await?
        {
            return Ok(Some(Err(why)));
        }
        let found = match original {
            Some(original) => Ok(original),
            None => self.originals.record_of(&self.client, letter, origin).await?,
        };
        let mut record = match found {
            Ok(record) => record,
            Err(why) => return Ok(Some(Err(why))),
        };
        let attempts = origin.attempts.max(DeadLetterOrigin::read(&record.headers).attempts);
        if plan.filter.attempts_max.is_some_and(|most| attempts >= most) {
            return Ok(None);
        }
        record.headers = DeadLetterOrigin { attempts, ..origin.clone() }.headers(&record.headers);
        let count = PartitionIndex::try_from(count).unwrap_or(PartitionIndex::MAX);
        let own = origin.partition.filter(|own| *to == origin.topic && (0..count).contains(own));
        let by_key = || record.key.as_deref().map(|key| ottla_client::partition_of(key, count));
        let partition = own.or_else(by_key).unwrap_or(origin.partition.unwrap_or(lies_in).rem_euclid(count));
        let parcel = RedriveRecord { offset: letter.offset, from: origin.topic.clone(), record };
        Ok(Some(Ok(((to.clone(), partition), parcel))))
    }

    /// Sends records to one partition, in order. A rejected batch is split in half repeatedly until the offending
    /// records are isolated, and those are returned.
    async fn send(
        &mut self,
        target: &RedriveTarget,
        parcels: &[RedriveRecord],
    ) -> Result<BTreeMap<Offset, ErrorCode>, String> {
        let topic = &*target.0;
        let partition = target.1;
        let mut refused = BTreeMap::new();
        let mut parts = vec![parcels];
        while let Some(part) = parts.pop() {
            let batch = self.batch(part).await?;
            let outcome = match part.len() > 1 && batch.len() > BATCH_BYTES {
                true => Err(ErrorCode::MessageTooLarge),
                false => match self.producer.send(topic, partition, &batch).await {
                    Ok(_) => Ok(()),
                    Err(error) if is_record_error(error.code()) => Err(error.code()),
                    Err(error) => return Err(error.into()),
                },
            };
            match outcome {
                Ok(()) => {}
                Err(_) if part.len() > 1 => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                Err(code) => refused.extend(part.iter().map(|parcel| (parcel.offset, code))),
            }
        }
        Ok(refused)
    }

    /// Builds a batch with the original compression and the current time, so that retention does not delete it because
    /// of its age.
    async fn batch(&mut self, parcels: &[RedriveRecord]) -> Result<bytes::Bytes, String> {
        let now_ms = self.env.wall_ms();
        let records = Vec::from_iter(parcels.iter().map(|one| one.record.clone()));
        let build = move || {
            let mut builder = BatchBuilder::new(now_ms);
            for record in &records {
                builder.push(now_ms, record.key.as_deref(), record.value.as_deref(), &record.headers);
            }
            builder.build_compressed(records.first().map_or(Codec::None, |record| record.codec))
        };
        ottla_client::client_blocking(&self.env, build).await.map_err(|why| why.to_string())
    }
}

/// The progress after every offset in the range has been sent, except those in `left`.
fn progress_after(
    memory: &RedrivenOffsets,
    offsets: &std::ops::Range<Offset>,
    left: &BTreeSet<Offset>,
) -> RedrivenOffsets {
    let mut memory = memory.clone();
    let mut from = offsets.start;
    for offset in left {
        memory.add(from, *offset);
        from = offset + 1;
    }
    memory.add(from, offsets.end);
    memory
}
