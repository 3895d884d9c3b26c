//! The streams group commands of the test scripts in `group/scripts/`.
//!
//! | line | meaning |
//! |---|---|
//! | `stream g m1 epoch=0 topology=t,c process=p` | joins with a topology that counts `t` in the changelog `c` |
//! | `stream g m1 epoch=0 topology=t,r,c` | the same, with the topic `r` between two subtopologies |
//! | `stream g m1 epoch=3 owned=0_0,0_1/0_2` | the owned tasks: active tasks, then standbys |
//! | `describe-streams g` | |

use std::fmt::Write as _;

use super::messages::{DescribeStreamsGroup, StreamsGroupHeartbeat};
use super::record::{InternalTopicValue, SubtopologyValue, TopologyValue};
use super::tasks::{TaskId, Tasks};
use crate::group::record::GroupRecord;
use crate::group::table::{GroupRequest, GroupResponse};
use crate::script_lines::{ScriptLine, duration};

fn internal(name: &str) -> Vec<InternalTopicValue> {
    vec![InternalTopicValue { name: name.into(), partitions: 0, replication_factor: 0, configs: Vec::new() }]
}

fn topology(words: &str, epoch: i32) -> TopologyValue {
    let names: Vec<&str> = words.split(',').collect();
    let part = |id: &str| SubtopologyValue {
        id: id.into(),
        sources: Vec::new(),
        source_regexes: Vec::new(),
        changelogs: Vec::new(),
        repartition_sinks: Vec::new(),
        repartition_sources: Vec::new(),
        copartitioned: Vec::new(),
    };
    let sources = vec![names[0].into()];
    let subtopologies = match names[..] {
        [_, changelog] => vec![SubtopologyValue { sources, changelogs: internal(changelog), ..part("0") }],
        [_, between, changelog] => vec![
            SubtopologyValue { sources, repartition_sinks: vec![between.into()], ..part("0") },
            SubtopologyValue { repartition_sources: internal(between), changelogs: internal(changelog), ..part("1") },
        ],
        _ => panic!("a topology is source,changelog or source,repartition,changelog"),
    };
    TopologyValue { epoch, subtopologies }
}

fn tasks(words: &str) -> Tasks {
    let task = |word: &str| {
        let (subtopology, partition) = word.split_once('_').expect("subtopology_partition");
        TaskId { subtopology: subtopology.into(), partition: partition.parse().expect("a partition") }
    };
    let set = |words: &str| words.split(',').filter(|word| !matches!(*word, "" | "-")).map(task).collect();
    let (active, standby) = words.split_once('/').unwrap_or((words, ""));
    Tasks { active: set(active), standby: set(standby), ..Tasks::default() }
}

/// Parses a script line into a streams group request; `None` for other lines.
pub fn request(words: &ScriptLine<'_>) -> Option<GroupRequest> {
    let joins = words.named("epoch") == Some("0");
    let topology_epoch = words.or("topology-epoch", "1").parse().expect("an epoch");
    Some(match words.verb {
        "stream" => GroupRequest::StreamsGroupHeartbeat(StreamsGroupHeartbeat {
            group: words.at(0).into(),
            member_id: words.at(1).into(),
            epoch: words.or("epoch", "").parse().expect("an epoch"),
            endpoint_epoch: 0,
            instance_id: words.named("instance").map(Into::into),
            rack_id: None,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout_ms: joins.then(|| duration(words.or("timeout", "60s")) as i32),
            topology: words.named("topology").map(|names| topology(names, topology_epoch)),
            owned: words.named("owned").or(joins.then_some("")).map(tasks),
            process_id: joins.then(|| words.or("process", words.at(1)).into()),
            endpoint: None,
            client_tags: None,
            offsets: None,
            shuts_down: words.named("shutdown").is_some(),
        }),
        "describe-streams" => GroupRequest::DescribeStreamsGroup(DescribeStreamsGroup(words.at(0).into())),
        _ => return None,
    })
}

fn show(tasks: &Tasks) -> String {
    let set = |tasks: &super::tasks::TaskSet| {
        let names: Vec<String> = tasks.iter().map(|task| format!("{}_{}", task.subtopology, task.partition)).collect();
        if names.is_empty() { "-".to_owned() } else { names.join(",") }
    };
    let mut text = format!(" {}", set(&tasks.active));
    if !tasks.standby.is_empty() || !tasks.warmup.is_empty() {
        let _ = write!(text, "/{}", set(&tasks.standby));
    }
    text
}

/// Formats a streams group record; `None` for other records.
pub fn show_record(record: &GroupRecord) -> Option<String> {
    let group = record.group();
    Some(match record {
        GroupRecord::StreamsGroup(_, Some(value)) => {
            format!("record {group} epoch={} validated={}", value.epoch, value.validated_topology_epoch)
        }
        GroupRecord::StreamsTargetEpoch(_, Some(value)) => format!("record {group} targets={}", value.epoch),
        GroupRecord::StreamsTopology(_, Some(value)) => {
            format!("record {group} topology {} of {} parts", value.epoch, value.subtopologies.len())
        }
        GroupRecord::StreamsMember(key, Some(value)) => {
            format!("record {group}/{} of process {}", key.member_id, value.process_id)
        }
        GroupRecord::StreamsTarget(key, Some(value)) => {
            format!("record {group}/{} target{}", key.member_id, show(&Tasks::from_target(value)))
        }
        GroupRecord::StreamsAssignment(key, Some(value)) => {
            let progress = super::StreamsProgress::from_value(value);
            let epoch = progress.epoch;
            let state = format!("{:?}", progress.state).to_lowercase();
            let mut text =
                format!("record {group}/{} epoch={epoch} {state}{}", key.member_id, show(&progress.assigned));
            if !progress.revoking.is_empty() {
                let _ = write!(text, " revoking{}", show(&progress.revoking));
            }
            text
        }
        GroupRecord::StreamsGroup(..) => format!("record {group} epoch gone"),
        GroupRecord::StreamsTargetEpoch(..) => format!("record {group} targets gone"),
        GroupRecord::StreamsTopology(..) => format!("record {group} topology gone"),
        GroupRecord::StreamsMember(key, None) => format!("record {group}/{} gone", key.member_id),
        GroupRecord::StreamsTarget(key, None) => format!("record {group}/{} target gone", key.member_id),
        GroupRecord::StreamsAssignment(key, None) => format!("record {group}/{} tasks gone", key.member_id),
        _ => return None,
    })
}

/// Formats a streams group response; `None` for other responses.
pub fn show_response(response: &GroupResponse) -> Option<String> {
    Some(match response {
        GroupResponse::StreamsGroupHeartbeat(Ok(alive)) => {
            let mut text = format!("alive {} epoch={}", alive.member_id, alive.epoch);
            text.push_str(&alive.tasks.as_ref().map_or_else(String::new, show));
            for (status, detail) in &alive.statuses {
                let _ = write!(text, " | {status:?}: {detail}");
            }
            for topic in &alive.missing_topics {
                let _ = write!(text, " | create {} of {}", topic.name, topic.partitions);
            }
            text
        }
        GroupResponse::StreamsGroupHeartbeat(Err(refused)) => format!("stream {}: {}", refused.code, refused.message),
        GroupResponse::DescribeStreamsGroup(Ok(group)) => {
            let mut text =
                format!("described {} epochs={}/{}", group.state.name(), group.epoch, group.assignment_epoch);
            for member in &group.members {
                let id = &member.member_id;
                let epoch = member.epoch;
                let _ = write!(text, " | {id} {epoch}{} →{}", show(&member.assigned), show(&member.target));
            }
            text
        }
        GroupResponse::DescribeStreamsGroup(Err(refused)) => format!("describe-streams {}", refused.code),
        _ => return None,
    })
}
