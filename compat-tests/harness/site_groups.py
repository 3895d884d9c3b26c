"""Groups of every type on a `Site`, with records to read. A member stays until its block ends, and commits nothing.

librdkafka has no member of a streams group or of Kafka Connect, so those are bare requests. They send no further
heartbeats, and are members for the 45 seconds of a session.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any

from confluent_kafka import ShareConsumer
from tools.held import NOT_YET, Streamer

from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until
from harness.web import Site, password

# Record n of a partition has the timestamp FIRST_MS + n seconds: 2026-01-01T00:00:0nZ.
FIRST_MS = 1_767_225_600_000


def fill(site: Site, topic: str, partitions: int = 2, records: int = 10, first_ms: int = FIRST_MS) -> None:
    """Creates a topic that keeps its records for ever, with `records` in each partition."""
    site.create_topic(topic, partitions, retention_ms="-1")
    append(site, topic, partitions, records, first_ms)


def append(site: Site, topic: str, partitions: int = 2, records: int = 10, first_ms: int = FIRST_MS) -> None:
    """Writes `records` to each partition."""
    site.produce(topic, [{"value": b"x", "partition": partition, "timestamp": first_ms + 1000 * number}
                         for partition in range(partitions) for number in range(records)], enable_idempotence=True)


def commit(site: Site, group: str, topic: str, offsets: Sequence[int]) -> None:
    """Commits an offset for each partition from the first on, without being a member."""
    site.commit_offsets(group, topic, dict(enumerate(offsets)))


def committed(site: Site, group: str, topic: str, partitions: int = 2) -> list[int | None]:
    """The offsets of a group, as librdkafka sees them."""
    return [offset if offset >= 0 else None for offset in site.committed_offsets(group, topic, partitions)]


@contextmanager
def consumer(site: Site, group: str, topic: str, protocol: str = "classic", name: str = "reader") -> Iterator[None]:
    """A consumer with its partitions; `protocol` is classic or consumer."""
    with closing(site.consumer(group, {"group.protocol": protocol, "client.id": name})) as client:
        client.subscribe([topic])
        until(f"an assignment in {group}", lambda: (client.poll(0.05), client.assignment())[1])
        yield


@contextmanager
def sharer(site: Site, group: str, topic: str) -> Iterator[None]:
    """A member of a share group that has begun at the end of the topic. It writes records until it gets one."""
    producer = site.producer()
    with closing(ShareConsumer({**site.kafka(), "group.id": group, "client.id": "sharer", "log_level": 0})) as client:
        client.subscribe([topic])

        def receives() -> bool:
            producer.produce(topic, b"x", partition=0)
            producer.flush(LIMIT_S)
            return len(client.poll(0.2)) > 0

        until(f"a record in {group}", receives)
        yield


@contextmanager
def streamer(site: Site, group: str, topic: str) -> Iterator[None]:
    """A member of a streams group with one subtopology, which reads the topic."""
    def joined(port: int) -> Any:
        member = Streamer(port, group, "streamer", topic)
        _log_in(site, member.connection)
        member.beat()
        return member if member.epoch > 0 else member.connection.close()

    member = until(f"the coordinator of {group}", lambda: _at_any_node(site, group, joined))
    with member.connection:
        yield
        member.epoch = -1
        member.beat()


def add_worker(site: Site, group: str) -> None:
    """Makes a stable group of one worker of Kafka Connect."""
    def joined(port: int) -> bool:
        with RawClient(f"127.0.0.1:{port}") as client:
            _log_in(site, client)
            join = client.call("JoinGroup", 2, group_id=group, session_timeout_ms=45_000, rebalance_timeout_ms=45_000,
                               member_id="", protocol_type="connect",
                               protocols=[{"name": "sessioned", "metadata": b""}])
            if join["error_code"] in NOT_YET:
                return False
            member = join["member_id"]
            sync = client.call("SyncGroup", 1, group_id=group, generation_id=join["generation_id"], member_id=member,
                               assignments=[{"member_id": member, "assignment": b"abc"}])
            assert (join["error_code"], sync["error_code"]) == (0, 0), f"{group}: {join} and {sync}"
            return True

    until(f"the coordinator of {group}", lambda: _at_any_node(site, group, joined))


def _at_any_node(site: Site, group: str, attempt: Any) -> Any:
    site.admin().describe_consumer_groups([group])[group].exception(LIMIT_S)  # creates the topic of the offsets
    return next(filter(None, (attempt(node.port) for node in site.nodes)), None)


def _log_in(site: Site, client: RawClient) -> None:
    if site.is_secured:
        client.authenticate("admin", password("admin"))
