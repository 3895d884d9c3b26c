//! Refuses a restore that delayed delivery would interfere with, or that would switch a delivery off.

use crate::delay_routes::{delay_routes, delay_sources};
use ottla_client::KafkaClient;
use ottla_config::queues::DELAY_TARGET;

/// Fails if a delay topic delivers to `target`. Its records would get between the restored ones, and would be lost
/// with the failed restore.
pub(super) async fn check_no_delivery_to(client: &KafkaClient, target: &str) -> Result<(), String> {
    delay_sources(client, target).await?.first().map_or(Ok(()), |from| {
        Err(format!(
            "the delay topic {from} would deliver records to {target} during the restore. Set retention.ms=-1 on \
             {from} and remove its {DELAY_TARGET}. Set the target again after the restore"
        ))
    })
}

/// Fails if `topic` is a delay topic, because a restore replaces its settings.
pub(super) async fn check_no_delivery_from(client: &KafkaClient, topic: &str) -> Result<(), String> {
    delay_routes(client, &[topic.to_owned()]).await?.first().map_or(Ok(()), |(_, target)| {
        Err(format!(
            "{topic} already exists and delivers to {target}, and a restore would end that delivery. Choose another \
             name with --as"
        ))
    })
}
