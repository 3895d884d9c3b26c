//! Collects the values of all metrics in `ottla_metrics` for a scrape.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::group_series::{GROUPS_TIMEOUT, GroupProgress};
use crate::health::{Health, cluster};
use crate::history::NodeHistory;
use crate::quorum_series::QuorumWindow;
use crate::series::{self, flag, histogram, set};
use crate::{
    cluster_series, delay_series, disk_series, group_series, memory_series, mirror_series, share_groups, tier_series,
};
use ottla_api::Services;
use ottla_api::table::APIS;
use ottla_base::ids::{BrokerId, Offset, PartitionIndex, TopicIdPartition};
use ottla_base::system;
use ottla_base::version;
use ottla_broker::diagnostics::groups::topic_lags;
use ottla_broker::quotas::Resource;
use ottla_coordinator::group::{GroupSummary, SummarizeGroups};
use ottla_coordinator::transaction::{CountTransactions, TransactionCounts, TransactionState};
use ottla_metadata::removed_incarnation;
use ottla_metadata::{ClusterImage, PartitionRegistration, Topic};
use ottla_metrics as table;
use ottla_network::Stats;
use ottla_partitions::{DiskMaintenance, LogOffsets, Partition};

/// Kafka's broker states (`BrokerState`).
pub mod broker_state {
    pub const STARTING: u8 = 1;
    pub const RECOVERY: u8 = 2;
    pub const RUNNING: u8 = 3;
    pub const PENDING_CONTROLLED_SHUTDOWN: u8 = 6;
    pub const SHUTTING_DOWN: u8 = 7;
}

/// How long after `transaction.max.timeout.ms` a transaction counts as late.
const LATE_BY_MS: i64 = 5 * 60 * 1000;

/// The parts of a broker that have metrics.
pub struct Collector {
    pub services: Arc<Services>,
    pub network: Arc<Stats>,
    /// One of [`broker_state`].
    pub state: AtomicU8,
    /// True once the listeners are serving clients.
    pub has_started: AtomicBool,
    pub health: Health,
    /// Reads the series of the services layered on the broker. Set once, at startup.
    pub further: OnceLock<Box<dyn Fn() -> Vec<ServiceSeries> + Send + Sync>>,
    quorum: QuorumWindow,
    pub(crate) history: Mutex<NodeHistory>,
}

/// One series of a service that this crate does not depend on.
pub struct ServiceSeries {
    pub metric: &'static table::Metric,
    pub labels: Vec<String>,
    pub value: u64,
}

/// Counter totals for one topic or for the whole broker.
#[derive(Default, Clone, Copy)]
struct CounterTotals {
    messages_in: u64,
    bytes_in: u64,
    bytes_out: u64,
    produce: u64,
    fetch: u64,
    failed_produce: u64,
    failed_fetch: u64,
    corrupt_reads: u64,
}

impl Collector {
    /// Creates the collector for a broker that is starting.
    pub fn new(services: Arc<Services>, network: Arc<Stats>, health: Health) -> Collector {
        let state = AtomicU8::new(broker_state::STARTING);
        Collector {
            services,
            network,
            state,
            has_started: AtomicBool::new(false),
            health,
            further: OnceLock::new(),
            quorum: QuorumWindow::default(),
            history: Mutex::default(),
        }
    }

    /// Monitors the node's health, even if nothing scrapes the metrics. Never returns.
    pub async fn watch(self: Arc<Self>) {
        self.health.watch(|| self.quorum.sample(&self.services)).await;
    }

    /// Renders the Prometheus metrics page. Returns its length and its chunks.
    pub(crate) async fn render(&self) -> (usize, impl Iterator<Item = String> + use<>) {
        let responses = self.services.groups.send_to_all(&SummarizeGroups);
        // A scrape does not wait for shards that are still loading.
        let responses = self.services.env.timeout(GROUPS_TIMEOUT, responses).await.unwrap_or_default();
        let groups: Vec<GroupSummary> = responses.into_iter().flatten().flatten().collect();
        let counted = self.services.transactions.coordinator.send_to_all(&CountTransactions);
        let mut transactions = self.services.env.timeout(GROUPS_TIMEOUT, counted).await.unwrap_or_default();
        self.query_leaders(&groups).await;
        let shared = share_groups::progress(&self.services, &groups).await;
        let lag_times = topic_lags(&self.services.group_lags).await;
        let page = series::collect(&mut || {
            let image = self.services.metadata.image();
            self.cluster(&image);
            self.conditions();
            self.security();
            self.partitions(&image);
            self.cleaner();
            disk_series::collect(&self.services);
            self.requests();
            self.quotas();
            self.groups(&groups);
            group_series::collect(self.progress(&image, &groups).iter().chain(&shared));
            group_series::collect_time_lags(&lag_times);
            share_groups::collect(&self.services);
            delay_series::collect(&self.services);
            mirror_series::collect(&self.services);
            tier_series::collect(&self.services, &image);
            self.transactions(std::mem::take(&mut transactions).into_iter().flatten());
            self.clients();
            self.process();
            memory_series::collect(&self.services, &self.network);
            for ServiceSeries { metric, labels, value } in self.further.get().into_iter().flat_map(|read| read()) {
                set(metric, &labels.iter().map(String::as_str).collect::<Vec<_>>(), value as f64);
            }
        });
        let rest = self.histograms() + &self.services.telemetry.page(self.services.env.wall_ms());
        (page.text_bytes() + rest.len(), page.chain([rest]))
    }

    /// Why this broker should not receive traffic now; `None` if it is ready.
    pub fn not_ready(&self) -> Option<String> {
        match self.state.load(Ordering::Relaxed) {
            broker_state::RUNNING => {}
            broker_state::PENDING_CONTROLLED_SHUTDOWN | broker_state::SHUTTING_DOWN => {
                return Some("shutting down".into());
            }
            broker_state::RECOVERY => return Some("starting: the controller has not unfenced this broker yet".into()),
            _ => return Some("starting: no controller has registered this broker yet".into()),
        }
        let services = &self.services;
        if removed_incarnation(&services.metadata.image(), services.node) == Some(services.metadata.incarnation()) {
            return Some(
                "removed: this broker was drained and unregistered; shut it down, or restart it to rejoin the cluster"
                    .into(),
            );
        }
        let is_fenced = || services.metadata.image().brokers.by_id(services.node).is_none_or(|broker| broker.fenced);
        if services.config.load().has_role("broker") && is_fenced() {
            return Some("fenced: the controller has received no heartbeat within broker.session.timeout.ms".into());
        }
        match (services.partitions.log_dirs().offline(), DiskMaintenance(&services.partitions).stalled()) {
            ((offline, all), _) if offline == all => Some(format!("all data directories ({offline}) are offline")),
            (_, (stalled, online)) if stalled >= online => Some("disk I/O is stalled in every data directory".into()),
            _ => None,
        }
    }

    /// Why this node has not caught up since startup; `None` once it has. A node that has caught up is serving clients.
    pub fn not_caught_up(&self) -> Option<&'static str> {
        let has_started = self.has_started.load(Ordering::Relaxed);
        self.health.not_caught_up().or((!has_started).then_some("this node is starting"))
    }

    /// Disk problems, one per line. The broker is still ready, because clients must be able to read, or to delete
    /// records to free space.
    pub fn disk_problems(&self) -> String {
        let partitions = &self.services.partitions;
        let mut lines = String::new();
        if let (offline @ 1.., all) = partitions.log_dirs().offline() {
            lines += &format!("{offline} of {all} data directories are offline\n");
        }
        for path in partitions.log_dirs().full() {
            lines += &format!(
                "records are refused: the disk that holds {} is nearly full, so produce requests fail\n",
                path.display()
            );
        }
        lines
    }

    fn cluster(&self, image: &ClusterImage) {
        if self.services.metadata.is_active() {
            cluster_series::collect(image);
        }
        for (broker, count) in cluster::out_of_sync(image, self.services.node) {
            set(&table::OUT_OF_SYNC, &[&broker.to_string()], count as f64);
        }
        self.quorum.collect(&self.services);
    }

    fn conditions(&self) {
        let found = self.health.findings();
        for condition in ottla_metrics::all_conditions() {
            flag(&table::CONDITION, &[condition.name], found.iter().any(|finding| finding.condition == condition));
        }
        let voters = self.health.unhealthy_voters();
        for (metric, voters) in [(&table::VOTER_SILENT, voters.silent), (&table::VOTER_LAGGING, voters.lagging)] {
            voters.iter().for_each(|voter| set(metric, &[&voter.to_string()], 1.0));
        }
        flag(&table::CAUGHT_UP, &[], self.not_caught_up().is_none());
        flag(&table::MAY_STOP, &[], self.health.was_safe_to_stop());
        set(&table::CATCH_UP_LAG, &[], self.health.records_behind() as f64);
    }

    fn security(&self) {
        for stats in &self.network.listeners {
            let failed = stats.failed_handshakes.value() + self.services.logins.failures.of(&stats.listener);
            set(&table::FAILED_LOGINS, &[&stats.listener], failed as f64);
        }
        for (listener, store, seconds) in self.services.logins.settings.expiry_times() {
            set(&table::CERTIFICATE_EXPIRY, &[listener, store], seconds as f64);
        }
    }

    fn histograms(&self) -> String {
        let responses = APIS.iter().map(|api| (api.name, self.services.api_stats.read(api.key).answers));
        let syncs = self.services.partitions.log_dirs().commit_times();
        histogram(&table::REQUEST_DURATION, responses.filter(|(_, times)| times.count() > 0))
            + &histogram(&table::SYNC_DURATION, [("", syncs)].into_iter())
    }

    fn cleaner(&self) {
        let figures = &self.services.partitions.log_dirs().cleaner;
        let since_ms = match figures.last_run_ms.load(Ordering::Relaxed) {
            0 => 0,
            last_run_ms => self.services.env.wall_ms() - last_run_ms,
        };
        let aside = figures.uncleanable();
        let logs = aside.iter().filter_map(|&id| self.services.partitions.hosted(id).ok());
        let aside_bytes: u64 = logs.map(|partition| partition.size().0).sum();
        let of = |figure: &AtomicU64| figure.load(Ordering::Relaxed) as f64;
        set(&table::CLEANER_DIRTY, &[], of(&figures.max_dirty_percent));
        set(&table::CLEANER_LAST_RUN, &[], since_ms as f64);
        set(&table::CLEANER_UNCLEANABLE, &[], aside.len() as f64);
        set(&table::CLEANER_UNCLEANABLE_BYTES, &[], aside_bytes as f64);
        set(&table::CLEANER_TIME, &[], of(&figures.max_clean_time_secs));
        set(&table::CLEANER_DELAY, &[], of(&figures.max_compaction_delay_secs));
        set(&table::CLEANER_RECOPY, &[], of(&figures.recopy_percent));
        set(&table::CLEANER_BUFFER, &[], of(&figures.max_buffer_utilization_percent));
    }

    fn partitions(&self, image: &ClusterImage) {
        let mut topics: BTreeMap<&str, CounterTotals> = BTreeMap::new();
        let hosted = self.services.partitions.all();
        let mut led = 0;
        let mut offline = 0;
        let mut producers = 0;
        let mut lag_max = 0;
        let open_ms_max = i64::from(self.services.config.load().broker().transaction_max_timeout_ms) + LATE_BY_MS;
        let late = hosted.iter().filter(|partition| partition.has_late_transaction(open_ms_max)).count();
        set(&table::LATE_TRANSACTIONS, &[], late as f64);
        let mut isr = [0usize; 3];
        for partition in &hosted {
            add(topics.entry(partition.topic()).or_default(), partition);
            producers += partition.producer_count();
            led += u32::from(partition.leader_epoch().is_some());
            offline += u32::from(!partition.serves(false));
            if let Some(lag) = partition.lag() {
                let index = partition.index().to_string();
                set(&table::FETCHER_LAG, &[partition.topic(), &index], lag as f64);
                lag_max = lag_max.max(lag);
            }
            if let Some((topic, registration)) = registration(image, partition.id()) {
                let states = replication(topic, registration, partition, self.services.node);
                for (sum, state) in isr.iter_mut().zip(states) {
                    *sum += usize::from(state);
                }
            }
            log_gauges(partition);
        }
        let mut all = CounterTotals::default();
        for (topic, sums) in &topics {
            topic_counters(sums, &[topic]);
            all.add(sums);
        }
        topic_counters(&all, &[]);
        set(&table::PARTITION_COUNT, &[], hosted.len() as f64);
        set(&table::LEADER_COUNT, &[], f64::from(led));
        set(&table::OFFLINE_REPLICAS, &[], f64::from(offline));
        set(&table::PRODUCER_IDS, &[], producers as f64);
        set(&table::UNDER_REPLICATED, &[], isr[0] as f64);
        set(&table::UNDER_MIN_ISR, &[], isr[1] as f64);
        set(&table::AT_MIN_ISR, &[], isr[2] as f64);
        set(&table::FETCHER_MAX_LAG, &[], lag_max as f64);
        self.replication();
        set(&table::OFFLINE_DIRECTORIES, &[], self.services.partitions.log_dirs().offline().0 as f64);
        set(
            &table::UNCLAIMED_PARTITIONS,
            &[],
            self.services.partitions.log_dirs().unclaimed.load(Ordering::Relaxed) as f64,
        );
        set(&table::FULL_DIRECTORIES, &[], self.services.partitions.log_dirs().full().len() as f64);
        set(&table::GROUP_COMMITS, &[], self.services.partitions.log_dirs().group_commits() as f64);
        self.storage();
    }

    fn storage(&self) {
        let directories = self.services.partitions.log_dirs().storage_figures();
        let sums = [
            (&table::ARRANGED_BYTES, None, directories.iter().map(|one| one.arranged_bytes).sum::<u64>()),
            (&table::STORAGE_APPENDED, None, directories.iter().map(|one| one.appended_bytes).sum()),
            (&table::STORAGE_WRITTEN, Some("value_log"), directories.iter().map(|one| one.value_log_bytes).sum()),
            (&table::STORAGE_WRITTEN, Some("sealed"), directories.iter().map(|one| one.sealed_bytes).sum()),
            (&table::STORAGE_WRITTEN, Some("index"), directories.iter().map(|one| one.index_bytes).sum()),
            (&table::STORAGE_UNSEALED, None, directories.iter().map(|one| one.unsealed_bytes).sum()),
            (&table::STORAGE_DEAD, None, directories.iter().map(|one| one.dead_bytes).sum()),
            (&table::STORAGE_FILES, None, directories.iter().map(|one| one.files).sum()),
            (&table::STORAGE_ROWS_READ, None, directories.iter().map(|one| one.rows_read).sum()),
            (&table::STORAGE_MAINTENANCE, None, directories.iter().any(|one| one.is_running).into()),
            (&table::STORAGE_FORMAT, None, 2 - u64::from(directories.iter().any(|one| one.is_converting))),
        ];
        sums.into_iter().for_each(|(metric, stage, sum)| set(metric, stage.as_slice(), sum as f64));
    }

    fn replication(&self) {
        let figures = &self.services.partitions.replication().figures;
        let of = |figure: &AtomicU64| figure.load(Ordering::Relaxed) as f64;
        set(&table::ISR_SHRINKS, &[], of(&figures.isr_shrinks));
        set(&table::ISR_EXPANDS, &[], of(&figures.isr_expands));
        set(&table::FAILED_ISR_UPDATES, &[], of(&figures.failed_isr_updates));
        set(&table::REPLICATION_IN, &[], of(&figures.bytes_in));
        set(&table::REPLICATION_OUT, &[], of(&figures.bytes_out));
        set(&table::FETCHER_FAILED, &[], of(&figures.failed_partitions));
    }

    fn requests(&self) {
        for listener in &self.network.listeners {
            set(&table::CONNECTIONS, &[&listener.listener], listener.open.value() as f64);
        }
        for api in APIS {
            let reading = self.services.api_stats.read(api.key);
            if reading.requests > 0 {
                set(&table::REQUESTS, &[api.name], reading.requests as f64);
                set(&table::REQUEST_TIME, &[api.name], (reading.answers.micros / 1000) as f64);
            }
            for (code, count) in self.services.api_stats.errors(api.key) {
                set(&table::REQUEST_ERRORS, &[api.name, code.name()], count as f64);
            }
        }
        let (sessions, partitions) = self.services.fetch_sessions.counts();
        set(&table::FETCH_SESSIONS, &[], sessions as f64);
        set(&table::FETCH_SESSION_PARTITIONS, &[], partitions as f64);
        set(&table::BROKER_STATE, &[], f64::from(self.state.load(Ordering::Relaxed)));
    }

    fn quotas(&self) {
        for resource in Resource::ALL.into_iter().filter(|resource| self.services.quotas.watch(*resource)) {
            let metric = match resource {
                Resource::Produce | Resource::Fetch => &table::QUOTA_BYTES,
                Resource::Request => &table::QUOTA_TIME,
                Resource::ControllerMutation => &table::QUOTA_MUTATIONS,
            };
            for (account, reading) in self.services.quotas.readings(resource) {
                let labels: &[&str] = &[resource.name(), &account.user, &account.client];
                set(metric, labels, reading.rate);
                set(&table::QUOTA_THROTTLE, labels, reading.throttle_ms.unwrap_or(f64::NAN));
                if let (Resource::ControllerMutation, Some(tokens)) = (resource, reading.tokens) {
                    set(&table::QUOTA_TOKENS, labels, tokens);
                }
            }
        }
    }

    fn groups(&self, groups: &[GroupSummary]) {
        let mut states: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for group in groups {
            *states.entry((group.group_type.name(), group.state.name())).or_default() += 1;
            set(&table::GROUP_MEMBERS, &[&group.group], group.members as f64);
        }
        for ((group_type, state), count) in states {
            set(&table::GROUPS_BY_STATE, &[group_type, state], count as f64);
        }
        set(&table::GROUPS, &[], groups.len() as f64);
        set(&table::GROUP_OFFSETS, &[], groups.iter().map(|group| group.offsets.len()).sum::<usize>() as f64);
    }

    fn transactions(&self, counted: impl Iterator<Item = TransactionCounts>) {
        let mut sums = TransactionCounts::default();
        for counts in counted {
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        for (state, count) in TransactionState::ALL.into_iter().zip(sums) {
            set(&table::TRANSACTIONAL_IDS, &[state.name()], count as f64);
        }
        let failures = self.services.transactions.failed_verifications.load(Ordering::Relaxed);
        set(&table::VERIFICATION_FAILURES, &[], failures as f64);
    }

    /// Fetches the high watermarks of the partitions that groups consume and that this broker does not host.
    async fn query_leaders(&self, groups: &[GroupSummary]) {
        let services = &self.services;
        let image = self.services.metadata.image();
        let committed = groups.iter().flat_map(|group| &group.offsets);
        let ids = committed.filter_map(|(topic, partition, _)| id_of(&image, topic, *partition));
        let elsewhere: BTreeSet<_> = ids.filter(|id| self.hosted_high_watermark(*id).is_none()).collect();
        if !elsewhere.is_empty() {
            let listener = services.config.load().inter_broker_listener();
            services.leader_offsets.refresh(&services.connector, &image, &listener, &elsewhere).await;
        }
    }

    fn hosted_high_watermark(&self, id: TopicIdPartition) -> Option<Offset> {
        let hosted = self.services.partitions.hosted(id).ok()?;
        Some(hosted.offsets_if_any()?.high_watermark)
    }

    fn progress(&self, image: &ClusterImage, groups: &[GroupSummary]) -> Vec<GroupProgress> {
        let end = |id| self.hosted_high_watermark(id).or_else(|| self.services.leader_offsets.high_watermark(id));
        let mut progress = Vec::new();
        for group in groups {
            progress.extend(group.offsets.iter().map(|(topic, partition, committed)| GroupProgress {
                group: group.group.clone(),
                topic: topic.clone(),
                partition: *partition,
                offset: *committed,
                lag: id_of(image, topic, *partition).and_then(end).map(|end| end.saturating_sub(*committed).max(0)),
            }));
        }
        progress
    }

    fn clients(&self) {
        let telemetry = &self.services.telemetry;
        let (instances, series, dropped) = telemetry.sizes(self.services.env.wall_ms());
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as f64;
        set(&table::CLIENT_INSTANCES, &[], instances as f64);
        set(&table::CLIENT_SERIES, &[], series as f64);
        set(&table::CLIENT_DROPPED, &[], dropped as f64);
        set(&table::CLIENT_UNKNOWN, &[], read(&telemetry.counts.unknown_subscriptions));
        set(&table::CLIENT_THROTTLED, &[], read(&telemetry.counts.throttled));
        set(&table::CLIENT_PUSHES, &[], read(&telemetry.counts.pushes));
        set(&table::CLIENT_UNREADABLE, &[], read(&telemetry.counts.unreadable));
    }

    fn process(&self) {
        set(&table::BUILD, &[version::VERSION, version::commit()], 1.0);
        let traffic = system::disk_io_stats();
        for (metric, value) in [
            (&table::MEMORY, system::resident_bytes().map(|bytes| bytes as f64)),
            (&table::CPU, system::cpu_seconds()),
            (&table::DISK_READ, traffic.map(|traffic| traffic.read_bytes as f64)),
            (&table::DISK_WRITTEN, traffic.map(|traffic| traffic.written_bytes as f64)),
            (&table::OPEN_FILES, system::open_files().map(|count| count as f64)),
            (&table::OPEN_FILES_MAX, system::open_files_limit().map(|limit| limit as f64)),
        ] {
            // Omit the series if the operating system does not report the value.
            if let Some(value) = value {
                set(metric, &[], value);
            }
        }
    }
}

fn id_of(image: &ClusterImage, topic: &str, partition: PartitionIndex) -> Option<TopicIdPartition> {
    Some(TopicIdPartition { topic: image.topics.by_name(topic)?.id, partition })
}

fn add(sums: &mut CounterTotals, partition: &Partition) {
    let read = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let meters = &partition.meters;
    sums.add(&CounterTotals {
        messages_in: read(&meters.messages_in),
        bytes_in: read(&meters.bytes_in),
        bytes_out: read(&meters.bytes_out),
        produce: read(&meters.produce_requests),
        fetch: read(&meters.fetch_requests),
        failed_produce: read(&meters.failed_produce),
        failed_fetch: read(&meters.failed_fetch),
        corrupt_reads: meters.corrupt_reads.load(Ordering::Relaxed).into(),
    });
}

impl CounterTotals {
    fn add(&mut self, other: &CounterTotals) {
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.produce += other.produce;
        self.fetch += other.fetch;
        self.failed_produce += other.failed_produce;
        self.failed_fetch += other.failed_fetch;
        self.corrupt_reads += other.corrupt_reads;
    }
}

fn topic_counters(sums: &CounterTotals, labels: &[&str]) {
    set(&table::MESSAGES_IN, labels, sums.messages_in as f64);
    set(&table::BYTES_IN, labels, sums.bytes_in as f64);
    set(&table::BYTES_OUT, labels, sums.bytes_out as f64);
    set(&table::PRODUCE_REQUESTS, labels, sums.produce as f64);
    set(&table::FETCH_REQUESTS, labels, sums.fetch as f64);
    set(&table::FAILED_PRODUCE, labels, sums.failed_produce as f64);
    set(&table::FAILED_FETCH, labels, sums.failed_fetch as f64);
    set(&table::CORRUPT_READS, labels, sums.corrupt_reads as f64);
}

fn registration(image: &ClusterImage, id: TopicIdPartition) -> Option<(&Topic, &PartitionRegistration)> {
    let topic = image.topics.by_id(id.topic)?;
    Some((topic, topic.partitions.get(usize::try_from(id.partition).ok()?)?))
}

/// Sets a partition's replication gauges. Returns whether it is under-replicated, under min ISR and at min ISR; all
/// false unless this node is its leader.
fn replication(
    topic: &Topic,
    registration: &PartitionRegistration,
    partition: &Partition,
    node: BrokerId,
) -> [bool; 3] {
    let index = partition.index().to_string();
    let labels: &[&str] = &[&topic.name, &index];
    let isr = registration.isr.len();
    let replicas = registration.replicas.len();
    let min_isr = (partition.settings().min_insync_replicas.max(1) as usize).min(replicas);
    let leads = registration.leader == Some(node);
    let states = [leads && isr < replicas, leads && isr < min_isr, leads && isr == min_isr];
    set(&table::PARTITION_ISR, labels, if leads { isr as f64 } else { 0.0 });
    set(&table::PARTITION_REPLICAS, labels, if leads { replicas as f64 } else { 0.0 });
    flag(&table::PARTITION_UNDER_REPLICATED, labels, states[0]);
    flag(&table::PARTITION_UNDER_MIN_ISR, labels, states[1]);
    flag(&table::PARTITION_AT_MIN_ISR, labels, states[2]);
    states
}

fn log_gauges(partition: &Partition) {
    let index = partition.index().to_string();
    let labels: &[&str] = &[partition.topic(), &index];
    let Some(offsets) = partition.offsets_if_any() else { return };
    let LogOffsets { log_start, last_stable, high_watermark, log_end } = offsets;
    let (bytes, chunks) = partition.size();
    set(&table::LOG_SIZE, labels, bytes as f64);
    set(&table::LOG_SEGMENTS, labels, chunks as f64);
    set(&table::LOG_START, labels, log_start as f64);
    set(&table::LOG_END, labels, log_end as f64);
    set(&table::PARTITION_LSO_LAG, labels, (high_watermark - last_stable) as f64);
    if partition.leader_epoch().is_some() {
        set(&table::TOPIC_CURRENT_OFFSET, labels, high_watermark as f64);
        set(&table::TOPIC_OLDEST_OFFSET, labels, log_start as f64);
    }
}
