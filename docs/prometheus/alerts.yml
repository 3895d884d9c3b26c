# Generated from src/metrics/; do not edit. Each cluster is a job whose name begins with "ottla".
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        expr: 'up{job=~"ottla.*"} == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The process does not answer. See its log.'
      - alert: OttlaNoController
        expr: 'sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{job=~"ottla.*"}) != 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Not exactly one controller is active. Check that most controllers run, and that all are scraped.'
      - alert: OttlaPartitionsOffline
        expr: 'kafka_controller_kafkacontroller_offlinepartitionscount{job=~"ottla.*"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Partitions cannot be read or written. `ottla_partition_without_leader` names them with the reason.'
      - alert: OttlaBelowMinIsr
        expr: 'sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{job=~"ottla.*"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Producers with acks=all get errors. Bring the missing broker back.'
      - alert: OttlaDirectoryFailed
        expr: 'kafka_log_logmanager_offlinelogdirectorycount{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A data directory is offline. See the log for the reason, replace the disk, restart the node.'
      - alert: OttlaDiskFull
        expr: 'ottla_full_log_directory_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'Producers wait. Free space or delete records.'
      - alert: OttlaCorruptRecords
        expr: 'increase(ottla_corrupt_reads_total{job=~"ottla.*",topic=""}[10m]) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'The disk returned other bytes than were written. Nothing of them was served. Replace the disk.'
      - alert: OttlaDamagedFiles
        expr: 'increase(ottla_damaged_files_total{job=~"ottla.*"}[1h]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A data file was damaged or missing, and is repaired from other replicas. If this repeats, replace the disk.'
      - alert: OttlaDiskFillsUp
        expr: 'predict_linear(node_filesystem_avail_bytes{mountpoint="/var/lib/ottla"}[6h], 86400) < 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'The disk is full within a day. From node_exporter; use the mount point of `log.dirs`.'
      - alert: OttlaSlowDisk
        expr: 'histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{job=~"ottla.*"}[5m])) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'One sync in a hundred takes more than a second, and producers wait for it. Check the disk.'
      - alert: OttlaUnderReplicated
        expr: 'sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{job=~"ottla.*"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Partitions have fewer copies than configured. `ottla_replicas_out_of_sync` names the broker.'
      - alert: OttlaBrokerFenced
        expr: 'kafka_controller_kafkacontroller_fencedbrokercount{job=~"ottla.*"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A registered broker does not take part. `/health/ready` names it.'
      - alert: OttlaUncleanElection
        expr: 'increase(kafka_controller_controllerstats_uncleanleaderelections_total{job=~"ottla.*"}[10m]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A leader may lack committed records. Compare with the producers.'
      - alert: OttlaConsumerLag
        expr: 'max by (job, consumergroup, topic) (kafka_consumergroup_lag{job=~"ottla.*"}) > 100000'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A group does not keep up. Choose the limit for each topic.'
      - alert: OttlaCompactionFailed
        expr: 'kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"ottla.*"} > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'The log names the partition and the reason; it is compacted again after a restart.'
      - alert: OttlaUnclaimedLogs
        expr: 'ottla_unclaimed_partitions{job=~"ottla.*"} > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Data directories hold partitions that the metadata does not know, as after a restore from an old copy. They are kept.'
      - alert: OttlaFailedLogins
        expr: 'rate(kafka_server_socket_server_metrics_failed_authentication_total{job=~"ottla.*"}[5m]) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'More than one login or TLS handshake a second fails. The log has the addresses.'
      - alert: OttlaCertificateExpires
        expr: 'ottla_certificate_expiry_timestamp_seconds{job=~"ottla.*"} - time() < 14 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A certificate expires within 14 days. Replace its file; no restart is needed.'
      - alert: OttlaFileDescriptors
        expr: 'process_open_fds{job=~"ottla.*"} > 0.7 * process_max_fds{job=~"ottla.*"}'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'Files and connections use 70 % of the limit of open files. Raise `LimitNOFILE` or `ulimit -Hn`, and restart.'
      - alert: OttlaQuorumLost
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="no_controller"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'Most voters are down, or this node cannot reach them. No leader can be elected and no topic created. Start the voters that `/health/ready` names. If their disks are gone, follow "Lost majority" in docs/operate/operations.md.'
      - alert: OttlaControllerRefuses
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="controller_refuses"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'A certificate is not trusted, a login fails, or the authorizer does not know this node. Correct the trust store or the login of the controller listener. Name every node in `super.users` of every controller.'
      - alert: OttlaControllerOnlyObserves
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="only_observer"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'In a dynamic quorum a new controller, or one with a new disk, has no vote until it is added. `kafka-metadata-quorum remove-controller` for the voter of the old disk, then `add-controller`. Or set `controller.quorum.auto.join.enable=true`.'
      - alert: OttlaVoterSilent
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The voter is down or cut off, or its disk was replaced. The quorum survives one failure less. Start it, or remove it from a dynamic quorum. Stop no other voter before that.'
      - alert: OttlaVoterLags
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="voter_lags"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The voter answers, but lacks committed metadata. Normal for a moment after its start. Else check its disk and its network.'
      - alert: OttlaNodeCatchesUp
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="catching_up"}) > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'Replicas of this node are not in the ISR: it was down, has a new disk, or is too slow. Wait for `/health/caught-up` before you stop another node. If the number of records does not fall, check the disk, the network and the replication quotas.'
      - alert: OttlaDiskStalled
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="disk_stalled"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads fail. The directory''s replicas have left the ISR, except where no other replica is in sync. Check the disk, its controller or its network storage. The replicas return by themselves when I/O completes again.'
      - alert: OttlaRecordsUnreadable
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="records_unreadable"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'No available replica has a good copy of the offsets. Consumers of this replica stop at them. Start the brokers that have other replicas; the repair is retried every few seconds. Otherwise restore the topic from a backup, or give the records up with `ottla skip-damaged`.'
      - alert: OttlaIndexDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="index_damaged"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The node restarts by itself to rebuild the index. The condition lasts if the disk has no room for that, or if a replica has lost its log and no other broker leads its partition. Free disk space, or start the brokers that have the other replicas. See "Damaged index" in docs/operate/disk-faults.md.'
      - alert: OttlaReplicaDamaged
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="replica_damaged"}) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'A reader or the scrubber has found wrong or missing bytes. The replica leaves the ISR, fetches the records from another one, and rejoins. Wait. If the condition lasts, check that the disk has free space. If it keeps returning, replace the disk.'
      - alert: OttlaDiskOnProbation
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="disk_probation"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Its replicas stay out of the ISR for a time that doubles with each stall, so that leadership does not flap. Wait. If the condition keeps returning, replace the disk.'
      - alert: OttlaTaskPanicked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="task_panicked"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A bug has ended a connection or a task, which was restarted. A panic in a task that the node depends on ends the process instead. Report the panic, with the message on the standard error. The condition ends after ten minutes.'
      - alert: OttlaLogBlocked
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="log_blocked"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Nothing reads the standard output of the process. The node keeps serving. Restart the program that collects the log, or redirect the output to a file.'
      - alert: OttlaNoScramUser
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="no_scram_user"}) > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          description: 'A listener offers SCRAM, and the cluster has no user for its mechanisms. Add users with `kafka-configs` over another listener. Or, while the cluster is empty, format every controller again with the same `--add-scram`.'
      - alert: OttlaFormattedUsersMissing
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="add_scram_unused"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: '`--add-scram` counts only on the controller that is active first, and that one was formatted without these users. Add them with `kafka-configs`. If they are not needed, the next restart ends the warning.'
      - alert: OttlaMirrorLateRecords
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_late_records"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'A producer still writes to the old cluster. Its records are not in this one. Move that producer here, and copy the offsets that `ottla cluster-mirrors --describe` names. `--delete` then ends the watch.'
      - alert: OttlaMirrorFailed
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_failed"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'The mirror would have to skip or drop records, or its topic is gone at the source. `ottla cluster-mirrors --describe --failed` says what is lost, and `--recover` accepts that.'
      - alert: OttlaMirrorSourceSilent
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_source_silent"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The source is down or cut off, or it refuses the mirror''s login or a topic. The copy falls behind. Mend the source; the mirror tries again by itself. `ottla cluster-mirrors --alter` replaces its login. If the source is gone for good, `--stop --force` makes the topics writable.'
      - alert: OttlaTierOtherOwner
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_other_owner"}) > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          description: 'This cluster is a copy or was just restored, or another one with the same id has claimed the bucket. It uploads and deletes nothing, so its disks fill up. After a restore or a recovery, wait: the line says for what. Otherwise stop one of the two clusters permanently. If this one stays, set `ottla.tier.take.over` to the generation that the line names.'
      - alert: OttlaTierFails
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_fails"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The bucket is unavailable, or it rejects the credentials. Old records cannot be read, and nothing leaves the disks. The message has the cause. If it names no remedy, check the bucket and the credentials; the broker retries by itself.'
      - alert: OttlaTierUploadsLag
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_uploads_lag"}) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'Records have been due for ten times `remote.log.manager.task.interval.ms`. They stay on the disks, and a restore would lack them. Normal for a while after tiering was turned on for old records. Else check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`.'
      - alert: OttlaTierRestorePointOld
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="tier_restore_point_old"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'None was written for three times `ottla.tier.restore.point.interval.ms`. A restore from the bucket would lack what came since. The log of the live broker with the lowest id says why it cannot write to the bucket.'
      - alert: OttlaOrderOpen
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="order_open"}) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          description: 'A day after the order, a broker or the tier has not carried it out. The records or the old keys are still stored there. Start the broker that the line names, or unregister it and destroy its disks. For the tier, mend the bucket.'
      - alert: OttlaMirrorIncomplete
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="mirror_incomplete"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'It cannot be created here, or this cluster has a different one. A stop waits for it, and a failover would lack it. `ottla cluster-mirrors --describe` names each item and its remedy. To leave one out, exclude it with `--alter`.'
      - alert: OttlaStateLimited
        expr: 'max by (job) (ottla_health_condition{job=~"ottla.*",condition="state_limited"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'They have reached their share of `ottla.memory.bytes`, for one principal or for all. Clients get `POLICY_VIOLATION`; those that the node knows keep working. The log names the limit and the principal. Delete unused groups, fix a client that keeps creating producers, or raise `ottla.memory.bytes`.'
