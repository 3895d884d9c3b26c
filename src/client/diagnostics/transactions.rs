//! Finds open transactions by joining the state of partition leaders with that of coordinators and with the blocked
//! groups.
//!
//! Invariant: a transaction counts as hanging only if its leader had it open both before and after every coordinator
//! shard reported that it has no such transaction. A coordinator completes a transaction only after its markers are
//! written, so one that merely ended in between is never mistaken for hanging. Only hanging transactions are aborted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::future::{join, join_all};
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_admin::clients::ConnectedClient;
use ottla_admin::transactions::{
    TransactionOwner, TransactionOwners, TransactionOwnersRequest, UnstableWrite, UnstableWritesRequest,
};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::{Offset, PartitionIndex, ProducerId};
use ottla_base::phrases::{counted, format_duration, printable};

/// A transaction that is open for longer than this is considered to block consumers.
const LONG_TRANSACTION_MS: i64 = 5000;
/// Limits on the search for groups blocked by the oldest transactions: the number of topics, the number of groups, and
/// the time.
const SEARCH_TOPICS_MAX: usize = 10;
const SEARCH_GROUPS_MAX: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// The open transactions that the client may see.
#[derive(Clone, Default, Debug, Serialize)]
pub struct OpenTransactions {
    /// The hanging ones first, then the oldest.
    pub transactions: Vec<OngoingTransaction>,
    /// The number of transaction partitions that did not fit in the responses.
    pub left_out: usize,
    /// True if more groups may be blocked than are listed.
    pub groups_incomplete: bool,
    pub silent: Vec<UnresponsiveNode>,
}

/// The transaction of one producer.
#[derive(Clone, Debug, Serialize)]
pub struct OngoingTransaction {
    pub producer_id: ProducerId,
    pub standing: TransactionLiveness,
    /// `None` if no coordinator has it, or the client may not describe it.
    pub transactional_id: Option<String>,
    /// The coordinator's state, or else `Hanging` or `Unknown`.
    pub state: String,
    /// Without a coordinator, this is a lower bound: the longest time since the last batch in any of its partitions.
    pub age_ms: i64,
    pub timeout_ms: Option<i64>,
    /// The partitions that it has written to.
    pub partitions: Vec<UnstableWrite>,
    /// This field and the next are looked up only for a transaction that [`OngoingTransaction::holds_back`].
    pub waiting_groups: BTreeSet<String>,
    /// The connected client that uses the transactional ID, such as `checkout (User:shop at 10.0.0.7)`.
    pub client: Option<String>,
}

/// Whether a transaction will end by itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionLiveness {
    /// No coordinator knows the transaction, so it will never end.
    Hanging,
    /// A coordinator knows the transaction.
    Coordinated,
    /// A coordinator that might know the transaction did not respond.
    Unknown,
}

impl KafkaClient {
    /// Returns the open transactions in these topics, or in all topics for `None`. If there are none, this takes one
    /// request per broker.
    pub async fn open_transactions(&self, topics: Option<&[&str]>) -> Result<OpenTransactions, ClientError> {
        let mut found = self.evaluated_transactions(topics).await?;
        let is_named = found.transactions.iter().any(|one| one.holds_back() && one.transactional_id.is_some());
        let clients = async { if is_named { self.connected_clients(None).await.ok() } else { None } };
        let waiting = self.env().timeout(SEARCH_TIMEOUT, self.find_blocked_groups(&mut found.transactions));
        let (is_complete, clients) = join(waiting, clients).await;
        attach_clients(&mut found.transactions, clients.map(|found| found.clients).unwrap_or_default());
        Ok(OpenTransactions { groups_incomplete: is_complete != Some(true), ..found })
    }

    /// Aborts a producer's transaction in the partitions where it is hanging, and returns those partitions. First
    /// checks again that it is hanging. Requires Alter or ClusterAction on the cluster. An error reports in how many
    /// partitions the abort succeeded.
    pub async fn abort_hanging(&self, producer_id: ProducerId) -> Result<Vec<UnstableWrite>, ClientError> {
        let found = self.evaluated_transactions(None).await?;
        let writes = found.hanging(producer_id).map_err(ClientError::Invalid)?.partitions.clone();
        for (done, write) in writes.iter().enumerate() {
            self.write_abort_marker(write).await.map_err(|error| match done {
                0 => error,
                _ => error.about(format_args!(
                    "the abort succeeded in {}, then failed in partition {}",
                    counted(done, "partition"),
                    place(write)
                )),
            })?;
        }
        Ok(writes)
    }

    async fn evaluated_transactions(&self, topics: Option<&[&str]>) -> Result<OpenTransactions, ClientError> {
        let requested =
            UnstableWritesRequest { topics: topics.map(|names| names.iter().map(|it| (*it).into()).collect()) };
        let BrokerResponses { answers: responses, mut silent } = self.ask_all(&requested).await?;
        let left_out = responses.iter().map(|(_, response)| response.left_out).sum();
        let mut writes: Vec<_> = responses.into_iter().flat_map(|(_, response)| response.writes).collect();
        let producer_ids = Vec::from_iter(writes.iter().map(|write| write.producer_id).collect::<BTreeSet<_>>());
        if producer_ids.is_empty() {
            return Ok(OpenTransactions { silent, ..OpenTransactions::default() });
        }
        let coordinators = self.ask_all(&TransactionOwnersRequest { producer_ids }).await?;
        let owners = KnownOwners::of(&coordinators);
        silent.extend(coordinators.silent.iter().cloned());
        if writes.iter().any(|write| owners.standing(write).0 == TransactionLiveness::Hanging) {
            let again = self.ask_all(&requested).await?;
            let open: BTreeSet<_> =
                again.answers.iter().flat_map(|(_, response)| &response.writes).map(identity).collect();
            writes.retain(|write| open.contains(&identity(write)));
            silent.extend(again.silent.iter().cloned());
        }
        silent.sort_by_key(|silent| silent.node);
        silent.dedup_by_key(|silent| silent.node);
        Ok(OpenTransactions { transactions: owners.join(writes), left_out, groups_incomplete: false, silent })
    }

    /// Records the groups whose committed offset is at the start of a transaction. Returns false if not all groups
    /// could be checked.
    async fn find_blocked_groups(&self, transactions: &mut [OngoingTransaction]) -> bool {
        let mut holders = BTreeMap::new();
        let mut topics = Vec::new();
        for (number, transaction) in transactions.iter().enumerate().filter(|(_, one)| one.holds_back()) {
            for write in transaction.partitions.iter().filter(|write| write.first_offset == write.last_stable) {
                holders.insert((write.topic.clone(), write.partition), (number, write.last_stable));
                if topics.len() <= SEARCH_TOPICS_MAX && !topics.contains(&write.topic) {
                    topics.push(write.topic.clone());
                }
            }
        }
        let mut is_complete = topics.len() <= SEARCH_TOPICS_MAX;
        let mut groups = BTreeSet::new();
        let readers = topics.iter().take(SEARCH_TOPICS_MAX).map(|topic| self.group_overviews(Some(topic)));
        for readers in join_all(readers.collect::<Vec<_>>()).await {
            is_complete &= readers.as_ref().is_ok_and(|readers| readers.silent.is_empty());
            groups.extend(readers.unwrap_or_default().groups.into_iter().map(|overview| overview.group));
        }
        is_complete &= groups.len() <= SEARCH_GROUPS_MAX;
        for group in groups.into_iter().take(SEARCH_GROUPS_MAX) {
            let facts = self.group_facts(&group).await;
            is_complete &= facts.is_ok();
            for read in facts.ok().flatten().into_iter().flat_map(|facts| facts.partitions) {
                // Some clients commit the offset of the marker that ended the previous transaction.
                if let Some(&(number, last_stable)) = holders.get(&(read.topic, read.partition))
                    && (last_stable.saturating_sub(1)..=last_stable).contains(&read.committed)
                {
                    transactions[number].waiting_groups.insert(group.clone());
                }
            }
        }
        is_complete
    }

    /// Sends the marker once: a repeated one could end a later transaction of the producer.
    async fn write_abort_marker(&self, write: &UnstableWrite) -> Result<(), ClientError> {
        let topic = WritableTxnMarkerTopic::default().with_name(text(&write.topic).into());
        let marker = WritableTxnMarker::default()
            .with_producer_id(write.producer_id.into())
            .with_producer_epoch(write.producer_epoch)
            .with_transaction_result(false)
            .with_coordinator_epoch(write.coordinator_epoch.max(0))
            .with_topics(vec![topic.with_partition_indexes(vec![write.partition])]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let written = self.attempt(Destination::Leader(&write.topic, write.partition), 1..=1, &request, |response| {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            let result = topics.flat_map(|topic| &topic.partitions).next();
            Refusal::check(result.ok_or_else(|| Refusal::missing(place(write)))?.error_code, place(write))
        });
        written.await
    }
}

/// As [`KafkaClient::open_transactions`] for these topics, without the groups and clients.
pub async fn evaluate_transactions(client: &KafkaClient, topics: &[&str]) -> Result<OpenTransactions, ClientError> {
    client.evaluated_transactions(Some(topics)).await
}

/// Aborts a transaction in one partition, without asking its coordinator.
pub async fn abort_write(client: &KafkaClient, write: &UnstableWrite) -> Result<(), ClientError> {
    client.write_abort_marker(write).await
}

/// The combined responses of the coordinators.
struct KnownOwners<'a> {
    by_producer: BTreeMap<ProducerId, Vec<&'a TransactionOwner>>,
    partitions: BTreeSet<(ProducerId, &'a str, PartitionIndex)>,
    /// Every shard has responded.
    is_complete: bool,
}

impl<'a> KnownOwners<'a> {
    fn of(coordinators: &'a BrokerResponses<TransactionOwners>) -> KnownOwners<'a> {
        let responses = || coordinators.answers.iter().map(|(_, response)| response);
        let shards: BTreeSet<_> = responses().flat_map(|response| &response.shards).collect();
        let is_complete =
            coordinators.silent.is_empty() && responses().all(|response| response.shard_count == shards.len());
        let mut by_producer = BTreeMap::<_, Vec<_>>::new();
        let mut partitions = BTreeSet::new();
        for owner in responses().flat_map(|response| &response.owners) {
            by_producer.entry(owner.producer_id).or_default().push(owner);
            for (topic, indexes) in &owner.topics {
                partitions.extend(indexes.iter().map(|index| (owner.producer_id, topic.as_str(), *index)));
            }
        }
        KnownOwners { by_producer, partitions, is_complete }
    }

    /// Classifies a write. The returned owner is the producer's transaction at a coordinator, even if that transaction
    /// does not include this partition.
    fn standing(&self, write: &UnstableWrite) -> (TransactionLiveness, Option<&'a TransactionOwner>) {
        let owners = self.by_producer.get(&write.producer_id).map_or(&[][..], Vec::as_slice);
        // Do not treat an ending transaction as hanging during the short time that it takes to write its markers.
        let is_ending = owners.iter().any(|owner| owner.state != "Ongoing");
        let standing = match self.partitions.contains(&(write.producer_id, &write.topic, write.partition)) {
            is_part if is_part || is_ending => TransactionLiveness::Coordinated,
            _ if self.is_complete => TransactionLiveness::Hanging,
            _ => TransactionLiveness::Unknown,
        };
        (standing, owners.first().copied())
    }

    fn join(&self, mut writes: Vec<UnstableWrite>) -> Vec<OngoingTransaction> {
        writes.sort_by(|a, b| identity(a).cmp(&identity(b)));
        writes.dedup_by(|a, b| identity(a) == identity(b));
        let mut joined = BTreeMap::new();
        for write in writes {
            let (standing, owner) = self.standing(&write);
            let coordinated = owner.filter(|_| standing == TransactionLiveness::Coordinated);
            let transaction = joined.entry((write.producer_id, standing)).or_insert_with(|| OngoingTransaction {
                producer_id: write.producer_id,
                standing,
                transactional_id: owner.and_then(|owner| owner.transactional_id.clone()),
                state: coordinated.map_or_else(|| format!("{standing:?}"), |owner| owner.state.clone()),
                age_ms: coordinated.map_or(0, |owner| owner.age_ms),
                timeout_ms: coordinated.and_then(|owner| owner.timeout_ms),
                partitions: Vec::new(),
                waiting_groups: BTreeSet::new(),
                client: None,
            });
            transaction.age_ms = transaction.age_ms.max(write.idle_ms);
            transaction.partitions.push(write);
        }
        let mut transactions: Vec<_> = joined.into_values().collect();
        transactions.sort_by_key(|one| (!one.is_hanging(), Reverse(one.age_ms)));
        transactions
    }
}

impl OpenTransactions {
    /// Returns a producer's hanging transaction, or a message that explains why it has none.
    pub fn hanging(&self, producer_id: ProducerId) -> Result<&OngoingTransaction, String> {
        let Some(first) = self.transactions.iter().find(|one| one.producer_id == producer_id) else {
            return Err(format!("Producer {producer_id} has no open transaction in any topic that you can read"));
        };
        match first.standing {
            TransactionLiveness::Hanging => Ok(first),
            TransactionLiveness::Coordinated => Err(format!("{} is not hanging. {}", first.name(), first.advice())),
            TransactionLiveness::Unknown => {
                Err(format!("{} may be hanging, but the check was inconclusive. {}", first.name(), first.advice()))
            }
        }
    }
}

/// The finding, as a sentence without a final period.
impl fmt::Display for OpenTransactions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.transactions.first() {
            Some(first) if first.holds_back() => first.fmt(f),
            Some(_) => {
                let open = counted(self.transactions.len(), "open transaction");
                let limit = LONG_TRANSACTION_MS;
                write!(
                    f,
                    "No consumers are blocked. Found {open}; no transaction is older than {}",
                    format_duration(limit)
                )
            }
            None if self.silent.is_empty() => f.write_str("No open transactions"),
            None => f.write_str("No open transactions on the nodes that responded"),
        }
    }
}

impl OngoingTransaction {
    pub fn is_hanging(&self) -> bool {
        self.standing == TransactionLiveness::Hanging
    }

    /// True if the transaction is hanging or has been open for a long time.
    pub fn holds_back(&self) -> bool {
        self.is_hanging() || self.age_ms >= LONG_TRANSACTION_MS
    }

    /// The number of offsets from the transaction's first offset onward, which `read_committed` consumers cannot read.
    pub fn held_offsets(&self) -> Offset {
        let held = self.partitions.iter().map(|write| write.end.saturating_sub(write.first_offset).max(0));
        held.fold(0, Offset::saturating_add)
    }

    /// Formats the partitions as `orders-0`, or `orders-0 and 2 more`.
    pub fn places(&self) -> String {
        first_and_more(self.partitions.iter().map(place))
    }

    /// Explains how the transaction will end, without a final period.
    pub fn advice(&self) -> String {
        let restart = "To abort the transaction now, start a producer with the same transactional.id";
        match (self.standing, self.timeout_ms) {
            (TransactionLiveness::Hanging, _) => {
                "The transaction is unknown to every coordinator, so it stays open until you abort it".into()
            }
            (TransactionLiveness::Unknown, _) => {
                "One of the brokers did not respond, and it may be the transaction's coordinator".into()
            }
            _ if self.state != "Ongoing" => {
                "The transaction has ended, but its markers are still being written. Check that the partition \
                 leaders are available"
                    .into()
            }
            (_, None) => format!(
                "The transaction uses two-phase commit, so it never times out. It stays open until a producer ends it. \
                 {restart}"
            ),
            (_, Some(timeout_ms)) => {
                let left = format_duration(timeout_ms.saturating_sub(self.age_ms).max(1000));
                format!("Unless its producer ends it, the coordinator will abort it in about {left}. {restart}")
            }
        }
    }

    fn name(&self) -> String {
        match &self.transactional_id {
            Some(id) => format!("Transaction \"{}\"", printable(id)),
            None => format!("The transaction of producer {}", self.producer_id),
        }
    }
}

/// The transaction's effect on consumers, as a sentence without a final period.
impl fmt::Display for OngoingTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.is_hanging() {
            true => "is hanging".to_owned(),
            false => format!("has been open for {}", format_duration(self.age_ms)),
        };
        let groups = first_and_more(self.waiting_groups.iter().map(|group| format!("\"{}\"", printable(group))));
        let held = if groups.is_empty() { "read_committed consumers".into() } else { format!("group {groups}") };
        write!(f, "{} {state} and is blocking {held} in {}", self.name(), self.places())
    }
}

fn attach_clients(transactions: &mut [OngoingTransaction], mut clients: Vec<ConnectedClient>) {
    clients.sort_by_key(|client| client.since_ms);
    // If two producers use the same ID, the later one has fenced the earlier one.
    let users = clients.iter().flat_map(|client| client.transactional_ids.iter().map(move |id| (id, client)));
    let users: BTreeMap<_, _> = users.collect();
    for transaction in transactions {
        let user = transaction.transactional_id.as_ref().and_then(|id| users.get(id));
        transaction.client = user.map(|it| format!("{} ({} at {})", it.client_id, it.principal, it.host));
    }
}

fn identity(write: &UnstableWrite) -> (&str, PartitionIndex, ProducerId, Offset) {
    (&write.topic, write.partition, write.producer_id, write.first_offset)
}

fn place(write: &UnstableWrite) -> String {
    format!("{}-{}", write.topic, write.partition)
}

fn first_and_more(mut names: impl ExactSizeIterator<Item = String>) -> String {
    match (names.next().unwrap_or_default(), names.len()) {
        (only, 0) => only,
        (first, more) => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::TransactionLiveness::*;
    use super::*;

    /// The standing of producer 7 in `t-0`, if the coordinators answer for these of their two shards.
    fn judge(owner: Option<(&str, PartitionIndex)>, shards: &[PartitionIndex], silent: usize) -> OpenTransactions {
        let owners = Vec::from_iter(owner.map(|(state, partition)| TransactionOwner {
            producer_id: 7,
            transactional_id: Some("pay".into()),
            state: state.into(),
            age_ms: 9000,
            timeout_ms: Some(60_000),
            topics: vec![("t".into(), vec![partition])],
        }));
        let responses = vec![(1, TransactionOwners { owners, shards: shards.to_vec(), shard_count: 2 })];
        let gathered = BrokerResponses {
            answers: responses,
            silent: vec![UnresponsiveNode { node: 2, why: String::new() }; silent],
        };
        let write = UnstableWrite { topic: "t".into(), producer_id: 7, ..UnstableWrite::default() };
        OpenTransactions { transactions: KnownOwners::of(&gathered).join(vec![write]), ..OpenTransactions::default() }
    }

    #[test]
    fn a_transaction_hangs_only_if_every_coordinator_denies_it() {
        for (found, standing) in [
            (judge(None, &[0, 1], 0), Hanging),
            (judge(Some(("Ongoing", 1)), &[0, 1], 0), Hanging),
            (judge(Some(("Ongoing", 0)), &[0], 1), Coordinated),
            (judge(Some(("PrepareCommit", 1)), &[0, 1], 0), Coordinated),
            (judge(None, &[0], 0), Unknown),
            (judge(None, &[0, 1], 1), Unknown),
        ] {
            assert_eq!((found.transactions[0].standing, found.hanging(7).is_ok()), (standing, standing == Hanging));
        }
    }

    #[test]
    fn the_sentence_names_the_transaction_and_what_it_holds_back() {
        let mut found = judge(Some(("Ongoing", 0)), &[0, 1], 0);
        found.transactions[0].waiting_groups.extend(["a".into(), "b".into()]);
        let open = "Transaction \"pay\" has been open for 9 s and is blocking group \"a\" and 1 more in t-0";
        assert_eq!(found.to_string(), open);
        let hangs = "The transaction of producer 7 is hanging and is blocking read_committed consumers in t-0";
        assert_eq!(judge(None, &[0, 1], 0).to_string(), hangs);
    }
}
