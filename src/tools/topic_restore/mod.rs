//! `ottla restore-topic`: restores one topic from backups into a live cluster, preserving the offset of every record.
//!
//! ```text
//!  create ─► compare what is there ─► retention and compaction off ─► append the rest ─► settings ─► groups
//! ```
//!
//! Invariants: a leader appends a restored batch only at its log end offset (`ottla_records::restored`), so nothing is
//! stored twice or at a different offset, even while other producers write. An existing topic is changed only after all
//! its records have been verified to match the backup.

mod batches;
mod delay_checks;
mod live_topic;
mod policy_checks;

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use self::batches::RestoredBatches;
use self::live_topic::{LiveTopic, LiveTopicLayout, PlannedTopicLayout};
use crate::error::ToolError;
use ottla_base::env::Env;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::{KafkaClient, RetryPolicy};
use ottla_offline::{LogCopy, TopicBackup};
use ottla_records::restored::RestoredBatch;
use ottla_records::{BatchHeader, BatchRecordSelection};

/// The approximate size of one request.
const REQUEST_BYTES: usize = 1 << 20;

/// The topic's settings during the restore: nothing is deleted, and the log start offset can be set.
const RESTORE_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

/// Kafka's default `retention.ms`, for a topic that sets none.
const DEFAULT_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// What to do about a topic that clients have created or written to.
const ADVICE: &str = "A client may have auto-created the topic (auto.create.topics.enable). Stop the topic's clients, \
                      delete the topic, and run this command again. To keep the existing topic, restore under another \
                      name with --as";

/// What was restored.
#[derive(Default)]
pub struct RestoredTopic {
    /// The number of backup records written to the topic, by this run or an earlier one.
    pub records: u64,
    pub groups: usize,
    /// One message for each group whose offsets could not be set.
    pub rejected_groups: Vec<String>,
    /// Notes for the operator, as sentences.
    pub notes: Vec<String>,
}

/// The state of one restore run.
pub struct TopicRestore<'a> {
    env: Env,
    backup: &'a TopicBackup,
    live: LiveTopic<'a>,
    /// Grows by the bytes of every batch that is compared or stored.
    done_bytes: &'a AtomicU64,
    restored: RestoredTopic,
    /// Batches that end before this are older than the topic's retention.
    retained_from_ms: WallMillis,
    expired_records: u64,
}

impl<'a> TopicRestore<'a> {
    /// A run that restores `backup` as the topic `name`. `client` must have the ID
    /// [`ottla_records::restored::CLIENT_ID`].
    pub fn new(
        client: KafkaClient,
        backup: &'a TopicBackup,
        name: &'a str,
        done_bytes: &'a AtomicU64,
    ) -> TopicRestore<'a> {
        let env = client.env().clone();
        let live = LiveTopic { client, name };
        let deletes = backup.settings.get("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        let retention_ms = backup.settings.get("retention.ms").and_then(|text| text.trim().parse().ok());
        let retention_ms = Some(retention_ms.unwrap_or(DEFAULT_RETENTION_MS)).filter(|ms| deletes && *ms >= 0);
        let retained_from_ms = retention_ms.map_or(0, |ms| env.wall_ms().saturating_sub(ms));
        let restored = RestoredTopic::default();
        TopicRestore { env, backup, live, done_bytes, restored, retained_from_ms, expired_records: 0 }
    }

    /// Restores the records and settings, or fails with the reason. Then restores the offsets of as many groups as it
    /// can.
    pub async fn run(mut self) -> Result<RestoredTopic, ToolError> {
        let backup = self.backup;
        self.create().await?;
        let mut positions = Vec::new();
        for (copy, partition) in backup.logs.iter().zip(0..) {
            positions.push(self.compare(partition, copy).await?);
        }
        if positions.iter().zip(&backup.logs).any(|(at, copy)| at.1 < copy.offsets.end || at.0 < copy.offsets.start) {
            let sets_start = positions.iter().zip(&backup.logs).any(|(at, copy)| at.0 < copy.offsets.start);
            Box::pin(self.begin_restore(sets_start)).await?;
        }
        for ((copy, partition), offsets) in backup.logs.iter().zip(0..).zip(positions) {
            self.fill(partition, copy, offsets).await?;
        }
        self.live.configure(&backup.settings).await?;
        if let count @ 1.. = self.expired_records {
            self.restored.notes.push(format!(
                "{count} records are older than retention.ms (7 days by default) and will be deleted at the next \
                 retention check. To keep them, set retention.ms=-1 on the topic now, or restore again with --set \
                 retention.ms=-1"
            ));
        }
        self.commit_offsets().await;
        for (copy, partition) in backup.logs.iter().zip(0..) {
            if self.live.client.ends(self.live.name, partition).await?.1 > copy.offsets.end {
                let name = self.live.name;
                self.restored
                    .notes
                    .push(format!("{name}-{partition}: a producer has appended records after the restored ones"));
            }
        }
        Ok(self.restored)
    }

    /// Creates the topic, or rejects an existing one that cannot be restored into.
    async fn create(&mut self) -> Result<(), String> {
        let backup = self.backup;
        let name = self.live.name;
        let wanted = backup.logs.len();
        let replicas = backup.replication_factor;
        let LiveTopicLayout { id, partitions, replication_factor } = match self.live.describe().await? {
            Some(shape) => shape,
            None => {
                Box::pin(self.check_new_topic()).await?;
                let planned = PlannedTopicLayout { partitions: wanted, replication_factor: replicas };
                let plan = self.live.plan(planned, &backup.settings).await?;
                self.live.create(&plan).await?
            }
        };
        if id == backup.id {
            return Err(format!("the original topic {name} still exists. Choose another name with --as"));
        }
        Box::pin(delay_checks::check_no_delivery_from(&self.live.client, name)).await?;
        if partitions != wanted {
            return Err(format!(
                "{name} already exists with {partitions} partitions, but the backup has {wanted}. {ADVICE}"
            ));
        }
        if replication_factor != replicas {
            let note =
                format!("{name} has replication factor {replication_factor}; the backed-up topic had {replicas}");
            self.restored.notes.push(note);
        }
        Ok(())
    }

    /// Fails if the restore could create the topic but could not write its records.
    async fn check_new_topic(&self) -> Result<(), String> {
        let backup = self.backup;
        let client = &self.live.client;
        if backup.logs.iter().any(|copy| copy.offsets.end > 0) {
            delay_checks::check_no_delivery_to(client, self.live.name).await?;
            let planned =
                PlannedTopicLayout { partitions: backup.logs.len(), replication_factor: backup.replication_factor };
            let plan = self.live.plan(planned, &self.restore_settings()).await?;
            policy_checks::check_restore_settings(client, &plan).await?;
        }
        if backup.logs.iter().any(|copy| copy.offsets.start > 0) {
            policy_checks::check_unprotected(client, self.live.name).await?;
        }
        Ok(())
    }

    /// Disables retention and compaction, unless a topic policy would reject a later step.
    async fn begin_restore(&self, sets_start: bool) -> Result<(), String> {
        let LiveTopic { client, name } = &self.live;
        delay_checks::check_no_delivery_to(client, name).await?;
        policy_checks::check_settings(client, name, &self.backup.settings, &RESTORE_SETTINGS.map(|(key, _)| key))
            .await?;
        if sets_start {
            policy_checks::check_unprotected(client, name).await?;
        }
        let configured = self.live.configure(&self.restore_settings()).await;
        policy_checks::explain_violation(configured.clone())?;
        Ok(configured?)
    }

    fn restore_settings(&self) -> BTreeMap<String, String> {
        let mut settings = self.backup.settings.clone();
        settings.extend(RESTORE_SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        settings
    }

    /// Rejects a partition unless it holds a prefix of the copy's batches. Returns its start and end offsets.
    async fn compare(&mut self, partition: PartitionIndex, copy: &LogCopy) -> Result<(Offset, Offset), String> {
        let name = self.live.name;
        let (start, end) = self.live.client.ends(name, partition).await?;
        let differs = |at: Offset| {
            format!("{name}-{partition} already exists and differs from the backup at offset {at}. {ADVICE}")
        };
        // Once a partition is completely restored, compaction may have run on it.
        let compacts = self.backup.settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        let may_lack = compacts && end == copy.offsets.end;
        let mut batches = RestoredBatches::of(copy);
        let mut fetched = VecDeque::new();
        while batches.position < end {
            let Some(ours) = batches.next()? else { break };
            let base = ours.header.base_offset;
            let next = ours.header.next_offset();
            if fetched.is_empty() && next > start {
                fetched = self.live.fetch(partition, base.max(start)).await?.into();
            }
            let is_same = match fetched.pop_front_if(|(theirs, _)| theirs.base_offset < next) {
                Some((theirs, _)) if is_same(&theirs, &ours.header) => true,
                Some((theirs, bytes)) => may_lack && is_compacted(&theirs, &bytes, &ours),
                None => may_lack || ours.header.records_count == 0,
            };
            if !is_same {
                return Err(differs(base));
            }
            self.count(&ours, copy);
        }
        if batches.position == end { Ok((start, end)) } else { Err(differs(batches.position.min(end))) }
    }

    /// Appends the batches that a partition lacks, and sets its log start offset.
    async fn fill(
        &mut self,
        partition: PartitionIndex,
        copy: &LogCopy,
        (mut start, mut end): (Offset, Offset),
    ) -> Result<(), String> {
        let mut batches = RestoredBatches::of(copy);
        loop {
            // Set the log start offset as early as possible, because the first batch may hold records that were
            // deleted.
            if start < copy.offsets.start && end >= copy.offsets.start {
                start = copy.offsets.start;
                self.live.set_log_start(partition, start).await?;
            }
            if end >= copy.offsets.end {
                return Ok(());
            }
            let mut request = VecDeque::new();
            let mut bytes = 0;
            while bytes < REQUEST_BYTES {
                let Some(batch) = batches.next()? else { break };
                if batch.header.base_offset >= end {
                    self.count(&batch, copy);
                    bytes += batch.bytes.len();
                    request.push_back(batch);
                }
            }
            self.append(partition, request).await?;
            end = batches.position;
        }
    }

    /// Appends batches. If the log ends at a different offset, it either has some of them from a request that got no
    /// response, or has records from another producer.
    async fn append(&mut self, partition: PartitionIndex, mut batches: VecDeque<RestoredBatch>) -> Result<(), String> {
        let name = self.live.name;
        let mut backoff = RetryPolicy::DEFAULT.begin(&self.env);
        while let Some(from) = batches.front().map(|first| first.header.base_offset) {
            let request: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).collect();
            if self.live.append(partition, request.concat().into()).await? {
                break;
            }
            let fetched = self.live.fetch(partition, from).await?;
            // The high watermark may lag behind the log end offset for a while.
            if fetched.is_empty() && !backoff.wait().await {
                return Err(format!(
                    "cannot restore {name}-{partition}: its log end offset is not the expected offset {from}. {ADVICE}"
                ));
            }
            for (theirs, _) in fetched {
                if batches.pop_front().is_some_and(|ours| !is_same(&theirs, &ours.header)) {
                    let at = theirs.base_offset;
                    return Err(format!("a producer has written to {name}-{partition} at offset {at}. {ADVICE}"));
                }
            }
        }
        Ok(())
    }

    fn count(&mut self, batch: &RestoredBatch, copy: &LogCopy) {
        let mut count = u64::try_from(batch.header.records_count).unwrap_or(0);
        if batch.header.base_offset < copy.offsets.start {
            count = 0;
            // The batch was validated when it was read. The base offset in its bytes differs from that in its header.
            let _ = ottla_records::visit_records(&batch.bytes, &BatchRecordSelection::since(Offset::MIN), |record| {
                count += u64::from(record.offset(&batch.header) >= copy.offsets.start);
                ControlFlow::<()>::Continue(())
            });
        }
        self.restored.records += count;
        if (0..self.retained_from_ms).contains(&batch.header.max_timestamp) {
            self.expired_records += count;
        }
        self.done_bytes.fetch_add(batch.bytes.len() as u64, Ordering::Relaxed);
    }

    async fn commit_offsets(&mut self) {
        let backup = self.backup;
        for (group, offsets) in &backup.groups {
            // The backup that contains the group may be newer than the one that contains the partition.
            let within = offsets.iter().filter_map(|(partition, (offset, metadata))| {
                let end = backup.logs.get(usize::try_from(*partition).ok()?)?.offsets.end;
                Some((*partition, (end.min(*offset), metadata.clone())))
            });
            let offsets: BTreeMap<_, _> = within.collect();
            match self.commit_unless_ahead(group, offsets.clone()).await {
                Ok(()) => self.restored.groups += 1,
                Err(why) => {
                    let offsets: Vec<_> =
                        offsets.iter().map(|(index, (offset, _))| format!("{index}={offset}")).collect();
                    let why = why.escape_debug();
                    let offsets = offsets.join(" ");
                    self.restored.rejected_groups.push(format!(
                        "cannot restore offsets for group {group:?}: {why} (offsets in the backup: {offsets})"
                    ));
                }
            }
        }
    }

    /// Commits a group's offsets without rewinding it, because it may have consumed further since an earlier run
    /// restored them.
    async fn commit_unless_ahead(
        &mut self,
        group: &str,
        mut offsets: BTreeMap<PartitionIndex, (Offset, Arc<str>)>,
    ) -> Result<(), String> {
        for (partition, (offset, _)) in offsets.clone() {
            let live = self.live.client.committed(group, self.live.name, partition).await?.offset;
            let end = usize::try_from(partition).ok().and_then(|index| self.backup.logs.get(index));
            if end.is_some_and(|copy| (offset..=copy.offsets.end).contains(&live)) {
                offsets.remove(&partition);
            }
        }
        if offsets.is_empty() { Ok(()) } else { self.live.commit(group, &offsets).await }
    }
}

/// Compares two batches by their headers. The checksum covers the whole batch except its base offset and leader epoch.
fn is_same(theirs: &BatchHeader, ours: &BatchHeader) -> bool {
    (theirs.base_offset, theirs.batch_length, theirs.crc) == (ours.base_offset, ours.batch_length, ours.crc)
}

/// True if a stored batch is the result of compacting the restored batch.
fn is_compacted(theirs: &BatchHeader, bytes: &Bytes, ours: &RestoredBatch) -> bool {
    let (Ok(left), Ok(all)) = (ottla_records::records(bytes), ottla_records::records(&ours.bytes)) else {
        return false;
    };
    let mut all = all.into_iter().map(|it| (it.offset_delta, it.timestamp(&ours.header), it.key, it.value, it.headers));
    let mut left = left.into_iter().map(|it| (it.offset_delta, it.timestamp(theirs), it.key, it.value, it.headers));
    (theirs.base_offset, theirs.next_offset()) == (ours.header.base_offset, ours.header.next_offset())
        && left.all(|record| all.any(|other| other == record))
}
