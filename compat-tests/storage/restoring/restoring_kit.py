"""What the cases of this suite share: the program, the settings of a tier, and librdkafka's clients."""

from pathlib import Path
from typing import Any

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import (AclBindingFilter, AclOperation, AclPermissionType, ConfigResource,
                                   ResourcePatternType, ResourceType)

from harness import load
from harness.cli import node_flags, ottla
from harness.fixture import ClusterFixture, produce_all, read_to_end
from harness.waiting import LIMIT_S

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


def restore(node: Any, *flags: object, code: int | None = 0, says: str = "") -> str:
    """`ottla restore-cluster` with the settings of a node."""
    return ottla("restore-cluster", *flags, *node_flags(node), code=code, says=says)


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


class Clients(ClusterFixture):
    """Adds what a restore must bring back: records, offsets and metadata."""

    producer_settings = {"enable.idempotence": True}

    def ends(self, name: str) -> list[int]:
        return [end for _, end in load.watermarks(self.bootstrap, name, len(self.partitions(name)))]

    def begin_transaction(self, transactional_id: str) -> Producer:
        producer = self.producer(transactional_id=transactional_id, transaction_timeout_ms=600_000)
        producer.init_transactions(LIMIT_S)
        producer.begin_transaction()
        return producer

    def commit(self, group: str, offsets: dict[tuple[str, int], int]) -> None:
        places = [TopicPartition(name, index, offset) for (name, index), offset in offsets.items()]
        consumer = self.consumer(group)
        assert not any(place.error for place in consumer.commit(offsets=places, asynchronous=False))
        consumer.close()

    def committed(self, group: str) -> dict[tuple[str, int], int]:
        asked = self.admin().list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], require_stable=True)
        places = asked[group].result(LIMIT_S).topic_partitions
        assert not any(place.error for place in places), places
        return {(place.topic, place.partition): place.offset for place in places}

    def read(self, name: str, group: str = "") -> list[Record]:
        """All committed records: from the start, or as a member of a group."""
        consumer = self.consumer(group or "reader", enable_partition_eof=True, auto_offset_reset="error")
        count = len(self.partitions(name))
        if group:
            consumer.subscribe([name])
        else:
            consumer.assign([TopicPartition(name, index, -2) for index in range(count)])
        return [(it.partition(), it.offset(), it.key(), it.value())
                for it in read_to_end(consumer, name, count)]

    def metadata(self) -> tuple[Any, ...]:
        """Topic ids and settings, ACLs and users."""
        names = ["events", "single", "table", "local"]
        ids = [str(it.result(LIMIT_S).topic_id) for it in self.admin().describe_topics(TopicCollection(names)).values()]
        asked = self.admin().describe_configs([ConfigResource(ResourceType.TOPIC, name) for name in names]).values()
        own = [{key: it.value for key, it in topic.result(LIMIT_S).items() if it.source == 1} for topic in asked]
        every = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY,
                                 AclPermissionType.ANY)
        users: Any = self.admin().describe_user_scram_credentials()
        return ids, own, self.admin().describe_acls(every).result(LIMIT_S), list(users.result(LIMIT_S))


def send(producer: Producer, name: str, partition: int, keys: list[str]) -> None:
    """One record for each key. Waits for their acknowledgement."""
    produce_all(producer, name, [{"key": key, "value": PLANTED + key.encode(), "partition": partition} for key in keys])
