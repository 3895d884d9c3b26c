//! Compares the schemas of a seed with those of a registry, and registers them.
//!
//! Invariant: only `ottla dev` ever deletes a subject, and only if the subject's topic does not exist yet.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::change::{Action, PlanSummary};
use super::files::{Seed, SeedSchema};
use super::target::{ApplyError, ApplyMode, ApplyTarget};
use crate::records::json_text::any_at;
use crate::records::{SchemaLoader, field_path};
use crate::remote_registry::RemoteRegistryError;
use ottla_base::phrases::grouped;
use ottla_schemas::{ComparisonPolicy, ParsedSchema, ReferencedSchema, SchemaType, Strictness, WorkBudget};

/// The subjects to change.
#[derive(Default)]
pub(super) struct SchemaSteps {
    set_level: BTreeSet<String>,
    /// The subjects whose earlier versions are deleted first.
    replace: BTreeSet<String>,
    pub register: BTreeSet<String>,
}

/// How a schema file relates to the versions of its subject.
enum SchemaStatus {
    Latest,
    Older,
    NewSubject,
    NewVersion,
    /// Incompatible with an earlier version, for the reasons that the registry gives.
    Incompatible(String),
}

impl SchemaSteps {
    pub(super) async fn plan(
        seed: &Seed,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<SchemaSteps, ApplyError> {
        let mut steps = SchemaSteps::default();
        for (index, schema) in seed.schemas.iter().enumerate() {
            let total = grouped(seed.schemas.len() as u64);
            (target.progress)(&format!("reading schemas: {} of {total}", grouped(index as u64)));
            let added = steps.add(seed, schema, target, summary).await;
            added.map_err(|why| cannot_register(schema, &why.message))?;
        }
        Ok(steps)
    }

    pub(super) async fn execute(&self, seed: &Seed, target: &ApplyTarget<'_>) -> Result<(), ApplyError> {
        for schema @ SeedSchema { subject, draft, .. } in &seed.schemas {
            let registry = target.schemas.registry().map_err(String::from)?;
            let failed = |failure: RemoteRegistryError| cannot_register(schema, &failure.message);
            if self.replace.contains(subject) {
                registry.delete(subject, None, false).await.map_err(failed)?;
            }
            if self.set_level.contains(subject) || self.replace.contains(subject) && level(seed, subject).is_some() {
                registry.set_compatibility(Some(subject), level(seed, subject)).await.map_err(failed)?;
            }
            if self.register.contains(subject) {
                (target.progress)("registering schemas");
                registry.register(subject, draft).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    async fn add(
        &mut self,
        seed: &Seed,
        schema: &SeedSchema,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<(), ApplyError> {
        let SeedSchema { subject, file, .. } = schema;
        let registry = target.schemas.registry().map_err(String::from)?;
        let mut details = Vec::new();
        if let Some(level) = level(seed, subject) {
            let old = registry.compatibility(Some(subject)).await?;
            if old["compatibilityLevel"] != level {
                details.push(format!("compatibility: {} -> {level}", old["compatibilityLevel"].as_str().unwrap_or("")));
                self.set_level.insert(subject.clone());
            }
        }
        let registration = self.registration(seed, schema, &target.schemas).await?;
        let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
        let topic = topic.filter(|topic| target.options.is_dev() && seed.topics.contains_key(*topic));
        let is_replaceable = match (topic, &registration) {
            (Some(topic), SchemaStatus::Older | SchemaStatus::Incompatible(_)) => {
                target.client.topic(topic).await?.is_none()
            }
            _ => false,
        };
        let action = if matches!(registration, SchemaStatus::NewSubject) { Action::Create } else { Action::Update };
        match registration {
            _ if is_replaceable => {
                details.push("replaces the earlier versions".to_owned());
                self.replace.insert(subject.clone());
                self.register.insert(subject.clone());
            }
            SchemaStatus::Latest => {}
            SchemaStatus::Older => {
                let is_command = target.options.mode == ApplyMode::Command;
                let list = if is_command { &mut summary.conflicts } else { &mut summary.warnings };
                list.push(format!(
                    "{}: subject {subject} has a later version than this schema. Update the file, or remove the later \
                     versions with `ottla schemas delete`",
                    file.display()
                ));
            }
            SchemaStatus::Incompatible(reasons) => {
                let remedy =
                    topic.map(|it| format!(". To replace the schema, start without --seed and delete topic {it}"));
                let why =
                    format!("it is incompatible with an earlier version: {reasons}{}", remedy.unwrap_or_default());
                summary.conflicts.push(cannot_register(schema, &why));
            }
            SchemaStatus::NewSubject | SchemaStatus::NewVersion => {
                details.extend((action == Action::Update).then(|| "new version".to_owned()));
                self.register.insert(subject.clone());
            }
        }
        if action == Action::Create || !details.is_empty() {
            summary.add(action, "subject", subject, details);
        }
        Ok(())
    }

    async fn registration(
        &self,
        seed: &Seed,
        schema: &SeedSchema,
        schemas: &SchemaLoader,
    ) -> Result<SchemaStatus, ApplyError> {
        let registry = schemas.registry().map_err(String::from)?;
        let SeedSchema { subject, draft, .. } = schema;
        let latest = match registry.version(subject, None, false).await {
            Err(failure) if failure.is_not_found() => None,
            latest => Some(latest?),
        };
        let has_new_reference = draft.references.iter().any(|reference| self.register.contains(&reference.subject));
        if let Some(latest) = latest.as_ref().filter(|_| !has_new_reference) {
            match registry.look_up(subject, draft).await {
                Ok(found) if found["id"] == latest["id"] => return Ok(SchemaStatus::Latest),
                Ok(_) => return Ok(SchemaStatus::Older),
                Err(failure) if failure.is_not_found() || failure.is_schema_rejected() => {}
                Err(failure) => return Err(failure.into()),
            }
        }
        let parsed = parse(seed, schema, Strictness::New)?;
        if latest.is_none() {
            return Ok(SchemaStatus::NewSubject);
        }
        // The registry can check only with the references and the level that it has now.
        if has_new_reference || self.set_level.contains(subject) {
            let current = registry.compatibility(Some(subject)).await?;
            let level = level(seed, subject).or(current["compatibilityLevel"].as_str()).unwrap_or("BACKWARD");
            let old = schemas.load_by_subject(subject, None).await.map_err(String::from)?;
            let reason = old.and_then(|old| incompatibility(&parsed, &old.parsed, level));
            return Ok(reason.map_or(SchemaStatus::NewVersion, SchemaStatus::Incompatible));
        }
        let verdict = registry.check(subject, draft, None).await?;
        if verdict["is_compatible"] == true {
            return Ok(SchemaStatus::NewVersion);
        }
        let reasons = verdict["messages"].as_array().into_iter().flatten().filter_map(|message| message.as_str());
        Ok(SchemaStatus::Incompatible(reasons.take(1).collect()))
    }
}

/// Parses a schema together with the schema files that it refers to.
pub(super) fn parse(seed: &Seed, schema: &SeedSchema, strictness: Strictness) -> Result<ParsedSchema, String> {
    // Each schema comes after those that it refers to, so one backward pass finds them all.
    let mut references = BTreeSet::from_iter(schema.draft.references.iter().map(|it| (&it.subject, &it.name)));
    let mut referenced: Vec<ReferencedSchema<'_>> = Vec::new();
    for SeedSchema { subject, draft, .. } in seed.schemas.iter().rev() {
        let names = Vec::from_iter(references.iter().filter(|(it, _)| *it == subject).map(|(_, name)| *name));
        for name in names {
            references.extend(draft.references.iter().map(|it| (&it.subject, &it.name)));
            referenced.retain(|other| other.name != name.as_str());
            referenced.push(ReferencedSchema { name, text: &draft.text });
        }
    }
    referenced.reverse();
    let budget = &mut WorkBudget::new(WorkBudget::STEPS_DEFAULT);
    let text = &schema.draft.text;
    ParsedSchema::parse(schema_type(schema), text, &referenced, strictness, budget).map_err(|why| {
        line_of_pointer(text, &why.0).map_or_else(|| why.0.clone(), |line| format!("line {line}: {why}"))
    })
}

/// The line in `text` of the JSON pointer with which a JSON Schema error begins, such as `#/properties/id: `.
fn line_of_pointer(text: &str, error: &str) -> Option<usize> {
    let (pointer, _) = error.strip_prefix('#')?.split_once(": ")?;
    let path = if pointer.is_empty() { Vec::new() } else { field_path(pointer)? };
    let start = OnceCell::new();
    any_at(text, &path, &|value| start.set(value.as_ptr().addr() - text.as_ptr().addr()).is_ok());
    Some(1 + text.get(..start.into_inner()?)?.matches('\n').count())
}

pub(super) fn schema_type(schema: &SeedSchema) -> SchemaType {
    SchemaType::named(schema.draft.schema_type).unwrap_or_default()
}

/// The first reason why `new` may not follow `old` at this compatibility level.
fn incompatibility(new: &ParsedSchema, old: &ParsedSchema, level: &str) -> Option<String> {
    let check = |direction: &str, reader: &ParsedSchema, writer: &ParsedSchema| {
        (level.starts_with(direction) || level.starts_with("FULL")).then_some(())?;
        match reader.reads(writer, ComparisonPolicy::default(), &mut WorkBudget::new(WorkBudget::STEPS_DEFAULT)) {
            Ok(reasons) => Some(reasons.first()?.message(direction == "BACKWARD")),
            Err(why) => Some(why.0),
        }
    };
    check("BACKWARD", new, old).or_else(|| check("FORWARD", old, new))
}

fn level<'a>(seed: &'a Seed, subject: &str) -> Option<&'a str> {
    seed.subjects.get(subject)?.compatibility.as_deref()
}

fn cannot_register(SeedSchema { file, subject, .. }: &SeedSchema, why: &str) -> String {
    format!("{}: cannot register subject {subject}: {why}", file.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_schema_error_gets_the_line_of_its_pointer() {
        let text = "\n{\n  \"properties\": {\n    \"id\": {\"type\": \"INT\"}\n  }\n}";
        let errors = ["#: wrong", "#/properties/id: unknown type", "#/missing: wrong", "invalid JSON at line 1: wrong"];
        assert_eq!(errors.map(|error| line_of_pointer(text, error)), [Some(2), Some(4), None, None]);
    }
}
