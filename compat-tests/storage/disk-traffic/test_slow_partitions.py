"""Partitions that get one small record between two sealings. `OTTLA_SEALINGS=2880` plays a whole day."""

import os
from pathlib import Path

from traffic import BATCHES, MIB, SLOW_PARTITIONS, create, read_calls, run, running, settle, storage, trickle

from bench import replay, wire
from bench.volume import Volume
from harness import admin_requests
from harness.waiting import LIMIT_S, until

SEALINGS = int(os.environ.get("OTTLA_SEALINGS", "150"))


def test_small_blocks_are_merged(tmp_path: Path) -> None:
    settings = {"ottla.seal.delay.ms": "0", "ottla.scrub.bytes.per.second": "0",
                "log.retention.check.interval.ms": "1000"}
    with running(tmp_path, settings) as cluster:
        node = cluster.entry
        create(node, "slow", SLOW_PARTITIONS)
        create(node, "busy", 12, {"retention.bytes": str(64 * MIB)})
        for _ in range(SEALINGS):
            trickle(node, "slow")
            run(node, "busy", "produce", {"partitions": 12, "per-request": 12, "bytes": 17 * MIB, **BATCHES})
            until("the records are sealed", lambda: storage(node, "unsealed_bytes") < 16 * MIB)
        settle(node, 8)
        assert node.stop() == 0
        node.start()
        before = read_calls(node)
        read = run(node, "slow", "each", {"partitions": SLOW_PARTITIONS})["bytes"]
        # Each partition takes one request, which is read from its socket.
        reads_per_mb = (read_calls(node) - before - SLOW_PARTITIONS) / (read / 1e6)
        print(f"{SEALINGS} sealings: {reads_per_mb:.1f} reads per MB")
        assert read > SEALINGS * SLOW_PARTITIONS * 160 and 1 < reads_per_mb <= 50


def test_a_replica_that_catches_up_delays_no_other_topic(tmp_path: Path) -> None:
    """Nothing is sealed, so each of the 30,000 batches takes a read of its own: ten seconds of the volume."""
    with running(tmp_path, {"ottla.seal.delay.ms": "3600000", "ottla.tail.cache.bytes": "100000"}, Volume(),
                 nodes=3) as cluster:
        node = cluster.entry
        create(node, "slow", SLOW_PARTITIONS)
        for _ in range(150):
            trickle(node, "slow")
        wire.insist(node, [wire.create_assigned("other", [[1, 2]], {}), wire.topic_ready("other", 1)], LIMIT_S)
        before = read_calls(node)
        with replay.writing(node, "other", {"record": 100, "batch": 0, "rate": 10_000, "in-flight": 1}) as writer:
            for partition in range(SLOW_PARTITIONS):
                admin_requests.reassign(node.bootstrap, "slow", [1, 2], partition)
            until("the new replicas are in sync",
                  lambda: all(len(it["isr_nodes"]) == 2 for it in admin_requests.partitions(node.bootstrap)["slow"]))
            slowest_ms = replay.wait(writer, 0, 0)["max_ms"]
        print(f"the slowest produce took {slowest_ms:.0f} ms")
        assert read_calls(node) - before > 20_000, "the replicas were not read from the disk"
        assert slowest_ms < 1000
