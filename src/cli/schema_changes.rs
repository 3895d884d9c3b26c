//! `ottla schemas delete` and `compatibility`, and the resolution of a Protobuf file's imports to schema references.

use std::path::Path;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};

use super::output::confirm;
use super::schemas::SchemasFailure;
use super::streaming::warn;
use super::{print_error, read_text};
use ottla_base::phrases::{counted, printable};
use ottla_tools::proto_imports::{ImportedProto, find_imports, import_names};
use ottla_tools::remote_registry::{DraftReference, RemoteRegistry, SchemaDraft};

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/// Delete a subject, or one of its versions.
///
/// By default, this is a soft delete: the schemas keep their IDs, so existing records can still be deserialized.
#[derive(Args)]
pub(super) struct DeleteSchemaArgs {
    /// The subject, such as orders-value.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,

    /// The version to delete [default: all versions]
    #[arg(value_name = "VERSION")]
    number: Option<u32>,

    /// Delete permanently. Records that use the deleted schemas may then be impossible to deserialize.
    #[arg(long)]
    permanent: bool,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Show or set the compatibility level of a subject, or the registry's default level.
#[derive(Args)]
pub(super) struct CompatibilityArgs {
    /// The subject. If omitted, the command shows or sets the registry's default level.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,

    /// Set the level.
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    set: Option<String>,

    /// Remove the subject's own level, so that the default applies.
    #[arg(long, requires = "subject", conflicts_with = "set")]
    reset: bool,
}

impl DeleteSchemaArgs {
    pub(super) async fn run(&self, registry: &RemoteRegistry) -> Result<Value, SchemasFailure> {
        let DeleteSchemaArgs { subject, number, permanent, yes } = self;
        let versions = match number {
            Some(_) => json!([registry.version(subject, *number, *permanent).await?["version"]]),
            None => registry.versions(subject, *permanent).await?,
        };
        let what = match number {
            Some(number) => format!("version {number} of subject {subject}"),
            None => format!("subject {subject} ({})", counted(versions.as_array().map_or(0, Vec::len), "version")),
        };
        let verb = if *permanent { "Permanently delete" } else { "Soft-delete" };
        confirm(&format!("{verb} {what} from the registry at {}?", registry.url), *yes)?;
        registry.delete(subject, *number, *permanent).await?;
        Ok(json!({"subject": subject, "versions": versions, "permanent": permanent}))
    }
}

impl CompatibilityArgs {
    pub(super) async fn run(&self, registry: &RemoteRegistry) -> Result<Value, SchemasFailure> {
        let subject = self.subject.as_deref();
        if self.set.is_some() || self.reset {
            registry.set_compatibility(subject, self.set.as_deref().map(str::to_uppercase).as_deref()).await?;
        }
        // A registry accepts any name, because a level can be set before the first version is registered.
        if let Some(subject) = subject
            && registry.lacks(subject).await
        {
            warn(&format!("subject {subject} has no versions"));
        }
        Ok(registry.compatibility(subject).await?)
    }
}

/// Adds references to the files that a Protobuf schema imports. If `registers` is true, those files are registered
/// first. Otherwise, they must already be registered.
pub(super) async fn with_imports(
    registry: &RemoteRegistry,
    mut draft: SchemaDraft,
    file: &Path,
    registers: bool,
) -> Result<SchemaDraft, SchemasFailure> {
    if draft.schema_type != "PROTOBUF" || !file.is_file() || file == Path::new("-") {
        return Ok(draft);
    }
    let known = Vec::from_iter(draft.references.iter().map(|reference| reference.name.as_str()));
    let mut references = draft.references.clone();
    let given = draft.references.len();
    let imported_by = |text: &str, references: &[DraftReference]| {
        let names = import_names(text);
        Vec::from_iter(references.iter().filter(|reference| names.contains(&reference.name.as_str())).cloned())
    };
    for ImportedProto { name, file, text } in
        find_imports(file, &draft.text, &known, read_text).map_err(String::from)?
    {
        let import = SchemaDraft { references: imported_by(&text, &references), text, ..draft };
        let blame = |SchemasFailure(code, why)| SchemasFailure(code, format!("import {}: {why}", file.display()));
        let found = match registry.look_up(&name, &import).await {
            Err(failure) if failure.is_not_found() && registers => {
                registry.register(&name, &import).await.map_err(|failure| blame(failure.into()))?;
                print_error(&printable(&format!("Registered {} as subject {name}.", file.display())));
                registry.look_up(&name, &import).await
            }
            Err(failure) if failure.is_not_found() => {
                let why =
                    format!("this schema is not registered under subject {name}; register it, or use --reference");
                return Err(blame(SchemasFailure(1, why)));
            }
            found => found,
        };
        let version = found.map_err(|failure| blame(failure.into()))?["version"].as_u64();
        let version = version.and_then(|number| number.try_into().ok());
        references.push(DraftReference { name: name.clone(), subject: name, version });
    }
    draft.references.extend(imported_by(&draft.text, &references[given..]));
    Ok(draft)
}
