//! The task that finds the hanging transactions in the partitions that this broker leads.
//!
//! Those that a restore has left open are aborted. Any other is reported as a health condition, and left to the
//! operator. The coordinators are queried only about transactions that have been idle for a while.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use ottla_api::{Services, in_process_client};
use ottla_base::env::spawn_critical;
use ottla_base::ids::TopicName;
use ottla_broker::principal::Principal;
use ottla_client::diagnostics::{TransactionLiveness, abort_write, evaluate_transactions};
use ottla_client::{ClientError, KafkaClient};
use ottla_metadata::{MirroredTopic, is_restored_producer};
use ottla_monitoring::{Collector, report_hanging_transactions};

const CLIENT_ID: &str = "ottla-transactions";
/// The interval of the checks, and how long a transaction is idle before it is checked.
const INTERVAL: Duration = Duration::from_secs(5);
/// After a restore, a coordinator may never return. This long after startup, its transactions are aborted without it.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the task. A simulation has checkers of its own.
pub(super) fn start(services: &Arc<Services>, collector: &Arc<Collector>) {
    if services.config.load().has_role("broker") && !services.env.is_simulated() {
        spawn_critical(&services.env, "hanging transactions", run(services.clone(), collector.clone()));
    }
}

async fn run(services: Arc<Services>, collector: Arc<Collector>) {
    let mut client = None;
    loop {
        services.env.sleep(INTERVAL).await;
        let of_scan = services.clone();
        let topics = services.env.blocking(move || topics_with_idle_transactions(&of_scan)).await;
        if topics.is_empty() {
            client = None;
            report_hanging_transactions(&collector, Vec::new());
            continue;
        }
        let here = (Ipv4Addr::LOCALHOST, 0).into();
        let connect = || in_process_client(&services, Principal::of_service(CLIENT_ID), here, CLIENT_ID);
        match check(&services, client.get_or_insert_with(connect), &topics).await {
            Ok(hanging) => report_hanging_transactions(&collector, hanging),
            Err(error) => tracing::debug!(%error, "cannot check for hanging transactions, retrying"),
        }
    }
}

/// A mirrored topic is left out: its transactions have their coordinators in the source cluster.
fn topics_with_idle_transactions(services: &Services) -> BTreeSet<TopicName> {
    let image = services.metadata.image();
    let mut partitions = services.partitions.all();
    partitions.retain(|partition| partition.has_late_transaction(INTERVAL.as_millis() as i64));
    let topics = partitions.iter().filter_map(|partition| image.topics.by_id(partition.topic_id()));
    let own = topics.filter(|topic| !MirroredTopic::of(&image, topic).is_some_and(|note| note.is_closed()));
    own.map(|topic| topic.name.clone()).collect()
}

/// Returns a description of each transaction that remains hanging.
async fn check(
    services: &Services,
    client: &KafkaClient,
    topics: &BTreeSet<TopicName>,
) -> Result<Vec<String>, ClientError> {
    let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
    let found = evaluate_transactions(client, &names).await?;
    let image = services.metadata.image();
    let is_late = services.env.now() >= services.partitions.replication().began + COORDINATOR_TIMEOUT;
    let mut hanging = Vec::new();
    for mut transaction in found.transactions {
        let producer = transaction.producer_id;
        let is_restored = is_restored_producer(&image, producer);
        let is_abandoned = is_restored && is_late && transaction.standing == TransactionLiveness::Unknown;
        if !transaction.is_hanging() && !is_abandoned {
            continue;
        }
        transaction.partitions.retain(|write| {
            let partition = image.topics.by_name(&write.topic).and_then(|topic| topic.partition(write.partition));
            partition.is_some_and(|partition| partition.leader == Some(services.node))
        });
        if is_restored {
            for write in std::mem::take(&mut transaction.partitions) {
                let partition = format!("{}-{}", write.topic, write.partition);
                match abort_write(client, &write).await {
                    Ok(()) => tracing::info!(partition, producer, "aborted a transaction that a restore left open"),
                    Err(_) => transaction.partitions.push(write),
                }
            }
        }
        if !transaction.partitions.is_empty() {
            hanging.push(format!("producer {producer} blocks read_committed consumers in {}", transaction.places()));
        }
    }
    Ok(hanging)
}
