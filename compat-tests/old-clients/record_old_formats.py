"""Has a real Kafka 2.8 write the segments of src/records/old_formats, and its consumer print them.

Run it by hand, with the packages of ../kafka-python/requirements.txt and compat-tests in PYTHONPATH.
"""

import shutil
import tempfile
from pathlib import Path

from harness.old_kafka import KafkaCluster, log_dirs
from harness.waiting import until
from kafka import KafkaProducer  # type: ignore[attr-defined]  # mypy finds compat-tests/kafka

OUT = Path(__file__).resolve().parents[2] / "src" / "records" / "old_formats"
V0, V1, V2 = "0.9.0", "0.10.2", "2.8"
TIME_MS = 1_700_000_000_000
Record = tuple[bytes | None, bytes | None, int]


def configure(kafka: KafkaCluster, topic: str, setting: str) -> None:
    """Changes a setting of a topic."""
    kafka.tool("kafka-configs", "--bootstrap-server", kafka.bootstrap, "--alter", "--topic", topic, "--add-config",
               setting)


def send(kafka: KafkaCluster, topic: str, codec: str | None, records: list[Record]) -> None:
    """Sends one batch of v2, which the broker converts to the format of the topic."""
    producer = KafkaProducer(bootstrap_servers=kafka.bootstrap, compression_type=codec, linger_ms=5000,
                             enable_idempotence=False)
    sent = [producer.send(topic, key=key, value=value, timestamp_ms=time_ms) for key, value, time_ms in records]
    producer.flush()
    for future in sent:
        future.get()
    producer.close()


def fill(kafka: KafkaCluster, topic: str, formats: list[str], setting: str) -> int:
    """Creates a topic with three records for each format and codec. Returns their number."""
    kafka.tool("kafka-topics", "--bootstrap-server", kafka.bootstrap, "--create", "--topic", topic, "--config", setting,
               "--config", "retention.ms=-1")
    for version in formats:
        configure(kafka, topic, f"message.format.version={version}")
        for codec in (None, "gzip", "snappy", "lz4"):
            name = f"{version}-{codec}".encode()
            first_key = b"first-" + name if topic == "compacted" else None
            send(kafka, topic, codec, [(first_key, b"ab" * 20, TIME_MS + 5), (b"middle", b"", TIME_MS + 9),
                                       (name, name, TIME_MS)])
    return 12 * len(formats)


def keep(kafka: KafkaCluster, topic: str, count: int) -> None:
    """Keeps the first segment of a topic, and what the consumer prints of its `count` records."""
    shutil.copy(log_dirs(kafka.node(1))[0] / f"{topic}-0" / f"{0:020}.log", OUT / f"{topic}.segment")
    shown = [word for what in ("timestamp", "offset", "key") for word in ("--property", f"print.{what}=true")]
    printed = kafka.tool("kafka-console-consumer", "--bootstrap-server", kafka.bootstrap, "--topic", topic,
                         "--partition", 0, "--offset", "earliest", "--max-messages", count, *shown)
    (OUT / f"{topic}.txt").write_text(printed)


def record(kafka: KafkaCluster) -> None:
    """Writes all files."""
    keep(kafka, "mixed", fill(kafka, "mixed", [V0, V1, V2], "cleanup.policy=delete"))
    keep(kafka, "appended", fill(kafka, "appended", [V1], "message.timestamp.type=LogAppendTime"))
    count = fill(kafka, "compacted", [V0, V1], "cleanup.policy=compact")
    send(kafka, "compacted", None, [(b"middle", None, TIME_MS)])
    configure(kafka, "compacted", "segment.ms=1")
    send(kafka, "compacted", None, [(b"next segment", b"", TIME_MS + 1000)])
    cleaned = log_dirs(kafka.node(1))[0] / "cleaner-offset-checkpoint"
    until("compaction", lambda: "compacted 0" in cleaned.read_text())
    keep(kafka, "compacted", count * 2 // 3 + 1)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        with KafkaCluster(Path(work), "2.8.2", settings={"log.cleaner.backoff.ms": "200"}) as cluster:
            record(cluster)
