//! Lists, describes and changes the connectors of the configured Connect clusters.
//!
//! Every operation begins with the list of all connectors. A worker serves it from memory even during a rebalance, and
//! it pairs each trace with the configuration whose secrets the trace may contain.
//!
//! Invariant: a name becomes part of a path only if the worker has listed it, and only as one percent-encoded segment.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::redaction::TraceRedactor;
use crate::responses::{RawActiveTopics, RawConnector, RawConnectors, RawInstance, RawStatus};
use crate::visibility::is_visible;
use crate::workers::{ConnectWorkers, WorkerSession};
use ottla_admin::connect::{
    ChangeConnector, ConnectorAction, ConnectorChange, ConnectorDetails, ConnectorList, ConnectorSetting,
    ConnectorStatus, ConnectorTask, ConnectorTopic, DescribeConnector, InstanceStatus, ListConnectors,
    UnavailableCluster, WORKER_ERROR,
};
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::Config;
use ottla_config::connect::{ConnectSettings, connect_clusters};
use ottla_peer::web::Method;

const LIST_PATH: &str = "/connectors?expand=status&expand=info";
/// With this key, a sink may read from any Kafka cluster.
const BOOTSTRAP_OVERRIDE: &str = "consumer.override.bootstrap.servers";
/// The traces of one connector that a response includes.
const TRACES_MAX: usize = 100;
/// Of a state, a type or a worker's ID.
const LABEL_CHARS_MAX: usize = 300;

/// The Connect clusters of a broker. Without any, it is an empty vector.
pub struct ConnectClusters(Vec<ConnectWorkers>);

/// The client of an admin request, whose permission for that request has been checked.
pub struct ConnectCaller {
    /// Whose share of the limits the request uses.
    pub owner: Arc<str>,
    /// The ID of the Kafka cluster that the client is connected to.
    pub kafka_cluster_id: String,
    /// Whether it may see configurations and traces.
    pub may_see_config: bool,
}

impl ConnectClusters {
    pub fn new(env: &Env, config: &Config) -> ConnectClusters {
        let clusters = connect_clusters(config).into_iter();
        ConnectClusters(clusters.map(|settings| ConnectWorkers::new(env, settings, config.java())).collect())
    }

    pub fn names(&self) -> Vec<String> {
        self.0.iter().map(|workers| workers.settings.name.clone()).collect()
    }

    /// Queries the clusters concurrently. One that fails does not fail the request.
    pub async fn list(&self, caller: &ConnectCaller, request: &ListConnectors) -> Result<ConnectorList, ApiError> {
        let selected = match &request.cluster {
            Some(name) => std::slice::from_ref(self.select(Some(name))?),
            None => &self.0[..],
        };
        let outcomes = join_all(selected.iter().map(|workers| list_cluster(workers, caller))).await;
        let mut list = ConnectorList::default();
        for (workers, outcome) in selected.iter().zip(outcomes) {
            let cluster = workers.settings.name.clone();
            match outcome {
                Ok(connectors) => list.connectors.extend(connectors),
                Err(error) => list.unavailable.push(UnavailableCluster { cluster, error: error.message }),
            }
        }
        Ok(list)
    }

    pub async fn describe(
        &self,
        caller: &ConnectCaller,
        request: &DescribeConnector,
    ) -> Result<ConnectorDetails, ApiError> {
        let workers = self.select(request.cluster.as_deref())?;
        let settings = &*workers.settings;
        let session = workers.session(&caller.owner).await?;
        let connector = find(&session, settings, &request.name).await?;
        let active = active_topics(&session, &request.name).await;
        let is_foreign = is_foreign(&session, caller);
        drop(session);

        let status = status_of(settings, &request.name, &connector, is_foreign);
        let mut details = ConnectorDetails { status, ..ConnectorDetails::default() };
        let mut topics = subscribed_topics(settings, &connector);
        match active {
            Ok(active) => topics.extend(active),
            Err(why) => details.notes.push(format!("The list of topics may be incomplete ({why})")),
        }
        details.topics = topics.into_iter().map(|name| ConnectorTopic { name, lag: None }).collect();
        if is_foreign {
            details.notes.push("The workers of this connector belong to another Kafka cluster".into());
        } else if connector.setting(BOOTSTRAP_OVERRIDE).is_some() {
            details.notes.push(format!("The lag is unknown, because the connector sets {BOOTSTRAP_OVERRIDE}"));
        }
        if caller.may_see_config {
            add_config_and_traces(&mut details, settings, &connector);
        } else {
            details.notes.push("The configuration and traces require DescribeConfigs permission on the cluster".into());
        }
        Ok(details)
    }

    /// Passes a line to `log` if the change was accepted, or may have been.
    pub async fn change(
        &self,
        caller: &ConnectCaller,
        request: &ChangeConnector,
        log: &(dyn Fn(&str) + Sync),
    ) -> Result<ConnectorChange, ApiError> {
        let ChangeConnector { name, action, .. } = request;
        let workers = self.select(request.cluster.as_deref())?;
        let cluster = workers.settings.name.clone();
        let change = format!("{action} {name:?} in Connect cluster {cluster}");
        let failure = |code, why: &str| ApiError::new(code, format!("cannot {change}: {why}"));
        let session = workers.session(&caller.owner).await?;
        let connector = find(&session, &workers.settings, name).await?;
        let status = status_of(&workers.settings, name, &connector, false);
        match action {
            ConnectorAction::RestartTask(id) if !status.tasks.iter().any(|task| task.id == *id) => {
                return Err(failure(ErrorCode::ResourceNotFound, "the connector has no such task"));
            }
            ConnectorAction::RestartFailed if !status.health().has_failure() => {
                return Ok(ConnectorChange { cluster, name: name.clone(), requested: false });
            }
            _ => {}
        }

        let path = verified_path(&session, name).await.map_err(|error| failure(error.code, &error.message))?;
        let (method, suffix) = endpoint(*action);
        let status = session.send(method, &format!("{path}/{suffix}")).await.map_err(|why| {
            log(&format!("sent a request to {change}, with an unknown outcome"));
            ApiError::new(WORKER_ERROR, format!("the request to {change} may or may not have taken effect: {why}"))
        })?;
        if !(200..300).contains(&status) {
            return Err(failure(WORKER_ERROR, &workers.rejection(status)));
        }
        log(&format!("requested to {change}"));
        // Before KIP-745, workers ignore the parameters of a restart.
        if status == 204 && matches!(action, ConnectorAction::Restart | ConnectorAction::RestartFailed) {
            let why = "workers before Kafka 3.0 restart only the connector itself; restart each task separately";
            return Err(failure(WORKER_ERROR, why));
        }
        Ok(ConnectorChange { cluster, name: name.clone(), requested: true })
    }

    fn select(&self, name: Option<&str>) -> Result<&ConnectWorkers, ApiError> {
        let names = || self.names().join(", ");
        match (name, &self.0[..]) {
            (_, []) => Err(ApiError::new(ErrorCode::InvalidRequest, "ottla.connect.urls is not set on this broker")),
            (None, [only]) => Ok(only),
            (None, _) => {
                let message = format!("there are several Connect clusters; specify one of: {}", names());
                Err(ApiError::new(ErrorCode::InvalidRequest, message))
            }
            (Some(name), all) => all.iter().find(|workers| workers.settings.name == name).ok_or_else(|| {
                let message = format!("there is no Connect cluster {name:?}; specify one of: {}", names());
                ApiError::new(ErrorCode::ResourceNotFound, message)
            }),
        }
    }
}

async fn list_cluster(workers: &ConnectWorkers, caller: &ConnectCaller) -> Result<Vec<ConnectorStatus>, ApiError> {
    let session = workers.session(&caller.owner).await?;
    let connectors: RawConnectors = session.require(LIST_PATH).await?;
    let is_foreign = is_foreign(&session, caller);
    Ok(connectors.iter().map(|(name, connector)| status_of(&workers.settings, name, connector, is_foreign)).collect())
}

async fn find(session: &WorkerSession<'_>, cluster: &ConnectSettings, name: &str) -> Result<RawConnector, ApiError> {
    let mut connectors: RawConnectors = session.require(LIST_PATH).await?;
    connectors.remove(name).ok_or_else(|| {
        let message = format!("connector {name:?} does not exist in Connect cluster {}", cluster.name);
        ApiError::new(ErrorCode::ResourceNotFound, message)
    })
}

/// True if the workers report another Kafka cluster. A group of the same name here, such as a mirrored one, then says
/// nothing about their lag.
fn is_foreign(session: &WorkerSession<'_>, caller: &ConnectCaller) -> bool {
    session.kafka_cluster_id.as_ref().is_some_and(|id| *id != caller.kafka_cluster_id)
}

async fn active_topics(session: &WorkerSession<'_>, name: &str) -> Result<Vec<String>, String> {
    let path = format!("{}/topics", path_of(name)?);
    let mut by_name: RawActiveTopics = session.read(&path).await.map_err(|failure| match failure.status {
        Some(403) => "topic.tracking.enable is false on the workers, or access is denied".to_owned(),
        _ => failure.message,
    })?;
    by_name.remove(name).map(|active| active.topics).ok_or_else(|| "the worker did not report them".into())
}

/// A proxy may decode a slash, or drop what follows a semicolon, so that the path means another connector or a task.
/// For a name with such characters, the worker must confirm which connector the path means.
async fn verified_path(session: &WorkerSession<'_>, name: &str) -> Result<String, ApiError> {
    let path = path_of(name).map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?;
    if !path.contains('%') {
        return Ok(path);
    }
    match session.read::<RawStatus>(&format!("{path}/status")).await {
        Ok(status) if status.name == name => Ok(path),
        Err(failure) if !matches!(failure.status, Some(200 | 400 | 404)) => {
            Err(ApiError::new(WORKER_ERROR, failure.message))
        }
        _ => Err(ApiError::new(ErrorCode::InvalidRequest, "the worker or a proxy does not accept this name in a URL")),
    }
}

/// Servers and proxies resolve `.` and `..` however they are encoded.
fn path_of(name: &str) -> Result<String, String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    if name.is_empty() || name.split(['/', '\\', ';']).any(|part| matches!(part, "." | "..")) {
        return Err("this name cannot be part of a URL".into());
    }
    Ok(format!("/connectors/{}", utf8_percent_encode(name, RESERVED)))
}

/// The method, and what follows the connector's path.
fn endpoint(action: ConnectorAction) -> (Method, String) {
    match action {
        ConnectorAction::Pause => (Method::PUT, "pause".into()),
        ConnectorAction::Resume => (Method::PUT, "resume".into()),
        ConnectorAction::Restart => (Method::POST, "restart?includeTasks=true&onlyFailed=false".into()),
        ConnectorAction::RestartFailed => (Method::POST, "restart?includeTasks=true&onlyFailed=true".into()),
        ConnectorAction::RestartTask(id) => (Method::POST, format!("tasks/{id}/restart")),
    }
}

/// Without traces.
fn status_of(settings: &ConnectSettings, name: &str, connector: &RawConnector, is_foreign: bool) -> ConnectorStatus {
    let label = |text: &str| text.chars().take(LABEL_CHARS_MAX).collect::<String>();
    let instance = |raw: &RawInstance| InstanceStatus {
        state: label(&raw.state),
        worker: label(raw.worker_id.as_deref().unwrap_or_default()),
        trace: None,
    };
    let unknown = || InstanceStatus { state: "UNKNOWN".into(), ..InstanceStatus::default() };
    let raw = connector.status.as_ref();
    let tasks = raw.iter().flat_map(|raw| &raw.tasks);
    let mut tasks = Vec::from_iter(tasks.map(|task| ConnectorTask { id: task.id, instance: instance(task) }));
    tasks.sort_by_key(|task| task.id);
    let kind = label(raw.and_then(|raw| raw.kind.as_deref()).unwrap_or("unknown"));
    let is_here = !is_foreign && connector.setting(BOOTSTRAP_OVERRIDE).is_none();
    ConnectorStatus {
        cluster: settings.name.clone(),
        name: name.to_owned(),
        group: group_of(settings, name, connector).filter(|_| kind == "sink" && is_here),
        kind,
        class: literal_setting(settings, connector, "connector.class").map(label),
        instance: raw.map_or_else(unknown, |raw| instance(&raw.connector)),
        tasks,
        lag: None,
    }
}

fn group_of(settings: &ConnectSettings, name: &str, connector: &RawConnector) -> Option<String> {
    const OVERRIDE: &str = "consumer.override.group.id";
    match connector.setting(OVERRIDE) {
        Some(_) => literal_setting(settings, connector, OVERRIDE).map(str::to_owned),
        None => connector.config().map(|_| format!("connect-{name}")),
    }
}

/// Connect tracks a sink's topic only after its first record, so a sink that fails at once has no active topics.
fn subscribed_topics(settings: &ConnectSettings, connector: &RawConnector) -> BTreeSet<String> {
    let is_sink = connector.status.as_ref().is_some_and(|status| status.kind.as_deref() == Some("sink"));
    let list = literal_setting(settings, connector, "topics").filter(|_| is_sink).unwrap_or_default();
    list.split(',').map(str::trim).filter(|topic| !topic.is_empty()).map(str::to_owned).collect()
}

/// A value that may be shown, and that no config provider replaces.
fn literal_setting<'a>(settings: &ConnectSettings, connector: &'a RawConnector, key: &str) -> Option<&'a str> {
    connector.setting(key).filter(|value| is_visible(key, value, &settings.visible_keys) && !value.contains("${"))
}

fn add_config_and_traces(details: &mut ConnectorDetails, settings: &ConnectSettings, connector: &RawConnector) {
    let entries = connector.config().into_iter().flatten().filter_map(|(key, value)| Some((key, value.as_ref()?)));
    let shown = entries.map(|(key, value)| ConnectorSetting {
        key: key.clone(),
        value: is_visible(key, value, &settings.visible_keys).then(|| value.clone()),
    });
    details.config = Some(shown.collect());

    let Some(raw) = &connector.status else { return };
    let mut tasks = Vec::from_iter(&raw.tasks);
    // As `details` has them.
    tasks.sort_by_key(|task| task.id);
    let traces = std::iter::once(&raw.connector).chain(tasks).map(|instance| instance.trace.as_deref());
    let status = &mut details.status;
    let instances = std::iter::once(&mut status.instance).chain(status.tasks.iter_mut().map(|it| &mut it.instance));
    let traced = Vec::from_iter(instances.zip(traces).filter_map(|(instance, trace)| Some((instance, trace?))));
    if traced.is_empty() {
        return;
    }
    if traced.len() > TRACES_MAX {
        details.notes.push(format!("Only the first {TRACES_MAX} of {} traces are shown", traced.len()));
    }
    let redactor = TraceRedactor::new(connector.config(), settings);
    details.notes.extend(redactor.note().map(str::to_owned));
    for (instance, trace) in traced.into_iter().take(TRACES_MAX) {
        instance.trace = Some(redactor.redact(trace));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_segment_or_is_rejected() {
        assert_eq!(path_of("my.sink-1").unwrap(), "/connectors/my.sink-1");
        assert_eq!(path_of("a/b c?d#e%2F\n").unwrap(), "/connectors/a%2Fb%20c%3Fd%23e%252F%0A");
        for name in ["", ".", "..", "../admin", "a/../b", "a\\..\\b", "..;x"] {
            assert!(path_of(name).is_err(), "{name}");
        }
    }
}
