"""Random corruptions under load, on any node but never on all three at once. `OTTLA_CORRUPTIONS` sets their number."""

import os
from collections import Counter
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Producer
from sick_cluster import SCRUBS_OFTEN, SickCluster, files_of

from harness import load, tiered
from harness.cluster import Node
from harness.operated import ENCRYPTED
from harness.seed import SEEDED
from harness.sick_disk import flip_random_bit
from harness.waiting import LIMIT_S

CORRUPTIONS = int(os.environ.get("OTTLA_CORRUPTIONS", "200"))
PER_ROUND = 10
FOLDERS = ["values", "values", "sealed", "sealed", "sealed", "sealed", "rows"]
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.1"}
TOPICS = {"plain": {}, "encrypted": ENCRYPTED, "compacted": COMPACTED, "both": {**COMPACTED, **ENCRYPTED}}
PARTITIONS = 3


def corrupt(node: Node, folder: str) -> bool:
    """Inverts one bit of a file in the folder. False if there is none, or it is deleted meanwhile."""
    with suppress(FileNotFoundError):
        paths = files_of(node, folder)
        return bool(paths) and flip_random_bit(SEEDED.choice(paths), SEEDED) is not None
    return False


def test_random_corruptions_are_repaired_without_an_operator(tmp_path: Path) -> None:
    settings = {**SCRUBS_OFTEN, **tiered.root_key(tmp_path), "ottla.seal.delay.ms": "3000",
                "log.cleaner.backoff.ms": "300", "ottla.tail.cache.bytes": "65536"}
    with SickCluster(tmp_path, 3, settings=settings) as cluster:
        for topic, own in TOPICS.items():
            cluster.create(topic, {"min.insync.replicas": "2", **own}, partitions=PARTITIONS)
        client = {"enable.idempotence": True, "log_level": 0}
        ledgers = [load.Ledger(cluster.bootstrap, topic, PARTITIONS, 300, client, 0.02) for topic in list(TOPICS)[:2]]
        producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, **client}), []
        latest: dict[str, dict[bytes, bytes | None]] = {"compacted": {}, "both": {}}
        done: Counter[str] = Counter()
        for ledger in ledgers:
            ledger.start()
        while done.total() < CORRUPTIONS:
            for topic, table in list(latest.items()) * 100:
                key = b"%d" % SEEDED.randrange(300)
                table[key] = None if SEEDED.random() < 0.1 else SEEDED.randbytes(200)
                producer.produce(topic, table[key], key, on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(LIMIT_S) == 0 and not any(errors)
            cluster.provoke_sealing()
            nodes = SEEDED.sample(cluster.nodes, SEEDED.choice([1, 2]))
            for _ in range(min(PER_ROUND, CORRUPTIONS - done.total())):
                folder = SEEDED.choice(FOLDERS)
                done[folder] += corrupt(SEEDED.choice(nodes), folder)
            # A consumer reads everything while the damage is there.
            for topic, table in latest.items():
                read = {message.key(): message.value() for message in cluster.messages(topic, PARTITIONS)}
                assert {key: read.get(key) for key in table} == table, topic
            cluster.await_repaired(nodes)
        print(f"corruptions: {dict(done)}")
        assert all(done[folder] for folder in FOLDERS)
        for ledger in ledgers:
            ledger.finish()
        cluster.await_repaired()
        cluster.verify()
