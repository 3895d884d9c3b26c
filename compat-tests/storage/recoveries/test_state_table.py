"""One test for each cell of the table of state in docs/operate/backup.md, which is generated from the code.

Each column is one scenario: it creates every kind of state that the column has, takes that way back or across, and
looks at the result. A cell with a dash has no state to look for.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from recovery_nodes import SingleNode, await_restore_point, offline, online
from state_probes import COUNTERS, EXCEPTIONS, PROBES

from harness import toolchain
from harness.cli import combined_output, node_flags, ottla
from harness.sasl import startup_error

MANUAL = Path(__file__).resolve().parents[3] / "docs" / "operate" / "backup.md"
ABSENT = "\N{EN DASH}"


def read_table() -> dict[str, dict[str, str]]:
    """By column and row."""
    text = "| State |" + MANUAL.read_text().split("| State |")[1].split("\n\n")[0]
    head, _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in text.splitlines())
    return {path: {row[0]: row[index] for row in rows} for index, path in enumerate(head) if index}


TABLE = read_table()


@dataclass
class Scenario:
    path: str
    work: Path
    nodes: ExitStack
    # What the commands printed.
    said: str = ""
    # The last value of each counter before the recovery.
    used: dict[str, int] = field(default_factory=dict)
    # State that was found to be missing before the node could start.
    missing: set[str] = field(default_factory=set)
    result: SingleNode | None = None

    def node(self, name: str, *, tier: bool = True, kind: str = "ottla") -> SingleNode:
        node = SingleNode(self.work / name, tier=tier, encrypted=True, kind=kind)
        self.nodes.callback(node.kill)
        return node

    def started(self, name: str, *, tier: bool = True) -> SingleNode:
        node = self.node(name, tier=tier)
        node.start()
        return node

    def put(self, node: SingleNode) -> None:
        for state, probe in PROBES.items():
            if TABLE[self.path][state] != ABSENT:
                probe.put(node)

    def use_counters(self, node: SingleNode) -> None:
        self.used = {state: take(node) for state, take in COUNTERS.items() if TABLE[self.path][state] != ABSENT}

    def mirror(self, source: SingleNode, target: SingleNode, *order: str) -> None:
        file = target.work / "source.properties"
        file.write_text(f"bootstrap.servers={source.bootstrap}\n")
        online(target, "cluster-mirrors", "--mirror", "other", "--create", "--mirror-config", file)
        self.said = online(target, "cluster-mirrors", "--mirror", "other", *order)

    def stop(self, target: SingleNode) -> str:
        return online(target, "cluster-mirrors", "--mirror", "other", "--stop", "--timeout", "60s")


def restore(scenario: Scenario) -> SingleNode:
    node = scenario.started("node")
    scenario.put(node)
    backup = node.back_up()
    scenario.use_counters(node)
    node.lose_disk()
    # Without the newer restore points, there is nothing to adopt.
    for point in node.bucket.glob("*/restore/*"):
        point.unlink()
    ottla("restore", backup, node.data)
    if "key ring" in startup_error(node):
        scenario.missing.add("encryption keys")
    scenario.said = node.restore(backup)
    return node


def recover(scenario: Scenario) -> SingleNode:
    node = scenario.started("node")
    scenario.put(node)
    scenario.use_counters(node)
    node.kill()
    scenario.said = offline(node, "recover", "--yes")
    node.start()
    return node


def restore_cluster(scenario: Scenario) -> SingleNode:
    node = scenario.started("node")
    scenario.put(node)
    await_restore_point(node)
    shutil.copytree(node.bucket, node.work / "earlier", ignore_dangling_symlinks=True, copy_function=link_if_there)
    scenario.use_counters(node)
    node.lose_disk()
    shutil.rmtree(node.bucket)
    (node.work / "earlier").rename(node.bucket)
    scenario.said = offline(node, "restore-cluster", "--yes")
    node.start()
    return node


def link_if_there(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except FileNotFoundError:
        pass  # The node has deleted an object that no restore point needs.


def adoption(scenario: Scenario) -> SingleNode:
    node = scenario.started("node")
    await_restore_point(node)
    backup = node.back_up()
    scenario.put(node)
    await_restore_point(node)
    scenario.use_counters(node)
    node.restore(backup)
    node.await_adoption("main")
    scenario.said = node.log.read_text()
    return node


def cutover(scenario: Scenario) -> SingleNode:
    source = scenario.started("source")
    target = scenario.started("target")
    scenario.put(source)
    scenario.use_counters(source)
    scenario.mirror(source, target, "--start")
    scenario.said = scenario.stop(target)
    return target


def failback(scenario: Scenario) -> SingleNode:
    """All state is created at the standby, after the failover. An erasure is repeated only for a copied topic."""
    primary = scenario.started("primary")
    standby = scenario.started("standby")
    online(primary, "topics", "create", "erased")
    scenario.mirror(primary, standby, "--start")
    scenario.stop(standby)
    scenario.put(standby)
    scenario.use_counters(standby)
    scenario.mirror(standby, primary, "--failback", "--timeout", "60s")
    scenario.stop(primary)
    return primary


def export(scenario: Scenario) -> SingleNode:
    toolchain.need("java", "mvn")
    node = scenario.started("node", tier=False)
    kafka = scenario.node("kafka", kind="kafka")
    scenario.put(node)
    scenario.use_counters(node)
    kafka.env["KAFKA_CLUSTER_ID"] = online(node, "cluster-id").split()[-1]
    assert node.stop() == 0
    root_key = "ottla.encryption.root.key"
    scenario.said = combined_output("export", node.data, "--data-dir", kafka.data / "log", "--override", "node.id=1",
                                    "--override", f"{root_key}={node.settings[root_key]}",
                                    "--override", f"controller.quorum.voters=1@127.0.0.1:{kafka.second_port}")
    kafka.start()
    return kafka


def import_(scenario: Scenario) -> SingleNode:
    """The source is a Kafka that has run on an export."""
    kafka = export(scenario)
    scenario.used["producer IDs"] = COUNTERS["producer IDs"](kafka)
    kafka.stop()
    node = scenario.node("imported", tier=False)
    scenario.said = combined_output("import", kafka.data / "log", *node_flags(node))
    node.start()
    return node


SCENARIOS: dict[str, Callable[[Scenario], SingleNode]] = {
    "restore": restore, "recover": recover, "restore-cluster": restore_cluster, "adoption": adoption,
    "cutover": cutover, "failback": failback, "import": import_, "export": export,
}


class Column:
    """The cells of one column, which share a scenario."""

    path: str

    @pytest.fixture(scope="class")
    @classmethod
    def scenario(cls) -> Iterator[Scenario]:
        with ExitStack() as nodes:
            played = Scenario(cls.path, Path(os.environ["OTTLA_WORK"]) / cls.path, nodes)
            played.result = SCENARIOS[cls.path](played)
            yield played
            assert not played.result.panics

    def test_cell(self, scenario: Scenario, state: str) -> None:
        check_cell(scenario, state)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    path = metafunc.cls.path
    states = [state for state, fate in TABLE[path].items() if fate != ABSENT]
    metafunc.parametrize("state", states, ids=[f"{path}:{state.replace(' ', '-')}" for state in states])


globals().update({f"Test_{path}": type(f"Test_{path}", (Column,), {"path": path}) for path in TABLE})


def check_cell(scenario: Scenario, state: str) -> None:
    node = scenario.result
    assert node
    fate = TABLE[scenario.path][state]
    reported = "".join(line for line in scenario.said.splitlines() if "Not carried over:" in line)
    if fate == "advanced":
        assert COUNTERS[state](node) > scenario.used[state]
    elif fate == "**no**":
        assert state in scenario.missing or not PROBES[state].has(node)
        assert state in reported
    else:
        assert state not in scenario.missing and PROBES[state].has(node)
        if fate != "yes":
            part = fate.removeprefix("except ")
            assert EXCEPTIONS[part](node) == (False, True)
            assert part in reported
