//! A client that is in no group and commits offsets for one; also how every client finds a group's coordinator.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchResponse};
use rand::Rng;

use crate::checkers::groups::note as committed_note;
use crate::checkers::{TopicPartition, topic_partitions};
use crate::client::Client;
use crate::requests::{self, code, text, topic_name, version};
use crate::run_state::note;

/// Errors of a coordinator that clients retry.
pub const COORDINATOR_ERRORS: [i16; 3] =
    [code::COORDINATOR_LOADING, code::COORDINATOR_NOT_AVAILABLE, code::NOT_COORDINATOR];
/// Errors that end a membership.
pub const MEMBERSHIP_ERRORS: [i16; 3] = [code::ILLEGAL_GENERATION, code::UNKNOWN_MEMBER, code::REBALANCE];

/// The member that a commit comes from, and the coordinator that it goes to.
pub struct Membership {
    pub coordinator: usize,
    pub generation: i32,
    pub member_id: String,
}

/// Runs until the load is over.
pub async fn run(mut client: Client, group: &'static str) {
    if !client.topics_exist().await {
        return;
    }
    let mut coordinator = None;
    while client.run.is_loading() {
        let Some(node) = coordinator else {
            let any = client.any_broker();
            coordinator = find_coordinator(&mut client, any, group).await;
            client.rest(100).await;
            continue;
        };
        let tp = client.any_partition();
        let is_answered = if client.rng.random_range(0..100) < 70 {
            let no_member = Membership { coordinator: node, generation: -1, member_id: String::new() };
            commit(&mut client, group, tp, &no_member).await == Some(code::NONE)
        } else {
            fetch(&mut client, node, group).await.is_some()
        };
        if !is_answered {
            coordinator = None;
        }
        client.rest(200).await;
    }
}

/// Asks `node` for the coordinator of a group.
pub async fn find_coordinator(client: &mut Client, node: usize, group: &str) -> Option<usize> {
    let request = FindCoordinatorRequest::default().with_key_type(0).with_coordinator_keys(vec![text(group)]);
    let found = client.ask(node, version::FIND_COORDINATOR, request).await?.coordinators.into_iter().next()?;
    let again = [code::COORDINATOR_NOT_AVAILABLE, code::REQUEST_TIMED_OUT, code::INVALID_REPLICATION_FACTOR];
    client.expect("FindCoordinator", found.error_code, &[&[code::NONE][..], &again].concat());
    usize::try_from(found.node_id.0 - 1).ok().filter(|_| found.error_code == code::NONE)
}

/// Commits a new offset for one partition. Returns the error code, if there is an answer.
pub async fn commit(client: &mut Client, group: &'static str, tp: TopicPartition, member: &Membership) -> Option<i16> {
    let run = client.run.clone();
    let offset = run.checkers().groups.commit(group, tp, client.cluster.life().unwrap_or(0));
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(tp.1)
        .with_committed_offset(offset)
        .with_committed_metadata(Some(text(&committed_note(offset))));
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(tp.0)).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(member.generation)
        .with_member_id(text(&member.member_id))
        .with_topics(vec![topic]);
    let response = client.ask(member.coordinator, version::OFFSET_COMMIT, request).await;
    run.checkers().groups.let_go(group, tp, offset, client.cluster.life().unwrap_or(0));
    let result = response.as_ref().and_then(|response| response.topics.first()?.partitions.first());
    let code = result.map(|result| result.error_code);
    note!(client, "{group} commits {offset} for {tp:?} at {}: {code:?}", member.coordinator + 1);
    match code? {
        code::NONE => run.checkers().groups.committed(group, tp, offset),
        code::COORDINATOR_LOADING => run.checkers().groups.refused(group, tp, offset),
        code if member.generation >= 0 && MEMBERSHIP_ERRORS.contains(&code) => {
            run.checkers().groups.refused(group, tp, offset);
        }
        // The shard may have ended between the append and the answer, and a broker may not have heard of a topic.
        code => {
            let again = [code::REQUEST_TIMED_OUT, code::UNKNOWN_TOPIC];
            client.expect("OffsetCommit", code, &[&COORDINATOR_ERRORS[..], &again].concat());
        }
    }
    code
}

/// Fetches what is committed for every partition, and has it checked. A deposed coordinator that has not heard of it
/// may answer what was true before: only the present one's answer counts.
pub async fn fetch(client: &mut Client, node: usize, group: &'static str) -> Option<OffsetFetchResponse> {
    let sent = client.run.checkers().groups.now();
    let epoch = client.cluster.coordinator_epoch(node, group);
    let response = client.ask(node, version::OFFSET_FETCH, requests::offset_fetch(group)).await?;
    let code = response.groups.first().map_or(-1, |group| group.error_code);
    if code != code::NONE {
        client.expect("OffsetFetch", code, &COORDINATOR_ERRORS);
        return None;
    }
    if epoch.is_some() && epoch == client.cluster.coordinator_epoch(node, group) {
        check(client, group, sent, &response);
    }
    Some(response)
}

/// Checks what a group has committed, by an answer to a request that was sent at `sent`.
pub fn check(client: &Client, group: &'static str, sent: u64, response: &OffsetFetchResponse) {
    let mut count = 0;
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        for partition in &topic.partitions {
            let named = topic_partitions().find(|tp| *tp.0 == **topic.name && tp.1 == partition.partition_index);
            let Some(tp) = named else { continue };
            let metadata = partition.metadata.as_deref().unwrap_or_default();
            let offset = partition.committed_offset;
            note!(client, "{group} has {offset} for {tp:?}");
            let verdict = client.run.checkers().groups.fetched(group, tp, sent, offset, metadata);
            client.judge(verdict);
            count += 1;
        }
    }
    if count != topic_partitions().count() {
        client.judge(Err(format!("OffsetFetch answered {count} partitions")));
    }
}
