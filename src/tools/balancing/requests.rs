//! Drain and balancing requests to the controller, which are stored as cluster settings. Each change requires
//! AlterConfigs on the cluster.

use std::time::Duration;

use serde::Serialize;

use super::error::BalancingError;
use super::following::report;
use super::words::{id_list, subject};
use ottla_admin::balancing::{
    BALANCE_ONCE, BALANCE_ONCE_FACTOR, BALANCE_THROTTLE, BalancingReport, BalancingRequest, DRAIN_BROKERS,
};
use ottla_base::phrases::counted;
use ottla_client::{ConfigChange, ConfigResource, KafkaClient, ListChange, RetryPolicy};
use ottla_security::acl::Operation;

const CLUSTER: &ConfigResource = &ConfigResource::BrokerDefaults;
/// The same as the per-node timeout of a status query.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(3);

/// The drain and balancing requests that are currently in effect.
#[derive(Clone, Default, Debug, Serialize)]
pub struct BalancingRequests {
    pub draining: Vec<i32>,
    pub is_running_once: bool,
}

impl BalancingRequests {
    pub fn from_report(report: &BalancingReport) -> BalancingRequests {
        let draining = report.brokers.iter().filter(|broker| broker.is_draining).map(|broker| broker.id).collect();
        BalancingRequests { draining, is_running_once: report.is_running_once }
    }

    /// Reads the requests from one broker's settings, which puts no load on the controller. `None` if the broker does
    /// not promptly return them to this client.
    pub async fn of_settings(client: &KafkaClient) -> Option<BalancingRequests> {
        let client = client.with_retries(RetryPolicy::NEVER).with_request_timeout(SETTINGS_TIMEOUT);
        client.may_on_cluster(Operation::DescribeConfigs).await.ok()?.then_some(())?;
        let settings = client.describe_configs(CLUSTER).await.ok()??;
        let value = |key: &str| settings.iter().find(|it| it.effective.name == key)?.effective.value.as_deref();
        let draining = value(DRAIN_BROKERS).unwrap_or_default().split(',').filter_map(|id| id.trim().parse().ok());
        let is_running_once = value(BALANCE_ONCE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        Some(BalancingRequests { draining: draining.collect(), is_running_once })
    }

    /// A summary such as `Broker 4 is draining`; `None` if there is no request.
    pub fn sentence(&self) -> Option<String> {
        match (self.draining.as_slice(), self.is_running_once) {
            ([], false) => None,
            ([], true) => Some("A balancing run is in progress".into()),
            (ids, false) => Some(format!("{} draining", subject(ids))),
            (ids, true) => Some(format!("{} draining, and a balancing run is in progress", subject(ids))),
        }
    }
}

/// Plans a run that gives every partition at least `factor` replicas. Rejects a factor that exceeds the number of
/// usable brokers: it may be a typo, and no later run reduces the replica count.
pub async fn plan_run(
    client: &KafkaClient,
    factor: Option<u16>,
    moves_named: usize,
) -> Result<BalancingReport, BalancingError> {
    let replication_factor = factor.map_or(0, usize::from);
    let request = BalancingRequest { balance: true, replication_factor, moves_named, drain: Vec::new() };
    let plan = report(client, &request).await?;
    let staying = plan.brokers.iter().filter(|it| it.is_registered && !it.is_draining && !it.is_gone).count();
    if replication_factor > staying {
        return Err(BalancingError::Invalid(format!(
            "Replication factor {replication_factor} is too high: the cluster has only {} that can host replicas. Add \
             brokers or choose a lower replication factor",
            counted(staying, "broker")
        )));
    }
    Ok(plan)
}

/// Starts one balancing run. Without a `factor`, a run in progress keeps its own.
pub async fn start_run(client: &KafkaClient, factor: Option<u16>) -> Result<(), BalancingError> {
    let changes = [Some(set(BALANCE_ONCE, true)), factor.map(|factor| set(BALANCE_ONCE_FACTOR, factor))];
    Ok(client.alter_configs(CLUSTER, &Vec::from_iter(changes.into_iter().flatten()), false).await?)
}

/// Cancels the balancing run and its moves.
pub async fn cancel_run(client: &KafkaClient) -> Result<(), BalancingError> {
    let changes = [BALANCE_ONCE, BALANCE_ONCE_FACTOR].map(|name| ConfigChange { name: name.into(), value: None });
    Ok(client.alter_configs(CLUSTER, &changes, false).await?)
}

/// Starts draining these brokers (at least one), in addition to those already draining.
pub async fn start_drain(client: &KafkaClient, brokers: &[i32]) -> Result<(), BalancingError> {
    Ok(client.alter_list(CLUSTER, DRAIN_BROKERS, ListChange::Append, &id_list(brokers, ",")).await?)
}

/// Cancels the drain of these brokers, and its moves.
pub async fn cancel_drain(client: &KafkaClient, brokers: &[i32]) -> Result<(), BalancingError> {
    Ok(client.alter_list(CLUSTER, DRAIN_BROKERS, ListChange::Subtract, &id_list(brokers, ",")).await?)
}

/// Sets the throttle for all moves that the controller makes, including those of later requests.
pub async fn set_throttle(client: &KafkaClient, bytes_per_second: u64) -> Result<(), BalancingError> {
    Ok(client.alter_configs(CLUSTER, &[set(BALANCE_THROTTLE, bytes_per_second)], false).await?)
}

fn set(name: &str, value: impl ToString) -> ConfigChange {
    ConfigChange { name: name.into(), value: Some(value.to_string()) }
}
