//! The connectors of the Kafka Connect clusters that are configured on a broker. Pure.
//!
//! Invariants: a request selects a cluster by name and never contains a URL. No response contains a secret.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::counted;

/// The error code if the workers are unreachable, too slow, or reject a request.
pub const WORKER_ERROR: ErrorCode = ErrorCode::NetworkException;
/// The placeholder for a secret, or for a value that may be one.
pub const HIDDEN: &str = "[hidden]";

/// Requests the names of the Connect clusters. No worker is contacted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListConnectClusters {}

impl AdminRequest for ListConnectClusters {
    const NAME: &'static str = "connect-clusters";
    type Answer = Vec<String>;
}

/// Requests the connectors of one Connect cluster, or of all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListConnectors {
    pub cluster: Option<String>,
}

impl AdminRequest for ListConnectors {
    const NAME: &'static str = "connectors";
    type Answer = ConnectorList;
}

/// Requests one connector with its topics, configuration and traces.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeConnector {
    /// May be omitted if there is only one Connect cluster.
    pub cluster: Option<String>,
    pub name: String,
}

impl AdminRequest for DescribeConnector {
    const NAME: &'static str = "connector";
    type Answer = ConnectorDetails;
}

/// Pauses, resumes or restarts a connector. Connect does so after it has responded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeConnector {
    /// May be omitted if there is only one Connect cluster.
    pub cluster: Option<String>,
    pub name: String,
    pub action: ConnectorAction,
}

impl AdminRequest for ChangeConnector {
    const NAME: &'static str = "connector-change";
    type Answer = ConnectorChange;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectorAction {
    Pause,
    Resume,
    /// Restarts the connector and all its tasks.
    Restart,
    /// Restarts the failed tasks, and the connector if it has failed itself.
    RestartFailed,
    RestartTask(u32),
}

/// The result of a [`ChangeConnector`] request.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorChange {
    pub cluster: String,
    pub name: String,
    /// False if no request was necessary, because nothing had failed.
    pub requested: bool,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorList {
    /// Sorted by cluster and name, without stack traces.
    pub connectors: Vec<ConnectorStatus>,
    /// The clusters whose connectors are unknown.
    pub unavailable: Vec<UnavailableCluster>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnavailableCluster {
    pub cluster: String,
    pub error: String,
}

/// A connector and its tasks.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorStatus {
    pub cluster: String,
    pub name: String,
    /// `source`, `sink` or `unknown`.
    #[serde(rename = "type")]
    pub kind: String,
    pub class: Option<String>,
    /// The state of the connector itself, which may be running while all its tasks have failed.
    #[serde(flatten)]
    pub instance: InstanceStatus,
    /// Sorted by ID.
    pub tasks: Vec<ConnectorTask>,
    /// The consumer group of a sink, if it is in this Kafka cluster and the client may describe it.
    pub group: Option<String>,
    /// The lag of that group in offsets, if it is known. The client fills it in.
    pub lag: Option<i64>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorTask {
    pub id: u32,
    #[serde(flatten)]
    pub instance: InstanceStatus,
}

/// The state of a connector or a task.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceStatus {
    /// Connect's name: `RUNNING`, `PAUSED`, `STOPPED`, `FAILED`, `RESTARTING` or `UNASSIGNED`.
    pub state: String,
    pub worker: String,
    /// The stack trace of a failure, without secrets. Requires DescribeConfigs on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorDetails {
    #[serde(flatten)]
    pub status: ConnectorStatus,
    /// The topics that the connector has used or subscribes to, and that the client may describe; by name.
    pub topics: Vec<ConnectorTopic>,
    /// The configuration, sorted by key. `None` without DescribeConfigs on the cluster.
    pub config: Option<Vec<ConnectorSetting>>,
    /// Sentences that say what is missing, and why.
    pub notes: Vec<String>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorTopic {
    pub name: String,
    /// The lag of a sink's group in offsets, if it is known. The client fills it in.
    pub lag: Option<i64>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorSetting {
    pub key: String,
    /// `None` if it is hidden.
    pub value: Option<String>,
}

/// One state for a connector and all its tasks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ConnectorHealth {
    /// The connector itself has failed.
    Failed,
    FailedTasks(usize),
    /// The connector runs, but has no task, so it copies nothing.
    NoTasks,
    /// The connector's state, or else that of the first task that is not running.
    NotRunning(String),
    Running,
}

impl InstanceStatus {
    pub fn is_failed(&self) -> bool {
        self.state == "FAILED"
    }

    pub fn is_running(&self) -> bool {
        self.state == "RUNNING"
    }
}

impl ConnectorStatus {
    pub fn health(&self) -> ConnectorHealth {
        let tasks = || self.tasks.iter().map(|task| &task.instance);
        let failed = tasks().filter(|task| task.is_failed()).count();
        match std::iter::once(&self.instance).chain(tasks()).find(|instance| !instance.is_running()) {
            _ if self.instance.is_failed() => ConnectorHealth::Failed,
            _ if failed > 0 => ConnectorHealth::FailedTasks(failed),
            Some(instance) => ConnectorHealth::NotRunning(instance.state.clone()),
            None if self.tasks.is_empty() => ConnectorHealth::NoTasks,
            None => ConnectorHealth::Running,
        }
    }

    pub fn running_tasks(&self) -> usize {
        self.tasks.iter().filter(|task| task.instance.is_running()).count()
    }
}

impl ConnectorHealth {
    pub fn has_failure(&self) -> bool {
        matches!(self, ConnectorHealth::Failed | ConnectorHealth::FailedTasks(_))
    }
}

impl fmt::Display for ConnectorHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectorHealth::Failed => f.write_str("failed"),
            ConnectorHealth::FailedTasks(count) => write!(f, "{} failed", counted(*count, "task")),
            ConnectorHealth::NoTasks => f.write_str("no tasks"),
            ConnectorHealth::NotRunning(state) => f.write_str(&state.to_lowercase()),
            ConnectorHealth::Running => f.write_str("running"),
        }
    }
}

/// A verb phrase that the connector's name completes, such as `restart task 0 of connector`.
impl fmt::Display for ConnectorAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectorAction::Pause => f.write_str("pause connector"),
            ConnectorAction::Resume => f.write_str("resume connector"),
            ConnectorAction::Restart => f.write_str("restart connector"),
            ConnectorAction::RestartFailed => f.write_str("restart the failed instances of connector"),
            ConnectorAction::RestartTask(id) => write!(f, "restart task {id} of connector"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(connector: &str, tasks: &[&str]) -> String {
        let instance = |state: &str| InstanceStatus { state: state.into(), ..InstanceStatus::default() };
        let tasks = tasks.iter().map(|state| ConnectorTask { id: 0, instance: instance(state) }).collect();
        ConnectorStatus { instance: instance(connector), tasks, ..ConnectorStatus::default() }.health().to_string()
    }

    #[test]
    fn a_connector_is_running_only_if_all_its_tasks_are() {
        assert_eq!(health("RUNNING", &["RUNNING", "RUNNING"]), "running");
        assert_eq!(health("RUNNING", &["RUNNING", "UNASSIGNED"]), "unassigned");
        assert_eq!(health("RUNNING", &[]), "no tasks");
        assert_eq!(health("STOPPED", &[]), "stopped");
        assert_eq!(health("PAUSED", &["PAUSED", "FAILED"]), "1 task failed");
        assert_eq!(health("FAILED", &["RUNNING"]), "failed");
    }
}
