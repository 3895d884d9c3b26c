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
          description: 'The node is not responding. Check its log.'
      - alert: OttlaNoController
        expr: 'sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{job=~"ottla.*"}) != 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The cluster does not have exactly one active controller. Check that a majority of controllers is running and that Prometheus scrapes every controller.'
      - alert: OttlaPartitionsOffline
        expr: 'kafka_controller_kafkacontroller_offlinepartitionscount{job=~"ottla.*"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Partitions cannot be read or written. `ottla_partition_without_leader` lists them with the reason.'
      - alert: OttlaBelowMinIsr
        expr: 'sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{job=~"ottla.*"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Partitions are below min.insync.replicas, so writes with acks=all fail. Bring the missing broker back.'
      - alert: OttlaDirectoryFailed
        expr: 'kafka_log_logmanager_offlinelogdirectorycount{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A data directory is offline. Check the log for the cause, replace the disk, and restart the node.'
      - alert: OttlaDiskFull
        expr: 'ottla_full_log_directory_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A disk is full and producers are blocked. Free up space or delete records.'
      - alert: OttlaCorruptRecords
        expr: 'increase(ottla_corrupt_reads_total{job=~"ottla.*",topic=""}[10m]) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'The disk returned corrupt data, which was not served to clients. Replace the disk.'
      - alert: OttlaDamagedFiles
        expr: 'increase(ottla_damaged_files_total{job=~"ottla.*"}[1h]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A data file was damaged or missing and is being repaired from other replicas. If this recurs, replace the disk.'
      - alert: OttlaDiskFillsUp
        expr: 'predict_linear(node_filesystem_avail_bytes{mountpoint="/var/lib/ottla"}[6h], 86400) < 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'The disk is predicted to fill up within a day. This rule requires node_exporter; set the mount point in the rule to the volume that holds `log.dirs`.'
      - alert: OttlaSlowDisk
        expr: 'histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{job=~"ottla.*"}[5m])) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'The 99th percentile of disk sync latency exceeds one second, which delays producers. Check the disk.'
      - alert: OttlaUnderReplicated
        expr: 'sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{job=~"ottla.*"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Partitions are under-replicated. `ottla_replicas_out_of_sync` shows which broker is behind.'
      - alert: OttlaBrokerFenced
        expr: 'kafka_controller_kafkacontroller_fencedbrokercount{job=~"ottla.*"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A registered broker is fenced. `/health/ready` shows which broker.'
      - alert: OttlaUncleanElection
        expr: 'increase(kafka_controller_controllerstats_uncleanleaderelections_total{job=~"ottla.*"}[10m]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'An unclean leader election may have lost committed records. Compare the data with what producers sent.'
      - alert: OttlaConsumerLag
        expr: 'max by (job, consumergroup, topic) (kafka_consumergroup_lag{job=~"ottla.*"}) > 100000'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A consumer group is falling behind. Adjust the threshold for each topic.'
      - alert: OttlaCompactionFailed
        expr: 'kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'Log compaction failed. Check the log for the partition and the cause; compaction is retried after a restart.'
      - alert: OttlaUnclaimedLogs
        expr: 'ottla_unclaimed_partitions{job=~"ottla.*"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Data directories contain partitions that are not in the cluster metadata, for example after a restore from an old backup. The data is kept.'
      - alert: OttlaFailedLogins
        expr: 'rate(kafka_server_socket_server_metrics_failed_authentication_total{job=~"ottla.*"}[5m]) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Authentications or TLS handshakes are failing more than once per second. Check the log for the client addresses.'
      - alert: OttlaCertificateExpires
        expr: 'ottla_certificate_expiry_timestamp_seconds{job=~"ottla.*"} - time() < 14 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A certificate expires within 14 days. Replace the certificate file; no restart is needed.'
      - alert: OttlaFileDescriptors
        expr: 'process_open_fds{job=~"ottla.*"} > 0.7 * process_max_fds{job=~"ottla.*"}'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'The node is using more than 70% of its open files limit. Increase `LimitNOFILE` or `ulimit -Hn`, and restart.'
      - alert: OttlaQuorumLost
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="no_controller"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'A majority of voters is down or unreachable from this node. Leaders cannot be elected and topics cannot be created. Start the voters listed in `/health/ready`. If their disks are lost, follow "Lost majority" in docs/operate/operations.md.'
      - alert: OttlaControllerRefuses
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="controller_refuses"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'A certificate is not trusted, authentication fails, or this node is not authorized. Fix the trust store or the credentials for the controller listener. List every node in `super.users` on every controller.'
      - alert: OttlaControllerOnlyObserves
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="only_observer"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'In a dynamic quorum, a controller that is new or has a new disk cannot vote until it is added as a voter. If the disk was replaced, remove the old voter with `kafka-metadata-quorum remove-controller`. Then add this controller with `add-controller`. Alternatively, set `controller.quorum.auto.join.enable=true`.'
      - alert: OttlaVoterSilent
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The voter is down or unreachable, or its disk was replaced. The quorum can tolerate one fewer failure. Start the voter, or remove it if the quorum is dynamic. Do not stop another voter until then.'
      - alert: OttlaVoterLags
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_lags"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The voter responds but is missing committed metadata. This is normal shortly after the voter starts. Otherwise, check its disk and network.'
      - alert: OttlaNodeCatchesUp
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="catching_up"}) > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'Replicas on this node are not in the ISR because the node was down, has a new disk, or is too slow. Wait until `/health/caught-up` succeeds before you stop another node. If the lag does not decrease, check the disk, the network and the replication quotas.'
      - alert: OttlaDiskStalled
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="disk_stalled"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads are failing. The directory''s replicas have left the ISR, except where no other replica is in sync. Check the disk, the disk controller or the network storage. The replicas rejoin automatically when I/O recovers.'
      - alert: OttlaRecordsUnreadable
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="records_unreadable"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'No available replica has a good copy of the records. Consumers of this replica cannot read past them. Start the brokers that host the other replicas; the repair is retried every few seconds. If no replica has a good copy, restore the topic from a backup, or discard the records with `ottla skip-damaged`.'
      - alert: OttlaIndexDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="index_damaged"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The node restarts automatically to rebuild the index. The condition persists if there is not enough free space for the rebuild, or if a replica has lost its log and no other broker leads the partition. Free up disk space, or start the brokers that host the other replicas. See "Damaged index" in docs/operate/disk-faults.md.'
      - alert: OttlaReplicaDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="replica_damaged"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A read or the scrubber found corrupt or missing data. The replica leaves the ISR, fetches the records from another replica, and rejoins. Wait. If the condition persists, check that the disk has free space. If it recurs, replace the disk.'
      - alert: OttlaDiskOnProbation
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="disk_probation"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The directory''s replicas stay out of the ISR for a period that doubles with each stall, so that leadership does not flap. Wait. If the condition recurs, replace the disk.'
      - alert: OttlaTaskPanicked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="task_panicked"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A bug closed a connection or crashed a task, which was restarted. A panic in a critical task terminates the process instead. Report the bug and include the panic message from standard error. The condition clears after ten minutes.'
      - alert: OttlaLogBlocked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="log_blocked"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Nothing is reading the process''s standard output. The node continues to serve requests. Restart the log collector, or redirect the output to a file.'
      - alert: OttlaNoScramUser
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="no_scram_user"}) > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          description: 'A listener has SCRAM enabled, but the cluster has no credentials for its mechanisms. Add users with `kafka-configs` through another listener. If the cluster is still empty, you can instead reformat every controller with the same `--add-scram` options.'
      - alert: OttlaFormattedUsersMissing
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="add_scram_unused"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: '`--add-scram` takes effect only on the first controller that becomes active. That controller was formatted without these users. Add the users with `kafka-configs`. If they are not needed, the warning clears at the next restart.'
      - alert: OttlaMirrorLateRecords
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_late_records"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A producer is still writing to the old cluster. Its records are missing from this cluster. Switch that producer to this cluster, and copy the records at the offsets listed by `ottla cluster-mirrors --describe`. Then use `--delete` to stop monitoring the source.'
      - alert: OttlaMirrorFailed
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_failed"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'Mirroring cannot continue without skipping or dropping records, or the topic was deleted at the source. Run `ottla cluster-mirrors --describe --failed` to see what would be lost. Use `--recover` to accept the loss.'
      - alert: OttlaMirrorSourceSilent
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_source_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The source is down or unreachable, rejects the mirror''s credentials, or denies access to a topic. The mirror is falling behind. Fix the source; the mirror retries automatically. To change the mirror''s credentials, use `ottla cluster-mirrors --alter`. If the source is permanently lost, `--stop --force` makes the topics writable.'
      - alert: OttlaTierOtherOwner
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_other_owner"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'This cluster was just restored or is a copy of another cluster, or another cluster with the same ID has claimed the bucket. This cluster does not upload or delete anything, so its disks fill up. After a restore or recovery, wait; the message shows what is pending. Otherwise, stop one of the two clusters permanently. To keep this cluster, set `ottla.tier.take.over` to the generation in the message.'
      - alert: OttlaTierFails
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_fails"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The bucket is unavailable or rejects the credentials. Old records cannot be read, and local data cannot be offloaded. See the message for the cause. If it suggests no remedy, check the bucket and the credentials; the broker retries automatically.'
      - alert: OttlaTierUploadsLag
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_uploads_lag"}) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'Uploads are overdue by more than ten times `remote.log.manager.task.interval.ms`. The records remain on local disks and would be missing from a restore. This is normal for a while after you enable tiering on a topic with existing records. Otherwise, check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`.'
      - alert: OttlaTierRestorePointOld
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_restore_point_old"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'No restore point has been written for more than three times `ottla.tier.restore.point.interval.ms`. A restore from the bucket would miss later changes. Check the log of the live broker with the lowest ID to see why it cannot write to the bucket.'
      - alert: OttlaOrderOpen
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="order_open"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'The job started more than a day ago, but the records or the old keys are still stored on a broker or in tiered storage. Start the broker named in the message, or unregister it and destroy its disks. If the job is waiting for tiered storage, restore access to the bucket.'
      - alert: OttlaMirrorIncomplete
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_incomplete"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The topic, offset or ACL cannot be created on this cluster, or conflicts with one that already exists. The missing item blocks a cutover and would be unavailable after a failover. Run `ottla cluster-mirrors --describe` to list each item and its remedy. To skip an item, exclude it with `--alter`.'
      - alert: OttlaStateLimited
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="state_limited"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The memory used for producers, groups or committed offsets has reached either the per-principal limit or the total limit. Both limits are derived from `ottla.memory.bytes`. New producers, groups or offsets are rejected with `POLICY_VIOLATION`; existing ones keep working. Check the log for the limit and the principal. Delete unused groups, fix any client that keeps creating producers, or increase `ottla.memory.bytes`.'
