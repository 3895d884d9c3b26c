//! Access to Kafka Connect connectors for the CLI and the console. A broker queries the workers, and this module adds
//! the consumer group lag of sink connectors.
//!
//! Invariant: a change is never retried.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::{StreamExt, stream};

use ottla_admin::AdminRequest;
use ottla_admin::connect::{
    ChangeConnector, ConnectorAction, ConnectorChange, ConnectorDetails, ConnectorList, ConnectorStatus,
    ConnectorTopic, DescribeConnector, ListConnectClusters, ListConnectors, WORKER_ERROR,
};
use ottla_admin::groups::GroupDetails;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::counted;
use ottla_client::{ClientError, Destination, KafkaClient, RetryPolicy};

/// The broker waits up to 25 seconds for the list of connectors, and as long for a change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(55);
/// Lag lookups give up quickly, because a connector's state matters most when Kafka is having trouble too.
const LAG_RETRIES: RetryPolicy = RetryPolicy { attempts_max: 2, ..RetryPolicy::DEFAULT };
const GROUPS_AT_ONCE: usize = 8;
/// The maximum number of tasks listed in the title of a failure.
const TASKS_NAMED_MAX: usize = 8;

/// Reaches the Connect clusters through one broker.
pub struct ConnectClient {
    client: KafkaClient,
    broker: BrokerId,
    /// The names of the Connect clusters; never empty.
    pub clusters: Vec<String>,
}

#[derive(Debug)]
pub enum ConnectError {
    /// No worker is configured.
    Disabled,
    /// The brokers are Apache Kafka, or run an earlier version of Ottla.
    Unsupported,
    /// The broker's explanation, with [`WORKER_ERROR`] if the workers are the cause.
    Rejected(ErrorCode, String),
    Client(ClientError),
}

/// A failure of the connector itself, or of the tasks that share one stack trace.
pub struct ConnectorFailure<'a> {
    /// Empty for the connector itself.
    pub tasks: Vec<u32>,
    pub trace: Option<&'a str>,
}

impl ConnectClient {
    /// Connects through the first broker that has Connect workers configured.
    pub async fn through_any_broker(client: &KafkaClient) -> Result<ConnectClient, ConnectError> {
        let responses = client.ask_all(&ListConnectClusters {}).await?;
        match (responses.answers.into_iter().find(|(_, clusters)| !clusters.is_empty()), responses.silent.first()) {
            (Some((broker, clusters)), _) => {
                Ok(ConnectClient { client: client.clone(), broker: BrokerId(broker), clusters })
            }
            (None, None) => Err(ConnectError::Disabled),
            (None, Some(silent)) => {
                let message = format!("ottla.connect.urls is not set on any broker that responded; {}", silent.why);
                Err(ConnectError::Rejected(ErrorCode::BrokerNotAvailable, message))
            }
        }
    }

    pub async fn through(client: &KafkaClient, broker: BrokerId) -> Result<ConnectClient, ConnectError> {
        let clusters = client.ask(Destination::Node(broker), &ListConnectClusters {}).await?;
        if clusters.is_empty() {
            return Err(ConnectError::Disabled);
        }
        Ok(ConnectClient { client: client.clone(), broker, clusters })
    }

    /// The connectors of one cluster, or of all, without their lag.
    pub async fn list(&self, cluster: Option<&str>) -> Result<ConnectorList, ConnectError> {
        self.send(&ListConnectors { cluster: cluster.map(str::to_owned) }).await
    }

    /// Fills in the lag of the connectors that have one of these `groups`. A lag that cannot be read stays unknown.
    pub async fn add_lags(&self, connectors: &mut [ConnectorStatus], groups: BTreeSet<String>) {
        let client = self.client.with_retries(LAG_RETRIES);
        let client = &client;
        let lags = stream::iter(groups).map(|group: String| async move {
            let found = client.group_facts(&group).await.ok().flatten();
            (group, found.and_then(|found| found.overview.lag.offsets))
        });
        let lags: BTreeMap<String, Option<i64>> = lags.buffer_unordered(GROUPS_AT_ONCE).collect().await;
        for connector in connectors {
            connector.lag = connector.group.as_ref().and_then(|group| *lags.get(group)?);
        }
    }

    pub async fn describe(&self, cluster: Option<&str>, name: &str) -> Result<ConnectorDetails, ConnectError> {
        let request = DescribeConnector { cluster: cluster.map(str::to_owned), name: name.to_owned() };
        let mut details = self.send(&request).await?;
        let Some(group) = &details.status.group else { return Ok(details) };
        let found = self.client.with_retries(LAG_RETRIES).group_facts(group).await;
        match found {
            Ok(Some(found)) if !found.partitions.is_empty() => add_lag(&mut details, &found),
            Ok(_) => details.notes.push("The lag is unknown, because the connector has committed no offsets".into()),
            Err(error) => details.notes.push(format!("The lag is unknown: {error}")),
        }
        Ok(details)
    }

    pub async fn change(
        &self,
        cluster: Option<&str>,
        name: &str,
        action: ConnectorAction,
    ) -> Result<ConnectorChange, ConnectError> {
        self.send(&ChangeConnector { cluster: cluster.map(str::to_owned), name: name.to_owned(), action }).await
    }

    async fn send<R: AdminRequest>(&self, request: &R) -> Result<R::Answer, ConnectError> {
        let client = self.client.with_retries(RetryPolicy::NEVER).with_request_timeout(REQUEST_TIMEOUT);
        Ok(client.ask(Destination::Node(self.broker), request).await?)
    }
}

/// The message that reports a change, without a final period. Connect applies a change only after it has responded.
pub fn change_summary(action: ConnectorAction, change: &ConnectorChange) -> String {
    match change.requested {
        true => format!("Kafka Connect accepted the request to {action} {}", change.name),
        false => format!("Nothing was restarted, because neither connector {} nor a task has failed", change.name),
    }
}

/// The failures of a connector. Tasks with the same stack trace are grouped into one failure.
pub fn failures(connector: &ConnectorStatus) -> Vec<ConnectorFailure<'_>> {
    let mut failures: Vec<ConnectorFailure<'_>> = Vec::new();
    for task in connector.tasks.iter().filter(|task| task.instance.is_failed()) {
        let trace = task.instance.trace.as_deref();
        match failures.iter_mut().find(|failure| failure.trace == trace) {
            Some(failure) => failure.tasks.push(task.id),
            None => failures.push(ConnectorFailure { tasks: vec![task.id], trace }),
        }
    }
    if connector.instance.is_failed() {
        failures.insert(0, ConnectorFailure { tasks: Vec::new(), trace: connector.instance.trace.as_deref() });
    }
    failures
}

impl ConnectorFailure<'_> {
    /// The title of the failure, such as `Tasks 0, 2 failed`.
    pub fn title(&self) -> String {
        match &self.tasks[..] {
            [] => "The connector failed".into(),
            [id] => format!("Task {id} failed"),
            ids if ids.len() > TASKS_NAMED_MAX => format!("{} failed", counted(ids.len(), "task")),
            ids => format!("Tasks {} failed", Vec::from_iter(ids.iter().map(u32::to_string)).join(", ")),
        }
    }

    /// The innermost exception of the trace, with the first line of its message.
    pub fn root_cause(&self) -> Option<&str> {
        let trace = self.trace?;
        trace.lines().rev().find_map(|line| line.strip_prefix("Caused by: ")).or_else(|| trace.lines().next())
    }
}

fn add_lag(details: &mut ConnectorDetails, group: &GroupDetails) {
    details.status.lag = group.overview.lag.offsets;
    let mut lags: BTreeMap<String, Option<i64>> = BTreeMap::new();
    for partition in &group.partitions {
        let sum = lags.entry(partition.topic.clone()).or_insert(Some(0));
        *sum = sum.zip(partition.lag.offsets).map(|(sum, lag)| sum.saturating_add(lag));
    }
    // A sum of some partitions would understate the lag.
    if group.partitions_left_out > 0 {
        lags.values_mut().for_each(|lag| *lag = None);
    }
    for topic in details.topics.drain(..) {
        lags.entry(topic.name).or_default();
    }
    details.topics = lags.into_iter().map(|(name, lag)| ConnectorTopic { name, lag }).collect();
}

impl From<ClientError> for ConnectError {
    fn from(error: ClientError) -> ConnectError {
        use ErrorCode::{InvalidRequest, ResourceNotFound, ThrottlingQuotaExceeded};
        const EXPLAINED: [ErrorCode; 4] = [WORKER_ERROR, InvalidRequest, ResourceNotFound, ThrottlingQuotaExceeded];
        match error {
            _ if error.lacks_facts() => ConnectError::Unsupported,
            ClientError::Refused { refusal, .. } if EXPLAINED.contains(&refusal.code) => {
                ConnectError::Rejected(refusal.code, refusal.message)
            }
            other => ConnectError::Client(other),
        }
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectError::Disabled => f.write_str(
                "no Kafka Connect workers are configured: set ottla.connect.urls on the brokers, such as \
                 ottla.connect.urls=http://connect-1:8083, and restart them",
            ),
            ConnectError::Unsupported => f.write_str(
                "these brokers cannot query Kafka Connect: they are not Ottla, or run an earlier version; use the \
                 workers' REST API",
            ),
            ConnectError::Rejected(_, message) => f.write_str(message),
            ConnectError::Client(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for ConnectError {}
