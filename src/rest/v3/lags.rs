//! A consumer group's lag in each partition for which it has committed an offset.
//!
//! `lag = max(0, last stable offset - committed offset)`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::call::{CallOutcome, ClusterCall, not_found, refused};
use super::groups::{group_in_path, group_link, lag_link};
use super::partitions::LOG_END;
use super::resources::{ResourceJson, ResourceList};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_client::{GroupMembership, IsolationLevel, MemberDescription, PartitionName};
use ottla_web::WebError;

const LAG: &str = "KafkaConsumerLag";

/// The position of a group in one partition.
struct PartitionLag<'a> {
    of: PartitionName,
    /// The member that is assigned the partition now.
    member: Option<&'a MemberDescription>,
    committed: Offset,
    end: Offset,
}

pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let group = group_in_path(&call).await?;
    let lags = lags(&call, &group, None).await?;
    Ok(ResourceList::new(LAG, &group_link(&call).below("lags")).into_response(lags.iter().map(|it| it.json(&call))))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    let partition = PartitionName::new(call.name("topic"), call.number("partition")?);
    let group = group_in_path(&call).await?;
    Ok(lags(&call, &group, Some(&partition)).await?.first().ok_or_else(not_found)?.json(&call).into_response())
}

pub(super) async fn summarize(call: ClusterCall) -> CallOutcome {
    let group = group_in_path(&call).await?;
    let lags = lags(&call, &group, None).await?;
    let worst = lags.first().ok_or_else(not_found)?;
    let link = group_link(&call);
    let (consumer_id, instance_id, client_id) = worst.consumer();
    let consumer = worst.member.map_or_else(|| link.below("consumers"), |member| link.one("consumer", &member.id).url);
    let summary = call
        .resource("KafkaConsumerGroupLagSummary", &link.part("lag-summary"))
        .with("consumer_group_id", call.name("group"))
        .with("max_lag", worst.records())
        .with("total_lag", lags.iter().map(PartitionLag::records).fold(0, i64::saturating_add))
        .with("max_lag_consumer_id", consumer_id)
        .link("max_lag_consumer", consumer)
        .with("max_lag_client_id", client_id)
        .with("max_lag_instance_id", instance_id)
        .with("max_lag_topic_name", &worst.of.topic)
        .with("max_lag_partition_id", worst.of.partition)
        .link("max_lag_partition", call.cluster.partition(&worst.of.topic, worst.of.partition).url);
    Ok(summary.into_response())
}

/// The lags in all partitions or in `only` one, the largest first. It is an error if there is none.
async fn lags<'a>(
    call: &ClusterCall,
    group: &'a GroupMembership,
    only: Option<&PartitionName>,
) -> Result<Vec<PartitionLag<'a>>, WebError> {
    let mut committed = call.client.group_offsets(&group.listing.id).await.map_err(refused)?;
    committed.retain(|partition, _| only.is_none_or(|only| only == partition));
    let requested = committed.keys().map(|partition| (partition.clone(), LOG_END)).collect();
    let ends = call.client.offsets_at(&requested, IsolationLevel::Committed).await;
    let mut members = BTreeMap::new();
    for member in &group.members {
        members.extend(member.assignment.iter().map(|partition| (partition, member)));
    }
    let mut lags = Vec::with_capacity(ends.len());
    for (of, end) in ends {
        match end {
            Ok(end) => {
                lags.push(PartitionLag { member: members.get(&of).copied(), committed: committed[&of], end, of })
            }
            // The topic was deleted after the commit.
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {}
            Err(error) => return Err(refused(error)),
        }
    }
    lags.sort_by_key(|lag| Reverse(lag.records()));
    if lags.is_empty() {
        return Err(WebError::new(404, "Consumer group offsets could not be found."));
    }
    Ok(lags)
}

impl PartitionLag<'_> {
    fn records(&self) -> i64 {
        (self.end - self.committed).max(0)
    }

    /// The member's id, instance id and client id; empty without a member.
    fn consumer(&self) -> (&str, Option<&str>, &str) {
        self.member.map_or(("", None, ""), |it| (&it.id, it.instance_id.as_deref(), &it.client_id))
    }

    fn json(&self, call: &ClusterCall) -> ResourceJson {
        let (consumer_id, instance_id, client_id) = self.consumer();
        call.resource(LAG, &lag_link(call, &self.of))
            .with("consumer_group_id", call.name("group"))
            .with("topic_name", &self.of.topic)
            .with("partition_id", self.of.partition)
            .with("consumer_id", consumer_id)
            .with("instance_id", instance_id)
            .with("client_id", client_id)
            .with("current_offset", self.committed)
            .with("log_end_offset", self.end)
            .with("lag", self.records())
    }
}
