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
          description: 'Some partitions have no leader and cannot be read or written. The metric `ottla_partition_without_leader` shows which ones and why.'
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
          description: 'The disk is predicted to fill up within a day. This rule requires node_exporter. Edit the rule''s `mountpoint` to match the volume that holds `log.dirs`.'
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
          description: 'An unclean leader election may have lost committed records. Check the affected topics for missing records.'
      - alert: OttlaConsumerLag
        expr: 'max by (job, consumergroup, topic) (kafka_consumergroup_lag{job=~"ottla.*"}) > 100000'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A consumer group is falling behind. Check its consumers. If this lag is normal for the topic, adjust the alert''s threshold.'
      - alert: OttlaShareRecordsDiscarded
        expr: 'sum by (job, group, topic) (increase(ottla_share_discarded_records_total{job=~"ottla.*"}[10m])) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A share group discarded records that reached `share.delivery.count.limit`. Check its consumers, and redrive the records if it has a dead-letter topic. To retry for longer, set `ottla.share.backoff.ms`.'
      - alert: OttlaDelayedRecordsLate
        expr: 'max by (job, topic) (ottla_delay_lateness_seconds{job=~"ottla.*"}) > 60'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Records of a delay topic are more than a minute overdue. Run `ottla topics describe` for the cause.'
      - alert: OttlaCompactionFailed
        expr: 'kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'Log compaction failed. The broker''s log names the partition and the cause; compaction is retried after a restart.'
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
          description: 'A majority of voters is down or unreachable from this node. Leaders cannot be elected and topics cannot be created. Request `/health/ready` to see which controllers are unreachable, and start them. If their disks are lost, follow "Lost majority" in docs/operate/operations.md.'
      - alert: OttlaControllerRefuses
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="controller_refuses"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The connection to a controller failed because of an untrusted certificate, invalid credentials or missing permissions. Fix the trust store or the credentials for the controller listener. List every node in `super.users` on every controller.'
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
          description: 'The voter is down or unreachable, or its disk was replaced. Without this voter, the quorum tolerates fewer failures. Start the voter. In a dynamic quorum, you can remove it instead. Do not stop any other voter in the meantime.'
      - alert: OttlaVoterLags
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_lags"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The voter responds but is missing committed metadata. A voter normally lags for a short time after it starts. If the lag persists, check the voter''s disk and network.'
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
          description: 'A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads are failing. Each replica in the directory leaves the ISR, unless it is the last in-sync replica. Check the disk, the disk controller or the network storage. The replicas rejoin automatically when I/O recovers.'
      - alert: OttlaRecordsUnreadable
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="records_unreadable"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'No available replica has an intact copy of the damaged records. Consumers that fetch from this broker cannot read past those records. Start the brokers that host the other replicas; the repair is retried every few seconds. If no replica has a good copy, restore the topic from a backup, or discard the records with `ottla skip-damaged`.'
      - alert: OttlaIndexDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="index_damaged"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The node restarts automatically to rebuild the damaged index. The rebuild needs free disk space. A replica that has lost its log stays offline until another broker leads the partition. Free up disk space, or start the brokers that host the other replicas. See "Damaged index" in docs/operate/disk-faults.md.'
      - alert: OttlaReplicaDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="replica_damaged"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A read or a background check found corrupt or missing data. The replica leaves the ISR, fetches the records from another replica, and rejoins. Wait for the broker to repair the damaged replica. If the repair does not finish, check that the disk has free space. If corruption keeps occurring, replace the disk.'
      - alert: OttlaDiskOnProbation
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="disk_probation"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Disk I/O in a data directory stalled and has now recovered. Its replicas rejoin the ISR after a delay, so that an unreliable disk does not cause repeated leader changes. The delay doubles with each stall. Wait for the replicas to rejoin the ISR. If the disk stalls again, replace it.'
      - alert: OttlaTaskPanicked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="task_panicked"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'An internal error (a Rust panic) occurred because of a bug in Ottla. The node closed the affected connection or restarted the affected task, and is still running. Report the bug and include the panic message from standard error. The condition clears after ten minutes.'
      - alert: OttlaLogBlocked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="log_blocked"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Ottla is dropping log messages because nothing is reading its standard output. The node continues to serve requests. Restart the program that reads Ottla''s standard output, or redirect standard output to a file.'
      - alert: OttlaNoScramUser
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="no_scram_user"}) > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          description: 'A listener has SCRAM enabled, but no user has credentials for the listener''s SCRAM mechanisms. Add users with `kafka-configs` through another listener. If the cluster is still empty, you can instead reformat every controller with the same `--add-scram` options.'
      - alert: OttlaFormattedUsersMissing
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="add_scram_unused"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The controllers were formatted with different `--add-scram` options. Only the options of the first active controller take effect. Add the users with `kafka-configs`. If you do not need them, ignore the warning; it clears at the next restart.'
      - alert: OttlaMirrorLateRecords
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_late_records"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A producer is still writing to the old cluster. Its records are missing from this cluster. Switch the producer to this cluster. Run `ottla cluster-mirrors --describe` to see the offsets of the missing records, and copy those records. Then delete the mirror with `--delete` to clear this alert.'
      - alert: OttlaMirrorFailed
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_failed"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'The source topic was deleted, or records would be lost if mirroring continued, for example because the source''s log was truncated. Run `ottla cluster-mirrors --describe --failed` to see what would be lost. To accept the loss and resume mirroring, use `--recover`.'
      - alert: OttlaMirrorSourceSilent
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_source_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The source is down or unreachable, rejects the mirror''s credentials, or denies access to a topic. The mirror is falling behind. Restore access to the source cluster; the mirror retries automatically. To change the mirror''s credentials, use `ottla cluster-mirrors --alter`. If the source is permanently lost, `--stop --force` makes the topics writable.'
      - alert: OttlaTierOtherOwner
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_other_owner"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'Only one cluster, the owner, can write to a tiered storage bucket. This cluster is not the owner, so its records accumulate on local disks. This can happen after a restore, or when two clusters have the same cluster ID. After a restore or recovery, wait for this cluster to take over the bucket. `/health/ready` shows the progress. If two clusters share the bucket, shut one down permanently. To make this cluster the owner, set `ottla.tier.take.over` to the generation number that `/health/ready` shows.'
      - alert: OttlaTierFails
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_fails"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The bucket is unavailable or rejects the credentials. Old records cannot be read, and local data cannot be offloaded. See `/health/ready` for the cause and any suggested remedy. Check the bucket and the credentials. The broker retries automatically.'
      - alert: OttlaTierUploadsLag
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_uploads_lag"}) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'Uploads to tiered storage are more than ten upload intervals (`remote.log.manager.task.interval.ms`) late. The records exist only on local disks, so they cannot be restored from the bucket. Uploads normally lag for a while after you enable tiering on a topic with existing records. Otherwise, check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`.'
      - alert: OttlaTierRestorePointOld
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_restore_point_old"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The latest restore point (a metadata snapshot in the bucket) is more than three intervals (`ottla.tier.restore.point.interval.ms`) old. A restore from the bucket would miss later changes. Restore points are written by the live broker with the lowest ID. Check that broker''s log for the cause.'
      - alert: OttlaOrderOpen
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="order_open"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'An erasure, re-encryption or key rotation job has been running for more than a day. The affected records or old encryption keys are still on a broker or in tiered storage. If an erasure or encryption job is waiting for a broker, start that broker. If the broker will not return, unregister it and destroy its disks, which may still hold the data. If the job is waiting for tiered storage, restore access to the bucket.'
      - alert: OttlaMirrorIncomplete
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_incomplete"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The mirror could not copy a topic, offset or ACL because of an error or a conflict on this cluster, or this cluster lacks a revocation or a deletion protection of the source. This blocks a planned cutover, and the missing item would be lost in a failover. Run `ottla cluster-mirrors --describe` to see which topics, offsets or ACLs were not copied, and how to fix each one. To skip one, exclude it with `--alter`.'
      - alert: OttlaStateLimited
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="state_limited"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The broker has reached a memory limit for tracking producers, groups or committed offsets. It rejects new producers, groups or offsets with `POLICY_VIOLATION`; existing ones keep working. There is a limit per principal and a total limit. Both depend on `ottla.memory.bytes`. The broker''s log shows which memory limit was reached, and by which principal. To free memory, delete unused groups and make clients reuse their producer instances. To raise the limits, increase `ottla.memory.bytes`.'
      - alert: OttlaDelayBlocked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="delay_blocked"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The target of a delay topic is missing or unavailable, has a different number of partitions, or rejects a record. The records are kept, and are delivered when the problem is fixed. Run `ottla topics describe` on the delay topic to see the cause. Fix the target topic, or change `ottla.delay.target`.'
      - alert: OttlaTaskStalled
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="task_stalled"}) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          description: 'A task, such as a backup, log compaction or storage maintenance, has work but has made no progress for 30 seconds. It is waiting for a disk or for another broker, or every attempt fails. `ottla status` and `/health/ready` name the task and its last error. Fix that cause; the task is retried automatically. To cancel a backup, interrupt `ottla backup`.'
      - alert: OttlaTransactionHanging
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="transaction_hanging"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'A transaction is open in a partition, but no coordinator knows about it, so it will never end. It blocks `read_committed` consumers and log compaction. Run `ottla transactions` to see the blocked groups, and `ottla transactions abort --producer-id ID` to abort the transaction.'
