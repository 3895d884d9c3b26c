//! Reads a seed directory. The name of a file says what it holds.
//!
//! Invariant: a file is used, reported in a warning, or an error. Only hidden files, READMEs, Markdown files and
//! subdirectories, which hold Protobuf imports, are passed over.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::proto_imports::{find_imports, import_names};
use crate::quantities::setting_value;
use crate::remote_registry::{DraftReference, SchemaDraft};
use ottla_base::ids::check_topic_name;
use ottla_client::TopicPlan;
use ottla_config::{PropertyEntry, ReadText, parse_properties};

const FILE_NAMES: &str = "TOPIC.properties, TOPIC.jsonl, TOPIC.txt, SUBJECT.avsc, SUBJECT.proto or SUBJECT.schema.json";

/// The content of a seed directory.
#[derive(Default)]
pub struct Seed {
    /// Each follows the schemas that it imports.
    pub(super) schemas: Vec<SeedSchema>,
    pub(super) topics: BTreeMap<String, SeedTopic>,
    pub warnings: Vec<String>,
}

pub(super) struct SeedSchema {
    pub file: PathBuf,
    pub subject: String,
    pub draft: SchemaDraft,
}

pub(super) struct SeedTopic {
    pub plan: TopicPlan,
    /// The file that an error in creating the topic names.
    pub file: PathBuf,
    pub records: Option<SeedRecords>,
}

pub(super) struct SeedRecords {
    pub file: PathBuf,
    /// Each line is a record as `ottla produce --json` reads it, and otherwise a value.
    pub is_json: bool,
}

impl Seed {
    /// The error names the file.
    pub fn read(directory: &Path, read_text: ReadText) -> Result<Seed, String> {
        let listed = std::fs::read_dir(directory).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
        let mut files: Vec<PathBuf> = listed.map_err(|why| format!("{}: {why}", directory.display()))?;
        files.sort();
        let mut seed = Seed::default();
        for file in files.iter().filter(|file| !file.is_dir()) {
            seed.add(file, read_text)?;
        }
        for SeedSchema { file, subject, .. } in seed.schemas.iter().filter(|it| seed.topics.contains_key(&it.subject)) {
            let file = file.display();
            seed.warnings.push(format!(
                "{file}: topic {subject} does not use this schema. To use it for the topic's values, name the file \
                 after subject {subject}-value instead of {subject}"
            ));
        }
        if seed.schemas.is_empty() && seed.topics.is_empty() {
            return Err(format!("{} has no seed files: expected {FILE_NAMES}", directory.display()));
        }
        Ok(seed)
    }

    /// Takes over a topic of the command line if the seed has files for it. Returns whether it has.
    pub fn adopt(&mut self, name: &str, partitions: Option<i32>) -> bool {
        let Some(SeedTopic { plan, .. }) = self.topics.get_mut(name) else { return false };
        plan.partitions = partitions.or(plan.partitions);
        true
    }

    fn add(&mut self, file: &Path, read_text: ReadText) -> Result<(), String> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let (stem, extension) = name.rsplit_once('.').unwrap_or((&name, ""));
        let in_file = |why: String| format!("{}: {why}", file.display());
        match &*extension.to_ascii_lowercase() {
            _ if name.starts_with('.') || stem == "README" => Ok(()),
            "md" => Ok(()),
            "properties" => {
                let text = read_text(file)?;
                self.topic(stem, file).and_then(|topic| topic.configure(file, &text)).map_err(in_file)
            }
            kind @ ("jsonl" | "ndjson" | "txt") => {
                let records = SeedRecords { file: file.to_owned(), is_json: kind != "txt" };
                match self.topic(stem, file).map_err(in_file)?.records.replace(records) {
                    Some(other) => Err(in_file(format!(
                        "{} already has this topic's records; use only one record file per topic",
                        other.file.display()
                    ))),
                    None => Ok(()),
                }
            }
            "avsc" => self.add_schema(file, (stem, "AVRO"), read_text(file)?),
            "proto" => {
                let text = read_text(file)?;
                for import in find_imports(file, &text, &[], read_text).map_err(in_file)? {
                    self.add_schema(&import.file, (&import.name, "PROTOBUF"), import.text)?;
                }
                self.add_schema(file, (stem, "PROTOBUF"), text)
            }
            "json" if [".schema", "-key", "-value"].iter().any(|ending| stem.ends_with(ending)) => {
                self.add_schema(file, (stem.strip_suffix(".schema").unwrap_or(stem), "JSON"), read_text(file)?)
            }
            "json" => Err(in_file(format!(
                "cannot tell whether this file holds records or a schema. Name it {stem}.jsonl for one record per \
                 line, or {stem}.schema.json for a JSON Schema"
            ))),
            _ => {
                self.warnings
                    .push(in_file(format!("ignored, because this is not a seed file name: expected {FILE_NAMES}")));
                Ok(())
            }
        }
    }

    fn topic(&mut self, name: &str, file: &Path) -> Result<&mut SeedTopic, String> {
        check_topic_name(name).map_err(|why| format!("invalid topic name: {why}"))?;
        let plan = TopicPlan { name: name.to_owned(), ..TopicPlan::default() };
        Ok(self.topics.entry(name.to_owned()).or_insert(SeedTopic { plan, file: file.to_owned(), records: None }))
    }

    fn add_schema(
        &mut self,
        file: &Path,
        (subject, schema_type): (&str, &'static str),
        text: String,
    ) -> Result<(), String> {
        let text = text.replace("\r\n", "\n");
        // The registry would take an empty schema for the latest version.
        if text.trim().is_empty() {
            return Err(format!("{} is empty", file.display()));
        }
        match self.schemas.iter().find(|schema| schema.subject == subject) {
            Some(same) if same.draft.text == text => return Ok(()),
            Some(other) => {
                return Err(format!("{} and {} both define subject {subject}", other.file.display(), file.display()));
            }
            None => {}
        }
        let imports = if schema_type == "PROTOBUF" { import_names(&text) } else { Vec::new() };
        let known = imports.into_iter().filter(|name| self.schemas.iter().any(|schema| schema.subject == *name));
        let references = known.map(|name| DraftReference { name: name.into(), subject: name.into(), version: None });
        let draft = SchemaDraft { schema_type, references: references.collect(), text, normalize: false };
        self.schemas.push(SeedSchema { file: file.to_owned(), subject: subject.to_owned(), draft });
        Ok(())
    }
}

impl SeedTopic {
    fn configure(&mut self, file: &Path, text: &str) -> Result<(), String> {
        self.file = file.to_owned();
        for (key, PropertyEntry { value, line }) in parse_properties(text)? {
            let value = value.trim();
            let invalid = || format!("line {line}: invalid value \"{value}\" for {key}: expected a positive number");
            let count = || value.parse::<i32>().ok().filter(|count| *count > 0).ok_or_else(invalid);
            match key.as_str() {
                "partitions" | "num.partitions" => self.plan.partitions = Some(count()?),
                "replication.factor" => self.plan.replicas = Some(count()?.try_into().map_err(|_| invalid())?),
                _ => self.plan.settings.push((key.clone(), setting_value(&key, value))),
            }
        }
        Ok(())
    }
}
