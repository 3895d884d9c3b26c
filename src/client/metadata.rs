//! Routing as a regular Kafka client does it: routes come from Metadata and FindCoordinator requests, and are cached
//! until they fail.
//!
//! Invariants: a partition is reported as nonexistent or leaderless only on the basis of a fresh response. No lock is
//! held across a request. A lookup never auto-creates a topic.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;

use crate::error::{BrokerAddress, ClientError, Refusal};
use crate::routes::{CoordinatorType, Destination, Routes};
use crate::text::text;
use crate::versions::VersionNegotiator;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_peer::Address;

/// Starts at the first version that can disable automatic topic creation.
pub(crate) const METADATA_VERSIONS: RangeInclusive<i16> = 4..=12;

/// The maximum number of cached topics, and also of cached coordinators. A full cache is cleared.
const ENTRIES_MAX: usize = 10_000;

/// The leaders and coordinators that the brokers have reported.
pub(crate) struct MetadataCache {
    negotiator: Arc<VersionNegotiator>,
    bootstrap: Vec<BrokerAddress>,
    cached: Mutex<CachedRoutes>,
}

#[derive(Default)]
struct CachedRoutes {
    brokers: BTreeMap<BrokerId, BrokerAddress>,
    /// The broker that gets the requests that any broker can handle.
    any: Option<BrokerAddress>,
    /// The broker that was `any` until it failed; it is tried last.
    failed: Option<Address>,
    leaders: BTreeMap<String, BTreeMap<PartitionIndex, BrokerId>>,
    coordinators: BTreeMap<(CoordinatorType, String), BrokerAddress>,
}

impl Routes for MetadataCache {
    fn find<'a>(&'a self, to: Destination<'a>, timeout: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>> {
        Box::pin(async move {
            match to {
                Destination::Any => self.any(timeout).await,
                Destination::Node(id) => self.node(id, timeout).await,
                Destination::Leader(topic, partition) => self.leader(topic, partition, timeout).await,
                Destination::Coordinator(key_type, key) => self.coordinator(key_type, key, timeout).await,
            }
        })
    }

    fn invalidate(&self, to: Destination<'_>, error: &ClientError) {
        let mut cached = self.cached.lock();
        match to {
            Destination::Any if matches!(error, ClientError::NoResponse { .. }) => {
                cached.failed = cached.any.take().map(|broker| broker.address);
            }
            Destination::Any => {}
            Destination::Node(id) => drop(cached.brokers.remove(&id)),
            Destination::Leader(topic, _) => drop(cached.leaders.remove(topic)),
            Destination::Coordinator(key_type, key) => drop(cached.coordinators.remove(&(key_type, key.to_owned()))),
        }
    }
}

impl MetadataCache {
    pub(crate) fn new(negotiator: Arc<VersionNegotiator>, bootstrap: Vec<BrokerAddress>) -> MetadataCache {
        MetadataCache { negotiator, bootstrap, cached: Mutex::default() }
    }

    /// Discards the cached routes that `response` contradicts. A deposed leader that is isolated returns no error.
    pub(crate) fn invalidate_stale(&self, response: &MetadataResponse) {
        let mut cached = self.cached.lock();
        let listed: Vec<_> = response.brokers.iter().map(|broker| Some(BrokerId(broker.node_id.0))).collect();
        cached.coordinators.retain(|_, coordinator| listed.contains(&coordinator.id));
        for topic in &response.topics {
            let Some(name) = topic.name.as_deref().map(|name| &**name) else { continue };
            let Some(leaders) = cached.leaders.get(name) else { continue };
            if topic.partitions.iter().any(|it| leaders.get(&it.partition_index) != Some(&BrokerId(it.leader_id.0))) {
                cached.leaders.remove(name);
            }
        }
    }

    /// Sends the requests for [`Destination::Any`] to `broker` until it fails.
    pub(crate) fn prefer(&self, broker: BrokerAddress) {
        self.cached.lock().any = Some(broker);
    }

    /// Returns the first broker that responds, trying the bootstrap addresses and then the brokers that the cluster has
    /// reported.
    async fn any(&self, timeout: Duration) -> Result<BrokerAddress, ClientError> {
        let candidates = {
            let cached = self.cached.lock();
            if let Some(any) = &cached.any {
                return Ok(any.clone());
            }
            let mut candidates: Vec<_> = self.bootstrap.iter().chain(cached.brokers.values()).cloned().collect();
            candidates.sort_by_key(|broker| Some(&broker.address) == cached.failed.as_ref());
            candidates
        };
        let mut failures: BTreeMap<Address, String> = BTreeMap::new();
        for broker in candidates {
            if failures.contains_key(&broker.address) {
                continue;
            }
            match self.negotiator.served(&broker, timeout).await {
                Ok(_) => return Ok(self.cached.lock().any.insert(broker).clone()),
                Err(error) => drop(failures.insert(broker.address, error.into())),
            }
        }
        let why = failures.into_values().collect::<Vec<_>>().join("; ");
        Err(ClientError::Unavailable { code: ErrorCode::NetworkException, why })
    }

    async fn node(&self, id: BrokerId, timeout: Duration) -> Result<BrokerAddress, ClientError> {
        let known = || self.cached.lock().brokers.get(&id).cloned();
        if known().is_none() {
            self.refresh(&[], timeout).await?;
        }
        let why = || format!("broker {id} is unavailable: it is not listed in the cluster metadata");
        known().ok_or_else(|| ClientError::Unavailable { code: ErrorCode::BrokerNotAvailable, why: why() })
    }

    async fn leader(
        &self,
        topic: &str,
        partition: PartitionIndex,
        timeout: Duration,
    ) -> Result<BrokerAddress, ClientError> {
        let known = || {
            let cached = self.cached.lock();
            cached.brokers.get(cached.leaders.get(topic)?.get(&partition)?).cloned()
        };
        if let Some(leader) = known() {
            return Ok(leader);
        }
        let leaders = self.refresh(&[topic], timeout).await?;
        let no_such_partition = || ClientError::NoSuchPartition { topic: topic.to_owned(), partition };
        let leader = leaders.get(&partition).ok_or_else(no_such_partition)?;
        let why = || format!("{topic}-{partition} has no leader");
        let leader = self.cached.lock().brokers.get(leader).cloned();
        leader.ok_or_else(|| ClientError::Unavailable { code: ErrorCode::LeaderNotAvailable, why: why() })
    }

    /// Requests the brokers and at most one topic. Returns that topic's leaders, if it exists.
    async fn refresh(
        &self,
        topics: &[&str],
        timeout: Duration,
    ) -> Result<BTreeMap<PartitionIndex, BrokerId>, ClientError> {
        let (requested, response) =
            self.send_to_any(METADATA_VERSIONS, &metadata_request(Some(topics)), timeout).await?;
        let mut cached = self.cached.lock();
        let brokers = response.brokers.iter();
        let brokers = brokers.map(|it| (BrokerId(it.node_id.0), advertised(it.node_id.0, &it.host, it.port)));
        cached.brokers = brokers.collect();
        let Some(name) = topics.first() else { return Ok(BTreeMap::new()) };
        let refused = |refusal| ClientError::Refused { broker: requested.clone(), api: MetadataRequest::KEY, refusal };
        let topic = response.topics.first().ok_or_else(|| refused(Refusal::missing(name)))?;
        match ErrorCode::from_code(topic.error_code) {
            ErrorCode::UnknownTopicOrPartition => return Ok(BTreeMap::new()),
            ErrorCode::ReplicaNotAvailable => {}
            _ => Refusal::check(topic.error_code, name).map_err(refused)?,
        }
        let leaders = topic.partitions.iter().map(|it| (it.partition_index, BrokerId(it.leader_id.0)));
        Ok(insert_bounded(&mut cached.leaders, (*name).to_owned(), leaders.collect()))
    }

    async fn coordinator(
        &self,
        key_type: CoordinatorType,
        key: &str,
        timeout: Duration,
    ) -> Result<BrokerAddress, ClientError> {
        let entry = (key_type, key.to_owned());
        if let Some(coordinator) = self.cached.lock().coordinators.get(&entry) {
            return Ok(coordinator.clone());
        }
        let (noun, versions) = match key_type {
            CoordinatorType::Group => ("group", 1..=3),
            CoordinatorType::Transaction => ("transactional ID", 1..=3),
            CoordinatorType::Share => ("share partition", 6..=6),
        };
        // Since version 4, keys and coordinators are sent as lists.
        let request = FindCoordinatorRequest::default().with_key_type(key_type as i8);
        let request = match *versions.start() < 4 {
            true => request.with_key(text(key)),
            false => request.with_coordinator_keys(vec![text(key)]),
        };
        let (broker, response) = self.send_to_any(versions, &request, timeout).await?;
        let (code, coordinator) = match response.coordinators.first() {
            Some(found) => (found.error_code, advertised(found.node_id.0, &found.host, found.port)),
            None => (response.error_code, advertised(response.node_id.0, &response.host, response.port)),
        };
        let refused = |refusal| ClientError::Refused { broker, api: FindCoordinatorRequest::KEY, refusal };
        Refusal::check(code, format_args!("{noun} {key}")).map_err(refused)?;
        Ok(insert_bounded(&mut self.cached.lock().coordinators, entry, coordinator))
    }

    /// Sends a request to any broker, once. Returns that broker and its response.
    async fn send_to_any<Q: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &Q,
        timeout: Duration,
    ) -> Result<(BrokerAddress, Q::Response), ClientError> {
        let broker = self.any(timeout).await?;
        let response = self.negotiator.send(&broker, versions.into(), request, timeout).await;
        Ok((broker, response.inspect_err(|error| self.invalidate(Destination::Any, error))?))
    }
}

/// Builds the request for the brokers and the given topics, or all topics for `None`.
pub(crate) fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest {
    let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(text(name).into()));
    let topics = topics.map(|topics| topics.iter().map(named).collect());
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false)
}

pub(crate) fn advertised(id: i32, host: &str, port: i32) -> BrokerAddress {
    let address = Address { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) };
    BrokerAddress { id: Some(BrokerId(id)), address }
}

fn insert_bounded<K: Ord, V: Clone>(cache: &mut BTreeMap<K, V>, key: K, value: V) -> V {
    if cache.len() >= ENTRIES_MAX {
        cache.clear();
    }
    cache.insert(key, value.clone());
    value
}
