"""Actions on delay topics. Their records become due during later steps. With a tier, both topics are encrypted."""

import os
from collections.abc import Mapping
from dataclasses import replace
from random import Random

from confluent_kafka import Producer

import mirror_actions
from delay_books import DelayBooks, Scheduled, now_ms
from deployment import Deployment
from failures import LIMIT_S, Violation, eventually, require
from model import PARTITIONS
from tier_books import SECRET, TIER_TOPICS

KEYS = 5
WEEK_MS = 604_800_000


def schedule(cluster: Deployment, chance: Random) -> str:
    books, count = cluster.delays, chance.choice([5, 50])
    for words in _creations(books, TIER_TOPICS[SECRET] if cluster.tier else {}):
        cluster.ottla(*words)
    delays = [chance.choice([0, chance.randrange(10_000), chance.randrange(60_000), WEEK_MS]) for _ in range(count)]
    _write(books, cluster.bootstrap, delays)
    return f"{count} records"


def erase_scheduled(cluster: Deployment, chance: Random) -> str | None:
    """Erases a key from the delay topic and then from its target, so that no delivery can bring it back."""
    books, key = cluster.delays, b"key-%d" % chance.randrange(KEYS)
    if all(it.may_be_missing for it in books.records.values()):
        return None
    for topic in (books.source, books.target):
        cluster.ottla("erase", topic, "--key", key.decode(), "--yes", "--receipt", cluster.work / "delays.json")
    books.records |= {value: replace(it, may_be_missing=True, is_erased=True)
                      for value, it in books.records.items() if it.key == key}
    return key.decode()


def fail_over_scheduled(cluster: Deployment, chance: Random) -> str:
    """In a planned failover, the copy delivers the records that are still waiting, and no others."""
    pair, name = mirror_actions.pair_of(cluster, chance), f"mirrored-{os.urandom(2).hex()}"
    books = DelayBooks(f"{name}-later", f"{name}-due")
    for words in _creations(books, {}):
        pair.live.must(*words)
    _write(books, pair.live.cluster.bootstrap, [0] * 10 + [20_000] * 10 + [WEEK_MS])
    eventually("no-delivery", lambda: books.compare(pair.live.reader))
    pair.other.order("--start", "--topics", f"{name}-.*")
    describe = ("configs", "--topic", books.source, "--changed")
    eventually("command", lambda: require(books.target in pair.other.attempt(*describe)[1], "the copy has no target"))
    pair.live.must("topics", "pause-delivery", books.source)
    effect = mirror_actions.fail_over(cluster, chance, may_force=False)

    def require_delivered() -> None:
        books.compare(pair.live.reader)
        require(len(books.arrived) == 20, f"{len(books.arrived)} of 20 records have arrived")

    eventually("no-delivery", require_delivered)
    for side in (pair.live, pair.other):
        side.must("topics", "delete", books.source, books.target, "--yes")
    return effect


def _creations(books: DelayBooks, of_target: Mapping[str, str]) -> list[list[str]]:
    of_source = {"ottla.delay.target": books.target, "retention.ms": "1", "segment.ms": "100",
                 **{name: value for name, value in of_target.items() if name == "ottla.encrypt"}}
    return [["topics", "create", topic, f"--partitions={PARTITIONS}", "--if-not-exists",
             *(f"--config={name}={value}" for name, value in settings.items())]
            for topic, settings in ((books.target, of_target), (books.source, of_source))]


def _write(books: DelayBooks, bootstrap: str, delays_ms: list[int]) -> None:
    """Each value is marked as one that no file of a cluster with a tier may hold in plain text."""
    failures: list[object] = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0,
                         "delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error)})
    for number, delay_ms in enumerate(delays_ms):
        value = f"<{SECRET}:{os.urandom(8).hex()}>".encode()
        sent = books.records[value] = Scheduled(b"key-%d" % (number % KEYS), now_ms() + delay_ms)
        producer.produce(books.source, value, sent.key, headers={"ottla.deliver.at": str(sent.due_ms)})
    if producer.flush(LIMIT_S) or failures:
        raise Violation("unserved", f"{books.source} takes no records: {failures[:1]}")
