//! The share group commands of the test scripts in `group/scripts/`.
//!
//! | line | meaning |
//! |---|---|
//! | `share g m1 epoch=0 topics=t,u` | a heartbeat |
//! | `shared g t-0,t-1` · `unshared g t-0` | the share coordinator initialized the partitions, or rejected them |
//! | `share-offsets g t-0@5` · `unshare g t` · `unshare g` | sets offsets; deletes the state of one topic or of all |
//! | `describe-share g` · `list-shared g` | |

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::messages::{
    BeginShareDeletion, DescribeShareGroup, ListSharedPartitions, SetShareOffsets, ShareGroupHeartbeat,
    SharedPartitionsChanged,
};
use crate::group::consumer::script::{partition_ids, show_partitions, show_values, topic_id};
use crate::group::partitions::{PartitionSet, by_topic};
use crate::group::record::GroupRecord;
use crate::group::table::{GroupRequest, GroupResponse};
use crate::script_lines::ScriptLine;

/// Parses a script line into a share group request; `None` for other lines.
pub fn request(words: &ScriptLine<'_>) -> Option<GroupRequest> {
    let group = || words.at(0).into();
    let partitions = || partition_ids(words.plain.get(1).copied().unwrap_or_default());
    let changed = |initialized, failed| {
        let group = group();
        let deleted = BTreeSet::new();
        GroupRequest::SharedPartitionsChanged(SharedPartitionsChanged { group, initialized, failed, deleted })
    };
    Some(match words.verb {
        "share" => GroupRequest::ShareGroupHeartbeat(ShareGroupHeartbeat {
            group: group(),
            member_id: words.at(1).into(),
            epoch: words.or("epoch", "").parse().expect("an epoch"),
            rack_id: None,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            topics: words.named("topics").map(|topics| topics.split(',').map(Into::into).collect()),
        }),
        "shared" => changed(partitions(), PartitionSet::new()),
        "unshared" => changed(PartitionSet::new(), partitions()),
        "share-offsets" => {
            let (partition, offset) = words.at(1).split_once('@').expect("partition@offset");
            let offset = offset.parse().expect("an offset");
            let offsets = partition_ids(partition).into_iter().map(|partition| (partition, offset)).collect();
            GroupRequest::SetShareOffsets(SetShareOffsets { group: group(), offsets })
        }
        "unshare" => {
            let topics = words.plain.get(1).map(|topic| BTreeSet::from([topic_id(topic)]));
            GroupRequest::BeginShareDeletion(BeginShareDeletion { group: group(), topics })
        }
        "describe-share" => GroupRequest::DescribeShareGroup(DescribeShareGroup(group())),
        "list-shared" => GroupRequest::ListSharedPartitions(ListSharedPartitions(group())),
        _ => return None,
    })
}

/// Formats a share group record; `None` for other records.
pub fn show_record(record: &GroupRecord) -> Option<String> {
    let group = record.group();
    Some(match record {
        GroupRecord::ShareGroup(_, Some(value)) => format!("record {group} epoch={}", value.epoch),
        GroupRecord::ShareTargetEpoch(_, Some(value)) => format!("record {group} targets={}", value.epoch),
        GroupRecord::ShareMember(key, Some(value)) => {
            let topics: Vec<&str> = value.topics.iter().map(|topic| &**topic).collect();
            format!("record {group}/{} wants {}", key.member_id, topics.join(","))
        }
        GroupRecord::ShareTarget(key, Some(value)) => {
            format!("record {group}/{} target{}", key.member_id, show_values(&value.partitions))
        }
        GroupRecord::ShareAssignment(key, Some(value)) => {
            format!("record {group}/{} epoch={}{}", key.member_id, value.epoch, show_values(&value.assigned))
        }
        GroupRecord::SharedPartitions(_, Some(value)) => {
            let shared = super::SharedPartitions::from_value(value);
            let begun = by_topic(&shared.initializing);
            let kept = by_topic(&shared.initialized);
            let mut text = format!("record {group} begins{} keeps{}", show_partitions(&begun), show_partitions(&kept));
            for topic in &value.deleting {
                let _ = write!(text, " deletes {}", topic.topic);
            }
            text
        }
        GroupRecord::ShareGroup(..) => format!("record {group} epoch gone"),
        GroupRecord::ShareTargetEpoch(..) => format!("record {group} targets gone"),
        GroupRecord::SharedPartitions(..) => format!("record {group} partitions gone"),
        GroupRecord::ShareMember(key, None) => format!("record {group}/{} gone", key.member_id),
        GroupRecord::ShareTarget(key, None) => format!("record {group}/{} target gone", key.member_id),
        GroupRecord::ShareAssignment(key, None) => format!("record {group}/{} partitions gone", key.member_id),
        _ => return None,
    })
}

/// Formats a share group response; `None` for other responses.
pub fn show_response(response: &GroupResponse) -> Option<String> {
    Some(match response {
        GroupResponse::ShareGroupHeartbeat(Ok(alive)) => {
            let assigned = alive.assignment.as_ref().map_or_else(String::new, show_partitions);
            let mut text = format!("alive {} epoch={}{assigned}", alive.member_id, alive.epoch);
            if let Some(requested) = &alive.initialization {
                let _ =
                    write!(text, " asks for{} of epoch {}", show_offsets(&requested.partitions), requested.state_epoch);
            }
            text
        }
        GroupResponse::ShareGroupHeartbeat(Err(refused)) => format!("share {}", refused.code),
        GroupResponse::DescribeShareGroup(Ok(group)) => {
            let mut text =
                format!("described {} epochs={}/{}", group.state.name(), group.epoch, group.assignment_epoch);
            for member in &group.members {
                let _ = write!(text, " | {} {}{}", member.member_id, member.epoch, show_partitions(&member.assigned));
            }
            text
        }
        GroupResponse::DescribeShareGroup(Err(refused)) => format!("describe-share {}", refused.code),
        GroupResponse::ListSharedPartitions(partitions) => {
            let ids: PartitionSet = partitions.iter().map(|partition| partition.id).collect();
            format!("shared{}", show_partitions(&by_topic(&ids)))
        }
        GroupResponse::SharedPartitionsChanged(()) => "noted".to_owned(),
        GroupResponse::SetShareOffsets(Ok(requested)) => {
            format!("asks for{} of epoch {}", show_offsets(&requested.partitions), requested.state_epoch)
        }
        GroupResponse::SetShareOffsets(Err(refused)) => format!("share-offsets {}", refused.code),
        GroupResponse::BeginShareDeletion(Ok(deletion)) => {
            format!("deletes{}", show_partitions(&by_topic(&deletion.partitions)))
        }
        GroupResponse::BeginShareDeletion(Err(refused)) => format!("unshare {}", refused.code),
        _ => return None,
    })
}

fn show_offsets(partitions: &std::collections::BTreeMap<ottla_base::ids::TopicIdPartition, i64>) -> String {
    let one = |(id, offset): (&ottla_base::ids::TopicIdPartition, &i64)| {
        format!(" {}-{}@{offset}", id.topic.0 as u8 as char, id.partition)
    };
    partitions.iter().map(one).collect()
}
