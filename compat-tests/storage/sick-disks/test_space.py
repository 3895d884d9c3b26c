"""A disk that compaction or another program fills, and the memory of frequent deletions. Mounting takes root."""

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer
from sick_cluster import SickCluster, gauges

from harness import admin_requests
from harness.gauges import peak_memory_bytes
from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.volume import Volume
from harness.waiting import LIMIT_S, until

VOLUME_BYTES = 200 << 20
RESERVE_BYTES = VOLUME_BYTES // 20
PARTITIONS = 16
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "200", "min.cleanable.dirty.ratio": "0.01"}


@contextmanager
def filled(work: Path, share: float) -> Iterator[tuple[SickCluster, Volume]]:
    """A node whose topic `state` takes this share of its volume. One record in twenty has a newer one."""
    with Volume("tmpfs", work, VOLUME_BYTES) as volume:
        cluster = SickCluster(work, 1, settings={"log.cleaner.backoff.ms": "200"})
        cluster.entry.data = volume.path / "data"
        with cluster:
            cluster.create("state", {"segment.ms": "200"}, partitions=PARTITIONS)
            producer, number = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}), 0
            while volume.used() < share * VOLUME_BYTES:
                for number in range(number, number + 400):
                    key = number - 1 if number % 20 == 19 else number
                    producer.produce("state", SEEDED.randbytes(4000), b"%d" % key, key // 20 % PARTITIONS)
                number += 1
                assert producer.flush(LIMIT_S) == 0
            # Compaction leaves out the newest segment, which can hold a fifth of the records on a fast machine.
            for partition in range(PARTITIONS):
                producer.produce("state", b"", b"last", partition, timestamp=int(time.time() * 1000) + 1000)
            assert producer.flush(LIMIT_S) == 0
            yield cluster, volume


def test_compaction_on_a_nearly_full_disk_finishes_and_leaves_half_of_the_reserve(tmp_path: Path) -> None:
    with filled(tmp_path, 0.88) as (cluster, volume):
        before, least = gauges(cluster.entry)["kafka_log_log_size"], [volume.free()]
        admin_requests.alter_topic(cluster.entry.bootstrap, "state", COMPACTED)

        def is_compacted() -> bool:
            least.append(volume.free())
            return gauges(cluster.entry)["kafka_log_log_size"] < 0.96 * before

        until("compaction", is_compacted)
        print(f"least free: {min(least)} of {least[0]}")
        assert min(least) >= RESERVE_BYTES / 2
        cluster.ottla("topics delete state --yes")
        until("the disk is free", lambda: volume.free() > 0.75 * VOLUME_BYTES)


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
def test_deleting_a_topic_frees_a_disk_that_another_program_has_filled(tmp_path: Path, restarts: bool) -> None:
    with filled(tmp_path, 0.5) as (cluster, volume):
        volume.leave(0)
        if restarts:
            cluster.entry.kill()
            volume.leave(0)
            cluster.entry.start()
        cluster.ottla("topics delete state --yes")
        until("the disk is free", lambda: volume.free() > 0.3 * VOLUME_BYTES)
        cluster.create("after")
        cluster.fill("after", 10)
        cluster.check_data()


def test_frequent_deletions_take_no_more_than_the_memory_limit(tmp_path: Path) -> None:
    limit = 256 << 20
    with SickCluster(tmp_path, 1, settings={"ottla.memory.bytes": str(limit)}) as cluster:
        cluster.create("queue", partitions=8)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0})
        client = RawClient(cluster.bootstrap)
        everything = [{"name": "queue", "partitions": [{"partition_index": at, "offset": -1} for at in range(8)]}]
        for _ in range(4000):
            for partition in range(8):
                producer.produce("queue", b"job", partition=partition)
            assert producer.flush(LIMIT_S) == 0
            response = client.call("DeleteRecords", 1, topics=everything, timeout_ms=30_000)
        assert {partition["low_watermark"] for partition in response["topics"][0]["partitions"]} == {4000}
        peaks = [peak_memory_bytes(cluster.entry)]
        cluster.entry.kill()
        cluster.entry.start()
        peaks.append(peak_memory_bytes(cluster.entry))
        print(f"peak memory before and after a restart: {peaks}")
        assert max(peaks) < limit / 2


def test_a_new_replica_keeps_the_batch_that_a_deletion_has_split(tmp_path: Path) -> None:
    count = 50
    with SickCluster(tmp_path, 1, brokers=1, settings={"log.retention.check.interval.ms": "1"}) as cluster:
        cluster.create("queue", replicas=[1, 2], partitions=count)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 1000})
        for partition in list(range(count)) * 2:
            producer.produce("queue", b"value", partition=partition)
        assert producer.flush(LIMIT_S) == 0
        halves = [{"name": "queue", "partitions": [{"partition_index": at, "offset": 1} for at in range(count)]}]
        RawClient(cluster.entry.bootstrap).call("DeleteRecords", 1, topics=halves, timeout_ms=60_000)
        cluster.node(2).stop()
        shutil.rmtree(cluster.node(2).data)
        cluster.node(2).start()
        cluster.healthy_status()
        # A restart empties the caches.
        cluster.node(2).stop()
        cluster.node(2).start()
        follower = RawClient(cluster.node(2).bootstrap)
        wanted = [{"partition": at, "fetch_offset": 1, "partition_max_bytes": 1000} for at in range(count)]

        def has_all() -> bool:
            response = follower.call("Fetch", 4, replica_id=-2, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20,
                                     isolation_level=0, topics=[{"topic": "queue", "partitions": wanted}])
            return all(partition["records"] for partition in response["responses"][0]["partitions"])

        until("every partition has its batch", has_all)
