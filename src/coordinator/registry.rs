//! The shards of an internal topic on this broker, looked up by partition or by the keys that they own.
//!
//! Invariants: there is at most one shard per partition; starting another stops the first. The map is a snapshot that
//! is swapped atomically, so a request takes no lock. A request is in its shard's mailbox when [`Shards::send`]
//! returns, so two requests from one caller are decided in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use futures_util::{FutureExt, future};

use super::group::GroupShard;
use super::runtime::{CoordinatorOptions, HostedShard};
use super::shard::{Journal, Shard, TransactionMarker, TypedRequest};
use super::share::ShareStateShard;
use super::transaction::TransactionShard;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicPartition, coordinator_partition};

/// The group coordinator of this broker: the shards of `__consumer_offsets` that it leads.
pub type GroupCoordinator = Shards<GroupShard>;
/// The transaction coordinator of this broker: the shards of `__transaction_state` that it leads.
pub type TransactionCoordinator = Shards<TransactionShard>;
/// The share coordinator of this broker: the shards of `__share_group_state` that it leads.
pub type ShareCoordinator = Shards<ShareStateShard>;

/// The shards of one internal topic on this broker. Cheap to clone.
pub struct Shards<S: Shard> {
    options: Arc<CoordinatorOptions>,
    hosted: Arc<ArcSwap<HostedShards<S>>>,
}

type HostedShards<S> = BTreeMap<PartitionIndex, Arc<HostedShard<S>>>;

impl<S: Shard> Clone for Shards<S> {
    fn clone(&self) -> Shards<S> {
        Shards { options: self.options.clone(), hosted: self.hosted.clone() }
    }
}

impl<S: Shard> Shards<S> {
    /// A coordinator without shards.
    pub fn new(options: CoordinatorOptions) -> Shards<S> {
        Shards { options: Arc::new(options), hosted: Arc::default() }
    }

    /// Starts the shard of a `partition` that this broker now leads. The shard loads from `journal` and then serves
    /// requests. Any shard from an earlier leadership term is stopped.
    pub fn start(&self, partition: PartitionIndex, journal: Arc<dyn Journal>) {
        let name = TopicPartition::new(self.options.topic, partition);
        let shard = Arc::new(HostedShard::start(self.options.clone(), name, journal));
        self.change(partition, |hosted| hosted.insert(partition, shard.clone()));
    }

    /// Stops the shard of a `partition` that this broker no longer leads. Its pending requests fail with
    /// `NotCoordinator`.
    pub fn stop(&self, partition: PartitionIndex) {
        self.change(partition, |hosted| hosted.remove(&partition));
    }

    /// Replaces or removes the shard of a partition, and stops the previous one.
    fn change<T>(&self, partition: PartitionIndex, change: impl Fn(&mut HostedShards<S>) -> T) {
        let before = self.hosted.rcu(|hosted| {
            let mut next = (**hosted).clone();
            change(&mut next);
            next
        });
        if let Some(stopped) = before.get(&partition) {
            stopped.stop();
        }
    }

    /// Sends a request to the shard that owns `key` (a group id or transactional id). The error is `NotCoordinator` if
    /// another broker leads the key's partition, or if the internal topic does not exist yet (`CoordinatorRuntime`).
    pub fn send<A: TypedRequest<S>>(&self, key: &str, request: A) -> BoxFuture<'static, Result<A::Answer, ErrorCode>> {
        match self.partition_of(key) {
            Some(partition) => self.send_to_partition(partition, request),
            None => Box::pin(future::ready(Err(ErrorCode::NotCoordinator))),
        }
    }

    pub fn send_to_partition<A: TypedRequest<S>>(
        &self,
        partition: PartitionIndex,
        request: A,
    ) -> BoxFuture<'static, Result<A::Answer, ErrorCode>> {
        let response = self.hosted(partition).map(|shard| shard.send(request.into_request()));
        Box::pin(async move { response?.await.map(A::answer) })
    }

    /// Sends a request to every shard on this broker. The responses are in partition order.
    pub fn send_to_all<A: TypedRequest<S> + Clone>(
        &self,
        request: &A,
    ) -> BoxFuture<'static, Vec<Result<A::Answer, ErrorCode>>> {
        let hosted = self.hosted.load();
        let responses: Vec<_> = hosted.values().map(|shard| shard.send(request.clone().into_request())).collect();
        let typed = |responses: Vec<Result<S::Answer, ErrorCode>>| {
            responses.into_iter().map(|response| response.map(A::answer)).collect::<Vec<_>>()
        };
        Box::pin(future::join_all(responses).map(typed))
    }

    /// Appends the marker to a partition of the topic, after the earlier decisions of its shard. The shard then ends
    /// the transaction, and the future resolves when the marker is committed.
    pub fn write_marker(
        &self,
        partition: PartitionIndex,
        marker: TransactionMarker,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let written = self.hosted(partition).map(|shard| shard.write_marker(marker));
        Box::pin(async move { written?.await })
    }

    /// The partition that owns `key`; `None` if the topic does not exist.
    pub fn partition_of(&self, key: &str) -> Option<PartitionIndex> {
        let image = (self.options.images)();
        let partitions = image.topics.by_name(self.options.topic)?.partitions.len();
        Some(coordinator_partition(key, i32::try_from(partitions).unwrap_or(i32::MAX)))
    }

    fn hosted(&self, partition: PartitionIndex) -> Result<Arc<HostedShard<S>>, ErrorCode> {
        self.hosted.load().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }
}

/// The coordinators of this broker, keyed by internal topic, so that they can be notified of leadership changes.
#[derive(Default)]
pub struct Coordinators(BTreeMap<&'static str, LeadershipListener>);

/// Starts the shard of a partition with its journal, or stops it if there is none.
type LeadershipListener = Box<dyn Fn(PartitionIndex, Option<Arc<dyn Journal>>) + Send + Sync>;

impl Coordinators {
    pub fn add<S: Shard>(&mut self, shards: &Shards<S>) {
        let topic = shards.options.topic;
        let shards = shards.clone();
        let listener = move |partition, journal| match journal {
            Some(journal) => shards.start(partition, journal),
            None => shards.stop(partition),
        };
        self.0.insert(topic, Box::new(listener));
    }

    /// Reports a leadership change. With a journal, this broker now leads the partition; with `None`, it no longer
    /// does. Partitions of topics without a coordinator are ignored.
    pub fn leadership_changed(&self, topic: &str, partition: PartitionIndex, journal: Option<Arc<dyn Journal>>) {
        if let Some(listener) = self.0.get(topic) {
            listener(partition, journal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::toy::{MemoryJournal, Toy, ToyRequest, ToyResponse, batch, env, marker, options, put, put_in};

    fn shards() -> Shards<Toy> {
        shards_of("__toys")
    }

    fn shards_of(topic: &'static str) -> Shards<Toy> {
        Shards::new(options(&env(), topic))
    }

    fn journal(words: &[&str]) -> Arc<MemoryJournal> {
        let journal = MemoryJournal::committing();
        for word in words {
            journal.write(batch(None, &[(*word, Some(""))]));
        }
        journal
    }

    async fn printed(shards: &Shards<Toy>) -> Vec<String> {
        // Loading takes a few polls of the actors, and no time.
        for _ in 0..50 {
            tokio::task::yield_now().await;
        }
        let responses = shards.send_to_all(&ToyRequest::Print).await;
        let text = |response: ToyResponse| response.map_or_else(|code| code.to_string(), Option::unwrap_or_default);
        responses.into_iter().map(text).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn all_shards_answer_in_the_order_of_their_partitions() {
        let shards = shards();
        shards.start(3, journal(&["c"]));
        shards.start(1, journal(&["a", "b"]));
        assert_eq!(printed(&shards).await, ["a@0= b@1=", "c@0="]);

        shards.start(3, journal(&["d"]));
        assert_eq!(printed(&shards).await, ["a@0= b@1=", "d@0="], "a later leadership replaces an earlier one");
        shards.stop(1);
        assert_eq!(printed(&shards).await, ["d@0="]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_finds_a_shard_by_its_partition() {
        let shards = shards();
        shards.start(3, journal(&["c"]));
        assert_eq!(printed(&shards).await, ["c@0="]);
        assert_eq!(shards.send_to_partition(3, put_in(7, "c", "1")).await, Ok(None));
        assert_eq!(shards.write_marker(3, marker(7, true)).await, Ok(()));
        assert_eq!(printed(&shards).await, ["c@1=1"]);
        assert_eq!(shards.send_to_partition(2, put("c", "2")).await, Err(ErrorCode::NotCoordinator));
        assert_eq!(shards.write_marker(2, marker(7, true)).await, Err(ErrorCode::NotCoordinator));
    }

    #[tokio::test(start_paused = true)]
    async fn a_coordinator_follows_the_leadership_of_its_own_topic() {
        let toys = shards_of("__toys");
        let games = shards_of("__games");
        let mut coordinators = Coordinators::default();
        coordinators.add(&toys);
        coordinators.add(&games);
        coordinators.leadership_changed("__toys", 0, Some(journal(&["a"])));
        coordinators.leadership_changed("__games", 0, Some(journal(&["b"])));
        coordinators.leadership_changed("of a client", 0, Some(journal(&["c"])));
        assert_eq!((printed(&toys).await, printed(&games).await), (vec!["a@0=".to_owned()], vec!["b@0=".to_owned()]));
        coordinators.leadership_changed("__toys", 0, None);
        assert_eq!((printed(&toys).await, printed(&games).await), (vec![], vec!["b@0=".to_owned()]));
    }

    #[tokio::test(start_paused = true)]
    async fn without_its_topic_there_is_no_coordinator() {
        let shards = shards();
        shards.start(0, journal(&[]));
        assert_eq!(shards.send("a", put("a", "1")).await, Err(ErrorCode::NotCoordinator));
    }
}
