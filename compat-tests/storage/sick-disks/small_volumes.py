"""Clusters whose nodes have small volumes of their own. Mounting takes root."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from sick_cluster import SickCluster

from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.volume import Volume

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
    count = size // RECORD_BYTES // partitions
    value = SEEDED.randbytes(RECORD_BYTES)
    cluster.produce(topic, [{"value": value, "partition": partition} for partition in range(partitions)] * count,
                    enable_idempotence=True, batch_num_messages=1)
    return count


def delete_records(cluster: SickCluster, topic: str, before: int, partitions: range = range(1)) -> None:
    """Returns when all replicas have deleted them. The partitions have one leader."""
    leader = cluster.node(cluster.partition(topic)["leader_id"])
    wanted = [{"name": topic, "partitions": [{"partition_index": index, "offset": before} for index in partitions]}]
    response = RawClient(leader.bootstrap).call("DeleteRecords", 1, topics=wanted, timeout_ms=20_000)
    assert {partition["error_code"] for partition in response["topics"][0]["partitions"]} == {0}, response
