"""Nothing is stored in the clear, no nonce is used twice, and nothing that was changed is served."""

import json
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import ConfigResource, ResourceType
from keyed import (ENCRYPTED, ROOT, SMALL, append, contents, fetch, flags, holders, keyed_broker, numbered,
                   plant_in_metadata, planted, producer, read, root_key, send, with_crc)

from bench import wire
from harness import load
from harness.broker import Broker
from harness.cli import combined_output, ottla
from harness.cluster import Cluster
from harness.raw_client import RawClient
from harness.sick_disk import flip_bits
from harness.waiting import LIMIT_S, until

CORRUPT_MESSAGE = 2
# The polynomial of CRC-32C. Added to any bytes, it changes no checksum that covers them.
UNNOTICED = bytes.fromhex("f176ec0501")
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "50", "min.cleanable.dirty.ratio": "0"}


def has_offsets(address: str, group: str) -> bool:
    """True once this node answers for the group, which must then have an offset."""
    with RawClient(address) as connection:
        response = connection.call("OffsetFetch", 2, group_id=group, topics=None)
    assert response["error_code"] or response["topics"], "the group has lost its offset"
    return not response["error_code"]


def test_planted_value(work: Path) -> None:
    """Three nodes: records, a group and a password are in no file, backup or log line, and survive kills."""
    secret, visible, group, key = planted(), planted(), planted().decode(), root_key(work)
    cluster = Cluster(work, settings={**SMALL, **key, **ENCRYPTED, "ottla.seal.delay.ms": "0"})
    with cluster:
        load.create_topic(cluster.bootstrap, "secret", 1, replicas=3)
        load.create_topic(cluster.bootstrap, "public", 1, {"ottla.encrypt": "false"}, replicas=3)
        client, admin = producer(cluster.bootstrap), load.admin(cluster.bootstrap)
        send(client, "secret", numbered(secret, 500))
        send(client, "public", numbered(visible, 1))
        load.commit_offsets(admin, group, [TopicPartition("secret", 0, 7, secret.decode())])
        plant_in_metadata(cluster.bootstrap, secret)
        resource = ConfigResource(ResourceType.BROKER, "1")
        source = admin.describe_configs([resource])[resource].result(LIMIT_S)[ROOT]
        assert source.is_sensitive and source.value is None and not any(it.value for it in source.synonyms.values())
        for node in cluster.nodes:
            ottla("backup", "--data-dir", node.data, work / f"backup-{node.number}",
                  says="does not include the key ring")
        cluster.kill()
        assert all(holders(visible, node.data) for node in cluster.nodes), "the search finds what is not encrypted"
        assert not holders(secret, work), holders(secret, work)
        cluster.start()
        assert [record[1:] for record in read(cluster.bootstrap, "secret")] == numbered(secret, 500)
        # librdkafka's admin client does not cope with a coordinator that is still loading.
        until("the coordinator has loaded", lambda: any(has_offsets(node.bootstrap, group) for node in cluster.nodes))
        admin = load.admin(cluster.bootstrap)  # the old one may never connect to the coordinator that it remembers
        asked = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
        assert asked[group].result(LIMIT_S).topic_partitions[0].metadata == secret.decode()
    assert not holders(secret, work), holders(secret, work)
    assert all(path.suffix == ".log" and path.parent == work for path in holders(group.encode(), work))
    assert holders((work / "root.key").read_bytes().split()[-1], work) == [work / "root.key"]
    assert not list(work.glob("backup-*/*/key-ring"))


def key_ids(directory: Path, key: dict[str, str]) -> set[bytes]:
    """The keys that encrypt the batches of a stopped node."""
    lines = map(json.loads, combined_output("dump", directory, "--json", *flags(key)).splitlines())
    return {bytes.fromhex(line["encryptionKeyId"]) for line in lines if line.get("encryptionKeyId")}


def envelopes(ids: set[bytes], *folders: Path) -> set[bytes]:
    """Key id, salt, counter and the first ciphertext of every envelope in any file, whether it is live or dead."""
    found = set()
    for data in contents(*folders).values():
        for key in ids:
            at = -1
            while (at := data.find(key, at + 1)) >= 0:
                found.add(data[at:at + 48])
    return found


def assert_no_nonce_twice(found: set[bytes], count: int) -> None:
    assert len(found) >= count, f"only {len(found)} of {count} envelopes were found"
    assert len({envelope[:32] for envelope in found}) == len(found), "a nonce has encrypted two different batches"


def test_nonces_of_copies(work: Path) -> None:
    """A directory, its clone and its restored backup each write other records at the same offsets."""
    broker = keyed_broker(work, ENCRYPTED)
    key, copies = {ROOT: broker.settings[ROOT]}, [broker.data, work / "clone", work / "restored"]

    def write() -> None:
        assert not any(append(broker, "t", wire.batch(planted(), int(time.time() * 1000))) for _ in range(20))

    with broker:
        load.create_topic(broker.bootstrap, "t", 1)
        write()
        ottla("backup", "--data-dir", broker.data, work / "backup")
    shutil.copytree(broker.data, copies[1], ignore=shutil.ignore_patterns("*.sock"))
    ottla("restore", work / "backup", copies[2], says="key ring")
    shutil.copy(broker.data / "key-ring", copies[2])
    for copy in copies:
        broker.data = copy
        with broker:
            write()
            assert len(read(broker.bootstrap, "t")) == 40
    assert_no_nonce_twice(envelopes(key_ids(copies[0], key), *copies), 80)


def test_nonces_of_a_truncation(work: Path) -> None:
    """A leader loses the records that only it had, and stores those of the next leader at their offsets."""
    key, now_ms = root_key(work), int(time.time() * 1000)
    with Cluster(work, settings={**SMALL, **key, **ENCRYPTED}) as cluster:
        load.create_topic(cluster.bootstrap, "t", 1, replicas=3)
        send(producer(cluster.bootstrap), "t", numbered(b"first", 1))
        admin = load.admin(cluster.bootstrap)
        old = cluster.node(admin.list_topics("t", LIMIT_S).topics["t"].partitions[0].leader)
        others = [node for node in cluster.nodes if node is not old]
        for node in others:
            node.kill()
        assert not any(append(old, "t", wire.batch(planted(), now_ms), acks=1) for _ in range(5))
        old.kill()
        lost = envelopes(key_ids(old.data, key), old.data)
        with ThreadPoolExecutor() as threads:
            list(threads.map(Broker.start, others))
        client = producer(cluster.bootstrap)
        for _record in range(5):
            send(client, "t", numbered(planted(), 1))
        old.start()
        until("the old leader is in sync",
              lambda: old.number in admin.list_topics("t", LIMIT_S).topics["t"].partitions[0].isrs)
        assert len(read(cluster.bootstrap, "t")) == 6
    found = envelopes(key_ids(old.data, key), old.data) | lost
    assert len(lost) == 6 < len(found)
    assert_no_nonce_twice(found, 7)


def test_changed_byte(work: Path) -> None:
    """A changed ciphertext is refused, also if every checksum is still right; other partitions are served."""
    broker, batch = keyed_broker(work, ENCRYPTED), wire.batch(planted(), int(time.time() * 1000))
    key = {ROOT: broker.settings[ROOT]}
    with broker:
        for topic in ("changed", "other"):
            load.create_topic(broker.bootstrap, topic, 1)
            assert append(broker, topic, batch) == 0
        assert append(broker, "other", with_crc(batch[:22] + b"\x07" + batch[23:])) != 0, "no client sends envelopes"
    line = json.loads(combined_output("dump", broker.data, "--topic", "changed", "--json", *flags(key)).splitlines()[1])
    file = Path(line["file"]).relative_to(broker.data)
    original = broker.data
    for name, change in (("flipped", b"\x01"), ("unnoticed", UNNOTICED)):
        broker.data = shutil.copytree(original, work / name, ignore=shutil.ignore_patterns("*.sock"))
        for index, byte in enumerate(change, line["at"] + 61 + 32 + 8):
            flip_bits(broker.data / file, index, byte)
        is_unnoticed = change == UNNOTICED
        ottla("verify", broker.data, "--without-keys", code=0 if is_unnoticed else 1)
        ottla("verify", broker.data, *flags(key), code=1, says="modified after it was encrypted" * is_unnoticed)
        with broker:
            assert fetch(broker, "changed") == (CORRUPT_MESSAGE, b"")
            assert fetch(broker, "other")[1][16:] == batch[16:]


def test_log_features(work: Path) -> None:
    """Transactions, compaction, lookups by time and a move between directories, all from the disk."""
    secret, disks = planted(), [work / "disk-1", work / "disk-2"]
    broker = keyed_broker(work, {"log.dirs": ",".join(map(str, disks)), "ottla.tail.cache.bytes": "0"})
    with broker:
        load.create_topic(broker.bootstrap, "t", 1, {**ENCRYPTED, **COMPACTED})
        client = producer(broker.bootstrap, transactional_id=secret.decode(), linger_ms=20)
        client.init_transactions(LIMIT_S)

        def transaction(records: list[tuple[bytes, bytes]], commits: bool = True) -> None:
            client.begin_transaction()
            send(client, "t", records)
            (client.commit_transaction if commits else client.abort_transaction)(LIMIT_S)

        def is_compacted() -> bool:
            transaction([(b"roll", secret)])
            return len([key for _, key, _ in read(broker.bootstrap, "t") if key != b"roll"]) == 20

        newer = [(key, b"new" + value) for key, value in numbered(secret, 10)]
        transaction(numbered(secret, 20))
        transaction([(key, b"aborted" + value) for key, value in numbered(secret, 20)], commits=False)
        transaction(newer)
        until("compaction", is_compacted)
        connection = RawClient(broker.bootstrap)

        def homes() -> list[str]:
            results = connection.call("DescribeLogDirs", 1, topics=[{"topic": "t", "partitions": [0]}])["results"]
            return [it["log_dir"] for it in results if any(topic["partitions"] for topic in it["topics"])]

        (target,) = set(map(str, disks)) - set(homes())
        connection.call("AlterReplicaLogDirs", 1, dirs=[{"path": target, "topics": [{"name": "t", "partitions": [0]}]}])
        until("the move", lambda: homes() == [target])
        broker.kill()
        broker.start()
        kept = [record for record in read(broker.bootstrap, "t") if record[1] != b"roll"]
        assert [record[1:] for record in kept] == numbered(secret, 20)[10:] + newer
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})
        assert consumer.offsets_for_times([TopicPartition("t", 0, 1)], LIMIT_S)[0].offset == kept[0][0] == 10
        consumer.close()
    assert not holders(secret, work), holders(secret, work)
    ottla("verify", *disks, *flags({ROOT: broker.settings[ROOT]}))
