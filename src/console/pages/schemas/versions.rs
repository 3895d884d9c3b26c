//! Code shared by the schema pages: a subject's versions and compatibility level, as the registry reports them.

use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use crate::kit::parts::{Tone, banner, name};
use crate::kit::{ConsolePage, Link, PageContext, PageFailure, PageOutcome};
use ottla_base::ids::WallMillis;
use ottla_registry::RegistrySnapshot;
use ottla_schemas::{SchemaType, ignored_decimals};
use ottla_tools::records::json_text::indented;

/// A schema version, as the registry returns it.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaVersionView {
    pub version: i32,
    pub id: i32,
    pub schema_type: String,
    #[serde(default)]
    pub references: Vec<SchemaReferenceView>,
    pub schema: String,
    pub ts: WallMillis,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct SchemaReferenceView {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl SchemaVersionView {
    pub(super) fn formatted(&self) -> String {
        indented(&self.schema).unwrap_or_else(|| self.schema.clone())
    }

    /// A warning banner if the schema has a probable mistake. Parses the schema, so call it off the runtime's threads.
    pub(super) fn warnings_banner(&self) -> Markup {
        let is_avro = self.schema_type == SchemaType::Avro.name();
        let warnings = if is_avro { ignored_decimals(&self.schema) } else { Vec::new() };
        let details = html! { ul { @for warning in &warnings { li.prose { (name(warning)) } } } };
        html! { @if !warnings.is_empty() { (banner(Tone::Warn, "This schema has a decimal without effect", details)) } }
    }

    /// The text to use in a diff. It has a line for each reference, because versions may differ only in their
    /// references.
    pub(super) fn compared(&self) -> String {
        let line = |to: &SchemaReferenceView| format!("// {} is version {} of {}\n", to.name, to.version, to.subject);
        self.references.iter().map(line).chain([self.formatted()]).collect()
    }
}

/// Builds a page off the runtime's threads, from a current snapshot of the registry. `page` receives `None` in a
/// cluster without schemas.
pub(super) async fn render(
    visit: PageContext,
    page: fn(&PageContext, Option<&RegistrySnapshot>) -> Result<ConsolePage, PageFailure>,
) -> PageOutcome {
    let registry = visit.registry();
    let schemas = registry.snapshot(&visit.caller).await?;
    registry.work(move |_| page(&visit, schemas.as_ref())).await?.show()
}

/// The subject that a request names, and its versions.
pub(super) fn versions_of<'a>(
    visit: &'a PageContext,
    schemas: Option<&'a RegistrySnapshot>,
) -> Result<(&'a RegistrySnapshot, &'a str, Vec<i32>), PageFailure> {
    let subject = visit.exact("name").filter(|subject| !subject.is_empty());
    let (schemas, subject) = schemas.zip(subject).ok_or_else(|| PageFailure::not_found("Subject not found"))?;
    Ok((schemas, subject, schemas.get(&["subjects", subject, "versions"], "")?))
}

/// Looks up a version of a subject. `None` selects the latest.
pub(super) fn version(
    schemas: &RegistrySnapshot,
    subject: &str,
    version: Option<i32>,
) -> Result<SchemaVersionView, PageFailure> {
    let version = version.map_or("latest".to_owned(), |version| version.to_string());
    Ok(schemas.get(&["subjects", subject, "versions", &version], "referenceFormat=qualified")?)
}

/// The effective compatibility level, if the caller may see it.
pub(super) fn compatibility(schemas: &RegistrySnapshot, subject: &str) -> Option<String> {
    let path = Some(["config", subject]).filter(|path| schemas.allows(path))?;
    let config: serde_json::Value = schemas.get(&path, "defaultToGlobal=true").ok()?;
    Some(config.get("compatibilityLevel")?.as_str()?.to_owned())
}

pub(super) fn edit_link(visit: &PageContext, subject: &str) -> Link {
    visit.link(&["schemas", "edit"]).with("name", subject)
}
