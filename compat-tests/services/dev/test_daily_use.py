"""`ottla dev` for daily work: data that is kept, a seed directory, and an address for containers."""

import json
import re
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer, ShareConsumer
from confluent_kafka.admin import AdminClient
from running import Dev, dev, http, ottla

from harness.broker import free_ports
from harness.waiting import LIMIT_S, until

PAYMENT = {"type": "record", "name": "Payment", "fields": [
    {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}]}
SEED = {
    "README.txt": "Not a seed file.",
    "payments.properties": "partitions = 3\ncleanup.policy=compact \nretention.ms=7d\n",
    "payments-value.avsc": json.dumps(PAYMENT),
    "payments.jsonl": '{"key": "p-1", "value": {"amount": 12.50}}\n\n{"key": "p-2", "value": {"amount": "7"}}\n',
    "orders-value.proto": 'syntax = "proto3"; import "common/money.proto"; message Order { Money total = 1; }',
    "common/money.proto": 'syntax = "proto3"; message Money { int64 cents = 1; }',
    "orders.txt": '{"total": {"cents": 250}}',
    "notes-value.schema.json": '{"type": "object"}',
    "greetings.txt": "hello\nZoë\n",
}


@contextmanager
def kept(work: Path, *words: str, ending: int = signal.SIGTERM) -> Iterator[Dev]:
    """A cluster in `work/data`, which ends by this signal."""
    running = Dev(work, "--data-dir", str(work / "data"), *words)
    try:
        yield running
    finally:
        running.process.send_signal(ending)
        running.process.communicate(timeout=LIMIT_S)
    assert running.process.returncode == (-ending if ending == signal.SIGKILL else 0)


def seeded(work: Path, files: dict[str, str], encoding: str = "utf-8", newline: str = "\n") -> str:
    for name, text in files.items():
        (work / "seed" / name).parent.mkdir(parents=True, exist_ok=True)
        (work / "seed" / name).write_text(text, encoding, newline=newline)
    return str(work / "seed")


def command(broker: Dev, *words: str) -> str:
    done = ottla(broker.directory.parent, *words, "--bootstrap-server", broker.addresses["bootstrap_servers"])
    assert done.returncode == 0, done.stderr
    return done.stdout


def values(broker: Dev, topic: str) -> list[str]:
    return sorted(command(broker, "consume", topic, "--until", "end", "--decode").splitlines())


@pytest.mark.parametrize("nodes", ["1", "3"])
def test_kept_data(work: Path, nodes: str) -> None:
    """Records, schemas and offsets survive an exit and a kill, although every port changes."""
    with kept(work, "--nodes", nodes, "t") as first:
        assert first.send("t", "one") is None
        assert command(first, "consume", "t", "--group", "g", "--from-beginning", "--max-messages", "1") == "one\n"
        assert http("POST", first.addresses["registry_url"] + "/subjects/s/versions", {"schema": '"int"'})[0] == 200
        busy = ottla(work, "dev", "--free-ports", "--data-dir", str(work / "data"))
        assert busy.returncode == 2 and "another `ottla dev` is using" in busy.stderr
    mistaken = ottla(work, "backup", "copy", "--data-dir", str(work / "data"))
    assert mistaken.returncode == 2 and "belongs to `ottla dev`" in mistaken.stderr
    with kept(work, "t", ending=signal.SIGKILL) as second:
        assert len(second.addresses["nodes"]) == int(nodes)
        assert second.send("t", "two") is None
    with kept(work, "t:5") as third:
        assert third.read("t", "two", "g") == ["two"]
        assert values(third, "t") == ["one", "two"] and len(third.leaders("t")) == 1
        assert json.loads(http("GET", third.addresses["registry_url"] + "/subjects")[1]) == ["s"]
    resized = ottla(work, "dev", "--free-ports", "--data-dir", str(work / "data"), "--nodes", "2")
    assert resized.returncode == 2 and f"was created with --nodes {nodes}" in resized.stderr


def test_abrupt_stop_skips_the_controlled_shutdown(work: Path) -> None:
    with kept(work, "--nodes", "3", "t") as cluster:
        for node, flags in (("3", ["--abrupt"]), ("2", [])):
            cluster.fault("stop-node", node, *flags)
            cluster.fault("start-node", node)
    metadata = ottla(work, "dump", "--metadata", str(work / "data" / "node-2")).stdout
    assert set(re.findall(r"BrokerId\((\d)\), [^}]*shutting_down: Some\(true\)", metadata)) == {"2"}


def test_kept_data_takes_no_other_directory(work: Path) -> None:
    (work / "meta.properties").write_text("node.id=1\n")
    done = ottla(work, "dev", "--free-ports", "--data-dir", str(work))
    assert done.returncode == 2 and "is not empty" in done.stderr
    assert [path.name for path in work.iterdir()] == ["meta.properties"]


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-16", "\r\n")], ids=["clean", "windows"])
def test_seed(work: Path, encoding: str, newline: str) -> None:
    with dev(work, "--seed", seeded(work, SEED, encoding, newline), "greetings:2", "other") as broker:
        assert values(broker, "payments") == ['{"amount":12.50}', '{"amount":7.00}']
        assert values(broker, "orders") == ['{"total":{"cents":250}}']
        assert values(broker, "greetings") == ["Zoë", "hello"]
        assert [len(broker.leaders(topic)) for topic in ("payments", "greetings", "other")] == [3, 2, 1]
        assert "cleanup.policy=compact" in command(broker, "topics", "--describe", "--topic", "payments")
        subjects = json.loads(http("GET", broker.addresses["registry_url"] + "/subjects")[1])
        assert subjects == ["common/money.proto", "notes-value", "orders-value", "payments-value"]


def test_seed_twice(work: Path) -> None:
    """A load that failed is repeated with the corrected schema, and one that succeeded is not repeated."""
    broken = {**SEED, "payments-value.avsc": json.dumps({**PAYMENT, "fields": [{"name": "amount", "type": "double"}]})}
    failed = ottla(work, "dev", "--free-ports", "--data-dir", str(work / "data"), "--seed", seeded(work, broken))
    assert (failed.returncode, failed.stdout) == (1, "")
    assert "payments.jsonl: line 3" in failed.stderr and "/amount" in failed.stderr, failed.stderr
    for _ in range(2):
        with kept(work, "--seed", seeded(work, SEED)) as broker:
            assert [len(values(broker, topic)) for topic in ("greetings", "orders", "payments")] == [2, 1, 2]


def test_seed_keeps_old_records(work: Path) -> None:
    """The topic `limited` shows that retention has run."""
    old = '{"timestamp": 1500000000000, "value": "old"}\n'
    files = {"kept.jsonl": old, "limited.jsonl": old, "limited.properties": "retention.ms=7d"}
    retention = ["-o", "log.retention.check.interval.ms=100", "-o", "log.initial.task.delay.ms=0"]
    with dev(work, "--seed", seeded(work, files), *retention) as broker:
        until("retention deletes the record", lambda: not values(broker, "limited"))
        assert values(broker, "kept") == ["old"]


def test_seed_of_a_queue(work: Path) -> None:
    """ACLs and replicas do not prevent a directory for production from being used."""
    files = {"jobs.txt": "first", "groups/workers.properties": "share.auto.offset.reset=earliest",
             "jobs.properties": "replication.factor=3\nmin.insync.replicas=2",
             "acls.json": '[{"principal": "User:a", "operation": "all", "resource_type": "cluster"}]'}
    with dev(work, "--seed", seeded(work, files)) as broker:
        settings = {"bootstrap.servers": broker.addresses["bootstrap_servers"], "group.id": "workers"}
        with ShareConsumer(settings) as worker:
            worker.subscribe(["jobs"])
            assert [job.value() for job in until("a job", lambda: list(worker.poll(0.2)))] == [b"first"]


def test_seed_beside_a_running_application(work: Path) -> None:
    """A producer that keeps reconnecting does not create the topic before the seed does."""
    (port,) = free_ports(1)
    files = {"z.properties": "partitions=3", **{f"t{number}.txt": "v" for number in range(30)}}
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0, "reconnect.backoff.ms": 1,
                         "reconnect.backoff.max.ms": 1, "retry.backoff.ms": 5, "retry.backoff.max.ms": 5})
    producer.produce("z", "early")
    with dev(work, "--port", str(port), "--seed", seeded(work, files)) as broker:
        assert producer.flush(LIMIT_S) == 0
        assert (len(broker.leaders("z")), values(broker, "z")) == (3, ["early"])


@pytest.mark.parametrize(("files", "code", "said"), [
    ({"README.md": ""}, 2, "has no seed files"),
    ({"orders.json": "[]"}, 2, "orders.json: cannot tell whether"),
    ({"t.properties": "\npartitions=many"}, 2, "t.properties: line 2: invalid value"),
    ({"t.txt": "a", "t.jsonl": ""}, 2, "already has this topic's records"),
    ({"a b.txt": "a"}, 2, "a b.txt: invalid topic name"),
    ({"t.properties": "retension.ms=1"}, 1, "t.properties: line 1: cannot create topic t"),
    ({"t-value.avsc": '{"type": "reckord"}'}, 1, "t-value.avsc: cannot register subject t-value"),
], ids=["empty", "json", "partitions", "twice", "name", "setting", "schema"])
def test_wrong_seed(work: Path, files: dict[str, str], code: int, said: str) -> None:
    done = ottla(work, "dev", "--free-ports", "--seed", seeded(work, files))
    assert (done.returncode, done.stdout) == (code, "") and said in done.stderr, done.stderr


def listens(host: str, address: str) -> bool:
    with socket.socket() as client:
        return client.connect_ex((host, int(address.rsplit(":")[-1].split("/")[0]))) == 0


def test_advertise(work: Path) -> None:
    """127.0.0.2 stands for the bridge of the containers. Each kind of client is told addresses that it can reach."""
    with dev(work, "--nodes", "3", "t:3", "--advertise", "127.0.0.2", "--bind", "127.0.0.2") as broker:
        inside: dict[str, Any] = broker.addresses["advertised"]
        settings = {"bootstrap.servers": inside["bootstrap_servers"].split(",")[0]}
        for admin, host in ((AdminClient(settings), "127.0.0.2"), (broker.admin(), "127.0.0.1")):
            assert [node.host for node in admin.list_topics(timeout=LIMIT_S).brokers.values()] == [host] * 3
        assert broker.send("t", "from a container", settings) is None
        assert http("POST", inside["registry_url"] + "/subjects/s-value/versions", {"schema": '"int"'})[0] == 200
        assert "t" in json.loads(http("GET", inside["rest_url"] + "/topics")[1])
        assert command(broker, "schemas", "list") == "s-value\n"
        assert values(broker, "t") == ["from a container"]
        closed = ("bootstrap_servers", "console_url", "faults_url", "metrics_url")
        assert not any(listens("127.0.0.2", broker.addresses[name]) for name in closed)
    for wrong in ("0.0.0.0", "host:9092", "a,b"):
        assert ottla(work, "dev", "--free-ports", "--advertise", wrong).returncode == 2
