//! The records that wait in a delay topic or in a share group, from the leaders of their partitions.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_admin::delays::{
    DelayedPartition, DelaysRequest, ShareProblem, ShareProblemsRequest, ShareRetries, ShareRetriesRequest,
};

/// The delivery of a delay topic. The sums are `None` unless every partition has reported them.
#[derive(Debug, Serialize)]
pub struct DelayOverview {
    pub target: String,
    /// No partition that was reported delivers.
    pub paused: bool,
    pub waiting: Option<i64>,
    /// In milliseconds since 1970. Also `None` if nothing waits.
    pub next_due_ms: Option<i64>,
    /// How long the most overdue record has been due.
    pub lateness_ms: Option<i64>,
    /// The different problems of its partitions.
    pub problems: Vec<String>,
    pub partitions: Vec<DelayedPartition>,
}

/// `None` if no broker delivers from this topic, which has `count` partitions.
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
    // Partition leaders do not learn that a group was deleted. ListGroups would wait for a broker that is silent.
    if !problems.is_empty()
        && gathered.silent.is_empty()
        && let Ok(groups) = client.list_groups().await
    {
        problems.retain(|group, _| groups.binary_search_by(|listed| listed.id.cmp(group)).is_ok());
    }
    Ok(problems)
}
