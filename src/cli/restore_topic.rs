//! `ottla restore-topic`: restores one topic from backups into a running cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use serde_json::json;

use super::client::{ClientArgs, run_client};
use super::configs::key_and_value;
use super::offline_keys::{KeyRingArgs, LoadConfig};
use super::output::print_json;
use super::progress::with_progress;
use super::{print_error, print_line, refuse};
use ottla_admin::jobs::JobPageRequest;
use ottla_base::ids::delay_group;
use ottla_client::KafkaClient;
use ottla_client::diagnostics::all_jobs;
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET};
use ottla_offline::{TopicBackup, apply_job};
use ottla_tools::topic_restore::{RestoredTopic, TopicRestore};

/// Restore one topic and its consumer group offsets from backups into a running cluster.
///
/// The topic is created with its original partitions and settings. Every committed record keeps its offset, key, value,
/// headers and timestamp. The backups are not modified, and an interrupted restore can be run again.
///
/// Stop the topic's clients first. Running clients can automatically recreate a deleted topic, and a group's offsets
/// cannot be restored while the group has active members.
///
/// Exit codes: 0 success, 1 the restore failed or is incomplete, 2 invalid command line or configuration.
#[derive(Args)]
pub(super) struct RestoreTopic {
    /// The backups to restore from. Together, they must contain every partition of the topic. At least one must come
    /// from a controller node.
    #[arg(required = true, value_name = "BACKUP")]
    backups: Vec<PathBuf>,

    /// The topic to restore, as named in the backups.
    #[arg(long, value_name = "NAME")]
    topic: String,

    #[command(flatten)]
    client: ClientArgs,

    /// Restore the topic under this name.
    #[arg(long = "as", value_name = "NEW_NAME")]
    new_name: Option<String>,

    /// Override a topic setting from the backup, such as retention.ms=-1; can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_and_value)]
    settings: Vec<(String, String)>,

    /// Do not restore consumer group offsets.
    #[arg(long)]
    no_groups: bool,

    /// Print the result as one line of JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    rings: KeyRingArgs,
}

impl RestoreTopic {
    /// Returns true if the broker's settings are needed. They only provide the root key for encrypted backups.
    pub(super) fn needs_settings(&self) -> bool {
        ottla_offline::is_encrypted(&self.backups)
    }

    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        if self.settings.iter().any(|(key, _)| key == DELAY_TARGET) {
            let why = "would start delivery before the delivered records are known. Set it after the restore";
            return refuse(&format!("restore-topic: --set {DELAY_TARGET} {why}"), 2);
        }
        let keys = match self.rings.keys_of(&self.backups, load) {
            Ok(keys) => keys,
            Err(why) => return refuse(&format!("restore-topic: {why}"), 2),
        };
        let done_bytes = AtomicU64::default();
        let total_bytes = AtomicU64::default();
        let measure = || (done_bytes.load(Ordering::Relaxed), total_bytes.load(Ordering::Relaxed));
        let mut ended = None;
        let restore = async |env| {
            let client = match self.client.client_as(&env, ottla_records::restored::CLIENT_ID) {
                Ok(client) => client,
                Err(why) => return refuse(&format!("restore-topic: {why}"), 2),
            };
            let restored = async {
                let mut backup = TopicBackup::open_with_keys(&self.backups, &self.topic, !self.no_groups, &keys)?;
                exclude_erased(&client, &mut backup, [&self.topic, self.name()]).await?;
                pause_delivery(&mut backup, &self.topic, self.name());
                backup.settings.extend(self.settings.iter().cloned());
                total_bytes.store(backup.logs.iter().map(|log| log.bytes).sum(), Ordering::Relaxed);
                Ok((TopicRestore::new(client.clone(), &backup, self.name(), &done_bytes).run().await?, backup))
            };
            match restored.await {
                Ok(outcome) => ended = Some(outcome),
                Err::<_, String>(why) => return refuse(&format!("restore-topic: {why}"), 1),
            }
            ExitCode::SUCCESS
        };
        let code = with_progress("restore-topic", measure, || run_client(restore));
        ended.map_or(code, |(restored, backup)| self.report(&restored, &backup))
    }

    fn name(&self) -> &str {
        self.new_name.as_deref().unwrap_or(&self.topic)
    }

    fn report(&self, restored: &RestoredTopic, backup: &TopicBackup) -> ExitCode {
        let RestoredTopic { records, groups, rejected_groups, notes } = restored;
        for line in backup.notes.iter().chain(notes).chain(rejected_groups) {
            print_error(&format!("ottla: restore-topic: {line}"));
        }
        let name = self.name();
        let partitions = backup.logs.len();
        let summary =
            format!("restored {name}: {partitions} partitions, {records} records, offsets of {groups} groups");
        match self.json {
            true => print_json(&json!({"topic": name, "partitions": partitions, "records": records, "groups": groups})),
            false => print_line(summary),
        }
        if rejected_groups.is_empty() {
            return ExitCode::SUCCESS;
        }
        let count = rejected_groups.len();
        refuse(
            &format!("restore-topic: offsets of {count} groups were not restored: stop their consumers and retry"),
            1,
        )
    }
}

/// Disables delivery for a restored delay topic. The backup contains records that have since been delivered, so the
/// operator decides when delivery resumes.
fn pause_delivery(backup: &mut TopicBackup, old_name: &str, new_name: &str) {
    let cursor = backup.groups.remove(&*delay_group(old_name));
    let since = if cursor.is_some() { " after the backup" } else { "" };
    backup.groups.extend(cursor.map(|cursor| (delay_group(new_name).into(), cursor)));
    backup.settings.remove(DELAY_PAUSED);
    let Some(target) = backup.settings.remove(DELAY_TARGET) else { return };
    backup.settings.extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned())));
    backup.notes.push(format!(
        "this delay topic is restored without its target, and with unlimited retention unless --set overrides it. To \
         resume delivery, set {DELAY_TARGET}={target}. Records that were delivered{since} will be delivered again"
    ));
}

/// Applies the cluster's erasure jobs to the backup, because they do not apply to the restored topic's new ID. `names`
/// are the topic's old and new names.
async fn exclude_erased(client: &KafkaClient, backup: &mut TopicBackup, names: [&str; 2]) -> Result<(), String> {
    let topics: Vec<String> = names.into_iter().map(String::from).chain([backup.id.to_string()]).collect();
    let list = match all_jobs(
        client,
        JobPageRequest { topics: topics.clone(), with_hashes: true, ..Default::default() },
    )
    .await
    {
        Err(error) if error.lacks_facts() => return Ok(()),
        response => response?,
    };
    for job in list.orders.iter().filter(|job| topics.contains(&job.topic) || topics.contains(&job.topic_id)) {
        apply_job(backup, &list.cluster_id, job)?;
    }
    Ok(())
}
