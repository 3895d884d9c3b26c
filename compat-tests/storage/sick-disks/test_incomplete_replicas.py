"""Replicas that have missed something, by absence or by damage; and a compaction that has failed once."""

import signal
from pathlib import Path

from confluent_kafka import Producer
from sick_cluster import NO_SCRUBBER, SCRUBS_OFTEN, SEALS_AT_ONCE, SickCluster, damage, gauges

from harness import admin_requests
from harness.sick_disk import Fault
from harness.waiting import LIMIT_S, until

UNCLEANABLE = "kafka_log_logcleanermanager_uncleanable_partitions_count"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.001"}
CLEANS_OFTEN = {"log.cleaner.backoff.ms": "100"}


def test_a_returning_replica_does_not_bring_back_deleted_or_aborted_records(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings=CLEANS_OFTEN) as cluster:
        cluster.replicated("state", [1, 2, 3], {**COMPACTED, "delete.retention.ms": "200"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "enable.idempotence": True})
        transactional = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "transactional.id": "id"})

        def put(key: bytes, value: bytes | None) -> None:
            producer.produce("state", value, key, 0)
            assert producer.flush(LIMIT_S) == 0

        def keys(committed: bool) -> set[bytes]:
            return {message.key() for message in cluster.messages("state", committed=committed)}

        put(b"kept", b"value")
        put(b"deleted", b"value")
        transactional.init_transactions(LIMIT_S)
        transactional.begin_transaction()
        transactional.produce("state", b"value", b"aborted", 0)
        assert transactional.flush(LIMIT_S) == 0
        cluster.node(3).stop()
        transactional.abort_transaction(LIMIT_S)
        put(b"deleted", None)
        # Compaction keeps the last marker of a producer, so this one ends another transaction.
        transactional.begin_transaction()
        transactional.produce("state", b"value", b"committed", 0)
        transactional.commit_transaction(LIMIT_S)
        expected = {b"kept", b"committed", b"filler"}

        def is_compacted() -> bool:
            put(b"filler", b"value")
            return keys(False) == expected

        until("the tombstone is gone", is_compacted)
        cluster.node(3).start()
        cluster.healthy_status()
        admin_requests.reassign(cluster.entry.bootstrap, "state", [3])
        until("node 3 leads", lambda: cluster.partition("state")["replica_nodes"] == [3])
        assert keys(True) == expected


def test_a_damaged_last_write_does_not_make_intact_replicas_truncate(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings=NO_SCRUBBER) as cluster:
        cluster.replicated("orders", [1, 2, 3])
        for damaged in [1, 2, 3, 1, 2, 3]:
            cluster.healthy_status()
            (value,) = cluster.fill("orders", 1)
            for node in cluster.nodes:
                node.signal(signal.SIGSTOP)
            cluster.kill()
            damage(cluster.node(damaged), "values", value)
            cluster.start()
            cluster.healthy_status()
            cluster.check_data()
        assert all("because it is probably damaged" in node.log.read_text() for node in cluster.nodes)


def test_the_last_replica_in_the_isr_gets_its_damaged_last_write_from_the_others(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 1, 1, NO_SCRUBBER) as cluster:
        cluster.replicated("orders", [2, 1], {"min.insync.replicas": "1"})
        (value,) = cluster.fill("orders", 1)
        cluster.node(2).signal(signal.SIGSTOP)
        # Node 1 restarts while node 2 still counts as the leader, so it leaves the ISR.
        cluster.node(1).kill()
        cluster.node(1).start()
        assert 1 not in cluster.partition("orders")["isr_nodes"]
        cluster.node(2).kill()
        damage(cluster.node(2), "values", value)
        cluster.node(2).start()
        cluster.healthy_status()
        cluster.check_data()
        assert "copying records that only another replica has" in cluster.node(2).log.read_text()


def test_compaction_resumes_after_failed_reads_and_is_reported_meanwhile(tmp_path: Path) -> None:
    uncached = {"ottla.tail.cache.bytes": "0", "ottla.read.cache.bytes": "0"}
    settings = {**CLEANS_OFTEN, **SEALS_AT_ONCE, **SCRUBS_OFTEN, **uncached}
    with SickCluster(tmp_path, 1, settings=settings) as cluster:
        cluster.create("state", {"segment.ms": "1"})
        values = cluster.fill("state", 20)
        cluster.fill("state", 20)
        # The newest records are never compacted.
        cluster.fill("state", 1)
        cluster.seal(values[0])
        with cluster.disks[1].injected(Fault.FAIL_READS, cluster.entry.data / "records" / "sealed"):
            admin_requests.alter_topic(cluster.entry.bootstrap, "state", COMPACTED)
            until("the failure", lambda: gauges(cluster.entry).get(UNCLEANABLE))
            cluster.await_status("log compaction of state-0 has made no progress")
        until("the compaction", lambda: gauges(cluster.entry).get(UNCLEANABLE) == 0)
        until("the old records are gone", lambda: cluster.messages("state")[0].offset() > 0)
        cluster.healthy_status()
