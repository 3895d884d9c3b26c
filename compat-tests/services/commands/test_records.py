"""`ottla produce` and `ottla consume`, with confluent-kafka as the witness of what is stored and committed."""

import json
import os
import pty
import random
import select
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import NewPartitions, OffsetSpec

from harness.report import Report, Unavailable
from harness.waiting import LIMIT_S, until
from harness.web import Site

QUICK = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1",
         "transaction.state.log.num.partitions": "1"}
Process = subprocess.Popen[bytes]


def ends(site: Site, topic: str) -> list[int]:
    """The end offset of each partition."""
    count = len(site.admin().list_topics(topic, timeout=LIMIT_S).topics[topic].partitions)
    found = site.admin().list_offsets({TopicPartition(topic, index): OffsetSpec.latest() for index in range(count)})
    return [found[name].result(LIMIT_S).offset for name in sorted(found, key=lambda name: name.partition)]


def values(site: Site, topic: str) -> list[bytes | None]:
    """The values of a topic's records."""
    return [message.value() for message in site.consume(topic)]


def write(site: Site, topic: str, records: list[dict[str, Any]]) -> None:
    """Stores records that are given as the arguments of `Producer.produce`."""
    site.produce(topic, records, partitioner="murmur2", enable_idempotence=False)


def committed(site: Site, group: str, topic: str) -> int:
    """The offset of a group in partition 0; negative if it has none."""
    return site.committed_offsets(group, topic)[0]


@contextmanager
def running(site: Site, *words: str, stdout: Any = subprocess.PIPE) -> Iterator[Process]:
    """A command beside the case. It is killed at the end of the block."""
    command = [os.environ["OTTLA_BIN"], *words, "--command-config", str(site.client_properties())]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.PIPE, bufsize=0) as process:
        try:
            yield process
        finally:
            process.kill()


def line_of(stream: Any) -> bytes:
    """The next line of an unbuffered stream, without its end."""
    assert select.select([stream], [], [], LIMIT_S)[0], "no line came"
    return bytes(stream.readline().rstrip(b"\r\n"))


def send(process: Process, data: bytes) -> None:
    """Writes to the input of a command, and leaves it open."""
    assert process.stdin and process.stdin.write(data) == len(data)


def numbered(count: int) -> bytes:
    """The lines 0, 1, 2 and so on."""
    return "".join(f"{number}\n" for number in range(count)).encode()


def test_produce_lines(work: Path) -> None:
    """Keys, headers, tombstones and codecs; files as people save them; a line is sent without waiting for the next."""
    with Site(work) as site:
        for topic in ("keyed", "by-librdkafka"):
            site.create_topic(topic, 5)
        keys = [f"key-{number}" for number in range(40)]
        site.ottla("produce", "keyed", "-K", r"\t", "-H", "a=1=2", "-H", "a=",
                   given="".join(f"{key}\tv\tw\n" for key in keys).encode())
        headers = [("a", b"1=2"), ("a", b"")]
        write(site, "by-librdkafka", [{"key": key, "value": "v\tw", "headers": headers} for key in keys])
        ours, theirs = ([(it.partition(), it.key(), it.value(), it.headers()) for it in site.consume(topic)]
                        for topic in ("keyed", "by-librdkafka"))
        assert ours == theirs and len(ours) == 40
        site.ottla("produce", "new", "--key", "k", given=b"\xff\x00\xe9 \n")
        site.ottla("produce", "new", "--tombstones", given=b"gone\n")
        site.ottla("produce", "new", "--tombstones", "-K", ":", given=b"a:\n:b\n")
        site.ottla("produce", "new", "--exact", given=b"\n a \r\n")
        assert [(it.key(), it.value()) for it in site.consume("new")] == [
            (b"k", b"\xff\x00\xe9 "), (b"gone", None), (b"a", None), (b"", b"b"), (None, b""), (None, b" a \r")]
        saved = [text.encode(encoding) for text in ("one\nZoë\n", "one \r\n\r\nZoë\t")
                 for encoding in ("utf-8", "utf-8-sig", "utf-16")]
        for data, codec in zip(saved, ("none", "gzip", "snappy", "lz4", "zstd", "none")):
            (work / "saved.txt").write_bytes(data)
            site.ottla("produce", "saved", "--file", str(work / "saved.txt"), "--compression", codec)
        assert values(site, "saved") == [b"one", "Zoë".encode()] * 6
        assert site.ottla("consume", "saved", "--until", "end") == "one\nZoë\n" * 6
        site.create_topic("typed")
        with running(site, "produce", "typed") as producer:
            send(producer, b"a\n")
            until("the first line", lambda: ends(site, "typed") == [1])
            producer.send_signal(signal.SIGINT)
            assert producer.wait(LIMIT_S) == 130 and b"1 record was written" in line_of(producer.stderr)


def test_produce_errors(work: Path) -> None:
    """An error names its line and counts what is stored. Batches fit a small limit, also one that may not be seen."""
    with Site(work, settings={"auto.create.topics.enable": "false"}, secured=True) as site:
        for topic in ("small", "blind", "plain"):
            site.create_topic(topic, max_message_bytes="1000")
        site.create_topic("compacted", cleanup_policy="compact")
        site.allow("nobody", "WRITE", "TOPIC", "blind")
        for topic, user in (("small", "admin"), ("blind", "nobody")):
            said = site.ottla("produce", topic, user=user, given=numbered(500) + b"x" * 2000 + b"\nlater\n", code=1)
            assert "line 501: " in said and "max.message.bytes" in said and "500 records were written before" in said
            assert values(site, topic) == numbered(500).split()
        said = site.ottla("produce", "plain", "-K", ":", given=b"a:1\n\nb\nc:3\n", code=1)
        assert 'line 3: key separator ":" not found. 1 record was written before this line' in said, said
        said = site.ottla("produce", "plain", "--json", given=b'{"value":2}\n{"value":3,"vale":1}\n', code=1)
        assert 'line 2: unknown field "vale"' in said, said
        assert values(site, "plain") == [b"1", b"2"]
        lines = b'{"key":1,"value":1}\n' * 6 + b'{"value":2}\n{"key":1,"value":3}\n'
        said = site.ottla("produce", "compacted", "--json", given=lines, code=1)
        assert "line 7: " in said and "6 records were written before this line" in said, said
        assert ends(site, "compacted") == [6], said
        said = site.ottla("produce", "plain", user="reader", given=b"a\n", code=1)
        assert "AUTHORIZATION_FAILED" in said and ends(site, "plain") == [2], said
        assert "has 1 partition" in site.ottla("produce", "plain", "--partition", "1", given=b"a\n", code=1)
        assert "topic missing does not exist" in site.ottla("produce", "missing", given=b"a\n", code=1)
        assert "topic missing does not exist" in site.ottla("consume", "missing", code=1)
        assert "AUTHORIZATION_FAILED" in site.ottla("consume", "blind", "-b", user="nobody", code=1)


def test_json_loses_nothing(work: Path) -> None:
    """`consume --json | produce --json` makes a copy, and lines that people write keep their numbers."""
    with Site(work) as site:
        for topic, partitions in (("source", 3), ("copy", 3), ("narrow", 1)):
            site.create_topic(topic, partitions)
        fields = [None, b"", b"null", b"\xff\x00", 'Zoë "\\\n\x1b\u202e '.encode(), b'{"id": 9223372036854775807}']
        headers = [("b", None), ("a", b""), ("b", b"\xfe"), ("", b"text")]
        pairs = [(key, value) for key in fields for value in fields]
        now_ms = int(time.time() * 1000)
        write(site, "source", [{"key": key, "value": value, "headers": headers[:at % 5], "partition": at % 3,
                                "timestamp": now_ms - at * 7919 % 1000} for at, (key, value) in enumerate(pairs)])
        lines = site.ottla("consume", "source", "--until", "end", "--json")
        site.ottla("produce", "copy", "--json", given=lines.encode())
        source, copy = ([(it.partition(), it.timestamp(), it.key(), it.value(), it.headers()) for it in site.consume(t)]
                        for t in ("source", "copy"))
        assert source == copy and len(copy) == len(pairs)
        assert {"topic": "source", "partition": 0, "offset": 0, "timestamp": now_ms, "key": None, "value": None,
                "headers": []} in [json.loads(line) for line in lines.splitlines()]
        said = site.ottla("produce", "narrow", "--json", given=b'{"partition":2,"value":1}', code=1)
        assert "line 1: " in said and "--ignore-partitions" in said, said
        site.ottla("produce", "narrow", "--json", "--ignore-partitions", given=lines.encode())
        assert ends(site, "narrow") == [len(pairs)]
        site.ottla("produce", "typed", "--json", given=b'{"key":9223372036854775807, "value":{"a": 1.10}}')
        assert [(it.key(), it.value()) for it in site.consume("typed")] == [(b"9223372036854775807", b'{"a": 1.10}')]
        # confluent-kafka takes only text as the name of a header.
        odd = '"headers":[{"key_base64":"/w==","value":null}]}\n'
        site.ottla("produce", "typed", "--json", given=f'{{"value":1,{odd}'.encode())
        assert site.ottla("consume", "typed", "--last", "1", "--json").endswith(odd)


def test_consume_ranges(work: Path) -> None:
    """Offsets, times and the last records, also where transactions leave offsets without records."""
    with Site(work, settings=QUICK) as site:
        def read(*words: str, topic: str = "hours") -> str:
            return " ".join(site.ottla("consume", topic, *words).split())

        site.create_topic("hours", 2)
        now_ms = int(time.time() * 1000)
        times = [now_ms - (9 - at) * 3_600_000 - 1_800_000 for at in range(10)]
        write(site, "hours", [{"value": str(at), "partition": 0, "timestamp": ms} for at, ms in enumerate(times)])
        assert read("--from-beginning", "-n", "3") == "0 1 2"
        assert read("--from", "4", "--until", "7") == "4 5 6"
        assert read("--from", "-3h", "--to", "-1h") == "7 8"
        assert read("--from", f"@{times[8]}", "--until", "999") == "8 9"
        assert read("--from", "2999-01-01", "--until", "end") == ""
        assert read("--last", "2") == "8 9" and read("--last", "2", "--until", "5") == "3 4"
        assert read("--from", "8", "--timeout", "500ms") == "8 9"
        write(site, "hours", [{"key": "k", "partition": 1, "timestamp": 1_000, "headers": [("a", b"1"), ("b", None)]}])
        assert read("-p", "1", "--last", "5", "--keys", "--headers", "--offsets", "--timestamps", "--separator", "|") \
            == "1970-01-01T00:00:01Z|1:0|a=1,b=null|k|null"
        assert "partition 2 does not exist" in site.ottla("consume", "hours", "-p", "2", code=1)
        assert "--from yesterday: expected" in site.ottla("consume", "hours", "--from", "yesterday", code=2)
        site.create_topic("ledger")
        producer = Producer({**site.kafka(), "transactional.id": "teller"})
        producer.init_transactions(LIMIT_S)
        for batch, end in ((["a", "b"], producer.commit_transaction), (["x"] * 40, producer.abort_transaction),
                           (["open"], producer.flush)):
            producer.begin_transaction()
            for value in batch:
                producer.produce("ledger", value)
            producer.flush(LIMIT_S)
            end(LIMIT_S)
        assert read("--until", "end", topic="ledger") == "a b" and read("--last", "1", topic="ledger") == "b"
        assert read("--last", "2", "--isolation-level", "read_uncommitted", topic="ledger") == "x open"


def test_consume_ends(work: Path) -> None:
    """Signals, a closed pipe, a full disk and a terminal. A group gets only the offsets of what was printed."""
    with Site(work, settings=QUICK) as site:
        site.ottla("produce", "t", given=numbered(10))
        assert site.ottla("consume", "t", "-b", "-n", "4") == "0\n1\n2\n3\n"
        assert not site.admin().list_consumer_groups().result(LIMIT_S).valid
        assert site.ottla("consume", "t", "-b", "-n", "4", "--group", "g") == "0\n1\n2\n3\n"
        assert committed(site, "g", "t") == 4
        for words in (("--group", "g"), ("-b",)):
            with open("/dev/full", "wb") as full, running(site, "consume", "t", *words, stdout=full) as consumer:
                assert consumer.wait(LIMIT_S) == 1 and b"cannot write the output" in line_of(consumer.stderr)
        assert committed(site, "g", "t") == 4
        with running(site, "consume", "t", "--group", "g") as consumer:
            assert [line_of(consumer.stdout) for _ in range(6)] == numbered(10).split()[4:]
            consumer.terminate()
            assert consumer.wait(LIMIT_S) == 0
        assert committed(site, "g", "t") == 10
        assert not site.admin().describe_consumer_groups(["g"])["g"].result(LIMIT_S).members
        assert site.ottla("consume", "t", "--group", "g", "--timeout", "100ms") == ""
        with running(site, "consume", "t", "--last", "1", "--follow") as consumer:
            assert consumer.stdout and line_of(consumer.stdout) == b"9"
            consumer.stdout.close()
            assert consumer.wait(LIMIT_S) == 0 and line_of(consumer.stderr) == b""
        site.ottla("produce", "wide", given=(b"x" * 999 + b"\n") * 500)
        with running(site, "consume", "wide", "--until", "end") as consumer:
            assert line_of(consumer.stdout) == b"x" * 999
            consumer.send_signal(signal.SIGINT)
            assert consumer.wait(LIMIT_S) == 130
        write(site, "t", [{"value": b"\x1b[2J\xff\n\xc3\xa9"}])
        screen, terminal = pty.openpty()
        with open(screen, "rb", 0) as seen, open(terminal, "wb") as shown:
            with running(site, "consume", "t", "--last", "1", stdout=shown):
                assert line_of(seen) == r"\u{1b}[2J\xff\né".encode()
        with running(site, "consume", "t", "--last", "1") as consumer:
            assert line_of(consumer.stdout) == b"\x1b[2J\xff"


@pytest.mark.full
def test_consume_follows(work: Path) -> None:
    """A consumer and a producer go on through a restart; the consumer finds a new partition."""
    with Site(work) as site:
        site.create_topic("t")
        with running(site, "consume", "t", "-b") as consumer, running(site, "produce", "t", "-p", "0") as producer:
            send(producer, b"before\n")
            assert line_of(consumer.stdout) == b"before"
            site.node().kill()
            send(producer, b"during\n")
            site.node().start()
            assert line_of(consumer.stdout) == b"during"
            site.admin().create_partitions([NewPartitions("t", 2)])["t"].result(LIMIT_S)
            until("the new partition", lambda: len(site.admin().list_topics("t").topics["t"].partitions) == 2)
            site.ottla("produce", "t", "-p", "1", given=b"added\n")
            assert line_of(consumer.stdout) == b"added"
            consumer.send_signal(signal.SIGINT)
            assert consumer.wait(LIMIT_S) == 0


@pytest.mark.full
def test_records_through_failovers(work: Path) -> None:
    """Every line is stored and printed once, in the order of its key, while each of three nodes is killed."""
    with Site(work, nodes=3) as site:
        site.create_topic("t", 6)
        with running(site, "consume", "t", "-b", "-k") as consumer, running(site, "produce", "t", "-K\t") as source:
            for node in site.nodes:
                lines = [f"{number % 20}\t{node.port}-{number}".encode() for number in range(2000)]
                send(source, b"\n".join(lines[:1000]) + b"\n")
                node.kill()
                send(source, b"\n".join(lines[1000:]) + b"\n")
                printed = [line_of(consumer.stdout) for _ in lines]
                sent, got = (sorted(side, key=lambda line: line.split()[0]) for side in (lines, printed))
                assert got == sent
                node.start()
                until("all replicas in sync", lambda: all(
                    len(it.isrs) == 3 for it in site.admin().list_topics("t").topics["t"].partitions.values()))
        assert sum(ends(site, "t")) == 6000


@pytest.mark.full
def test_consume_beside_kcat(work: Path, report: Report) -> None:
    """Measures `ottla produce`, and `ottla consume` beside kcat. Both consumers must print the same lines."""
    if not shutil.which("kcat"):
        raise Unavailable("kcat is not installed")
    count, pool = int(os.environ.get("OTTLA_LINES", "3000000")), random.Random(1).randbytes(50_000).hex()
    lines = work / "lines.txt"
    with lines.open("w") as file:
        file.writelines(f"{number:08} {pool[number % 99_000:number % 99_000 + 90]}\n" for number in range(count))

    def measure(name: str, *command: str) -> list[bytes]:
        with (work / "printed.txt").open("wb") as printed:
            began = time.monotonic()
            subprocess.run(command, stdout=printed, timeout=10 * LIMIT_S, check=True)
            report.figure(name, round(count / (time.monotonic() - began)), "records/s")
        return sorted((work / "printed.txt").read_bytes().splitlines())

    with Site(work) as site:
        ottla, at = os.environ["OTTLA_BIN"], f"--bootstrap-server={site.bootstrap}"
        for codec in ("none", "zstd"):
            site.create_topic(codec, 6)
            measure(f"produce-{codec}", ottla, "produce", codec, "--file", str(lines), "-z", codec, at)
            # With its defaults, librdkafka rests for a second whenever its queue is full.
            kcat = ("kcat", "-Cq", "-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=2000000")
            theirs = measure(f"kcat-{codec}", *kcat, "-b", site.bootstrap, "-t", codec, "-c", str(count))
            assert measure(f"consume-{codec}", ottla, "consume", codec, "--until", "end", at) == theirs
            assert theirs == lines.read_bytes().splitlines()
            assert len(measure(f"consume-json-{codec}", ottla, "consume", codec, "--to", "end", "--json", at)) == count


def test_console_tools_differ(work: Path) -> None:
    """Where the `kafka-console-*` commands differ from Kafka's tools on purpose, and what they refuse by name."""
    with Site(work) as site:
        site.ottla("produce", "t", "--tombstones", given=b"k\n")
        consume = ("kafka-console-consumer", "--topic", "t", "--from-beginning", "--max-messages", "1")
        # Kafka's tool reads the four letters of null as a number.
        integer = "org.apache.kafka.common.serialization.IntegerDeserializer"
        assert site.ottla(*consume, "--value-deserializer", integer) == "null\n"
        for flag, word in (("--formatter-property", "print.keys"), ("--command-property", "group.protocol=consumer"),
                           ("--command-property", "no.such"), ("--formatter", "a.B"), ("--key-deserializer", "a.B")):
            assert word in site.ottla(*consume, flag, word, code=1)
        for flag, word in (("--reader-property", "parse.keys"), ("--command-property", "partitioner.class=a.B")):
            assert word in site.ottla("kafka-console-producer", "--topic", "t", flag, word, given=b"a\n", code=1)
        assert ends(site, "t") == [1]
        # Courses and scripts give these, and Kafka's tools take them.
        foreign = ("--formatter-property", "schema.registry.url=x")
        assert site.ottla(*consume, *foreign, "--command-property", "exclude.internal.topics=false") == "null\n"
        site.ottla("topics", "create", "turns", "-p", "3")
        in_turn = "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
        site.ottla("kafka-console-producer", "--topic", "turns", "--command-property", in_turn, "--reader-property",
                   "parse.key=true", "--reader-property", "acks=all", given=b"k\tv\n" * 7)
        assert ends(site, "turns") == [3, 2, 2]
