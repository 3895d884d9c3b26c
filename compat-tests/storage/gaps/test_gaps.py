"""Every client reads logs with gaps: it gets each record once, reaches the end, and then waits for new records."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from clients import CONSUMERS, ONLY_BY_RECORDS, SHARE_CONSUMERS, WITHOUT_TRANSACTIONS, Follower, following
from confluent_kafka import Consumer, KafkaError, TopicPartition
from logs import Log, broker_with_gaps, write

from storage.erasure.rig import ErasureCluster
from harness.broker import Broker
from harness.gauges import metrics
from harness.raw_client import RawClient
from harness.waiting import until

READ_LIMIT_S = 25
# A consumer that has not passed a gap would fetch again within this time.
QUIET_S = 1
Gaps = tuple[Broker, dict[str, Log]]


@pytest.fixture(scope="module")
def gaps(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gaps]:
    with broker_with_gaps(tmp_path_factory.mktemp("gaps")) as gaps:
        yield gaps


@pytest.mark.parametrize("client", CONSUMERS)
def test_consumer(client: str, gaps: Gaps, tmp_path: Path) -> None:
    command, (broker, logs) = CONSUMERS[client](), gaps
    if client in WITHOUT_TRANSACTIONS:
        logs = {topic: log for topic, log in logs.items() if not topic.endswith("transactions")}
    passes_gaps = client not in ONLY_BY_RECORDS
    logs = {topic: log for topic, log in logs.items() if passes_gaps or not topic.endswith("long")}
    site, own = ErasureCluster(tmp_path, broker.bootstrap), f"continued-{client}"
    site.create_topic(own)
    write(site, own, "a b x x x")
    site.erase(own)
    for index in range(5):
        positions = {topic: log.positions[index] for topic, log in logs.items()}
        expected = {topic: [it for it in log.records if it >= positions[topic]] for topic, log in logs.items()}
        # The record of `own` shows that the client has started, also where it gets no other.
        with following(command, broker.bootstrap, {**positions, own: 1}, tmp_path) as follower:
            check(broker, follower, {**expected, own: [1]}, passes_gaps)
            if index == 4:
                write(site, own, "z")
                check(broker, follower, {own: [1, 5]}, passes_gaps)


def test_librdkafka_passes_many_gaps_without_an_error(gaps: Gaps, tmp_path: Path) -> None:
    """It doubles its fetch size after each response without a record or a marker, and reports an error at 1 GiB."""
    site = ErasureCluster(tmp_path, gaps[0].bootstrap)
    site.create_topic("many-gaps")
    write(site, "many-gaps", "a x x")
    site.erase("many-gaps")
    consumer = Consumer({"bootstrap.servers": gaps[0].bootstrap, "group.id": "g", "enable.partition.eof": True,
                         "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition("many-gaps", 0, 0)])
    assert until("the record", lambda: [it for it in consumer.consume(1, 0.1) if not it.error()])
    for _ in range(15):
        consumer.seek(TopicPartition("many-gaps", 0, 1))
        error = until("the end", lambda: consumer.consume(1, 0.1))[0].error()
        assert error and error.code() == KafkaError._PARTITION_EOF, error
    consumer.close()


@pytest.mark.parametrize("client", SHARE_CONSUMERS)
def test_share_group(client: str, gaps: Gaps, tmp_path: Path) -> None:
    command, (broker, logs) = SHARE_CONSUMERS[client](), gaps
    site, group, dead_letters = ErasureCluster(tmp_path, broker.bootstrap), f"queue-{client}", f"dlq.{client}"
    site.create_topic(dead_letters, errors_deadletterqueue_group_enable="true")
    for name, value in (("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed"),
                        ("errors.deadletterqueue.topic.name", dead_letters)):
        site.alter_configs(group, {name: value}, "group")
    # A record that is acquired and never acknowledged becomes a dead-letter record after two short locks.
    site.alter_configs(group, {"share.record.lock.duration.ms": "15000"}, "group")
    site.alter_configs(group, {"share.delivery.count.limit": "2"}, "group")
    with following(command, broker.bootstrap, dict.fromkeys(logs, 0), tmp_path, group) as follower:
        check(broker, follower, {topic: log.records for topic, log in logs.items()})
        until("the group has no lag", lambda: lag(site, group) == 0)
    assert RawClient(broker.bootstrap).end_offset(dead_letters) == 0


def check(broker: Broker, follower: Follower, expected: dict[str, list[int]], passes_gaps: bool = True) -> None:
    """Waits until the client has exactly these records, and is sent no more batches: then it has passed every gap."""
    def differences() -> dict[str, list[int]]:
        found = follower.delivered()
        return {topic: found.get(topic, [])[:10] for topic in expected | found
                if found.get(topic, []) != expected.get(topic, [])}

    deadline = time.monotonic() + READ_LIMIT_S
    while differences() and time.monotonic() < deadline:
        time.sleep(0.05)
    assert not differences(), f"wrong offsets were delivered: {differences()}"
    while passes_gaps and (before := bytes_sent(broker)) != bytes_sent(broker, QUIET_S):
        assert time.monotonic() < deadline, f"the client keeps fetching batches, {before} bytes so far"
    assert not differences(), f"more offsets were delivered: {differences()}"


def lag(site: ErasureCluster, group: str) -> int:
    return int(json.loads(site.run("groups", "describe", group, "--json").stdout)["lag"]["offsets"])


def bytes_sent(broker: Broker, after_s: float = 0) -> float:
    time.sleep(after_s)
    return metrics(broker)["kafka_server_brokertopicmetrics_bytesout_total"]
