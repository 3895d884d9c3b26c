"""What the cases share: the commands as docs/migrate/import-export.md prints them, Ottla on Kafka's settings, and
dumps."""

import hashlib
import os
import re
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import old_kafka
from harness.broker import Broker, Target
from harness.cluster import Node
from harness.old_kafka import KafkaCluster, log_dirs
from harness.waiting import LIMIT_S, until

NEWEST = old_kafka.VERSIONS[-1]
PAGE = Path(__file__).resolve().parents[3] / "docs" / "migrate" / "import-export.md"
# The paths of the page.
KAFKA, OTTLA, BACK, SETTINGS = "/var/lib/kafka", "/var/lib/ottla", "/var/lib/kafka-again", "server.properties"
Record = tuple[int, int, Any, Any]


def printed(beginning: str, paths: Mapping[str, Iterable[object]]) -> list[str]:
    """The first command of the page that begins so, with other paths."""
    line = next(line for line in PAGE.read_text().splitlines() if line.startswith(f"ottla {beginning} "))
    return [os.environ["OTTLA_BIN"], *(str(it) for word in line.split()[1:] for it in paths.get(word, [word]))]


def importing(sources: Iterable[Path], settings: Path, target: Path) -> list[str]:
    """The command that imports."""
    return printed("import", {KAFKA: sources, SETTINGS: [settings], OTTLA: [target]})


def exporting(sources: Iterable[Path], settings: Path, target: Path) -> list[str]:
    """The command that exports."""
    return printed("export", {OTTLA: sources, SETTINGS: [settings], BACK: [target]})


def run(command: list[str], code: int = 0, says: str = "") -> str:
    """Runs a command, which must end with `code` and say `says`. Returns all that it printed."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=5 * LIMIT_S,
                          check=False)
    assert done.returncode == code and says in done.stdout, f"{command[1]}: code {done.returncode}: {done.stdout}"
    return done.stdout


def verify(directory: Path) -> str:
    """What `ottla verify` counts in a sound directory."""
    return run([os.environ["OTTLA_BIN"], "verify", str(directory)], says="sound").splitlines()[-1]


def settings_of(node: Broker) -> Path:
    """The server.properties of a Kafka node."""
    return node.data / "server.properties"


def quorum_settings(node: Node, work: Path, is_static: bool) -> Path:
    """What an export needs of the settings of a Kafka node that has not started yet."""
    file, address = work / "export.properties", f"{node.host}:{node.controller_port}"
    file.write_text("node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n"
                    f"listeners=PLAINTEXT://{node.bootstrap},CONTROLLER://{address}\n"
                    + (f"controller.quorum.voters=1@{address}\n" if is_static else ""))
    return file


def identity(directory: Path, key: str) -> str:
    """A value of its meta.properties."""
    return (directory / "meta.properties").read_text().split(f"{key}=")[1].split()[0]


class DynamicKafka(KafkaCluster):
    """One node with its voters in the log, as Kafka 4 is set up by default."""

    @property
    def voters(self) -> str:
        directory = log_dirs(self.node(1))[0]
        return f"{super().voters}:{identity(directory, 'directory.id') if directory.exists() else 'B' * 21 + 'A'}"


def zookeeper_of(kafka: KafkaCluster) -> Broker:
    assert kafka.zookeeper
    return kafka.zookeeper


@contextmanager
def running(kafka: KafkaCluster) -> Iterator[None]:
    """Starts Kafka, and stops it in good order."""
    with kafka:
        yield
        kafka.stop()


class _SameSettings(Target):
    """Starts Ottla as the page says. Only its own ports are moved out of the way."""

    def command(self, broker: Any) -> list[str]:
        own = [f"ottla.metrics.listener={broker.host}:{broker.second_port}", "ottla.console.listener="]
        return [*printed("--config", {SETTINGS: [Path(self.program)], OTTLA: [broker.data]}),
                *(word for setting in own for word in ("--override", setting))]


def successor(node: Broker, name: str = "ottla") -> Broker:
    """Ottla with the settings and the address of a Kafka node, and a data directory of its own."""
    broker = Broker(_SameSettings("ottla", str(settings_of(node))), node.work, name=name)
    broker.port = node.port
    return broker


def digest(*folders: Path) -> dict[Path, str]:
    """Every file and folder below these."""
    paths = [path for folder in folders for path in folder.rglob("*")]
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "" for path in paths}


def dump(*folders: Path) -> dict[str, list[str]]:
    """The batches of each partition as kafka-dump-log prints them, without their positions in files."""
    logs = [log for folder in folders for log in sorted(folder.glob("*/*.log"))
            if log.parent.name[-1].isdigit() and log.parent.name != "__cluster_metadata-0"]
    batches: dict[str, list[str]] = {}
    of_log: list[str] = []
    for line in old_kafka.tool(NEWEST, "kafka-dump-log", "--files", ",".join(map(str, logs))).splitlines():
        if line.startswith("Dumping "):
            of_log = batches.setdefault(Path(line.removeprefix("Dumping ")).parent.name, [])
        elif line.startswith("baseOffset"):
            of_log.append(re.sub(r" position: \d+", "", line))
    assert any(batches.values()), f"kafka-dump-log shows no batch in {folders}"
    return batches


def create(bootstrap: str, name: str, partitions: int, settings: Mapping[str, str] | None = None) -> None:
    """Creates a topic with the default number of replicas."""
    client = {"bootstrap.servers": bootstrap}
    # Kafka 2.8 answers before it knows its controller, and a client does not ask again.
    until("a controller", lambda: AdminClient(client).list_topics(timeout=LIMIT_S).controller_id >= 0)
    admin = AdminClient(client)
    admin.create_topics([NewTopic(name, partitions, config=dict(settings or {}))])[name].result(LIMIT_S)


def write(bootstrap: str, topic: str, records: Iterable[tuple[int, bytes | None, bytes]],
          settings: Mapping[str, Any] | None = None) -> None:
    """Writes records of partition, key and value, and waits until all are acknowledged."""
    failures: list[KafkaError] = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.size": 16384,
                         "delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error),
                         **(settings or {})})
    for count, (partition, key, value) in enumerate(records, 1):
        producer.produce(topic, value, key, partition)
        if count % 50_000 == 0:
            producer.flush(LIMIT_S)
    assert producer.flush(LIMIT_S) == 0 and not failures, failures[:1]


def read(bootstrap: str, topic: str, partitions: int) -> list[Record]:
    """Partition, offset, key and value of all records of a topic, sorted."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False,
                         "enable.partition.eof": True, "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition(topic, index, -2) for index in range(partitions)])
    records: list[Any] = []
    ended = set()

    def is_read() -> bool:
        for message in consumer.consume(100_000, 0.2):
            error = message.error()
            if error is None:
                records.append((message.partition(), message.offset(), message.key(), message.value()))
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
        return len(ended) == partitions

    until(f"the end of {topic}", is_read)
    consumer.close()
    return sorted(records)
