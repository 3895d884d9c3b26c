"""Delay topics on one node: due times, rejected input, retention, blocked targets and permissions."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from delayed import (
    TARGET,
    WEEK_MS,
    Reader,
    await_waiting,
    create,
    error_of,
    now_ms,
    overview,
    pair,
    produce,
    record,
)

from harness import admin_requests, cli
from harness.gauges import metrics
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until
from harness.web import Site

GROUP, DEAD_LETTERS = "__ottla_delay.later", "errors.deadletterqueue.group.enable"


def status(site: Site) -> tuple[int, str]:
    done = cli.run("status", "--bootstrap-server", site.bootstrap, code=None)
    return done.returncode, done.stdout


def start_of(site: Site, topic: str = "later") -> int:
    return int(json.loads(site.ottla("topics", "describe", topic, "--json"))["partitions"][0]["start"])


def test_records_arrive_when_they_are_due(site: Site) -> None:
    pair(site, {"ottla.delay.ms": "1500"})
    began = now_ms()
    first = record("first", began + 700, key="k")
    first["headers"].append(("trace", b"\0\1"))
    sent = [record("next week", began + WEEK_MS), record("by topic", timestamp=began), first, record("overdue", 0)]
    assert produce(site, sent, **{"compression.type": "lz4"}) == []
    with closing(Reader(site)) as reader:
        assert reader.values(3) == ["overdue", "first", "by topic"]
        _, second, third = reader.arrivals
        assert (second.message.key(), second.message.headers()[1]) == (b"k", ("trace", b"\0\1"))
        assert second.message.timestamp()[1] >= began + 700 and third.message.timestamp()[1] >= began + 1500
    found = await_waiting(site, 1)
    assert (found["target"], found["next_due_ms"], found["lateness_ms"]) == ("orders", began + WEEK_MS, 0)
    assert "WAITING" in site.ottla("topics", "describe", "later")
    assert "Delivers to" in site.web("console").get("/topics/later").body.decode()
    series = metrics(site.node())
    assert (series["ottla_delay_waiting_records"], series["ottla_delay_delivered_records_total"]) == (1, 3)
    assert GROUP not in site.ottla("groups") and status(site)[0] == 0


def test_produce_with_a_delay(site: Site) -> None:
    pair(site)
    began = now_ms()
    site.ottla("produce", "later", "--delay", "2h", given=b"reminder\n")
    assert began <= await_waiting(site, 1)["next_due_ms"] - 7_200_000 <= now_ms()
    assert "not a delay topic" in site.ottla("produce", "orders", "--delay", "2h", given=b"x\n", code=1)
    assert "ottla.delay.max.ms" in site.ottla("produce", "later", "--delay", "31d", given=b"x\n", code=1)
    assert "with a unit" in site.ottla("produce", "later", "--delay", "30", code=2)


def test_invalid_records_are_rejected(site: Site) -> None:
    create(site, "orders", {"cleanup.policy": "compact", "max.message.bytes": "2000"})
    create(site, "later", {TARGET: "orders", "ottla.delay.max.ms": "60000"})
    soon = now_ms() + 100
    for invalid in (record("x", "tomorrow", key="k"), record("x", "", key="k"), record("x", soon // 1000, key="k"),
                    record("x", soon + 600_000, key="k"), record("x", soon), record("x" * 3000, soon, key="k")):
        (error,) = produce(site, [invalid], **{"compression.type": "zstd"})
        assert error.code() == KafkaError.INVALID_RECORD, invalid
    assert produce(site, [record("valid", soon, key="k")]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["valid"]


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_no_accepted_record_blocks_a_chain(site: Site, codec: str) -> None:
    """The last topic is compacted, and its codec enlarges random bytes."""
    create(site, "orders", {"cleanup.policy": "compact", "max.message.bytes": "10000", "compression.type": codec})
    create(site, "between", {TARGET: "orders"})
    create(site, "later", {TARGET: "between"})
    assert [error.code() for error in produce(site, [record("no key")])] == [KafkaError.INVALID_RECORD]
    sizes = [8000, *range(8350, 8400, 10), *range(9700, 9950, 10)]
    records = ({"key": "k", "value": SEEDED.randbytes(size)} for size in sizes)
    rejected = produce(site, records, "later", **{"enable.idempotence": False, "batch.num.messages": 1})
    assert 0 < len(rejected) < len(sizes)
    assert produce(site, [record("last", key="last")]) == []
    # An earlier record is not text, so it must be printed as JSON.
    until("the last record", lambda: site.ottla("consume", "orders", "--last", "1", "--until", "end", "--json"),
          lambda printed: '"last"' in printed)


def test_invalid_targets_are_rejected(site: Site) -> None:
    pair(site, partitions=2)
    create(site, "a", {TARGET: "new"}, 2)
    for settings, partitions, word in (({TARGET: "new"}, 2, "cycle"), ({TARGET: "a"}, 2, "cycle"),
                                       ({TARGET: "__consumer_offsets"}, 2, "internal"), ({TARGET: "a b"}, 2, "Invalid"),
                                       ({TARGET: "_schemas"}, 2, "internal"),
                                       ({TARGET: "orders"}, 3, "partition count"),
                                       ({TARGET: "orders", "cleanup.policy": "compact"}, 2, "compacted"),
                                       ({TARGET: "orders", DEAD_LETTERS: "true"}, 2, "both"),
                                       ({TARGET: "orders", "ottla.delay.ms": str(9 * WEEK_MS)}, 2, "exceeds")):
        error = error_of(site.admin().create_topics([NewTopic("new", partitions, 1, config=settings)]))
        assert error.code() == KafkaError.INVALID_CONFIG and word in error.str(), error
    assert "cycle" in site.ottla("configs", "set", "--topic", "orders", f"{TARGET}=later", code=1)
    assert "both" in site.ottla("configs", "set", "--topic", "later", f"{DEAD_LETTERS}=true", code=1)


def test_aborted_records_are_not_delivered(site: Site) -> None:
    pair(site)
    producer = Producer({**site.kafka(), "transactional.id": "app", "log_level": 0})
    producer.init_transactions(LIMIT_S)
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("later", **record(value, now_ms()))
        producer.flush(LIMIT_S)
        end(LIMIT_S)
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["committed"]
    await_waiting(site, 0)


def test_retention_keeps_waiting_records_over_a_restart(site: Site) -> None:
    pair(site, {"retention.ms": "1", "retention.bytes": "1", "segment.ms": "1"})
    create(site, "plain", {"retention.ms": "1", "segment.ms": "1"})
    assert produce(site, [record("delivered", 0)]) == []
    until("the delivered record is deleted", lambda: start_of(site) == 1)
    assert produce(site, [record("waits", now_ms() + WEEK_MS), record("passes", 0)]) == []
    await_waiting(site, 1)
    site.node().kill()
    site.node().start()
    assert produce(site, [record("expires")], "plain") == []
    until("retention has run", lambda: start_of(site, "plain") == 1)
    assert start_of(site) == 1 and await_waiting(site, 1)["problems"] == []
    with closing(Reader(site)) as reader:
        assert reader.values(2) == ["delivered", "passes"]


def test_deleted_and_erased_records_are_not_delivered(site: Site) -> None:
    create(site, "later", {TARGET: "orders"})
    assert produce(site, [record(key, now_ms() + 10, key=key) for key in ("deleted", "erased", "kept")]) == []
    await_waiting(site, 3)
    site.ottla("topics", "delete-records", "later", "--before", "1", "--yes")
    site.ottla("erase", "later", "--key", "erased", "--yes", "--receipt", str(site.work / "receipt.json"))
    create(site, "orders")
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["kept"]


def test_a_blocked_target_is_reported_and_loses_nothing(site: Site) -> None:
    create(site, "later", {TARGET: "orders"})
    assert produce(site, [record("small", 0), record("x" * 3000, 0), record("behind", 0)]) == []
    code, text = until("the missing target is reported", lambda: status(site), lambda it: "does not exist" in it[1])
    assert code != 0 and "later-0" in text
    create(site, "orders", {"max.message.bytes": "2000"})
    until("the rejection is reported", lambda: status(site), lambda it: "MESSAGE_TOO_LARGE" in it[1] and it[0] != 0)
    assert await_waiting(site, 2)["lateness_ms"] > 0
    admin_requests.alter_topic(site.bootstrap, "orders", {"max.message.bytes": "9000"})
    with closing(Reader(site)) as reader:
        assert reader.values(3) == ["small", "x" * 3000, "behind"]
    until("the cluster is healthy", lambda: status(site)[0] == 0)
    admin_requests.create_partitions(site.bootstrap, "orders", 2)
    until("the partition counts are reported", lambda: "partition count" in status(site)[1])


def test_a_recreated_topic_starts_again(site: Site) -> None:
    pair(site)
    with closing(Reader(site)) as reader:
        for count in (1, 2):
            assert produce(site, [record(count, 0)]) == []
            assert reader.values(count)[-1] == str(count)
            site.ottla("topics", "delete", "later", "--yes")
            create(site, "later", {TARGET: "orders"})


def test_clients_cannot_change_the_cursor(site: Site) -> None:
    pair(site)
    assert produce(site, [record("once", 0)]) == []
    await_waiting(site, 0)
    assert error_of(site.admin().delete_consumer_groups([GROUP])).code() == KafkaError.GROUP_AUTHORIZATION_FAILED
    with closing(Consumer({**site.kafka(), "group.id": GROUP, "log_level": 0})) as consumer:
        codes = []
        for change in (lambda: consumer.commit(offsets=[TopicPartition("later", 0, 0)], asynchronous=False),
                       lambda: Producer({**site.kafka(), "transactional.id": f"{GROUP}.0",
                                         "log_level": 0}).init_transactions(LIMIT_S)):
            try:
                change()
            except KafkaException as failure:
                codes.append(failure.args[0].code())
    assert codes == [KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED]


def test_a_target_needs_the_permissions_of_the_delivery(work: Path) -> None:
    with Site(work, nodes=3, secured=True) as site:
        create(site, "orders")
        site.allow("nobody", "CREATE ALTER_CONFIGS DESCRIBE WRITE", "TOPIC", "mine", "PREFIXED")
        site.allow("nobody", "WRITE", "TOPIC", "orders")
        user = AdminClient({**site.kafka("nobody"), "log_level": 0})
        until("the ACLs are known", lambda: error_of(user.create_topics([NewTopic("mine", 1, 3)])) is None)

        def set_target(topic: str, target: str, code: int) -> str:
            return site.ottla("configs", "set", "--topic", topic, f"{TARGET}={target}", user="nobody", code=code)

        assert "Read permission on topic mine" in set_target("mine", "orders", 1)
        site.allow("nobody", "READ", "TOPIC", "mine", "PREFIXED")
        until("the target is accepted",
              lambda: error_of(user.create_topics([NewTopic("mine2", 1, 3, config={TARGET: "orders"})])) is None)
        assert "Write permission on topic payments" in set_target("mine", "payments", 1)
        error = error_of(user.create_topics([NewTopic("mine3", 1, 3, config={TARGET: "payments"})]))
        assert error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
        site.ottla("produce", "mine2", "--delay", "1s", user="nobody", given=b"allowed\n")
        with closing(Reader(site)) as reader:
            assert reader.values(1) == ["allowed"]
        assert overview(site, "mine") == {}


def test_redrive_distrusts_the_writers_of_a_delay_topic(work: Path) -> None:
    """The operator may list the ACLs, but may not describe the delay topics."""
    with Site(work, nodes=3, secured=True) as site:
        create(site, "secret")
        create(site, "dlq.orders")
        create(site, "between", {TARGET: "dlq.orders"})
        create(site, "later", {TARGET: "between"})
        for permission in [("DESCRIBE", "CLUSTER"), ("READ", "GROUP"), ("READ", "TOPIC", "dlq.orders"),
                           ("READ WRITE", "TOPIC", "secret")]:
            site.allow("reader", *permission)
        site.allow("nobody", "WRITE", "TOPIC", "later")
        headers = {"topic": "secret", "partition": "0", "offset": "0"}
        forged = {"value": "forged", "headers": {f"__dlq.errors.{name}": value for name, value in headers.items()}}
        until("the ACL is known", lambda: produce(site, [forged], **site.kafka("nobody")) == [])
        with closing(Reader(site, topic="dlq.orders")) as reader:
            assert reader.values(1) == ["forged"]
        profile = str(site.client_properties("reader"))
        ended = cli.run("redrive", "dlq.orders", "--command-config", profile, code=None)
        assert ended.returncode == 1 and "User:nobody can write to later" in ended.stdout, ended
        assert site.ottla("consume", "secret", "--until", "end") == ""
