//! `ottla restore-topic`: one topic from backups into a live cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;

use super::client::{ClientArgs, run_client};
use super::offline_keys::{KeyRingArgs, LoadConfig};
use super::progress::with_progress;
use super::{print_error, print_line, refuse};
use ottla_admin::orders::OrderPageInquiry;
use ottla_client::KafkaClient;
use ottla_client::facts::all_orders;
use ottla_offline::{TopicBackup, leave_out_order};
use ottla_tools::topic_restore::{RestoredTopic, TopicRestore};

/// Bring one topic from backups into a running cluster, with its offsets and those of its groups.
///
/// The topic is created with the partitions and settings that it had. Every committed record gets the offset, key,
/// value, headers and timestamp that it had. Stop the topic's clients first: they create a deleted topic anew, and the
/// offsets of a group with active members cannot be set. A run that was interrupted can be started again. The backups
/// are not changed.
///
/// Exit code: 0 all is restored, 1 refused, or not all is restored, 2 the command line or a setting is wrong.
#[derive(Args)]
pub(super) struct RestoreTopic {
    /// Backups of nodes that together hold every partition, and the metadata of a controller.
    #[arg(required = true, value_name = "BACKUP")]
    backups: Vec<PathBuf>,

    /// The topic in the backups.
    #[arg(long, value_name = "NAME")]
    topic: String,

    #[command(flatten)]
    client: ClientArgs,

    /// Give the restored topic this name.
    #[arg(long = "as", value_name = "NEW_NAME")]
    new_name: Option<String>,

    /// A setting of the topic, instead of the backup's; may be given often. Example: --set retention.ms=-1
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,

    /// Do not set the offsets of groups.
    #[arg(long)]
    no_groups: bool,

    #[command(flatten)]
    rings: KeyRingArgs,
}

fn setting(pair: &str) -> Result<(String, String), &'static str> {
    pair.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

impl RestoreTopic {
    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        let keys = match self.rings.keys_of(&self.backups, load) {
            Ok(keys) => keys,
            Err(why) => return refuse(&format!("restore-topic: {why}"), 2),
        };
        let (done_bytes, total_bytes) = (AtomicU64::default(), AtomicU64::default());
        let measure = || (done_bytes.load(Ordering::Relaxed), total_bytes.load(Ordering::Relaxed));
        let mut ended = None;
        let restore = async |env| {
            let cluster = match self.client.read(&env) {
                Ok(cluster) => cluster,
                Err(why) => return refuse(&format!("restore-topic: {why}"), 2),
            };
            let restored = async {
                let mut backup = TopicBackup::open_with_keys(&self.backups, &self.topic, !self.no_groups, &keys)?;
                let client = KafkaClient::new(cluster.0.clone(), cluster.1.clone(), "ottla-cli");
                leave_out_erased(&client, &mut backup, [&self.topic, self.name()]).await?;
                backup.settings.extend(self.settings.iter().cloned());
                total_bytes.store(backup.logs.iter().map(|log| log.bytes).sum(), Ordering::Relaxed);
                Ok((TopicRestore::new(cluster, &backup, self.name(), &done_bytes).run().await?, backup))
            };
            ended = Some(restored.await);
            ExitCode::SUCCESS
        };
        let code = with_progress("restore-topic", measure, || run_client(restore));
        match ended {
            None => code,
            Some(Ok((restored, backup))) => self.report(&restored, &backup),
            Some(Err::<_, String>(why)) => refuse(&format!("restore-topic: {why}"), 1),
        }
    }

    fn name(&self) -> &str {
        self.new_name.as_deref().unwrap_or(&self.topic)
    }

    fn report(&self, restored: &RestoredTopic, backup: &TopicBackup) -> ExitCode {
        let RestoredTopic { records, groups, refused_groups, notes } = restored;
        for line in backup.notes.iter().chain(notes).chain(refused_groups) {
            print_error(&format!("ottla: restore-topic: {line}"));
        }
        let (name, partitions) = (self.name(), backup.logs.len());
        print_line(format!("restored {name}: {partitions} partitions, {records} records, offsets of {groups} groups"));
        if refused_groups.is_empty() {
            return ExitCode::SUCCESS;
        }
        let count = refused_groups.len();
        refuse(&format!("restore-topic: {count} groups are not set: stop their members and run this again"), 1)
    }
}

/// The restored topic gets a new id, to which the cluster's orders do not apply. `names` are the old and the new one.
async fn leave_out_erased(client: &KafkaClient, backup: &mut TopicBackup, names: [&str; 2]) -> Result<(), String> {
    let topics: Vec<String> = names.into_iter().map(String::from).chain([backup.id.to_string()]).collect();
    let list =
        match all_orders(client, OrderPageInquiry { topics: topics.clone(), with_hashes: true, ..Default::default() })
            .await
        {
            Err(error) if error.lacks_facts() => return Ok(()),
            answer => answer?,
        };
    for order in list.orders.iter().filter(|order| topics.contains(&order.topic) || topics.contains(&order.topic_id)) {
        leave_out_order(backup, &list.cluster_id, order)?;
    }
    Ok(())
}
