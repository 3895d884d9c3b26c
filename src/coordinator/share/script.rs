//! The commands of the test scripts in `scripts/`. A share partition is written as `group/partition`; there is one
//! topic, with two partitions. A batch is written as `first-last:state*deliveries`.
//!
//! | line | meaning |
//! |---|---|
//! | `initialize g/0 epoch=1 start=5` | the group coordinator initializes the state |
//! | `read g/0 leader=3` | the leader with this epoch reads |
//! | `write g/0 epoch=1 leader=3 start=5 complete=2 5-6:acknowledged*1` | the leader writes |
//! | `summarize g/0` · `delete g/0` · `topic-deleted` · `first-needed` | |
//! | `updates 2` | sets `snapshot.update.records.per.snapshot` |
//! | `tick 5m` | time passes, timers fire |

use super::*;
use crate::script_lines::ScriptLine;
use crate::stage::{Scripted, Stage, scripts};
use ottla_base::delivery::{DeliveryBatch, DeliveryState};
use ottla_base::ids::KafkaUuid;
use ottla_image::{MetadataRecord, PartitionRegistration};

const TOPIC: KafkaUuid = KafkaUuid(7);
const STATES: [&str; 5] = ["available", "acquired", "acknowledged", "archiving", "archived"];

scripts! { ShareStateShard: fencing merging sweeps }

impl Scripted for ShareStateShard {
    const FOLDER: &'static str = "share";

    fn set_up(stage: &mut Stage<ShareStateShard>) {
        let partition =
            |index| MetadataRecord::Partition { topic: TOPIC, index, registration: PartitionRegistration::default() };
        let topic = MetadataRecord::Topic { id: TOPIC, name: "t".to_owned() };
        stage.image = stage.image.replay(&[topic, partition(0), partition(1)]);
    }

    fn play(stage: &mut Stage<ShareStateShard>, words: &ScriptLine<'_>) -> bool {
        let is_setting = words.verb == "updates";
        if is_setting {
            stage.configure("share.coordinator.snapshot.update.records.per.snapshot", words.at(0));
        }
        is_setting
    }

    fn request(words: &ScriptLine<'_>) -> ShareStateRequest {
        request(words)
    }

    fn show_record(record: &ShareStateRecord) -> String {
        show_record(record)
    }

    fn show_response(_: RequestId, _: &str, response: Result<ShareStateResponse, ErrorCode>) -> String {
        response.map_or_else(|code| code.to_string(), |response| show(&response))
    }

    fn assert_same(&self, replayed: &ShareStateShard) {
        assert_eq!((&replayed.states, replayed.end), (&self.states, self.end), "replayed and live state");
    }
}

fn request(words: &ScriptLine<'_>) -> ShareStateRequest {
    let number = |name: &str, usual| words.or(name, usual).parse().expect("a number");
    let offset = |name: &str, usual| words.or(name, usual).parse().expect("an offset");
    let key = || {
        let (group, partition) = words.at(0).split_once('/').expect("group/partition");
        SharePartitionKey { group: group.into(), topic: TOPIC, partition: partition.parse().expect("a partition") }
    };
    match words.verb {
        "initialize" => ShareStateRequest::InitializeShareState(InitializeShareState {
            key: key(),
            state_epoch: number("epoch", "1"),
            start: offset("start", "0"),
        }),
        "read" => ShareStateRequest::ReadShareState(ReadShareState { key: key(), leader_epoch: number("leader", "0") }),
        "write" => ShareStateRequest::WriteShareState(WriteShareState {
            key: key(),
            state_epoch: number("epoch", "1"),
            leader_epoch: number("leader", "0"),
            start: offset("start", "0"),
            complete_count: number("complete", "0"),
            batches: words.plain[1..].iter().map(|word| batch(word)).collect(),
        }),
        "summarize" => ShareStateRequest::SummarizeShareState(SummarizeShareState { key: key() }),
        "delete" => ShareStateRequest::DeleteShareState(DeleteShareState { key: key() }),
        "topic-deleted" => ShareStateRequest::DeleteTopicShareState(DeleteTopicShareState(vec![TOPIC])),
        "first-needed" => ShareStateRequest::FirstNeededOffset(FirstNeededOffset),
        unknown => panic!("a script cannot {unknown}"),
    }
}

/// `5-6:acknowledged*1`
fn batch(word: &str) -> DeliveryBatch {
    let (offsets, rest) = word.split_once(':').expect("offsets:state");
    let (first, last) = offsets.split_once('-').expect("first-last");
    let (state, count) = rest.split_once('*').expect("state*count");
    let state = STATES.iter().position(|name| *name == state).expect("a state");
    DeliveryBatch {
        first: first.parse().expect("an offset"),
        last: last.parse().expect("an offset"),
        state: DeliveryState::ALL[state],
        count: count.parse().expect("a count"),
    }
}

fn show_batches(batches: &[DeliveryBatch]) -> String {
    let show = |batch: &DeliveryBatch| {
        format!(" {}-{}:{}*{}", batch.first, batch.last, STATES[batch.state as usize], batch.count)
    };
    batches.iter().map(show).collect()
}

fn show_record(record: &ShareStateRecord) -> String {
    match record {
        ShareStateRecord::Snapshot(key, Some(snapshot)) => format!(
            "snapshot {}/{} #{} epoch={} leader={} start={} complete={}{}",
            key.group,
            key.partition,
            snapshot.snapshot_epoch,
            snapshot.state_epoch,
            snapshot.leader_epoch,
            snapshot.start,
            snapshot.complete_count,
            show_batches(&snapshot.batches)
        ),
        ShareStateRecord::Update(key, Some(update)) => format!(
            "update {}/{} #{} leader={} start={} complete={}{}",
            key.group,
            key.partition,
            update.snapshot_epoch,
            update.leader_epoch,
            update.start,
            update.complete_count,
            show_batches(&update.batches)
        ),
        ShareStateRecord::Snapshot(key, None) | ShareStateRecord::Update(key, None) => {
            format!("forget {}/{}", key.group, key.partition)
        }
    }
}

fn show(response: &ShareStateResponse) -> String {
    match response {
        ShareStateResponse::ReadShareState(StoredShareState { state_epoch, start, batches }) => {
            format!("epoch={state_epoch} start={start}{}", show_batches(batches))
        }
        ShareStateResponse::SummarizeShareState(summary) => format!(
            "epoch={} leader={} start={} complete={}",
            summary.state_epoch, summary.leader_epoch, summary.start, summary.complete_count
        ),
        ShareStateResponse::DeleteTopicShareState(more) => format!("more: {more}"),
        ShareStateResponse::FirstNeededOffset(offset) => offset.to_string(),
        ShareStateResponse::InitializeShareState(())
        | ShareStateResponse::WriteShareState(())
        | ShareStateResponse::DeleteShareState(()) => "ok".to_owned(),
    }
}
