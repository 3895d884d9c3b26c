//! The task that delivers the delayed records of one partition.
//!
//! Invariants: the schedule changes only once the cursor of a step is known to be committed. After any failure the task
//! obtains a new producer epoch, which ends the open transaction, and then reads the cursor to learn the outcome.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cursor::DelayCursor;
use crate::schedule::{DeliveryStep, Schedule};
use ottla_admin::delays::DelayedPartition;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis, delay_group};
use ottla_base::sabotage::{DelaySabotage, on_in_delay};
use ottla_client::{
    ClientError, CommittedOffset, FetchSize, IsolationLevel, KafkaClient, PartitionName, TransactionalProducer,
    end_of_epoch, fetch_within, is_record_error, stable_offset,
};
use ottla_partitions::{Partition, release_delivered};
use ottla_records::{BatchBuilder, BatchHeader, Codec, Record};

/// How often the task checks the clock and the log start offset.
const TICK: Duration = Duration::from_secs(1);
/// A cursor change that delivers no records is committed after this many step pauses.
const CURSOR_COMMIT_STEPS: u32 = 100;
const STEP_BYTES_MAX: usize = 8 << 20;
/// The maximum time spent re-reading chunks before due records are delivered.
const REFILL_TIME_MAX: Duration = Duration::from_millis(20);
const FETCH_WAIT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(10);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A failure that lasts less than this, such as a leader change, is not reported.
const FAILURE_GRACE: Duration = Duration::from_secs(3);
const LOADING_GRACE: Duration = Duration::from_secs(60);
const TOO_MANY_SPANS: &str = "new records are not read, because too many earlier values of ottla.delay.ms still have \
                              waiting records. Delivery continues when some of those records are due";

/// The data batches of a fetch, and the next offset.
type FetchedData = (Vec<(BatchHeader, Bytes)>, Offset);

/// The settings that may change while a delivery runs. The delivery stops when their sender is dropped.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct DelayRoute {
    pub target: String,
    pub delay_ms: i64,
    pub batch_bytes_max: usize,
    pub budget_bytes: usize,
    /// The minimum time between two transactions. It limits writes to the coordinators, but makes deliveries later.
    pub step_pause: Duration,
    /// The reason why nothing may be written to the target topic, if any.
    pub obstacle: Option<String>,
    /// A problem that does not stop the delivery.
    pub warning: Option<String>,
    /// Records are read and the cursor is kept up to date, but nothing is written to the target.
    pub is_paused: bool,
}

impl DelayRoute {
    fn is_open(&self) -> bool {
        self.obstacle.is_none() && !self.is_paused
    }
}

pub(crate) struct Delivery {
    pub client: KafkaClient,
    pub partition: Arc<Partition>,
    pub route: watch::Receiver<DelayRoute>,
    pub status: Arc<Mutex<DelayedPartition>>,
    pub transaction_timeout: Duration,
    /// When attempts began to fail, and the most recent error.
    pub failure: Option<(Instant, String)>,
}

/// The state of a delivery after it has read the cursor.
struct Session {
    /// `None` after a failure.
    producer: Option<TransactionalProducer>,
    began: Instant,
    stored: DelayCursor,
    stored_at: Option<Instant>,
    /// A step whose transaction may or may not have been committed.
    in_doubt: Option<DeliveryStep>,
    /// The record limit of a step. It drops to 1 when the target rejects a record, so that the records before that one
    /// are delivered.
    records_max: usize,
}

impl Delivery {
    pub async fn run(mut self) {
        while !self.is_stopped() {
            if let Err(why) = Box::pin(self.deliver()).await {
                self.status.lock().waiting = None;
                self.fail(why).await;
            }
        }
    }

    fn env(&self) -> &Env {
        self.client.env()
    }

    fn is_stopped(&self) -> bool {
        self.route.has_changed().is_err()
    }

    fn source(&self) -> PartitionName {
        PartitionName::new(self.partition.topic(), self.partition.index())
    }

    /// Loads the schedule and delivers from it. Returns when the task stops, or the schedule has to be loaded again.
    async fn deliver(&mut self) -> Result<(), String> {
        let (producer, stored) = self.fence_and_load().await?;
        let mut schedule = Schedule::new(self.reconcile_with_log(stored.clone()).await?, 0);
        let mut session = Session {
            producer: Some(producer),
            began: self.env().now(),
            stored,
            stored_at: None,
            in_doubt: None,
            records_max: usize::MAX,
        };
        let mut fetching: Option<BoxFuture<'static, Result<FetchedData, String>>> = None;
        while !self.is_stopped() {
            let route = self.route.borrow_and_update().clone();
            schedule.budget_bytes = route.budget_bytes;
            if session.producer.is_none() && !self.recover(&mut session, &mut schedule).await {
                return Ok(());
            }
            // Records were deleted with DeleteRecords.
            if self.partition.offsets_if_any().is_some_and(|offsets| offsets.log_start > schedule.lowest()) {
                return Ok(());
            }
            let needs_refill;
            (schedule, needs_refill) = self.refill(schedule).await?;
            self.step(&mut session, &mut schedule, &route).await;
            self.publish(&session, &schedule, &route);
            if session.producer.is_none() {
                continue;
            }
            let pause = if needs_refill { Duration::ZERO } else { self.pause(&session, &schedule, &route) };
            if !schedule.can_scan(route.delay_ms, self.env().wall_ms()) {
                self.env().sleep(pause).await;
                continue;
            }
            let fetch = fetching.get_or_insert_with(|| self.fetch(schedule.scanned(), FETCH_WAIT));
            if let Some(fetched) = self.client.env().timeout(pause, fetch).await {
                let (batches, next) = fetched?;
                let now_ms = self.env().wall_ms();
                let delay_ms = self.route.borrow().delay_ms;
                let scan = move || schedule.scan(&batches, next, delay_ms, now_ms).map(|()| schedule);
                (schedule, fetching) = (self.env().blocking(scan).await?, None);
            }
        }
        Ok(())
    }

    /// Fences earlier producers of this partition, and reads the cursor that they committed.
    async fn fence_and_load(&self) -> Result<(TransactionalProducer, DelayCursor), String> {
        let source = self.source();
        let group = delay_group(self.partition.topic());
        let id = format!("{group}.{}", source.partition);
        let producer = TransactionalProducer::begin(&self.client, id, self.transaction_timeout).await?;
        let foreign = |what: &str| {
            format!(
                "group {group} {what}. Set retention.ms and retention.bytes to -1, remove ottla.delay.target, delete \
                 the group, and set ottla.delay.target again. All records in the topic are then delivered"
            )
        };
        let stored = match stable_offset(&self.client, &group, &source).await {
            Err(why) if why.code() == ErrorCode::GroupIdNotFound => return Err(foreign("is a share group")),
            stored => stored?,
        };
        let cursor = match stored.offset {
            ..0 => Some(DelayCursor::at(0)),
            lowest => DelayCursor::parse(lowest, &stored.metadata),
        };
        Ok((producer, cursor.ok_or_else(|| foreign("has an offset that was not committed by delayed delivery"))?))
    }

    /// Adjusts the cursor to the current log. After an unclean election or a restore, offsets that the cursor covers
    /// may hold different records.
    async fn reconcile_with_log(&self, cursor: DelayCursor) -> Result<DelayCursor, String> {
        let offsets = self.partition.offsets().map_err(|code| format!("cannot read the partition: {code}"))?;
        let diverges_at = match cursor.epoch {
            ..0 => None,
            epoch => end_of_epoch(&self.client, &self.source(), epoch).await?,
        };
        Ok(cursor.within(offsets.log_start, diverges_at.unwrap_or(offsets.log_end)))
    }

    /// Determines the outcome of a failed transaction. Returns false if the schedule is no longer usable.
    async fn recover(&mut self, session: &mut Session, schedule: &mut Schedule) -> bool {
        while !self.is_stopped() {
            let (producer, cursor) = match self.fence_and_load().await {
                Ok(found) => found,
                Err(why) => {
                    self.fail(why).await;
                    continue;
                }
            };
            session.producer = Some(producer);
            match session.in_doubt.take() {
                _ if on_in_delay(DelaySabotage::AbortAssumed) => {}
                Some(step) if step.cursor == cursor || on_in_delay(DelaySabotage::CommitAssumed) => {
                    self.commit(session, schedule, step);
                }
                _ if session.stored == cursor => self.back_off().await,
                _ => return false,
            }
            return !self.is_stopped();
        }
        false
    }

    /// Re-reads chunks for a limited time. The returned flag is true if more chunks may need re-reading.
    async fn refill(&self, mut schedule: Schedule) -> Result<(Schedule, bool), String> {
        let deadline = self.env().now() + REFILL_TIME_MAX;
        while let Some(refill) = schedule.begin_refill() {
            let refill = Arc::new(refill);
            let mut from = None;
            while let Some(offset) = Some(from.unwrap_or(refill.offsets.start)).filter(|it| *it < refill.offsets.end) {
                let (batches, next) = self.fetch(offset, Duration::ZERO).await?;
                let chunk = Arc::clone(&refill);
                if next <= offset {
                    return Err(format!("cannot read offset {offset} again"));
                }
                let add = move || schedule.refill(&chunk, offset, &batches).map(|()| schedule);
                (schedule, from) = (self.env().blocking(add).await?, Some(next));
            }
            schedule.end_refill(&refill);
            if self.env().now() >= deadline {
                return Ok((schedule, true));
            }
        }
        Ok((schedule, false))
    }

    fn fetch(&self, from: Offset, wait: Duration) -> BoxFuture<'static, Result<FetchedData, String>> {
        let bytes_max = if wait.is_zero() { 128 << 10 } else { 1 << 20 };
        let size = FetchSize { bytes: (self.route.borrow().budget_bytes / 4).min(bytes_max) as i32, wait };
        let client = self.client.clone();
        let source = self.source();
        Box::pin(async move {
            let fetched = fetch_within(&client, &source, from, IsolationLevel::Committed, size).await?;
            fetched.ok_or_else(|| format!("offset {from} is no longer in the log"))?.data(from)
        })
    }

    /// Commits the records that are due, or only the cursor if it has changed and no record is due.
    async fn step(&mut self, session: &mut Session, schedule: &mut Schedule, route: &DelayRoute) {
        let now = self.env().now();
        let now_ms = self.env().wall_ms();
        let since = session.stored_at.map_or(Duration::MAX, |at| now - at);
        if schedule.is_loading() || since < route.step_pause {
            return;
        }
        let records_max = if route.is_open() { session.records_max } else { 0 };
        let early_ms = if on_in_delay(DelaySabotage::DeliveredEarly) { 100 } else { 0 };
        let step = schedule.step(now_ms + early_ms, records_max, STEP_BYTES_MAX);
        if step.records.is_empty() && (since < route.step_pause * CURSOR_COMMIT_STEPS || step.cursor == session.stored)
        {
            let is_read = self.partition.offsets_if_any().is_some_and(|it| schedule.scanned() >= it.last_stable);
            self.failure.take_if(|_| is_read && step.cursor == session.stored);
            release_delivered(&self.partition, session.stored.lowest.min(step.cursor.lowest));
            return;
        }
        let Some(mut producer) = session.producer.take() else { return };
        let codec = schedule.codec;
        let bytes_max = route.batch_bytes_max;
        let encode = move || (batches_of(&step.records, now_ms, codec, bytes_max), step);
        let (batches, step) = self.env().blocking(encode).await;
        session.stored_at = Some(now);
        match self.write(&mut producer, &route.target, batches, &step.cursor).await {
            Ok(()) => {
                session.producer = Some(producer);
                self.commit(session, schedule, step);
            }
            Err(error) => {
                if is_record_error(error.code()) {
                    session.records_max = 1;
                }
                session.in_doubt = Some(step);
                self.record_failure(error.into());
            }
        }
    }

    async fn write(
        &self,
        producer: &mut TransactionalProducer,
        target: &str,
        batches: Vec<Bytes>,
        cursor: &DelayCursor,
    ) -> Result<(), ClientError> {
        let topic = self.partition.topic();
        let partition = self.partition.index();
        let offset = CommittedOffset { partition, offset: cursor.lowest, metadata: cursor.metadata() };
        producer.commit(&PartitionName::new(target, partition), batches, (&delay_group(topic), topic, offset)).await
    }

    fn commit(&mut self, session: &mut Session, schedule: &mut Schedule, step: DeliveryStep) {
        self.status.lock().delivered += step.records.len() as u64;
        let releases_all = on_in_delay(DelaySabotage::WaitingRecordsReleased);
        release_delivered(&self.partition, if releases_all { step.cursor.end } else { step.cursor.lowest });
        session.stored = step.cursor.clone();
        session.records_max = session.records_max.saturating_mul(2);
        self.failure = None;
        schedule.commit(step);
    }

    /// How long the task can wait before the next step, unless a new record arrives.
    fn pause(&self, session: &Session, schedule: &Schedule, route: &DelayRoute) -> Duration {
        let Some(due_ms) = schedule.next_due_ms().filter(|_| route.is_open() && !schedule.is_loading()) else {
            return TICK;
        };
        let until_due = Duration::from_millis(due_ms.saturating_sub(self.env().wall_ms()).max(0).unsigned_abs());
        let since = session.stored_at.map_or(Duration::MAX, |at| self.env().now() - at);
        until_due.max(route.step_pause.saturating_sub(since)).clamp(Duration::from_millis(1), TICK)
    }

    fn publish(&self, session: &Session, schedule: &Schedule, route: &DelayRoute) {
        let unread = self.partition.offsets_if_any().map_or(0, |it| it.high_watermark - schedule.scanned());
        let is_stuck = schedule.has_too_many_spans() && !schedule.can_scan(route.delay_ms, self.env().wall_ms());
        let is_slow = schedule.is_loading() && self.env().now() - session.began >= LOADING_GRACE;
        let loading = || format!("delivery resumes when the waiting records have been read; {unread} offsets are left");
        let problem = route.obstacle.clone().or_else(|| self.reported_failure()).or_else(|| is_slow.then(loading));
        let mut status = self.status.lock();
        status.waiting = (!schedule.is_loading()).then(|| schedule.waiting() as i64 + unread.max(0));
        status.next_due_ms = schedule.next_due_ms().filter(|_| !schedule.is_loading());
        status.problem = problem.or(is_stuck.then(|| TOO_MANY_SPANS.to_owned())).or_else(|| route.warning.clone());
        status.progress = Some(schedule.cursor().progress(schedule.scanned(), route.delay_ms));
        status.target.clone_from(&route.target);
        status.paused = route.is_paused && session.producer.is_some();
    }

    fn reported_failure(&self) -> Option<String> {
        let (_, why) = self.failure.as_ref().filter(|(since, _)| self.env().now() - *since >= FAILURE_GRACE)?;
        Some(why.clone())
    }

    fn record_failure(&mut self, why: String) {
        tracing::debug!(partition = %self.source(), why, "delayed delivery failed, retrying");
        let since = self.failure.as_ref().map_or_else(|| self.env().now(), |(since, _)| *since);
        self.failure = Some((since, why));
    }

    async fn fail(&mut self, why: String) {
        self.record_failure(why);
        if let Some(why) = self.reported_failure() {
            self.status.lock().problem = Some(why);
        }
        self.back_off().await;
    }

    /// Waits for a quarter of the time that the failure has lasted.
    async fn back_off(&self) {
        let lasted = self.failure.as_ref().map_or(Duration::ZERO, |(since, _)| self.env().now() - *since);
        self.env().sleep((lasted / 4).clamp(RETRY_BACKOFF_MIN, RETRY_BACKOFF_MAX)).await;
    }
}

/// Builds the batches for the target topic. The copies are timestamped with their delivery time, because with their
/// original timestamps the target's retention could delete them.
fn batches_of(records: &[Record], now_ms: WallMillis, codec: Codec, bytes_max: usize) -> Vec<Bytes> {
    let mut batches = Vec::new();
    let mut rest = records;
    while !rest.is_empty() {
        let mut builder = BatchBuilder::new(now_ms).transactional();
        // A record takes more space in memory than in a batch.
        while let Some((record, after)) = rest.split_first()
            && (builder.is_empty() || builder.size_bytes() + record.held_bytes() <= bytes_max)
        {
            builder.push(now_ms, record.key.as_deref(), record.value.as_deref(), &record.headers);
            rest = after;
        }
        let plain = builder.build();
        let compressed = (codec != Codec::None).then(|| ottla_records::batch::rebuild(&plain, codec, None).ok());
        batches.push(compressed.flatten().filter(|it| it.len() < plain.len()).unwrap_or(plain));
    }
    batches
}
