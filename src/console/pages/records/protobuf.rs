//! The decoder for Protobuf without a schema ID: its fields in the form, and the page that uploads a `.proto` file.

use std::sync::Arc;

use maud::{Markup, html};

use super::formats::PartFormat;
use super::schema_choice::{self, FILE_PREFIX, PARAMETERS, decoder_of};
use super::selection::{partition_count, selection_link};
use crate::kit::forms::field;
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::byte_size;
use ottla_tools::records::{BareProtoDecoder, KeyOrValue};
use ottla_web::{Operation, ResourceType};

const FILE_BYTES_MAX: usize = 512 << 10;
const SUGGESTIONS_MAX: usize = 500;

/// The form fields for the key or the value. The style sheet shows them only while its decoder is Protobuf.
pub(super) async fn fields(visit: &PageContext, part: KeyOrValue) -> Markup {
    let [schema, message] = PARAMETERS[part as usize];
    let is_selected = visit.text(PartFormat::PARAMETERS[part as usize]) == PartFormat::Protobuf.parameter();
    let mut subjects = Vec::new();
    let mut messages = Vec::new();
    if is_selected {
        subjects = schema_choice::subjects(visit).await;
        messages = decoder_of(visit, part).await.map(|decoder| decoder.alternatives).unwrap_or_default();
    }
    let [subjects_id, messages_id] = [schema, message].map(|name| format!("{name}-options"));
    let [schema_label, message_label] =
        ["subject or file", "message type"].map(|what| format!("{} {what}", part.label()));
    let own_subject = part.subject(&visit.parameters[0]);
    let first_message = messages.first().map_or("The first in the schema", String::as_str);
    html! {
        div class={ "filters protobuf protobuf-" (part.name()) } {
            (field(visit, schema, &schema_label).placeholder(&own_subject).suggestions(&subjects_id).text())
            (field(visit, message, &message_label).placeholder(first_message).suggestions(&messages_id).text())
            a.button href=(selection_link(visit, &["proto"]).with("part", part.name())) {
                "Use a .proto file" span.unseen { " for the " (part.name()) }
            }
            @for (id, options) in [(&subjects_id, &subjects), (&messages_id, &messages)] {
                datalist id=(id) { @for option in options.iter().take(SUGGESTIONS_MAX) { option value=(option) {} } }
            }
        }
    }
}

pub(super) async fn show_upload(visit: PageContext) -> PageOutcome {
    check_access(&visit).await?;
    upload_form(&visit).show()
}

pub(super) async fn upload(visit: PageContext) -> PageOutcome {
    check_access(&visit).await?;
    let text: Arc<str> = visit.exact("text").unwrap_or_default().into();
    let decoder = match check_file(&visit, Arc::clone(&text)).await {
        Ok(decoder) => decoder,
        Err(why) => return upload_form(&visit).failed(&PageFailure::invalid(format!("File content: {why}"))).show(),
    };
    let id = format!("{:016x}", visit.state.env.random_u64());
    visit.state.uploads.insert(visit.caller.owner(), &id, text);
    let part = part_of(&visit);
    let [schema, message] = PARAMETERS[part as usize];
    let list =
        selection_link(&visit, &[]).with(PartFormat::PARAMETERS[part as usize], PartFormat::Protobuf.parameter());
    let list = list.with(schema, format!("{FILE_PREFIX}{id}")).with(message, "");
    PageResponse::done(list, format!("{}s are decoded as message type {}", part.label(), decoder.message))
}

/// Checks for Read permission: only users who can read the records may use memory for an uploaded file.
async fn check_access(visit: &PageContext) -> Result<(), PageFailure> {
    let topic = &*visit.parameters[0];
    partition_count(&visit.client(), topic).await?;
    let denied = || PageFailure::new(403, format!("{} needs Read permission on topic {topic}", visit.caller.name()));
    visit.caller.may(Operation::Read, ResourceType::Topic, topic).then_some(()).ok_or_else(denied)
}

async fn check_file(visit: &PageContext, text: Arc<str>) -> Result<BareProtoDecoder, String> {
    if text.len() > FILE_BYTES_MAX {
        let limit = byte_size(FILE_BYTES_MAX as u64);
        return Err(format!("the file is larger than {limit}. Register it as a subject instead"));
    }
    visit.registry().work(move |_| BareProtoDecoder::from_proto_file(&text, &[], None)).await.map_err(|why| why.0)
}

fn part_of(visit: &PageContext) -> KeyOrValue {
    if visit.text("part") == KeyOrValue::Key.name() { KeyOrValue::Key } else { KeyOrValue::Value }
}

fn upload_form(visit: &PageContext) -> ConsolePage {
    let hint = "The file is not registered. This node keeps it in memory, for your use only. It can import Google's \
        well-known types; if it needs other files, register it on the command line and select its subject.";
    let body = html! {
        section.card { form.padded.stack method="post" action=(visit.here()) {
            div.field.needs-script {
                label for="proto-file" { "File" }
                input #proto-file type="file" accept=".proto" data-read-into="field-text";
            }
            (field(visit, "text", "File content").hint(hint).required().area(16))
            div.row {
                button.primary { "Decode " (part_of(visit).name()) "s" }
                a.button.quiet href=(selection_link(visit, &[])) { "Cancel" }
            }
        } }
    };
    let page = ConsolePage::new(MenuEntry::TOPICS, "Decode with a .proto file");
    page.below(&visit.parameters[0], selection_link(visit, &[])).body(body)
}
