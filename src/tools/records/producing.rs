//! Produces the lines of an input. A thread reads ahead, so faster input gives larger batches, and pending records are
//! sent whenever the input pauses.
//!
//! Invariant: however the run ends, the lines before that point are sent, and the error says how many were stored.

use std::io::{self, ErrorKind, Read};

use tokio::sync::mpsc;

use super::encoding::RecordEncoder;
use super::input_checks::InputChecks;
use super::input_lines::InputLines;
use super::line_format::{LineContent, LineFormat};
use super::producer::{ProduceFailure, TopicProducer};
use super::stop::StopRequest;
use crate::error::ToolError;
use ottla_base::env::Env;
use ottla_base::phrases::counted;

/// The read-ahead limits: the number of chunks, and the maximum size of each.
const READ_CHUNKS_MAX: usize = 64;
const READ_CHUNK_BYTES: usize = 64 << 10;

/// The steps that a line passes through before it reaches the producer.
pub struct LinePipeline {
    pub format: LineFormat,
    pub encoder: Option<RecordEncoder>,
    pub checks: Option<InputChecks>,
}

/// Stores every line of `input`. The error names the first line that is not stored.
pub async fn produce_lines(
    env: &Env,
    producer: &mut TopicProducer,
    handling: LinePipeline,
    input: Box<dyn Read + Send>,
    stop: &StopRequest,
) -> Result<(), ToolError> {
    let (sender, pieces) = mpsc::channel(READ_CHUNKS_MAX);
    env.thread("input", move || read_ahead(input, &sender))
        .map_err(|error| format!("cannot read the input: {error}"))?;
    let pushed = push_lines(producer, handling, pieces, stop).await;
    // A record that the broker rejects comes earlier than a line that cannot be read, so its error takes precedence.
    Ok(producer.flush().await.and(pushed).map_err(|failure| failure.sentence(producer.stored()))?)
}

async fn push_lines(
    producer: &mut TopicProducer,
    LinePipeline { format, mut encoder, mut checks }: LinePipeline,
    mut pieces: mpsc::Receiver<io::Result<Vec<u8>>>,
    stop: &StopRequest,
) -> Result<(), ProduceFailure> {
    let at = |line: u64, why: String| ProduceFailure { line, why, stored_later: 0, in_doubt: 0 };
    let mut lines = InputLines::new(format.rules);
    loop {
        if pieces.is_empty() {
            producer.flush().await?;
        }
        let piece = match stop.unless_requested(pieces.recv()).await {
            Some(Some(Ok(piece))) => piece,
            Some(Some(Err(error))) => return Err(at(lines.number() + 1, format!("cannot read the input: {error}"))),
            Some(None) | None => return Err(at(lines.number() + 1, "interrupted".into())),
        };
        lines.feed(&piece);
        while let Some(line) = lines.next_line() {
            let (mut record, notes) =
                line.and_then(|line| format.parse(line)).map_err(|why| at(lines.number(), why))?;
            match &mut encoder {
                Some(encoder) => encoder.encode(&mut record, notes).await.map_err(|why| at(lines.number(), why))?,
                None if notes.iter().any(|note| note.schema.is_some() || note.message.is_some()) => {
                    return Err(at(
                        lines.number(),
                        "this input line holds a record that `ottla consume` decoded with a schema; add --encode to \
                         serialize it again"
                            .into(),
                    ));
                }
                None => {}
            }
            if let Some(partition) = record.partition.filter(|partition| *partition >= producer.partitions())
                && matches!(format.meaning, LineContent::Json { .. })
            {
                let has = counted(producer.partitions(), "partition");
                let why = format!("partition {partition} does not exist: the topic has {has}");
                return Err(at(
                    lines.number(),
                    format!("{why}; use --ignore-partitions to choose partitions by key, not from the input"),
                ));
            }
            if let Some(checks) = &mut checks {
                checks.check(lines.number(), &record, producer).await;
            }
            producer.push(lines.number(), &record).await?;
        }
        if piece.is_empty() {
            return Ok(());
        }
        // Yield, because the round in flight runs on this thread too.
        tokio::task::yield_now().await;
    }
}

/// Reads the input in chunks. The last one sent is empty, or an error.
fn read_ahead(mut input: Box<dyn Read + Send>, pieces: &mpsc::Sender<io::Result<Vec<u8>>>) {
    let mut buffer = vec![0; READ_CHUNK_BYTES];
    loop {
        let piece = match input.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            read => read.map(|count| buffer[..count].to_vec()),
        };
        let is_last = piece.as_ref().map_or(true, Vec::is_empty);
        if pieces.blocking_send(piece).is_err() || is_last {
            return;
        }
    }
}
