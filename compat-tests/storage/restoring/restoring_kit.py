"""What the cases of this suite share: the program, the settings of a tier, and librdkafka's clients."""

import os
import subprocess
from pathlib import Path
from typing import Any

from confluent_kafka import (Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicCollection,
                             TopicPartition)
from confluent_kafka.admin import (AclBindingFilter, AclOperation, AclPermissionType, AdminClient,
                                   ConfigResource, NewTopic, ResourcePatternType, ResourceType)

from harness import load
from harness.reading import to_the_end
from harness.waiting import LIMIT_S, until

SETTINGS = {"remote.log.manager.task.interval.ms": "100", "ottla.tier.restore.point.interval.ms": "200",
            "broker.session.timeout.ms": "30000", "replica.lag.time.max.ms": "30000",
            "offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2",
            "log.roll.ms": "200", "offsets.topic.segment.bytes": "1048576",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS"}
TIERED = {"remote.storage.enable": "true", "segment.ms": "200", "local.retention.ms": "1"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "200"}
PLANTED = b"planted-value"
Record = tuple[int, int, Any, Any]


def ottla(*arguments: object, code: int | None = 0, says: str = "") -> str:
    """Runs the program, which must end with `code` and say `says`. Returns its standard output."""
    done = subprocess.run([os.environ["OTTLA_BIN"], *map(str, arguments)], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=LIMIT_S, check=False)
    said = done.stdout + done.stderr
    assert code in (None, done.returncode) and says in said, f"{arguments[0]}: code {done.returncode}: {said}"
    return done.stdout


def is_accepted(*arguments: object) -> bool:
    """True if the program ends with 0."""
    command = [os.environ["OTTLA_BIN"], *map(str, arguments)]
    return subprocess.run(command, capture_output=True, timeout=LIMIT_S, check=False).returncode == 0


def settings_of(node: Any) -> list[str]:
    """The flags with which a node starts."""
    command: list[str] = node.target.command(node)
    return command[command.index(node.target.program) + 1:]


def restore(node: Any, *flags: object, code: int | None = 0, says: str = "") -> str:
    """`ottla restore-cluster` with the settings of a node."""
    return ottla("restore-cluster", *flags, *settings_of(node), code=code, says=says)


def files_with(value: bytes, *folders: Path) -> list[Path]:
    """The files that hold these bytes."""
    return [path for folder in folders for path in folder.rglob("*") if path.is_file() and value in path.read_bytes()]


def encrypted(work: Path) -> dict[str, str]:
    """The settings that encrypt everything, under a new root key."""
    (work / "root.key").write_text(ottla("encryption", "new-root-key"))
    return {"ottla.encryption.root.key": f"file:{work}/root.key", "ottla.encrypt": "true"}


def folder_tier(work: Path) -> dict[str, str]:
    """The settings of a tier in a folder."""
    (work / "bucket").mkdir()
    return {"ottla.tier.url": f"file://{work}/bucket"}


class Clients:
    """What a test asks of a cluster."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.admin = AdminClient(self.settings)

    def create(self, name: str, partitions: int, replicas: int, settings: dict[str, str]) -> None:
        self.admin.create_topics([NewTopic(name, partitions, replicas, config=settings)])[name].result(LIMIT_S)
        until(f"{name} is known", lambda: name in self.admin.list_topics(timeout=LIMIT_S).topics)

    def partitions(self, name: str) -> list[Any]:
        found = self.admin.list_topics(timeout=LIMIT_S).topics[name].partitions
        return [found[index] for index in sorted(found)]

    def ends(self, name: str) -> list[int]:
        return [end for _, end in load.watermarks(self.bootstrap, name, len(self.partitions(name)))]

    def producer(self, transactional_id: str = "") -> Producer:
        if not transactional_id:
            return Producer({**self.settings, "enable.idempotence": True})
        producer = Producer({**self.settings, "transactional.id": transactional_id, "transaction.timeout.ms": 600_000})
        producer.init_transactions(LIMIT_S)
        producer.begin_transaction()
        return producer

    def commit(self, group: str, offsets: dict[tuple[str, int], int]) -> None:
        places = [TopicPartition(name, index, offset) for (name, index), offset in offsets.items()]
        consumer = Consumer({**self.settings, "group.id": group})
        assert not any(place.error for place in consumer.commit(offsets=places, asynchronous=False))
        consumer.close()

    def committed(self, group: str) -> dict[tuple[str, int], int]:
        asked = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], require_stable=True)
        places = asked[group].result(LIMIT_S).topic_partitions
        assert not any(place.error for place in places), places
        return {(place.topic, place.partition): place.offset for place in places}

    def read(self, name: str, group: str = "") -> list[Record]:
        """All committed records: from the start, or as a member of a group."""
        consumer = Consumer({**self.settings, "group.id": group or "reader", "enable.auto.commit": False,
                             "check.crcs": True, "enable.partition.eof": True, "fetch.wait.max.ms": 20,
                             "auto.offset.reset": "error"})
        count = len(self.partitions(name))
        if group:
            consumer.subscribe([name])
        else:
            consumer.assign([TopicPartition(name, index, -2) for index in range(count)])
        return [(it.partition(), it.offset(), it.key(), it.value())
                for it in to_the_end(consumer, name, count)]

    def metadata(self) -> tuple[Any, ...]:
        """Topic ids and settings, ACLs and users."""
        names = ["events", "single", "table", "local"]
        ids = [str(it.result(LIMIT_S).topic_id) for it in self.admin.describe_topics(TopicCollection(names)).values()]
        asked = self.admin.describe_configs([ConfigResource(ResourceType.TOPIC, name) for name in names]).values()
        own = [{key: it.value for key, it in topic.result(LIMIT_S).items() if it.source == 1} for topic in asked]
        every = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY,
                                 AclPermissionType.ANY)
        users: Any = self.admin.describe_user_scram_credentials()
        return ids, own, self.admin.describe_acls(every).result(LIMIT_S), list(users.result(LIMIT_S))


def send(producer: Producer, name: str, partition: int, keys: list[str]) -> None:
    """One record for each key. Waits for their acknowledgement."""
    failed: list[KafkaError | None] = []
    for key in keys:
        producer.produce(name, PLANTED + key.encode(), key.encode(), partition,
                         on_delivery=lambda error, _: failed.append(error))
    assert not producer.flush(LIMIT_S) and not any(failed), failed
