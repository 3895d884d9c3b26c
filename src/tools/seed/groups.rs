//! Compares the group settings of a seed with those of a cluster.
//!
//! Invariant: only settings change. No group and no committed offset is ever deleted.

use std::path::Path;

use super::batches::PendingSettings;
use super::change::{Action, PlanSummary};
use super::files::Seed;
use super::settings::SettingsFile;
use super::target::{ApplyError, ApplyMode, ApplyTarget, ManagedKind};
use ottla_client::{ClientError, ConfigDescription, ConfigResource, KafkaClient, Refusal};

pub(super) async fn compare_groups(
    seed: &Seed,
    target: &ApplyTarget<'_>,
    summary: &mut PlanSummary,
) -> Result<Vec<PendingSettings>, ApplyError> {
    let Some(files) = &seed.groups else { return Ok(Vec::new()) };
    let mut names = Vec::from_iter(files.keys().cloned());
    let prunes_groups = target.options.prunes(ManagedKind::Groups);
    if target.options.mode == ApplyMode::Command {
        match list_groups(target).await {
            Ok(listed) => names.extend(listed.into_iter().filter(|name| !files.contains_key(name))),
            Err(error) if prunes_groups => return Err(error.into()),
            Err(_) => {}
        }
    }
    let no_file = SettingsFile::empty(Path::new(""));
    let mut steps = Vec::new();
    for (name, live) in names.iter().zip(read_groups(&target.client, &names).await?) {
        let file = files.get(name);
        let prunes = if file.is_some() { target.options.prunes(ManagedKind::Settings) } else { prunes_groups };
        let live = match live {
            Ok(live) => live,
            Err(_) if file.is_none() && !prunes => continue,
            Err(refusal) => return Err(rejection(seed, "read the settings of group", &refusal).into()),
        };
        let resource = ConfigResource::Group(name.clone());
        let diff = file.unwrap_or(&no_file).diff(&resource, &live, prunes, |_| false, summary);
        if !diff.details.is_empty() {
            summary.add(Action::Update, "group", name, diff.details);
        }
        if !diff.extra.is_empty() {
            summary.add_extra(prunes, "group settings", name, diff.extra);
        }
        if !diff.changes.is_empty() {
            steps.push((resource, diff.changes));
        }
    }
    Ok(steps)
}

/// The groups that have settings and are not excluded. Requires Kafka 4.1, and DescribeConfigs on the cluster.
pub(super) async fn list_groups(target: &ApplyTarget<'_>) -> Result<Vec<String>, ClientError> {
    let listed = target.client.list_config_resources(&ConfigResource::Group(String::new())).await;
    let mut names = listed.map_err(|error| error.about("cannot list the groups that have settings"))?;
    names.retain(|name| !target.options.excludes(name));
    names.sort_unstable();
    Ok(names)
}

/// The settings of each group, in the order of `names`.
pub(super) async fn read_groups(
    client: &KafkaClient,
    names: &[String],
) -> Result<Vec<Result<Vec<ConfigDescription>, Refusal>>, ClientError> {
    client.describe_many_configs(&Vec::from_iter(names.iter().cloned().map(ConfigResource::Group))).await
}

pub(super) fn rejection(seed: &Seed, operation: &str, refusal: &Refusal) -> String {
    match seed.groups.as_ref().and_then(|groups| groups.get(&refusal.subject)) {
        Some(file) => file.rejection(operation, refusal),
        None => format!("cannot {operation} {refusal}"),
    }
}
