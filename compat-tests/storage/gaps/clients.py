"""Every client library as a process that follows partitions.

A program reads partition 0 of each `topic:offset` in OTTLA_POSITIONS from OTTLA_BOOTSTRAP, with read_committed and at
most 64 KiB per partition and fetch. It prints `topic offset` for each record until it is killed; any other line is an
error. If it needs a group, that is OTTLA_GROUP.
"""

import os
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import suites
from harness import toolchain

HERE = Path(__file__).resolve().parent
TESTS = HERE.parents[1]
Command = list[str | Path]


def java(project: str, version: str, main: str) -> Command:
    common = TESTS / "java" / "src" / "ottla" / "compat"
    shared = [common / name for name in ("Clients.java", "Report.java", "Samples.java") if project != "java"]
    classes = toolchain.java_classes(TESTS / project, version, *shared)
    return ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", classes, f"ottla.compat.{main}"]


def python(folder: str, library: str) -> Command:
    interpreter = toolchain.python_with(folder, TESTS / folder / "requirements.txt") if folder else sys.executable
    return [interpreter, HERE / "follow.py", library]


def go(folder: str, *environment: str) -> Command:
    return ["env", *environment, toolchain.go_program(TESTS / folder, TESTS / "harness" / "go")]


def old_go(library: str) -> Command:
    return [toolchain.go_program(TESTS / "old-clients" / "go"), library]


def node(library: str) -> Command:
    variant = "zstd" if library == "node-rdkafka" and Path("/usr/include/zstd.h").exists() else ""
    return ["env", f"NODE_PATH={toolchain.node_modules(TESTS / library, variant)}", "node", HERE / "follow.js", library]


CONSUMERS: dict[str, Callable[[], Command]] = {
    **{f"java-{version}": partial(java, "java", version, "Follow") for version in suites.JAVA_CLIENTS},
    "python-confluent": partial(python, "", "confluent"),
    "kafka-python-3": partial(python, "kafka-python", "kafka-python"),
    "kafka-python-2": partial(python, "old-clients", "kafka-python"),
    "aiokafka": partial(python, "aiokafka", "aiokafka"),
    "franz-go": partial(go, "franz-go"),
    "sarama-newest": partial(go, "sarama"),
    # Fetch versions 10 and 11, in which a gap has other formats.
    "sarama-for-2.1": partial(go, "sarama", "OTTLA_SARAMA_VERSION=2.1.0"),
    "sarama-for-2.3": partial(go, "sarama", "OTTLA_SARAMA_VERSION=2.3.0"),
    "sarama-1.38": partial(old_go, "sarama"),
    "kafka-go-0.4": partial(go, "kafka-go"),
    "kafka-go-0.3": partial(old_go, "kafka-go"),
    "kafkajs": partial(node, "kafkajs"),
    "node-rdkafka": partial(node, "node-rdkafka"),
    "rust-rdkafka": lambda: [toolchain.cargo_program(TESTS / "rdkafka", "compat-rdkafka")],
}
SHARE_CONSUMERS: dict[str, Callable[[], Command]] = {
    "java": partial(java, "share", suites.KAFKA, "ShareFollow"),
    "librdkafka": partial(python, "", "confluent-share"),
}
# These deliver markers and aborted records to the application, from Kafka too.
WITHOUT_TRANSACTIONS = {"kafka-python-2", "kafka-go-0.4", "kafka-go-0.3"}
# This one advances only with a record. It repeats its fetch at a gap that ends the log or is longer than eight fetches.
ONLY_BY_RECORDS = {"kafka-go-0.3"}


class Follower:
    """A running program."""

    def __init__(self, process: subprocess.Popen[bytes], output: Path) -> None:
        self.process, self.output = process, output

    def delivered(self) -> dict[str, list[int]]:
        """The offsets that it has printed, by topic. Fails if it has exited or printed an error."""
        assert self.process.poll() is None, f"the client exited: {self.output.with_suffix('.err').read_text()[:1000]}"
        offsets: dict[str, list[int]] = {}
        for line in self.output.read_text().split("\n")[:-1]:
            topic, _, offset = line.partition(" ")
            assert offset.isdigit(), f"the client reports: {line}"
            offsets.setdefault(topic, []).append(int(offset))
        return offsets


@contextmanager
def following(command: Command, bootstrap: str, positions: Mapping[str, int], work: Path,
              group: str = "") -> Iterator[Follower]:
    """Runs a program, by default with a new group."""
    group = group or uuid.uuid4().hex
    env = {**os.environ, "OTTLA_BOOTSTRAP": bootstrap, "OTTLA_GROUP": group,
           "OTTLA_POSITIONS": " ".join(f"{topic}:{offset}" for topic, offset in positions.items())}
    output = work / f"{group}.out"
    with output.open("w") as out, output.with_suffix(".err").open("w") as err:
        process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=err)
    try:
        yield Follower(process, output)
    finally:
        process.kill()
        process.wait()
