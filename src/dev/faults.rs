//! The JSON format of the fault injection API: request bodies, and the representation of a fault in responses.
//!
//! Invariant: a field that is unknown, or that does not apply to its fault, is rejected.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::{DevCluster, FaultRejection};
use ottla_api::faults::{FaultEffect, InjectedFault, RequestFault};
use ottla_api::table::APIS;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, check_topic_name};

/// Authentication completes before faults are applied to requests.
const SASL_APIS: [&str; 2] = ["SaslHandshake", "SaslAuthenticate"];

/// The body of `error`, `delay` and `drop`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestFaultSpec {
    api: String,
    /// An error name or a numeric error code.
    error: Option<serde_json::Value>,
    ms: Option<u32>,
    /// The number of requests to affect; `None` means all until the faults are cleared.
    #[serde(default = "once")]
    count: Option<u32>,
    topic: Option<String>,
    node: Option<i32>,
    client_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaderFaultSpec {
    pub topic: String,
    pub partition: Option<PartitionIndex>,
    pub node: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StopFaultSpec {
    pub node: i32,
    pub abrupt: Option<bool>,
}

/// The body of a fault that targets one node or all nodes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeFaultSpec {
    pub node: Option<i32>,
}

#[derive(Serialize)]
pub(crate) struct FaultView {
    id: u64,
    kind: &'static str,
    api: &'static str,
    error: Option<&'static str>,
    ms: Option<u128>,
    topic: Option<String>,
    node: Option<i32>,
    client_id: Option<String>,
    left: Option<u32>,
    hits: u64,
}

/// Parses a request body. An empty body is treated as an empty object.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, FaultRejection> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    serde_json::from_slice(body).map_err(|wrong| FaultRejection::Invalid(format!("invalid request body: {wrong}")))
}

impl RequestFaultSpec {
    /// Validates the spec and builds the fault. `kind` is the last path segment of the route.
    pub(crate) fn fault(self, kind: &str, cluster: &DevCluster) -> Result<RequestFault, FaultRejection> {
        let node = self.node.map(|id| cluster.node(id)).transpose()?;
        let checked = || match self.count {
            Some(0) => {
                Err("count: expected 1 or more, or null to affect all requests until the faults are cleared".into())
            }
            _ => Ok((api_key(&self.api)?, self.effect(kind)?)),
        };
        let (api_key, effect) = checked().map_err(FaultRejection::Invalid)?;
        Ok(RequestFault { api_key, effect, node, client_id: self.client_id, left: self.count })
    }

    fn effect(&self, kind: &str) -> Result<FaultEffect, String> {
        match (kind, &self.error, self.ms, &self.topic) {
            ("error", Some(error), None, topic) => {
                topic.as_deref().map_or(Ok(()), check_topic_name).map_err(|why| format!("topic: {why}"))?;
                let code = error_code(&error.as_str().map_or_else(|| error.to_string(), str::to_owned))?;
                Ok(FaultEffect::Error { code, topic: topic.clone() })
            }
            ("delay", None, Some(ms), None) => Ok(FaultEffect::Delay(Duration::from_millis(ms.into()))),
            ("drop", None, None, None) => Ok(FaultEffect::Drop),
            ("error", ..) => {
                Err("the `error` action requires the field `error` and does not accept the field `ms`".into())
            }
            ("delay", ..) => {
                Err("the `delay` action requires the field `ms` and does not accept `error` or `topic`".into())
            }
            _ => Err("the `drop` action does not accept the fields `error`, `ms` or `topic`".into()),
        }
    }
}

impl From<InjectedFault> for FaultView {
    fn from(InjectedFault { id, fault, hits }: InjectedFault) -> FaultView {
        let RequestFault { api_key, effect, node, client_id, left } = fault;
        let (kind, error, ms, topic) = match effect {
            FaultEffect::Error { code, topic } => ("error", Some(code.name()), None, topic),
            FaultEffect::Delay(delay) => ("delay", None, Some(delay.as_millis()), None),
            FaultEffect::Drop => ("drop", None, None, None),
        };
        let api = APIS.iter().find(|api| api.key == api_key).map_or("", |api| api.name);
        FaultView { id, kind, api, error, ms, topic, node: node.map(|node| node.0), client_id, left, hits }
    }
}

fn once() -> Option<u32> {
    Some(1)
}

fn api_key(given: &str) -> Result<i16, String> {
    let of_clients = APIS.iter().filter(|api| api.scope.covers(false) && !SASL_APIS.contains(&api.name));
    let found = look_up(given, of_clients.map(|api| (api.name, api.key)));
    found.map_err(|nearest| {
        format!("api: {given:?} is not an API that supports fault injection; the closest match is {nearest}")
    })
}

fn error_code(given: &str) -> Result<ErrorCode, String> {
    let errors = ErrorCode::ALL.iter().filter(|code| code.is_error());
    let found = look_up(given, errors.map(|code| (code.name(), code.code()))).map(ErrorCode::from_code);
    found.map_err(|nearest| format!("error: {given:?} is not a Kafka protocol error; the closest match is {nearest}"))
}

/// Returns the number of the row that matches by number or by name, ignoring case, `_` and `-`. The error is the
/// closest name.
fn look_up(given: &str, rows: impl Iterator<Item = (&'static str, i16)> + Clone) -> Result<i16, &'static str> {
    let plain = |name: &str| name.trim().replace(['_', '-'], "").to_ascii_lowercase();
    let by_number = given.trim().parse().ok();
    let by_name = plain(given);
    let found = rows.clone().find(|(name, number)| Some(*number) == by_number || plain(name) == by_name);
    let nearest = || rows.map(|(name, _)| name).min_by_key(|name| strsim::damerau_levenshtein(&plain(name), &by_name));
    found.map(|(_, number)| number).ok_or_else(|| nearest().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_as_each_client_spells_them() {
        for name in ["NOT_LEADER_OR_FOLLOWER", "NotLeaderOrFollower", "not-leader-or-follower ", "6"] {
            assert_eq!(error_code(name), Ok(ErrorCode::NotLeaderOrFollower));
        }
        assert_eq!(error_code("-1"), Ok(ErrorCode::UnknownServerError));
        assert_eq!(["OffsetCommit", "offset_commit", "8"].map(api_key), [const { Ok(8) }; 3]);
    }

    #[test]
    fn a_wrong_name_is_refused_with_the_nearest() {
        assert!(api_key("Prodce").unwrap_err().ends_with("the closest match is Produce"));
        assert!(error_code("REQUEST_TIMEOUT").unwrap_err().ends_with("the closest match is REQUEST_TIMED_OUT"));
        assert!(["NONE", "0", "9999"].iter().all(|name| error_code(name).is_err()));
        assert!(["SaslHandshake", "BrokerHeartbeat"].iter().all(|name| api_key(name).is_err()));
    }
}
