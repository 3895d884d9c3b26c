//! The read-only schema pages: the subject list, a subject's versions, and the diff between two versions.

use std::cell::OnceCell;

use maud::{Markup, html};

use super::changing::{deletion_link, level_form};
use super::colours::highlight;
use super::difference::{DIFF_TIMEOUT, LineChange, changed_lines, line_changes};
use super::versions::{SchemaReferenceView, SchemaVersionView, compatibility, edit_link, render, version, versions_of};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, badge, card, command, empty, moment, name, none, properties};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageOutcome};
use crate::pages::records::{subject_link, type_name};
use ottla_base::phrases::{counted, grouped, printable};
use ottla_registry::RegistrySnapshot;

/// The number of most recent versions that a drop-down list offers.
const VERSIONS_OFFERED_MAX: usize = 1000;

/// A row of a list. It loads its version lazily, so only the rows on the displayed page do so.
struct VersionRow<'a> {
    schemas: &'a RegistrySnapshot,
    subject: &'a str,
    version: Option<i32>,
    found: OnceCell<Option<SchemaVersionView>>,
}

pub(super) async fn list(visit: PageContext) -> PageOutcome {
    render(visit, |visit, schemas| {
        let subjects: Vec<String> = schemas.map_or(Ok(Vec::new()), |schemas| schemas.get(&["subjects"], ""))?;
        let rows = schemas.iter().flat_map(|schemas| subjects.iter().map(|it| VersionRow::new(schemas, it, None)));
        let rows: Vec<_> = rows.collect();
        let table = Listing::new("Subjects", &rows)
            .searched(|row| row.subject.to_owned())
            .column("Subject", |row| html! { a href=(subject_link(visit, row.subject)) { (name(row.subject)) } })
            .sorted(|a, b| a.subject.cmp(b.subject))
            .column("Type", |row| row.cell(|found| badge(Tone::Plain, type_name(&found.schema_type))))
            .column("Compatibility", |row| compatibility(row.schemas, row.subject).map_or_else(none, |it| name(&it)))
            .column("Latest version", |row| row.cell(|found| html! { "version " (found.version) }))
            .column("Registered", |row| row.cell(|found| moment(found.ts, visit.now_ms())))
            .or_else(no_subjects(schemas.is_some()))
            .render(visit);
        let summary = html! { @if !subjects.is_empty() { (counted(subjects.len(), "subject")) } };
        let actions = html! { a.button.primary href=(visit.link(&["schemas", "edit"])) { "New subject" } };
        Ok(ConsolePage::new(MenuEntry::SCHEMAS, "Schema registry").summary(summary).actions(actions).body(table))
    })
    .await
}

pub(super) async fn subject(visit: PageContext) -> PageOutcome {
    render(visit, |visit, schemas| {
        let (schemas, subject, versions) = versions_of(visit, schemas)?;
        let shown = version(schemas, subject, visit.number("version", "Version")?)?;
        let rows: Vec<_> = versions.iter().rev().map(|it| VersionRow::new(schemas, subject, Some(*it))).collect();
        let before = |version: i32| versions.iter().rev().find(|other| **other < version);
        let changes = |version: i32| before(version).map(|from| diff_link(visit, subject, *from, version));
        let table = Listing::titled("Versions", &rows)
            .column("Version", |row| {
                let number = row.version.unwrap_or_default();
                html! {
                    a href=(subject_link(visit, subject).with("version", number)) { "Version " (number) }
                    @if number == shown.version { " " (badge(Tone::Plain, "viewing")) }
                }
            })
            .column("Schema ID", |row| row.cell(|found| html! { (found.id) }))
            .column("Registered", |row| row.cell(|found| moment(found.ts, visit.now_ms())))
            .column("", |row| {
                let link = row.version.and_then(changes);
                html! { @if let Some(link) = link { a.button.small href=(link) { "Changes" } } }
            })
            .render(visit);
        let may_delete = schemas.allows_method("DELETE", &["subjects", subject]);
        let deletion = deletion_link(visit, subject);
        let text = html! {
            pre.code { "\n" (highlight(&shown.formatted())) }
            @if may_delete {
                @let link = deletion.clone().with("version", shown.version);
                div.row { a.button.small.danger href=(link) { "Delete this version" } }
            }
        };
        let actions = html! {
            @if schemas.allows_method("POST", &["subjects", subject, "versions"]) {
                a.button.primary href=(edit_link(visit, subject)) { "New version" }
            }
            @if may_delete { a.button.danger href=(deletion) { "Delete" } }
        };
        let body = html! {
            (shown.warnings_banner())
            div.columns.ragged {
                (card(&format!("Version {}", shown.version), text))
                div.stack {
                    (table)
                    @if !shown.references.is_empty() { (references(visit, &shown)) }
                    (level_form(visit, schemas, subject))
                }
            }
        };
        let summary = html! {
            (type_name(&shown.schema_type)) " · " (counted(versions.len(), "version"))
            @if let Some(level) = compatibility(schemas, subject) { " · compatibility " (name(&level)) }
        };
        Ok(ConsolePage::new(MenuEntry::SCHEMAS, subject).summary(summary).actions(actions).body(body))
    })
    .await
}

pub(super) async fn difference(visit: PageContext) -> PageOutcome {
    render(visit, |visit, schemas| {
        let (schemas, subject, versions) = versions_of(visit, schemas)?;
        let new = version(schemas, subject, visit.number("to", "To")?)?;
        let before = versions.iter().rev().copied().find(|other| *other < new.version).unwrap_or(new.version);
        let old = version(schemas, subject, Some(visit.number("from", "From")?.unwrap_or(before)))?;
        let old_text = old.compared();
        let new_text = new.compared();
        let changes = line_changes(&old_text, &new_text, visit.client().env().now() + DIFF_TIMEOUT);
        let count = |wanted| changes.iter().filter(|(change, _)| *change == wanted).count() as u64;
        let added = count(LineChange::Added);
        let removed = count(LineChange::Removed);
        let choice = |name, label, chosen: i32| {
            let offered = versions.iter().rev().enumerate();
            let offered = offered.filter(|(place, it)| *place < VERSIONS_OFFERED_MAX || **it == chosen);
            let options = offered.map(|(_, it)| (it.to_string(), format!("Version {it}")));
            field(visit, name, label).initial(&chosen.to_string()).select(options)
        };
        let body = html! {
            section.card {
                header { form.filters.short {
                    (hidden("name", subject))
                    (choice("from", "From", old.version)) (choice("to", "To", new.version))
                    button { "Compare" }
                } }
                @if added + removed == 0 {
                    (empty("No differences", html! { p { "Both versions have the same schema and references." } }))
                } @else {
                    div.padded.stack { (changed_lines(&changes)) }
                }
            }
        };
        Ok(ConsolePage::new(MenuEntry::SCHEMAS, format!("Changes from version {} to {}", old.version, new.version))
            .below(subject, subject_link(visit, subject))
            .summary(html! { (counted(added, "line")) " added, " (grouped(removed)) " removed" })
            .body(body))
    })
    .await
}

fn diff_link(visit: &PageContext, subject: &str, from: i32, to: i32) -> Link {
    visit.link(&["schemas", "difference"]).with("name", subject).with("from", from).with("to", to)
}

fn no_subjects(has_registry: bool) -> Markup {
    let next = html! {
        @if has_registry { p { "Subjects are shown only for topics you have permission to describe." } }
        p {
            "Every node includes a Confluent-compatible schema registry. To enable it, add the setting below "
            "to each node. Then set your clients' " code { "schema.registry.url" } " to that listener."
        }
        (command("ottla.registry.listener=127.0.0.1:8081"))
    };
    empty(if has_registry { "No subjects to show" } else { "No schemas yet" }, next)
}

fn references(visit: &PageContext, shown: &SchemaVersionView) -> Markup {
    let names: Vec<_> = shown.references.iter().map(|to| printable(&to.name)).collect();
    let rows = names.iter().zip(&shown.references).map(|(label, SchemaReferenceView { subject, version, .. })| {
        let link = subject_link(visit, subject).with("version", version);
        (&**label, html! { a href=(link) { (name(subject)) ", version " (version) } })
    });
    card("References", properties(rows))
}

impl<'a> VersionRow<'a> {
    fn new(schemas: &'a RegistrySnapshot, subject: &'a str, version: Option<i32>) -> VersionRow<'a> {
        VersionRow { schemas, subject, version, found: OnceCell::new() }
    }

    /// Renders a cell from the row's version, or a dash if the caller may not read the subject.
    fn cell(&self, shown: impl FnOnce(&SchemaVersionView) -> Markup) -> Markup {
        let may_read = || self.schemas.allows(&["subjects", self.subject, "versions", "latest"]);
        let read = || may_read().then(|| version(self.schemas, self.subject, self.version).ok()).flatten();
        self.found.get_or_init(read).as_ref().map_or_else(none, shown)
    }
}
