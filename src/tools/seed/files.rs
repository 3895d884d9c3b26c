//! Reads a seed directory. The name of a file determines what it holds.
//!
//! Invariant: every file is used, reported in a warning, or causes an error. Only hidden files, READMEs, Markdown files
//! and the subdirectories that hold Protobuf imports are silently skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::json_files::{SeedQuotas, SubjectEntry, parse_acls, parse_policies, parse_quotas, parse_subjects};
use super::names::{ACLS, GROUPS, POLICIES, QUOTAS, SUBJECTS, is_ignored, name_of};
use super::settings::{PARTITIONS, REPLICATION_FACTOR, SettingsFile};
use super::target::ManagedKind;
use crate::error::ToolError;
use crate::proto_imports::{find_imports, import_names};
use crate::remote_registry::{DraftReference, SchemaDraft};
use ottla_base::ids::check_topic_name;
use ottla_config::ReadText;
use ottla_config::topic_policies::TopicPolicies;
use ottla_security::acl::Acl;

const FILE_NAMES: &str = "TOPIC.properties, TOPIC.jsonl, TOPIC.txt, SUBJECT.avsc, SUBJECT.proto, SUBJECT.schema.json, \
                          groups/GROUP.properties, acls.json, quotas.json, policies.json or subjects.json";

/// The content of a seed directory. A kind of resource without files is left alone, and is never pruned.
#[derive(Default)]
pub struct Seed {
    pub(super) directory: PathBuf,
    /// Each schema comes after the schemas that it refers to.
    pub(super) schemas: Vec<SeedSchema>,
    pub(super) subjects: BTreeMap<String, SubjectEntry>,
    pub(super) topics: BTreeMap<String, SeedTopic>,
    pub(super) groups: Option<BTreeMap<String, SettingsFile>>,
    pub(super) acls: Option<BTreeSet<Acl>>,
    pub(super) quotas: Option<SeedQuotas>,
    pub(super) policies: Option<TopicPolicies>,
    pub warnings: Vec<String>,
}

pub(super) struct SeedSchema {
    pub file: PathBuf,
    pub subject: String,
    pub draft: SchemaDraft,
}

pub(super) struct SeedTopic {
    /// `None`: the cluster's default for a new topic, and any number for an existing one.
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    /// Without a properties file, this is empty and refers to the record file.
    pub settings: SettingsFile,
    pub records: Option<SeedRecords>,
    /// True if the topic has a record file that this run does not use.
    pub skips_records: bool,
}

pub(super) struct SeedRecords {
    pub file: PathBuf,
    /// If true, each line is a record as `ottla produce --json` reads it. Otherwise each line is a value.
    pub is_json: bool,
}

impl Seed {
    /// Reads a seed directory. An error names the file.
    pub fn read(directory: &Path, read_text: ReadText) -> Result<Seed, ToolError> {
        let mut files = list(directory)?;
        // The references in this file replace the search for imported files.
        files.sort_by_key(|file| !file_name(file).eq_ignore_ascii_case(SUBJECTS));
        let mut seed = Seed { directory: directory.to_owned(), ..Seed::default() };
        for file in files {
            if file.is_dir() { seed.add_directory(&file, read_text)? } else { seed.add(&file, read_text)? }
        }
        seed.order_schemas()?;
        for SeedSchema { file, subject, .. } in seed.schemas.iter().filter(|it| seed.topics.contains_key(&it.subject)) {
            let file = file.display();
            seed.warnings.push(format!(
                "{file}: topic {subject} does not use this schema. To use it for the topic's values, name the file \
                 after subject {subject}-value instead of {subject}"
            ));
        }
        if seed.is_empty() {
            return Err(format!("{} has no seed files: expected {FILE_NAMES}", directory.display()).into());
        }
        Ok(seed)
    }

    /// Takes over a topic given on the command line if the seed has files for it, and returns whether it does.
    pub fn adopt(&mut self, name: &str, partitions: Option<i32>) -> bool {
        let Some(topic) = self.topics.get_mut(name) else { return false };
        topic.partitions = partitions.or(topic.partitions);
        true
    }

    /// Ignores the files of one kind.
    pub fn skip(&mut self, kind: ManagedKind) {
        match kind {
            ManagedKind::Topics => self.topics.clear(),
            ManagedKind::Records => {
                for topic in self.topics.values_mut() {
                    topic.skips_records |= topic.records.take().is_some();
                }
            }
            ManagedKind::Groups => self.groups = None,
            ManagedKind::Schemas => self.schemas.clear(),
            ManagedKind::Acls => self.acls = None,
            ManagedKind::Quotas => self.quotas = None,
            ManagedKind::Policies => self.policies = None,
            ManagedKind::Settings => {}
        }
    }

    pub fn is_empty(&self) -> bool {
        let has_json = self.acls.is_some() || self.quotas.is_some() || self.policies.is_some();
        self.topics.is_empty() && self.schemas.is_empty() && self.groups.is_none() && !has_json
    }

    /// True if it has schemas, or records that may need one.
    pub fn uses_registry(&self) -> bool {
        !self.schemas.is_empty() || self.topics.values().any(|topic| topic.records.is_some())
    }

    /// Puts the path of a file before a message.
    pub(super) fn blame(&self, file_name: &str, message: &str) -> String {
        format!("{}: {message}", self.directory.join(file_name).display())
    }

    fn add(&mut self, file: &Path, read_text: ReadText) -> Result<(), String> {
        let name = file_name(file);
        let in_file = |why: String| format!("{}: {why}", file.display());
        match &*name.to_ascii_lowercase() {
            ACLS => {
                let (acls, warnings) = parse_acls(&read_text(file)?).map_err(in_file)?;
                self.warnings.extend(warnings.into_iter().map(in_file));
                self.acls.get_or_insert_default().extend(acls);
            }
            QUOTAS => self.quotas = Some(parse_quotas(&read_text(file)?).map_err(in_file)?),
            POLICIES => self.policies = Some(parse_policies(&read_text(file)?).map_err(in_file)?),
            SUBJECTS => self.subjects = parse_subjects(&read_text(file)?).map_err(in_file)?,
            _ => return self.add_by_extension(file, read_text),
        }
        Ok(())
    }

    fn add_by_extension(&mut self, file: &Path, read_text: ReadText) -> Result<(), String> {
        let name = file_name(file);
        let (stem, extension) = name.rsplit_once('.').unwrap_or((&name, ""));
        let stem = &name_of(stem);
        let in_file = |why: String| format!("{}: {why}", file.display());
        match &*extension.to_ascii_lowercase() {
            "properties" => {
                let settings = SettingsFile::parse(file, &read_text(file)?).map_err(in_file)?;
                self.topic(stem, file).map_err(in_file)?.configure(settings)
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
            "avsc" => self.add_schema(file, stem, "AVRO", read_text(file)?),
            "proto" => {
                let text = read_text(file)?;
                let known = Vec::from_iter(self.references(stem).into_iter().map(|reference| reference.name));
                let known = Vec::from_iter(known.iter().map(String::as_str));
                for import in find_imports(file, &text, &known, read_text).map_err(|error| in_file(error.into()))? {
                    self.add_schema(&import.file, &import.name, "PROTOBUF", import.text)?;
                }
                self.add_schema(file, stem, "PROTOBUF", text)
            }
            "json" if [".schema", "-key", "-value"].iter().any(|ending| stem.ends_with(ending)) => {
                self.add_schema(file, stem.strip_suffix(".schema").unwrap_or(stem), "JSON", read_text(file)?)
            }
            "json" => Err(in_file(format!(
                "cannot tell whether this file holds records or a schema. Name it {stem}.jsonl for one record per \
                 line, or {stem}.schema.json for a JSON Schema. The other JSON files are {ACLS}, {QUOTAS}, {POLICIES} \
                 and {SUBJECTS}"
            ))),
            _ => {
                self.warnings
                    .push(in_file(format!("ignored, because this is not a seed file name: expected {FILE_NAMES}")));
                Ok(())
            }
        }
    }

    fn add_directory(&mut self, directory: &Path, read_text: ReadText) -> Result<(), String> {
        let has_extension = |file: &Path, it: &str| file.extension().is_some_and(|own| own.eq_ignore_ascii_case(it));
        if file_name(directory) != GROUPS {
            // A volume may have a directory that cannot be read, such as lost+found.
            let extensions = ["properties", "json", "jsonl", "ndjson", "txt", "avsc"];
            let is_seed_file = |file: &PathBuf| extensions.iter().any(|it| has_extension(file, it));
            if list(directory).unwrap_or_default().iter().any(is_seed_file) {
                let directory = directory.display();
                self.warnings.push(format!(
                    "{directory}: ignored. Only group settings and Protobuf imports are read from directories"
                ));
            }
            return Ok(());
        }
        for file in list(directory)?.iter().filter(|file| !file.is_dir() && !has_extension(file, "proto")) {
            let in_file = |why: String| format!("{}: {why}", file.display());
            if has_extension(file, "properties") {
                let group = name_of(&file.file_stem().unwrap_or_default().to_string_lossy());
                let settings = SettingsFile::parse(file, &read_text(file)?).map_err(in_file)?;
                self.groups.get_or_insert_default().insert(group, settings);
            } else {
                self.warnings.push(in_file("ignored, because the name is not GROUP.properties".into()));
            }
        }
        Ok(())
    }

    fn topic(&mut self, name: &str, file: &Path) -> Result<&mut SeedTopic, String> {
        check_topic_name(name).map_err(|why| format!("invalid topic name: {why}"))?;
        let settings = SettingsFile::empty(file);
        let topic = SeedTopic { partitions: None, replicas: None, settings, records: None, skips_records: false };
        Ok(self.topics.entry(name.to_owned()).or_insert(topic))
    }

    fn add_schema(
        &mut self,
        file: &Path,
        subject: &str,
        schema_type: &'static str,
        text: String,
    ) -> Result<(), String> {
        let text = text.replace("\r\n", "\n");
        // The registry would interpret an empty schema as the latest version.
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
        let mut references = self.references(subject);
        for name in if schema_type == "PROTOBUF" { import_names(&text) } else { Vec::new() } {
            if self.schemas.iter().any(|it| it.subject == name) && !references.iter().any(|it| it.name == name) {
                references.push(DraftReference { name: name.into(), subject: name.into(), version: None });
            }
        }
        let draft = SchemaDraft { schema_type, references, text, normalize: false };
        self.warnings.extend(draft.warnings().iter().map(|warning| format!("{}: {warning}", file.display())));
        self.schemas.push(SeedSchema { file: file.to_owned(), subject: subject.to_owned(), draft });
        Ok(())
    }

    fn references(&self, subject: &str) -> Vec<DraftReference> {
        let entries = self.subjects.get(subject).into_iter().flat_map(|entry| &entry.references);
        entries.map(|it| DraftReference { name: it.name.clone(), subject: it.subject.clone(), version: None }).collect()
    }

    /// Sorts the schemas so that each comes after those that it refers to.
    fn order_schemas(&mut self) -> Result<(), String> {
        let defined = BTreeSet::from_iter(self.schemas.iter().map(|schema| &schema.subject));
        for SubjectEntry { subject, references, line, .. } in self.subjects.values() {
            let mut named = std::iter::once(subject).chain(references.iter().map(|reference| &reference.subject));
            if let Some(missing) = named.find(|subject| !defined.contains(subject)) {
                return Err(self.blame(SUBJECTS, &format!("line {line}: subject {missing} has no schema file")));
            }
        }
        let mut waiting = std::mem::take(&mut self.schemas);
        let mut placed = BTreeSet::new();
        while !waiting.is_empty() {
            let is_ready = |schema: &SeedSchema| schema.draft.references.iter().all(|it| placed.contains(&it.subject));
            let (ready, rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_ready);
            if ready.is_empty() {
                return Err(self.blame(SUBJECTS, &format!("the references of {} form a cycle", rest[0].subject)));
            }
            placed.extend(ready.iter().map(|schema| schema.subject.clone()));
            self.schemas.extend(ready);
            waiting = rest;
        }
        Ok(())
    }
}

impl SeedTopic {
    fn configure(&mut self, mut settings: SettingsFile) -> Result<(), String> {
        for key in ["num.partitions", PARTITIONS, REPLICATION_FACTOR] {
            let Some(value) = settings.values.remove(key) else { continue };
            let invalid =
                || settings.blame(key, &format!("invalid value \"{value}\" for {key}: expected a positive number"));
            let count = value.parse::<i32>().ok().filter(|count| *count > 0).ok_or_else(invalid)?;
            if key == REPLICATION_FACTOR {
                self.replicas = Some(count.try_into().map_err(|_| invalid())?);
            } else {
                self.partitions = Some(count);
                settings.lines.insert(PARTITIONS.to_owned(), settings.lines[key]);
            }
        }
        self.settings = settings;
        Ok(())
    }
}

/// The entries of a directory that may belong to a seed, sorted.
fn list(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let listed = std::fs::read_dir(directory).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
    let mut files: Vec<PathBuf> = listed.map_err(|why| format!("{}: {why}", directory.display()))?;
    files.retain(|file| !is_ignored(&file_name(file)));
    files.sort();
    Ok(files)
}

fn file_name(file: &Path) -> String {
    file.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
