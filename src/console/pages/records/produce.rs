//! The form that produces one record, as plain text or serialized with a subject's schema.
//!
//! Invariant: the CRLF line endings that browsers submit for a text area are converted to LF in the record.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use maud::{Markup, html};

use super::draft::{DraftPart, RecordDraft};
use super::placement::KeyPlacement;
use super::schema_choice::subjects;
use super::selection::{MERGED_MAX, partition_count, record_link, records_link};
use super::window::HEADERS_MAX;
use crate::kit::forms::{field, hidden};
use crate::kit::parts::name;
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_records::{Codec, Header};
use ottla_registry::{Framed, RegistryRequest, SchemaRef, SchemaSelector};
use ottla_schemas::SchemaError;
use ottla_schemas::json::Json;
use ottla_tools::records::{KeyOrValue, OutgoingRecord, ProduceFailure, TopicProducer, check_rules};
use ottla_web::encode_segment;
use ottla_web::{Operation, ResourceType, json_tree_cost};

const SUBJECTS_OFFERED_MAX: usize = 500;
const EXAMPLES_OFFERED_MAX: usize = 12;

/// The records that a form has written.
struct ProducedRecords {
    /// Has several entries for a tombstone whose key is in several partitions.
    positions: Vec<(PartitionIndex, Offset)>,
    note: String,
}

pub(super) async fn show_form(visit: PageContext) -> PageOutcome {
    let count = partition_count(&visit.client(), &visit.parameters[0]).await?;
    require_write(&visit)?;
    let copy = RecordDraft::from_copy(&visit).await?;
    form(&visit, count, copy).await.show()
}

pub(super) async fn send(visit: PageContext) -> PageOutcome {
    let topic = &*visit.parameters[0];
    let count = partition_count(&visit.client(), topic).await?;
    require_write(&visit)?;
    let may_read = visit.caller.may_see(Operation::Read, ResourceType::Topic, topic);
    let copy = RecordDraft::from_copy(&visit).await?;
    // Otherwise a part that was shown as binary data, or the reverse, would count as edited.
    if copy.as_ref().is_some_and(|copy| copy.schema_ids() != visit.text("copy-schemas")) {
        let why = "The availability of the original record's schema has changed since you opened this form. Reload the \
            form";
        return Err(PageFailure::new(409, why));
    }
    match Box::pin(store(&visit, count, copy.as_ref().unwrap_or(&RecordDraft::default()))).await {
        Ok(ProducedRecords { positions, note }) => {
            let mut to = visit.here();
            if let [(partition, offset @ 0..)] = positions[..]
                && may_read
                && visit.client().ends(topic, partition).await.is_ok_and(|(_, end)| offset < end)
            {
                to = record_link(&visit, topic, partition, offset);
            }
            let separator = if note.is_empty() { "" } else { ". " };
            PageResponse::done(to, format!("Record produced to {}{separator}{note}", position_list(&positions)))
        }
        Err(failure) => form(&visit, count, copy).await.failed(&failure).show(),
    }
}

fn position_list(positions: &[(PartitionIndex, Offset)]) -> String {
    match positions {
        [(partition, offset @ 0..)] => format!("partition {partition} at offset {offset}"),
        [(partition, _)] => format!("partition {partition}"),
        _ => format!("partitions {}", Vec::from_iter(positions.iter().map(|(index, _)| index.to_string())).join(", ")),
    }
}

/// Checks Write permission up front to determine the page's HTTP status, because the producer reports a denial only as
/// text. The broker still authorizes the request.
fn require_write(visit: &PageContext) -> Result<(), PageFailure> {
    let topic = &*visit.parameters[0];
    match visit.caller.may(Operation::Write, ResourceType::Topic, topic) {
        true => Ok(()),
        false => Err(PageFailure::new(
            403,
            format!("To produce, {} needs Write permission on topic {topic}", visit.caller.name()),
        )),
    }
}

async fn store(visit: &PageContext, count: usize, copy: &RecordDraft) -> Result<ProducedRecords, PageFailure> {
    let is_tombstone = visit.flag("tombstone");
    if is_tombstone && !typed(visit, "value").is_empty() {
        return Err(PageFailure::invalid("Value: must be empty for a tombstone. Clear the value or uncheck Tombstone"));
    }
    let mut record = OutgoingRecord {
        partition: visit.number("partition", "Partition")?,
        headers: parse_headers(&typed(visit, "headers"), copy).map_err(PageFailure::invalid)?,
        ..OutgoingRecord::default()
    };
    for (part, original) in KeyOrValue::BOTH.into_iter().zip(&copy.parts) {
        let is_null = if part == KeyOrValue::Key { typed(visit, "key").is_empty() } else { is_tombstone };
        let data = match &original.stored {
            Some(stored) if is_unedited(visit, part, original) && !(is_null && part == KeyOrValue::Value) => {
                Some(stored.clone())
            }
            _ => {
                record
                    .headers
                    .retain(|header| original.schema.is_none() || header.key != Framed::HEADERS[part as usize]);
                if is_null { None } else { Some(encoded(visit, part, original).await?) }
            }
        };
        *(if part == KeyOrValue::Key { &mut record.key } else { &mut record.value }) = data;
    }
    let mut produced = ProducedRecords { positions: Vec::new(), note: String::new() };
    let mut partitions = vec![record.partition];
    if let Some(key) = record.key.as_ref().filter(|_| record.partition.is_none() && count > 1) {
        let placement = Box::pin(KeyPlacement::find(visit, key, count as PartitionIndex, is_tombstone)).await?;
        partitions = placement.partitions.into_iter().map(Some).collect();
        produced.note = placement.note;
    }
    let opened = TopicProducer::open(&visit.client(), &visit.parameters[0], Codec::None).await;
    let mut producer = opened.map_err(PageFailure::invalid)?;
    for (line, partition) in (1..).zip(partitions) {
        record.partition = partition;
        let sent = match producer.push(line, &record).await {
            Ok(()) => producer.flush().await,
            failed => failed,
        };
        sent.map_err(|failure| failure_of(&failure, &produced.positions))?;
        produced.positions.extend(producer.last_stored());
    }
    Ok(produced)
}

fn failure_of(failure: &ProduceFailure, written: &[(PartitionIndex, Offset)]) -> PageFailure {
    let why = &failure.why;
    match failure.in_doubt {
        _ if !written.is_empty() => {
            PageFailure::new(503, format!("The tombstone was confirmed only for {}: {why}", position_list(written)))
        }
        0 => PageFailure::invalid(format!("Failed to produce the record: {why}")),
        _ => PageFailure::new(503, format!("The record may or may not have been written: {why}")),
    }
}

fn typed(visit: &PageContext, name: &str) -> String {
    visit.exact(name).unwrap_or_default().replace("\r\n", "\n")
}

/// The subject and the Protobuf message type that are selected for a part.
fn selected(visit: &PageContext, part: KeyOrValue) -> [&str; 2] {
    ["subject", "message"].map(|what| visit.exact(&format!("{}-{what}", part.name())).unwrap_or_default())
}

fn is_unedited(visit: &PageContext, part: KeyOrValue, original: &DraftPart) -> bool {
    let [subject, message] = selected(visit, part);
    typed(visit, part.name()) == original.text
        && subject == original.subject()
        && (message.is_empty() || message == original.message)
}

/// Encodes the submitted key or value. A copy keeps its schema version, and any other record uses the latest one.
async fn encoded(visit: &PageContext, part: KeyOrValue, original: &DraftPart) -> Result<Bytes, PageFailure> {
    let text = typed(visit, part.name());
    let [subject, message] = selected(visit, part);
    if subject.is_empty() {
        return Ok(text.into());
    }
    let registry = visit.registry();
    let named = format!("{}: cannot serialize with schema {subject}", part.label());
    let schema = match original.schema.clone().filter(|schema| schema.subject == subject) {
        Some(schema) => schema,
        None => Arc::new(registry.find(&visit.caller, SchemaSelector::Version { subject, version: None }).await?),
    };
    let id = schema.id.to_string();
    let query = format!("subject={}", encode_segment(subject));
    let request = RegistryRequest { method: "GET", path: &["schemas", "ids", &id], query: &query };
    let rules = check_rules(&registry.send(&visit.caller, request, None).await?);
    rules.map_err(|why| PageFailure::invalid(format!("{named}: {why}")))?;
    let message = message.to_owned();
    let _room = visit.caller.memory().reserve(json_tree_cost(text.as_bytes())).await?;
    let encoded = registry.work(move |worker| {
        let parsed = worker.parsed(&schema)?;
        let indexes = match parsed.message_types().len() {
            ..=1 => Vec::new(),
            _ if message.is_empty() => {
                return Err(SchemaError("the schema has several message types; select one".into()));
            }
            _ => parsed.message_named(&message)?,
        };
        let mut bytes = SchemaRef::Id(schema.id).prefix(schema.schema_type, &indexes);
        let mut encode = |value: Json| worker.encode_readable(&schema, &value, &indexes, &mut bytes);
        let outcome = Json::parse(&text).and_then(&mut encode);
        outcome.or_else(|why| parsed.unquoted_string(&text).and_then(|string| encode(string).ok()).ok_or(why))?;
        Ok(bytes)
    });
    encoded.await.map(Bytes::from).map_err(|why| PageFailure::invalid(format!("{named}: {:.1000}", why.0)))
}

/// Parses headers from lines of the form `name: value`. An unedited line from `copy` maps back to its stored header.
fn parse_headers(text: &str, copy: &RecordDraft) -> Result<Vec<Header>, String> {
    if text == copy.header_lines() {
        return Ok(copy.headers.iter().map(|(header, _)| header.clone()).collect());
    }
    if text.lines().nth(HEADERS_MAX).is_some() {
        return Err(format!("Headers: cannot have more than {HEADERS_MAX} lines"));
    }
    let mut stored = BTreeMap::<_, VecDeque<_>>::new();
    copy.headers.iter().for_each(|(header, line)| stored.entry(line.as_deref()).or_default().push_back(header.clone()));
    let of_schemas = stored.remove(&None).unwrap_or_default();
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let headers = lines.map(|(number, line)| {
        if let Some(header) = stored.get_mut(&Some(line)).and_then(VecDeque::pop_front) {
            return Ok(header);
        }
        let pair = line.split_once(':').filter(|(name, _)| !name.trim().is_empty());
        let (name, value) = pair.ok_or_else(|| format!("Headers, line {number}: expected 'name: value'"))?;
        Ok(Header { key: name.trim().to_owned().into(), value: Some(value.trim().to_owned().into()) })
    });
    headers.chain(of_schemas.into_iter().map(Ok)).collect()
}

async fn form(visit: &PageContext, count: usize, copy: Option<RecordDraft>) -> ConsolePage {
    let topic = &*visit.parameters[0];
    let mut subjects = subjects(visit).await;
    let is_copy = copy.is_some();
    let draft = match copy {
        Some(copy) => copy,
        None => RecordDraft::from_examples(visit, &subjects).await,
    };
    // The subject of an old record may have been deleted.
    subjects.extend(draft.parts.iter().map(DraftPart::subject).filter(|own| !own.is_empty()).map(str::to_owned));
    subjects.sort_by_cached_key(|it| {
        (draft.parts.iter().all(|part| part.subject() != it), !it.starts_with(topic), it.clone())
    });
    subjects.dedup();
    subjects.truncate(SUBJECTS_OFFERED_MAX);
    let [key, value] = &draft.parts;
    let key_messages = key.messages(visit).await;
    let value_messages = value.messages(visit).await;
    let partitions = (0..count).map(|partition| (partition.to_string(), partition.to_string()));
    let partition = field(visit, "partition", "Partition").initial(&draft.partition);
    let partition = partition.hint(if count > 1 { "Automatic finds the partition that holds the key." } else { "" });
    let value_hint = match (is_copy, subjects.is_empty()) {
        (true, _) => "Unedited fields are copied byte for byte from the original record.",
        (false, true) => "",
        (false, false) => "If you select a schema, enter JSON. It is serialized with the latest schema version.",
    };
    let key_placeholder = key.placeholder().unwrap_or("null".into());
    let value_placeholder = value.placeholder().unwrap_or_default();
    let tombstone = field(visit, "tombstone", "Tombstone").initial(if draft.is_tombstone { "true" } else { "" });
    let body = html! {
        section.card { form.padded.stack method="post" action=(records_link(visit, topic, &["new"])) {
            @if is_copy { (hidden("copy", visit.text("copy"))) (hidden("copy-schemas", &draft.schema_ids())) }
            div.row {
                @let key_field = field(visit, "key", "Key").initial(&key.text).placeholder(&key_placeholder);
                @if key.text.contains('\n') || typed(visit, "key").contains('\n') {
                    (key_field.area(3))
                } @else {
                    (key_field.text())
                }
                (schema_fields(visit, KeyOrValue::Key, key, &subjects, &key_messages))
            }
            @let value_field = field(visit, "value", "Value").initial(&value.text).hint(value_hint);
            (value_field.placeholder(&value_placeholder).area(value.text.lines().count().clamp(10, 24) as u8))
            @if !is_copy { (example_links(visit, value, &value_messages)) }
            div.row {
                (schema_fields(visit, KeyOrValue::Value, value, &subjects, &value_messages))
                @if count > MERGED_MAX {
                    (partition.placeholder("Automatic").number())
                } @else {
                    (partition.select([(String::new(), "Automatic".to_owned())].into_iter().chain(partitions)))
                }
            }
            @let lines = draft.header_lines();
            (field(visit, "headers", "Headers").initial(&lines).hint("name: value, one per line").area(3))
            (tombstone.hint("Sends a null value. Compaction deletes the key.").checkbox())
            div.row {
                button.primary { "Produce" }
                a.button.quiet href=(records_link(visit, topic, &[])) { "Cancel" }
            }
        } }
    };
    ConsolePage::new(MenuEntry::TOPICS, "Produce record").below(topic, records_link(visit, topic, &[])).body(body)
}

fn schema_fields(
    visit: &PageContext,
    part: KeyOrValue,
    draft: &DraftPart,
    subjects: &[String],
    messages: &[String],
) -> Markup {
    let [subject, message] = ["subject", "message"].map(|what| format!("{}-{what}", part.name()));
    let [subject_label, message_label] = ["schema", "message type"].map(|what| format!("{} {what}", part.label()));
    let options = [("", "None (plain text)")].into_iter().chain(subjects.iter().map(|it| (&**it, &**it)));
    html! {
        @if !subjects.is_empty() { (field(visit, &subject, &subject_label).initial(draft.subject()).select(options)) }
        @if messages.len() > 1 {
            @let options = messages.iter().map(|name| (name, name));
            (field(visit, &message, &message_label).initial(&draft.message).select(options))
        }
    }
}

/// Links that reload the form with an example of another message type.
fn example_links(visit: &PageContext, value: &DraftPart, messages: &[String]) -> Markup {
    let link = records_link(visit, &visit.parameters[0], &["new"]).with("value-subject", value.subject());
    html! {
        @if messages.len() > 1 {
            p.muted {
                "Fill in an example for a message type:"
                @for message in messages.iter().take(EXAMPLES_OFFERED_MAX) {
                    " " a href=(link.clone().with("value-message", message)) { (name(message)) }
                }
            }
        }
    }
}
