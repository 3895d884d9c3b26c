"""Transactions that run during a backup: after the restore none hangs, and no aborted record is visible."""

import itertools
import re
import shutil
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Producer
from sick_cluster import SickCluster

from harness import cli
from harness.cluster import Node
from harness.waiting import LIMIT_S, until

PARTITIONS, PRODUCERS = 4, 4
# No transaction gets the name of one before an earlier restore.
SERIALS = [itertools.count() for _ in range(PRODUCERS)]


def run_on(node: Node, *words: str | Path) -> str:
    """Runs a command with the settings of a node."""
    return cli.ottla(*words, *cli.node_flags(node))


def directories(node: Node) -> list[str]:
    return node.settings.get("log.dirs", str(node.data)).split(",")


def metadata_end(node: Node) -> int:
    return int(re.findall(r"metadata ends at offset (\d+)", run_on(node, "recover", "--dry-run"))[0])


def started(cluster: SickCluster, number: int) -> Producer:
    producer = cluster.producer(transactional_id=f"producer-{number}", linger_ms=0, retry_backoff_ms=5)
    producer.init_transactions(LIMIT_S)
    producer.list_topics("orders", LIMIT_S)
    return producer


def transact(producer: Producer, name: str, commits: bool) -> None:
    """Writes one record to each partition. The key says how the transaction ends."""
    producer.begin_transaction()
    for partition in range(PARTITIONS):
        producer.produce("orders", name.encode(), b"committed" if commits else b"aborted", partition)
    assert producer.flush(LIMIT_S) == 0
    (producer.commit_transaction if commits else producer.abort_transaction)(LIMIT_S)


@contextmanager
def transactions(cluster: SickCluster) -> Iterator[list[str]]:
    """Producers commit and abort in turn. The list gets the names of the committed transactions."""
    committed: list[str] = []
    stopping = threading.Event()

    def run(number: int) -> None:
        producer = started(cluster, number)
        for serial in itertools.takewhile(lambda _: not stopping.is_set(), SERIALS[number]):
            transact(producer, f"{number}-{serial}", serial % 2 == 0)
            committed.extend([f"{number}-{serial}"] if serial % 2 == 0 else [])

    threads = [threading.Thread(target=run, args=[number], daemon=True) for number in range(PRODUCERS)]
    for thread in threads:
        thread.start()
    try:
        until("every producer has committed", lambda: len({name.split("-")[0] for name in committed}) == PRODUCERS)
        yield committed
    finally:
        stopping.set()
        for thread in threads:
            thread.join(LIMIT_S)


def back_up_and_restore(cluster: SickCluster) -> list[str]:
    """Leaves the nodes stopped. Returns the transactions that were committed before the first backup."""
    with transactions(cluster) as committed:
        before = list(committed)
        for node in cluster.nodes:
            run_on(node, "backup", "--copy", cluster.work / f"backup-{node.number}")
    cluster.kill()
    for node in cluster.nodes:
        for directory in directories(node):
            shutil.rmtree(directory)
        run_on(node, "restore", cluster.work / f"backup-{node.number}", *directories(node))
        shutil.rmtree(cluster.work / f"backup-{node.number}")
    return before


def check_restored(cluster: SickCluster, before: list[str], mark: str) -> Counter[str]:
    """The same producers commit again, which must become visible. Returns the visible records of each transaction."""
    for number in range(PRODUCERS):
        transact(started(cluster, number), f"{mark}-{number}", True)

    def visible() -> Counter[str]:
        messages = cluster.messages("orders", PARTITIONS)
        assert {message.key() for message in messages} == {b"committed"}
        return Counter(message.value().decode() for message in messages)

    last = [f"{mark}-{number}" for number in range(PRODUCERS)]
    counts = until("no transaction hangs", visible, lambda found: all(found[name] == PARTITIONS for name in last))
    assert {counts[name] for name in before} == {PARTITIONS}
    return counts


def test_the_backup_of_two_directories_is_one_instant(tmp_path: Path) -> None:
    log = {"num.partitions": "4", "replication.factor": "1", "min.isr": "1"}
    cluster = SickCluster(tmp_path, 1, settings={f"transaction.state.log.{name}": text for name, text in log.items()})
    cluster.entry.settings["log.dirs"] = f"{cluster.entry.data},{cluster.entry.data}-2"
    with cluster:
        cluster.create("orders", partitions=PARTITIONS)
        for attempt in range(3):
            before = back_up_and_restore(cluster)
            cluster.start()
            counts = check_restored(cluster, before, f"after{attempt}")
            assert not {name: count for name, count in counts.items() if count % PARTITIONS}, "torn transactions"


def test_a_restored_cluster_aborts_what_its_backups_disagree_about(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 4, settings={"offsets.topic.replication.factor": "3"}) as cluster:
        cluster.create("orders", replicas=2, partitions=PARTITIONS)
        for attempt in range(4):
            before = back_up_and_restore(cluster)
            newest = max(cluster.nodes, key=metadata_end)
            for node in cluster.nodes:
                run_on(node, "recover", "--yes", *([] if node is newest else ["--rejoin"]))
            cluster.start()
            check_restored(cluster, before, f"after{attempt}")
            cluster.healthy_status()
