//! The pages of schemas: the subjects, the versions of one, and the difference between two.
//!
//! Invariant: all that they show is the answer of one of the registry's own routes to the caller.

mod difference;

use std::cell::OnceCell;
use std::time::Duration;

use maud::{Markup, html};
use serde::Deserialize;

use self::difference::{LineChange, line_changes};
use super::PageRoutes;
use super::records::{indented, printable_lines, subject_link, type_name};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, badge, banner, card, command, empty, moment, name, none, properties};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageFailure, PageOutcome, Visit};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_registry::RegistrySnapshot;

/// Comparing two unrelated schemas takes quadratic time.
const DIFFERENCE_TIMEOUT: Duration = Duration::from_millis(500);

/// Unchanged lines that stand on each side of a change.
const CONTEXT_LINES: usize = 6;
const CHANGED_LINES_MAX: usize = 5000;
/// The newest versions that a list offers.
const VERSIONS_OFFERED_MAX: usize = 1000;

/// A version, as the registry answers it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ShownVersion {
    version: i32,
    id: i32,
    schema_type: String,
    #[serde(default)]
    references: Vec<ShownReference>,
    schema: String,
    ts: WallMillis,
}

#[derive(Deserialize)]
struct ShownReference {
    name: String,
    subject: String,
    version: i32,
}

/// A row of a list. Only the rows of one page ask for their version.
struct VersionRow<'a> {
    schemas: &'a RegistrySnapshot,
    subject: &'a str,
    version: Option<i32>,
    found: OnceCell<Option<ShownVersion>>,
}

pub(super) fn routes() -> PageRoutes {
    routes![GET "/schemas" => list, GET "/schemas/subject" => subject, GET "/schemas/difference" => difference]
}

async fn list(visit: Visit) -> PageOutcome {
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
        Ok(ConsolePage::new(MenuEntry::SCHEMAS, "Schema registry").summary(summary).body(table))
    })
    .await
}

async fn subject(visit: Visit) -> PageOutcome {
    render(visit, |visit, schemas| {
        let (schemas, subject, versions) = versions_of(visit, schemas)?;
        let shown = version(schemas, subject, visit.number("version", "Version")?)?;
        let rows: Vec<_> = versions.iter().rev().map(|it| VersionRow::new(schemas, subject, Some(*it))).collect();
        let before = |version: i32| versions.iter().rev().find(|other| **other < version);
        let changes = |version: i32| before(version).map(|from| difference_link(visit, subject, *from, version));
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
        let text = html! { pre.code { "\n" (printable_lines(&shown.formatted())) } };
        let body = html! {
            div.columns.ragged {
                (card(&format!("Version {}", shown.version), text))
                div.stack { (table) @if !shown.references.is_empty() { (references(visit, &shown)) } }
            }
        };
        let summary = html! {
            (type_name(&shown.schema_type)) " · " (counted(versions.len(), "version"))
            @if let Some(level) = compatibility(schemas, subject) { " · compatibility " (name(&level)) }
        };
        Ok(ConsolePage::new(MenuEntry::SCHEMAS, subject).summary(summary).body(body))
    })
    .await
}

async fn difference(visit: Visit) -> PageOutcome {
    render(visit, |visit, schemas| {
        let (schemas, subject, versions) = versions_of(visit, schemas)?;
        let new = version(schemas, subject, visit.number("to", "To")?)?;
        let before = versions.iter().rev().copied().find(|other| *other < new.version).unwrap_or(new.version);
        let old = version(schemas, subject, Some(visit.number("from", "From")?.unwrap_or(before)))?;
        let (old_text, new_text) = (old.compared(), new.compared());
        let changes = line_changes(&old_text, &new_text, visit.client().env().now() + DIFFERENCE_TIMEOUT);
        let count = |wanted| changes.iter().filter(|(change, _)| *change == wanted).count() as u64;
        let (added, removed) = (count(LineChange::Added), count(LineChange::Removed));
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

/// Makes a page off the runtime's threads, from the registry as it is now; it has `None` in a cluster without schemas.
async fn render(
    visit: Visit,
    page: fn(&Visit, Option<&RegistrySnapshot>) -> Result<ConsolePage, PageFailure>,
) -> PageOutcome {
    let registry = visit.registry();
    let schemas = registry.snapshot(&visit.caller).await?;
    registry.work(move |_| page(&visit, schemas.as_ref())).await?.show()
}

/// The subject that a request names, and its versions.
fn versions_of<'a>(
    visit: &'a Visit,
    schemas: Option<&'a RegistrySnapshot>,
) -> Result<(&'a RegistrySnapshot, &'a str, Vec<i32>), PageFailure> {
    let subject = visit.exact("name").filter(|subject| !subject.is_empty());
    let (schemas, subject) = schemas.zip(subject).ok_or_else(|| PageFailure::not_found("Subject not found"))?;
    Ok((schemas, subject, schemas.get(&["subjects", subject, "versions"], "")?))
}

/// `None`: the latest.
fn version(schemas: &RegistrySnapshot, subject: &str, version: Option<i32>) -> Result<ShownVersion, PageFailure> {
    let version = version.map_or("latest".to_owned(), |version| version.to_string());
    Ok(schemas.get(&["subjects", subject, "versions", &version], "referenceFormat=qualified")?)
}

/// The level in force, if the caller may see it.
fn compatibility(schemas: &RegistrySnapshot, subject: &str) -> Option<String> {
    let path = Some(["config", subject]).filter(|path| schemas.allows(path))?;
    let config: serde_json::Value = schemas.get(&path, "defaultToGlobal=true").ok()?;
    Some(config.get("compatibilityLevel")?.as_str()?.to_owned())
}

fn difference_link(visit: &Visit, subject: &str, from: i32, to: i32) -> Link {
    visit.link(&["schemas", "difference"]).with("name", subject).with("from", from).with("to", to)
}

fn no_subjects(has_registry: bool) -> Markup {
    let next = html! {
        @if has_registry { p { "Subjects are shown only for topics you can describe." } }
        p {
            "Every node includes a Confluent-compatible schema registry. To enable it, add the setting below "
            "to each node. Then set your clients' " code { "schema.registry.url" } " to that listener."
        }
        (command("ottla.registry.listener=127.0.0.1:8081"))
    };
    empty(if has_registry { "No subjects to show" } else { "No schemas yet" }, next)
}

fn references(visit: &Visit, shown: &ShownVersion) -> Markup {
    let names: Vec<_> = shown.references.iter().map(|to| printable(&to.name)).collect();
    let rows = names.iter().zip(&shown.references).map(|(label, ShownReference { subject, version, .. })| {
        let link = subject_link(visit, subject).with("version", version);
        (&**label, html! { a href=(link) { (name(subject)) ", version " (version) } })
    });
    card("References", properties(rows))
}

/// The changes with the lines around them. A sign says what the colour says.
fn changed_lines(changes: &[(LineChange, &str)]) -> Markup {
    let is_near = |place: &usize| {
        let around = place.saturating_sub(CONTEXT_LINES)..changes.len().min(place + CONTEXT_LINES + 1);
        changes[around].iter().any(|(change, _)| *change != LineChange::Kept)
    };
    let mut near = (0..changes.len()).filter(is_near);
    let shown: Vec<usize> = near.by_ref().take(CHANGED_LINES_MAX).collect();
    let (is_cut, end) = (near.next().is_some(), shown.last().map_or(0, |last| last + 1));
    let fold = |lines: usize| {
        let words = counted(lines, "unchanged line");
        html! { @if lines > 0 { span.muted { "  ⋯ " (words) "\n" } } }
    };
    html! {
        pre.code {
            @for (nth, place) in shown.iter().enumerate() {
                (fold(place - nth.checked_sub(1).map_or(0, |before| shown[before] + 1)))
                @let (change, line) = (changes[*place].0, printable_lines(changes[*place].1));
                @match change {
                    LineChange::Kept => { "  " (line) "\n" }
                    LineChange::Removed => del { "- " (line) },
                    LineChange::Added => ins { "+ " (line) },
                }
            }
            @if !is_cut { (fold(changes.len() - end)) }
        }
        @if is_cut {
            (banner(Tone::Warn, &format!("Only the first {} are shown", counted(CHANGED_LINES_MAX, "line")), html! {}))
        }
    }
}

impl ShownVersion {
    fn formatted(&self) -> String {
        indented(&self.schema).unwrap_or_else(|| self.schema.clone())
    }

    /// With a line for each reference, because a version may differ in nothing else.
    fn compared(&self) -> String {
        let line = |to: &ShownReference| format!("// {} is version {} of {}\n", to.name, to.version, to.subject);
        self.references.iter().map(line).chain([self.formatted()]).collect()
    }
}

impl<'a> VersionRow<'a> {
    fn new(schemas: &'a RegistrySnapshot, subject: &'a str, version: Option<i32>) -> VersionRow<'a> {
        VersionRow { schemas, subject, version, found: OnceCell::new() }
    }

    /// A dash if the caller may not read the subject.
    fn cell(&self, shown: impl FnOnce(&ShownVersion) -> Markup) -> Markup {
        let may_read = || self.schemas.allows(&["subjects", self.subject, "versions", "latest"]);
        let read = || may_read().then(|| version(self.schemas, self.subject, self.version).ok()).flatten();
        self.found.get_or_init(read).as_ref().map_or_else(none, shown)
    }
}
