//! Reads a topic's records on demand, as the caller and in a given order.
//!
//! Invariants: batches are decompressed, decoded and matched on the registry's threads, which yield to the broker's own
//! threads. All potentially long scans take turns on one of those threads. A scan has no task of its own, so it stops
//! when it is dropped.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::columns::FieldColumns;
use super::decoding::PartDecoder;
use super::delivery::DelayTopic;
use super::filter::RecordFilter;
use super::merge::{MergedRow, MergedWindows, OffsetRanges, offset_count};
use super::selection::within;
use super::window::{ScanOrder, ScanWindow, ScannedRecord};
use crate::kit::{PageContext, PageFailure};
use ottla_base::env::Env;
use ottla_base::ids::PartitionIndex;
use ottla_base::memory::FairPermit;
use ottla_client::{FetchedBatches, KafkaClient};
use ottla_registry::{SchemaRegistry, SchemaWorker};
use ottla_web::HttpMemory;

/// A filter that takes longer than this on the records of one fetch is aborted.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);
/// A leader that is low on memory responds without records. These are the number of retries and the pause between them.
const STALLS_MAX: u32 = 40;
const STALL_BACKOFF: Duration = Duration::from_millis(50);
const MEMORY_WAIT: Duration = Duration::from_secs(5);
/// A scan for more rows than this is treated as a download.
const PAGE_ROWS_MAX: usize = 1000;

/// Builds a row from a matching record.
pub(super) type RowBuilder<T> = fn(ScannedRecord, &RecordMatcher, &mut SchemaWorker) -> T;

/// Specifies which topic a scan reads and which of its records match.
pub(super) struct RecordMatcher {
    pub topic: String,
    pub decoder: PartDecoder,
    pub filter: Option<RecordFilter>,
    pub columns: FieldColumns,
    /// Describes the first record that the filter searched as raw bytes because it could not be decoded.
    pub undecoded: OnceLock<String>,
    /// Why the filter could not test a record, for the first such record.
    pub mismatch: OnceLock<String>,
    /// True once a row has shown a value that may be Protobuf without a schema ID.
    pub has_binary_value: AtomicBool,
    /// Set by [`RecordMatcher::for_list`].
    pub delay_topic: OnceLock<DelayTopic>,
    pub record_bytes_max: usize,
    pub memory: HttpMemory,
    /// The memory reservation of a page that holds one whole record.
    pub record_permit: OnceLock<FairPermit>,
    pub registry: SchemaRegistry,
    client: KafkaClient,
}

pub(super) struct RecordScan<T> {
    pub matcher: Arc<RecordMatcher>,
    pub windows: MergedWindows<T>,
    /// The reasons that partitions were abandoned.
    pub failures: Vec<String>,
    /// The number of offsets that were deleted before the scan reached them.
    pub deleted: u64,
    /// How long a step waits for memory.
    pub memory_wait: Duration,
    /// The memory for a record and its row, as a multiple of its size.
    pub copies: usize,
    make_row: RowBuilder<T>,
    is_long: bool,
    stalls: u32,
}

/// The limits that end one step of a scan.
#[derive(Clone, Copy)]
pub(super) struct ScanLimits {
    pub rows: usize,
    pub bytes: u64,
    pub time: Duration,
}

/// Parses the record filter from a request.
pub(super) fn filter_of(visit: &PageContext) -> Result<Option<RecordFilter>, PageFailure> {
    RecordFilter::parse(|name| visit.text(name), visit.now_ms()).map_err(PageFailure::invalid)
}

impl RecordMatcher {
    /// Call this after the offsets are selected, so that it knows the schemas of all their records.
    pub(super) async fn new(
        visit: &PageContext,
        client: &KafkaClient,
        topic: &str,
        filter: Option<RecordFilter>,
    ) -> Result<Arc<Self>, PageFailure> {
        let decoder = PartDecoder::new(visit, topic).await?;
        let registry = visit.registry();
        let topic = topic.to_owned();
        let client = client.clone();
        let record_bytes_max = visit.record_bytes_max();
        let memory = visit.caller.memory();
        let undecoded = OnceLock::new();
        Ok(Arc::new(RecordMatcher {
            topic,
            decoder,
            filter,
            columns: FieldColumns::parse(visit.text("columns")),
            undecoded,
            mismatch: OnceLock::new(),
            has_binary_value: AtomicBool::new(false),
            delay_topic: OnceLock::new(),
            record_bytes_max,
            memory,
            record_permit: OnceLock::new(),
            registry,
            client,
        }))
    }

    /// Like [`RecordMatcher::new`], but for a record list of this request's topic.
    pub(super) async fn for_list(
        visit: &PageContext,
        client: &KafkaClient,
        filter: Option<RecordFilter>,
    ) -> Result<Arc<Self>, PageFailure> {
        let matcher = RecordMatcher::new(visit, client, &visit.parameters[0], filter).await?;
        if let Some(delay_topic) = Box::pin(DelayTopic::load(visit, client)).await {
            _ = matcher.delay_topic.set(delay_topic);
        }
        Ok(matcher)
    }

    /// True if the record matches. A record that is too large to read always matches, so that no search silently misses
    /// it.
    fn picks(&self, record: &ScannedRecord, worker: &mut SchemaWorker) -> bool {
        let (Some(filter), Some(content)) = (&self.filter, &record.content) else { return true };
        if filter.stored_key.is_some() {
            return filter.stored_key == content.key;
        }
        let outcome = filter.picks(&content.headers, |part, style| {
            let decoded = self.decoder.decode_as(style, content, part, worker)?;
            if let Some(why) = &decoded.failure {
                self.undecoded
                    .get_or_init(|| format!("partition {}, offset {}: {why}", record.partition, record.offset));
            }
            Some(decoded.bytes)
        });
        outcome.unwrap_or_else(|why| {
            self.mismatch.get_or_init(|| format!("Partition {}, offset {}: {why}.", record.partition, record.offset));
            false
        })
    }

    fn env(&self) -> &Env {
        self.client.env()
    }
}

impl<T: Send + 'static> RecordScan<T> {
    /// Creates a scan that is expected to return about `rows` rows.
    pub(super) fn new(
        matcher: &Arc<RecordMatcher>,
        ranges: &OffsetRanges,
        order: ScanOrder,
        rows: usize,
        make_row: RowBuilder<T>,
    ) -> RecordScan<T> {
        let windows = MergedWindows::new(ranges, order, rows);
        let is_long = matcher.filter.is_some() || rows > PAGE_ROWS_MAX;
        let matcher = Arc::clone(matcher);
        let memory_wait = MEMORY_WAIT;
        let copies = if matcher.decoder.formats.iter().any(|format| format.expands()) { 4 } else { 2 };
        RecordScan {
            matcher,
            windows,
            failures: Vec::new(),
            deleted: 0,
            memory_wait,
            copies,
            make_row,
            is_long,
            stalls: 0,
        }
    }

    /// Returns the next rows. On reaching the byte or time limit, it includes all rows read so far, even if unread
    /// records might precede them.
    pub(super) async fn collect(&mut self, limits: ScanLimits) -> Result<Vec<T>, PageFailure> {
        let mut rows = self.advance(limits).await?;
        rows.extend(self.flush(limits.rows - rows.len()));
        Ok(rows)
    }

    /// Returns the next rows whose position in the order is certain. Always makes progress, regardless of the limits.
    pub(super) async fn advance(&mut self, limits: ScanLimits) -> Result<Vec<T>, PageFailure> {
        let began = self.matcher.env().now();
        let had_bytes = self.windows.bytes();
        let had_left = self.left();
        let mut rows = Vec::new();
        loop {
            rows.extend(std::iter::from_fn(|| self.windows.pop()).take(limits.rows - rows.len()));
            let is_late = self.matcher.env().now() - began >= limits.time;
            let is_over = (is_late || self.windows.bytes() - had_bytes >= limits.bytes) && self.left() < had_left;
            if rows.len() >= limits.rows || self.windows.is_spent() || is_over {
                return Ok(rows);
            }
            Box::pin(self.round()).await?;
        }
    }

    /// Returns up to `rows_max` rows that were read but not yet returned.
    pub(super) fn flush(&mut self, rows_max: usize) -> Vec<T> {
        std::iter::from_fn(|| self.windows.pop_any()).take(rows_max).collect()
    }

    /// The number of offsets that have not been returned yet.
    pub(super) fn left(&self) -> u64 {
        offset_count(&self.windows.left())
    }

    /// Fetches once from each partition that the merge is waiting for.
    async fn round(&mut self) -> Result<(), PageFailure> {
        let matcher = Arc::clone(&self.matcher);
        let wanted = self.windows.wanted();
        let requested = wanted.iter().map(|window| (window.partition, window.next_fetch())).collect();
        let mut responses = matcher.client.fetch_stored(&matcher.topic, &requested).await;
        let mut fetched = Vec::new();
        for mut window in wanted {
            let partition = window.partition;
            let outcome = match responses.remove(&partition).unwrap_or(Ok(None)) {
                Ok(Some(batches)) => {
                    fetched.push((window, batches));
                    continue;
                }
                Ok(None) => matcher.client.ends(&matcher.topic, partition).await,
                Err(error) => Err(error),
            };
            match outcome.map_err(PageFailure::from) {
                Ok((start, end)) => {
                    let left = within(start..end, &window.left);
                    self.deleted += window.left.end.abs_diff(window.left.start) - left.end.abs_diff(left.start);
                    window.left = left;
                    self.windows.put(window, Vec::new());
                }
                Err(failure) if failure.status == 403 || failure.status == 404 => return Err(failure),
                Err(failure) => self.give_up(partition, failure.message),
            }
        }
        let is_stalled = fetched.iter().all(|(_, batches)| batches.records.is_empty());
        self.take(fetched).await?;
        self.stalls = if is_stalled { self.stalls + 1 } else { 0 };
        if self.stalls > STALLS_MAX {
            for (partition, (offset, _)) in requested {
                self.give_up(
                    partition,
                    format!("{}-{partition}: the leader returned no data at offset {offset}", matcher.topic),
                );
            }
        } else if self.stalls > 1 {
            matcher.env().sleep(STALL_BACKOFF).await;
        }
        Ok(())
    }

    async fn take(&mut self, fetched: Vec<(ScanWindow, FetchedBatches)>) -> Result<(), PageFailure> {
        for (mut window, batches) in fetched {
            let matcher = Arc::clone(&self.matcher);
            let make_row = self.make_row;
            window.record_bytes_max = matcher.record_bytes_max;
            let room =
                matcher.memory.reserve_within(self.copies * window.held_bytes_max(&batches), self.memory_wait).await?;
            let job = move |worker: &mut SchemaWorker| {
                let _room = room;
                let deadline = matcher.env().now() + STEP_TIME_MAX;
                let picked = window.take(batches, &mut |record| match matcher.filter {
                    Some(_) if matcher.env().now() > deadline => Err("the search filter timed out".into()),
                    _ => Ok(matcher.picks(record, worker)),
                });
                let row = |record: ScannedRecord| {
                    let offset = record.offset;
                    let timestamp_ms = record.timestamp_ms;
                    MergedRow { offset, timestamp_ms, row: make_row(record, &matcher, worker) }
                };
                (window, picked.map(|picked| picked.into_iter().map(row).collect::<Vec<_>>()))
            };
            let registry = &self.matcher.registry;
            let done = if self.is_long { registry.work_exclusive(job).await } else { registry.work(job).await };
            match done {
                (window, Ok(rows)) => self.windows.put(window, rows),
                (ScanWindow { partition, .. }, Err(why)) => {
                    self.give_up(partition, format!("{}-{partition}: {why}", self.matcher.topic));
                }
            }
        }
        Ok(())
    }

    fn give_up(&mut self, partition: PartitionIndex, why: String) {
        self.windows.give_up(partition);
        self.failures.push(why);
    }
}
