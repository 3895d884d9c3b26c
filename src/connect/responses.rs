//! The parts of Kafka Connect's responses that Ottla reads. Pure.
//!
//! These types hold secrets, so they do not implement `Debug`.

use std::collections::BTreeMap;

use serde::Deserialize;

/// A connector's configuration. Connect allows null values.
pub(crate) type RawConfig = BTreeMap<String, Option<String>>;

/// `GET /connectors?expand=status&expand=info`, by name.
pub(crate) type RawConnectors = BTreeMap<String, RawConnector>;

/// `GET /connectors/NAME/topics`, by the connector's name.
pub(crate) type RawActiveTopics = BTreeMap<String, RawTopics>;

/// `GET /`.
#[derive(Deserialize)]
pub(crate) struct RawWorker {
    pub kafka_cluster_id: Option<String>,
}

/// Either part may be missing while the connector is created or deleted.
#[derive(Deserialize)]
pub(crate) struct RawConnector {
    pub status: Option<RawStatus>,
    pub info: Option<RawDefinition>,
}

#[derive(Deserialize)]
pub(crate) struct RawDefinition {
    pub config: RawConfig,
}

/// Also the response to `GET /connectors/NAME/status`.
#[derive(Deserialize)]
pub(crate) struct RawStatus {
    pub name: String,
    pub connector: RawInstance,
    pub tasks: Vec<RawInstance>,
    #[serde(rename = "type")]
    pub kind: Option<String>,
}

/// A connector or a task.
#[derive(Deserialize)]
pub(crate) struct RawInstance {
    /// Only a task has one.
    #[serde(default)]
    pub id: u32,
    pub state: String,
    pub worker_id: Option<String>,
    pub trace: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct RawTopics {
    pub topics: Vec<String>,
}

impl RawConnector {
    pub(crate) fn config(&self) -> Option<&RawConfig> {
        self.info.as_ref().map(|definition| &definition.config)
    }

    /// Trimmed, as Connect reads it.
    pub(crate) fn setting(&self, key: &str) -> Option<&str> {
        self.config()?.get(key)?.as_deref().map(str::trim)
    }
}
