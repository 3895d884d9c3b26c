//! The commands of the test scripts in `scripts/`.
//!
//! | line | meaning |
//! |---|---|
//! | `limits initial=3s max=2 retention=1h check=10m metadata=8` | changes the limits and reloads the shard |
//! | `join g as=m1` / `join g member=m1` | a join without id (which would get `m1`), or with one; `v=` API version |
//! | `sync g m1 gen=1 assign=m1:x,m2:y` | the assignment is text |
//! | `heartbeat g m1 gen=1` · `leave g m1 -/i1` | `member/instance`, `-` for no member id |
//! | `commit g t-0@5 member=m1 gen=1` · `fetch g t-0` | without `member` and `gen` a simple commit |
//! | `commit g t-0@5 txn=7` · `fetch g t-0 stable=yes` | in the transaction of producer 7 · stable offsets only |
//! | `end-txn 7 commit` · `end-txn 7 abort` | the transaction marker |
//! | `describe g` · `list state=Stable type=classic` · `delete g` · `delete-offsets g t-0` · `topics-deleted t` | |
//! | `rebalances g` · `still-connected g m1` | the history · the connection over which the member left is open |
//! | `leave g m1 reason=a_b client=admin` · `join g reason=a_b conn=2 owned=t-0` | `_` is a space |
//! | `sync g m1 gen=1 assign=m1:t-0+t-1` | an assignment in this form is encoded as a consumer assignment |
//! | `tick 3s` | time passes, timers fire |
//! | `reload` | reloads the shard from its records |
//! | `refused` + a request | the journal rejects the append, so the decision is dropped |

use std::fmt::Write as _;

use bytes::{BufMut, Bytes, BytesMut};

use super::embedded::{ConsumerAssignment, ConsumerSubscription, NamedPartitions};
use super::*;
use crate::message::RecordValue;
use crate::script_lines::{ScriptLine, duration};
use crate::shard::OpenTransaction;
use crate::stage::{Scripted, Stage, scripts};
use ottla_base::ids::{KafkaUuid, ProducerIdentity};
use ottla_base::verified::TxnVerificationState;

scripts! { GroupShard:
    first_generation initial_delay rejoining missing_members member_ids static_members static_restart protocols
    group_size syncing sessions leaving commits offsets transactions deleting expiry reloading refused_append
    consumer_joining consumer_leaving consumer_static consumer_regex consumer_epochs consumer_commits
    consumer_classic_members consumer_migration share_joining share_offsets streams_joining streams_repartitioning
    causes_classic causes_consumer causes_share_streams poll_interval_classic poll_interval_consumer
}

/// The user data that marks a consumer assignment as written by a script, so that it is printed in script notation.
const BY_SCRIPT: Bytes = Bytes::from_static(b"script");

impl Scripted for GroupShard {
    const FOLDER: &'static str = "group";

    fn set_up(stage: &mut Stage<GroupShard>) {
        stage.configure("group.initial.rebalance.delay.ms", 0);
    }

    fn play(stage: &mut Stage<GroupShard>, words: &ScriptLine<'_>) -> bool {
        match words.verb {
            "limits" => set_limits(stage, words),
            "topic" => {
                let partitions = words.at(1).parse().expect("a number");
                stage.image = consumer::script::with_topic(&stage.image, words.at(0), partitions);
            }
            "end-txn" => {
                stage.end_transaction(words.at(0).parse().expect("a producer id"), words.at(1) == "commit");
            }
            "refused" => {
                let plain = words.plain[1..].to_vec();
                let refused = ScriptLine { verb: words.at(0), plain, named: words.named.clone() };
                drop(stage.shard.decide(&stage.context(), request(&refused), 0));
            }
            _ => return false,
        }
        true
    }

    fn request(words: &ScriptLine<'_>) -> GroupRequest {
        request(words)
    }

    fn show_record(record: &GroupRecord) -> String {
        show_record(record)
    }

    fn show_response(id: RequestId, verb: &str, response: Result<GroupResponse, ErrorCode>) -> String {
        let response = response.map_or_else(|code| format!("{verb} {code}"), |response| show_response(&response));
        format!("#{id} {response}")
    }

    /// Asserts that replaying the journal produces the same groups and offsets, except for soft state.
    fn assert_same(&self, replayed: &GroupShard) {
        assert_eq!(replayed.offsets, self.offsets, "replayed and live offsets");
        let stored = |shard: &GroupShard| {
            shard.groups.iter().filter(|(_, entry)| entry.is_stored).map(|(id, _)| id.clone()).collect::<Vec<_>>()
        };
        assert_eq!(stored(replayed), stored(self), "replayed and live groups");
        for id in stored(replayed) {
            let is_same = match (&replayed.groups[&id].group, &self.groups[&id].group) {
                (Group::Classic(replayed), Group::Classic(live)) => {
                    let is_settled = matches!(live.state(), GroupState::Stable | GroupState::Empty);
                    !is_settled || replayed.to_value() == live.to_value()
                }
                (Group::Consumer(replayed), Group::Consumer(live)) => replayed.hard() == live.hard(),
                (Group::Share(replayed), Group::Share(live)) => replayed.hard() == live.hard(),
                (Group::Streams(replayed), Group::Streams(live)) => replayed.hard() == live.hard(),
                _ => false,
            };
            let replayed = &replayed.groups[&id].group;
            let live = &self.groups[&id].group;
            assert!(is_same, "the replayed group {id} is {replayed:?}, the live one {live:?}");
        }
    }
}

fn set_limits(stage: &mut Stage<GroupShard>, words: &ScriptLine<'_>) {
    for (name, value) in &words.named {
        match *name {
            "initial" => stage.configure("group.initial.rebalance.delay.ms", duration(value)),
            "retention" => stage.configure("offsets.retention.minutes", duration(value) / 60_000),
            "check" => stage.configure("offsets.retention.check.interval.ms", duration(value)),
            "max" => stage.configure("group.max.size", value),
            "metadata" => stage.configure("offset.metadata.max.bytes", value),
            unknown => panic!("there is no limit {unknown}"),
        }
    }
    stage.reload();
}

impl<'a> ScriptLine<'a> {
    fn version(&self) -> i16 {
        self.or("v", "9").parse().expect("a version")
    }

    fn generation(&self) -> i32 {
        self.or("gen", "-1").parse().expect("a generation")
    }

    fn instance(&self) -> Option<InstanceId> {
        self.named("instance").map(Into::into)
    }

    fn reason(&self) -> Option<std::sync::Arc<str>> {
        self.named("reason").map(|reason| reason.replace('_', " ").into())
    }

    fn partitions(&self) -> Vec<(TopicName, Vec<PartitionIndex>)> {
        self.plain[1..].iter().map(|word| partition(word)).map(|(topic, index)| (topic, vec![index])).collect()
    }
}

fn request(words: &ScriptLine<'_>) -> GroupRequest {
    if let Some(request) = share::script::request(words).or_else(|| streams::script::request(words)) {
        return request;
    }
    let group = || GroupId::from(words.at(0));
    match words.verb {
        "join" => GroupRequest::JoinGroup(join(words)),
        "sync" => GroupRequest::SyncGroup(SyncGroup {
            group: group(),
            generation: words.generation(),
            member_id: words.at(1).into(),
            instance_id: words.instance(),
            protocol_type: words.named("type").map(Into::into),
            protocol: words.named("protocol").map(Into::into),
            assignments: words.list("assign", "").map(assignment).collect(),
        }),
        "heartbeat" => GroupRequest::GroupHeartbeat(GroupHeartbeat {
            group: group(),
            generation: words.generation(),
            member_id: words.at(1).into(),
            instance_id: words.instance(),
        }),
        "leave" => GroupRequest::LeaveGroup(LeaveGroup {
            group: group(),
            client_id: words.or("client", "client").into(),
            members: words.plain[1..].iter().map(|word| Leaving { reason: words.reason(), ..leaving(word) }).collect(),
        }),
        "commit" => GroupRequest::CommitOffsets(commit(words)),
        "fetch" => {
            let topics = Some(words.partitions()).filter(|topics| !topics.is_empty());
            let require_stable = words.named("stable").is_some();
            let member = words.named("member").map(|member_id| (member_id.into(), words.generation()));
            GroupRequest::FetchOffsets(FetchOffsets { group: group(), topics, require_stable, member })
        }
        "describe" => GroupRequest::DescribeGroup(DescribeGroup(group())),
        "list" => GroupRequest::ListGroups(ListGroups {
            states: words.list("state", "").map(Into::into).collect(),
            types: words.list("type", "").map(Into::into).collect(),
        }),
        "rebalances" => GroupRequest::ReadGroupStandings(ReadGroupStandings::Of(group())),
        "still-connected" => {
            GroupRequest::MemberStillConnected(MemberStillConnected { group: group(), member_id: words.at(1).into() })
        }
        "delete" => GroupRequest::DeleteGroup(DeleteGroup(group())),
        "delete-offsets" => GroupRequest::DeleteOffsets(DeleteOffsets { group: group(), topics: words.partitions() }),
        "topics-deleted" => {
            GroupRequest::DeleteTopicOffsets(DeleteTopicOffsets(vec![(words.at(0).into(), KafkaUuid::ZERO)]))
        }
        "beat" => GroupRequest::ConsumerGroupHeartbeat(consumer::script::heartbeat(words)),
        "describe-consumer" => GroupRequest::DescribeConsumerGroup(DescribeConsumerGroup(group())),
        unknown => panic!("a script cannot {unknown}"),
    }
}

fn join(words: &ScriptLine<'_>) -> JoinGroup {
    let metadata = match words.named("owned") {
        None => subscription(words.list("topics", "t").collect()),
        Some(owned) => {
            let topics = words.list("topics", "t").map(Into::into).collect();
            let owned = named_partitions(owned);
            ConsumerSubscription { topics, user_data: None, owned, generation: -1, rack_id: None }.encode_as(1)
        }
    };
    let protocol = |name: &str| Protocol { name: name.into(), metadata: metadata.clone() };
    let timeout = |name: &str, usual: &'static str| i32::try_from(duration(words.or(name, usual))).expect("a timeout");
    JoinGroup {
        group: words.at(0).into(),
        member_id: words.or("member", "").into(),
        instance_id: words.instance(),
        new_member_id: words.or("as", "nobody").into(),
        client_id: "client".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout_ms: timeout("session", "10s"),
        rebalance_timeout_ms: timeout("rebalance", "60s"),
        protocol_type: words.or("type", "consumer").into(),
        protocols: words.list("protocols", "range").map(protocol).collect(),
        takes_member_id_first: words.version() >= 4,
        takes_skip_assignment: words.version() >= 9,
        reason: words.reason(),
        connection: words.named("conn").map(|id| id.parse().expect("a number")),
    }
}

fn commit(words: &ScriptLine<'_>) -> CommitOffsets {
    let topic = |word: &&str| {
        let (at, offset) = word.split_once('@').expect("partition@offset");
        let (name, index) = partition(at);
        let offset = offset.parse().expect("an offset");
        let metadata = words.or("note", "").into();
        CommitTopic {
            id: consumer::script::topic_id(&name),
            name,
            partitions: vec![CommitPartition { index, offset, leader_epoch: 3, metadata }],
        }
    };
    CommitOffsets {
        group: words.at(0).into(),
        generation: words.generation(),
        member_id: words.or("member", "").into(),
        instance_id: words.instance(),
        retention_ms: words.named("retention").map(duration),
        knows_group_id_not_found: words.version() >= 9,
        transaction: words.named("txn").map(|producer| OpenTransaction {
            producer: ProducerIdentity { id: producer.parse().expect("a producer id"), epoch: 0 },
            verified: TxnVerificationState::Unchecked,
        }),
        topics: words.plain[1..].iter().map(topic).collect(),
    }
}

/// `t-0`
fn partition(word: &str) -> (TopicName, PartitionIndex) {
    let (topic, index) = word.rsplit_once('-').expect("topic-partition");
    (topic.into(), index.parse().expect("a partition"))
}

/// `m1:x`
fn assignment(word: &str) -> (MemberId, Bytes) {
    let (member_id, assignment) = word.split_once(':').expect("member:assignment");
    if assignment.starts_with("t-") {
        let partitions = named_partitions(assignment);
        return (member_id.into(), ConsumerAssignment { partitions, user_data: Some(BY_SCRIPT) }.encode_as(0));
    }
    (member_id.into(), Bytes::copy_from_slice(assignment.as_bytes()))
}

/// `t-0+t-1`
fn named_partitions(word: &str) -> Vec<NamedPartitions> {
    let partitions = word.split('+').filter(|word| !word.is_empty()).map(partition);
    partitions.map(|(topic, index)| NamedPartitions { topic, partitions: vec![index] }).collect()
}

/// `m1`, `m1/i1` or `-/i1`
fn leaving(word: &str) -> Leaving {
    let (member_id, instance) = match word.split_once('/') {
        Some((member_id, instance)) => (member_id, Some(instance)),
        None => (word, None),
    };
    let member_id = if member_id == "-" { "" } else { member_id };
    Leaving { member_id: member_id.into(), instance_id: instance.map(Into::into), reason: None }
}

/// A consumer's subscription of version 0.
fn subscription(topics: Vec<&str>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(topics.len() as i32);
    for topic in topics {
        bytes.put_i16(topic.len() as i16);
        bytes.put_slice(topic.as_bytes());
    }
    bytes.put_i32(-1);
    bytes.freeze()
}

fn show_record(record: &GroupRecord) -> String {
    let modern = consumer::script::show_record(record).or_else(|| share::script::show_record(record));
    if let Some(text) = modern.or_else(|| streams::script::show_record(record)) {
        return text;
    }
    match record {
        GroupRecord::Offset(key, None) => format!("record {} {}-{} gone", key.group, key.topic, key.partition),
        GroupRecord::Offset(key, Some(value)) => {
            let mut text = format!("record {} {}-{} {}", key.group, key.topic, key.partition, value.offset);
            if let Some(expire_ms) = value.expire_ms {
                let _ = write!(text, " expires={expire_ms}ms");
            }
            text
        }
        GroupRecord::ClassicGroup(group, None) => format!("record {group} gone"),
        GroupRecord::ClassicGroup(group, Some(value)) => {
            let kind = &value.protocol_type;
            let protocol = or_dash(value.protocol.as_deref());
            let leader = or_dash(value.leader.as_deref());
            let mut text = format!("record {group} gen={} {kind} {protocol} leader={leader}", value.generation);
            for member in &value.members {
                let name = name(&member.member_id, member.instance_id.as_deref());
                let _ = write!(text, " {name}={}", show_bytes(&member.assignment));
            }
            text
        }
        _ => unreachable!("shown above"),
    }
}

fn show_response(response: &GroupResponse) -> String {
    if let Some(text) = share::script::show_response(response).or_else(|| streams::script::show_response(response)) {
        return text;
    }
    match response {
        GroupResponse::JoinGroup(Ok(joined)) => show_joined(joined),
        GroupResponse::JoinGroup(Err(refused)) if refused.member_id.is_empty() => format!("join {}", refused.code),
        GroupResponse::JoinGroup(Err(refused)) => format!("join {} {}", refused.code, refused.member_id),
        GroupResponse::SyncGroup(synced) => format!("synced {}", show_bytes(&synced.assignment)),
        GroupResponse::GroupHeartbeat(()) => "alive".to_owned(),
        GroupResponse::SummarizeGroups(groups) => format!("overview of {} groups", groups.len()),
        GroupResponse::LeaveGroup(left) => {
            let one = |left: &Left| format!(" {}={}", name(&left.member_id, left.instance_id.as_deref()), left.code);
            format!("left{}", left.iter().map(one).collect::<String>())
        }
        GroupResponse::CommitOffsets(topics) => format!("committed{}", show_outcomes(topics)),
        GroupResponse::FetchOffsets(topics) => format!("fetched{}", show_fetched(topics)),
        GroupResponse::DescribeGroup(Ok(group)) => show_described(group),
        GroupResponse::DescribeGroup(Err(refused)) => format!("describe {refused}"),
        GroupResponse::ListGroups(groups) => {
            let one = |listed: &ListedGroup| format!(" {}={}", listed.group, listed.state.name());
            format!("listed{}", groups.iter().map(one).collect::<String>())
        }
        GroupResponse::ReadGroupStandings(groups) => groups.iter().map(show_rebalances).collect(),
        GroupResponse::MemberStillConnected(()) => "noted".to_owned(),
        GroupResponse::DeleteGroup(()) => "deleted".to_owned(),
        GroupResponse::DeleteOffsets(topics) => format!("offsets deleted{}", show_outcomes(topics)),
        GroupResponse::ConsumerGroupHeartbeat(Ok(alive)) => consumer::script::show_heartbeat(alive),
        GroupResponse::ConsumerGroupHeartbeat(Err(refused)) => format!("beat {}", refused.code),
        GroupResponse::DescribeConsumerGroup(Ok(group)) => consumer::script::show_described(group),
        GroupResponse::DescribeConsumerGroup(Err(refused)) => format!("describe-consumer {}", refused.code),
        GroupResponse::DeleteTopicOffsets(TopicOffsetsDeleted { more }) => format!("topics deleted more={more}"),
        _ => unreachable!("shown above"),
    }
}

fn show_rebalances(group: &GroupStatusSnapshot) -> String {
    let mut text = format!("rebalances since {}ms", group.counted_since_ms);
    for entry in &group.rebalances {
        let headline = entry.headline();
        let began_ms = entry.began_ms;
        let _ = write!(text, "\n    {began_ms}ms {}{}", headline.name(), if headline.is_fault() { "!" } else { "" });
        let _ = match entry.ended_ms {
            _ if !entry.is_rebalance => write!(text, " no rebalance"),
            Some(ended_ms) => write!(text, " took={}ms members={}", ended_ms - began_ms, entry.members),
            None => write!(text, " goes on"),
        };
        text.extend(entry.moved.map(|moved| format!(" moved={moved}")));
        text.extend(entry.slowest.as_ref().map(|(member, ms)| format!(" slowest={}/{ms}ms", member.member_id)));
        text.extend(entry.triggers.iter().map(|trigger| format!("\n      {}", trigger.sentence())));
    }
    text
}

fn show_joined(joined: &Joined) -> String {
    let mut text = format!("joined {} gen={}", joined.member_id, joined.generation);
    let _ = write!(text, " {} leader={}", or_dash(joined.protocol.as_deref()), joined.leader);
    for member in &joined.members {
        let _ = write!(text, " {}", name(&member.member_id, member.instance_id.as_deref()));
    }
    if joined.skip_assignment {
        text.push_str(" skip");
    }
    text
}

fn show_described(group: &GroupDescription) -> String {
    let mut text = format!("described {}", group.state.name());
    let _ = write!(text, " {} {}", or_dash(Some(&group.protocol_type)), or_dash(group.protocol.as_deref()));
    for member in &group.members {
        let seen = if member.metadata.is_empty() { "" } else { "+" };
        let _ = write!(text, " {}{seen}", name(&member.member_id, member.instance_id.as_deref()));
    }
    text
}

fn show_outcomes(topics: &[TopicOutcome]) -> String {
    let mut text = String::new();
    for topic in topics {
        for (index, code) in &topic.partitions {
            let _ = write!(text, " {}-{index}={code}", topic.topic);
        }
    }
    text
}

fn show_fetched(topics: &[FetchedTopic]) -> String {
    let mut text = String::new();
    for topic in topics {
        for at in &topic.partitions {
            let _ = match at.code {
                ErrorCode::None => write!(text, " {}-{}@{}", topic.topic, at.index, at.offset),
                code => write!(text, " {}-{}={code}", topic.topic, at.index),
            };
        }
    }
    text
}

fn name(member_id: &str, instance: Option<&str>) -> String {
    let member_id = or_dash(Some(member_id));
    instance.map_or_else(|| member_id.to_owned(), |instance| format!("{member_id}/{instance}"))
}

fn show_bytes(bytes: &Bytes) -> String {
    if let Ok((_, assignment)) = ConsumerAssignment::decode_from_client(bytes)
        && assignment.user_data == Some(BY_SCRIPT)
    {
        let one = |named: &NamedPartitions| format!("{}-{}", named.topic, named.partitions[0]);
        return assignment.partitions.iter().map(one).collect::<Vec<_>>().join("+");
    }
    or_dash(std::str::from_utf8(bytes).ok()).to_owned()
}

fn or_dash(text: Option<&str>) -> &str {
    text.filter(|text| !text.is_empty()).unwrap_or("-")
}
