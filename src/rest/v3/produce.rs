//! The two produce routes: a stream of records, and a batch.
//!
//! A stream is stored one window of records at a time. The next window is read while the current one is being stored,
//! so a single record does not wait, and a fast sender gets large batches.
//!
//! Invariants: responses are sent in record order. A stream holds two windows, and stops reading while its client is
//! not reading the responses.

use std::collections::BTreeSet;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use serde::Serialize;
use tokio::time::Instant;

use super::call::{CallOutcome, ClusterCall, bad_request, empty_body, parse};
use super::fields::ObjectFields;
use super::record_input::{ENTRY_FIELDS, RecordInput};
use super::records::{ProduceTarget, RecordReceipt};
use super::resources::{JSON, write_json};
use super::splitter::JsonSplitter;
use crate::proxy::compute;
use ottla_base::env::Env;
use ottla_base::ids::check_topic_name;
use ottla_base::memory::FairPermit;
use ottla_schemas::json::Json;
use ottla_web::{RequestBody, WebError, WebResponse, json_cost};

/// A window accepts no more records once it reaches either limit. On a small node, its size is a thousandth of the
/// memory for HTTP.
const WINDOW_BYTES_MAX: usize = 1 << 20;
const WINDOW_RECORDS: usize = 10_000;
const BATCH_ENTRIES_MAX: usize = 10_000;
/// How long a window waits for memory before its stream ends.
const MEMORY_WAIT: Duration = Duration::from_secs(30);
/// Memory use as a multiple of the text size: the text, its parsed form, its decoded form, and its batch.
const COPIES: usize = 4;
/// A sender that pauses for this long may be waiting for its responses.
const SENDER_PAUSE_MAX: Duration = Duration::from_secs(1);
const STREAM_DURATION_MAX: Duration = Duration::from_secs(24 * 3600);
/// How long a body is drained after its stream has ended. Closing a socket with unread bytes may lose the last
/// response.
const LINGER: Duration = Duration::from_secs(2);

/// How a stream ends after some records; `None` if it continues.
type StreamEnd = Option<Result<(), WebError>>;

/// The reading side of a stream.
struct ProduceStreamReader {
    env: Env,
    body: RequestBody,
    deadline: Instant,
    window_bytes: usize,
    splitter: JsonSplitter,
    window: TextWindow,
}

/// Records that are stored together.
#[derive(Default)]
struct TextWindow {
    text: Vec<u8>,
    /// Where each record is in `text`.
    records: Vec<Range<usize>>,
    end: StreamEnd,
}

#[derive(Serialize)]
struct StreamSuccess<'a> {
    error_code: u32,
    #[serde(flatten)]
    receipt: RecordReceipt<'a>,
}

#[derive(Serialize)]
struct BatchEntryOutcome<T> {
    id: String,
    #[serde(flatten)]
    outcome: T,
}

#[derive(Default, Serialize)]
struct BatchOutcomes<'a> {
    successes: Vec<BatchEntryOutcome<RecordReceipt<'a>>>,
    failures: Vec<BatchEntryOutcome<WebError>>,
}

pub(super) async fn stream(mut call: ClusterCall) -> CallOutcome {
    call.check_content_type()?;
    let target = target(&mut call)?;
    let request = call.request;
    if request.header("transfer-encoding").is_none() && request.header("content-length").is_none_or(|it| it == "0") {
        return Err(WebError { code: 422, ..empty_body() });
    }
    let env = target.proxy.env.clone();
    let awaits_consent = request.header("expect").is_some();
    let has_length = request.header("content-length").is_some();
    let deadline = env.now() + STREAM_DURATION_MAX;
    let splitter = Default::default();
    let window = Default::default();
    let window_bytes = (env.memory().http.size() / 1024).min(WINDOW_BYTES_MAX);
    let mut feed = ProduceStreamReader { env, body: request.body, deadline, window_bytes, splitter, window };
    // The first read sends "100 Continue", which must come before the status.
    if awaits_consent {
        feed.read().await;
    }
    let (held, has_ended) = if has_length { buffer_responses(&target, &mut feed).await } else { (Vec::new(), false) };
    let open = if has_ended {
        feed.linger();
        None
    } else {
        Some((target, feed))
    };
    let responses = stream::unfold(open, |open| async move {
        let (target, mut feed) = open?;
        let (responses, has_ended) = response_window(&target, &mut feed).await;
        if has_ended {
            feed.linger();
            return Some((responses, None));
        }
        Some((responses, Some((target, feed))))
    });
    Ok(WebResponse::stream(JSON, stream::iter(held).map(|(responses, _permit)| responses).chain(responses)))
}

/// Stores records without starting the response, as long as they keep arriving and enough memory is free. A proxy such
/// as nginx stops sending a request body once the response starts. Returns the buffered responses, and whether they are
/// the last.
async fn buffer_responses(target: &ProduceTarget, feed: &mut ProduceStreamReader) -> (Vec<(Bytes, FairPermit)>, bool) {
    let env = &target.proxy.env;
    let mut held = Vec::new();
    let mut bytes = 0;
    let pool = &env.memory().http;
    while bytes < pool.size() / 8 && pool.try_take(target.caller.owner(), pool.size() / 16).is_some() {
        if env.timeout(SENDER_PAUSE_MAX, feed.await_record()).await.is_none() {
            break;
        }
        let (responses, has_ended) = response_window(target, feed).await;
        let mut permit = pool.empty_permit(target.caller.owner());
        permit.force(responses.len());
        bytes += responses.len();
        held.push((responses, permit));
        if has_ended {
            return (held, true);
        }
    }
    (held, false)
}

pub(super) async fn batch(mut call: ClusterCall) -> CallOutcome {
    let target = target(&mut call)?;
    let bytes = call.request.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(usize::MAX);
    let body = call.json().await?.ok_or_else(|| WebError::new(42208, "Request body is empty. Data is required."))?;
    let (ids, inputs) = compute(&call.request.caller, bytes, move || read_batch(body)).await?;
    let mut outcomes = BatchOutcomes::default();
    let stored = target.store(inputs.into_iter().map(Ok).collect(), bytes).await;
    for (id, outcome) in ids.into_iter().zip(stored) {
        match outcome {
            Ok(outcome) => outcomes.successes.push(BatchEntryOutcome { id, outcome }),
            Err(outcome) => outcomes.failures.push(BatchEntryOutcome { id, outcome }),
        }
    }
    Ok(WebResponse::json(JSON, &outcomes).with_status(207))
}

impl ProduceStreamReader {
    /// Reads until the window has a record or the stream ends. Safe to cancel.
    async fn await_record(&mut self) {
        while self.window.records.is_empty() && self.window.end.is_none() {
            self.read().await;
        }
    }

    /// Reads until the window is full or the stream ends. Safe to cancel.
    async fn fill(&mut self) {
        while self.window.end.is_none()
            && self.window.text.len() < self.window_bytes
            && self.window.records.len() < WINDOW_RECORDS
        {
            self.read().await;
        }
    }

    /// Adds a record to the window, reads a chunk of the body, or marks the end of the stream. Safe to cancel.
    async fn read(&mut self) {
        if let Some(text) = self.splitter.next_text() {
            return self.window.push(text);
        }
        if let Err(error) = self.read_chunk().await {
            self.window.end = Some(Err(error));
        }
    }

    async fn read_chunk(&mut self) -> Result<(), WebError> {
        let pending = self.splitter.pending_bytes();
        let most = self.body.bytes_max();
        self.body.hold(pending).await.map_err(|error| match error.status {
            413 if pending > most => {
                bad_request(format_args!("a record is larger than {most} bytes (ottla.http.request.bytes.max)"))
            }
            _ => error,
        })?;
        match self.body.chunk().await? {
            Some(_) if self.env.now() > self.deadline => {
                return Err(WebError::new(408, "Streaming connection open for longer than allowed"));
            }
            Some(piece) => self.splitter.push(&piece),
            None => {
                self.splitter.finish().into_iter().for_each(|rest| self.window.push(rest));
                self.window.end = Some(Ok(()));
            }
        }
        Ok(())
    }

    fn linger(self) {
        let env = self.env.clone();
        let mut body = self.body;
        self.env
            .spawn(async move { env.timeout(LINGER, async { while let Ok(Some(_)) = body.chunk().await {} }).await });
    }
}

impl TextWindow {
    fn push(&mut self, text: Bytes) {
        self.records.push(self.text.len()..self.text.len() + text.len());
        self.text.extend_from_slice(&text);
    }

    /// Parses the records up to the first invalid JSON text. Also returns the end of the stream if it is in this
    /// window.
    fn read(self) -> (Vec<Result<RecordInput, WebError>>, StreamEnd) {
        let mut inputs = Vec::with_capacity(self.records.len());
        for text in self.records.into_iter().map(|record| &self.text[record]) {
            let json = match text.first() {
                Some(b'{') => parse(text),
                _ => Err(bad_request(
                    "expected a JSON object. Send multiple records as consecutive objects, without commas or brackets",
                )),
            };
            let Ok(json) = json else { return (inputs, Some(json.map(drop))) };
            let input = ObjectFields::new(String::new(), json, &ENTRY_FIELDS[1..]);
            let input = input.and_then(|mut fields| RecordInput::read(&mut fields));
            // In a stream, an unknown field gets the same error code as any other malformed record.
            inputs.push(input.map_err(|error| WebError::new(400, error.message)));
        }
        (inputs, self.end)
    }
}

fn target(call: &mut ClusterCall) -> Result<ProduceTarget, WebError> {
    let topic = call.name("topic").to_owned();
    check_topic_name(&topic).map_err(|why| WebError::new(40002, format!("Topic name is invalid: {why}")))?;
    call.request.body.require_write(&call.request.caller, &topic);
    Ok(ProduceTarget { proxy: call.proxy.clone(), caller: call.request.caller.clone(), topic })
}

/// Waits for a record, then stores all records that have arrived. Returns their responses, and whether they are the
/// last.
async fn response_window(target: &ProduceTarget, feed: &mut ProduceStreamReader) -> (Bytes, bool) {
    feed.await_record().await;
    feed.fill().now_or_never();
    let window = std::mem::take(&mut feed.window);
    let is_open = window.end.is_none();
    let mut storing = pin!(store_window(target, window));
    tokio::select! {
        biased;
        answers = &mut storing => answers,
        () = feed.fill(), if is_open => storing.await,
    }
}

async fn store_window(target: &ProduceTarget, window: TextWindow) -> (Bytes, bool) {
    let bytes = window.text.len();
    let room = admit(target, &window).await;
    let (inputs, end) = match &room {
        Ok(_) => compute(&target.caller, bytes, move || window.read()).await,
        Err(error) => (Vec::new(), Some(Err(error.clone()))),
    };
    let has_ended = end.is_some();
    let mut responses = Vec::new();
    for outcome in target.store(inputs, bytes).await.into_iter().chain(end.and_then(Result::err).map(Err)) {
        match outcome {
            Ok(receipt) => write_json(&mut responses, &StreamSuccess { error_code: 200, receipt }),
            Err(error) => write_json(&mut responses, &error),
        }
        responses.extend_from_slice(b"\r\n");
    }
    (responses.into(), has_ended)
}

/// Reserves the memory for storing a window, and checks that the caller's authentication is still valid.
async fn admit(target: &ProduceTarget, window: &TextWindow) -> Result<FairPermit, WebError> {
    let cost = COPIES * window.text.len() + json_cost(&window.text);
    let room = target.caller.memory().reserve_within(cost, MEMORY_WAIT).await?;
    if !window.records.is_empty() {
        target.caller.check_login().await?;
    }
    Ok(room)
}

/// Parses the IDs and records of a batch. One malformed entry rejects the whole batch.
fn read_batch(body: Json) -> Result<(Vec<String>, Vec<RecordInput>), WebError> {
    let mut fields = ObjectFields::new(String::new(), body, &["entries"])?;
    let entries = fields.required("entries", |fields, name| fields.objects(name, ENTRY_FIELDS))?;
    if entries.is_empty() {
        return Err(WebError::new(42208, "Empty batch."));
    }
    if entries.len() > BATCH_ENTRIES_MAX {
        return Err(WebError::new(
            42208,
            format!("Too many entries in batch. At most {BATCH_ENTRIES_MAX} are allowed."),
        ));
    }
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let mut ids = Vec::new();
    let mut inputs = Vec::new();
    for mut entry in entries {
        match entry.take("id") {
            Some(Json::String(id)) if (1..=80).contains(&id.len()) && id.bytes().all(is_legal) => ids.push(id),
            _ => {
                let why = entry.invalid("id", "must be 1 to 80 characters (letters, digits, '-' or '_')").message;
                return Err(WebError::new(42208, format!("Batch entry identifier is not a valid string. {why}")));
            }
        }
        inputs.push(RecordInput::read(&mut entry)?);
    }
    if ids.iter().collect::<BTreeSet<_>>().len() < ids.len() {
        return Err(WebError::new(42208, "Batch entry IDs are not distinct."));
    }
    Ok((ids, inputs))
}
