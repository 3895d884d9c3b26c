//! Creating a subject or adding a version to one, with a preview of the changes and their compatibility.
//!
//! Invariant: a version is added only to the subject, and on top of the version, that the form showed.

use std::fmt::Write;

use maud::{Markup, html};
use serde::Deserialize;
use serde_json::{Value, json};

use super::difference::{DIFF_TIMEOUT, LineChange, changed_lines, line_changes};
use super::versions::{SchemaReferenceView, SchemaVersionView, compatibility, edit_link, version, versions_of};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, banner, card, name};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use crate::pages::records::{subject_link, type_name};
use ottla_registry::RegistryRequest;

const TYPES: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];
const FINDINGS_SHOWN_MAX: usize = 50;
const EXAMPLE: &str = r#"{
  "type": "record",
  "name": "Order",
  "fields": [{"name": "id", "type": "string"}]
}"#;

/// The subject that a form is about.
struct EditedSubject {
    name: String,
    /// `None` for a new subject.
    latest: Option<SchemaVersionView>,
    level: Option<String>,
}

#[derive(Deserialize)]
struct CompatibilityOutcome {
    is_compatible: bool,
    messages: Vec<String>,
}

#[derive(Deserialize)]
struct RegisteredVersion {
    id: i32,
    version: i32,
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    page(&visit, &EditedSubject::of(&visit).await?, html! {}).show()
}

/// Registers the schema if the Register button was pressed, and otherwise previews it.
pub(super) async fn apply(visit: PageContext) -> PageOutcome {
    let subject = EditedSubject::of(&visit).await?;
    let outcome = async {
        subject.check_unchanged(&visit).await?;
        let draft = draft(&visit)?;
        match visit.flag("register") {
            true => register(&visit, &subject, &draft).await,
            false => page(&visit, &subject, preview(&visit, &subject, draft).await?).show(),
        }
    };
    outcome.await.or_else(|why| page(&visit, &subject, html! {}).failed(&why).show())
}

impl EditedSubject {
    async fn of(visit: &PageContext) -> Result<EditedSubject, PageFailure> {
        let registry = visit.registry();
        let visit = visit.clone();
        let schemas = registry.snapshot(&visit.caller).await?;
        let read = move || {
            if visit.query.get("name").is_none() {
                return Ok(EditedSubject { name: visit.text("subject").to_owned(), latest: None, level: None });
            }
            let (schemas, name, _) = versions_of(&visit, schemas.as_ref())?;
            let latest = Some(version(schemas, name, None)?);
            let level = compatibility(schemas, name);
            Ok(EditedSubject { name: name.to_owned(), latest, level })
        };
        registry.work(move |_| read()).await
    }

    async fn check_unchanged(&self, visit: &PageContext) -> Result<(), PageFailure> {
        let Some(latest) = &self.latest else {
            if self.name.is_empty() {
                return Err(PageFailure::invalid("Subject: enter a name, such as orders-value"));
            }
            let versions = RegistryRequest { method: "GET", path: &["subjects", &self.name, "versions"], query: "" };
            return match visit.registry().send::<Value>(&visit.caller, versions, None).await {
                Ok(_) => Err(PageFailure::new(409, format!("Subject {} exists. Open it to add a version", self.name))),
                Err(missing) if missing.status == 404 => Ok(()),
                Err(other) => Err(other.into()),
            };
        };
        if visit.number("base", "Base version")? == Some(latest.version) {
            return Ok(());
        }
        let why = format!(
            "The latest version changed to {} while you were editing, so your schema was not registered. Check \
             compatibility again to compare your schema with that version",
            latest.version
        );
        Err(PageFailure::new(409, why))
    }
}

/// Parses the form into a version that is not registered yet.
fn draft(visit: &PageContext) -> Result<SchemaVersionView, PageFailure> {
    let schema = visit.text("schema").replace("\r\n", "\n");
    // The registry would interpret an empty schema as the latest version.
    if schema.is_empty() {
        return Err(PageFailure::invalid("Schema: enter a schema"));
    }
    let lines = (1..).zip(visit.text("references").lines()).filter(|(_, line)| !line.trim().is_empty());
    let references = lines.map(|(number, line)| {
        let why = format!("References, line {number}: expected NAME=SUBJECT@VERSION, such as shop.Address=address@2");
        reference(line.trim()).ok_or_else(|| PageFailure::invalid(why))
    });
    let references = references.collect::<Result<_, _>>()?;
    let schema_type = visit.text("type").to_owned();
    Ok(SchemaVersionView { version: 0, id: 0, schema_type, references, schema, ts: 0 })
}

fn reference(line: &str) -> Option<SchemaReferenceView> {
    let (names, version) = line.rsplit_once('@')?;
    let (name, subject) = names.rsplit_once('=').unwrap_or((names, names));
    Some(SchemaReferenceView { name: name.to_owned(), subject: subject.to_owned(), version: version.parse().ok()? })
}

fn body_of(draft: &SchemaVersionView) -> Value {
    json!({"schemaType": draft.schema_type, "schema": draft.schema, "references": draft.references})
}

async fn register(visit: &PageContext, subject: &EditedSubject, draft: &SchemaVersionView) -> PageOutcome {
    let request = RegistryRequest { method: "POST", path: &["subjects", &subject.name, "versions"], query: "" };
    let RegisteredVersion { id, version } =
        visit.registry().send(&visit.caller, request, Some(&body_of(draft))).await?;
    let notice = match subject.latest.as_ref().is_some_and(|latest| version <= latest.version) {
        true => format!("Version {version} already has this schema, so no version was added"),
        false => format!("Registered version {version} with schema ID {id}"),
    };
    PageResponse::done(subject_link(visit, &subject.name).with("version", version), notice)
}

async fn preview(
    visit: &PageContext,
    subject: &EditedSubject,
    draft: SchemaVersionView,
) -> Result<Markup, PageFailure> {
    let path = ["compatibility", "subjects", &subject.name, "versions"];
    let registry = visit.registry();
    let request = RegistryRequest { method: "POST", path: &path, query: "verbose=true" };
    let verdict: CompatibilityOutcome = registry.send(&visit.caller, request, Some(&body_of(&draft))).await?;
    let (tone, sentence) = match (verdict.is_compatible, &subject.latest, subject.level.as_deref()) {
        (false, ..) => (Tone::Warn, "The registry would reject this schema".to_owned()),
        (true, None, _) => (Tone::Good, "The schema is valid. It would be the subject's first version".to_owned()),
        (true, _, Some("NONE")) => (Tone::Warn, "The schema is valid, but level NONE checks no compatibility".into()),
        (true, _, Some(level)) => (Tone::Good, format!("The schema is compatible at level {level}")),
        (true, _, None) => (Tone::Plain, "The schema would be accepted; the compatibility level is unknown".into()),
    };
    let findings = verdict.messages.iter().filter_map(|message| readable(message)).take(FINDINGS_SHOWN_MAX);
    let findings = html! { @if !verdict.is_compatible { ul { @for it in findings { li.prose { (name(&it)) } } } } };
    let checked = draft.clone();
    let warnings = registry.work(move |_| checked.warnings_banner()).await;
    let verdict = html! { (banner(tone, &sentence, findings)) (warnings) };
    let Some(latest) = &subject.latest else { return Ok(verdict) };
    let old = latest.compared();
    let deadline = visit.state.env.now() + DIFF_TIMEOUT;
    let compare = move || {
        let new = draft.compared();
        let changes = line_changes(&old, &new, deadline);
        changes.iter().any(|(change, _)| *change != LineChange::Kept).then(|| changed_lines(&changes))
    };
    let changes = registry.work(move |_| compare()).await.unwrap_or_else(|| html! { p.muted { "No differences." } });
    let title = format!("Changes from version {}", latest.version);
    Ok(html! { (verdict) (card(&title, changes)) })
}

/// Converts a compatibility message into readable text. Findings use Confluent's format,
/// `{errorType:'x', description:'y'}`, and are followed by messages with their context.
fn readable(message: &str) -> Option<String> {
    if let Some(version) = message.strip_prefix("{oldSchemaVersion: ") {
        return Some(format!("Compared with version {}", version.trim_end_matches('}')));
    }
    if ["{oldSchema:", "{validateFields:"].iter().any(|context| message.starts_with(context)) {
        return None;
    }
    let described =
        message.split_once("description:").map(|(_, rest)| rest.split(", additionalInfo").next().unwrap_or(rest));
    Some(described.map_or(message, |text| text.trim_end_matches('}').trim_matches(['\'', '"'])).to_owned())
}

fn page(visit: &PageContext, subject: &EditedSubject, preview: Markup) -> ConsolePage {
    let latest = subject.latest.as_ref();
    let references = latest.iter().flat_map(|latest| &latest.references).fold(String::new(), |mut text, to| {
        let _ = writeln!(text, "{}={}@{}", to.name, to.subject, to.version);
        text
    });
    let text = latest.map(SchemaVersionView::formatted).unwrap_or_default();
    let schema_type = latest.map_or(TYPES[0], |it| &it.schema_type);
    let (action, back) = match latest {
        Some(_) => (edit_link(visit, &subject.name), subject_link(visit, &subject.name)),
        None => (visit.link(&["schemas", "edit"]), visit.link(&["schemas"])),
    };
    let form = html! {
        form.stack.broad method="post" action=(action) {
            div.row {
                @if let Some(latest) = latest {
                    (hidden("base", &latest.version.to_string()))
                } @else {
                    @let hint = "Serializers use TOPIC-value for a topic's values, and TOPIC-key for its keys.";
                    (field(visit, "subject", "Subject").placeholder("orders-value").hint(hint).required().text())
                }
                (field(visit, "type", "Type").initial(schema_type).select(TYPES.map(|it| (it, type_name(it)))))
            }
            (field(visit, "schema", "Schema").initial(&text).placeholder(EXAMPLE).required().area(22))
            @let hint = "Optional. One imported schema per line, as NAME=SUBJECT@VERSION.";
            (field(visit, "references", "References").initial(&references).hint(hint).area(2))
            div.row {
                button { (if latest.is_some() { "Check compatibility" } else { "Validate" }) }
                button.primary name="register" value="true" { "Register" }
                a.button href=(&back) { "Cancel" }
            }
        }
    };
    let body = html! { (preview) section.card { div.padded { (form) } } };
    match latest {
        Some(_) => ConsolePage::new(MenuEntry::SCHEMAS, "New version").below(&subject.name, back).body(body),
        None => ConsolePage::new(MenuEntry::SCHEMAS, "New subject").body(body),
    }
}
