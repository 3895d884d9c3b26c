//! The refusals recorded by all brokers, merged.

use std::cmp::Reverse;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::UnresponsiveNode;
use ottla_admin::refusals::{RefusalsRequest, RejectedRequest};

#[derive(Clone, Debug, Serialize)]
pub struct ClusterRefusals {
    /// Most recent first. Requests that are now allowed come last.
    pub refusals: Vec<RejectedRequest>,
    /// When the longest-running node started counting.
    pub since_ms: i64,
    /// False if these are only the caller's own refusals, because it lacks Describe on the cluster.
    pub is_everybodys: bool,
    /// The number of refusals that the nodes had no space to record.
    pub left_out: u64,
    pub silent: Vec<UnresponsiveNode>,
}

impl KafkaClient {
    /// Returns the requests that the brokers have rejected since they started, with the reasons.
    pub async fn refusals(&self) -> Result<ClusterRefusals, ClientError> {
        let gathered = self.ask_all(&RefusalsRequest {}).await?;
        let nodes = || gathered.answers.iter().map(|(_, node)| node);
        Ok(ClusterRefusals {
            since_ms: nodes().map(|node| node.since_ms).min().unwrap_or(0),
            is_everybodys: nodes().all(|node| node.is_everybodys),
            left_out: nodes().map(|node| node.left_out).sum(),
            refusals: joined(gathered.answers.into_iter().flat_map(|(_, node)| node.refusals).collect()),
            silent: gathered.silent,
        })
    }
}

/// Merges matching rows across nodes and hosts, keeping the reason of the most recent one.
fn joined(mut parts: Vec<RejectedRequest>) -> Vec<RejectedRequest> {
    fn key(row: &RejectedRequest) -> [&String; 6] {
        [&row.principal, &row.client_id, &row.api, &row.resource_type, &row.resource, &row.error]
    }
    parts.sort_by(|a, b| (key(a), a.is_allowed_now, b.last_ms).cmp(&(key(b), b.is_allowed_now, a.last_ms)));
    let mut rows: Vec<RejectedRequest> = Vec::new();
    for part in parts {
        let Some(row) = rows.last_mut().filter(|row| key(row) == key(&part)) else {
            rows.push(part);
            continue;
        };
        row.count += part.count;
        row.first_ms = row.first_ms.min(part.first_ms);
        row.last_ms = row.last_ms.max(part.last_ms);
        row.hosts.extend(part.hosts);
        row.nodes.extend(part.nodes);
    }
    for row in &mut rows {
        row.hosts.sort();
        row.hosts.dedup();
        row.nodes.sort_unstable();
        row.nodes.dedup();
    }
    rows.sort_by_key(|row| (row.is_allowed_now, Reverse(row.last_ms)));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_several_nodes_have_the_latest_reason() {
        let row = |resource: &str, node, at_ms: i64| RejectedRequest {
            resource: resource.into(),
            count: 2,
            first_ms: at_ms,
            last_ms: at_ms,
            hosts: vec!["h".into()],
            nodes: vec![node],
            reason: at_ms.to_string(),
            ..Default::default()
        };
        let allowed = RejectedRequest { is_allowed_now: true, ..row("c", 1, 9) };
        let both = RejectedRequest { count: 4, first_ms: 1, nodes: vec![1, 2], ..row("b", 2, 7) };
        let parts = vec![allowed.clone(), row("b", 1, 1), row("a", 1, 5), row("b", 2, 7)];
        assert_eq!(joined(parts), [both, row("a", 1, 5), allowed]);
    }
}
