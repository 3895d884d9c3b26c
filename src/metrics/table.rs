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
        "Records appended. The series without a `topic` label covers all topics.";
    BYTES_IN Counter "kafka_server_brokertopicmetrics_bytesin_total" ["topic"] "Bytes of record batches appended.";
    BYTES_OUT Counter "kafka_server_brokertopicmetrics_bytesout_total" ["topic"] "Bytes of record batches fetched.";
    PRODUCE_REQUESTS Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" ["topic"]
        "Produce requests. A request that writes to N partitions counts as N.";
    FETCH_REQUESTS Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" ["topic"]
        "Fetch requests. A request that reads from N partitions counts as N.";
    FAILED_PRODUCE Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" ["topic"]
        "Failed produce requests, counted once per partition.";
    FAILED_FETCH Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" ["topic"]
        "Failed fetch requests, counted once per partition.";
    CORRUPT_READS Counter "ottla_corrupt_reads_total" ["topic"]
        "Reads that found corrupt data on disk. The corrupt data was not served.";
    PARTITION_COUNT Gauge "kafka_server_replicamanager_partitioncount" [] "Partitions hosted by this broker.";
    LATE_TRANSACTIONS Gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" []
        "Partitions led by this broker that have a hanging transaction. A transaction is considered hanging once it \
         has been idle for transaction.max.timeout.ms plus five minutes. To list these transactions, run \
         `kafka-transactions.sh find-hanging`.";
    VERIFICATION_FAILURES Counter "kafka_server_addpartitionstotxnmanager_verificationfailurerate_total" []
        "Transactional writes rejected because the broker could not verify that the partition had been added to the \
         transaction.";
    TRANSACTIONAL_IDS Gauge "ottla_transactional_ids" ["state"]
        "Transactional IDs that this broker coordinates, by the state of their latest transaction.";
    LEADER_COUNT Gauge "kafka_server_replicamanager_leadercount" [] "Partitions led by this broker.";
    UNDER_REPLICATED Gauge "kafka_server_replicamanager_underreplicatedpartitions" []
        "Under-replicated partitions led by this broker.";
    UNDER_MIN_ISR Gauge "kafka_server_replicamanager_underminisrpartitioncount" []
        "Partitions led by this broker whose ISR is smaller than min.insync.replicas.";
    AT_MIN_ISR Gauge "kafka_server_replicamanager_atminisrpartitioncount" []
        "Partitions led by this broker whose ISR size equals min.insync.replicas.";
    ISR_SHRINKS Counter "kafka_server_replicamanager_isrshrinks_total" []
        "Followers that left the ISR of a partition led by this broker.";
    ISR_EXPANDS Counter "kafka_server_replicamanager_isrexpands_total" []
        "Followers that joined the ISR of a partition led by this broker.";
    FAILED_ISR_UPDATES Counter "kafka_server_replicamanager_failedisrupdates_total" []
        "ISR changes that the controller rejected.";
    REPLICATION_IN Counter "kafka_server_brokertopicmetrics_replicationbytesin_total" []
        "Bytes of record batches replicated from leaders.";
    REPLICATION_OUT Counter "kafka_server_brokertopicmetrics_replicationbytesout_total" []
        "Bytes of record batches sent to followers.";
    FETCHER_MAX_LAG Gauge "kafka_server_replicafetchermanager_maxlag" []
        "Maximum number of records by which a follower replica on this broker is behind its leader's high watermark.";
    FETCHER_FAILED Gauge "kafka_server_replicafetchermanager_failedpartitionscount" []
        "Follower replicas whose last fetch failed.";
    FETCHER_LAG Gauge "kafka_server_fetcherlagmetrics_consumerlag" ["topic" "partition"]
        "Committed records that a follower replica has not fetched yet. The value is 0 while the follower is in sync.";
    OFFLINE_REPLICAS Gauge "kafka_server_replicamanager_offlinereplicacount" []
        "Replicas on this broker whose data directory has failed.";
    PRODUCER_IDS Gauge "kafka_server_replicamanager_produceridcount" []
        "Idempotent producers with state on this broker.";
    ACTIVE_CONTROLLER Gauge "kafka_controller_kafkacontroller_activecontrollercount" []
        "1 if this node is the active controller.";
    OFFLINE_PARTITIONS Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" []
        "Partitions without a leader. Reported by the active controller.";
    OFFLINE_PARTITION Gauge "ottla_partition_without_leader" ["topic" "partition" "why"]
        "1 for each partition without a leader; the `why` label gives the reason. Lists at most 100 partitions. \
         Reported by the active controller.";
    OUT_OF_SYNC Gauge "ottla_replicas_out_of_sync" ["broker"]
        "Out-of-sync replicas of partitions that this broker leads. The `broker` label identifies the follower.";
    GLOBAL_TOPICS Gauge "kafka_controller_kafkacontroller_globaltopiccount" []
        "Topics in the cluster. Reported by the active controller.";
    GLOBAL_PARTITIONS Gauge "kafka_controller_kafkacontroller_globalpartitioncount" []
        "Partitions in the cluster. Reported by the active controller.";
    ACTIVE_BROKERS Gauge "kafka_controller_kafkacontroller_activebrokercount" []
        "Unfenced brokers. Reported by the active controller.";
    FENCED_BROKERS Gauge "kafka_controller_kafkacontroller_fencedbrokercount" []
        "Fenced brokers. Reported by the active controller.";
    BROKER_FENCED Gauge "ottla_broker_fenced" ["broker"] "1 for each fenced broker. Reported by the active controller.";
    TIMED_OUT_HEARTBEATS Gauge "kafka_controller_kafkacontroller_timedoutbrokerheartbeatcount" []
        "Broker heartbeats that timed out on this controller.";
    UNCLEAN_ELECTIONS Counter "kafka_controller_controllerstats_uncleanleaderelections_total" []
        "Unclean leader elections by this controller. The elected leaders may be missing committed records.";
    LAST_APPLIED Gauge "kafka_controller_kafkacontroller_lastappliedrecordoffset" []
        "Offset of the last metadata record applied.";
    PARTITION_UNDER_MIN_ISR Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"]
        "1 if the ISR is smaller than min.insync.replicas.";
    PARTITION_AT_MIN_ISR Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"]
        "1 if the ISR size equals min.insync.replicas.";
    PARTITION_UNDER_REPLICATED Gauge "kafka_cluster_partition_underreplicated" ["topic" "partition"]
        "1 if the partition is under-replicated.";
    PARTITION_ISR Gauge "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"]
        "Number of in-sync replicas of the partition. Always 0 on a follower.";
    PARTITION_REPLICAS Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"]
        "Number of replicas of the partition. Always 0 on a follower.";
    PARTITION_LSO_LAG Gauge "kafka_cluster_partition_laststableoffsetlag" ["topic" "partition"]
        "High watermark minus last stable offset.";
    LOG_SIZE Gauge "kafka_log_log_size" ["topic" "partition"] "Log size in bytes.";
    LOG_START Gauge "kafka_log_log_logstartoffset" ["topic" "partition"] "First readable offset.";
    LOG_END Gauge "kafka_log_log_logendoffset" ["topic" "partition"]
        "Log end offset: the offset of the next record to be appended.";
    LOG_SEGMENTS Gauge "kafka_log_log_numlogsegments" ["topic" "partition"]
        "Number of offset ranges in the log. An offset range is Ottla's equivalent of a Kafka segment: retention \
         deletes it as a unit.";
    UNCLAIMED_PARTITIONS Gauge "ottla_unclaimed_partitions" []
        "Partitions that exist on disk but not in the cluster metadata. Their data is kept. See \
         docs/operate/operations.md.";
    OFFLINE_DIRECTORIES Gauge "kafka_log_logmanager_offlinelogdirectorycount" []
        "Data directories that are offline after a failure.";
    CLEANER_DIRTY Gauge "kafka_log_logcleanermanager_max_dirty_percent" []
        "Highest dirty ratio of any compacted log, in percent.";
    CLEANER_LAST_RUN Gauge "kafka_log_logcleanermanager_time_since_last_run_ms" []
        "Milliseconds since compaction last checked for dirty logs.";
    CLEANER_UNCLEANABLE Gauge "kafka_log_logcleanermanager_uncleanable_partitions_count" []
        "Partitions marked uncleanable because their compaction failed.";
    CLEANER_UNCLEANABLE_BYTES Gauge "kafka_log_logcleanermanager_uncleanable_bytes" []
        "Total log size of uncleanable partitions, in bytes.";
    CLEANER_TIME Gauge "kafka_log_logcleaner_max_clean_time_secs" []
        "Duration of the longest compaction in the last cleaner run, in seconds.";
    CLEANER_DELAY Gauge "kafka_log_logcleaner_max_compaction_delay_secs" []
        "Maximum compaction delay beyond max.compaction.lag.ms, in seconds.";
    CLEANER_RECOPY Gauge "kafka_log_logcleaner_cleaner_recopy_percent" []
        "Bytes written by the last compaction, as a percentage of the bytes read.";
    CLEANER_BUFFER Gauge "kafka_log_logcleaner_max_buffer_utilization_percent" []
        "Peak utilization of the deduplication buffer in the last cleaner run, in percent.";
    CONNECTIONS Gauge "kafka_server_socket_server_metrics_connection_count" ["listener"] "Open connections.";
    REQUESTS Counter "kafka_network_requestmetrics_requests_total" ["request"] "Completed requests, by API.";
    REQUEST_TIME Counter "kafka_network_requestmetrics_totaltimems_sum" ["request"]
        "Total time spent handling requests, from arrival to response, in milliseconds.";
    REQUEST_DURATION Histogram "ottla_request_duration_seconds" ["request"]
        "Time from receiving a request to responding, by API. For fetches, this includes waiting for records.";
    REQUEST_ERRORS Counter "kafka_network_requestmetrics_errors_total" ["request" "error"]
        "Errors in responses, by API and error code. Each affected partition, group or other item counts as one error. \
         The code NONE is not counted.";
    FAILED_LOGINS Counter "kafka_server_socket_server_metrics_failed_authentication_total" ["listener"]
        "Connections that failed the TLS handshake or SASL authentication.";
    CERTIFICATE_EXPIRY Gauge "ottla_certificate_expiry_timestamp_seconds" ["listener" "store"]
        "Certificate expiry time, as a Unix timestamp. For the label store=key, the value is the earliest expiry time \
         in the keystore. For store=trust, the value is the latest expiry time in the truststore.";
    QUOTA_THROTTLE Gauge "kafka_server_quota_throttle_time" ["resource" "user" "clientId"]
        "Average throttle time of a client that exceeds its quota, in milliseconds. The `user` label is empty for a \
         quota set only by client ID, and `clientId` is empty for a quota set only by user.";
    QUOTA_BYTES Gauge "kafka_server_quota_byte_rate" ["resource" "user" "clientId"]
        "Bytes per second that a client produces or fetches. Reported only while a byte rate quota is set.";
    QUOTA_TIME Gauge "kafka_server_quota_request_time" ["resource" "user" "clientId"]
        "Time spent on a client's requests, as a percentage of one thread. Reported only while a request quota is set.";
    QUOTA_MUTATIONS Gauge "kafka_server_quota_mutation_rate" ["resource" "user" "clientId"]
        "Rate of partition creations and deletions by a client, per second. Reported only while a controller mutation \
         quota is set.";
    QUOTA_TOKENS Gauge "kafka_server_quota_tokens" ["resource" "user" "clientId"]
        "Number of partitions that a client can still create or delete before it is throttled.";
    FETCH_SESSIONS Gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions" [] "Fetch sessions.";
    FETCH_SESSION_PARTITIONS Gauge "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached" []
        "Partitions cached in incremental fetch sessions.";
    BROKER_STATE Gauge "kafka_server_kafkaserver_brokerstate" []
        "Broker state: 0 (not running), 1 (starting), 2 (recovery), 3 (running) or 7 (stopping).";
    GROUPS Gauge "kafka_coordinator_group_groupmetadatamanager_numgroups" [] "Groups that this broker coordinates.";
    GROUP_OFFSETS Gauge "kafka_coordinator_group_groupmetadatamanager_numoffsets" []
        "Committed offsets that this broker stores as group coordinator.";
    GROUPS_BY_STATE Gauge "kafka_server_group_coordinator_metrics_group_count" ["protocol" "state"] "Groups by state.";
    GROUP_OFFSET Gauge "kafka_consumergroup_current_offset" ["consumergroup" "topic" "partition"]
        "Committed offset of a consumer group, or start offset of a share group. Reported by the group coordinator.";
    GROUP_LAG Gauge "kafka_consumergroup_lag" ["consumergroup" "topic" "partition"]
        "A group's lag. For a consumer group, this is the high watermark minus the committed offset. For a share \
         group, it is the number of unprocessed records. Reported by the group coordinator.";
    GROUP_OFFSET_SUM Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup" "topic"]
        "A group's committed offsets, summed over a topic's partitions. Its rate of increase is the consumption rate. \
         Reported by the group coordinator.";
    GROUP_LAG_SUM Gauge "kafka_consumergroup_lag_sum" ["consumergroup" "topic"]
        "Sum of a group's lag over the partitions of a topic that have a committed offset. Reported by the group \
         coordinator.";
    GROUP_MEMBERS Gauge "kafka_consumergroup_members" ["consumergroup"]
        "Members of a group. Reported by the group coordinator.";
    GROUP_LAG_SECONDS Gauge "ottla_consumergroup_lag_seconds" ["consumergroup" "topic"]
        "Age of a group's oldest unread record, based on the record's timestamp. The age is 0 if only transaction \
         markers are unread. The metric is not reported if a partition has records but no committed offset.";
    GROUP_STALLED Gauge "ottla_consumergroup_stalled_partition" ["consumergroup" "topic" "partition"]
        "1 for each partition in which a group's offset is not advancing although its next record is at least a minute \
         old. Reported by the group coordinator.";
    SHARE_UNDER_WAY Gauge "kafka_server_sharepartitionmetrics_inflightmessagecount" ["group" "topic" "partition"]
        "Number of offsets between a share group's start offset and the last record delivered to it. Reported by the \
         partition leader.";
    SHARE_LOCKED Gauge "ottla_share_locked_records" ["group" "topic" "partition"]
        "Records currently acquired by share group members. Reported by the leader.";
    SHARE_EXPIRED Counter "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total"
        ["group" "topic" "partition"]
        "Records whose acquisition lock expired before acknowledgement. The count resets when the leader changes, or \
         when the group resumes after being inactive.";
    SHARE_DELIVERED Counter "ottla_share_delivered_records_total" ["group" "topic" "partition"]
        "Records delivered to share group members, including redeliveries. The count resets when the leader changes, \
         or when the group resumes after being inactive.";
    SHARE_ARCHIVED Counter "ottla_share_archived_records_total" ["group" "topic" "partition"]
        "Records that a share group will not deliver again (archived records), because they were rejected or reached \
         the delivery limit. The count resets when the leader changes, or when the group resumes after being inactive.";
    SHARE_WAITING Gauge "ottla_share_waiting_records" ["group" "topic" "partition"]
        "Records that wait for the end of their back-off before they are delivered again. Reported by the leader.";
    SHARE_DISCARDED Counter "ottla_share_discarded_records_total" ["group" "topic" "partition"]
        "Records that reached `share.delivery.count.limit` without being accepted, since this broker started.";
    SHARE_EXPIRED_LOCKS Counter "ottla_share_expired_locks_total" ["group" "topic" "partition"]
        "Records whose acquisition lock expired before acknowledgement, since this broker started.";
    SHARE_REDELIVERED Counter "ottla_share_redelivered_records_total" ["group" "topic" "partition"]
        "Deliveries of records that had been delivered before, since this broker started. Includes the retries of \
         released records.";
    SHARE_FAILED_DEAD_LETTERS Counter "ottla_share_failed_dead_letters_total" ["group" "topic" "partition"]
        "Rejected or discarded records that could not be written to the group's dead-letter topic, since this broker \
         started.";
    DELAY_WAITING Gauge "ottla_delay_waiting_records" ["topic" "partition"]
        "Records in a delay topic that have not been delivered yet. Reported by the leader.";
    DELAY_NEXT_DUE Gauge "ottla_delay_next_due_timestamp_seconds" ["topic" "partition"]
        "When the next record of a delay topic is due. The series is absent if no record is waiting.";
    DELAY_LATENESS Gauge "ottla_delay_lateness_seconds" ["topic" "partition"]
        "How long the most overdue record of a delay topic has been due; 0 if no record is due.";
    DELAY_DELIVERED Counter "ottla_delay_delivered_records_total" ["topic" "partition"]
        "Records delivered from a delay topic to its target. The count resets when the leader changes.";
    SHARE_ACKNOWLEDGED Counter "kafka_server_sharegroupmetrics_recordacknowledgements_total" ["ackType"]
        "Records acknowledged by share group members, by type: Accept, Release, Reject or Renew.";
    DEAD_LETTERS Counter "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total" ["group"]
        "Records copied to a share group's dead-letter topic.";
    DEAD_LETTER_REQUESTS Counter "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests_total" ["group"]
        "Produce requests to a share group's dead-letter topic.";
    DEAD_LETTER_FAILURES Counter "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total" ["group"]
        "Failed produce requests to a share group's dead-letter topic.";
    MIRROR_LAG Gauge "ottla_mirror_lag_records" ["mirror" "topic" "partition"]
        "Lag of a mirrored partition behind its source, in offsets. Reported by the leader. Absent while mirroring is \
         paused or the source is unreachable.";
    MIRROR_BEHIND Gauge "ottla_mirror_behind_seconds" ["mirror" "topic" "partition"]
        "Time since a mirrored partition was last caught up with its source. If the partition has never caught up, the \
         time is measured from when this broker began mirroring it. Reported by the leader.";
    MIRROR_BYTES Counter "ottla_mirror_copied_bytes_total" ["mirror"]
        "Bytes of record batches that a mirror has copied from its source cluster.";
    MIRROR_PARTITIONS Gauge "ottla_mirror_partitions" ["mirror" "state"]
        "Mirrored partitions by state: MIRRORING, PAUSED, STOPPING, STOPPED or FAILED. Reported by the live broker \
         with the lowest ID.";
    MIRROR_SYNC_ERRORS Gauge "ottla_mirror_sync_errors" ["mirror" "area"]
        "Errors in a mirror's last metadata sync, by area: source, topics, settings, acls, quotas, groups. Reported by \
         the live broker with the lowest ID.";
    MIRROR_SILENCE Gauge "ottla_mirror_source_silence_seconds" ["mirror"]
        "Time since a mirror last received metadata from its source cluster. Absent until the source first responds. \
         Reported by the live broker with the lowest ID.";
    MIRROR_LATE Gauge "ottla_mirror_late_records" ["mirror" "stop"]
        "Number of offsets that exist on a mirror's source cluster but are missing from this cluster after the \
         cutover. The `stop` label is `drained` for a planned cutover and `forced` for a forced one. Reported by the \
         live broker with the lowest ID.";
    TIER_COPY_BYTES Counter "kafka_server_brokertopicmetrics_remotecopybytes_total" ["topic"]
        "Bytes uploaded to tiered storage. Tiered storage metrics are present only if ottla.tier.url is set.";
    TIER_COPY_REQUESTS Counter "kafka_server_brokertopicmetrics_remotecopyrequests_total" ["topic"]
        "Uploads to tiered storage, counted per partition: an object that holds data from N partitions counts as N. \
         For the number of billed requests, see `ottla_tier_requests_total`.";
    TIER_COPY_ERRORS Counter "kafka_server_brokertopicmetrics_remotecopyerrors_total" ["topic"]
        "Failed uploads to tiered storage.";
    TIER_FETCH_BYTES Counter "kafka_server_brokertopicmetrics_remotefetchbytes_total" ["topic"]
        "Bytes read from tiered storage.";
    TIER_FETCH_REQUESTS Counter "kafka_server_brokertopicmetrics_remotefetchrequests_total" ["topic"]
        "Reads from tiered storage.";
    TIER_FETCH_ERRORS Counter "kafka_server_brokertopicmetrics_remotefetcherrors_total" ["topic"]
        "Failed reads from tiered storage.";
    TIER_DELETE_REQUESTS Counter "kafka_server_brokertopicmetrics_remotedeleterequests_total" ["topic"]
        "Requests to delete a partition's oldest records from tiered storage.";
    TIER_DELETE_ERRORS Counter "kafka_server_brokertopicmetrics_remotedeleteerrors_total" ["topic"]
        "Failed requests to delete a partition's oldest records from tiered storage.";
    TIER_START_REQUESTS Counter "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total" ["topic"]
        "Attempts by followers to rebuild a partition's state from tiered storage instead of replicating the records \
         that are already uploaded.";
    TIER_START_ERRORS Counter "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total" ["topic"]
        "Failed attempts by followers to rebuild a partition's state from tiered storage.";
    TIER_LAG_BYTES Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"]
        "Bytes not yet uploaded to tiered storage, for partitions led by this broker.";
    TIER_LAG_SEGMENTS Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" ["topic"]
        "Number of offset ranges (Ottla's equivalent of segments) not yet uploaded to tiered storage.";
    TIER_DELETE_LAG Gauge "kafka_server_brokertopicmetrics_remotedeletelagbytes" []
        "Total size of the objects waiting to be deleted from the bucket, in bytes. Reported by the live broker with \
         the lowest ID.";
    TIER_DELETE_LAG_PACKS Gauge "kafka_server_brokertopicmetrics_remotedeletelagsegments" []
        "Objects waiting to be deleted from the bucket. Reported by the live broker with the lowest ID.";
    TIER_SIZE Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"]
        "Bytes in tiered storage, for partitions led by this broker.";
    TIER_RUNS Gauge "kafka_server_brokertopicmetrics_remotelogmetadatacount" ["topic"]
        "Number of offset ranges (Ottla's equivalent of segments) in tiered storage, for partitions led by this \
         broker.";
    TIER_LAG_TIME Gauge "ottla_tier_upload_lag_seconds" ["topic"]
        "Number of seconds since the oldest pending upload to tiered storage became due.";
    TIER_REQUESTS Counter "ottla_tier_requests_total" ["kind"]
        "Requests to the bucket, by kind: put, get, delete, list.";
    TIER_FAILED Counter "ottla_tier_failed_requests_total" [] "Failed requests to the bucket.";
    TIER_OBJECTS Gauge "ottla_tier_objects" []
        "Number of data objects in the bucket. Reported by the live broker with the lowest ID.";
    TIER_STORED Gauge "ottla_tier_stored_bytes" []
        "Bytes of records in the bucket. Reported by the live broker with the lowest ID.";
    TIER_DEAD Gauge "ottla_tier_dead_bytes" []
        "Bytes of obsolete records that still occupy space in the bucket. Reported by the live broker with the lowest \
         ID.";
    TIER_RESTORE_POINT_AGE Gauge "ottla_tier_restore_point_age_seconds" []
        "Age of the latest restore point (a metadata snapshot in the bucket). Reported by the live broker with the \
         lowest ID. Absent until that broker has written a restore point.";
    CLIENT_INSTANCES Gauge "kafka_server_client_metrics_instance_count" []
        "Client instances that push metrics (KIP-714).";
    CLIENT_UNKNOWN Counter "kafka_server_client_metrics_unknown_subscription_request_count_total" []
        "PushTelemetry requests with an outdated subscription ID.";
    CLIENT_THROTTLED Counter "kafka_server_client_metrics_throttle_count_total" []
        "Telemetry requests throttled for arriving too early.";
    CLIENT_PUSHES Counter "kafka_server_client_metrics_plugin_export_count_total" []
        "PushTelemetry requests received from clients.";
    CLIENT_UNREADABLE Counter "kafka_server_client_metrics_plugin_error_count_total" []
        "PushTelemetry requests whose metrics could not be decoded.";
    CLIENT_SERIES Gauge "ottla_client_series" [] "Time series pushed by clients, exported as `kafka_client_*`.";
    CLIENT_DROPPED Counter "ottla_client_points_dropped_total" []
        "Client metric data points dropped because a limit on the number of time series was reached.";
    BROKERS Gauge "kafka_brokers" [] "Unfenced brokers. Reported by the active controller.";
    BROKER_ADDRESS Gauge "kafka_broker_info" ["id" "address"]
        "1 for each unfenced broker, with its first advertised address. Reported by the active controller.";
    TOPIC_PARTITIONS Gauge "kafka_topic_partitions" ["topic"]
        "Partitions in a topic. Reported by the active controller.";
    TOPIC_LEADER Gauge "kafka_topic_partition_leader" ["topic" "partition"]
        "Broker ID of the leader, or -1 if none. Reported by the active controller.";
    TOPIC_REPLICAS Gauge "kafka_topic_partition_replicas" ["topic" "partition"]
        "Number of replicas of the partition. Reported by the active controller.";
    TOPIC_ISR Gauge "kafka_topic_partition_in_sync_replica" ["topic" "partition"]
        "Number of in-sync replicas. Reported by the active controller.";
    TOPIC_PREFERRED Gauge "kafka_topic_partition_leader_is_preferred" ["topic" "partition"]
        "1 if the preferred replica is the leader. Reported by the active controller.";
    TOPIC_UNDER_REPLICATED Gauge "kafka_topic_partition_under_replicated_partition" ["topic" "partition"]
        "1 if the partition is under-replicated. Reported by the active controller.";
    TOPIC_CURRENT_OFFSET Gauge "kafka_topic_partition_current_offset" ["topic" "partition"]
        "High watermark. Reported by the leader.";
    TOPIC_OLDEST_OFFSET Gauge "kafka_topic_partition_oldest_offset" ["topic" "partition"]
        "First readable offset. Reported by the leader.";
    RAFT_EPOCH Gauge "kafka_server_raftmetrics_current_epoch" [] "Current leader epoch of the metadata quorum.";
    RAFT_LEADER Gauge "kafka_server_raftmetrics_current_leader" []
        "Node ID of the metadata quorum leader, or -1 if none.";
    RAFT_HIGH_WATERMARK Gauge "kafka_server_raftmetrics_high_watermark" [] "High watermark of the metadata log.";
    RAFT_LOG_END Gauge "kafka_server_raftmetrics_log_end_offset" []
        "End offset of the metadata log on this node. Unlike Kafka, Ottla counts each uncommitted batch as one offset, \
         regardless of how many records the batch contains.";
    RAFT_STATE Gauge "kafka_server_raftmetrics_current_state" ["current_state"]
        "This node's quorum state, given in the label: leader, follower, candidate or observer. The value is always 1.";
    RAFT_VOTE Gauge "kafka_server_raftmetrics_current_vote" []
        "ID of the candidate that this voter voted for, or of the leader that it follows; -1 if none.";
    RAFT_VOTERS Gauge "kafka_server_raftmetrics_number_of_voters" []
        "Voters in the metadata quorum. Reported by the active controller.";
    RAFT_OBSERVERS Gauge "kafka_server_raftmetrics_number_of_observers" []
        "Observers (nodes that are not voters) that fetched metadata in the last five minutes. Reported by the active \
         controller.";
    RAFT_APPEND_RATE Gauge "kafka_server_raftmetrics_append_records_rate" []
        "Metadata records appended per second over the last 30 s. Only the active controller reports a nonzero value.";
    RAFT_FETCH_RATE Gauge "kafka_server_raftmetrics_fetch_records_rate" []
        "Metadata records fetched per second over the last 30 s. The active controller reports 0.";
    RAFT_COMMIT_TIME Gauge "kafka_server_raftmetrics_commit_latency_avg" []
        "Average commit latency of this controller over the last 30 s, in milliseconds; NaN if there were no commits.";
    RAFT_REQUESTS Counter "kafka_server_raftchannelmetrics_request_total" [] "Quorum requests sent by this node.";
    RAFT_RESPONSES Counter "kafka_server_raftchannelmetrics_response_total" []
        "Responses that this node received to its Raft (metadata quorum) requests.";
    RAFT_BYTES_OUT Counter "kafka_server_raftchannelmetrics_outgoing_byte_total" []
        "Bytes of quorum requests sent by this node.";
    RAFT_BYTES_IN Counter "kafka_server_raftchannelmetrics_incoming_byte_total" []
        "Bytes of quorum responses received by this node.";
    VOTER_SILENT Gauge "ottla_voter_silent" ["voter"]
        "1 for each voter that is not responding to the active controller. Reported by every node.";
    VOTER_LAGGING Gauge "ottla_voter_lagging" ["voter"]
        "1 for each voter that responds but is missing committed metadata. Reported by every node.";
    CONDITION Gauge "ottla_health_condition" ["condition"]
        "1 while a health condition is active, otherwise 0. See docs/operate/troubleshooting.md.";
    CAUGHT_UP Gauge "ottla_caught_up" [] "1 once this node's replicas have caught up with their leaders after startup, \
        otherwise 0. Same as /health/caught-up.";
    MAY_STOP Gauge "ottla_may_stop" []
        "1 if this node can be stopped safely. Same as /health/may-stop, but delayed by a few seconds.";
    CATCH_UP_LAG Gauge "ottla_catch_up_lag_records" []
        "Total lag of this node's out-of-sync replicas, in committed records.";
    DISK_READ Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" [] "Bytes that the process has read from disk.";
    DISK_WRITTEN Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" []
        "Bytes that the process has written to disk.";
    SYNC_DURATION Histogram "ottla_disk_sync_duration_seconds" []
        "Time taken by one batched disk write, including its fsync. With ottla.sync.before.ack=false, only the write \
         is timed.";
    MEMORY Gauge "process_resident_memory_bytes" [] "Resident memory of the process.";
    CPU Counter "process_cpu_seconds_total" [] "User and system CPU time of the process, in whole seconds.";
    OPEN_FILES Gauge "process_open_fds" [] "Open file descriptors.";
    OPEN_FILES_MAX Gauge "process_max_fds" [] "Maximum number of open file descriptors.";
    MEMORY_LIMIT Gauge "ottla_memory_limit_bytes" []
        "Memory limit of the broker: the smallest of ottla.memory.bytes, the machine's memory and the container limit.";
    MEMORY_SHARE Gauge "ottla_memory_share_bytes" ["kind"]
        "Memory budget for each part of the broker, such as requests, responses or a cache.";
    MEMORY_USED Gauge "ottla_memory_used_bytes" ["kind"] "Memory in use for requests, responses, caches and state.";
    MEMORY_WAITING Gauge "ottla_memory_waiting_fetch_count" []
        "Fetches of built-in services, such as the REST proxy, that are waiting for memory to hold their responses.";
    DIRECTORY_FREE Gauge "ottla_log_directory_free_bytes" ["directory"]
        "Free space of the file system that holds a data directory, measured every second. Absent while the directory \
         is offline.";
    DIRECTORY_TOTAL Gauge "ottla_log_directory_total_bytes" ["directory"]
        "Size of the file system that holds a data directory.";
    DIRECTORY_RESERVE Gauge "ottla_log_directory_reserve_bytes" ["directory"]
        "The free space below which a data directory rejects produce requests (ottla.disk.reserve.bytes).";
    LAST_BACKUP Gauge "ottla_backup_last_success_timestamp_seconds" []
        "When this node's last successful backup began, as a Unix timestamp. The value survives restarts. Absent until \
         the node has been backed up.";
    FULL_DIRECTORIES Gauge "ottla_full_log_directory_count" []
        "Data directories that reject writes because their free space is below ottla.disk.reserve.bytes.";
    STALLED_DIRECTORIES Gauge "ottla_stalled_log_directory_count" []
        "Number of data directories where I/O hangs or fails. Replicas stored in these directories leave the ISR.";
    DISK_STALLS Counter "ottla_disk_stalls_total" [] "Number of times that I/O in a data directory has stalled.";
    OLDEST_IO Gauge "ottla_disk_oldest_io_seconds" [] "Age of the oldest pending read or write in any data directory.";
    DAMAGED_REPLICAS Gauge "ottla_damaged_replica_count" [] "Replicas on this broker with records that cannot be read.";
    UNREPAIRABLE_REPLICAS Gauge "ottla_unrepairable_replica_count" []
        "Damaged replicas that cannot be repaired because no intact copy of the records was found.";
    DAMAGED_FILES Gauge "ottla_damaged_file_count" [] "Number of damaged data files and indexes that the broker has \
        not repaired yet.";
    DAMAGED_FILES_FOUND Counter "ottla_damaged_files_total" [] "Data files that were found damaged or missing.";
    REPAIRED_RANGES Counter "ottla_repaired_ranges_total" []
        "Damaged offset ranges that were replaced with intact copies.";
    REBUILT_REPLICAS Counter "ottla_rebuilt_replicas_total" []
        "Damaged replicas that were cleared and replicated again from the leader.";
    SCRUBBED_BYTES Counter "ottla_scrub_bytes_total" []
        "Bytes read by the scrubber, which checks stored data for corruption in the background.";
    SCRUB_PASSES Counter "ottla_scrub_passes_total" []
        "Number of completed corruption scans (scrubs). Each scan covers all data directories.";
    PANICS Counter "ottla_panics_total" [] "Panics in any task or thread of this process.";
    DROPPED_LOG_LINES Counter "ottla_dropped_log_lines_total" []
        "Log lines dropped because standard output was blocked.";
    GROUP_COMMITS Counter "ottla_group_commits_total" []
        "Batched disk writes (group commits). Each one writes all pending appends with a single fsync.";
    ARRANGED_BYTES Counter "ottla_arranged_bytes_total" []
        "Bytes rewritten in the background to store each partition's batches contiguously, which speeds up reads.";
    STORAGE_APPENDED Counter "ottla_storage_appended_bytes_total" []
        "Bytes of batches appended by producers, replication and compaction.";
    STORAGE_WRITTEN Counter "ottla_storage_written_bytes_total" ["stage"]
        "Bytes written to disk. The `stage` label is `value_log` for the first write of a batch, `sealed` for later \
         rewrites into data files, or `index` for index updates. Divide the sum by \
         `ottla_storage_appended_bytes_total` to get the write amplification.";
    STORAGE_UNSEALED Gauge "ottla_storage_unsealed_bytes" []
        "Bytes of new data that are still stored in arrival order, waiting to be rewritten and grouped by partition. \
         If this backlog keeps growing, the disk is too slow for the write rate.";
    STORAGE_UNSORTED Gauge "ottla_storage_unsorted_bytes" []
        "Bytes in data files that the broker did not group by partition because the disk was too busy. This data is \
         slower to read.";
    STORAGE_IO_WAIT Counter "ottla_storage_io_wait_milliseconds_total" ["class"]
        "Time that lower-priority disk I/O spent waiting for producer writes. The `class` label identifies the work \
         that was delayed: `consumer` (fetches), `reclaim` (freeing space, compaction and uploads) or `optional` (read \
         optimization and corruption scans).";
    STORAGE_DEAD Gauge "ottla_storage_dead_bytes" []
        "Bytes of deleted batches that still occupy disk space.";
    STORAGE_FILES Gauge "ottla_storage_files" []
        "Number of data files on this broker. The write-ahead files that first receive new batches are not counted.";
    STORAGE_ROWS_READ Counter "ottla_storage_upkeep_rows_read_total" []
        "Index entries read by background storage maintenance.";
    STORAGE_MAINTENANCE Gauge "ottla_storage_upkeep_running" []
        "Whether background storage maintenance is running (1) or idle (0). Maintenance optimizes data files for reads \
         and reclaims disk space.";
    STORAGE_FORMAT Gauge "ottla_storage_format" []
        "Progress of the conversion from the old on-disk format (format 1). The value is 1 while any data directory is \
         being converted, and 2 once no directory needs conversion.";
    BUILD Gauge "ottla_build_info" ["version" "commit"] "Always 1; the labels identify the build.";
    HTTP_REQUESTS Counter "ottla_http_requests_total" ["service" "status"]
        "HTTP responses sent by the schema registry (`registry`) and the REST proxy (`rest`).";
    HTTP_CONNECTIONS Gauge "ottla_http_connections" ["service"]
        "Open connections to the schema registry and the REST proxy.";
    REGISTRY_SUBJECTS Gauge "ottla_registry_subjects" []
        "Subjects in the schema registry, including soft-deleted ones.";
    REGISTRY_VERSIONS Gauge "ottla_registry_versions" []
        "Schema versions in the registry, including soft-deleted ones. Limited by `ottla.registry.versions.max`.";
    REGISTRY_BYTES Gauge "ottla_registry_schema_bytes" []
        "Total size of the schemas and configs in the schema registry, in bytes. Limited by \
         `ottla.registry.bytes.max`.";
    REGISTRY_SKIPPED Counter "ottla_registry_skipped_records_total" []
        "Records in the schema registry's topic that were skipped because they could not be read. The first 100 are \
         logged.";
    REGISTRY_REFUSED Counter "ottla_registry_refused_records_total" []
        "Produced records rejected by schema validation. At most 100 rejected records are counted per batch.";
    REST_INSTANCES Gauge "ottla_rest_consumer_instances" [] "REST proxy consumer instances on this node.";
    REST_RECORDS Counter "ottla_rest_records_total" ["outcome"]
        "Records handled by the REST proxy, by outcome: `produced`, `consumed` or `failed` (could not be produced).";
}

/// `docs/reference/metrics.md`.
pub fn metrics_markdown() -> String {
    let mut text = String::from(
        "# Metrics\n\nGenerated from `src/metrics/table.rs`; do not edit. Served at `/metrics` on \
         `ottla.metrics.listener`.\n\n\
         | Name | Kind | Labels | Meaning |\n|---|---|---|---|\n",
    );
    for metric in METRICS {
        let kind = format!("{:?}", metric.kind).to_lowercase();
        text += &format!("| `{}` | {kind} | {} | {} |\n", metric.name, metric.labels.join(", "), metric.help);
    }
    text += "\nThe endpoint also exports the metrics that clients push (KIP-714, `kafka-client-metrics`). For example, \
             `org.apache.kafka.producer.x.total` becomes `kafka_client_producer_x_total`, with the labels `client_id`, \
             `client_instance_id` and any labels that the client sends. If a client stops pushing, its series are \
             removed after three push intervals or one minute, whichever is longer.\n";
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
