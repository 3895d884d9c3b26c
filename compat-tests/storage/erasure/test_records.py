"""Erasure on one node without encryption: every kind of batch and topic, and what is refused."""

from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType
from rig import KEPT, KEY, PLANTED, QUIET, ErasureCluster, holders, ottla, root_key, send, without_key

from harness.broker import Broker, Target
from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until


def test_batches_and_transactions(work: Path) -> None:
    """Every codec, committed, aborted and open transactions, and a batch that is partly deleted."""
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t", 2)
        site.create_topic("other")
        producers = [site.producer(compression_type=codec) for codec in ("none", "gzip", "snappy", "lz4", "zstd")]
        for producer in producers:
            send(producer, "t", 100, 2)
        producers[0].produce("other", KEPT, b"bob")
        send(producers[0], "t", 1)  # A batch that is left without a record, and is the last of its producer.
        writer = site.producer(transactional_id="w")
        writer.init_transactions(LIMIT_S)
        for end in (writer.commit_transaction, writer.abort_transaction, None):
            writer.begin_transaction()
            send(writer, "t", 30, 2)
            if end:
                end(LIMIT_S)
        next(iter(site.admin().delete_records([TopicPartition("t", 0, 3)]).values())).result(LIMIT_S)
        everything, stable = site.read("t"), site.read("t", "read_committed")
        assert holders(PLANTED, broker.data)
        ottla(work, "backup", "--data-dir", broker.data, work.with_name("backup-before-erasure"))

        order = site.erase("t", "--receipt", "receipt.json")
        assert order["nodes"][0][1]["records_removed"] == 5 * 15 + 1 + 3 * 5, order
        assert not holders(PLANTED, work) and not holders(KEY, work) and holders(KEPT, broker.data)
        assert (site.read("t"), site.read("t", "read_committed")) == (without_key(everything), without_key(stable))

        writer.commit_transaction(LIMIT_S)
        committed = len(without_key(stable)) + 25
        until("the open transaction is committed", lambda: len(site.read("t", "read_committed")) == committed)
        broker.kill()
        broker.start()
        for producer in producers:
            send(producer, "t", 1)
        later = [record for record in site.read("t") if record not in everything]
        assert [record[2] for record in later] == [KEY] * 5, "sequences go on, and later records of the key stay"
        broker.stop()
        ottla(work, "verify", broker.data, says="sound")
        ottla(work, "verify", "--receipt", "receipt.json", broker.data)
        ottla(work, "verify", "--receipt", "receipt.json", work.with_name("backup-before-erasure"), code=1)


def test_hidden_at_once(work: Path) -> None:
    """While the pass is held up by its rate, and after a kill, no consumer gets what is still on the disk."""
    with Broker(Target.from_env(), work, {**QUIET, "log.cleaner.io.max.bytes.per.second": "1000"}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 3000, padding=1000)
        kept = without_key(site.read("t"))
        site.erase("t", "--timeout", 0, code=3)
        assert site.read("t") == kept
        broker.kill()
        broker.start()
        assert site.read("t") == kept and holders(PLANTED, broker.data)
        broker.kill()
        del broker.settings["log.cleaner.io.max.bytes.per.second"]
        broker.start()
        assert site.order("erase", "--order", 1)["nodes"][0][1]["records_removed"] == 3000 - len(kept)
        assert site.read("t") == kept and not holders(PLANTED, work)


def test_compacted(work: Path) -> None:
    """The cleaner is at work during the erasure, brings nothing back, and goes on afterwards."""
    with Broker(Target.from_env(), work, {**QUIET, "ottla.seal.delay.ms": "0"}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("compacted", cleanup_policy="compact", segment_ms="50", min_cleanable_dirty_ratio="0")
        producer = site.producer()
        for _round in range(6):
            send(producer, "compacted", 700, padding=1000)
        newest = {record[2]: record for record in without_key(site.read("compacted"))}
        site.erase("compacted")
        assert not holders(PLANTED, work)

        def is_compacted() -> bool:
            producer.produce("compacted", KEPT, b"tick")
            producer.flush(LIMIT_S)
            return [record for record in site.read("compacted") if record[2] != b"tick"] == sorted(newest.values())

        until("one record of each other key is left", is_compacted)
        assert not holders(PLANTED, work)


def test_moving_between_directories(work: Path) -> None:
    """The order waits for the move, whose copy has the records; then neither directory has them."""
    old, new = work / "old", work / "new"
    with Broker(Target.from_env(), work, {**QUIET, "log.dirs": f"{old},{new}"}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 5000, padding=1000)
        kept = without_key(site.read("t"))
        old, new = (old, new) if holders(PLANTED, old) else (new, old)
        site.alter_configs("1", {"replica.alter.log.dirs.io.max.bytes.per.second": "1000"}, "broker")
        RawClient(broker.bootstrap).call("AlterReplicaLogDirs", 1,
                                         dirs=[{"path": str(new), "topics": [{"name": "t", "partitions": [0]}]}])
        until("the copy has begun", lambda: holders(PLANTED, new))
        site.erase("t", "--timeout", 2, code=3)
        assert site.read("t") == kept
        site.alter_configs("1", {"replica.alter.log.dirs.io.max.bytes.per.second": "1000000000"}, "broker")
        broker.kill()
        broker.start()
        site.order("erase", "--order", 1)
        assert site.read("t") == kept and not holders(PLANTED, work) and not holders(KEPT, old)


def test_encryption_off_and_on(work: Path) -> None:
    """What was written plain in between is encrypted too, and the broker says each time when it is done."""
    with Broker(Target.from_env(), work, {**QUIET, **root_key(work)}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t", 2)
        for _round in range(2):
            send(site.producer(), "t", 50, 2)
            assert holders(KEPT, broker.data)
            site.alter_configs("t", {"ottla.encrypt": "true"})
            until("t is encrypted", lambda: site.is_wholly_encrypted("t"))
            assert not holders(KEPT, work)
            site.alter_configs("t", {"ottla.encrypt": "false"})
        assert len(site.read("t")) == 100 and broker.log.read_text().count("fully encrypted on this node") == 2


def test_refusals(work: Path) -> None:
    """An order that cannot be carried out is not taken."""
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        site.producer(transactional_id="w").init_transactions(LIMIT_S)
        site.run("erase", "--topic", "none", "--key", "k", code=1, says='topic "none" does not exist')
        site.run("erase", "--topic", "__transaction_state", "--key", "k", code=1, says="coordinator state")
        site.run("erase", "--topic", "t", "--key", "k", "--retire-keys", "-y", code=1, says="ottla.encryption.root.key")
        assert site.run("erase", "--list", "--json").stdout.strip() == "[]"


def test_rights(work: Path) -> None:
    """Erasing needs Delete on the topic, as the hashes do; changing keys needs Alter on the cluster."""
    guarded = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
               "allow.everyone.if.no.acl.found": "true", "ottla.encrypt": "true"}
    with Broker(Target.from_env(), work, {**QUIET, **root_key(work), **guarded}) as broker:
        site = ErasureCluster(work, broker.bootstrap)

        def deny(kind: ResourceType, name: str, denied: AclOperation) -> None:
            rules = [(AclOperation.ALL, AclPermissionType.ALLOW), (denied, AclPermissionType.DENY)]
            acls = [AclBinding(kind, name, ResourcePatternType.LITERAL, "User:*", "*", *rule) for rule in rules]
            for created in site.admin().create_acls(acls).values():
                created.result(LIMIT_S)

        site.create_topic("t")
        site.create_topic("open")
        assert site.erase("t")["hashes"]
        deny(ResourceType.TOPIC, "t", AclOperation.DELETE)
        deny(ResourceType.BROKER, "kafka-cluster", AclOperation.ALTER)
        site.run("erase", "--topic", "t", "--key", "k", code=1, says="Delete permission on topic")
        site.run("erase", "--topic", "open", "--key", "k", "--retire-keys", "-y", code=1,
                 says="Alter permission on the cluster")
        site.run("encryption", "rotate", "--topic", "t", code=1, says="Alter permission on the cluster")
        assert not site.order("erase", "--order", 1)["hashes"] and site.erase("open")["id"] == 2
        assert "job 2 started" in broker.log.read_text() and not holders(KEY, work)
