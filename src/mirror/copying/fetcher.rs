//! Fetches from one source broker, as a consumer that also receives transaction markers, aborted records and empty
//! batches.
//!
//! Invariants: the next fetch runs while the previous one is being written, but a partition is never more than two
//! fetches ahead of its in-sync replicas. Every fetch includes the source's leader epoch and the last epoch of the
//! local log, so a former leader rejects it, and divergence from the source's log is detected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use tokio::sync::watch;
use tokio::time::Instant;

use super::item::{CopyItem, CopyShared};
use super::responses::{RequestedPartition, ResponseRound};
use crate::source::SourceView;
use ottla_base::error::ErrorCode;
use ottla_base::ids::KafkaUuid;
use ottla_base::sabotage;
use ottla_client::{BrokerAddress, Destination, KafkaClient, Refusal, text};
use ottla_records::gaps::STORED_BATCHES;

/// The oldest Fetch version used. Azure Event Hubs supports it.
const FETCH_VERSION_MIN: i16 = 4;
/// The first Fetch versions that support the current leader epoch, the last fetched epoch, and topic ids, respectively.
const WITH_LEADER_EPOCH: i16 = 9;
const WITH_LAST_EPOCH: i16 = 12;
const WITH_TOPIC_IDS: i16 = 13;

/// Idle partitions are fetched at an interval that grows with their number, because each fetch of them costs both
/// clusters CPU time. Its maximum is below `progress::LAG_UNKNOWN_AFTER`, after which their lag is reported as unknown.
const IDLE_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(30);
const IDLE_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// The minimum interval between fetches of idle partitions while other partitions are behind.
const IDLE_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// A fetch of only the lagging partitions includes at most this many. The source limits the size and disk time of a
/// response, so including all of them would take time quadratic in their number.
const LAGGING_PARTITIONS_MAX: usize = 1024;
/// The longest wait for followers, and the pause when nothing can be fetched.
const PAUSE: Duration = Duration::from_millis(200);
/// After a longer gap between fetches, a topic that is fetched by name may have been replaced by another topic.
const NAME_LIFETIME: Duration = Duration::from_secs(1);
/// The maximum throttle time that the source can impose on the mirror.
const THROTTLE_MS_MAX: i32 = 60_000;

/// Runs the fetcher. Never returns.
pub async fn run(shared: Arc<CopyShared>, leader: BrokerAddress, mut assigned: watch::Receiver<Arc<Vec<CopyItem>>>) {
    let env = shared.link.env().clone();
    let client = shared.link.settings.client_of(leader);
    let mut fetcher = SourceFetcher { shared: &shared, client, turn: 0, next_full_fetch: None, last_response: None };
    loop {
        let items = assigned.borrow_and_update().clone();
        let (requested, choice) = fetcher.choose(&items).await;
        if requested.is_empty() {
            env.timeout(PAUSE, assigned.changed()).await;
        } else if let Err(why) = fetcher.fetch(&requested, choice).await {
            fetcher.last_response = None;
            requested.iter().for_each(|requested| shared.retry(requested.item, why.clone()));
        }
    }
}

/// Which of the fetchable partitions a fetch includes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FetchSelection {
    All,
    Behind,
}

struct SourceFetcher<'a> {
    shared: &'a CopyShared,
    client: KafkaClient,
    /// The index of the first partition in the next fetch. It rotates because the source fills its response in order.
    turn: usize,
    /// When all partitions are next fetched. Until then, only lagging partitions are fetched, if there are any.
    next_full_fetch: Option<Instant>,
    last_response: Option<Instant>,
}

impl SourceFetcher<'_> {
    /// The partitions of the next fetch.
    async fn choose<'i>(&mut self, items: &'i [CopyItem]) -> (Vec<RequestedPartition<'i>>, FetchSelection) {
        let began = self.shared.link.env().now();
        if self.next_full_fetch > Some(began) {
            let behind = self.ready(items, FetchSelection::Behind).await;
            if !behind.is_empty() {
                return (behind, FetchSelection::Behind);
            }
        }
        self.next_full_fetch = Some(began + idle_interval(items.len()).max(IDLE_INTERVAL_MIN));
        (self.ready(items, FetchSelection::All).await, FetchSelection::All)
    }

    /// The chosen partitions that can be fetched now, beginning with the one whose turn it is.
    async fn ready<'i>(&self, items: &'i [CopyItem], choice: FetchSelection) -> Vec<RequestedPartition<'i>> {
        let link = &self.shared.link;
        let began = self.shared.link.env().now();
        let log_dirs = link.parts.partitions.log_dirs();
        let full_paths = log_dirs.full();
        let full: Vec<_> = log_dirs.paths().filter(|(_, path)| full_paths.contains(path)).map(|(id, _)| id).collect();
        let mut requested = Vec::new();
        for (place, item) in items.iter().enumerate().cycle().skip(self.turn % items.len().max(1)).take(items.len()) {
            if !full.is_empty() && item.partition.directory().is_some_and(|id| full.contains(&id)) {
                item.progress.lock().error = Some("a disk on this broker is full".into());
                continue;
            }
            let (awaited, not_before) = {
                let it = item.progress.lock();
                (it.appended[0], it.not_before)
            };
            let Some(at) = item.partition.mirror_position().filter(|_| not_before < Some(began)) else { continue };
            if choice == FetchSelection::Behind && !item.progress.lock().is_behind(at.from) {
                continue;
            }
            if at.high_watermark < awaited.min(at.from) {
                let left = (began + PAUSE).saturating_duration_since(link.env().now());
                if link.env().timeout(left, item.partition.committed(at.epoch, awaited)).await != Some(Ok(())) {
                    item.progress.lock().not_before = Some(link.env().now() + PAUSE);
                    continue;
                }
            }
            requested.push(RequestedPartition { item, at, place, sends_last_epoch: false });
            if choice == FetchSelection::Behind && requested.len() == LAGGING_PARTITIONS_MAX {
                break;
            }
        }
        requested
    }

    async fn fetch(&mut self, requested: &[RequestedPartition<'_>], choice: FetchSelection) -> Result<(), String> {
        let link = &self.shared.link;
        let began = self.shared.link.env().now();
        let served = self.client.versions(Destination::Any).await?;
        let newest = served.get(&(ApiKey::Fetch as i16)).map_or(0, |versions| *versions.end());
        let have_ids = requested.iter().all(|requested| requested.item.note.source_id != 0);
        let version = newest.clamp(FETCH_VERSION_MIN, if have_ids { WITH_TOPIC_IDS } else { WITH_LAST_EPOCH });
        let requested: Vec<_> = requested.iter().map(|requested| with_last_epoch(*requested, version)).collect();
        let response =
            self.client.send(Destination::Any, version..=version, &self.request(&requested, version)).await?;
        Refusal::check(response.error_code, "Fetch").map_err(|refused| refused.to_string())?;
        let follows_break = self.last_response.is_none_or(|at| began > at + NAME_LIFETIME);
        if version < WITH_TOPIC_IDS && follows_break {
            self.check_names(&requested).await?;
        }
        let throttled =
            Duration::from_millis(response.throttle_time_ms.clamp(0, THROTTLE_MS_MAX).unsigned_abs().into());
        let mut next_at = link.env().now() + throttled;
        let is_sound = response.responses.iter().flat_map(|it| &it.partitions).all(|it| it.error_code == 0);
        let bytes = self.apply(&requested, response, version).await;
        // After a gap, the names of the topics that this fetch left out still have to be checked.
        self.last_response = (is_sound && (choice == FetchSelection::All || !follows_break)).then(|| link.env().now());
        self.shared.pay(bytes, began).await;
        if bytes == 0 {
            next_at = next_at.max(began + idle_interval(requested.len()));
        }
        if link.env().now() < next_at {
            link.env().sleep_until(next_at).await;
        }
        Ok(())
    }

    fn request(&self, requested: &[RequestedPartition<'_>], version: i16) -> FetchRequest {
        let settings = &self.shared.link.settings;
        let partition = |requested: &RequestedPartition<'_>| {
            FetchPartition::default()
                .with_partition(requested.item.partition.index())
                .with_current_leader_epoch(if version >= WITH_LEADER_EPOCH { requested.item.source_epoch } else { -1 })
                .with_fetch_offset(requested.at.from)
                .with_log_start_offset(STORED_BATCHES)
                .with_last_fetched_epoch(if requested.sends_last_epoch { requested.at.last_epoch } else { -1 })
                .with_partition_max_bytes(settings.partition_bytes_max)
        };
        let topics = requested.chunk_by(|one, next| Arc::ptr_eq(&one.item.note, &next.item.note)).map(|of_topic| {
            let item = of_topic[0].item;
            let topic = FetchTopic::default();
            let topic = match version >= WITH_TOPIC_IDS {
                true => topic.with_topic_id(KafkaUuid(item.note.source_id).into()),
                false => topic.with_topic(text(item.topic()).into()),
            };
            topic.with_partitions(of_topic.iter().map(partition).collect())
        });
        // When throttled, ten small responses per second are less disruptive than one large response.
        let tenth = self.shared.rate().map_or(i32::MAX, |rate| i32::try_from(rate / 10).unwrap_or(i32::MAX));
        FetchRequest::default()
            .with_max_wait_ms(settings.wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(settings.response_bytes_max.min(tenth).max(1))
            .with_session_epoch(-1)
            .with_topics(topics.collect())
    }

    /// Fails if the source is now a different cluster, or a topic was deleted and recreated.
    async fn check_names(&self, requested: &[RequestedPartition<'_>]) -> Result<(), String> {
        let notes: BTreeMap<&str, _> =
            requested.iter().map(|requested| (&**requested.item.topic(), &requested.item.note)).collect();
        let names: Vec<&str> = notes.keys().copied().collect();
        let view = SourceView::of(&self.shared.link, &self.client, Some(&names)).await?;
        let is_other = |name: &str| matches!(view.original(name, notes[name]), Err(ErrorCode::InconsistentTopicId));
        names
            .iter()
            .find(|name| is_other(name))
            .map_or(Ok(()), |name| Err(format!("the topic ID of {name} has changed at the source")))
    }

    /// Applies a fetch response. Returns the size of its records in bytes.
    async fn apply(&mut self, requested: &[RequestedPartition<'_>], response: FetchResponse, version: i16) -> usize {
        let by_id = version >= WITH_TOPIC_IDS;
        let key =
            |item: &'_ CopyItem| if by_id { (item.note.source_id, None) } else { (0, Some(item.topic().clone())) };
        let mut open: BTreeMap<_, _> =
            requested.iter().map(|it| ((key(it.item), it.item.partition.index()), it)).collect();
        let mut round = ResponseRound::new(self.shared, &self.client);
        let mut bytes = 0;
        let mut passed_over = None;
        let mut responses = Vec::new();
        for topic in response.responses {
            let key = if by_id { (KafkaUuid::from(topic.topic_id).0, None) } else { (0, Some((**topic.topic).into())) };
            let with_asked = |reply: PartitionData| Some((open.remove(&(key.clone(), reply.partition_index))?, reply));
            responses.extend(topic.partitions.into_iter().filter_map(with_asked));
        }
        let served = responses.iter().filter(|(_, it)| it.error_code == 0 && it.diverging_epoch.epoch < 0);
        round.verify(Vec::from_iter(served.map(|(requested, _)| *requested))).await;
        for (requested, reply) in responses {
            bytes += reply.records.as_ref().map_or(0, |records| records.len());
            if round.take(requested, reply).await {
                self.turn = requested.place + 1;
            } else if passed_over.is_none() && requested.item.progress.lock().is_behind(requested.at.from) {
                passed_over = Some(requested.place);
            }
        }
        // Only the first partition of a response gets a batch that is larger than the limits.
        self.turn = passed_over.unwrap_or(self.turn);
        round.finish().await;
        bytes
    }
}

fn idle_interval(partitions: usize) -> Duration {
    IDLE_INTERVAL_PER_PARTITION.saturating_mul(u32::try_from(partitions).unwrap_or(u32::MAX)).min(IDLE_INTERVAL_MAX)
}

fn with_last_epoch(requested: RequestedPartition<'_>, version: i16) -> RequestedPartition<'_> {
    let is_known = requested.item.progress.lock().is_without_epochs != Some(requested.item.source_epoch);
    let is_named = version >= WITH_LAST_EPOCH && requested.at.last_epoch >= 0 && is_known;
    RequestedPartition { sends_last_epoch: is_named && !sabotage::on(sabotage::SourceDivergenceIgnored), ..requested }
}
