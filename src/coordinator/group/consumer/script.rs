//! The consumer group commands of the test scripts in `group/scripts/`.
//!
//! | line | meaning |
//! |---|---|
//! | `topic t 4` | sets the topic's partition count |
//! | `beat g m1 epoch=0 topics=t,u regex=t.* owned=t-0 instance=i assignor=range timeout=60s` | a heartbeat |
//! | `describe-consumer g` | |

use std::fmt::Write as _;

use super::messages::{ConsumerGroupDescription, ConsumerGroupHeartbeat, ConsumerHeartbeatReply, TopicAccess};
use super::record::{AssignmentValue, TopicPartitionsValue};
use crate::group::partitions::{PartitionSet, PartitionsByTopic, by_topic, partition_set};
use crate::group::record::GroupRecord;
use crate::group::requests::GroupType;
use crate::script_lines::{ScriptLine, duration};
use ottla_base::ids::{BrokerId, KafkaUuid, TopicIdPartition};
use ottla_image::{ClusterImage, MetadataRecord, PartitionRegistration};

/// Returns a copy of the image in which the topic has this many partitions.
pub fn with_topic(image: &ClusterImage, name: &str, partitions: i32) -> ClusterImage {
    let id = topic_id(name);
    let known = image.topics.by_id(id).map(|topic| topic.partitions.len() as i32);
    let created = known.is_none().then(|| MetadataRecord::Topic { id, name: name.to_owned() });
    let registration = || PartitionRegistration {
        replicas: vec![BrokerId(1)],
        directories: Vec::new(),
        isr: vec![BrokerId(1)],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        leader: Some(BrokerId(1)),
        leader_epoch: 0,
        partition_epoch: 0,
        recovering: false,
    };
    let partition = |index| MetadataRecord::Partition { topic: id, index, registration: registration() };
    let records: Vec<_> = created.into_iter().chain((known.unwrap_or(0)..partitions).map(partition)).collect();
    image.replay(&records)
}

/// In scripts, the id of a topic is the first letter of its name.
pub fn topic_id(name: &str) -> KafkaUuid {
    KafkaUuid(u128::from(name.as_bytes()[0]))
}

fn owned(words: &ScriptLine<'_>) -> Option<PartitionSet> {
    let joins = words.named("epoch") == Some("0");
    words.named("owned").or(joins.then_some(""))?;
    Some(partition_ids(words.or("owned", "")))
}

/// Parses a partition list such as `t-0,t-1`. `-` or an empty string means no partitions.
pub fn partition_ids(words: &str) -> PartitionSet {
    let partition = |word: &str| {
        let (topic, partition) = word.rsplit_once('-').expect("topic-partition");
        TopicIdPartition { topic: topic_id(topic), partition: partition.parse().expect("a partition") }
    };
    words.split(',').filter(|word| !matches!(*word, "" | "-")).map(partition).collect()
}

/// Parses a script line into a heartbeat request.
pub fn heartbeat(words: &ScriptLine<'_>) -> ConsumerGroupHeartbeat {
    let joins = words.named("epoch") == Some("0");
    let usual_topics = (joins && words.named("regex").is_none()).then_some("t");
    let topics = words.named("topics").or(usual_topics);
    let timeout = words.named("timeout").or(joins.then_some("60s"));
    ConsumerGroupHeartbeat {
        group: words.at(0).into(),
        member_id: words.at(1).into(),
        epoch: words.or("epoch", "").parse().expect("an epoch"),
        instance_id: words.named("instance").map(Into::into),
        rack_id: None,
        client_id: "client".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout_ms: timeout.map(|timeout| duration(timeout) as i32),
        topics: topics.map(|topics| topics.split(',').filter(|name| !name.is_empty()).map(Into::into).collect()),
        regex: words.named("regex").map(Into::into),
        assignor: words.named("assignor").map(Into::into),
        owned: owned(words),
        access: TopicAccess::default(),
    }
}

/// Formats partitions in the notation of the scripts.
pub fn show_partitions(partitions: &PartitionsByTopic) -> String {
    let mut text = String::new();
    for (topic, partitions) in partitions {
        let indexes: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        let _ = write!(text, " {}-{}", topic.0 as u8 as char, indexes.join(","));
    }
    if text.is_empty() { " -".to_owned() } else { text }
}

/// Formats the partitions of a record.
pub fn show_values(partitions: &[TopicPartitionsValue]) -> String {
    show_partitions(&by_topic(&partition_set(partitions)))
}

fn show_progress(value: &AssignmentValue) -> String {
    let state = ["stable", "unrevoked", "unreleased"][value.state as usize];
    let mut text = format!("epoch={} {state}{}", value.epoch, show_values(&value.assigned));
    if !value.revoking.is_empty() {
        let _ = write!(text, " revoking{}", show_values(&value.revoking));
    }
    text
}

/// Formats a consumer group record; `None` for other records.
pub fn show_record(record: &GroupRecord) -> Option<String> {
    Some(match record {
        _ if record.group_type() != Some(GroupType::Consumer) => return None,
        GroupRecord::ConsumerGroup(group, Some(value)) => format!("record {group} epoch={}", value.epoch),
        GroupRecord::ConsumerTargetEpoch(group, Some(value)) => format!("record {group} targets={}", value.epoch),
        GroupRecord::ConsumerMember(key, Some(value)) => {
            let topics: Vec<&str> = value.topics.iter().map(|topic| &**topic).collect();
            let mut text = format!("record {}/{} wants {}", key.group, key.member_id, topics.join(","));
            if let Some(regex) = &value.regex {
                let _ = write!(text, "/{regex}/");
            }
            text + if value.classic.0.is_some() { " classic" } else { "" }
        }
        GroupRecord::ConsumerTarget(key, Some(value)) => {
            format!("record {}/{} target{}", key.group, key.member_id, show_values(&value.partitions))
        }
        GroupRecord::ConsumerAssignment(key, Some(value)) => {
            format!("record {}/{} {}", key.group, key.member_id, show_progress(value))
        }
        GroupRecord::ConsumerRegex(key, Some(value)) => {
            let topics: Vec<&str> = value.topics.iter().map(|topic| &**topic).collect();
            format!("record {} /{}/ finds {}", key.group, key.regex, topics.join(","))
        }
        GroupRecord::ConsumerGroup(group, None) => format!("record {group} epoch gone"),
        GroupRecord::ConsumerTargetEpoch(group, None) => format!("record {group} targets gone"),
        GroupRecord::ConsumerMember(key, None) => format!("record {}/{} gone", key.group, key.member_id),
        GroupRecord::ConsumerTarget(key, None) => format!("record {}/{} target gone", key.group, key.member_id),
        GroupRecord::ConsumerAssignment(key, None) => format!("record {}/{} partitions gone", key.group, key.member_id),
        GroupRecord::ConsumerRegex(key, None) => format!("record {} /{}/ gone", key.group, key.regex),
        _ => return None,
    })
}

/// Formats a heartbeat response.
pub fn show_heartbeat(alive: &ConsumerHeartbeatReply) -> String {
    let assigned = alive.assignment.as_ref().map_or_else(String::new, show_partitions);
    format!("alive {} epoch={}{assigned}", alive.member_id, alive.epoch)
}

/// Formats a group description.
pub fn show_described(group: &ConsumerGroupDescription) -> String {
    let state = group.state.name();
    let assignor = &group.assignor;
    let mut text = format!("described {state} {assignor} epochs={}/{}", group.epoch, group.assignment_epoch);
    for member in &group.members {
        let id = &member.member_id;
        let epoch = member.epoch;
        let _ =
            write!(text, " | {id} {epoch}{} →{}", show_partitions(&member.assigned), show_partitions(&member.target));
    }
    text
}
