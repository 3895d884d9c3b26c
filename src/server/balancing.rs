//! Supplies the controller's balancer with its settings and with this broker's disk usage.

use std::sync::Arc;
use std::time::Duration;

use ottla_api::Services;
use ottla_base::env::spawn_critical;
use ottla_config::BrokerSettings;
use ottla_metadata::{BalancePolicy, BrokerUsage};

/// The time between two reports. It grows by a millisecond for each replica, because a report examines every replica.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const REPORT_BACKOFF: Duration = Duration::from_millis(250);

pub(super) fn start(services: &Arc<Services>) {
    let config = services.config.clone();
    services.metadata.balance_by(move || policy(config.load().broker()));
    if services.config.load().has_role("broker") {
        spawn_critical(&services.env, "usage reports", report_usage(services.clone()));
    }
}

fn policy(settings: &BrokerSettings) -> BalancePolicy {
    BalancePolicy {
        is_continuous: settings.ottla_balance_enable,
        moves_max: settings.ottla_balance_moves_max.unsigned_abs() as usize,
        throttle_bytes_per_second: settings.ottla_balance_throttle_bytes_per_second.unsigned_abs(),
        disk_percent_max: u8::try_from(settings.ottla_balance_disk_percent_max).unwrap_or(100),
        gone_after: Duration::from_millis(settings.ottla_balance_broker_gone_ms.unsigned_abs()),
    }
}

/// Reports disk usage for as long as the broker runs, whenever there is another broker to move replicas to.
async fn report_usage(services: Arc<Services>) {
    let env = &services.env;
    let mut images = services.metadata.watch();
    while let Ok(controller) = images.wait_for(|image| image.brokers.len() > 1).await.map(|image| image.controller) {
        let partitions = services.partitions.clone();
        let measure = move || {
            let hosted = partitions.all();
            let sizes = hosted.iter().map(|partition| (partition.topic_id(), partition.index(), partition.size().0));
            (BrokerUsage::new(sizes.collect(), partitions.log_dirs().free_bytes()), hosted.len())
        };
        let (usage, replicas) = env.blocking(measure).await;
        let pause = REPORT_INTERVAL + Duration::from_millis(replicas as u64);
        if let Err(why) = services.metadata.report_usage(usage).await {
            tracing::debug!(%why, "cannot report disk usage");
        }
        // A new controller has no usage data yet.
        if env.timeout(pause, images.wait_for(|image| image.controller != controller)).await.is_some() {
            env.sleep(REPORT_BACKOFF).await;
        }
    }
}
