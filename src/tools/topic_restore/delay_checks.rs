//! Rejects a restore that delayed delivery would interfere with, or that would turn off a delivery.

use crate::delay_routes::{delay_routes, delay_sources};
use ottla_client::KafkaClient;
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET};

/// Fails if a delay topic delivers to `target`. Its records would be interleaved with the restored ones, and would be
/// lost with the failed restore.
pub(super) async fn check_no_delivery_to(client: &KafkaClient, target: &str) -> Result<(), String> {
    for from in delay_sources(client, target).await? {
        // A topic whose settings are hidden counts as delivering.
        let described = client.describe_topic_configs(std::slice::from_ref(&from)).await?;
        let value = |key: &str| {
            let setting = described.first()?.1.iter().find(|it| it.effective.name == key)?;
            setting.effective.value.as_deref().map(str::trim)
        };
        let is_paused = value(DELAY_PAUSED).is_some_and(|paused| paused.eq_ignore_ascii_case("true"));
        if !is_paused && value(DELAY_TARGET).is_none_or(|next| next == target) {
            return Err(format!(
                "the delay topic {from} would deliver records to {target} during the restore. Run `ottla topics \
                 pause-delivery {from}` first, and resume the delivery after the restore"
            ));
        }
    }
    Ok(())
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
