"""Clusters whose nodes have small volumes of their own. Mounting takes root."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Producer
from sick_cluster import SickCluster

from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.volume import Volume
from harness.waiting import LIMIT_S

MIB = 1 << 20
VOLUME_BYTES = 320 * MIB
RESERVE_BYTES = VOLUME_BYTES // 20
RECORD_BYTES = 16_000


@contextmanager
def on_volumes(work: Path, nodes: int, settings: dict[str, str] | None = None
               ) -> Iterator[tuple[SickCluster, dict[int, Volume]]]:
    """A running cluster, and the volume of each node."""
    with ExitStack() as stack:
        cluster = SickCluster(work, nodes, settings=settings, defaults=True)
        volumes = {}
        for node in cluster.nodes:
            volumes[node.number] = stack.enter_context(Volume("tmpfs", work / f"node-{node.number}", VOLUME_BYTES))
            node.data = volumes[node.number].path / "data"
        yield stack.enter_context(cluster), volumes


def write(cluster: SickCluster, topic: str, size: int, partitions: int = 1) -> int:
    """Writes about `size` bytes to the partitions in turn, one record to a batch. Returns the records of each."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1,
                         "log_level": 0})
    count = size // RECORD_BYTES // partitions
    value = SEEDED.randbytes(RECORD_BYTES)
    errors: list[object] = []
    for _ in range(count):
        for partition in range(partitions):
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(LIMIT_S) == 0 and not any(errors), next(filter(None, errors), "not acknowledged")
    return count


def delete_records(cluster: SickCluster, topic: str, before: int, partitions: range = range(1)) -> None:
    """Returns when all replicas have deleted them. The partitions have one leader."""
    leader = cluster.node(cluster.partition(topic)["leader_id"])
    wanted = [{"name": topic, "partitions": [{"partition_index": index, "offset": before} for index in partitions]}]
    response = RawClient(leader.bootstrap).call("DeleteRecords", 1, topics=wanted, timeout_ms=20_000)
    assert {partition["error_code"] for partition in response["topics"][0]["partitions"]} == {0}, response
