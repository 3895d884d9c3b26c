"""The system under test: the nodes with their disks, Ottla's commands, the clients, and the model of its contents."""

import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum
from http.client import IncompleteRead
from pathlib import Path

from delay_books import DelayBooks
from failures import LIMIT_S, NotYet, Violation, eventually, require
from harness.broker import Target
from harness.cluster import Cluster, ClusterTarget, Node
from harness.sick_disk import SickDisk
from harness.volume import Volume
from layout import Layout
from model import PARTITIONS, Model, Topics
from reader import TIMEOUT_S, Reader
from side import Side
from state_books import TYPED, StateBooks, secure
from tier_books import TIER_TOPICS, TIERED, TierBooks
from workload import Workload

EVENTS, STATE = "events", "state"
TOPICS = {
    EVENTS: {"retention.ms": "-1", "segment.ms": "500"},
    # A ratio of 1 defers compaction until the action `compaction` lowers it.
    STATE: {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "1"},
}
VOLUME_BYTES = 128 << 20
STATUS_LIMIT_S = 15
SETTINGS = {
    "auto.create.topics.enable": "false",
    "ottla.console.listener": "",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    # Long enough that a busy machine fences no node. A process that exits is detected without them.
    "broker.session.timeout.ms": "6000",
    "replica.lag.time.max.ms": "6000",
    "group.min.session.timeout.ms": "4000",
    "group.consumer.min.session.timeout.ms": "4000",
    "group.consumer.session.timeout.ms": "4000",
    "log.retention.check.interval.ms": "500",
    "log.cleaner.backoff.ms": "500",
    "ottla.seal.delay.ms": "1000",
    # With a small tail cache, reads reach the files and its faults.
    "ottla.tail.cache.bytes": "16384",
    # A binary that does not know these only logs a warning.
    "ottla.disk.stall.timeout.ms": "3000",
    "ottla.scrub.interval.ms": "1000",
}
UNREPLICATED = dict.fromkeys(["default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
                              "transaction.state.log.replication.factor", "transaction.state.log.min.isr"], "1")
# The first nodes have this setting, and `TYPED` inherits it. Later nodes may lack it.
LONG_RETENTION = "log.retention.hours"
MIRROR_SETTINGS = {"mirror.metadata.refresh.interval.ms": "200", "ottla.mirror.stop.quiet.ms": "200"}


class Need(Enum):
    """What an action requires of the machine. A deployment sets up only what its steps need."""

    COMPILER = "a C compiler"
    VOLUMES = "root, to mount small volumes"
    PREVIOUS_RELEASE = "OTTLA_PREVIOUS_BIN"
    TIER = "a folder as the tier, and a root key"
    SECOND_CLUSTER = "a second cluster"
    STATE = "an authorizer and a registry"
    SINGLE_NODE = "a cluster of one node"
    DELAYS = "a delay topic"


@dataclass(frozen=True)
class Backup:
    folders: dict[int, Path]
    topics: Topics
    drained: int | None
    delays: DelayBooks
    state: StateBooks


class Deployment(Cluster):
    """One or three nodes that are brokers and voters. The layout or a drain adds `spare`, which is only a broker."""

    def __init__(self, work: Path, needs: set[Need], previous_binary: str | None, layout: Layout) -> None:
        self.tier = TierBooks(work / "bucket", work / "root.key") if Need.TIER in needs else None
        self.is_single = Need.SINGLE_NODE in needs
        self.settings = {**SETTINGS, **(MIRROR_SETTINGS if Need.SECOND_CLUSTER in needs else {}),
                         **(UNREPLICATED if self.is_single else {})}
        tier_settings = self.tier.settings() if self.tier else {}
        super().__init__(work, 1 if self.is_single else 3, {**self.settings, **tier_settings}, brokers=1)
        self.work = work
        self.needs = needs
        self.layout = layout
        self.spare: Node = self.nodes[-1] if layout.has_fourth_broker else self.nodes.pop()
        self.model = Model()
        self.delays = DelayBooks("later", "delivered")
        self.workload = Workload(self.model, self.bootstrap)
        self.reader = Reader(lambda: {node.number: node.bootstrap for node in self.nodes if node.process})
        self.disks: dict[int, SickDisk] = {}
        self.volumes: dict[int, Volume] = {}
        self.backup: Backup | None = None
        self.drained: int | None = None
        self.side = Side(self)
        # With a second cluster, clients use only `live`.
        self.sides = [self.side]
        self.live = self.side
        # The state of `mirror_actions`.
        self.pair: object = None
        self.on_incomplete_mirror: Callable[[], None] = lambda: None
        self.cleanup = ExitStack()
        if Need.PREVIOUS_RELEASE in needs:
            for node in self.nodes:
                node.target = ClusterTarget(Target("ottla", previous_binary))

    def launch(self) -> None:
        """Starts the nodes, creates the topics and starts the clients. Call `close` even if this fails."""
        for node in (*self.voting, self.spare):
            if Need.VOLUMES in self.needs:
                volume = self.cleanup.enter_context(Volume("tmpfs", self.work / f"node-{node.number}", VOLUME_BYTES))
                self.volumes[node.number] = volume
                node.data = volume.path / "data"
                # A page of tmpfs cannot be evicted, so a flipped bit would be hidden in a page that is trusted.
                node.settings["ottla.read.verification.ms"] = "0"
            node.settings.update(self.layout.settings.get(node.number, {}))
            node.settings["log.dirs"] = ",".join(map(str, self.directories(node)))
            if Need.STATE in self.needs:
                secure(node)
                if node is not self.spare or self.outdated():
                    node.settings[LONG_RETENTION] = "8760"
            if Need.COMPILER in self.needs:
                self.disks[node.number] = SickDisk(node)
        if self.tier:
            self.tier.bucket.mkdir()
            self.tier.root_key.write_text(os.urandom(32).hex())
        self.start()
        if Need.STATE in self.needs:
            # A cluster without any user is unhealthy. No action changes this one.
            self.ottla("users", "set", "operator", "--password", "password")
        eventually("unhealthy", self.require_healthy)
        for topic, settings in TIER_TOPICS.items() if self.tier else ():
            self.ottla("topics", "create", topic, *(f"--config={name}={value}" for name, value in settings.items()))
        if Need.STATE in self.needs:
            # Only for a tiered topic do the nodes agree on a default.
            own = {it: TIERED[it] for it in TIERED if it != "retention.ms"} if self.tier else {"retention.ms": "-1"}
            self.ottla("topics", "create", TYPED, *(f"--config={name}={value}" for name, value in own.items()))
        for topic in TOPICS:
            self.create_topic(topic)
        self.workload.start()

    def close(self) -> None:
        for client in self.workload.clients:
            client.stopping.set()
        self.kill()
        self.cleanup.close()

    def directories(self, node: Node) -> list[Path]:
        """The path of the second begins with that of the first, so a `SickDisk` affects both."""
        return [node.data, Path(f"{node.data}-2")] if node.number in self.layout.two_directories else [node.data]

    def all_directories(self) -> list[Path]:
        return [directory for node in self.nodes for directory in self.directories(node)]

    def delete_data(self, node: Node) -> None:
        for directory in self.directories(node):
            shutil.rmtree(directory)

    def outdated(self) -> list[Node]:
        """The nodes that still run the previous release."""
        return [node for node in self.nodes if node.target.program != self.target.program]

    def ottla(self, *words: str | Path) -> str:
        """Runs a command against the cluster, which must succeed. Returns its output."""
        return _succeed(self._client_command(*words))

    def ottla_on(self, node: Node, *words: str | Path) -> str:
        """Runs a command with the binary and the settings of a node, which must succeed. Returns its output."""
        command = node.target.command(node)
        return _succeed([node.target.program, *words, *command[command.index(node.target.program) + 1:]])

    def back_up(self, node: Node, folder: Path) -> None:
        # Hard links would share the damage that later steps do to the node's files.
        self.ottla_on(node, "backup", "--copy", folder)
        if self.tier:
            shutil.copy(node.data / "key-ring", folder.with_suffix(".ring"))

    def verify(self, folder: Path) -> None:
        _succeed([self.target.program, "verify", folder, *self.key_flags(folder)], "damaged-files")

    def key_flags(self, *folders: Path) -> list[str]:
        """What a command needs to read these directories or backups. The key ring of a backup lies beside it."""
        if not self.tier:
            return []
        rings = [ring for folder in folders if (ring := folder.with_suffix(".ring")).exists()]
        root_key = f"--override=ottla.encryption.root.key=file:{self.tier.root_key}"
        return [root_key, *(f"--key-ring={ring}" for ring in rings)]

    def alarm(self) -> str | None:
        """What `ottla status` reports, unless it exits with code 0."""
        code, output = _run(self._client_command("status"), STATUS_LIMIT_S)
        return f"`ottla status` exits with code {code}: {output.split('Cluster ')[0].strip()}" if code != 0 else None

    def require_healthy(self) -> None:
        self.check_processes()
        if alarm := self.alarm():
            if "a mirror is missing" in alarm:
                self.on_incomplete_mirror()
            raise NotYet(alarm)

    def check_processes(self) -> None:
        for node in self.nodes:
            if node.panics or node.process and not node.alive():
                raise Violation("crash", f"node {node.number} panicked or exited by itself:\n{node.log_tail(10)}")

    def page(self, node: Node, path: str) -> str:
        """A page of the node's metrics listener. Raises `NotYet` unless its status is 200."""
        try:
            with urllib.request.urlopen(f"http://{node.host}:{node.second_port}{path}", timeout=TIMEOUT_S) as response:
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise NotYet(f"{path} of node {node.number}: {error.read().decode()}") from None
        except (OSError, IncompleteRead) as error:
            # A node that restarts to rebuild its index cuts off its responses.
            raise NotYet(f"{path} of node {node.number}: {error}") from None

    def metrics(self, node: Node) -> dict[str, float]:
        """The node's metrics, each summed over its labels."""
        sums: dict[str, float] = {}
        for line in self.page(node, "/metrics").splitlines():
            if line and not line.startswith("#"):
                name = line.split("{")[0].split()[0]
                sums[name] = sums.get(name, 0) + float(line.split()[-1])
        return sums

    def create_topic(self, topic: str) -> None:
        settings = [f"--config={name}={value}" for name, value in TOPICS[topic].items()]
        self.ottla("topics", "create", topic, f"--partitions={PARTITIONS}", *settings)
        self.model.create(topic, topic == STATE)
        self.await_topic(topic, PARTITIONS)

    def delete_topic(self, topic: str) -> None:
        self.ottla("topics", "delete", topic, "--yes")
        self.await_topic(topic, 0)

    def await_topic(self, topic: str, partitions: int) -> None:
        def require_known() -> None:
            for number in self.reader.addresses():
                count = len(self.reader.placements(number).get(topic, []))
                require(count == partitions, f"node {number} lists {count} partitions of {topic}")

        eventually("command", require_known)

    def stop_node(self, node: Node) -> None:
        if (code := node.stop()) != 0:
            raise Violation("crash", f"node {node.number} exits with code {code} after SIGTERM:\n{node.log_tail(10)}")

    def replace_disk(self, node: Node) -> None:
        """Gives a stopped node empty, formatted directories."""
        self.delete_data(node)
        self.format(node)

    def _client_command(self, *words: str | Path) -> list[str | Path]:
        return [self.target.program, *words, "--bootstrap-server", ",".join(self.reader.addresses().values())]


def _succeed(command: list[str | Path], kind: str = "command") -> str:
    code, output = _run(command, LIMIT_S)
    if code != 0:
        raise Violation(kind, f"`ottla {' '.join(map(str, command[1:4]))}` exits with code {code}: {output[-1500:]}")
    return output


def _run(command: list[str | Path], limit_s: float) -> tuple[int | None, str]:
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s,
                              check=False)
    except subprocess.TimeoutExpired:
        return None, f"no result within {limit_s} s"
    return done.returncode, done.stdout + (done.stderr if done.returncode else "")
