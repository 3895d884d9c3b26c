"""docs/operate/backup.md on clusters: `ottla verify` on every kind of node, and `ottla restore-topic` with
librdkafka."""

import fcntl
import hashlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclOperation, AclPermissionType, AdminClient, ConfigResource,
                                   ResourcePatternType, ResourceType)

from harness import load
from harness.broker import Broker, Target, free_ports
from harness.cli import combined_output, ottla
from harness.cluster import CLUSTER_ID, Cluster
from harness.fixture import ClusterFixture, produce_all
from harness.operated import OperatedCluster
from harness.raw_client import RawClient
from harness.sick_disk import flip_bit
from harness.stores import SECRET, Stores
from harness.waiting import LIMIT_S, until

# No broker is fenced and none leaves an ISR because the machine is busy.
PATIENT = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000",
           "transaction.state.log.num.partitions": "1", "log.cleaner.backoff.ms": "100"}
Record = tuple[int, int, Any, Any, Any, tuple[int, int]]


def command(*arguments: object) -> list[str]:
    """The program with these arguments."""
    return [os.environ["OTTLA_BIN"], *map(str, arguments)]


def back_up(nodes: list[Any], folder: Path) -> list[Path]:
    """A backup of each node."""
    for node in nodes:
        ottla("backup", "--data-dir", node.data, folder / node.data.name)
    return [folder / node.data.name for node in nodes]


def digest(folder: Path) -> dict[Path, str]:
    """Every file below a folder."""
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.rglob("*") if path.is_file()}


class Topics(ClusterFixture):
    """Adds what a restore of a topic must bring back."""

    def delete(self, name: str) -> None:
        self.admin().delete_topics([name])[name].result(LIMIT_S)
        nodes = [AdminClient({**self.kafka(), "bootstrap.servers": node}) for node in self.bootstrap.split(",")]
        until(f"{name} is gone", lambda: all(name not in node.list_topics(timeout=LIMIT_S).topics for node in nodes))

    def delete_records(self, name: str, partition: int, before: int) -> None:
        for deleted in self.admin().delete_records([TopicPartition(name, partition, before)]).values():
            deleted.result(LIMIT_S)

    def exists(self, name: str) -> bool:
        return name in self.admin().list_topics(timeout=LIMIT_S).topics

    def replicas(self, name: str) -> list[list[int]]:
        return [partition.replicas for partition in self.partitions(name)]

    def own_settings(self, name: str) -> dict[str, str]:
        resource = ConfigResource(ResourceType.TOPIC, name)
        entries = self.admin().describe_configs([resource])[resource].result(LIMIT_S)
        return {key: entry.value for key, entry in entries.items() if entry.source == 1}

    def commit(self, group: str, name: str, offsets: dict[int, int]) -> None:
        places = [TopicPartition(name, index, offset, f"note {offset}") for index, offset in offsets.items()]
        load.commit_offsets(self.admin(), group, places)

    def committed(self, group: str) -> dict[tuple[str, int], tuple[int, str]]:
        found = self.admin().list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(LIMIT_S)
        return {(place.topic, place.partition): (place.offset, place.metadata) for place in found.topic_partitions}

    def read(self, name: str, isolation: str = "read_committed") -> list[Record]:
        """Every record that a consumer gets, with all that it sees of it."""
        return [(it.partition(), it.offset(), it.key(), it.value(), it.headers(), it.timestamp())
                for it in self.consume(name, isolation_level=isolation)]

    def state(self, name: str) -> tuple[Any, ...]:
        """All that a restore has to bring back."""
        replicas = [len(nodes) for nodes in self.replicas(name)]
        return replicas, self.own_settings(name), load.watermarks(self.bootstrap, name, len(replicas)), self.read(name)


def send(producer: Producer, name: str, partition: int, numbers: range, keys: int = 1000) -> None:
    """Records with keys, headers and timestamps of their own; some have no value. Waits for their acknowledgement."""
    produce_all(producer, name, ({"key": f"key {n % keys}", "value": None if n % 11 == 5 else f"value {n}",
                                  "partition": partition, "timestamp": int(time.time() * 1000) - n,
                                  "headers": [("n", str(n).encode()), ("none", None)]} for n in numbers))


def verify_all(cluster: Cluster, work: Path) -> None:
    """Every node and its backup is sound; a wrong identity or a changed byte is found."""
    topics = Topics(",".join(node.bootstrap for node in cluster.nodes if "broker" in node.settings["process.roles"]))
    topics.create_topic("t", 1, 3)
    send(topics.producer(), "t", 0, range(100))
    backups = back_up(cluster.nodes, work / "backups")
    restore = ("--topic", "t", "--as", "copy", "--bootstrap-server", topics.bootstrap)
    ottla("restore-topic", backups[-1], *restore, code=1, says="add a controller's backup")
    ottla("restore-topic", *backups, *restore, says="100 records")
    cluster.nodes[-1].stop()
    cluster.kill()
    for folder in backups + [node.data for node in cluster.nodes]:
        ottla("verify", folder, says="sound: ")
    for node in cluster.voting[:3]:
        file = node.data / "meta.properties"
        text = file.read_text()
        wrong = {"cluster.id": "another", "node.id": "9"}
        if "broker" in node.settings["process.roles"]:
            wrong |= {"node.id": str(node.number % 3 + 1), "directory.id": "AAAAAAAAAAAAAAAAAAAQAA"}
        for key, value in wrong.items():
            file.write_text(re.sub(f"{key}=.*", f"{key}={value}", text))
            ottla("verify", node.data, code=1, says=f"{key} is {value}, but the cluster metadata has")
        file.write_text(text)
    for backup in backups[1:3]:
        (values,) = (path for path in backup.rglob("*.values") if b"value 42" in path.read_bytes())
        for found in re.finditer(b"value 42", values.read_bytes()):
            flip_bit(values, found.end() - 1)
        ottla("verify", backup, code=1, says="damaged: ")


@pytest.mark.case_name("verify-static")
def test_verify_static(work: Path) -> None:
    """Static voters, of which one is no broker, and a broker that is no controller."""
    cluster = Cluster(work, 3, PATIENT, brokers=1)
    cluster.node(1).settings["process.roles"] = "controller"
    with cluster:
        verify_all(cluster, work)


@pytest.mark.case_name("verify-dynamic")
def test_verify_dynamic(work: Path) -> None:
    """Dynamic voters, and a controller that only observes."""
    cluster = Cluster(work, 4, PATIENT)
    cluster.dynamic = True
    cluster.node(4).settings["process.roles"] = "controller"
    voters = ",".join(f"{voter}:{ottla('storage', 'random-uuid').strip()}" for voter in cluster.voters.split(",")[:3])
    for node in cluster.nodes:
        cluster.format(node, f"--initial-controllers={voters}" if node.number < 4 else "--no-initial-controllers")
    with cluster:
        verify_all(cluster, work)


def fill_with_everything(topics: Topics) -> None:
    """`orders` has deleted records, transactions and an empty partition; `latest` is compacted, with LogAppendTime."""
    topics.create_topic("orders", 4, 2, {"retention.ms": "987654321", "min.insync.replicas": "1"})
    for number, codec in enumerate(("none", "gzip", "snappy", "lz4", "zstd")):
        send(topics.producer(compression_type=codec, linger_ms=200, enable_idempotence=True), "orders", 0,
             range(number * 50, number * 50 + 50))
    send(topics.producer(), "orders", 2, range(30))
    topics.delete_records("orders", 0, 73)
    topics.delete_records("orders", 2, 30)
    producer = topics.producer(transactional_id="ends")
    producer.init_transactions(LIMIT_S)
    for number, commits in enumerate((False, True, False, True, False)):
        producer.begin_transaction()
        send(producer, "orders", 1, range(number * 10, number * 10 + 10))
        (producer.commit_transaction if commits else producer.abort_transaction)(LIMIT_S)
    until("the last marker", lambda: load.watermarks(topics.bootstrap, "orders", 2)[1] == (0, 55))
    topics.create_topic("latest", 1, 3, {"cleanup.policy": "compact,delete", "message.timestamp.type": "LogAppendTime",
                                         "max.compaction.lag.ms": "200", "min.cleanable.dirty.ratio": "0"})
    producer = topics.producer()
    send(producer, "latest", 0, range(200), keys=150)
    topics.delete_records("latest", 0, 3)

    def is_compacted() -> bool:
        send(producer, "latest", 0, range(140, 141))
        return topics.read("latest")[0][1] >= 50

    until("compaction", is_compacted)
    # Nothing changes from here on, and its start cannot be set by DeleteRecords.
    load.alter_topic(topics.bootstrap, "latest", {"cleanup.policy": "compact", "max.compaction.lag.ms": "86400000",
                                                  "min.compaction.lag.ms": "86400000"})


@pytest.mark.case_name("deleted-topic")
def test_deleted_topic(work: Path) -> None:
    """Records, offsets, settings and groups are as before; what stands in the way is said before anything changes."""
    with Cluster(work, 3, PATIENT) as cluster:
        topics = Topics(cluster.bootstrap)
        fill_with_everything(topics)
        for group in ("billing", "busy"):
            topics.commit(group, "orders", {0: 100, 1: 21})
        topics.commit("billing", "latest", {0: 60})
        before = {name: topics.state(name) for name in ("orders", "latest")}
        offsets = {group: topics.committed(group) for group in ("billing", "busy")}
        assert before["orders"][2] == [(73, 250), (0, 55), (30, 30), (0, 0)] and len(before["orders"][3]) == 197
        backups = back_up(cluster.nodes, work / "backups")
        files = digest(work / "backups")
        to = ("--bootstrap-server", cluster.bootstrap)
        ottla("restore-topic", *backups, "--topic", "orders", *to, code=1, says="still exists")
        topics.delete("orders")
        until("offsets are deleted", lambda: ("orders", 0) not in topics.committed("billing"))
        ottla("restore-topic", backups[0], "--topic", "orders", *to, code=1, says="the backups are missing partitions")
        ottla("restore-topic", *backups, "--topic", "other", *to, code=1, says="the topic is not in the backups")
        assert not topics.exists("orders")
        member = Consumer({**topics.kafka(), "group.id": "busy", "enable.auto.commit": False,
                           "auto.offset.reset": "earliest"})
        member.subscribe(["latest"])
        until("a member of the group", lambda: member.poll(0.1))
        ottla("restore-topic", *backups, "--topic", "orders", *to, code=1,
              says='cannot restore offsets for group "busy": the group has active members '
                   "(offsets in the backup: 0=100 1=21)")
        assert topics.committed("billing") == offsets["billing"]
        member.close()
        topics.commit("billing", "orders", {0: 101})
        offsets["billing"] = topics.committed("billing")
        ottla("restore-topic", *backups, "--topic", "orders", *to, says="197 records, offsets of 2 groups")
        assert topics.committed("billing") == offsets["billing"], "a group that has read on is rewound"
        assert topics.committed("busy") == offsets["busy"]
        ottla("restore-topic", *backups, "--topic", "latest", *to, "--as", "copy")
        until("the settings", lambda: topics.own_settings("copy") == before["latest"][1])
        assert topics.state("orders") == before["orders"] and topics.state("copy") == before["latest"]
        assert topics.read("orders", "read_uncommitted") == before["orders"][3]
        assert topics.committed("billing") == {**offsets["billing"], ("copy", 0): (60, "note 60")}
        send(topics.producer(enable_idempotence=True), "orders", 1, range(1))
        assert [record[1] for record in topics.read("orders") if record[0] == 1][-1] == 55
        ottla("restore-topic", *backups, "--topic", "orders", *to, code=1, says="differs from the backup at offset 55")
        assert digest(work / "backups") == files
        cluster.kill()
        for node in cluster.nodes:
            ottla("verify", node.data)


def test_uncommitted(work: Path) -> None:
    """What only the leader has, and an open transaction, stay out. The last acknowledged record is in."""
    with Cluster(work, 2, {**PATIENT, "offsets.topic.replication.factor": "2",
                           "transaction.state.log.replication.factor": "2"}) as cluster:
        leader, follower = cluster.nodes
        topics = Topics(leader.bootstrap)
        opened = topics.producer(transactional_id="open", transaction_timeout_ms=600000)
        opened.init_transactions(LIMIT_S)
        topics.create_topic("t", 1, [[1, 2]])
        opened.begin_transaction()
        send(opened, "t", 0, range(5))
        send(topics.producer(), "t", 0, range(5, 10))
        expected = topics.read("t", "read_uncommitted")[5:]
        unreplicated = topics.producer(acks=1)
        unreplicated.list_topics("t", LIMIT_S)
        (of_follower,) = back_up([follower], work / "before")
        follower.signal(signal.SIGSTOP)
        send(unreplicated, "t", 0, range(10, 13))
        (of_leader,) = back_up([leader], work / "after")
        follower.signal(signal.SIGCONT)
        to = ("--topic", "t", "--bootstrap-server", cluster.bootstrap, "--as")
        said = combined_output("restore-topic", of_leader, *to, "a",
                               says="skipped uncommitted records from offset 10 onward")
        assert "skipped the records of 1 open transactions" in said, said
        ottla("restore-topic", of_follower, *to, "b")
        for name in ("a", "b"):
            assert topics.read(name, "read_uncommitted") == expected
            assert load.watermarks(cluster.bootstrap, name, 1) == [(0, 10)]


@contextmanager
def halfway(topics: Topics, arguments: tuple[object, ...], end: int) -> Iterator[subprocess.Popen[str]]:
    """A restore of the topic `t` that stands still after its first records: it runs a few milliseconds at a time."""
    with subprocess.Popen(command(*arguments), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        def step() -> int:
            run.send_signal(signal.SIGCONT)
            time.sleep(0.02)
            run.send_signal(signal.SIGSTOP)
            return load.watermarks(topics.bootstrap, "t", 1)[0][1] if topics.exists("t") else 0

        try:
            assert until("the first records", step) < end // 2
            yield run
        finally:
            run.kill()


def test_interrupted(work: Path) -> None:
    """A run that is killed, or whose broker is, stores nothing twice; a producer that comes between is noticed."""
    with Broker(Target.from_env(), work) as broker:
        topics = Topics(broker.bootstrap)
        topics.create_topic("t", 1, 1, {"retention.ms": "987654321"})
        end = load.fill(broker.bootstrap, "t", 1, 40_000_000, 10_000)
        before = topics.state("t")
        (backup,) = back_up([broker], work / "backups")
        restore = ("restore-topic", backup, "--topic", "t", "--bootstrap-server", broker.bootstrap)
        topics.delete("t")
        with halfway(topics, restore, end) as run:
            send(topics.producer(), "t", 0, range(1))
            run.send_signal(signal.SIGCONT)
            said = run.communicate(timeout=LIMIT_S)[0]
            assert run.returncode == 1 and "a producer has written to t-0" in said, said
        ottla(*restore, code=1, says="differs from the backup")
        topics.delete("t")
        with halfway(topics, restore, end):
            pass
        with halfway(topics, restore, end) as run:
            broker.kill()
            broker.start()
            run.send_signal(signal.SIGCONT)
            said = run.communicate(timeout=LIMIT_S)[0]
            assert run.returncode == 0 and f"{end} records" in said, said
        assert topics.state("t") == before
        topics.delete("t")
        topics.create_topic("t", 2, 1)
        ottla(*restore, code=1, says="t already exists with 2 partitions, but the backup has 1")


def test_interrupted_node_restore(work: Path) -> None:
    """No command accepts the half-written directory, and the same restore completes it."""
    with Broker(Target.from_env(), work, PATIENT) as broker:
        topics = Topics(broker.bootstrap)
        topics.create_topic("t", 1, 1)
        send(topics.producer(), "t", 0, range(20))
        records = topics.read("t")
        (backup,) = back_up([broker], work / "backups")
        broker.stop()
        broker.data = work / "restored"
        restore = ("restore", backup, broker.data)
        # The kernel ends the command when a file grows beyond this size.
        limited = ["prlimit", "--fsize=512", "--core=0", *command(*restore)]
        assert subprocess.run(limited, capture_output=True, timeout=LIMIT_S, check=False).returncode != 0
        assert len(digest(broker.data)) > 1
        ottla("--data-dir", broker.data, code=1, says="contains an unfinished restore")
        ottla("verify", broker.data, code=2, says="contains an unfinished restore")
        ottla("storage", "format", "--cluster-id", CLUSTER_ID, "--standalone", "--data-dir", broker.data, code=1,
              says="contains an unfinished restore")
        (broker.data / "key-ring").write_text("not from the backup")
        before = digest(broker.data)
        ottla(*restore, code=1, says="key-ring does not belong to the unfinished restore")
        assert digest(broker.data) == before
        (broker.data / "key-ring").unlink()
        with (broker.data / "unfinished-restore").open("w") as mark:
            fcntl.flock(mark, fcntl.LOCK_EX)
            ottla(*restore, code=1, says="in use by another restore")
        ottla(*restore)
        ottla(*restore, code=1, says="is not empty")
        ottla("verify", broker.data)
        broker.start()
        assert Topics(broker.bootstrap).read("t") == records


@pytest.mark.case_name("compacted-since")
def test_compacted_since(work: Path) -> None:
    """A second run, as for a group that was active, knows its own records after compaction has been at work."""
    with Broker(Target.from_env(), work, {"log.cleaner.backoff.ms": "100"}) as broker:
        topics = Topics(broker.bootstrap)
        topics.create_topic("t", 1, 1, {"message.timestamp.type": "LogAppendTime"})
        for first in (0, 100, 200):
            send(topics.producer(linger_ms=200), "t", 0, range(first, first + 100), keys=150)
        (backup,) = back_up([broker], work / "backups")
        restore = ("restore-topic", backup, "--topic", "t", "--as", "new", "--bootstrap-server", broker.bootstrap,
                   "--set", "cleanup.policy=compact", "--set", "segment.ms=1", "--set", "min.cleanable.dirty.ratio=0")
        ottla(*restore)
        until("compaction", lambda: len(topics.read("new")) < 300)
        ottla(*restore, says="restored new")
        assert load.watermarks(broker.bootstrap, "new", 1)[0][1] == 300


def test_secured(work: Path) -> None:
    """Over TLS with SASL. The right to write is not enough to choose offsets."""
    stores, (port,) = Stores(work / "stores"), free_ports(1)
    plain = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    broker = Broker(Target.from_env(), work, {
        **stores.settings(), "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{plain} user_app="secret";'})
    broker.settings["listeners"] = f"PLAINTEXT://{broker.bootstrap},SASL_SSL://127.0.0.1:{port}"
    (work / "client").write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
                                 f'sasl.jaas.config={plain} username="app" password="secret";\n'
                                 f"ssl.truststore.location={stores.folder}/trust.p12\nssl.truststore.password={SECRET}\n")
    with broker:
        topics = Topics(broker.bootstrap)

        def allow(*operations: AclOperation) -> None:
            acls = [AclBinding(ResourceType.TOPIC, "new", ResourcePatternType.LITERAL, "User:app", "*", operation,
                               AclPermissionType.ALLOW) for operation in operations]
            for created in topics.admin().create_acls(acls).values():
                created.result(LIMIT_S)

        topics.create_topic("t", 1, 1)
        send(topics.producer(), "t", 0, range(20))
        (backup,) = back_up([broker], work / "backups")
        restore = ("restore-topic", backup, "--topic", "t", "--as", "new", "--set", "retention.ms=-1",
                   "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", work / "client")
        allow(AclOperation.CREATE, AclOperation.ALTER_CONFIGS, AclOperation.READ, AclOperation.WRITE)
        ottla(*restore, code=1, says="restoring requires Write and Alter")
        assert topics.read("new") == []
        allow(AclOperation.ALTER)
        ottla(*restore)
        assert topics.read("new") == topics.read("t") and topics.own_settings("new") == {"retention.ms": "-1"}


def test_topic_in_a_redirected_reassignment(work: Path) -> None:
    """The backup lists three replicas, of which two are being removed."""
    with OperatedCluster(work, 1, brokers=2) as cluster:
        cluster.create("moving", replicas=[1])
        cluster.write("moving")
        targets = cluster.nodes[1:]
        for node in targets:
            node.stop()
            RawClient(cluster.entry.bootstrap).reassign("moving", {0: [node.number]})
            until("the replica is being added", lambda: node.number in cluster.brokers_of("moving"))
        assert cluster.brokers_of("moving") == {1, 2, 3}
        backups = back_up([cluster.entry], work / "backups")
        for node in targets:
            node.start()
        cluster.healthy_status()
        cluster.ottla("restore-topic --topic moving --as copy", *backups)
        assert len(cluster.brokers_of("copy")) == 1
        assert cluster.read("copy") == cluster.expected["moving"]
