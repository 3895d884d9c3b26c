//! Deleting a subject or one of its versions, and setting its compatibility level.
//!
//! Invariant: the console performs only soft deletes, so that stored records can still be decoded.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::versions::{render, versions_of};
use crate::kit::forms::field;
use crate::kit::parts::{Tone, banner, card};
use crate::kit::{ConsolePage, Link, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use crate::pages::records::subject_link;
use ottla_base::phrases::counted;
use ottla_registry::{RegistryRequest, RegistrySnapshot};

/// Each level, with the rule that it sets for a new version.
const LEVELS: [(&str, &str); 8] = [
    ("", "Use the registry's default"),
    ("BACKWARD", "BACKWARD: a new schema can read the previous version's data"),
    ("BACKWARD_TRANSITIVE", "BACKWARD_TRANSITIVE: a new schema can read the data of all earlier versions"),
    ("FORWARD", "FORWARD: the previous version can read a new schema's data"),
    ("FORWARD_TRANSITIVE", "FORWARD_TRANSITIVE: all earlier versions can read a new schema's data"),
    ("FULL", "FULL: backward and forward compatible with the previous version"),
    ("FULL_TRANSITIVE", "FULL_TRANSITIVE: backward and forward compatible with all earlier versions"),
    ("NONE", "NONE: compatibility is not checked"),
];

pub(super) fn deletion_link(visit: &PageContext, subject: &str) -> Link {
    visit.link(&["schemas", "delete"]).with("name", subject)
}

pub(super) async fn preview_deletion(visit: PageContext) -> PageOutcome {
    render(visit, deletion_page).await
}

pub(super) async fn delete(visit: PageContext) -> PageOutcome {
    let subject = requested_subject(&visit)?;
    let version = visit.number::<u32>("version", "Version")?;
    let number = version.map(|version| version.to_string());
    let path = Vec::from_iter(["subjects", subject].into_iter().chain(number.iter().flat_map(|it| ["versions", it])));
    let registry = visit.registry();
    let request = RegistryRequest { method: "DELETE", path: &path, query: "" };
    registry.send::<Value>(&visit.caller, request, None).await?;
    let versions = RegistryRequest { method: "GET", path: &["subjects", subject, "versions"], query: "" };
    match version {
        Some(version) if registry.send::<Value>(&visit.caller, versions, None).await.is_ok() => {
            PageResponse::done(subject_link(&visit, subject), format!("Deleted version {version}"))
        }
        _ => PageResponse::done(visit.link(&["schemas"]), format!("Deleted subject {subject}")),
    }
}

pub(super) async fn set_level(visit: PageContext) -> PageOutcome {
    let subject = requested_subject(&visit)?;
    let level = visit.form.as_ref().and_then(|form| form.get("level"));
    let level = level.ok_or_else(|| PageFailure::invalid("Select a compatibility level"))?;
    // Null removes the level, and keeps the subject's other settings.
    let body = json!({"compatibility": Some(level).filter(|level| !level.is_empty())});
    let request = RegistryRequest { method: "PUT", path: &["config", subject], query: "" };
    visit.registry().send::<Value>(&visit.caller, request, Some(&body)).await?;
    let notice = match level {
        "" => "The subject now uses the registry's default compatibility level".to_owned(),
        level => format!("Set the compatibility level to {level}"),
    };
    PageResponse::done(subject_link(&visit, subject), notice)
}

/// The form that sets the compatibility level. Renders nothing if the caller may not change it.
pub(super) fn level_form(visit: &PageContext, schemas: &RegistrySnapshot, subject: &str) -> Markup {
    if !schemas.allows_method("PUT", &["config", subject]) {
        return html! {};
    }
    let own: Value = schemas.get(&["config", subject], "").unwrap_or_default();
    let level = field(visit, "level", "Rule for new versions");
    let form = html! {
        form.stack method="post" action=(visit.link(&["schemas", "compatibility"]).with("name", subject)) {
            (level.initial(own["compatibilityLevel"].as_str().unwrap_or_default()).select(LEVELS))
            div.row { button { "Set level" } }
        }
    };
    card("Compatibility", form)
}

/// An empty name would address the registry's global configuration.
fn requested_subject(visit: &PageContext) -> Result<&str, PageFailure> {
    visit
        .exact("name")
        .filter(|name| !name.trim().is_empty())
        .ok_or_else(|| PageFailure::not_found("Subject not found"))
}

fn deletion_page(visit: &PageContext, schemas: Option<&RegistrySnapshot>) -> Result<ConsolePage, PageFailure> {
    let (schemas, subject, versions) = versions_of(visit, schemas)?;
    let (title, effect, action) = match visit.number::<i32>("version", "Version")? {
        Some(version) if !versions.contains(&version) => {
            return Err(PageFailure::not_found(format!("Version {version} not found")));
        }
        Some(version) => {
            let only = if versions.len() == 1 { ", the only version of the subject" } else { "" };
            let action = deletion_link(visit, subject).with("version", version);
            ("Delete version", format!("This deletes version {version}{only}"), action)
        }
        None => {
            let effect = format!("This deletes the subject and its {}", counted(versions.len(), "version"));
            ("Delete subject", effect, deletion_link(visit, subject))
        }
    };
    let after = "This is a soft delete: consumers can still decode stored records by their schema ID. Producers that \
                 look up a deleted schema fail unless they register it again. Compatibility checks for new versions \
                 ignore deleted schemas.";
    let body = html! {
        (banner(Tone::Warn, &effect, html! { p { (after) } }))
        @if schemas.allows_method("DELETE", &["subjects", subject]) {
            form.row method="post" action=(action) {
                button.primary.danger { (title) }
                a.button href=(subject_link(visit, subject)) { "Cancel" }
            }
        } @else {
            p.muted { "This requires Delete permission on the subject." }
        }
    };
    Ok(ConsolePage::new(MenuEntry::SCHEMAS, title).below(subject, subject_link(visit, subject)).body(body))
}
