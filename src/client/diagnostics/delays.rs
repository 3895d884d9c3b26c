//! Reports the records that are waiting in a delay topic or a share group, by querying the partition leaders.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::delays::{
    DelayedPartition, DelaysRequest, ShareProblem, ShareProblemsRequest, ShareRetries, ShareRetriesRequest,
};

/// The delivery status of a delay topic. The totals are `None` unless every partition has reported its values.
#[derive(Debug, Serialize)]
pub struct DelayOverview {
    pub target: String,
    /// True if all reported partitions are paused.
    pub paused: bool,
    pub waiting: Option<i64>,
    /// In milliseconds since the Unix epoch. Also `None` if no record is waiting.
    pub next_due_ms: Option<i64>,
    /// How long the most overdue record has been due.
    pub lateness_ms: Option<i64>,
    /// The distinct problems of the topic's partitions.
    pub problems: Vec<String>,
    pub partitions: Vec<DelayedPartition>,
}

/// Returns the delivery status of a topic with `count` partitions, or `None` if no broker delivers from it.
pub async fn delay_overview(
    client: &KafkaClient,
    topic: &str,
    count: usize,
) -> Result<Option<DelayOverview>, ClientError> {
    let responses = client.ask_all(&DelaysRequest { topic: topic.to_owned() }).await?.answers;
    let mut partitions = Vec::from_iter(responses.into_iter().flat_map(|(_, partitions)| partitions));
    // During a leader change, two brokers may report a partition.
    partitions.sort_by_key(|delayed| delayed.partition);
    partitions.dedup_by_key(|delayed| delayed.partition);
    // Commands print the overview as JSON, and the cursor is not a stable interface.
    partitions.iter_mut().for_each(|delayed| delayed.progress = None);
    let Some(target) = partitions.first().map(|first| first.target.clone()) else { return Ok(None) };
    let waiting = partitions.iter().map(|it| it.waiting).sum::<Option<i64>>().filter(|_| partitions.len() >= count);
    let mut problems = Vec::from_iter(partitions.iter().filter_map(|delayed| delayed.problem.clone()));
    problems.sort_unstable();
    problems.dedup();
    Ok(Some(DelayOverview {
        target,
        paused: partitions.iter().all(|it| it.paused),
        waiting,
        next_due_ms: waiting.and(partitions.iter().filter_map(|delayed| delayed.next_due_ms).min()),
        lateness_ms: waiting.and(partitions.iter().filter_map(|delayed| delayed.lateness_ms).max()),
        problems,
        partitions,
    }))
}

/// The retries of a share group on the brokers that respond.
pub async fn share_retries(client: &KafkaClient, group: &str) -> Result<ShareRetries, ClientError> {
    let gathered = client.ask_all(&ShareRetriesRequest { group: group.to_owned() }).await?;
    let is_complete = gathered.silent.is_empty() && gathered.answers.iter().all(|(_, retries)| retries.is_complete);
    let mut sum = ShareRetries { is_complete, ..ShareRetries::default() };
    gathered.answers.into_iter().for_each(|(_, retries)| sum.add(retries));
    Ok(sum)
}

/// The most severe recent problem of each share group that has one, on the brokers that respond and report problems.
pub async fn share_problems(
    client: &KafkaClient,
    topic: Option<&str>,
) -> Result<BTreeMap<String, ShareProblem>, ClientError> {
    let gathered = match client.ask_all(&ShareProblemsRequest { topic: topic.map(str::to_owned) }).await {
        Err(error) if error.lacks_facts() => return Ok(BTreeMap::new()),
        gathered => gathered?,
    };
    let mut problems = BTreeMap::new();
    for (group, problem) in gathered.answers.into_iter().flat_map(|(_, problems)| problems) {
        let worst = problems.entry(group).or_insert(problem);
        *worst = problem.max(*worst);
    }
    // Partition leaders are not notified when a group is deleted. ListGroups would block on an unresponsive broker.
    if !problems.is_empty()
        && gathered.silent.is_empty()
        && let Ok(groups) = client.list_groups().await
    {
        problems.retain(|group, _| groups.binary_search_by(|listed| listed.id.cmp(group)).is_ok());
    }
    Ok(problems)
}
