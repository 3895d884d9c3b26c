"""A cluster as an operator works with it: Ottla's commands, topics with known contents, and a search of the disks."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from harness import admin_requests
from harness.admin_requests import Rejected
from harness.broker import Target
from harness.cluster import Cluster, Node
from harness.fixture import ClusterFixture, try_produce
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until

# Roles need an authorizer.
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "super.users": "User:ANONYMOUS"}
ENCRYPTED = {"ottla.encrypt": "true"}
RECORDS = 10
Records = list[tuple[bytes, bytes]]


class OperatedCluster(Cluster, ClusterFixture):
    """On exit, it fails if a node has panicked or exited by itself."""

    def __init__(self, work: Path, voters: int, brokers: int = 0, settings: dict[str, str] | None = None,
                 binary: str | None = None) -> None:
        target = Target("ottla", binary) if binary else None
        internal = {"offsets.topic.replication.factor": str(voters), "offsets.topic.num.partitions": "1"}
        Cluster.__init__(self, work, voters, {**AUTHORIZER, **internal, **(settings or {})}, target, brokers)
        ClusterFixture.__init__(self, work=work)
        # Requests go to this node, and commands are run with its binary.
        self.entry: Node = self.nodes[0]
        # What partition 0 of each topic must contain, and the values that no file may contain.
        self.expected: dict[str, Records] = {}
        self.secrets: list[bytes] = []

    def cli_flags(self) -> list[str]:
        return ["--bootstrap-server", self.entry.bootstrap]

    def ottla(self, words: str, *more: str | Path) -> str:
        """Runs a command and returns its output. Raises `Rejected` unless it exits with code 0."""
        done = self.run(*words.split(), *more, program=self.entry.target.program, code=None)
        if done.returncode != 0:
            raise Rejected(f"exit code {done.returncode}: {done.stderr}{done.stdout}")
        return done.stdout

    def upgrade_status(self) -> dict[str, Any]:
        return json.loads(self.ottla("upgrade status --json"))

    def healthy_status(self, *options: str) -> str:
        """The output of `ottla status`, once it exits with code 0."""
        def look() -> str | None:
            with suppress(Rejected):
                return self.ottla("status", *options)
            return None

        try:
            return until("a healthy cluster", look)
        except TimeoutError:
            return self.ottla("status", *options)

    def running(self) -> list[Node]:
        """The brokers that were started and not stopped."""
        return [node for node in self.nodes if node.process and "broker" in node.settings["process.roles"]]

    def create(self, topic: str, settings: dict[str, str] | None = None, replicas: int | list[int] | None = None,
               partitions: int = 1) -> None:
        """Creates a topic, by default with a replica on every running broker, and waits until all brokers know it."""
        settings = {"min.insync.replicas": "1", **(settings or {})}
        admin_requests.create_topic(self.entry.bootstrap, topic, replicas or len(self.running()), settings, partitions)
        for node in self.running():
            until(f"node {node.number} knows {topic}", lambda: topic in admin_requests.partitions(node.bootstrap))

    def brokers_of(self, topic: str) -> set[int]:
        partitions = admin_requests.partitions(self.entry.bootstrap)[topic]
        return {broker for partition in partitions for broker in partition["replica_nodes"]}

    def write(self, topic: str) -> list[bytes]:
        """Produces records and adds them to `expected`. Returns their values."""
        records = produce(self.entry.bootstrap, topic)
        self.expected.setdefault(topic, []).extend(records)
        return [value for _, value in records]

    def read(self, topic: str) -> Records:
        messages = self.consume(topic, 1, start=0, bootstrap_servers=self.entry.bootstrap)
        return [(message.key(), message.value()) for message in messages]

    def files_with(self, values: list[bytes]) -> list[Path]:
        """The files of all nodes and of the tier that contain one of the values."""
        found = []
        for path in self.work.rglob("*"):
            with suppress(FileNotFoundError):
                if path.is_file() and any(map(path.read_bytes().__contains__, values)):
                    found.append(path)
        return found

    def check_data(self) -> None:
        """Every topic has its expected records, and no encrypted or erased value is readable on a disk."""
        assert self.expected
        assert {topic: self.read(topic) for topic in self.expected} == self.expected
        assert self.files_with(self.secrets) == []

    def check_nodes(self) -> None:
        for node in self.nodes:
            assert not node.panics and (not node.process or node.alive()), f"node {node.number}:\n{node.log_tail()}"

    def __exit__(self, *_: object) -> None:
        try:
            self.check_nodes()
        finally:
            self.kill()


def produce(bootstrap: str, topic: str) -> Records:
    """Sends records with the keys k0, k1, … and unique, incompressible values to partition 0."""
    records = [(b"k%d" % number, SEEDED.randbytes(32)) for number in range(RECORDS)]
    producer = ClusterFixture(bootstrap).producer(enable_idempotence=True)
    producer.list_topics(topic, LIMIT_S)
    fields = [{"key": key, "value": value, "partition": 0} for key, value in records]
    for report in try_produce(producer, topic, fields):
        if report.error():
            raise Rejected(str(report.error()))
    return records


@contextmanager
def rejected(*patterns: str, what: str = "the request") -> Iterator[None]:
    """The block must raise `Rejected` with a message that matches every regular expression."""
    try:
        yield
    except Rejected as error:
        if missing := [pattern for pattern in patterns if not re.search(pattern, str(error))]:
            raise AssertionError(f"{what} was rejected without {missing}: {error}") from None
    else:
        raise AssertionError(f"{what} was accepted")
