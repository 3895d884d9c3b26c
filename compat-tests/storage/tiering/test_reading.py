"""A topic of ten times its local retention is read from every store, through new leaders and a replaced node."""

import subprocess
import zlib
from pathlib import Path

from confluent_kafka import Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import ResourceType

from bed import (EARLIEST, EARLIEST_LOCAL, LARGEST_TIME, LATEST, LATEST_TIERED, OUT_OF_RANGE, PENDING_UPLOAD,
                 RECORD_BYTES, TIERED, Bed, tiered)
from harness import load, toolchain
from harness.waiting import LIMIT_S, until
from suites import KAFKA

HERE = Path(__file__).resolve().parent


def transact(bed: Bed, producer: Producer, rounds: int) -> None:
    """Transactions of 250 records, of which every third is aborted."""
    for number in range(rounds):
        commits = number % 3 != 1
        producer.begin_transaction()
        bed.write("t", 250, producer=producer, counts=commits)
        (producer.commit_transaction if commits else producer.abort_transaction)(LIMIT_S)


def read_by_time(bed: Bed) -> None:
    """Times in the tier, at the border and on the disk."""
    book, consumer = bed.books["t", 0], bed.strict_consumer()
    local = bed.offset("t", EARLIEST_LOCAL)
    border = sum(record.offset < local for record in book)
    for record in (book[0], book[1], book[333], book[border - 1], *book[border:][:1], book[-1]):
        assert bed.found("t", record.timestamp)[1:3] == (record.timestamp, record.offset), record[:2]
    assert bed.offset("t", book[-1].timestamp + 1_000_000) == -1
    (found,) = consumer.offsets_for_times([TopicPartition("t", 0, book[333].timestamp)], LIMIT_S)
    consumer.close()
    assert found.offset == book[333].offset
    bed.check("t", found.offset)


def read_with_java(bed: Bed) -> None:
    """From the start, and from a time."""
    jars, book = toolchain.java_jars(HERE.parents[1] / "java", KAFKA), bed.books["t", 0]
    command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars, str(HERE / "Read.java"),
               bed.bootstrap, "t", str(book[333].timestamp)]
    said = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=LIMIT_S, check=True).stdout
    lines = [f"record {offset} {timestamp} {zlib.crc32(value)}" for offset, timestamp, value in book + book[333:]]
    assert [line for line in said.splitlines() if line.startswith("record ")] == lines, "Java has read other records"


def whole_story(work: Path, kind: str) -> None:
    """One producer writes all along, so its state must reach every new leader."""
    with tiered(work, kind, 3) as bed:
        # A lookup by time also finds markers, which have the broker's time. So the records are later than those.
        bed.first_ms += 1_800_000
        bed.create("t")
        producer = bed.producer(transactional_id="writer")
        producer.init_transactions(LIMIT_S)
        transact(bed, producer, 6)
        bed.lead("t", bed.nodes[1])
        transact(bed, producer, 6)
        bed.await_tiered("t")
        assert bed.store.objects("packs")
        with bed.reading("t"):
            bed.lead("t", bed.nodes[0])
        read_by_time(bed)

        local = bed.offset("t", EARLIEST_LOCAL)
        bed.replace(bed.nodes[2])
        assert bed.offset("t", EARLIEST_LOCAL) >= local
        copied = bed.metric("kafka_server_brokertopicmetrics_replicationbytesin_total", bed.nodes[2])
        assert 0 < copied < 0.75 * bed.written * RECORD_BYTES, f"the new replica has copied the tier: {copied} bytes"
        transact(bed, producer, 3)
        bed.await_tiered("t")
        bed.check("t")
        read_by_time(bed)
        read_with_java(bed)
        assert bed.metric("kafka_server_brokertopicmetrics_remotefetchbytes_total") > 1_000_000
        assert bed.metric("kafka_server_brokertopicmetrics_remotelogsizebytes") > 3_000_000


def test_on_versitygw(work: Path) -> None:
    """A strict S3 server."""
    whole_story(work, "versitygw")


def test_on_moto(work: Path) -> None:
    """A second one."""
    whole_story(work, "moto")


def test_on_a_folder(work: Path) -> None:
    """One folder for all nodes."""
    whole_story(work, "folder")


def test_special_offsets(work: Path) -> None:
    """ListOffsets as Kafka answers it, each offset with the leader epoch of its record."""
    def offsets(topic: str) -> list[int]:
        return [bed.offset(topic, which) for which in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD, LATEST)]

    with tiered(work, "folder") as bed:
        bed.create("plain", {})
        bed.write("plain", 10)
        assert offsets("plain") == [0, 0, -1, -1, 10], offsets("plain")
        bed.create("t")
        assert offsets("t") == [0, 0, -1, 0, 0], offsets("t")
        bed.write("t", 100)
        # The largest timestamp is then in the tier only.
        bed.first_ms -= 30_000
        bed.write("t")
        bed.await_tiered("t")
        first_epoch = bed.found("t", LATEST).epoch
        bed.restart()
        bed.write("t", 50)
        bed.await_uploaded("t")
        last_epoch, now = bed.found("t", LATEST).epoch, offsets("t")
        assert last_epoch > first_epoch and 1000 < now[1] < 2100 and now == [0, now[1], 2149, 2150, 2150], now
        epochs = [bed.found("t", which).epoch for which in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, LARGEST_TIME, 0)]
        assert epochs == [first_epoch, first_epoch, last_epoch, first_epoch, first_epoch], epochs
        assert bed.found("t", LARGEST_TIME)[1:3] == (bed.books["t", 0][99].timestamp, 99)

        bed.delete_records("t", 505)
        assert offsets("t")[0] == bed.offset("t", 0) == bed.fetch("t", 505)["log_start_offset"] == 505
        assert bed.fetch("t", 504)["error_code"] == bed.fetch("t", 2151)["error_code"] == OUT_OF_RANGE
        bed.check("t")


def test_share_group(work: Path) -> None:
    """A member gets every record that is only in the tier, once."""
    def has_all() -> bool:
        got.extend((message.offset(), message.value()) for message in member.poll(0.2))
        return len(got) >= len(bed.books["t", 0])

    got: list[tuple[int, bytes]] = []
    names = ("num.partitions", "replication.factor", "min.isr")
    state = {f"share.coordinator.state.topic.{name}": "1" for name in names}
    with tiered(work, settings=state) as bed:
        bed.fill("t")
        bed.proxy.delay_s = 0.05
        load.alter(bed.bootstrap, ResourceType.GROUP, "queue", {"share.auto.offset.reset": "earliest"})
        with ShareConsumer({"bootstrap.servers": bed.bootstrap, "group.id": "queue"}) as member:
            member.subscribe(["t"])
            until("the member has all records", has_all)
        assert got == [(record.offset, record.value) for record in bed.books["t", 0]], "other records, or some twice"


def test_retention_covers_both_tiers(work: Path) -> None:
    """By size and by time; the objects go, too."""
    with tiered(work, "folder") as bed:
        bed.create("t", {**TIERED, "retention.bytes": "3000000"})
        for _round in range(5):
            bed.write("t", 1000)
            bed.await_uploaded("t")
        until("the start rises", lambda: bed.offset("t", EARLIEST) >= 1000)
        bed.await_rounds()
        start = bed.offset("t", EARLIEST)
        assert start <= 2100, f"less than retention.bytes is left behind offset {start}"
        bed.forget("t", start)
        bed.check("t")
        bed.alter("t", {"retention.ms": "1000"})
        until("all has expired", lambda: bed.offset("t", EARLIEST) == 5000)
        bed.await_gone("t")
