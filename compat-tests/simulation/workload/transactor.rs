//! A transactional producer: writes to the ledger, commits offsets with it, and ends its transactions. Another one may
//! begin with the same transactional id at any time.
//!
//! Some keep their epoch from one transaction to the next, as clients before KIP-890 do. A delayed request of theirs
//! could reach the next transaction, so they begin anew whenever an answer is missing; real ones do not, and Kafka
//! cannot help them.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, GroupId,
    InitProducerIdRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};
use ottla::records::BatchBuilder;
use rand::Rng;
use uuid::Uuid;

use super::committer::{self, COORDINATOR_ERRORS};
use crate::checkers::transactions::{Identity, LEDGER, TransactionName};
use crate::client::{Client, NOT_LEADING};
use crate::requests::{self, Named, code, text, topic_name, version};
use crate::run_state::note;

/// How long one request is repeated.
const PATIENCE_MS: u64 = 8_000;
const TRANSACTION_TIMEOUT_MS: i32 = 4_000;

/// Errors after which a producer is no more.
const FENCED: [i16; 4] =
    [code::INVALID_PRODUCER_EPOCH, code::PRODUCER_FENCED, code::INVALID_TXN_STATE, code::TRANSACTION_ABORTABLE];

struct Transactor {
    client: Client,
    id: &'static str,
    coordinator: usize,
    identity: Identity,
    /// The next sequence of each partition.
    sequences: [i32; LEDGER.1 as usize],
    keeps_epoch: bool,
    /// A request had no answer.
    is_unsure: bool,
}

/// What comes of a request that is repeated until it is answered for good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Done,
    Refused,
}

/// Runs until the load is over.
pub async fn run(client: Client, id: &'static str) {
    let identity = (-1, -1);
    let sequences = [0; LEDGER.1 as usize];
    let mut transactor =
        Transactor { client, id, coordinator: 0, identity, sequences, keeps_epoch: false, is_unsure: false };
    while transactor.client.run.is_loading() {
        transactor.client.rest(400).await;
        if transactor.client.run.checkers().topics.known(LEDGER.0).is_none() || !transactor.begin().await {
            continue;
        }
        while transactor.client.run.is_loading() && transactor.transact().await {
            transactor.client.rest(600).await;
            if (transactor.keeps_epoch && transactor.is_unsure) || transactor.client.rng.random_bool(0.05) {
                break;
            }
        }
        // Let another one have a turn.
        transactor.client.rest(3_000).await;
    }
}

impl Transactor {
    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(self.id))
    }

    async fn find_coordinator(&mut self) -> bool {
        let node = self.client.any_broker();
        let request = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(self.id)]);
        let response = self.client.ask(node, version::FIND_COORDINATOR, request).await;
        let found = response.and_then(|response| response.coordinators.into_iter().next());
        let Some(found) = found.filter(|found| found.error_code == code::NONE) else { return false };
        self.coordinator = (found.node_id.0 - 1) as usize;
        true
    }

    /// Gets an identity of its own.
    async fn begin(&mut self) -> bool {
        if !self.find_coordinator().await {
            return false;
        }
        let before = self.client.run.checkers().transactions.newest(self.id);
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let response = self.client.ask(self.coordinator, version::INIT_PRODUCER_ID, request).await;
        let Some(response) = response else { return false };
        if response.error_code != code::NONE {
            let again = [code::CONCURRENT_TRANSACTIONS, code::REQUEST_TIMED_OUT];
            self.client.expect("InitProducerId", response.error_code, &[&COORDINATOR_ERRORS[..], &again].concat());
            return false;
        }
        self.identity = (response.producer_id.0, response.producer_epoch);
        self.sequences = [0; LEDGER.1 as usize];
        self.keeps_epoch = self.client.rng.random_bool(0.3);
        self.is_unsure = false;
        note!(self.client, "begins as {:?}, keeps its epoch: {}", self.identity, self.keeps_epoch);
        let verdict = self.client.run.checkers().transactions.began(self.id, before, self.identity);
        self.client.judge(verdict);
        true
    }

    /// One transaction; false if the producer has to begin anew.
    async fn transact(&mut self) -> bool {
        let name = self.client.run.checkers().transactions.begin(self.id);
        for _ in 0..self.client.rng.random_range(1..=4) {
            let partition = self.client.rng.random_range(0..LEDGER.1);
            if self.write(name, partition).await == Fate::Refused {
                return self.end(name, false).await;
            }
            self.client.rest(100).await;
        }
        let has_offset = self.client.rng.random_bool(0.5);
        if has_offset && self.commit_offset(name).await == Fate::Refused {
            return self.end(name, false).await;
        }
        if self.client.rng.random_bool(0.05) {
            note!(self.client, "leaves transaction {} open", name.1);
            return false;
        }
        let committed = self.client.rng.random_bool(0.75);
        self.end(name, committed).await
    }

    /// Notes what came of a request that was sent when `newest` was the latest identity. `None`: it is to be repeated.
    fn check_response(&mut self, what: &str, code: Option<i16>, newest: Identity, again: &[i16]) -> Option<Fate> {
        note!(self.client, "{what}: {code:?}");
        let Some(code) = code else {
            self.is_unsure = true;
            return None;
        };
        if code == code::NONE {
            let verdict = self.client.run.checkers().transactions.served(self.id, self.identity, newest);
            self.client.judge(verdict);
            return Some(Fate::Done);
        }
        if FENCED.contains(&code) {
            return Some(Fate::Refused);
        }
        let common = [code::CONCURRENT_TRANSACTIONS, code::REQUEST_TIMED_OUT, code::NOT_ENOUGH_REPLICAS];
        self.client.expect(what, code, &[again, &common].concat());
        None
    }

    fn newest(&self) -> Identity {
        self.client.run.checkers().transactions.newest(self.id)
    }

    fn coordinator_epoch(&self) -> Option<i32> {
        self.client.cluster.transaction_coordinator_epoch(self.coordinator, self.id)
    }

    async fn write(&mut self, name: TransactionName, partition: i32) -> Fate {
        if self.keeps_epoch && self.add_partition(partition).await == Fate::Refused {
            return Fate::Refused;
        }
        let (record, value) = self.client.run.checkers().transactions.attempt(name, partition);
        let (id, epoch) = self.identity;
        let sequence = self.sequences[partition as usize];
        let wall_ms = self.client.wall_ms();
        let mut batch = BatchBuilder::new(wall_ms).producer(id, epoch, sequence).transactional();
        batch.push(wall_ms, None, Some(&value), &[]);
        let batch = batch.build();
        let topic_id = self.client.run.checkers().topics.known(LEDGER.0).map_or(Uuid::nil(), |topic| topic.id);
        // Version 13 or 9: with the first the broker adds the partition.
        let named = Named { name: LEDGER.0, id: topic_id, by_id: !self.keeps_epoch };
        let deadline_ms = self.client.run.now_ms() + PATIENCE_MS;
        while self.client.run.now_ms() < deadline_ms {
            let Some(leader) = self.client.leader((LEDGER.0, partition)).await else {
                self.client.rest(100).await;
                continue;
            };
            let newest = self.newest();
            let request = requests::produce(named, partition, -1, batch.clone());
            let request = request.with_transactional_id(Some(self.transactional_id()));
            let response = self.client.ask(leader, named.produce_version(), request).await;
            let answered =
                response.as_ref().and_then(|response| response.responses.first()?.partition_responses.first());
            let code = answered.map(|partition| partition.error_code);
            let again = [&NOT_LEADING[..], &[code::NOT_ENOUGH_AFTER_APPEND]].concat();
            if let Some(fate) = self.check_response("a transactional record", code, newest, &again) {
                if fate == Fate::Done {
                    self.sequences[partition as usize] += 1;
                    self.client.run.checkers().transactions.acknowledged(name, partition, record);
                }
                return fate;
            }
            self.client.refresh().await;
            self.client.rest(100).await;
        }
        Fate::Refused
    }

    async fn add_partition(&mut self, partition: i32) -> Fate {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(LEDGER.0)).with_partitions(vec![partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(ProducerId(self.identity.0))
            .with_v3_and_below_producer_epoch(self.identity.1)
            .with_v3_and_below_topics(vec![topic]);
        self.query_coordinator("AddPartitionsToTxn", 3, request, |response| {
            let topic = response.results_by_topic_v3_and_below.first();
            topic.and_then(|topic| topic.results_by_partition.first()).map_or(-1, |result| result.partition_error_code)
        })
        .await
        .map_or(Fate::Refused, |_| Fate::Done)
    }

    /// Repeats a request to the coordinator until it is answered for good. `None` if that is a refusal.
    async fn query_coordinator<R: kafka_protocol::protocol::Request + Clone>(
        &mut self,
        what: &str,
        version: i16,
        request: R,
        code: fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let deadline_ms = self.client.run.now_ms() + PATIENCE_MS;
        while self.client.run.now_ms() < deadline_ms {
            let newest = self.newest();
            let epoch = self.coordinator_epoch();
            let response = self.client.ask(self.coordinator, version, request.clone()).await;
            let is_deposed = epoch.is_none() || epoch != self.coordinator_epoch();
            if is_deposed && response.as_ref().map(code) == Some(code::INVALID_PRODUCER_ID_MAPPING) {
                // As in Kafka, a coordinator that is unaware of its successor does not know the successor's producers.
                note!(self.client, "{what}: a deposed coordinator does not know the producer");
                return None;
            }
            let again = [&COORDINATOR_ERRORS[..], &[code::UNKNOWN_TOPIC]].concat();
            match self.check_response(what, response.as_ref().map(code), newest, &again) {
                Some(Fate::Done) => return response,
                Some(Fate::Refused) => return None,
                None => {
                    self.client.rest(100).await;
                    self.find_coordinator().await;
                }
            }
        }
        None
    }

    /// Commits the number of the transaction for a group of the same name.
    async fn commit_offset(&mut self, name: TransactionName) -> Fate {
        if self.keeps_epoch {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(ProducerId(self.identity.0))
                .with_producer_epoch(self.identity.1)
                .with_group_id(GroupId(text(self.id)));
            if self.query_coordinator("AddOffsetsToTxn", 3, request, |response| response.error_code).await.is_none() {
                return Fate::Refused;
            }
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(name.1 as i64);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(LEDGER.0));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(GroupId(text(self.id)))
            .with_producer_id(ProducerId(self.identity.0))
            .with_producer_epoch(self.identity.1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let deadline_ms = self.client.run.now_ms() + PATIENCE_MS;
        while self.client.run.now_ms() < deadline_ms {
            let any = self.client.any_broker();
            let Some(node) = committer::find_coordinator(&mut self.client, any, self.id).await else {
                self.client.rest(100).await;
                continue;
            };
            let newest = self.newest();
            let version = if self.keeps_epoch { 3 } else { 5 };
            let response = self.client.ask(node, version, request.clone()).await;
            let answered = response.as_ref().and_then(|response| response.topics.first()?.partitions.first());
            let again = [&COORDINATOR_ERRORS[..], &[code::UNKNOWN_TOPIC]].concat();
            let code = answered.map(|partition| partition.error_code);
            if let Some(fate) = self.check_response("TxnOffsetCommit", code, newest, &again) {
                if fate == Fate::Done {
                    self.client.run.checkers().transactions.offset_acknowledged(name);
                }
                return fate;
            }
            self.client.rest(100).await;
        }
        Fate::Refused
    }

    /// Commits or aborts; false if the producer has to begin anew.
    async fn end(&mut self, name: TransactionName, committed: bool) -> bool {
        if committed {
            self.client.run.checkers().transactions.commit(name);
        }
        note!(self.client, "ends transaction {}, commits: {committed}", name.1);
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(self.identity.0))
            .with_producer_epoch(self.identity.1)
            .with_committed(committed);
        let version = if self.keeps_epoch { 3 } else { 5 };
        let Some(response) = self.query_coordinator("EndTxn", version, request, |response| response.error_code).await
        else {
            return false;
        };
        self.client.run.checkers().transactions.ended(name, committed);
        if !self.keeps_epoch {
            self.identity = (response.producer_id.0, response.producer_epoch);
            self.sequences = [0; LEDGER.1 as usize];
        }
        true
    }
}
