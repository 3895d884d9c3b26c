//! Prints the records of offset ranges, or of the partitions that a group assigns. A separate thread prints, so that
//! fetches and heartbeats continue however slow the output is.
//!
//! Invariants: the records of one fetch are written before waiting for the next. A group's offsets advance only past
//! records that have been written.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use super::latest::{KEYS_MAX, LatestPasses};
use super::printer::{PrintEnd, RecordPrinter};
use super::ranges::RangePlan;
use super::record::StoredRecordRef;
use super::stop::StopRequest;
use crate::error::ToolError;
use ottla_base::env::Env;
use ottla_base::phrases::counted;
use ottla_client::{
    ClientError, ConsumedRecord, ConsumerPoll, FetchedRun, GroupConsumer, GroupConsumerSettings, IsolationLevel,
    KafkaClient, OffsetResetPolicy, TopicReader, TopicReaderEvent, TopicSubscription,
};

/// How long a write may continue after a stop was requested.
const WRITE_GRACE: Duration = Duration::from_secs(1);
/// How often an idle group member checks its timeout.
const TICK: Duration = Duration::from_millis(100);
/// How long a member with a timeout waits to join and start reading. A group waits 45 seconds for a dead member.
const JOIN_WAIT: Duration = Duration::from_secs(60);
/// A member's memory limit for records that are fetched but not yet printed.
const GROUP_MEMORY_BYTES: usize = 256 << 20;

/// One run of a consumer.
pub struct ConsumeSession {
    env: Env,
    /// `None` while the output thread is using the printer.
    printer: Option<RecordPrinter>,
    printed: u64,
    /// The run ends when no record has arrived for this long.
    timeout: Option<Duration>,
    stop: StopRequest,
}

/// Why a run ended without an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsumeEnd {
    /// The ranges have been read completely, or the requested number of records was reached.
    Done,
    TimedOut,
    Stopped,
    /// The process reading the output has closed it.
    OutputClosed,
}

impl ConsumeSession {
    pub fn new(env: &Env, printer: RecordPrinter, timeout: Option<Duration>, stop: &StopRequest) -> ConsumeSession {
        ConsumeSession { env: env.clone(), printer: Some(printer), printed: 0, timeout, stop: stop.clone() }
    }

    /// The number of records that have been written.
    pub fn printed(&self) -> u64 {
        self.printed
    }

    /// Warns about the conditions whose field no record had. Call it when the run has ended.
    pub fn warn_of_missing_fields(&mut self) {
        if let Some(view) = self.printer.as_mut().and_then(|printer| printer.view.as_mut()) {
            view.warn_of_missing_fields(1);
        }
    }

    /// Prints the records of offset ranges. A timeout is an error if records may be missing. `warn` receives the
    /// problems that the reader recovered from.
    pub async fn of_ranges(
        &mut self,
        client: &KafkaClient,
        plan: &RangePlan,
        warn: fn(&str),
    ) -> Result<ConsumeEnd, ToolError> {
        let Some(reader) = self.stop.unless_requested(Box::pin(plan.reader(client))).await else {
            return Ok(ConsumeEnd::Stopped);
        };
        Ok(self.print_all(reader?, warn).await?)
    }

    /// Prints the newest record of each key in the ranges, which must have an end. They are read twice, and more often
    /// if they have very many keys.
    pub async fn print_latest_per_key(
        &mut self,
        client: &KafkaClient,
        plan: &RangePlan,
        warn: fn(&str),
    ) -> Result<ConsumeEnd, ToolError> {
        plan.warn_of_hidden(client, warn).await?;
        let mut ranges = plan.stored_ranges(client).await?;
        let mut passes = LatestPasses::new(KEYS_MAX);
        while !passes.is_done() && !self.is_limit_reached() {
            let pass = Box::pin(passes.next(client, plan, &mut ranges, warn));
            let (Some(positions), Some(printer)) = (self.stop.unless_requested(pass).await, &mut self.printer) else {
                return Ok(ConsumeEnd::Stopped);
            };
            printer.selection = Some((positions?, 0));
            let end = self.print_all(plan.reader_of(client, &ranges), warn).await?;
            let selection = self.printer.as_mut().and_then(|printer| printer.selection.take());
            match selection.map_or(0, |(positions, seen)| positions.len() - seen) {
                _ if end != ConsumeEnd::Done || self.is_limit_reached() => return Ok(end),
                0 => {}
                missing => {
                    let keys = counted(missing, "key");
                    return Err(format!(
                        "the output is missing {keys}, because records were compacted or deleted while the topic was \
                         being read. Run the command again for a consistent result"
                    )
                    .into());
                }
            }
        }
        Ok(ConsumeEnd::Done)
    }

    async fn print_all(&mut self, mut reader: TopicReader, warn: fn(&str)) -> Result<ConsumeEnd, String> {
        let mut idle_since = self.env.now();
        while !self.is_limit_reached() {
            let left =
                self.timeout.map_or(Duration::MAX, |timeout| timeout.saturating_sub(self.env.now() - idle_since));
            let Some(changes) = self.stop.unless_requested(self.env.timeout(left, reader.news())).await else {
                return Ok(ConsumeEnd::Stopped);
            };
            match changes.transpose()? {
                None => return reader.shortfall().map_or(Ok(ConsumeEnd::TimedOut), |why| Err(timed_out(&why))),
                Some(None) => break,
                Some(Some(TopicReaderEvent::Warning(sentence))) => warn(&sentence),
                Some(Some(TopicReaderEvent::Records(runs))) => {
                    if let Some(end) = self.print(move |printer| print_runs(printer, &runs)).await? {
                        return Ok(end);
                    }
                    idle_since = self.env.now();
                }
            }
        }
        Ok(ConsumeEnd::Done)
    }

    /// The settings for a group member that commits the offsets of what it has printed.
    pub fn member_settings(group: &str, reset: OffsetResetPolicy, visible: IsolationLevel) -> GroupConsumerSettings {
        let memory = Arc::new(Semaphore::new(GROUP_MEMORY_BYTES));
        GroupConsumerSettings { group: group.to_owned(), reset, commits_itself: true, visible, memory }
    }

    /// Joins a group, prints, commits and leaves. The clients must not share a connection. The timeout runs only while
    /// the member can read.
    pub async fn of_group(
        &mut self,
        [for_group, for_records]: [KafkaClient; 2],
        settings: GroupConsumerSettings,
        topics: TopicSubscription,
    ) -> Result<ConsumeEnd, ToolError> {
        let group = settings.group.clone();
        let commits = settings.commits_itself;
        let mut consumer = GroupConsumer::new(for_group, for_records, settings);
        consumer.subscribe(topics);
        let end = self.read_group(&mut consumer, &group).await;
        let committed = if commits && self.printed > 0 { consumer.commit(None).await } else { Ok(()) };
        consumer.unsubscribe().await;
        let unsaved = |error| {
            format!(
                "cannot commit offsets, so group {group} may receive the last records again: {}",
                String::from(error)
            )
        };
        Ok(end.and_then(|end| committed.map(|()| end).map_err(unsaved))?)
    }

    async fn read_group(&mut self, consumer: &mut GroupConsumer, group: &str) -> Result<ConsumeEnd, String> {
        let mut idle_since = self.env.now();
        let mut read_at = self.env.now();
        while !self.is_limit_reached() {
            let mut reading = consumer.read();
            let Some(records) = self.stop.unless_requested(take(&self.env, &mut reading)).await else {
                return Ok(ConsumeEnd::Stopped);
            };
            let records = Arc::new(records?);
            let before = self.printed;
            if !records.is_empty() {
                let shared = Arc::clone(&records);
                let end = self.print(move |printer| shared.iter().try_for_each(|it| printer.print(&it.into()))).await;
                reading.put_back(&records[(self.printed - before) as usize..]);
                reading.finish();
                if let Some(end) = end? {
                    return Ok(end);
                }
                idle_since = self.env.now();
                read_at = self.env.now();
                continue;
            }
            reading.finish();
            let now = self.env.now();
            *(if consumer.is_reading() { &mut read_at } else { &mut idle_since }) = now;
            match self.timeout {
                Some(timeout) if now - idle_since > timeout => return Ok(ConsumeEnd::TimedOut),
                Some(timeout) if now - read_at > timeout.max(JOIN_WAIT) => {
                    return Err(timed_out(&format!("cannot join group {group} or read its partitions")));
                }
                _ => {}
            }
        }
        Ok(ConsumeEnd::Done)
    }

    fn is_limit_reached(&self) -> bool {
        self.printer.as_ref().is_none_or(RecordPrinter::is_limit_reached)
    }

    /// Runs `work` on a detached thread, because a write may block forever. Returns `None` if the run continues.
    async fn print(
        &mut self,
        work: impl FnOnce(&mut RecordPrinter) -> ControlFlow<PrintEnd> + Send + 'static,
    ) -> Result<Option<ConsumeEnd>, String> {
        let Some(mut printer) = self.printer.take() else { return Ok(Some(ConsumeEnd::Stopped)) };
        let (sender, receiver) = oneshot::channel();
        let started = self.env.thread("output", move || {
            let worked = work(&mut printer).break_value();
            let end = printer.flush().break_value().or(worked);
            _ = sender.send((printer, end));
        });
        started.map_err(|error| format!("cannot write the output: {error}"))?;
        let mut receiver = pin!(receiver);
        let returned = match self.stop.unless_requested(&mut receiver).await {
            Some(returned) => Some(returned),
            None => self.env.timeout(WRITE_GRACE, &mut receiver).await,
        };
        let Some(returned) = returned else { return Ok(Some(ConsumeEnd::Stopped)) };
        let (printer, end) = returned.map_err(|_| "cannot write the output")?;
        self.printed = self.printer.insert(printer).written();
        match end {
            None => Ok(None),
            Some(PrintEnd::Enough) => Ok(Some(ConsumeEnd::Done)),
            Some(PrintEnd::Closed) => Ok(Some(ConsumeEnd::OutputClosed)),
            Some(PrintEnd::Failed(why)) => Err(why),
        }
    }
}

fn print_runs(printer: &mut RecordPrinter, runs: &[FetchedRun]) -> ControlFlow<PrintEnd> {
    runs.iter().try_for_each(|run| {
        let topic = run.source.topic.as_str();
        let partition = run.source.partition;
        let end = run.visit(|batch, record| printer.print(&StoredRecordRef::new(topic, partition, batch, record)));
        end.unwrap_or_else(|why| Some(PrintEnd::Failed(why))).map_or(ControlFlow::Continue(()), ControlFlow::Break)
    })
}

/// The records that arrive within one tick.
async fn take(env: &Env, reading: &mut ConsumerPoll<'_>) -> Result<Vec<ConsumedRecord>, ClientError> {
    match reading.wait(env.now() + TICK).await? {
        true => Ok(reading.take(usize::MAX).await?.unwrap_or_default()),
        false => Ok(Vec::new()),
    }
}

fn timed_out(why: &str) -> String {
    format!("timed out, and records may be missing: {why}")
}
