"""Nodes are killed and started at once, as a supervisor does it; two live nodes with one id are refused.

In the checks a session lasts an hour, so a node that is back has not waited for its end. `pauses` measures with Kafka's
defaults; OTTLA_OLD_BIN names another program to measure beside this one, and to run in one cluster with it (`mixed`).
"""

import os
import re
import shutil
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path

import pytest
from harness import load
from harness.broker import Target
from harness.cluster import Cluster, ClusterTarget, Node
from harness.report import Report, Unavailable, log
from harness.waiting import until

DEFAULTS = {"broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000",
            "replica.lag.time.max.ms": "30000"}
NO_EXPIRY = {**DEFAULTS, "broker.session.timeout.ms": "3600000", "replica.lag.time.max.ms": "3600000"}
TOPIC, PARTITIONS, KILLS = "kept", 6, 30
ACTIVE = re.compile(r"this node is the active controller epoch=(\d+)")
FENCED = re.compile(r"^(\S+) .*(?:and is fenced|or connection refused) broker=(\d+)", re.MULTILINE)
REFUSED = "duplicate broker registration"


def controller(cluster: Cluster) -> Node:
    """The node that has claimed the newest epoch."""
    claims = [(int(epoch), node.number) for node in cluster.voting for epoch in ACTIVE.findall(node.log.read_text())]
    return cluster.node(max(claims)[1])


def another(cluster: Cluster, turn: int = 0) -> Node:
    """A voter that is not the active controller."""
    return [node for node in cluster.voting if node is not controller(cluster)][turn % 2]


def await_in_sync(cluster: Cluster, ledger: load.Ledger) -> None:
    """Waits until every partition takes writes, and every node calls all replicas in sync."""
    ledger.await_every_partition()
    for client in [load.admin(node.bootstrap) for node in cluster.nodes]:
        until("replicas in sync", lambda: all(
            len(partition.isrs) == 3 for partition in client.list_topics(TOPIC, 60).topics[TOPIC].partitions.values()))


@contextmanager
def under_load(cluster: Cluster, pipelined: bool = True) -> Iterator[load.Ledger]:
    """Runs the cluster under an idempotent producer with acks=all; afterwards every record must be there once."""
    with cluster:
        load.create_topic(cluster.bootstrap, TOPIC, PARTITIONS, replicas=3)
        producer = {"enable.idempotence": True, "log_level": 0, **({} if pipelined else load.ONE_IN_FLIGHT)}
        ledger = load.Ledger(cluster.bootstrap, TOPIC, PARTITIONS, 100, producer, pause_s=0.005)
        ledger.start()
        await_in_sync(cluster, ledger)
        yield ledger
        ledger.finish()
        assert not any(node.panics for node in cluster.nodes)


def restart(cluster: Cluster, nodes: list[Node], ledger: load.Ledger) -> None:
    """SIGKILL for the nodes, and their start at once."""
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.kill()
    cluster.start_missing()
    await_in_sync(cluster, ledger)


def test_killed(work: Path) -> None:
    """A voter, a broker that does not vote, the active controller, and all nodes together."""
    cluster = Cluster(work, 3, NO_EXPIRY, brokers=1)
    with under_load(cluster) as ledger:
        restart(cluster, [another(cluster)], ledger)
        restart(cluster, [cluster.node(4)], ledger)
        restart(cluster, [controller(cluster)], ledger)
        restart(cluster, cluster.nodes, ledger)
        assert not any(REFUSED in node.log.read_text() for node in cluster.nodes)


def test_moved(work: Path) -> None:
    """A node that was stopped in good order is back at once from another disk, too."""
    cluster = Cluster(work, 3, NO_EXPIRY)
    with under_load(cluster) as ledger:
        node = another(cluster)
        assert node.stop() == 0
        node.data = shutil.copytree(node.data, work / "moved", ignore=shutil.ignore_patterns("*.sock"))
        node.start()
        await_in_sync(cluster, ledger)


def test_twins(work: Path) -> None:
    """A copy of a live node's directory, and its restored backup, are refused. The live one is never fenced."""
    cluster = Cluster(work, 3, NO_EXPIRY, brokers=1)
    with under_load(cluster) as ledger:
        for live in (another(cluster), cluster.node(4)):
            refuse_twins(cluster, live, work / f"twins-{live.number}")
        await_in_sync(cluster, ledger)
        assert not any(re.search("fencing broker|registering again", node.log.read_text()) for node in cluster.nodes)


def refuse_twins(cluster: Cluster, live: Node, work: Path) -> None:
    """Starts both kinds of copies, each until it has been refused."""
    program = os.environ["OTTLA_BIN"]
    subprocess.run([program, "backup", "--copy", "--data-dir", live.data, work / "backup"], check=True)
    copy, restored = (Node(cluster.target, work, live.number, cluster, live.settings) for _ in range(2))
    # Unlike a restored directory, this one remembers the epoch of the live broker.
    copy.data = shutil.copytree(work / "backup" / "1", work / "copy")
    subprocess.run([program, "restore", work / "backup", restored.data], check=True)
    # The second time, each has held its own lock before. They share a log.
    for starts, twin in enumerate((copy, copy, restored, restored), 1):
        starting = threading.Thread(target=start_in_vain, args=(twin,))
        starting.start()
        until("a refusal", lambda: twin.log.exists() and twin.log.read_text().count(REFUSED) == starts)
        twin.process.kill()
        starting.join()
    assert "Kafka Server started" not in copy.log.read_text()


def start_in_vain(node: Node) -> None:
    """Returns when the process has been killed."""
    with suppress(RuntimeError):
        node.start()


def old_program() -> Target:
    """The program to compare with."""
    if "OTTLA_OLD_BIN" not in os.environ:
        raise Unavailable("OTTLA_OLD_BIN is not set")
    return Target("ottla", os.environ["OTTLA_OLD_BIN"])


@pytest.mark.full
def test_mixed(work: Path) -> None:
    """One node after the other is killed and comes back as this program; at every stage all are killed, too."""
    cluster = Cluster(work, 3, DEFAULTS, old_program())
    new = ClusterTarget(Target.from_env())
    with under_load(cluster, pipelined=False) as ledger:
        for node in cluster.nodes:
            node.target = new
            for nodes in ([node], [controller(cluster)], cluster.nodes):
                restart(cluster, nodes, ledger)


@pytest.mark.full
def test_pauses(work: Path, report: Report) -> None:
    """The longest time without an acknowledgement for any partition; and from a kill without a restart to fencing."""
    programs = {"new": Target.from_env()}
    with suppress(Unavailable):
        programs["old"] = old_program()
    for name, target in programs.items():
        seconds: dict[str, list[float]] = {}
        cluster = Cluster(work / name, 3, DEFAULTS, target)
        with under_load(cluster, pipelined="old" not in programs) as ledger:
            for turn in range(KILLS // 3):
                for kind in ("one", "controller", "all"):
                    nodes = {"one": [another(cluster, turn)], "controller": [controller(cluster)], "all": cluster.nodes}
                    ledger.take_longest_gap()
                    restart(cluster, nodes[kind], ledger)
                    seconds.setdefault(f"pause-{kind}", []).append(ledger.take_longest_gap())
                for kind in ("one", "controller"):
                    node = another(cluster, turn) if kind == "one" else controller(cluster)
                    seconds.setdefault(f"fencing-{kind}", []).append(seconds_to_fencing(cluster, node))
                    restart(cluster, [], ledger)
        for what, all_of in seconds.items():
            log(f"{name} {what}: {' '.join(f'{one:.2f}' for one in all_of)}")
            report.figure(f"{name}-{what}-median", f"{statistics.median(all_of):.2f}", "s")
            report.figure(f"{name}-{what}-max", f"{max(all_of):.2f}", "s")


def seconds_to_fencing(cluster: Cluster, node: Node) -> float:
    """Kills a node, and reads in the logs of the others when it was fenced."""
    killed_at = time.time()
    node.kill()

    def fenced_after() -> list[float]:
        lines = [line for other in cluster.nodes for line in FENCED.findall(other.log.read_text())]
        times = [datetime.fromisoformat(at).timestamp() for at, number in lines if int(number) == node.number]
        return [at - killed_at for at in times if at > killed_at]

    return until("fencing", fenced_after)[0]
