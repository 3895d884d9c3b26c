//! Every metric, once: name, kind, labels, help. The exporter and `docs/reference/metrics.md` read this table.
//!
//! Names are those that the common exporter rules make of Kafka's MBeans (lower case, `PerSec` meters as `_total`);
//! `kafka_broker*`, `kafka_consumergroup_*` and `kafka_topic_*` are kafka_exporter's, from the broker itself;
//! `process_*` are Prometheus' own; `ottla_*` have no counterpart in Kafka.
//!
//! Invariant: a series that describes the cluster comes from one node, which its help names.

/// How a metric behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricKind {
    /// Only grows, from the start of the process.
    Counter,
    Gauge,
    /// Seconds, counted in buckets.
    Histogram,
}

/// One row of the table.
#[derive(Debug)]
pub struct Metric {
    pub name: &'static str,
    pub kind: MetricKind,
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

macro_rules! metrics {
    ($($constant:ident $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        $(#[doc = $help] pub const $constant: Metric =
            Metric { name: $name, kind: MetricKind::$kind, labels: &[$($label),*], help: $help };)*

        /// Every metric, in the order of the table.
        pub const METRICS: &[&Metric] = &[$(&$constant),*];
    };
}

metrics! {
    MESSAGES_IN Counter "kafka_server_brokertopicmetrics_messagesin_total" ["topic"]
        "Records appended; without the label `topic`: of all topics.";
    BYTES_IN Counter "kafka_server_brokertopicmetrics_bytesin_total" ["topic"] "Bytes of record batches appended.";
    BYTES_OUT Counter "kafka_server_brokertopicmetrics_bytesout_total" ["topic"] "Bytes of record batches fetched.";
    PRODUCE_REQUESTS Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" ["topic"]
        "Partitions produced to, over all requests.";
    FETCH_REQUESTS Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" ["topic"]
        "Partitions fetched from, over all requests.";
    FAILED_PRODUCE Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" ["topic"]
        "Appends that were refused.";
    FAILED_FETCH Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" ["topic"]
        "Reads that were refused.";
    CORRUPT_READS Counter "ottla_corrupt_reads_total" ["topic"]
        "Reads that met bytes on disk which are not those that were written: nothing of them was given out.";
    PARTITION_COUNT Gauge "kafka_server_replicamanager_partitioncount" [] "Partitions hosted by this broker.";
    LATE_TRANSACTIONS Gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" []
        "Led partitions with a transaction that should have ended: `kafka-transactions.sh find-hanging` names it.";
    VERIFICATION_FAILURES Counter "kafka_server_addpartitionstotxnmanager_verificationfailurerate_total" []
        "Partitions that were not confirmed to be part of a transaction, so that a write was refused.";
    TRANSACTIONAL_IDS Gauge "ottla_transactional_ids" ["state"]
        "Transactional ids that this broker coordinates, by the state of their latest transaction.";
    LEADER_COUNT Gauge "kafka_server_replicamanager_leadercount" [] "Partitions led by this broker.";
    UNDER_REPLICATED Gauge "kafka_server_replicamanager_underreplicatedpartitions" []
        "Led partitions with fewer in-sync replicas than replicas.";
    UNDER_MIN_ISR Gauge "kafka_server_replicamanager_underminisrpartitioncount" []
        "Led partitions with fewer in-sync replicas than min.insync.replicas.";
    AT_MIN_ISR Gauge "kafka_server_replicamanager_atminisrpartitioncount" []
        "Led partitions with exactly min.insync.replicas in-sync replicas.";
    ISR_SHRINKS Counter "kafka_server_replicamanager_isrshrinks_total" []
        "Followers that left the ISR of a led partition.";
    ISR_EXPANDS Counter "kafka_server_replicamanager_isrexpands_total" []
        "Followers that joined the ISR of a led partition.";
    FAILED_ISR_UPDATES Counter "kafka_server_replicamanager_failedisrupdates_total" []
        "ISR changes that the controller refused.";
    REPLICATION_IN Counter "kafka_server_brokertopicmetrics_replicationbytesin_total" []
        "Bytes of record batches copied from leaders.";
    REPLICATION_OUT Counter "kafka_server_brokertopicmetrics_replicationbytesout_total" []
        "Bytes of record batches sent to followers.";
    FETCHER_MAX_LAG Gauge "kafka_server_replicafetchermanager_maxlag" []
        "Records that a followed partition lacks of what its leader has committed, at most.";
    FETCHER_FAILED Gauge "kafka_server_replicafetchermanager_failedpartitionscount" []
        "Followed partitions whose last fetch failed.";
    FETCHER_LAG Gauge "kafka_server_fetcherlagmetrics_consumerlag" ["topic" "partition"]
        "Records that a followed partition lacks of what its leader has committed.";
    OFFLINE_REPLICAS Gauge "kafka_server_replicamanager_offlinereplicacount" []
        "Hosted partitions whose directory failed.";
    PRODUCER_IDS Gauge "kafka_server_replicamanager_produceridcount" [] "Idempotent producers with state here.";
    ACTIVE_CONTROLLER Gauge "kafka_controller_kafkacontroller_activecontrollercount" []
        "1 if this node is the controller.";
    OFFLINE_PARTITIONS Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" []
        "Partitions without a leader. From the active controller.";
    OFFLINE_PARTITION Gauge "ottla_partition_without_leader" ["topic" "partition" "why"]
        "1 for each of the first hundred partitions without a leader, with the reason. From the active controller.";
    OUT_OF_SYNC Gauge "ottla_replicas_out_of_sync" ["broker"]
        "Replicas that are not in sync of partitions led by this broker, by the broker that they are on.";
    GLOBAL_TOPICS Gauge "kafka_controller_kafkacontroller_globaltopiccount" []
        "Topics of the cluster. From the active controller.";
    GLOBAL_PARTITIONS Gauge "kafka_controller_kafkacontroller_globalpartitioncount" []
        "Partitions of the cluster. From the active controller.";
    ACTIVE_BROKERS Gauge "kafka_controller_kafkacontroller_activebrokercount" []
        "Brokers that are not fenced. From the active controller.";
    FENCED_BROKERS Gauge "kafka_controller_kafkacontroller_fencedbrokercount" []
        "Brokers that are fenced. From the active controller.";
    TIMED_OUT_HEARTBEATS Gauge "kafka_controller_kafkacontroller_timedoutbrokerheartbeatcount" []
        "Heartbeats of brokers that this controller did not answer in time.";
    UNCLEAN_ELECTIONS Counter "kafka_controller_controllerstats_uncleanleaderelections_total" []
        "Leaders that this controller elected although they may lack committed records.";
    LAST_APPLIED Gauge "kafka_controller_kafkacontroller_lastappliedrecordoffset" []
        "Offset of the last metadata record applied.";
    PARTITION_UNDER_MIN_ISR Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"]
        "1 if below min.insync.replicas.";
    PARTITION_AT_MIN_ISR Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"] "1 if at min.insync.replicas.";
    PARTITION_UNDER_REPLICATED Gauge "kafka_cluster_partition_underreplicated" ["topic" "partition"]
        "1 if the ISR is smaller than the replica list.";
    PARTITION_ISR Gauge "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"]
        "In-sync replicas; 0 on a follower.";
    PARTITION_REPLICAS Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"] "Replicas; 0 on a follower.";
    PARTITION_LSO_LAG Gauge "kafka_cluster_partition_laststableoffsetlag" ["topic" "partition"]
        "High watermark minus last stable offset.";
    LOG_SIZE Gauge "kafka_log_log_size" ["topic" "partition"] "Bytes of the log.";
    LOG_START Gauge "kafka_log_log_logstartoffset" ["topic" "partition"] "First readable offset.";
    LOG_END Gauge "kafka_log_log_logendoffset" ["topic" "partition"] "Offset of the next record.";
    LOG_SEGMENTS Gauge "kafka_log_log_numlogsegments" ["topic" "partition"]
        "Chunks of the log's time index (Kafka: segments).";
    UNCLAIMED_PARTITIONS Gauge "ottla_unclaimed_partitions" []
        "Partitions whose logs are kept although the metadata does not know them: see docs/operate/operations.md.";
    OFFLINE_DIRECTORIES Gauge "kafka_log_logmanager_offlinelogdirectorycount" [] "Data directories that failed.";
    CLEANER_DIRTY Gauge "kafka_log_logcleanermanager_max_dirty_percent" []
        "Dirty share of the dirtiest compacted log, in percent of what could be compacted of it.";
    CLEANER_LAST_RUN Gauge "kafka_log_logcleanermanager_time_since_last_run_ms" []
        "Milliseconds since compaction last looked for dirty logs.";
    CLEANER_UNCLEANABLE Gauge "kafka_log_logcleanermanager_uncleanable_partitions_count" []
        "Partitions set aside because their compaction failed.";
    CLEANER_UNCLEANABLE_BYTES Gauge "kafka_log_logcleanermanager_uncleanable_bytes" []
        "Bytes of the logs of partitions set aside.";
    CLEANER_TIME Gauge "kafka_log_logcleaner_max_clean_time_secs" []
        "Seconds that the longest compaction of the last round took.";
    CLEANER_DELAY Gauge "kafka_log_logcleaner_max_compaction_delay_secs" []
        "Seconds by which the most overdue log exceeds max.compaction.lag.ms.";
    CLEANER_RECOPY Gauge "kafka_log_logcleaner_cleaner_recopy_percent" []
        "Bytes written by the last compaction, in percent of those read.";
    CLEANER_BUFFER Gauge "kafka_log_logcleaner_max_buffer_utilization_percent" []
        "How full the table of keys became in the last round, in percent.";
    CONNECTIONS Gauge "kafka_server_socket_server_metrics_connection_count" ["listener"] "Open connections.";
    REQUESTS Counter "kafka_network_requestmetrics_requests_total" ["request"] "Requests answered, by API.";
    REQUEST_TIME Counter "kafka_network_requestmetrics_totaltimems_sum" ["request"]
        "Milliseconds from a request's arrival to its answer, summed.";
    REQUEST_DURATION Histogram "ottla_request_duration_seconds" ["request"]
        "Time from a request's arrival to its answer, by API. That of a fetch includes its wait for records.";
    REQUEST_ERRORS Counter "kafka_network_requestmetrics_errors_total" ["request" "error"]
        "Errors in answers, by API and code: one for each partition, group or other part that has one. NONE is not \
         counted.";
    FAILED_LOGINS Counter "kafka_server_socket_server_metrics_failed_authentication_total" ["listener"]
        "Connections whose TLS handshake or SASL login failed.";
    CERTIFICATE_EXPIRY Gauge "ottla_certificate_expiry_timestamp_seconds" ["listener" "store"]
        "When the first certificate in the `key` store, or the last in the `trust` store, expires; seconds since 1970.";
    QUOTA_THROTTLE Gauge "kafka_server_quota_throttle_time" ["resource" "user" "clientId"]
        "Milliseconds that a client above its quota was told to wait, on average; names are empty where they do not \
         count.";
    QUOTA_BYTES Gauge "kafka_server_quota_byte_rate" ["resource" "user" "clientId"]
        "Bytes a second that a client produces or fetches, while any such quota is set.";
    QUOTA_TIME Gauge "kafka_server_quota_request_time" ["resource" "user" "clientId"]
        "Percent of a thread's time that the requests of a client take, while any such quota is set.";
    QUOTA_MUTATIONS Gauge "kafka_server_quota_mutation_rate" ["resource" "user" "clientId"]
        "Partitions a second that a client creates and deletes, while any such quota is set.";
    QUOTA_TOKENS Gauge "kafka_server_quota_tokens" ["resource" "user" "clientId"]
        "Partitions that a client may create or delete now.";
    FETCH_SESSIONS Gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions" [] "Fetch sessions.";
    FETCH_SESSION_PARTITIONS Gauge "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached" []
        "Partitions in fetch sessions.";
    BROKER_STATE Gauge "kafka_server_kafkaserver_brokerstate" []
        "0 not running, 1 starting, 2 recovery, 3 running, 7 stopping.";
    GROUPS Gauge "kafka_coordinator_group_groupmetadatamanager_numgroups" [] "Groups coordinated here.";
    GROUP_OFFSETS Gauge "kafka_coordinator_group_groupmetadatamanager_numoffsets" [] "Committed offsets kept here.";
    GROUPS_BY_STATE Gauge "kafka_server_group_coordinator_metrics_group_count" ["protocol" "state"] "Groups by state.";
    GROUP_OFFSET Gauge "kafka_consumergroup_current_offset" ["consumergroup" "topic" "partition"]
        "Committed offset of a group; of a share group, the first record that is not done with.";
    GROUP_LAG Gauge "kafka_consumergroup_lag" ["consumergroup" "topic" "partition"]
        "High watermark minus committed offset of a group; of a share group, records that are not done with.";
    GROUP_OFFSET_SUM Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup" "topic"]
        "The offsets of a group, summed over the partitions of a topic.";
    GROUP_LAG_SUM Gauge "kafka_consumergroup_lag_sum" ["consumergroup" "topic"] "The lag of a group, summed likewise.";
    GROUP_MEMBERS Gauge "kafka_consumergroup_members" ["consumergroup"]
        "Members of a group. This and the four before come from its coordinator.";
    GROUP_LAG_SECONDS Gauge "ottla_consumergroup_lag_seconds" ["consumergroup" "topic"]
        "Age of the oldest record that a group has not read, by its timestamp; 0 if only transaction markers are left.";
    SHARE_UNDER_WAY Gauge "kafka_server_sharepartitionmetrics_inflightmessagecount" ["group" "topic" "partition"]
        "Records of a led partition from the first that a share group is not done with to the last that was delivered.";
    SHARE_LOCKED Gauge "ottla_share_locked_records" ["group" "topic" "partition"]
        "Records of a led partition that members of a share group have now.";
    SHARE_EXPIRED Counter "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total"
        ["group" "topic" "partition"]
        "Records whose lock ended before the member said anything of them. This and the next two begin again at 0 \
         when a broker begins to lead, or the group comes back.";
    SHARE_DELIVERED Counter "ottla_share_delivered_records_total" ["group" "topic" "partition"]
        "Records given to members of a share group, as often as they were.";
    SHARE_ARCHIVED Counter "ottla_share_archived_records_total" ["group" "topic" "partition"]
        "Records that a share group gave up: rejected, or delivered too often.";
    SHARE_ACKNOWLEDGED Counter "kafka_server_sharegroupmetrics_recordacknowledgements_total" ["ackType"]
        "Records of which members of share groups said Accept, Release, Reject or Renew.";
    DEAD_LETTERS Counter "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total" ["group"]
        "Records copied to the dead-letter topic of a share group.";
    DEAD_LETTER_REQUESTS Counter "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests_total" ["group"]
        "Requests that wrote to the dead-letter topic of a share group.";
    DEAD_LETTER_FAILURES Counter "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total" ["group"]
        "Those that failed.";
    MIRROR_LAG Gauge "ottla_mirror_lag_records" ["mirror" "topic" "partition"]
        "Offsets of the source that a led partition lacks. Absent during a pause, and while the source is silent.";
    MIRROR_BEHIND Gauge "ottla_mirror_behind_seconds" ["mirror" "topic" "partition"]
        "Time since a led partition was last at the end of its source, or else since this broker began to copy it.";
    MIRROR_BYTES Counter "ottla_mirror_copied_bytes_total" ["mirror"] "Bytes of batches copied from the source.";
    MIRROR_PARTITIONS Gauge "ottla_mirror_partitions" ["mirror" "state"]
        "Partitions that are MIRRORING, PAUSED, STOPPING, STOPPED or FAILED. From the live broker with the lowest id.";
    MIRROR_SYNC_ERRORS Gauge "ottla_mirror_sync_errors" ["mirror" "area"]
        "Errors of the last round of copying: source, topics, settings, acls, quotas, groups. From the same broker.";
    MIRROR_SILENCE Gauge "ottla_mirror_source_silence_seconds" ["mirror"]
        "Time since the source answered a round. From the same broker; absent if the source has never answered it.";
    MIRROR_LATE Gauge "ottla_mirror_late_records" ["mirror" "stop"]
        "Offsets that the source has beyond a stop, which was `drained` or `forced`. From the same broker.";
    TIER_COPY_BYTES Counter "kafka_server_brokertopicmetrics_remotecopybytes_total" ["topic"]
        "Bytes uploaded to the tier. Without ottla.tier.url there is no series of the tier.";
    TIER_COPY_REQUESTS Counter "kafka_server_brokertopicmetrics_remotecopyrequests_total" ["topic"]
        "Uploads to the tier. One object holds many partitions: `ottla_tier_requests_total` counts what is billed.";
    TIER_COPY_ERRORS Counter "kafka_server_brokertopicmetrics_remotecopyerrors_total" ["topic"] "Uploads that failed.";
    TIER_FETCH_BYTES Counter "kafka_server_brokertopicmetrics_remotefetchbytes_total" ["topic"]
        "Bytes read from the tier.";
    TIER_FETCH_REQUESTS Counter "kafka_server_brokertopicmetrics_remotefetchrequests_total" ["topic"]
        "Reads of the tier.";
    TIER_FETCH_ERRORS Counter "kafka_server_brokertopicmetrics_remotefetcherrors_total" ["topic"]
        "Reads of the tier that failed.";
    TIER_DELETE_REQUESTS Counter "kafka_server_brokertopicmetrics_remotedeleterequests_total" ["topic"]
        "Times that the start of a log was raised in the tier.";
    TIER_DELETE_ERRORS Counter "kafka_server_brokertopicmetrics_remotedeleteerrors_total" ["topic"]
        "Those that failed.";
    TIER_START_REQUESTS Counter "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total" ["topic"]
        "Times that a follower asked its leader for the state behind the tier, to start there.";
    TIER_START_ERRORS Counter "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total" ["topic"]
        "Those that failed.";
    TIER_LAG_BYTES Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"]
        "Bytes of led partitions that are not in the tier yet.";
    TIER_LAG_SEGMENTS Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" ["topic"]
        "The chunks of these bytes in the logs' time indexes (Kafka: segments).";
    TIER_DELETE_LAG Gauge "kafka_server_brokertopicmetrics_remotedeletelagbytes" []
        "Bytes of objects that wait for their deletion. From the live broker with the lowest id.";
    TIER_DELETE_LAG_PACKS Gauge "kafka_server_brokertopicmetrics_remotedeletelagsegments" []
        "The number of these objects (Kafka: segments). From the same broker.";
    TIER_SIZE Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"]
        "Bytes that led partitions have in the tier.";
    TIER_RUNS Gauge "kafka_server_brokertopicmetrics_remotelogmetadatacount" ["topic"]
        "Runs of batches that led partitions have in the tier (Kafka: segments).";
    TIER_LAG_TIME Gauge "ottla_tier_upload_lag_seconds" ["topic"]
        "For how long the oldest record that is not in the tier has been due for its upload.";
    TIER_REQUESTS Counter "ottla_tier_requests_total" ["kind"] "Requests to the bucket: put, get, delete, list.";
    TIER_FAILED Counter "ottla_tier_failed_requests_total" [] "Requests to the bucket that failed.";
    TIER_OBJECTS Gauge "ottla_tier_objects" []
        "Objects with records in the bucket. From the live broker with the lowest id.";
    TIER_STORED Gauge "ottla_tier_stored_bytes" [] "Bytes of records in these objects. From the same broker.";
    TIER_DEAD Gauge "ottla_tier_dead_bytes" []
        "Those of these bytes that no partition needs any more. From the same broker.";
    TIER_RESTORE_POINT_AGE Gauge "ottla_tier_restore_point_age_seconds" []
        "Time since a restore point was written. From the same broker; absent until it has written one.";
    CLIENT_INSTANCES Gauge "kafka_server_client_metrics_instance_count" []
        "Client instances that push metrics (KIP-714).";
    CLIENT_UNKNOWN Counter "kafka_server_client_metrics_unknown_subscription_request_count_total" []
        "Pushes for a subscription that has changed.";
    CLIENT_THROTTLED Counter "kafka_server_client_metrics_throttle_count_total" []
        "Requests for telemetry that came too early.";
    CLIENT_PUSHES Counter "kafka_server_client_metrics_plugin_export_count_total" [] "Pushes of metrics by clients.";
    CLIENT_UNREADABLE Counter "kafka_server_client_metrics_plugin_error_count_total" []
        "Pushes that could not be read.";
    CLIENT_SERIES Gauge "ottla_client_series" [] "Series pushed by clients: the `kafka_client_*` of this page.";
    CLIENT_DROPPED Counter "ottla_client_points_dropped_total" [] "Numbers pushed by clients that found no place.";
    BROKERS Gauge "kafka_brokers" [] "Brokers that are not fenced. From the active controller, as the next seven.";
    BROKER_ADDRESS Gauge "kafka_broker_info" ["id" "address"] "1 for each of them, with its first advertised address.";
    TOPIC_PARTITIONS Gauge "kafka_topic_partitions" ["topic"] "Partitions of a topic.";
    TOPIC_LEADER Gauge "kafka_topic_partition_leader" ["topic" "partition"] "The broker that leads, -1 if none.";
    TOPIC_REPLICAS Gauge "kafka_topic_partition_replicas" ["topic" "partition"] "Replicas.";
    TOPIC_ISR Gauge "kafka_topic_partition_in_sync_replica" ["topic" "partition"] "In-sync replicas.";
    TOPIC_PREFERRED Gauge "kafka_topic_partition_leader_is_preferred" ["topic" "partition"]
        "1 if the first replica leads.";
    TOPIC_UNDER_REPLICATED Gauge "kafka_topic_partition_under_replicated_partition" ["topic" "partition"]
        "1 if the ISR is smaller than the replica list.";
    TOPIC_CURRENT_OFFSET Gauge "kafka_topic_partition_current_offset" ["topic" "partition"]
        "High watermark. From the leader.";
    TOPIC_OLDEST_OFFSET Gauge "kafka_topic_partition_oldest_offset" ["topic" "partition"]
        "First readable offset. From the leader.";
    RAFT_EPOCH Gauge "kafka_server_raftmetrics_current_epoch" [] "Epoch of the metadata quorum's controller.";
    RAFT_LEADER Gauge "kafka_server_raftmetrics_current_leader" [] "Node that leads the metadata quorum, -1 if none.";
    RAFT_HIGH_WATERMARK Gauge "kafka_server_raftmetrics_high_watermark" [] "Committed end of the metadata log.";
    RAFT_LOG_END Gauge "kafka_server_raftmetrics_log_end_offset" []
        "End of the metadata log on this node; an entry that is not committed yet counts as one record.";
    RAFT_STATE Gauge "kafka_server_raftmetrics_current_state" ["current_state"]
        "1, with this node's state in the quorum: leader, follower, candidate or observer.";
    RAFT_VOTE Gauge "kafka_server_raftmetrics_current_vote" []
        "Node that this voter has voted for or follows, -1 if none.";
    RAFT_VOTERS Gauge "kafka_server_raftmetrics_number_of_voters" [] "Voters. From the active controller.";
    RAFT_OBSERVERS Gauge "kafka_server_raftmetrics_number_of_observers" []
        "Nodes without a vote that have fetched metadata in the last five minutes. From the active controller.";
    RAFT_APPEND_RATE Gauge "kafka_server_raftmetrics_append_records_rate" []
        "Metadata records a second over the last 30 s, on the active controller; else 0.";
    RAFT_FETCH_RATE Gauge "kafka_server_raftmetrics_fetch_records_rate" [] "The same on every other node.";
    RAFT_COMMIT_TIME Gauge "kafka_server_raftmetrics_commit_latency_avg" []
        "Milliseconds that this controller's commits took in the last 30 s, on average; NaN if it made none.";
    RAFT_REQUESTS Counter "kafka_server_raftchannelmetrics_request_total" []
        "Messages of the quorum that this node has sent.";
    RAFT_RESPONSES Counter "kafka_server_raftchannelmetrics_response_total" [] "Answers to them.";
    RAFT_BYTES_OUT Counter "kafka_server_raftchannelmetrics_outgoing_byte_total" [] "Bytes of those messages.";
    RAFT_BYTES_IN Counter "kafka_server_raftchannelmetrics_incoming_byte_total" [] "Bytes of those answers.";
    CONDITION Gauge "ottla_health_condition" ["condition"]
        "1 while a condition of docs/operate/troubleshooting.md holds, else 0.";
    CAUGHT_UP Gauge "ottla_caught_up" [] "1 once this node has caught up since its start, as /health/caught-up.";
    MAY_STOP Gauge "ottla_may_stop" [] "1 if this node may be stopped, as /health/may-stop but some seconds late.";
    CATCH_UP_LAG Gauge "ottla_catch_up_lag_records" []
        "Committed records that this node's replicas outside the ISR lack.";
    DISK_READ Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" [] "Bytes that the process has read from disks.";
    DISK_WRITTEN Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" []
        "Bytes that the process has written to disks.";
    SYNC_DURATION Histogram "ottla_disk_sync_duration_seconds" []
        "Time of a group commit in a data directory: its write and, unless ottla.sync.before.ack=false, its sync.";
    MEMORY Gauge "process_resident_memory_bytes" [] "Resident memory of the process.";
    CPU Counter "process_cpu_seconds_total" [] "User and system CPU time of the process, in whole seconds.";
    OPEN_FILES Gauge "process_open_fds" [] "Open file descriptors.";
    OPEN_FILES_MAX Gauge "process_max_fds" [] "The limit of open file descriptors.";
    MEMORY_LIMIT Gauge "ottla_memory_limit_bytes" []
        "The memory that the broker may use: the least of ottla.memory.bytes, the machine's and the container's.";
    MEMORY_SHARE Gauge "ottla_memory_share_bytes" ["kind"]
        "The share of the memory limit for one use. Caches may exceed theirs while memory is idle.";
    MEMORY_USED Gauge "ottla_memory_used_bytes" ["kind"] "Memory in use for requests, responses, caches and state.";
    MEMORY_WAITING Gauge "ottla_memory_waiting_fetch_count" [] "Fetches that wait for memory for their responses.";
    FULL_DIRECTORIES Gauge "ottla_full_log_directory_count" []
        "Data directories that refuse records for want of room: less than ottla.disk.reserve.bytes is left.";
    STALLED_DIRECTORIES Gauge "ottla_stalled_log_directory_count" []
        "Data directories whose I/O hangs or fails, and whose replicas have left the ISR.";
    DISK_STALLS Counter "ottla_disk_stalls_total" [] "Times that a data directory was found stalled.";
    OLDEST_IO Gauge "ottla_disk_oldest_io_seconds" []
        "The age of the oldest unfinished read or write in any data directory.";
    DAMAGED_REPLICAS Gauge "ottla_damaged_replica_count" [] "Replicas on this broker with records that cannot be read.";
    UNREPAIRABLE_REPLICAS Gauge "ottla_unrepairable_replica_count" []
        "Damaged replicas for which no good copy was found.";
    DAMAGED_FILES Gauge "ottla_damaged_file_count" [] "Damaged data files and indexes that are not replaced yet.";
    DAMAGED_FILES_FOUND Counter "ottla_damaged_files_total" [] "Data files that were found damaged or missing.";
    REPAIRED_RANGES Counter "ottla_repaired_ranges_total" [] "Ranges of damaged batches that were replaced.";
    REBUILT_REPLICAS Counter "ottla_rebuilt_replicas_total" []
        "Damaged replicas that were emptied and fetched again from their leader.";
    SCRUBBED_BYTES Counter "ottla_scrub_bytes_total" [] "Bytes that the scrubber has read.";
    SCRUB_PASSES Counter "ottla_scrub_passes_total" []
        "Passes that the scrubber has completed over every data directory.";
    PANICS Counter "ottla_panics_total" [] "Panics in any task or thread of this process.";
    DROPPED_LOG_LINES Counter "ottla_dropped_log_lines_total" []
        "Log lines that were dropped because the standard output was not read.";
    GROUP_COMMITS Counter "ottla_group_commits_total" [] "Group commits of the writer lanes: one sync each.";
    ARRANGED_BYTES Counter "ottla_arranged_bytes_total" []
        "Bytes of old batches that were written anew, one partition after the other.";
    STORAGE_APPENDED Counter "ottla_storage_appended_bytes_total" []
        "Bytes of the batches that producers, replication and compaction have appended.";
    STORAGE_WRITTEN Counter "ottla_storage_written_bytes_total" ["stage"]
        "Bytes written to the disk: value_log, sealed, index. Their sum over the appended bytes is the write \
         amplification.";
    STORAGE_UNSEALED Gauge "ottla_storage_unsealed_bytes" []
        "Bytes of the value files that wait to be sealed. It grows while the disk cannot keep up.";
    STORAGE_UNSORTED Gauge "ottla_storage_unsorted_bytes" []
        "Bytes of batches that were left where they were written because the disk was busy, and wait to be sorted.";
    STORAGE_IO_WAIT Counter "ottla_storage_io_wait_milliseconds_total" ["class"]
        "Time for which the I/O scheduler delayed work in favor of producers: consumer, reclaim, optional.";
    STORAGE_DEAD Gauge "ottla_storage_dead_bytes" [] "Bytes of deleted batches that sealed files still hold.";
    STORAGE_FILES Gauge "ottla_storage_files" [] "Files that hold sealed batches.";
    STORAGE_ROWS_READ Counter "ottla_storage_upkeep_rows_read_total" [] "Rows that sealing and reclaiming have read.";
    STORAGE_UPKEEP Gauge "ottla_storage_upkeep_running" [] "1 while sealing, sorting or reclaiming has work.";
    STORAGE_FORMAT Gauge "ottla_storage_format" []
        "1 while a data directory is being converted from storage format 1; otherwise 2, also for later formats.";
    BUILD Gauge "ottla_build_info" ["version" "commit"] "Always 1; the labels identify the build.";
    HTTP_REQUESTS Counter "ottla_http_requests_total" ["service" "status"]
        "Answers of the schema registry (`registry`) and the REST proxy (`rest`).";
    HTTP_CONNECTIONS Gauge "ottla_http_connections" ["service"] "Open connections to the registry and the proxy.";
    REGISTRY_SUBJECTS Gauge "ottla_registry_subjects" [] "Subjects, with the soft-deleted ones.";
    REGISTRY_VERSIONS Gauge "ottla_registry_versions" []
        "Versions of all subjects, with the soft-deleted ones; `ottla.registry.versions.max` bounds them.";
    REGISTRY_BYTES Gauge "ottla_registry_schema_bytes" []
        "Bytes of all schemas and configs; `ottla.registry.bytes.max` bounds them.";
    REGISTRY_SKIPPED Counter "ottla_registry_skipped_records_total" []
        "Records of the registry's topic that could not be read; the log names the first hundred.";
    REGISTRY_REFUSED Counter "ottla_registry_refused_records_total" []
        "Produced records that schema validation has refused; at most a hundred of each batch are counted.";
    REST_INSTANCES Gauge "ottla_rest_consumer_instances" [] "Consumer instances of the REST proxy on this node.";
    REST_RECORDS Counter "ottla_rest_records_total" ["outcome"]
        "Records that the REST proxy has `produced`, `failed` to produce, or handed to a reader (`consumed`).";
}

/// `docs/reference/metrics.md`.
pub fn metrics_markdown() -> String {
    let mut text = String::from(
        "# Metrics\n\nGenerated from `src/metrics/table.rs`; do not edit. Served at `/metrics` of \
         `ottla.metrics.listener`.\n\n\
         | Name | Kind | Labels | Meaning |\n|---|---|---|---|\n",
    );
    for metric in METRICS {
        let kind = format!("{:?}", metric.kind).to_lowercase();
        text += &format!("| `{}` | {kind} | {} | {} |\n", metric.name, metric.labels.join(", "), metric.help);
    }
    text += "\nBehind these stand the metrics that clients push (KIP-714, `kafka-client-metrics`): \
             `org.apache.kafka.producer.x.total` as `kafka_client_producer_x_total`, with the labels `client_id`, \
             `client_instance_id` and those the client gives. They go when the client has been silent for three \
             intervals, and at least a minute.\n";
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_counters_say_so() {
        let mut names: Vec<_> = METRICS.iter().map(|metric| metric.name).collect();
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count);
        for metric in METRICS.iter().filter(|metric| metric.kind == MetricKind::Counter) {
            assert!(metric.name.ends_with("_total") || metric.name.ends_with("_sum"), "{}", metric.name);
        }
    }
}
