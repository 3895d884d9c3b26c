//! The form that produces one record, as text or encoded by the latest schema of a subject.
//!
//! Invariant: a browser ends the lines of a text area with CRLF, and a record gets LF.

use bytes::Bytes;
use maud::{Markup, html};

use super::filter::KeyOrValue;
use super::record::requested_record;
use super::selection::{MERGED_MAX, partition_count, record_link, records_link};
use super::values::as_text;
use super::window::HEADERS_MAX;
use crate::kit::forms::field;
use crate::kit::{ConsolePage, MenuEntry, PageAnswer, PageFailure, PageOutcome, Visit};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::is_deceptive;
use ottla_records::{Codec, Header};
use ottla_registry::{Framed, WantedSchema};
use ottla_schemas::json::Json;
use ottla_tools::records::{OutgoingRecord, TopicProducer};
use ottla_web::{Operation, ResourceType, json_tree_cost};

const SUBJECTS_OFFERED_MAX: usize = 500;
const COPIED_BYTES_MAX: usize = 1 << 20;

/// What the form begins with.
#[derive(Default)]
struct RecordDraft {
    /// Key and value, each with its subject.
    parts: [(String, String); 2],
    headers: String,
}

pub(super) async fn ask(visit: Visit) -> PageOutcome {
    let topic = &*visit.parameters[0];
    let count = partition_count(&visit.client(), topic).await?;
    demand_write(&visit)?;
    let draft = match visit.text("copy").split_once('.') {
        Some((partition, offset)) => Some(copy(&visit, partition, offset).await?),
        None => None,
    };
    form(&visit, count, draft).await.show()
}

pub(super) async fn send(visit: Visit) -> PageOutcome {
    let topic = &*visit.parameters[0];
    let count = partition_count(&visit.client(), topic).await?;
    demand_write(&visit)?;
    let may_read = visit.caller.may_see(Operation::Read, ResourceType::Topic, topic);
    match Box::pin(store(&visit)).await {
        Ok(Some((partition, offset @ 0..))) => {
            let client = visit.client();
            let is_visible = may_read && client.ends(topic, partition).await.is_ok_and(|(_, end)| offset < end);
            let to = if is_visible { record_link(&visit, topic, partition, offset) } else { visit.here() };
            PageAnswer::done(to, format!("Record produced to partition {partition} at offset {offset}"))
        }
        Ok(_) => PageAnswer::done(visit.here(), "Record produced"),
        Err(failure) => form(&visit, count, None).await.failed(&failure).show(),
    }
}

/// The producer tells a refusal only in words, so the status of the page is found here. The broker still decides.
fn demand_write(visit: &Visit) -> Result<(), PageFailure> {
    let topic = &*visit.parameters[0];
    match visit.caller.may(Operation::Write, ResourceType::Topic, topic) {
        true => Ok(()),
        false => Err(PageFailure::new(
            403,
            format!("To produce, {} needs Write permission on topic {topic}", visit.caller.name()),
        )),
    }
}

async fn store(visit: &Visit) -> Result<Option<(PartitionIndex, Offset)>, PageFailure> {
    let is_tombstone = visit.flag("tombstone");
    if is_tombstone && !typed(visit, "value").is_empty() {
        return Err(PageFailure::invalid("Value: must be empty for a tombstone. Clear the value or uncheck Tombstone"));
    }
    let record = OutgoingRecord {
        partition: visit.number("partition", "Partition")?,
        timestamp_ms: None,
        key: if typed(visit, "key").is_empty() { None } else { Some(encoded(visit, KeyOrValue::Key).await?) },
        value: if is_tombstone { None } else { Some(encoded(visit, KeyOrValue::Value).await?) },
        headers: parse_headers(&typed(visit, "headers")).map_err(PageFailure::invalid)?,
    };
    let opened = TopicProducer::open(&visit.client(), &visit.parameters[0], Codec::None).await;
    let mut producer = opened.map_err(PageFailure::invalid)?;
    let sent = match producer.push(1, &record).await {
        Ok(()) => producer.flush().await,
        failed => failed,
    };
    sent.map(|()| producer.last_stored()).map_err(|failure| match failure.in_doubt {
        0 => PageFailure::invalid(format!("Failed to produce the record: {}", failure.why)),
        _ => PageFailure::new(503, format!("The record may or may not have been written: {}", failure.why)),
    })
}

fn typed(visit: &Visit, name: &str) -> String {
    visit.exact(name).unwrap_or_default().replace("\r\n", "\n")
}

async fn encoded(visit: &Visit, part: KeyOrValue) -> Result<Bytes, PageFailure> {
    let (text, subject) = (typed(visit, part.name()), visit.exact(&format!("{}-subject", part.name())));
    let Some(subject) = subject.filter(|subject| !subject.is_empty()) else { return Ok(text.into()) };
    let (registry, named) = (visit.registry(), format!("{}: cannot serialize with schema {subject}", part.label()));
    let schema = registry.find(&visit.caller, WantedSchema::Version { subject, version: None }).await?;
    let _room = visit.caller.memory().reserve(json_tree_cost(text.as_bytes())).await?;
    let encoded = registry.work(move |worker| worker.encode(&schema, &Json::parse(&text)?)).await;
    encoded.map(Bytes::from).map_err(|why| PageFailure::invalid(format!("{named}: {:.1000}", why.0)))
}

/// Lines such as `name: value`.
fn parse_headers(text: &str) -> Result<Vec<Header>, String> {
    if text.lines().nth(HEADERS_MAX).is_some() {
        return Err(format!("Headers: cannot have more than {HEADERS_MAX} lines"));
    }
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let headers = lines.map(|(number, line)| {
        let pair = line.split_once(':').filter(|(name, _)| !name.trim().is_empty());
        let (name, value) = pair.ok_or_else(|| format!("Headers, line {number}: expected 'name: value'"))?;
        Ok(Header { key: name.trim().to_owned().into(), value: Some(value.trim().to_owned().into()) })
    });
    headers.collect()
}

/// A stored record as the form would send it. It fails rather than change a byte that was not decoded.
async fn copy(visit: &Visit, partition: &str, offset: &str) -> Result<RecordDraft, PageFailure> {
    let _turn = visit.turn_for_records().await;
    let (_, mut content, sieve) = requested_record(visit, partition, offset).await?;
    let registry = visit.registry();
    let draft = registry.work(move |worker| {
        let fit = |bytes: &[u8]| {
            let is_kept = |text: &&str| !text.contains(|c| is_deceptive(c) && c != '\n' && c != '\t');
            as_text(bytes).filter(|text| text.len() <= COPIED_BYTES_MAX).filter(is_kept).map(str::to_owned)
        };
        let mut draft = RecordDraft::default();
        for part in KeyOrValue::BOTH {
            let Some(decoded) = sieve.decoder.decode(&content, part, worker) else { continue };
            let subject = decoded.schema.map(|schema| schema.subject.clone()).unwrap_or_default();
            content.headers.retain(|header| subject.is_empty() || header.key != Framed::HEADERS[part as usize]);
            draft.parts[part as usize] = (fit(&decoded.bytes)?, subject);
        }
        for header in &content.headers {
            draft.headers += &format!("{}: {}\n", fit(&header.key)?, fit(header.value.as_deref()?)?);
        }
        (content.value.is_some() && parse_headers(&draft.headers).ok()? == content.headers).then_some(draft)
    });
    draft.await.ok_or_else(|| {
        let why = "This record has binary data or nulls that the form cannot show. Download the record, then send it \
            with ottla produce --json";
        PageFailure::invalid(why)
    })
}

async fn form(visit: &Visit, count: usize, draft: Option<RecordDraft>) -> ConsolePage {
    let (topic, mut subjects) = (&*visit.parameters[0], subjects(visit).await);
    let draft = draft.unwrap_or_else(|| {
        let usual = |part: KeyOrValue| subjects.iter().find(|it| **it == format!("{topic}-{}", part.name())).cloned();
        let parts = KeyOrValue::BOTH.map(|part| (String::new(), usual(part).unwrap_or_default()));
        RecordDraft { parts, headers: String::new() }
    });
    subjects.sort_by_key(|subject| (draft.parts.iter().all(|(_, own)| own != subject), !subject.starts_with(topic)));
    subjects.truncate(SUBJECTS_OFFERED_MAX);
    let [(key, key_subject), (value, value_subject)] = &draft.parts;
    let schema = |name, label, initial| -> Markup {
        let options = [("", "None (plain text)")].into_iter().chain(subjects.iter().map(|it| (&**it, &**it)));
        html! { @if !subjects.is_empty() { (field(visit, name, label).initial(initial).select(options)) } }
    };
    let partitions = (0..count).map(|partition| (partition.to_string(), partition.to_string()));
    let partition = field(visit, "partition", "Partition");
    let value_hint = if subjects.is_empty() {
        ""
    } else {
        "If you select a schema, enter JSON. It is serialized with the latest schema version."
    };
    let body = html! {
        section.card { form.padded.stack method="post" action=(records_link(visit, topic, &["new"])) {
            div.row {
                @let key_field = field(visit, "key", "Key").initial(key).placeholder("null");
                @if key.contains('\n') || typed(visit, "key").contains('\n') {
                    (key_field.area(3))
                } @else {
                    (key_field.text())
                }
                (schema("key-subject", "Key schema", key_subject))
            }
            (field(visit, "value", "Value").initial(value).hint(value_hint).area(10))
            div.row {
                (schema("value-subject", "Value schema", value_subject))
                @if count > MERGED_MAX {
                    (partition.placeholder("Automatic").number())
                } @else {
                    (partition.select([(String::new(), "Automatic".to_owned())].into_iter().chain(partitions)))
                }
            }
            (field(visit, "headers", "Headers").initial(&draft.headers).hint("name: value, one per line").area(3))
            (field(visit, "tombstone", "Tombstone").hint("Sends a null value, which deletes the key from a compacted \
                topic.").checkbox())
            div.row {
                button.primary { "Produce" }
                a.button.quiet href=(records_link(visit, topic, &[])) { "Cancel" }
            }
        } }
    };
    ConsolePage::new(MenuEntry::TOPICS, "Produce record")
        .below(topic, visit.topic_link(topic))
        .below("Messages", records_link(visit, topic, &[]))
        .body(body)
}

/// The subjects that the caller may see; none if the registry does not answer.
async fn subjects(visit: &Visit) -> Vec<String> {
    let registry = visit.registry();
    let Ok(Some(schemas)) = registry.snapshot(&visit.caller).await else { return Vec::new() };
    registry.work(move |_| schemas.get(&["subjects"], "").unwrap_or_default()).await
}
