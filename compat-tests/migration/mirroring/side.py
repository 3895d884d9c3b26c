"""One cluster as the cases use it. librdkafka changes it; single requests look at what no client library shows.

Invariant: a look is repeated until the cluster answers it, so it may be taken while nodes fail.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple, TypeVar

from batches import next_offset, split
from confluent_kafka import OFFSET_BEGINNING, OFFSET_STORED, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from harness.broker import Broker
from harness.fixture import ClusterFixture, read_to_end, try_produce
from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until

T = TypeVar("T")
EARLIEST, LATEST = -2, -1
# Clients find a broker again as soon as it is back, and create no topic by asking for it.
CLIENT = {"log_level": 0, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200,
          "topic.metadata.refresh.interval.ms": 1000, "allow.auto.create.topics": False}


class Record(NamedTuple):
    """A record as a consumer gets it."""

    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    timestamp: int
    headers: Any


class Commit(NamedTuple):
    """What a group has committed for a partition."""

    offset: int
    epoch: int = -1
    metadata: str = ""


class Refused(Exception):
    """An answer has an error code."""


def done(futures: Mapping[Any, "Future[Any]"]) -> list[Any]:
    """Waits for the results of a call of the admin client."""
    return [future.result(LIMIT_S) for future in futures.values()]


class Side(ClusterFixture):
    """The nodes of Ottla or Kafka, and the settings with which librdkafka reaches them."""

    # A producer sends when it is flushed, as one batch for each partition.
    producer_settings = {"linger.ms": 10_000}

    def __init__(self, nodes: Sequence[Broker], login: Mapping[str, Any] | None = None) -> None:
        super().__init__(",".join(node.bootstrap for node in nodes), settings={**CLIENT, **(login or {})})
        self.nodes = nodes

    def admin(self) -> AdminClient:
        """A client that lives until the next is asked for, and so knows nothing of a node's earlier life."""
        self.close()
        return super().admin()

    def close(self) -> None:
        """Ends its client."""
        self._admin = None

    def create(self, topic: str, partitions: int = 1, settings: Mapping[str, str] | None = None,
               replicas: list[list[int]] | None = None) -> None:
        """Creates a topic, by default with a replica on every node, and waits until it is served."""
        self.create_topic(topic, partitions, replicas or len(self.nodes), settings)
        self.ends(topic)

    def grow(self, topic: str, partitions: int) -> None:
        """Adds partitions up to this count."""
        done(self.admin().create_partitions([NewPartitions(topic, partitions)]))
        until(f"{partitions} partitions of {topic}", lambda: len(self.ends(topic)) == partitions)

    def delete(self, topic: str) -> None:
        """Deletes a topic."""
        done(self.admin().delete_topics([topic], operation_timeout=LIMIT_S))

    def delete_before(self, topic: str, offset: int) -> None:
        """Deletes records of partition 0."""
        done(self.admin().delete_records([TopicPartition(topic, 0, offset)]))

    def transaction(self, name: str) -> Producer:
        """A producer that has begun a transaction, which does not time out."""
        producer = self.producer({"transactional.id": name, "transaction.timeout.ms": 900_000})
        producer.init_transactions(LIMIT_S)
        producer.begin_transaction()
        return producer

    def write(self, topic: str, count: int = 1, partition: int = 0, value: str | bytes = "value") -> None:
        """Appends one batch, which has no producer id."""
        send(self.producer(), topic, [value] * count, partition)

    def read(self, topic: str, group: str | None = None) -> list[Record]:
        """The committed records from the start, or from where a group is."""
        consumer = self.consumer(group or "unused", enable_partition_eof=True, auto_offset_reset="earliest")
        found = until(topic, lambda: consumer.list_topics(topic, LIMIT_S).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, one, OFFSET_STORED if group else OFFSET_BEGINNING) for one in found])
        # Without a timestamp, it is 0 or -1 by the format.
        return [Record(it.partition(), it.offset(), it.key(), it.value(), max(it.timestamp()[1], 0), it.headers())
                for it in read_to_end(consumer, topic, len(found))]

    def values(self, topic: str) -> list[str]:
        """The values of the committed records."""
        return [(record.value or b"").decode() for record in self.read(topic)]

    def connect(self, address: str | None = None) -> RawClient:
        """A connection to this address, or to a node that runs."""
        client = RawClient(address or next(node.bootstrap for node in self.nodes if node.alive()))
        user = self.kafka().get("sasl.username")
        return client.authenticate(user, self.kafka()["sasl.password"]) if user else client

    def topics(self) -> set[str]:
        """The names of all that are not internal."""
        found = self.connect().call("Metadata", 4, topics=None, allow_auto_topic_creation=False)["topics"]
        return {topic["name"] for topic in found if not topic["is_internal"]}

    def layout(self, topic: str) -> list[Any]:
        """The partitions as Metadata has them, once all have a leader."""
        return _answered(f"the leaders of {topic}", lambda: self._layout(topic))

    def leader(self, topic: str, partition: int = 0) -> Broker:
        """The node that leads."""
        return self.nodes[self.layout(topic)[partition]["leader_id"] - 1]

    def ends(self, topic: str, time: int = LATEST) -> list[int]:
        """The high watermarks of all partitions, or with `EARLIEST` their starts."""
        return _answered(f"the offsets of {topic}", lambda: [
            self._offset(topic, one, time) for one in self._layout(topic)])

    def batches(self, topic: str, partition: int = 0) -> list[bytes]:
        """The log as it is stored, with its markers and aborted records."""
        def fetch() -> list[bytes]:
            of = self._layout(topic)[partition]
            offset, end = (self._offset(topic, of, time) for time in (EARLIEST, LATEST))
            found: list[bytes] = []
            while offset < end:
                # With this log start offset, Ottla also sends the batches without records.
                asked = {"partition": partition, "fetch_offset": offset, "log_start_offset": -2,
                         "partition_max_bytes": 1 << 20}
                answer = self.connect(of["address"]).call(
                    "Fetch", 5, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, isolation_level=0,
                    topics=[{"topic": topic, "partitions": [asked]}])
                if not (more := list(split(_sound(answer["responses"][0]["partitions"][0])["records"]))):
                    raise Refused(f"nothing at offset {offset}")
                found, offset = found + more, next_offset(more[-1])
            return found

        return _answered(f"the batches of {topic}-{partition}", fetch)

    def deliver(self, topic: str, batch: bytes, partition: int = 0) -> tuple[int, int]:
        """Sends a batch as it is, once. Returns the error code and the offset."""
        data = [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]
        self.ends(topic)
        answer = self.connect(self.layout(topic)[partition]["address"]).call(
            "Produce", 7, transactional_id=None, acks=-1, timeout_ms=LIMIT_S * 1000, topic_data=data)
        (answer,) = answer["responses"][0]["partition_responses"]
        return answer["error_code"], answer["base_offset"]

    def commit(self, group: str, topic: str, commit: Commit) -> None:
        """Commits for partition 0, in a group without members."""
        asked = {"partition_index": 0, "committed_offset": commit.offset, "committed_leader_epoch": commit.epoch,
                 "committed_metadata": commit.metadata}
        _answered(f"a commit of {group}", lambda: _sound(self._coordinator(group).call(
            "OffsetCommit", 6, group_id=group, generation_id_or_member_epoch=-1, member_id="",
            topics=[{"name": topic, "partitions": [asked]}])["topics"][0]["partitions"][0]))

    def commits(self, group: str) -> dict[tuple[str, int], Commit]:
        """All that a group has committed."""
        answer = _answered(f"the offsets of {group}", lambda: _sound(self._coordinator(group).call(
            "OffsetFetch", 5, group_id=group, topics=None)))
        return {(topic["name"], it["partition_index"]): Commit(it["committed_offset"], it["committed_leader_epoch"],
                                                               it["metadata"] or "")
                for topic in answer["topics"] for it in topic["partitions"]}

    def position(self, group: str, topic: str) -> int:
        """The committed offset of partition 0; -1 without one."""
        return self.commits(group).get((topic, 0), Commit(-1)).offset

    def configs(self, name: str, kind: int = 2) -> dict[str, str | None]:
        """The settings of a topic, or of another kind of resource. Empty if the request is refused."""
        asked = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
        (result,) = self.connect().call("DescribeConfigs", 1, resources=[asked], include_synonyms=False)["results"]
        return {entry["name"]: entry["value"] for entry in result["configs"]}

    def reassign(self, topic: str, partition: int, replicas: list[int]) -> None:
        """Gives a partition these replicas, and waits until they are in sync."""
        self.connect().reassign(topic, {partition: replicas}, LIMIT_S * 1000)
        until(f"{topic}-{partition} on {replicas}", lambda: (now := self.layout(topic)[partition])[
            "replica_nodes"] == replicas and sorted(now["isr_nodes"]) == sorted(replicas))

    def replicate(self, *topics: str) -> None:
        """Puts a replica on every node. A copy has only as many as its source."""
        for topic in topics:
            for partition in range(len(self.layout(topic))):
                self.reassign(topic, partition, list(range(1, len(self.nodes) + 1)))

    def await_in_sync(self, *topics: str) -> None:
        """Waits until all replicas are."""
        until(f"{topics} in sync", lambda: all(len(it["isr_nodes"]) == len(it["replica_nodes"])
                                               for topic in topics for it in self.layout(topic)))

    def hand_over(self, topic: str, partition: int = 0) -> None:
        """Restarts the leader, so that a former follower serves what it has."""
        self.await_in_sync(topic)
        leader = self.leader(topic, partition)
        leader.stop()
        until("another leader", lambda: self.leader(topic, partition) is not leader)
        leader.start()

    def _layout(self, topic: str) -> list[Any]:
        answer = self.connect().call("Metadata", 7, topics=[{"name": topic}], allow_auto_topic_creation=False)
        brokers = {it["node_id"]: f"{it['host']}:{it['port']}" for it in answer["brokers"]}
        partitions = sorted(_sound(answer["topics"][0])["partitions"], key=lambda it: it["partition_index"])
        if not partitions or any(it["leader_id"] not in brokers for it in partitions):
            raise Refused("a partition has no leader")
        return [{**it, "address": brokers[it["leader_id"]]} for it in partitions]

    def _offset(self, topic: str, of: Any, time: int) -> int:
        asked = [{"name": topic, "partitions": [{"partition_index": of["partition_index"], "timestamp": time}]}]
        answer = self.connect(of["address"]).call("ListOffsets", 1, replica_id=-1, topics=asked)
        return _sound(answer["topics"][0]["partitions"][0])["offset"]

    def _coordinator(self, group: str) -> RawClient:
        found = _sound(self.connect().call("FindCoordinator", 1, key=group, key_type=0))
        return self.connect(f"{found['host']}:{found['port']}")


def send(producer: Producer, topic: str, values: Iterable[str | bytes | None], partition: int = 0,
         **fields: Any) -> None:
    """Sends records, and requires that they are acknowledged."""
    if errors := attempt(producer, topic, values, partition, **fields):
        raise AssertionError(f"{topic}-{partition} takes no records: {errors[0]}")


def attempt(producer: Producer, topic: str, values: Iterable[str | bytes | None], partition: int = 0,
            **fields: Any) -> list[KafkaError]:
    """Sends records. Returns the errors."""
    # librdkafka would look for the topic only after a second.
    producer.list_topics(topic, LIMIT_S)
    reports = try_produce(producer, topic, ({"value": value, "partition": partition, **fields} for value in values))
    return [report.error() for report in reports if report.error()]


def _sound(answer: Any) -> Any:
    if answer["error_code"]:
        raise Refused(f"error code {answer['error_code']}")
    return answer


def _answered(what: str, look: Callable[[], T]) -> T:
    failures: list[Exception] = []

    def once() -> list[T]:
        try:
            return [look()]
        except (OSError, Refused) as failure:
            failures[:] = [failure]
            return []

    try:
        return until(what, once)[0]
    except TimeoutError as late:
        raise TimeoutError(f"{late}: {failures}") from None
