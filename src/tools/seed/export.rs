//! Writes the files of a seed from a running cluster.
//!
//! Invariants: the cluster is only read. The files are complete or are not written: a denied request is an error. No
//! file is overwritten.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Value, json};

use super::groups::{list_groups, read_groups};
use super::json_files::{ReferenceEntry, SubjectEntry};
use super::names::{ACLS, GROUPS, POLICIES, QUOTAS, SUBJECTS, file_stem, is_ignored};
use super::settings::{PARTITIONS, REPLICATION_FACTOR, is_enabled, own_settings};
use super::target::{ApplyError, ApplyTarget, ManagedKind};
use super::topics::{check_listing, read_topics};
use crate::access::{ALL_ACLS, AccessError, AclRecord};
use crate::policies::ClusterPolicies;
use crate::remote_registry::RemoteRegistry;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{counted, grouped};
use ottla_client::{ConfigDescription, ConfigResource};
use ottla_config::queues::DELAY_PAUSED;

/// The files for one cluster.
#[derive(Default, Serialize)]
pub struct SeedExport {
    /// How many resources there are of each kind that was read.
    pub counts: BTreeMap<&'static str, usize>,
    pub warnings: Vec<String>,
    /// Relative to the directory.
    #[serde(skip)]
    files: BTreeMap<PathBuf, String>,
}

impl SeedExport {
    /// Fails unless `directory` is missing, or contains only files that are not part of a seed, such as `.git`.
    pub fn check_directory(directory: &Path) -> Result<(), ApplyError> {
        let entries = match fs::read_dir(directory) {
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(|why| format!("{}: {why}", directory.display()))?,
        };
        match entries.flatten().find(|entry| !is_ignored(&entry.file_name().to_string_lossy())) {
            Some(entry) => Err(format!("{} exists. Export to a new or empty directory", entry.path().display()).into()),
            None => Ok(()),
        }
    }

    /// Reads everything but the kinds in `skipped`.
    pub async fn read(target: &ApplyTarget<'_>, skipped: &[ManagedKind]) -> Result<SeedExport, ApplyError> {
        let mut export = SeedExport::default();
        for kind in ManagedKind::SKIPPABLE.into_iter().filter(|kind| !skipped.contains(kind)) {
            let count = match kind {
                ManagedKind::Topics => Box::pin(export.add_topics(target)).await,
                ManagedKind::Groups => Box::pin(export.add_groups(target)).await,
                ManagedKind::Schemas => Box::pin(export.add_schemas(target)).await,
                ManagedKind::Acls => Box::pin(export.add_acls(target)).await,
                ManagedKind::Quotas => Box::pin(export.add_quotas(target)).await,
                ManagedKind::Policies => Box::pin(export.add_policies(target)).await,
                ManagedKind::Records | ManagedKind::Settings => continue,
            };
            let name = kind.name();
            let failed = |why| format!("{why}\nNothing was written. To export without {name}, add --skip {name}");
            export.counts.extend(count.map_err(failed)?.map(|count| (name, count)));
        }
        Ok(export)
    }

    /// After an error, the files that were written are removed, because a partial export looks like a complete one.
    pub fn write(&self, directory: &Path) -> Result<(), ApplyError> {
        let mut written = Vec::new();
        for (file, text) in &self.files {
            let path = directory.join(file);
            let created = fs::create_dir_all(path.parent().unwrap_or(directory)).and_then(|()| File::create_new(&path));
            written.extend(created.is_ok().then(|| path.clone()));
            if let Err(why) = created.and_then(|mut file| file.write_all(text.as_bytes())) {
                written.iter().for_each(|path| drop(fs::remove_file(path)));
                drop(fs::remove_dir(directory.join(GROUPS)));
                return Err(format!("cannot write {}: {why}. Nothing was exported", path.display()).into());
            }
        }
        Ok(())
    }

    async fn add_topics(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let listed = target.client.describe_topics(None, false).await?;
        let names = listed.iter().map(|topic| topic.name.as_str());
        check_listing(target, names.clone().collect()).await?;
        let omitted = Vec::from_iter(
            names.clone().filter(|it| it.starts_with('_') && !it.starts_with("__") && *it != "_schemas"),
        );
        if let Some(first) = omitted.first() {
            let topics = counted(omitted.len(), "topic");
            self.warnings
                .push(format!("omitted {topics}, such as {first}: a leading underscore marks an internal topic"));
        }
        let settings = ClusterPolicies::read(&target.client).await.ok();
        let is_registry = |name: &str| settings.as_ref().is_some_and(|settings| settings.is_registry(name));
        let names = Vec::from_iter(names.filter(|name| !target.options.excludes(name) && !is_registry(name)));
        let topics = read_topics(target, &names, |_, _| false).await?;
        for (name, topic) in &topics {
            if is_enabled(&topic.settings, DELAY_PAUSED) {
                self.warnings.push(format!("the delivery from topic {name} is paused, but the pause was not exported"));
            }
            let size = format!("{PARTITIONS}={}\n{REPLICATION_FACTOR}={}\n", topic.partitions, topic.replicas);
            let text = size + &self.properties(&ConfigResource::Topic(name.clone()), &topic.settings);
            self.files.insert(format!("{}.properties", file_stem(name)).into(), text);
        }
        Ok(Some(topics.len()))
    }

    async fn add_groups(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let names = match list_groups(target).await {
            Err(error) if error.code() == ErrorCode::UnsupportedVersion => {
                self.warnings.push("no group settings were exported: listing them requires Kafka 4.1".to_owned());
                return Ok(None);
            }
            names => names?,
        };
        let mut count = 0;
        for (name, settings) in names.iter().zip(read_groups(&target.client, &names).await?) {
            let settings = settings.map_err(|refusal| format!("cannot read the settings of group {refusal}"))?;
            let text = self.properties(&ConfigResource::Group(name.clone()), &settings);
            if !text.is_empty() {
                self.files.insert(Path::new(GROUPS).join(format!("{}.properties", file_stem(name))), text);
                count += 1;
            }
        }
        Ok(Some(count))
    }

    async fn add_schemas(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let registry = match &target.schemas.0 {
            Ok(registry) => registry,
            Err(why) => {
                self.warnings.push(format!("no schemas were exported: {why}"));
                return Ok(None);
            }
        };
        let subjects = registry.subjects(None, false).await?;
        let subjects = Vec::from_iter(subjects.as_array().into_iter().flatten().filter_map(Value::as_str));
        let default_level = registry.compatibility(None).await?;
        let mut entries = Vec::new();
        for (index, subject) in subjects.iter().enumerate() {
            let total = grouped(subjects.len() as u64);
            (target.progress)(&format!("reading schemas: {} of {total}", grouped(index as u64)));
            let references = self.add_schema(registry, subject).await?;
            let level = registry.compatibility(Some(subject)).await?["compatibilityLevel"].take();
            // Another registry has the default level BACKWARD, unless it is changed.
            let is_default = level == "BACKWARD" && level == default_level["compatibilityLevel"];
            let compatibility = level.as_str().filter(|_| !is_default).map(str::to_owned);
            if compatibility.is_some() || !references.is_empty() {
                entries.push(SubjectEntry { subject: (*subject).to_owned(), compatibility, references, line: 0 });
            }
        }
        if !entries.is_empty() {
            self.add_array(SUBJECTS, &entries)?;
        }
        Ok(Some(subjects.len()))
    }

    /// Adds the latest version of a subject. Returns its references.
    async fn add_schema(
        &mut self,
        registry: &RemoteRegistry,
        subject: &str,
    ) -> Result<Vec<ReferenceEntry>, ApplyError> {
        let latest = registry.version(subject, None, false).await?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let extension = match latest["schemaType"].as_str() {
            None | Some("AVRO") => "avsc",
            Some("PROTOBUF") => "proto",
            Some("JSON") => "schema.json",
            Some(other) => return Err(format!("subject {subject} has the unknown schema type {other}").into()),
        };
        let file = format!("{}.{extension}", file_stem(subject));
        self.files.insert(file.into(), text(&latest["schema"]).trim_end().to_owned() + "\n");
        if !latest["ruleSet"].is_null() || !latest["metadata"].is_null() {
            self.warnings.push(format!("the rules and metadata of subject {subject} were not exported"));
        }
        let mut references = Vec::new();
        for reference in latest["references"].as_array().into_iter().flatten() {
            let to = text(&reference["subject"]);
            if registry.version(&to, None, false).await?["version"] != reference["version"] {
                self.warnings
                    .push(format!("subject {subject} refers to an older version of {to}; the files have the latest"));
            }
            references.push(ReferenceEntry { name: text(&reference["name"]), subject: to });
        }
        Ok(references)
    }

    async fn add_acls(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let mut acls = match target.client.describe_acls(&ALL_ACLS).await.map_err(AccessError::from) {
            Err(AccessError::NoAuthorizer) => return Ok(None),
            acls => acls.map_err(String::from)?,
        };
        acls.sort_unstable_by(|a, b| (&a.rule.principal, a).cmp(&(&b.rule.principal, b)));
        self.add_array(ACLS, &Vec::from_iter(acls.iter().map(AclRecord::from))).map(Some)
    }

    async fn add_quotas(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let mut entries = Vec::new();
        for (owner, limits) in target.client.describe_quotas().await? {
            let entity = BTreeMap::from_iter(owner.0.iter().map(|(kind, name)| (kind.name(), name)));
            entries.extend(limits.iter().map(|(key, limit)| json!({"entity": entity, "key": key, "value": limit})));
        }
        self.add_array(QUOTAS, &entries).map(Some)
    }

    /// Kafka has no policies, and an empty file would prune those of another cluster.
    async fn add_policies(&mut self, target: &ApplyTarget<'_>) -> Result<Option<usize>, ApplyError> {
        let current = ClusterPolicies::read(&target.client).await?;
        let definitions = Vec::from_iter(current.policies.all().iter().map(|policy| &policy.definition));
        if definitions.is_empty() { Ok(Some(0)) } else { self.add_array(POLICIES, &definitions).map(Some) }
    }

    /// Adds a JSON array file with one entry per line, for readable diffs. Returns the number of entries.
    fn add_array(&mut self, file: &str, entries: &[impl Serialize]) -> Result<usize, ApplyError> {
        let lines = entries.iter().map(|entry| serde_json::to_string(entry).map(|line| format!("\n  {line}")));
        let lines = lines.collect::<Result<Vec<_>, _>>().map_err(|why| why.to_string())?;
        self.files.insert(file.into(), format!("[{}\n]\n", lines.join(",")));
        Ok(entries.len())
    }

    fn properties(&mut self, of: &ConfigResource, settings: &[ConfigDescription]) -> String {
        let mut text = String::new();
        for ConfigDescription { effective, is_sensitive, .. } in own_settings(of, settings) {
            let name = &effective.name;
            match effective.value.as_ref().filter(|_| !is_sensitive) {
                Some(value) => {
                    let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
                    text += &format!("{name}={value}\n");
                }
                None => self.warnings.push(format!("{name} of {of} was not exported: the cluster hides its value")),
            }
        }
        text
    }
}
