# Generated from src/metrics/; do not edit. Use one job per cluster, with a name that starts with "ottla".
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        expr: 'up{job=~"ottla.*"} == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} is not responding'
          description: 'The node is not responding. Check its log.'
      - alert: OttlaNoController
        expr: 'sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{job=~"ottla.*"}) != 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} has {{ $value }} active controllers'
          description: 'The cluster does not have exactly one active controller. Check that a majority of controllers is running and that Prometheus scrapes every controller.'
      - alert: OttlaPartitionsOffline
        expr: 'count by (job, why) (ottla_partition_without_leader{job=~"ottla.*"}) or on (job) sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount{job=~"ottla.*"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions have no leader: {{ or $labels.why "(unknown)" }}'
          description: 'Some partitions have no leader and cannot be read or written. The metric `ottla_partition_without_leader` shows which ones and why.'
      - alert: OttlaBelowMinIsr
        expr: 'sum by (job, broker) (ottla_replicas_out_of_sync{job=~"ottla.*"} and on (job, instance) kafka_server_replicamanager_underminisrpartitioncount{job=~"ottla.*"} > 0) or on (job) sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{job=~"ottla.*"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions are below min.insync.replicas, and broker {{ or $labels.broker "(unknown)" }} is out of sync'
          description: 'Partitions are below min.insync.replicas, so writes with acks=all fail. Bring the missing broker back.'
      - alert: OttlaDirectoryFailed
        expr: 'kafka_log_logmanager_offlinelogdirectorycount{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'A data directory on node {{ $labels.instance }} is offline'
          description: 'A data directory is offline. Check the log for the cause, replace the disk, and restart the node.'
      - alert: OttlaDiskFull
        expr: 'ottla_full_log_directory_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'A disk on node {{ $labels.instance }} is full'
          description: 'A disk is full and producers are blocked. Free up space or delete records.'
      - alert: OttlaCorruptRecords
        expr: 'increase(ottla_corrupt_reads_total{job=~"ottla.*",topic=""}[10m]) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'A disk on node {{ $labels.instance }} returned corrupt data'
          description: 'The disk returned corrupt data, which was not served to clients. Replace the disk.'
      - alert: OttlaDamagedFiles
        expr: 'increase(ottla_damaged_files_total{job=~"ottla.*"}[1h]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} found a damaged data file'
          description: 'A data file was damaged or missing and is being repaired from other replicas. If this recurs, replace the disk.'
      - alert: OttlaDiskFillsUp
        expr: 'ottla_log_directory_free_bytes{job=~"ottla.*"} < ottla_log_directory_total_bytes{job=~"ottla.*"} / 2 and predict_linear(ottla_log_directory_free_bytes{job=~"ottla.*"}[6h], 86400) < ottla_log_directory_reserve_bytes{job=~"ottla.*"} and last_over_time(ottla_log_directory_free_bytes{job=~"ottla.*"}[1h] offset 6h)'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.directory }} on node {{ $labels.instance }} will be full within a day; {{ $value | humanize1024 }}B are free'
          description: 'The disk is more than half full, and at the rate of the last six hours it will block producers within a day. Reduce retention, expand the disk, or add brokers.'
      - alert: OttlaDiskFillsUpFast
        expr: 'ottla_log_directory_free_bytes{job=~"ottla.*"} < ottla_log_directory_total_bytes{job=~"ottla.*"} / 2 and predict_linear(ottla_log_directory_free_bytes{job=~"ottla.*"}[30m], 3600) < ottla_log_directory_reserve_bytes{job=~"ottla.*"} unless 24 * (ottla_log_directory_free_bytes{job=~"ottla.*"} offset 5m - ottla_log_directory_free_bytes{job=~"ottla.*"}) < ottla_log_directory_free_bytes{job=~"ottla.*"} - ottla_log_directory_reserve_bytes{job=~"ottla.*"}'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.directory }} on node {{ $labels.instance }} will be full within an hour; {{ $value | humanize1024 }}B are free'
          description: 'The disk is more than half full, and at the rate of the last 30 minutes it will block producers within an hour. Find the topic or the other program that is filling it, and free up space.'
      - alert: OttlaSlowDisk
        expr: 'histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{job=~"ottla.*"}[5m])) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Disk syncs on node {{ $labels.instance }} are slow'
          description: 'The 99th percentile of disk sync latency exceeds one second, which delays producers. Check the disk.'
      - alert: OttlaBackupOld
        expr: 'time() - ottla_backup_last_success_timestamp_seconds{job=~"ottla.*"} > 26 * 3600'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'The last backup of node {{ $labels.instance }} is {{ $value | humanizeDuration }} old'
          description: 'The node''s last successful backup is more than 26 hours old. Check the job that runs `ottla backup`, and search the node''s log for `backup failed`.'
      - alert: OttlaBackupMissing
        expr: 'count by (job, instance) (last_over_time(ottla_log_directory_total_bytes{job=~"ottla.*"}[1h])) unless on (job, instance) last_over_time(ottla_backup_last_success_timestamp_seconds{job=~"ottla.*"}[1h]) and on (job) last_over_time(ottla_backup_last_success_timestamp_seconds{job=~"ottla.*"}[7d])'
        for: 26h
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} has no backup'
          description: 'The cluster has had backups, but this node has none, for example because it is new or was restored. Run `ottla backup` on it regularly.'
      - alert: OttlaUnderReplicated
        expr: 'sum by (job, broker) (ottla_replicas_out_of_sync{job=~"ottla.*"} and on (job, instance) kafka_server_replicamanager_underreplicatedpartitions{job=~"ottla.*"} > 0) or on (job) sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{job=~"ottla.*"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Replicas on broker {{ or $labels.broker "(unknown)" }} are out of sync'
          description: 'Partitions are under-replicated. Check that the broker is running, and check its disk and network.'
      - alert: OttlaBrokerFenced
        expr: 'max by (job, broker) (ottla_broker_fenced{job=~"ottla.*"}) or on (job) sum by (job) (kafka_controller_kafkacontroller_fencedbrokercount{job=~"ottla.*"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Broker {{ or $labels.broker "(unknown)" }} is fenced'
          description: 'A registered broker is fenced. Start it, or unregister it if it will not return.'
      - alert: OttlaUncleanElection
        expr: 'increase(kafka_controller_controllerstats_uncleanleaderelections_total{job=~"ottla.*"}[10m]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Controller {{ $labels.instance }} elected a leader that was not in sync'
          description: 'An unclean leader election may have lost committed records. Check the affected topics for missing records.'
      - alert: OttlaConsumerLag
        expr: 'max by (job, consumergroup, topic) (kafka_consumergroup_lag{job=~"ottla.*"}) > 100000'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.consumergroup }} is {{ $value | humanize }} records behind in a partition of topic {{ $labels.topic }}'
          description: 'A consumer group is falling behind. Check its consumers. If this lag is normal for the topic, adjust the alert''s threshold.'
      - alert: OttlaConsumerTimeLag
        expr: 'max by (job, consumergroup, topic) (last_over_time(ottla_consumergroup_lag_seconds{job=~"ottla.*"}[2m])) > 300 and on (job, consumergroup, topic) (last_over_time(kafka_consumergroup_current_offset{job=~"ottla.*"}[2m]) < last_over_time(kafka_consumergroup_current_offset{job=~"ottla.*"}[2m] offset 1m) + last_over_time(kafka_consumergroup_lag{job=~"ottla.*"}[2m] offset 1m) - 1 unless kafka_consumergroup_lag{job=~"ottla.*"} <= on (job, consumergroup, topic, partition) group_left () sum by (job, consumergroup, topic, partition) (label_replace(increase(ottla_share_delivered_records_total{job=~"ottla.*"}[2m]) + max_over_time(ottla_share_locked_records{job=~"ottla.*"}[2m]) + max_over_time(ottla_share_waiting_records{job=~"ottla.*"}[2m]), "consumergroup", "$1", "group", "(.*)"))) and on (job, consumergroup) (last_over_time(kafka_consumergroup_members{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[10m]) > 0 or max_over_time(kafka_consumergroup_members{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[6h:5m]) > 0 or changes(kafka_consumergroup_current_offset_sum{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[6h:5m]) > 0)'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in topic {{ $labels.topic }}'
          description: 'A group''s oldest unread record is more than five minutes old. Run `ottla groups describe` for the cause. If this lag is normal for the group, adjust the alert''s threshold.'
      - alert: OttlaConsumerStalled
        expr: 'max by (job, consumergroup, topic, partition) (last_over_time(ottla_consumergroup_stalled_partition{job=~"ottla.*"}[2m])) unless on (job, consumergroup, topic, partition) (changes(kafka_consumergroup_current_offset{job=~"ottla.*"}[2m]) > 0 or label_replace(max_over_time(ottla_share_locked_records{job=~"ottla.*"}[2m]) > 0 or max_over_time(ottla_share_waiting_records{job=~"ottla.*"}[2m]) > 0, "consumergroup", "$1", "group", "(.*)")) and on (job, consumergroup) (last_over_time(kafka_consumergroup_members{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[10m]) > 0 or max_over_time(kafka_consumergroup_members{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[6h:5m]) > 0 or changes(kafka_consumergroup_current_offset_sum{job=~"ottla.*",consumergroup!~"__ottla_.*|redrive-.*"}[6h:5m]) > 0)'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.consumergroup }} is stalled in partition {{ $labels.partition }} of topic {{ $labels.topic }}'
          description: 'Records are waiting in a partition, but the group''s offset is not advancing. Run `ottla groups describe` to see the member and the record that it is stuck at.'
      - alert: OttlaShareLocksExpiring
        expr: 'sum by (job, group, topic) (ottla_share_expired_locks_total{job=~"ottla.*"} - last_over_time(ottla_share_expired_locks_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_expired_locks_total{job=~"ottla.*"} unless last_over_time(ottla_share_expired_locks_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_expired_locks_total{job=~"ottla.*"}[10m])) > 0 unless sum by (job, group, topic) (ottla_share_expired_locks_total{job=~"ottla.*"} - last_over_time(ottla_share_expired_locks_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_expired_locks_total{job=~"ottla.*"} unless last_over_time(ottla_share_expired_locks_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_expired_locks_total{job=~"ottla.*"}[10m])) < sum by (job, group, topic) (ottla_share_delivered_records_total{job=~"ottla.*"} - last_over_time(ottla_share_delivered_records_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_delivered_records_total{job=~"ottla.*"} unless last_over_time(ottla_share_delivered_records_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_delivered_records_total{job=~"ottla.*"}[10m])) / 100'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Record locks of share group {{ $labels.group }} are expiring in topic {{ $labels.topic }}'
          description: 'In the last ten minutes, the locks of at least 1% of a share group''s deliveries expired, so those records are processed again. Make the consumers renew their locks or acquire fewer records; `ottla groups describe` names the settings.'
      - alert: OttlaShareRedeliveries
        expr: 'sum by (job, group, topic) (ottla_share_redelivered_records_total{job=~"ottla.*"} - last_over_time(ottla_share_redelivered_records_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_redelivered_records_total{job=~"ottla.*"} unless last_over_time(ottla_share_redelivered_records_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_redelivered_records_total{job=~"ottla.*"}[10m])) > 20 and sum by (job, group, topic) (ottla_share_redelivered_records_total{job=~"ottla.*"} - last_over_time(ottla_share_redelivered_records_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_redelivered_records_total{job=~"ottla.*"} unless last_over_time(ottla_share_redelivered_records_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_redelivered_records_total{job=~"ottla.*"}[10m])) > sum by (job, group, topic) (ottla_share_delivered_records_total{job=~"ottla.*"} - last_over_time(ottla_share_delivered_records_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_delivered_records_total{job=~"ottla.*"} unless last_over_time(ottla_share_delivered_records_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_delivered_records_total{job=~"ottla.*"}[10m])) / 4'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Share group {{ $labels.group }} is receiving the same records of topic {{ $labels.topic }} repeatedly'
          description: 'In the last ten minutes, more than a quarter of a share group''s deliveries were repeated ones. Its consumers are releasing records, crashing or losing their locks. Run `ottla groups describe`, and check their logs.'
      - alert: OttlaShareRecordsDiscarded
        expr: 'sum by (job, group, topic) (ottla_share_discarded_records_total{job=~"ottla.*"} - last_over_time(ottla_share_discarded_records_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_discarded_records_total{job=~"ottla.*"} unless last_over_time(ottla_share_discarded_records_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_discarded_records_total{job=~"ottla.*"}[10m])) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Share group {{ $labels.group }} discarded records of topic {{ $labels.topic }}'
          description: 'A share group discarded records that reached `share.delivery.count.limit`. Check its consumers, and redrive the records if it has a dead-letter topic. To retry for longer, set `ottla.share.backoff.ms`.'
      - alert: OttlaDeadLettersFailing
        expr: 'sum by (job, group, topic) (ottla_share_failed_dead_letters_total{job=~"ottla.*"} - last_over_time(ottla_share_failed_dead_letters_total{job=~"ottla.*"}[1h] offset 10m) > 0 or ottla_share_failed_dead_letters_total{job=~"ottla.*"} unless last_over_time(ottla_share_failed_dead_letters_total{job=~"ottla.*"}[1h] offset 10m) or increase(ottla_share_failed_dead_letters_total{job=~"ottla.*"}[10m])) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Share group {{ $labels.group }} cannot write records of topic {{ $labels.topic }} to its dead-letter topic'
          description: 'Rejected or discarded records did not reach a share group''s dead-letter topic, and are not delivered again. Run `ottla groups describe` for the cause and the offsets of the records.'
      - alert: OttlaDelayedRecordsLate
        expr: 'max by (job, topic) (ottla_delay_lateness_seconds{job=~"ottla.*"}) > 60'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Records of delay topic {{ $labels.topic }} are {{ $value | humanizeDuration }} overdue'
          description: 'Records of a delay topic are more than a minute overdue. Run `ottla topics describe` for the cause.'
      - alert: OttlaCompactionFailed
        expr: 'kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Log compaction failed on node {{ $labels.instance }}'
          description: 'Log compaction failed. The broker''s log names the partition and the cause; compaction is retried within 10 minutes.'
      - alert: OttlaUnclaimedLogs
        expr: 'ottla_unclaimed_partitions{job=~"ottla.*"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} has partitions that are not in the cluster metadata'
          description: 'Data directories contain partitions that are not in the cluster metadata, for example after a restore from an old backup. The data is kept.'
      - alert: OttlaFailedLogins
        expr: 'rate(kafka_server_socket_server_metrics_failed_authentication_total{job=~"ottla.*"}[5m]) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Authentications are failing on listener {{ $labels.listener }} of node {{ $labels.instance }}'
          description: 'Authentications or TLS handshakes are failing more than once per second. Check the log for the client addresses.'
      - alert: OttlaCertificateExpires
        expr: 'ottla_certificate_expiry_timestamp_seconds{job=~"ottla.*"} - time() < 14 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'A certificate in the {{ $labels.store }} store of listener {{ $labels.listener }} on node {{ $labels.instance }} expires soon'
          description: 'A certificate expires within 14 days. Replace the certificate file; no restart is needed.'
      - alert: OttlaFileDescriptors
        expr: 'process_open_fds{job=~"ottla.*"} > 0.7 * process_max_fds{job=~"ottla.*"}'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} is running out of file descriptors'
          description: 'The node is using more than 70% of its open files limit. Increase `LimitNOFILE` or `ulimit -Hn`, and restart.'
      - alert: OttlaQuorumLost
        expr: 'ottla_health_condition{job=~"ottla.*",condition="no_controller"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: the quorum is lost and no controller is active'
          description: 'A majority of voters is down or unreachable from this node. Leaders cannot be elected and topics cannot be created. Request `/health/ready` to see which controllers are unreachable, and start them. If their disks are lost, follow "Lost majority" in docs/operate/operations.md.'
      - alert: OttlaControllerRefuses
        expr: 'ottla_health_condition{job=~"ottla.*",condition="controller_refuses"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: authentication or authorization with a controller failed'
          description: 'The connection to a controller failed because of an untrusted certificate, invalid credentials or missing permissions. Fix the trust store or the credentials for the controller listener. List every node in `super.users` on every controller.'
      - alert: OttlaControllerOnlyObserves
        expr: 'ottla_health_condition{job=~"ottla.*",condition="only_observer"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: this controller is only an observer and cannot vote'
          description: 'In a dynamic quorum, a controller that is new or has a new disk cannot vote until it is added as a voter. If the disk was replaced, remove the old voter with `kafka-metadata-quorum remove-controller`. Then add this controller with `add-controller`. Alternatively, set `controller.quorum.auto.join.enable=true`.'
      - alert: OttlaVoterSilent
        expr: 'max by (job, voter) (ottla_voter_silent{job=~"ottla.*"}) or on (job) max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Voter {{ or $labels.voter "(unknown)" }} is not responding'
          description: 'The voter is down or unreachable, or its disk was replaced. Without this voter, the quorum tolerates fewer failures. Start the voter. In a dynamic quorum, you can remove it instead. Do not stop any other voter in the meantime.'
      - alert: OttlaVoterLags
        expr: 'max by (job, voter) (ottla_voter_lagging{job=~"ottla.*"}) or on (job) max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_lags"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Voter {{ or $labels.voter "(unknown)" }} is lagging'
          description: 'The voter responds but is missing committed metadata. A voter normally lags for a short time after it starts. If the lag persists, check the voter''s disk and network.'
      - alert: OttlaNodeCatchesUp
        expr: 'ottla_health_condition{job=~"ottla.*",condition="catching_up"} > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: this node is catching up'
          description: 'Replicas on this node are not in the ISR because the node was down, has a new disk, or is too slow. Wait until `/health/caught-up` succeeds before you stop another node. If the lag does not decrease, check the disk, the network and the replication quotas.'
      - alert: OttlaDiskStalled
        expr: 'ottla_health_condition{job=~"ottla.*",condition="disk_stalled"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a data directory is stalled'
          description: 'A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads are failing. Each replica in the directory leaves the ISR, unless it is the last in-sync replica. Check the disk, the disk controller or the network storage. The replicas rejoin automatically when I/O recovers.'
      - alert: OttlaRecordsUnreadable
        expr: 'ottla_health_condition{job=~"ottla.*",condition="records_unreadable"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: damaged records cannot be repaired'
          description: 'No available replica has an intact copy of the damaged records. Consumers that fetch from this broker cannot read past those records. Start the brokers that host the other replicas; the repair is retried every few seconds. If no replica has a good copy, restore the topic from a backup, or discard the records with `ottla skip-damaged`.'
      - alert: OttlaIndexDamaged
        expr: 'ottla_health_condition{job=~"ottla.*",condition="index_damaged"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: the index of a data directory is damaged'
          description: 'The node restarts automatically to rebuild the damaged index. The rebuild needs free disk space. A replica that has lost its log stays offline until another broker leads the partition. Free up disk space, or start the brokers that host the other replicas. See "Damaged index" in docs/operate/disk-faults.md.'
      - alert: OttlaReplicaDamaged
        expr: 'ottla_health_condition{job=~"ottla.*",condition="replica_damaged"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: damaged data is being repaired'
          description: 'A read or a background check found corrupt or missing data. The replica leaves the ISR, fetches the records from another replica, and rejoins. Wait for the broker to repair the damaged replica. If the repair does not finish, check that the disk has free space. If corruption keeps occurring, replace the disk.'
      - alert: OttlaDiskOnProbation
        expr: 'ottla_health_condition{job=~"ottla.*",condition="disk_probation"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a data directory has just recovered from a stall'
          description: 'Disk I/O in a data directory stalled and has now recovered. Its replicas rejoin the ISR after a delay, so that an unreliable disk does not cause repeated leader changes. The delay doubles with each stall. Wait for the replicas to rejoin the ISR. If the disk stalls again, replace it.'
      - alert: OttlaTaskPanicked
        expr: 'ottla_health_condition{job=~"ottla.*",condition="task_panicked"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a task has panicked'
          description: 'An internal error (a Rust panic) occurred because of a bug in Ottla. The node closed the affected connection or restarted the affected task, and is still running. Report the bug and include the panic message from standard error. The condition clears after ten minutes.'
      - alert: OttlaLogBlocked
        expr: 'ottla_health_condition{job=~"ottla.*",condition="log_blocked"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: log lines are being dropped'
          description: 'Ottla is dropping log messages because nothing is reading its standard output. The node continues to serve requests. Restart the program that reads Ottla''s standard output, or redirect standard output to a file.'
      - alert: OttlaNoScramUser
        expr: 'ottla_health_condition{job=~"ottla.*",condition="no_scram_user"} > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: no user can authenticate with SCRAM'
          description: 'A listener has SCRAM enabled, but no user has credentials for the listener''s SCRAM mechanisms. Add users with `kafka-configs` through another listener. If the cluster is still empty, you can instead reformat every controller with the same `--add-scram` options.'
      - alert: OttlaFormattedUsersMissing
        expr: 'ottla_health_condition{job=~"ottla.*",condition="add_scram_unused"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: SCRAM users specified with --add-scram were not created'
          description: 'The controllers were formatted with different `--add-scram` options. Only the options of the first active controller take effect. Add the users with `kafka-configs`. If you do not need them, ignore the warning; it clears at the next restart.'
      - alert: OttlaMirrorLateRecords
        expr: 'ottla_health_condition{job=~"ottla.*",condition="mirror_late_records"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: records were written to a mirror''s source after the cutover'
          description: 'A producer is still writing to the old cluster. Its records are missing from this cluster. Switch the producer to this cluster. Run `ottla cluster-mirrors --describe` to see the offsets of the missing records, and copy those records. Then delete the mirror with `--delete` to clear this alert.'
      - alert: OttlaMirrorFailed
        expr: 'ottla_health_condition{job=~"ottla.*",condition="mirror_failed"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a mirrored partition has failed'
          description: 'The source topic was deleted, or records would be lost if mirroring continued, for example because the source''s log was truncated. Run `ottla cluster-mirrors --describe --failed` to see what would be lost. To accept the loss and resume mirroring, use `--recover`.'
      - alert: OttlaMirrorSourceSilent
        expr: 'ottla_health_condition{job=~"ottla.*",condition="mirror_source_silent"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a mirror cannot read its source cluster'
          description: 'The source is down or unreachable, rejects the mirror''s credentials, or denies access to a topic. The mirror is falling behind. Restore access to the source cluster; the mirror retries automatically. To change the mirror''s credentials, use `ottla cluster-mirrors --alter`. If the source is permanently lost, `--stop --force` makes the topics writable.'
      - alert: OttlaTierOtherOwner
        expr: 'ottla_health_condition{job=~"ottla.*",condition="tier_other_owner"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: another cluster owns the tiered storage bucket'
          description: 'Only one cluster, the owner, can write to a tiered storage bucket. This cluster is not the owner, so its records accumulate on local disks. This can happen after a restore, or when two clusters have the same cluster ID. After a restore or recovery, wait for this cluster to take over the bucket. `/health/ready` shows the progress. If two clusters share the bucket, shut one down permanently. To make this cluster the owner, set `ottla.tier.take.over` to the generation number that `/health/ready` shows.'
      - alert: OttlaTierFails
        expr: 'ottla_health_condition{job=~"ottla.*",condition="tier_fails"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: tiered storage requests are failing'
          description: 'The bucket is unavailable or rejects the credentials. Old records cannot be read, and local data cannot be offloaded. See `/health/ready` for the cause and any suggested remedy. Check the bucket and the credentials. The broker retries automatically.'
      - alert: OttlaTierUploadsLag
        expr: 'ottla_health_condition{job=~"ottla.*",condition="tier_uploads_lag"} > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: tiered storage uploads are lagging'
          description: 'Uploads to tiered storage are more than ten upload intervals (`remote.log.manager.task.interval.ms`) late. The records exist only on local disks, so they cannot be restored from the bucket. Uploads normally lag for a while after you enable tiering on a topic with existing records. Otherwise, check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`.'
      - alert: OttlaTierRestorePointOld
        expr: 'ottla_health_condition{job=~"ottla.*",condition="tier_restore_point_old"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: the tiered storage restore point is out of date'
          description: 'The latest restore point (a metadata snapshot in the bucket) is more than three intervals (`ottla.tier.restore.point.interval.ms`) old. A restore from the bucket would miss later changes. Restore points are written by the live broker with the lowest ID. Check that broker''s log for the cause.'
      - alert: OttlaOrderOpen
        expr: 'ottla_health_condition{job=~"ottla.*",condition="order_open"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: an erasure, re-encryption or key rotation job has not completed'
          description: 'An erasure, re-encryption or key rotation job has been running for more than a day. The affected records or old encryption keys are still on a broker or in tiered storage. If an erasure or encryption job is waiting for a broker, start that broker. If the broker will not return, unregister it and destroy its disks, which may still hold the data. If the job is waiting for tiered storage, restore access to the bucket.'
      - alert: OttlaMirrorIncomplete
        expr: 'ottla_health_condition{job=~"ottla.*",condition="mirror_incomplete"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a mirror is missing a topic, group offset or ACL that exists on the source cluster'
          description: 'The mirror could not copy a topic, offset or ACL because of an error or a conflict on this cluster, or this cluster lacks a revocation or a deletion protection of the source. This blocks a planned cutover, and the missing item would be lost in a failover. Run `ottla cluster-mirrors --describe` to see which topics, offsets or ACLs were not copied, and how to fix each one. To skip one, exclude it with `--alter`.'
      - alert: OttlaStateLimited
        expr: 'ottla_health_condition{job=~"ottla.*",condition="state_limited"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: new producers, groups or offsets are rejected'
          description: 'The broker has reached a memory limit for tracking producers, groups or committed offsets. It rejects new producers, groups or offsets with `POLICY_VIOLATION`; existing ones keep working. There is a limit per principal and a total limit. Both depend on `ottla.memory.bytes`. The broker''s log shows which memory limit was reached, and by which principal. To free memory, delete unused groups and make clients reuse their producer instances. To raise the limits, increase `ottla.memory.bytes`.'
      - alert: OttlaDelayBlocked
        expr: 'ottla_health_condition{job=~"ottla.*",condition="delay_blocked"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a delay topic cannot deliver to its target'
          description: 'The target of a delay topic is missing or unavailable, has a different number of partitions, or rejects a record. The records are kept, and are delivered when the problem is fixed. Run `ottla topics describe` on the delay topic to see the cause. Fix the target topic, or change `ottla.delay.target`.'
      - alert: OttlaTaskStalled
        expr: 'ottla_health_condition{job=~"ottla.*",condition="task_stalled"} > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a background task is stalled'
          description: 'A task, such as a backup, log compaction or storage maintenance, has work but has made no progress for 30 seconds. It is waiting for a disk or for another broker, or every attempt fails. `ottla status` and `/health/ready` name the task and its last error. Fix that cause; the task is retried automatically. To cancel a backup, interrupt `ottla backup`.'
      - alert: OttlaTransactionHanging
        expr: 'ottla_health_condition{job=~"ottla.*",condition="transaction_hanging"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} reports: a transaction is hanging'
          description: 'A transaction is open in a partition, but no coordinator knows about it, so it will never end. It blocks `read_committed` consumers and log compaction. Run `ottla transactions` to see the blocked groups, and `ottla transactions abort --producer-id ID` to abort the transaction.'
