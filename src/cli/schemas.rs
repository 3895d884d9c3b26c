//! `ottla schemas`: lists, shows, registers, checks and deletes the schemas of any registry.
//!
//! Invariant: text from a registry never reaches the terminal with a character that the terminal would interpret.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use serde_json::Value;

use super::client::run_client;
use super::registry_access::RegistryAccessArgs;
use super::schema_changes::{CompatibilityArgs, DeleteSchemaArgs, with_imports};
use super::streaming::warn;
use super::{print_error, print_line, read_text, refuse};
use ottla_tools::remote_registry::{DraftReference, RemoteRegistry, RemoteRegistryError, SchemaDraft};

/// Manage the schemas of any Confluent-compatible registry.
///
/// A subject is a named, versioned history of schemas. Serializers use the subject TOPIC-value for a topic's values and
/// TOPIC-key for its keys. Records refer to their schema by ID. A new version must be compatible with earlier versions;
/// by default, the new schema must be able to read data written with the previous version.
///
/// Exit codes: 0 success or compatible, 1 the schema is incompatible or invalid, 2 invalid command line or file, 3 the
/// registry is unreachable, denied access, or did not find the requested item. The `delete` and `compatibility`
/// subcommands exit with code 1 instead of 3.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct SchemasArgs {
    #[command(subcommand)]
    action: SchemasAction,

    /// Print the registry's response as one line of JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    pub access: RegistryAccessArgs,
}

const EXAMPLES: &str = "\
Examples:
  ottla schemas register orders-value order.avsc
  ottla schemas check orders-value order.avsc
  ottla schemas register orders-value order.proto    # also registers the files that it imports
  ottla schemas compatibility orders-value --set FULL
  ottla schemas delete orders-value 3
  ottla schemas show orders-value > order.avsc
  ottla schemas list --url https://registry.example:8081 --user alice --password-file secret";

#[derive(Subcommand)]
enum SchemasAction {
    /// List subjects, or the versions of one subject.
    List {
        /// List the versions of this subject.
        subject: Option<String>,

        /// List only subjects with this prefix.
        #[arg(long, conflicts_with = "subject")]
        prefix: Option<String>,

        /// Include soft-deleted subjects and versions.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema.
    ///
    /// The schema's ID, version, type and references are written to standard error, so you can redirect the schema to a
    /// file.
    #[command(visible_aliases = ["describe", "get"])]
    Show {
        /// The subject, such as orders-value. With --id, the subject is used only to choose the schema context in which
        /// to look up the ID.
        #[arg(required_unless_present = "id")]
        subject: Option<String>,

        /// The version number, or latest.
        #[arg(value_name = "VERSION", default_value = "latest", value_parser = version, conflicts_with = "id")]
        number: VersionArg,

        /// Look up the schema by its ID, which is the four bytes after the magic byte in a serialized record.
        #[arg(long)]
        id: Option<u32>,

        /// Include soft-deleted versions.
        #[arg(long)]
        deleted: bool,
    },
    /// Register a schema as the next version of a subject, and print its ID.
    ///
    /// If the subject already has this schema, nothing is changed and the existing ID is printed.
    ///
    /// Protobuf imports are resolved against the directory of the .proto file and its parent directories. Each imported
    /// file is registered first, with its import path as the subject, unless you specify it with --reference.
    #[command(visible_aliases = ["create", "add"])]
    Register(DraftArgs),
    /// Check whether a schema is compatible with a subject, without registering it.
    Check {
        #[command(flatten)]
        draft: DraftArgs,

        /// Check against this version only. By default, the subject's compatibility level determines which versions are
        /// checked.
        #[arg(long, value_name = "VERSION")]
        against: Option<u32>,
    },
    Delete(DeleteSchemaArgs),
    Compatibility(CompatibilityArgs),
}

#[derive(Args)]
struct DraftArgs {
    /// The subject, such as orders-value.
    subject: String,

    /// The schema file, in UTF-8, Latin-1 or UTF-16, or - for standard input.
    file: PathBuf,

    /// The schema type [default: avro for .avsc and .avro, protobuf for .proto, json for .json]
    #[arg(long = "type", value_name = "TYPE", ignore_case = true)]
    format: Option<DraftFormat>,

    /// A reference to a registered schema; can be repeated.
    ///
    /// NAME is the full Avro type name, the Protobuf import path, or the JSON Schema $ref. SUBJECT defaults to NAME,
    /// and VERSION defaults to the latest. Example: shop.Address=address@2
    #[arg(long = "reference", value_name = "NAME[=SUBJECT][@VERSION]", value_parser = reference)]
    references: Vec<DraftReference>,

    /// Normalize the schema, so that equivalent schemas get the same ID.
    #[arg(long)]
    normalize: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum DraftFormat {
    Avro,
    Protobuf,
    Json,
}

/// A schema version number. `None` means the latest version.
#[derive(Clone, Copy)]
struct VersionArg(Option<u32>);

/// The exit code of a command that failed, and the reason.
pub(super) struct SchemasFailure(pub u8, pub String);

impl From<RemoteRegistryError> for SchemasFailure {
    fn from(failure: RemoteRegistryError) -> SchemasFailure {
        let advice = advice(&failure);
        SchemasFailure(if failure.is_schema_rejected() { 1 } else { 3 }, failure.message + advice)
    }
}

impl From<String> for SchemasFailure {
    fn from(why: String) -> SchemasFailure {
        SchemasFailure(2, why)
    }
}

impl SchemasArgs {
    pub(super) fn run(&self) -> ExitCode {
        // The other subcommands keep their exit codes, and their fallback to the local registry, for existing scripts.
        let is_standard = matches!(self.action, SchemasAction::Delete(_) | SchemasAction::Compatibility(_));
        run_client(async |env| {
            let ended = async { self.act(&self.access.registry(&env, !is_standard).await?).await };
            Box::pin(ended).await.unwrap_or_else(|SchemasFailure(code, why)| {
                refuse(&format!("schemas: {}", shown(&why)), if is_standard { 1 } else { code })
            })
        })
    }

    async fn act(&self, registry: &RemoteRegistry) -> Result<ExitCode, SchemasFailure> {
        let (response, print): (Value, fn(&Value)) = match &self.action {
            SchemasAction::List { subject: None, prefix, deleted } => {
                (registry.subjects(prefix.as_deref(), *deleted).await?, print_list)
            }
            SchemasAction::List { subject: Some(subject), deleted, .. } => {
                (registry.versions(subject, *deleted).await?, print_list)
            }
            SchemasAction::Show { subject, id: Some(id), .. } => {
                (registry.by_id(*id, subject.as_deref()).await?, print_schema)
            }
            SchemasAction::Show { subject, number, deleted, .. } => {
                (registry.version(subject.as_deref().unwrap_or_default(), number.0, *deleted).await?, print_schema)
            }
            SchemasAction::Register(draft) => {
                let schema = with_imports(registry, draft.read()?, &draft.file, true).await?;
                (registry.register(&draft.subject, &schema).await?, |response| print_line(schema_summary(response)))
            }
            SchemasAction::Check { draft, against } => {
                let schema = with_imports(registry, draft.read()?, &draft.file, false).await?;
                let verdict = registry.check(&draft.subject, &schema, *against).await?;
                // Every schema is compatible with a subject that does not exist, such as a misspelled one.
                if is_compatible(&verdict) && registry.lacks(&draft.subject).await {
                    print_error(&format!("subject {} has no version to compare with", shown(&draft.subject)));
                }
                (verdict, print_verdict)
            }
            SchemasAction::Delete(delete) => (delete.run(registry).await?, print_deletion),
            SchemasAction::Compatibility(level) => {
                (level.run(registry).await?, |response| print_line(plain(&response["compatibilityLevel"])))
            }
        };
        if self.json {
            print_line(shown(&response.to_string()));
        } else {
            print(&response);
        }
        Ok(ExitCode::from(u8::from(matches!(self.action, SchemasAction::Check { .. }) && !is_compatible(&response))))
    }
}

impl DraftArgs {
    fn read(&self) -> Result<SchemaDraft, String> {
        let extension = self.file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        let schema_type = match (self.format, extension.as_str()) {
            (Some(DraftFormat::Avro), _) | (None, "avsc" | "avro") => "AVRO",
            (Some(DraftFormat::Protobuf), _) | (None, "proto") => "PROTOBUF",
            (Some(DraftFormat::Json), _) | (None, "json") => "JSON",
            (None, _) => {
                return Err(format!(
                    "{}: specify the schema type with --type avro, protobuf or json",
                    self.file.display()
                ));
            }
        };
        let text = if self.file == Path::new("-") { read_input()? } else { read_text(&self.file)? };
        // A registry interprets an empty schema as the latest version.
        if text.trim().is_empty() {
            return Err(format!("{} is empty", self.file.display()));
        }
        let text = text.replace("\r\n", "\n");
        let references = self.references.clone();
        let draft = SchemaDraft { schema_type, text, references, normalize: self.normalize };
        for warning in draft.warnings() {
            warn(&format!("{}: {warning}", self.file.display()));
        }
        Ok(draft)
    }
}

/// Returns advice for a failure. The registry cannot give this advice, because it does not know this command's options.
fn advice(failure: &RemoteRegistryError) -> &'static str {
    let says = |words: &str| failure.message.contains(words);
    match failure.code {
        _ if failure.status == 401 && !says("invalid credentials") => {
            "; authenticate with --user, --token or --cert-file"
        }
        0 if says("UnknownIssuer") => "; specify the registry's CA certificate with --ca-file",
        0 if says("https:") && says("reset") => "; the port may not use TLS, so try http://",
        404 => "; check that --url points to a schema registry",
        42201 if says("Undefined schema") || says("Could not resolve") => {
            "; specify referenced schemas with --reference"
        }
        42201 if says("unknown type \"record\"") => "; for Avro, use --type avro",
        _ => "",
    }
}

fn read_input() -> Result<String, String> {
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).map_err(|why| format!("standard input: {why}"))?;
    ottla_config::decode(&bytes).map_err(|why| format!("standard input: {why}"))
}

fn version(text: &str) -> Result<VersionArg, &'static str> {
    match text {
        "latest" => Ok(VersionArg(None)),
        _ => text.parse().map(|number| VersionArg(Some(number))).map_err(|_| "expected a number, or latest"),
    }
}

fn reference(text: &str) -> Result<DraftReference, &'static str> {
    let with_version = text.rsplit_once('@').and_then(|(rest, number)| Some((rest, version(number).ok()?.0)));
    let (rest, version) = with_version.unwrap_or((text, None));
    let (name, subject) = rest.rsplit_once('=').unwrap_or((rest, rest));
    if name.is_empty() || subject.is_empty() {
        return Err("expected NAME=SUBJECT[@VERSION], such as shop.Address=address@2");
    }
    Ok(DraftReference { name: name.to_owned(), subject: subject.to_owned(), version })
}

fn is_compatible(verdict: &Value) -> bool {
    verdict["is_compatible"] == true
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn print_list(list: &Value) {
    entries(list).map(plain).for_each(print_line);
}

fn print_schema(entry: &Value) {
    let summary = schema_summary(entry);
    if !summary.is_empty() {
        print_error(&summary);
    }
    for one in entries(&entry["references"]) {
        let [name, subject, version] = ["name", "subject", "version"].map(|field| plain(&one[field]));
        print_error(&format!("reference {name}={subject}@{version}"));
    }
    let with_tabs = |line: &str| line.split('\t').map(shown).collect::<Vec<_>>().join("\t");
    entry["schema"].as_str().unwrap_or_default().lines().map(with_tabs).for_each(print_line);
}

fn print_deletion(deletion: &Value) {
    let versions = Vec::from_iter(entries(&deletion["versions"]).map(plain));
    let verb = if deletion["permanent"] == true { "Permanently deleted" } else { "Soft-deleted" };
    let noun = if versions.len() == 1 { "version" } else { "versions" };
    print_line(format!("{verb} {noun} {} of subject {}.", versions.join(", "), plain(&deletion["subject"])));
}

fn print_verdict(verdict: &Value) {
    print_line(if is_compatible(verdict) { "compatible" } else { "incompatible" });
    entries(&verdict["messages"]).for_each(|message| print_line(format!("  {}", plain(message))));
}

/// Summarizes the schema in a registry response, for example `id 7, version 2, type AVRO`.
fn schema_summary(entry: &Value) -> String {
    let labels = [("id", "id"), ("subject", "subject"), ("version", "version"), ("type", "schemaType")];
    let labeled = |(label, field): (&str, &str)| Some(format!("{label} {}", plain(entry.get(field)?)));
    labels.into_iter().filter_map(labeled).collect::<Vec<_>>().join(", ")
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| shown(&value.to_string()), shown)
}

/// Escapes control characters and bidirectional formatting characters. In a JSON or Protobuf string, the escapes denote
/// the same characters.
fn shown(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => line.push_str("\\n"),
            '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                line.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => line.push(character),
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_may_leave_out_subject_and_version() {
        let check = |text: &str, name: &str, subject: &str, version: Option<u32>| {
            assert_eq!(reference(text), Ok(DraftReference { name: name.into(), subject: subject.into(), version }));
        };
        check("a/b.proto", "a/b.proto", "a/b.proto", None);
        check("a/b.proto@3", "a/b.proto", "a/b.proto", Some(3));
        check("shop.A=:.test:a@latest", "shop.A", ":.test:a", None);
        check("urn:a?v=1=team@shop", "urn:a?v=1", "team@shop", None);
        assert!(reference("a=@1").is_err());
    }

    #[test]
    fn escaped_json_means_the_same() {
        let value = Value::from("ä\u{1b}[2J\u{9b}\u{202e}\n");
        assert_eq!(plain(&value), r"ä\u001b[2J\u009b\u202e\n");
        assert_eq!(serde_json::from_str::<Value>(&shown(&value.to_string())).unwrap(), value);
    }
}
