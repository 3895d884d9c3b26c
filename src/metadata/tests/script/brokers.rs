//! The requests of brokers in scripts: registrations, heartbeats, ISRs, directories.

use super::{Runner, Words, broker_lists, list};
use crate::controller::directories::AssignDirectories;
use crate::controller::heartbeats::BrokerHeartbeat;
use crate::controller::isr::AlterPartitions;
use crate::{
    AlterPartition, AlteredPartition, DirectoryAssignment, Heartbeat, HeartbeatReply, PartitionRegistration,
    Registration, incarnation_for_lock,
};
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId};

impl Runner {
    /// `metadata-max=n`, `life=n`, `rack=r`, `dirs=1,2` (by default one that has the number of the broker),
    /// `previous=epoch`, or `clean` for the right one, `lock=n` for the lock that its process holds.
    pub(super) fn registration(&self, words: &Words<'_>) -> Registration {
        let max = words.number("metadata-max", 30);
        let id: i32 = words.0[0].parse().unwrap();
        let features: &[(&str, (i16, i16))] = &[
            ("metadata.version", (7, max)),
            ("transaction.version", (0, 2)),
            ("kraft.version", (0, 1)),
            ("eligible.leader.replicas.version", (0, 1)),
        ];
        let stored = self.epoch_of(BrokerId(id));
        let life = KafkaUuid(words.number("life", 1));
        Registration {
            id: BrokerId(id),
            incarnation: match words.value("lock") {
                Some(lock) => incarnation_for_lock(lock.parse().unwrap(), life),
                None => life,
            },
            rack: words.value("rack").map(str::to_owned),
            endpoints: Vec::new(),
            features: features.iter().map(|(name, range)| ((*name).to_owned(), *range)).collect(),
            log_dirs: words.value("dirs").map_or_else(|| vec![directory_id(&id.to_string())], directory_ids),
            previous_epoch: if words.has("clean") { stored } else { words.number("previous", -1) },
        }
    }

    pub(super) fn epoch_of(&self, id: BrokerId) -> i64 {
        self.image.brokers.by_id(id).map_or(-1, |broker| broker.epoch)
    }

    fn partition(&self, word: &str) -> (TopicId, PartitionIndex, PartitionRegistration) {
        let (name, index) = word.rsplit_once(':').unwrap();
        let index: PartitionIndex = index.parse().unwrap();
        let topic = self.image.topics.by_name(name);
        let partition = topic.and_then(|topic| topic.partition(index)).cloned().unwrap_or_default();
        (topic.map_or(KafkaUuid(999), |topic| topic.id), index, partition)
    }

    /// `beat id [read=offset] [want-fence] [want-stop] [offline=dirs] [cordoned=dirs] [epoch=n]`; by default the broker
    /// has read everything.
    pub(super) fn beat(&mut self, words: &Words<'_>) {
        let id = BrokerId(words.0[0].parse().unwrap());
        let dirs = |key: &str| words.value(key).map_or_else(Vec::new, directory_ids);
        let heartbeat = Heartbeat {
            id,
            epoch: words.number("epoch", self.epoch_of(id)),
            metadata_offset: words.number("read", self.image.index.next_offset - 1),
            want_fence: words.has("want-fence"),
            want_shut_down: words.has("want-stop"),
            offline_dirs: dirs("offline"),
            cordoned_dirs: Some(dirs("cordoned")),
        };
        self.sessions.note_heartbeat(&self.image, &heartbeat, None, self.now);
        let sessions = self.sessions.clone();
        self.decide(BrokerHeartbeat { heartbeat, sessions }, |response| match response {
            Ok(HeartbeatReply { caught_up, fenced, shut_down }) => {
                let said = [(caught_up, "caught-up"), (fenced, "fenced"), (shut_down, "may-stop")];
                said.iter().filter(|(is, _)| *is).map(|(_, word)| *word).collect::<Vec<_>>().join(" ")
            }
            Err(refused) => refused.to_string(),
        });
    }

    /// `isr topic:index to=ids [by=id] [epochs=numbers] [le=n] [pe=n] [recovering]`; by default as the leader would.
    pub(super) fn alter_isr(&mut self, words: &Words<'_>) {
        let (topic, index, partition) = self.partition(words.0[0]);
        let sender = words.value("by").map(|id| BrokerId(id.parse().unwrap())).or(partition.leader);
        let sender = sender.unwrap_or(BrokerId(-1));
        let members = broker_lists(words.value("to").unwrap()).concat();
        let epochs: Vec<i64> = match words.value("epochs") {
            Some(text) => text.split(',').map(|epoch| epoch.parse().unwrap()).collect(),
            None => members.iter().map(|id| self.epoch_of(*id)).collect(),
        };
        let change = AlterPartition {
            topic,
            index,
            leader_epoch: words.number("le", partition.leader_epoch),
            partition_epoch: words.number("pe", partition.partition_epoch),
            isr: members.into_iter().zip(epochs).collect(),
            recovering: words.has("recovering"),
        };
        let epoch = words.number("epoch", self.epoch_of(sender));
        self.decide(AlterPartitions { sender, epoch, changes: vec![change] }, |response| match response {
            Ok(altered) => match &altered[0] {
                Ok(AlteredPartition { leader, leader_epoch, isr, recovering, partition_epoch }) => {
                    let leader = list(leader.as_slice());
                    let isr = list(isr);
                    let recovering = if *recovering { " recovering" } else { "" };
                    format!("ok isr={isr} leader={leader}@{leader_epoch} pe={partition_epoch}{recovering}")
                }
                Err(code) => code.to_string(),
            },
            Err(refused) => refused.to_string(),
        });
    }

    /// `dir topic:index of=id in=dir`.
    pub(super) fn assign_directory(&mut self, words: &Words<'_>) {
        let (topic, index, _) = self.partition(words.0[0]);
        let broker = BrokerId(words.number("of", 1));
        let directory = directory_id(words.value("in").unwrap());
        let assignments = vec![DirectoryAssignment { topic, index, directory }];
        let epoch = self.epoch_of(broker);
        self.decide(AssignDirectories { broker, epoch, assignments }, |response| match response {
            Ok(outcomes) => outcomes[0].map_or_else(|code| code.to_string(), |()| "ok".into()),
            Err(refused) => refused.to_string(),
        });
    }
}

/// A directory by its number in a script.
fn directory_id(number: &str) -> KafkaUuid {
    KafkaUuid(1000 + number.parse::<u128>().unwrap())
}

fn directory_ids(text: &str) -> Vec<KafkaUuid> {
    text.split(',').map(directory_id).collect()
}
