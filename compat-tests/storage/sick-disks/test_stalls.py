"""Disks that hang, peers that hang, and a standard output that nobody reads."""

import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer
from sick_cluster import SickCluster, gauges

from harness import load
from harness.raw_client import RawClient
from harness.sick_disk import Fault
from harness.volume import ask
from harness.waiting import LIMIT_S, until

IDEMPOTENT = {"enable.idempotence": True, "log_level": 0}
QUICK_STALLS = {"ottla.disk.stall.timeout.ms": "1500"}


def writer(cluster: SickCluster, topic: str, partitions: int = 1) -> load.Ledger:
    ledger = load.Ledger(cluster.bootstrap, topic, partitions, 200, IDEMPOTENT, pause_s=0.01)
    ledger.start()
    ledger.await_acks(20)
    return ledger


def finish(cluster: SickCluster, *ledgers: load.Ledger) -> None:
    """The cluster recovers, and has every acknowledged record once."""
    cluster.healthy_status()
    for ledger in ledgers:
        ledger.await_every_partition()
        ledger.finish()


def controller_of(cluster: SickCluster) -> int:
    active = "kafka_controller_kafkacontroller_activecontrollercount"
    return until("a controller", lambda: next((node.number for node in cluster.nodes if gauges(node)[active]), None))


@pytest.mark.parametrize("role", ["broker", "voter", "controller"])
def test_writes_resume_within_20_s_of_a_hung_leader_disk(tmp_path: Path, role: str) -> None:
    with SickCluster(tmp_path, 3, brokers=int(role == "broker"), defaults=True) as cluster:
        controller = controller_of(cluster)
        sick = {"broker": 4, "voter": controller % 3 + 1, "controller": controller}[role]
        others = [number for number in (1, 2, 3) if number != sick][:2]
        cluster.entry = cluster.node(others[0])
        cluster.replicated("led", [sick, *others])
        cluster.replicated("followed", [*others, sick])
        ledgers = [writer(cluster, "led"), writer(cluster, "followed")]

        with cluster.disks[sick].injected(Fault.HANG):
            until("the stall shows", lambda: ask(cluster.node(sick), "/health/ready").startswith("not ready"))
            for ledger in ledgers:
                ledger.await_every_partition()
            gaps = [ledger.take_longest_gap() for ledger in ledgers]
            print(f"writes resumed after {gaps} s")
            assert max(gaps) < 20
            assert cluster.partition("led")["leader_id"] != sick
            assert f"Node {sick} reports: a data directory is stalled" in cluster.await_status("stalled")
            assert gauges(cluster.node(sick))["ottla_stalled_log_directory_count"] == 1
        finish(cluster, *ledgers)
        assert gauges(cluster.node(sick))["ottla_disk_stalls_total"] == 1


def test_a_voter_that_cannot_store_metadata_gets_no_new_partitions(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings=QUICK_STALLS) as cluster:
        sick = controller_of(cluster) % 3 + 1
        cluster.entry = cluster.node(sick % 3 + 1)
        with cluster.disks[sick].injected(Fault.HANG_WRITES):
            cluster.replicated("new", [sick, *[number for number in (1, 2, 3) if number != sick]])
            until("another leader", lambda: cluster.partition("new")["leader_id"] != sick)
            cluster.fill("new", 10)
        cluster.healthy_status()
        cluster.check_data()


def test_a_stall_of_two_seconds_moves_nothing(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, defaults=True) as cluster:
        cluster.replicated("led", [1, 2, 3])
        ledger = writer(cluster, "led")
        with cluster.disks[1].injected(Fault.HANG):
            until("two seconds", lambda: gauges(cluster.node(1))["ottla_disk_oldest_io_seconds"] > 2)
        finish(cluster, ledger)
        assert cluster.partition("led")["leader_id"] == 1
        for now in map(gauges, cluster.nodes):
            assert now["ottla_disk_stalls_total"] + now["kafka_server_replicamanager_isrexpands_total"] == 0


def test_a_stall_of_all_disks_ends_without_an_operator(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, defaults=True) as cluster:
        cluster.create("spread", {"min.insync.replicas": "2"}, partitions=3)
        ledger = writer(cluster, "spread", 3)
        for disk in cluster.disks.values():
            disk.inject(Fault.HANG)
        until("25 seconds", lambda: all(gauges(node)["ottla_disk_oldest_io_seconds"] > 25 for node in cluster.nodes))
        assert cluster.status()[0] != 0
        for disk in cluster.disks.values():
            disk.heal()
        finish(cluster, ledger)


def test_an_idle_disk_that_hangs_is_found_and_does_not_block_the_shutdown(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings=QUICK_STALLS) as cluster:
        cluster.replicated("idle", [2, 1, 3])
        cluster.fill("idle", 10)
        with cluster.disks[2].injected(Fault.HANG_WRITES):
            until("the leader moves", lambda: cluster.partition("idle")["leader_id"] != 2)
            assert cluster.node(2).stop() == 1
        cluster.node(2).start()
        cluster.healthy_status()
        cluster.check_data()


def test_groups_keep_their_offsets_when_the_disk_of_their_coordinator_hangs(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings=QUICK_STALLS) as cluster:
        cluster.replicated("read", [1, 2, 3])
        cluster.fill("read", 10)
        cluster.commit_offsets("readers", "read", {0: 7})
        sick = cluster.partition("__consumer_offsets")["leader_id"]
        cluster.entry = cluster.node(sick % 3 + 1)
        with cluster.disks[sick].injected(Fault.HANG_WRITES):
            until("it moves", lambda: cluster.partition("__consumer_offsets")["leader_id"] != sick)
            successor = RawClient(cluster.node(cluster.partition("__consumer_offsets")["leader_id"]).bootstrap)
            until("the offset", lambda: successor.committed("readers", "read").get("committed_offset") == 7)


def test_a_hung_directory_does_not_stop_the_background_work_of_another(tmp_path: Path) -> None:
    paths = [tmp_path / "first", tmp_path / "second"]
    settings = {**QUICK_STALLS, "log.dirs": ",".join(map(str, paths)), "log.retention.check.interval.ms": "200",
                "log.cleaner.backoff.ms": "200"}
    with SickCluster(tmp_path, 1, settings=settings) as cluster:
        compacted = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
        # New partitions alternate between the directories.
        cluster.create("expiring", {"retention.ms": "1000"}, partitions=2)
        cluster.create("compacted", compacted, partitions=2)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": 0})

        def write() -> None:
            for topic, partition in [(topic, partition) for topic in ("expiring", "compacted") for partition in (0, 1)]:
                producer.produce(topic, b"value", b"key", partition)
            producer.flush(LIMIT_S)

        def served(gauge: str, topic: str) -> list[float]:
            write()
            lines = ask(cluster.entry, "/metrics").splitlines()
            return [float(line.split()[-1]) for line in lines if line.startswith(gauge + "{") and topic in line]

        write()
        with cluster.disks[1].injected(Fault.HANG_WRITES, below=paths[1]):
            until("the stall", lambda: gauges(cluster.entry)["ottla_stalled_log_directory_count"])
            assert ask(cluster.entry, "/health/ready").startswith("ready")
            end = max(served("kafka_log_log_logendoffset", "expiring"))
            until("retention", lambda: max(served("kafka_log_log_logstartoffset", "expiring")) > end)
            # A batch of one record has 76 bytes.
            ends = served("kafka_log_log_logendoffset", "compacted")
            until("compaction", lambda: min(served("kafka_log_log_size", "compacted")) < min(ends) * 38)
        cluster.healthy_status()


def test_a_hung_follower_delays_only_its_own_partitions(tmp_path: Path) -> None:
    settings = {"ottla.memory.bytes": str(256 << 20), "broker.session.timeout.ms": "60000",
                "replica.lag.time.max.ms": "60000"}
    with SickCluster(tmp_path, 1, brokers=2, settings=settings) as cluster:
        cluster.replicated("blocked", [1, 3])
        cluster.replicated("free", [1, 2])
        cluster.node(3).signal(signal.SIGSTOP)
        waiting = [Producer({"bootstrap.servers": cluster.entry.bootstrap, "acks": "all", "log_level": 0,
                             "request.timeout.ms": 60_000}) for _ in range(12)]
        for producer in waiting * 16:
            producer.produce("blocked", bytes(900_000))
        # That is more than the whole budget for requests, and none of it can be acknowledged.
        until("the batches", lambda: gauges(cluster.entry)["kafka_log_log_logendoffset"] >= 12 * 16)
        cluster.fill("free", 1, 300_000)
        assert cluster.partition("blocked")["isr_nodes"] == [1, 3], "the write has waited for the follower to go"
        cluster.node(3).signal(signal.SIGCONT)
        assert [producer.flush(LIMIT_S) for producer in waiting] == [0] * 12


def test_an_unread_standard_output_does_not_stop_the_broker(tmp_path: Path) -> None:
    cluster = SickCluster(tmp_path, 1)
    node = cluster.entry
    with subprocess.Popen(node.target.command(node), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                          env={**os.environ, "OTTLA_LOG": "trace"}) as process:
        try:
            until("the start", lambda: gauges(node).get("ottla_caught_up"))
            client, deadline = RawClient(node.bootstrap), time.monotonic() + LIMIT_S
            for number in range(100_000):
                client.create_topic(f"{number}-{'x' * 200}")
                if number % 50 == 0 and gauges(node)["ottla_dropped_log_lines_total"]:
                    break
                assert time.monotonic() < deadline, "no line is dropped"
            assert "log lines are being dropped" in cluster.await_status("dropped")
            cluster.fill(f"0-{'x' * 200}", 10)
            process.terminate()
            assert process.wait(LIMIT_S) == 0
        finally:
            process.kill()
