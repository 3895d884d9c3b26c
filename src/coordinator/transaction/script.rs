//! The commands of the test scripts in `scripts/`. A producer is written as `id/epoch`.
//!
//! | line | meaning |
//! |---|---|
//! | `version 1` | sets the level of `transaction.version`, which is initially 2 |
//! | `init t new=7` · `init t held=7/0` | InitProducerId, with a new id, or with the producer's current id and epoch |
//! | `add t 7/0 a-0 a-1` · `verify t 7/0 a-0` | `old=yes` for a client that keeps its epoch |
//! | `commit t 7/0` · `abort t 7/0` | the producer ends the transaction; `old=yes`, `new=` as above |
//! | `prepared` · `prepared again=yes` | the task that writes markers requests prepared transactions |
//! | `complete t 7/1` | all markers are written |
//! | `describe t` · `list state=Ongoing for=3s` · `count` | |
//! | `raise t 32766` | sets the producer's epoch |
//! | `tick 3s` · `reload` | time passes, timers fire · the shard is reloaded |

use super::*;
use crate::script_lines::{ScriptLine, duration};
use crate::stage::{Scripted, Stage, scripts};
use ottla_image::MetadataRecord;

scripts! { TransactionShard: epochs old_clients fencing recovery retries used_up_epochs waiting markers sweeps }

impl Scripted for TransactionShard {
    const FOLDER: &'static str = "transaction";
    const IS_ROUND_TRIP_LOSSLESS: bool = false;

    fn set_up(stage: &mut Stage<TransactionShard>) {
        set_version(stage, 2);
    }

    fn play(stage: &mut Stage<TransactionShard>, words: &ScriptLine<'_>) -> bool {
        match words.verb {
            "version" => set_version(stage, words.at(0).parse().expect("a version")),
            "raise" => {
                let id = TransactionalId::from(words.at(0));
                let producer_epoch = words.at(1).parse().expect("an epoch");
                let raised = TransactionValue { producer_epoch, ..stage.shard.ids[&id].value.clone() };
                let record = TransactionRecord::State(id, Some(raised));
                stage.apply(Decision { records: vec![record], ..Decision::nothing() });
            }
            _ => return false,
        }
        true
    }

    fn request(words: &ScriptLine<'_>) -> TransactionRequest {
        request(words)
    }

    fn show_record(record: &TransactionRecord) -> String {
        show_record(record)
    }

    fn show_response(id: RequestId, verb: &str, response: Result<TransactionResponse, ErrorCode>) -> String {
        let response = response.map_or_else(|code| code.to_string(), |response| show_response(&response));
        format!("#{id} {verb}: {response}")
    }

    fn assert_same(&self, replayed: &TransactionShard) {
        let hard = |shard: &TransactionShard| {
            shard.ids.iter().map(|(id, entry)| (id.clone(), entry.value.clone())).collect::<Vec<_>>()
        };
        assert_eq!(hard(replayed), hard(self), "the replayed and the live state");
    }
}

fn set_version(stage: &mut Stage<TransactionShard>, level: i16) {
    let record = MetadataRecord::FeatureLevel { name: "transaction.version".to_owned(), level };
    stage.image = stage.image.replay(&[record]);
}

/// `7/0`
fn producer(word: &str) -> ProducerIdentity {
    let (id, epoch) = word.split_once('/').expect("id/epoch");
    ProducerIdentity { id: id.parse().expect("an id"), epoch: epoch.parse().expect("an epoch") }
}

/// `a-0 a-1 b-0`
fn topics(words: &[&str]) -> Vec<TransactionTopic> {
    let mut topics: Vec<TransactionTopic> = Vec::new();
    for word in words {
        let (topic, partition) = word.rsplit_once('-').expect("topic-partition");
        let partition = partition.parse().expect("a partition");
        match topics.last_mut().filter(|last| *last.topic == *topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(TransactionTopic { topic: topic.into(), partitions: vec![partition] }),
        }
    }
    topics
}

fn request(words: &ScriptLine<'_>) -> TransactionRequest {
    let id = || TransactionalId::from(words.at(0));
    let new_producer_id = words.named("new").map(|id| id.parse().expect("an id"));
    let client_version = if words.named("old").is_some() { 0 } else { EPOCH_PER_TRANSACTION };
    match words.verb {
        "init" => TransactionRequest::InitTransactionalId(InitTransactionalId {
            id: id(),
            timeout_ms: match words.or("timeout", "60s") {
                "none" => None,
                timeout => Some(i32::try_from(duration(timeout)).expect("a timeout")),
            },
            held: words.named("held").map(producer),
            new_producer_id,
        }),
        "add" => TransactionRequest::AddPartitions(AddPartitions {
            id: id(),
            producer: producer(words.at(1)),
            topics: topics(&words.plain[2..]),
            client_version,
        }),
        "verify" => TransactionRequest::VerifyPartitions(VerifyPartitions {
            id: id(),
            producer: producer(words.at(1)),
            topics: topics(&words.plain[2..]),
        }),
        "commit" | "abort" => TransactionRequest::EndTransaction(EndTransaction {
            id: id(),
            producer: producer(words.at(1)),
            committed: words.verb == "commit",
            client_version,
            new_producer_id,
        }),
        "prepared" => TransactionRequest::NextPrepared(NextPrepared { again: words.named("again").is_some() }),
        "complete" => {
            TransactionRequest::CompleteTransaction(CompleteTransaction { id: id(), producer: producer(words.at(1)) })
        }
        "describe" => TransactionRequest::DescribeTransaction(DescribeTransaction(id())),
        "count" => TransactionRequest::CountTransactions(CountTransactions),
        "list" => TransactionRequest::ListTransactions(ListTransactions {
            states: TransactionState::ALL
                .into_iter()
                .filter(|state| words.list("state", "").any(|name| name == state.name()))
                .collect(),
            producer_ids: Vec::new(),
            duration_ms: words.named("for").map(duration),
        }),
        unknown => panic!("a script cannot {unknown}"),
    }
}

fn show_topics(topics: &[TransactionTopic]) -> String {
    let partitions = |topic: &TransactionTopic| {
        topic.partitions.iter().map(|partition| format!(" {}-{partition}", topic.topic)).collect::<String>()
    };
    topics.iter().map(partitions).collect()
}

fn show_producer(producer: ProducerIdentity) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn show_record(record: &TransactionRecord) -> String {
    let TransactionRecord::State(id, Some(value)) = record else { return format!("forget {record:?}") };
    let mut text = format!("record {id} {} {}", value.state.name(), show_producer(value.producer()));
    if value.next_producer_id != -1 {
        text += &format!(" next={}", value.next_producer_id);
    }
    if value.written_as == 0 {
        text += " old";
    }
    text + &show_topics(value.topics.as_deref().unwrap_or_default())
}

fn show_response(response: &TransactionResponse) -> String {
    let identity = |producer: &Option<ProducerIdentity>| producer.map_or("needs an id".to_owned(), show_producer);
    match response {
        TransactionResponse::InitTransactionalId(producer) | TransactionResponse::EndTransaction(producer) => {
            identity(producer)
        }
        TransactionResponse::AddPartitions(()) | TransactionResponse::CompleteTransaction(()) => "ok".to_owned(),
        TransactionResponse::VerifyPartitions(members) => format!("{members:?}"),
        TransactionResponse::NextPrepared(prepared) => {
            let show = |transaction: &PreparedTransaction| {
                let PreparedTransaction { id, producer, committed, version, topics } = transaction;
                let outcome = if *committed { "commit" } else { "abort" };
                format!("{id} {outcome} {} v{version}{}", show_producer(*producer), show_topics(topics))
            };
            prepared.iter().map(show).collect::<Vec<_>>().join("; ")
        }
        TransactionResponse::DescribeTransaction(None) => "unknown".to_owned(),
        TransactionResponse::DescribeTransaction(Some(known)) => {
            let state = known.state.name();
            let producer = show_producer(known.producer);
            format!(
                "{state} {producer} since {} for {}{}",
                known.start_ms,
                known.timeout_ms,
                show_topics(&known.topics)
            )
        }
        TransactionResponse::CountTransactions(counts) => format!("{counts:?}"),
        TransactionResponse::ListTransactions(listed) => {
            let show =
                |listed: &ListedTransaction| format!("{} {} {}", listed.id, listed.producer_id, listed.state.name());
            listed.iter().map(show).collect::<Vec<_>>().join("; ")
        }
    }
}
