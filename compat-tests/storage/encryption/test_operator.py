"""Starts that lack a key, a ring that cannot be written, and the commands for stopped nodes and backups."""

import shutil
import time
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic
from keyed import (ENCRYPTED, ROOT, SMALL, append, digests, fetch, flags, holders, keyed_broker, numbered, planted,
                   producer, read, root_key, send)

from bench import wire
from harness import load
from harness.broker import Broker, Target
from harness.cli import combined_output, ottla
from harness.cluster import Cluster
from harness.waiting import LIMIT_S, until

CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR = 2, 56


def test_refused_starts(work: Path) -> None:
    """Without its root key or its ring, a start changes no byte and says what it needs."""
    broker = keyed_broker(work, ENCRYPTED)
    ring, key_file = broker.data / "key-ring", work / "root.key"
    with broker:
        shutil.copy(ring, work / "older-ring")
        load.create_topic(broker.bootstrap, "t", 1)
        send(producer(broker.bootstrap), "t", numbered(b"v", 3))
        broker.kill()
    fingerprint = (broker.data / "encryption.properties").read_text().split("=")[-1].strip()
    before, key = digests(broker.data), key_file.read_bytes().split()[-1].decode()
    other = root_key(work, "other.key")
    for settings, code, says in [
            ({ROOT: "", "ottla.encrypt": "false"}, 1, fingerprint), ({ROOT: ""}, 2, "needs a root key"),
            (other, 1, f"requires the root key with fingerprint {fingerprint}"),
            ({ROOT: key}, 1, "not the key itself"), ({ROOT: "command:exit 7"}, 1, "exit status: 7"),
            ({"ottla.encryption.key.ring": str(work / "none")}, 1, "is missing"),
            ({"ottla.encryption.key.ring": str(work / "older-ring")}, 1, "is an older copy")]:
        said = combined_output(*broker.target.command(broker)[1:], *flags(settings), code=code, says=says)
        assert key not in said and digests(broker.data) == before, f"{says}: something has changed"
    # A new root key in front of the old one takes its place.
    broker.env = {"ROOT_KEYS": f"{(work / 'other.key').read_bytes().split()[-1].decode()},{key}"}
    for source in ("env:ROOT_KEYS", f"command:cat {work / 'other.key'}"):
        broker.settings[ROOT] = source
        with broker:
            assert len(read(broker.bootstrap, "t")) == 3


def test_without_a_root_key(work: Path) -> None:
    """Encryption is refused, and the directory gets no new file."""
    with Broker(Target.from_env(), work, SMALL) as broker:
        load.create_topic(broker.bootstrap, "t", 1)
        for change, says in [
                (lambda: load.create_topic(broker.bootstrap, "u", 1, ENCRYPTED), "needs a root key"),
                (lambda: load.alter_topic(broker.bootstrap, "t", ENCRYPTED), "needs a root key"),
                (lambda: load.alter_broker(broker.bootstrap, 1, ENCRYPTED), "needs a root key"),
                (lambda: load.alter_broker(broker.bootstrap, 1, {ROOT: "command:true"}), "Cannot update")]:
            try:
                change()
            except KafkaException as refusal:
                assert says in str(refusal), refusal
            else:
                raise AssertionError(f"not refused: {says}")
    assert {path.name for path in broker.data.iterdir()} <= {".lock", "admin.sock", "meta.properties", "metadata",
                                                             "records"}


def test_a_node_without_the_key(work: Path) -> None:
    """A follower that has no root key stores nothing of an encrypted topic, and catches up once it has one."""
    secret, key = planted(), root_key(work)
    # While the log is empty, the follower counts as in sync and could be elected.
    settings = {**SMALL, **key, "min.insync.replicas": "1", "auto.leader.rebalance.enable": "false"}
    cluster = Cluster(work, size=1, brokers=1, settings=settings)
    keyed, rootless = cluster.nodes
    with cluster:
        ottla("topics", "create", "t", "--replication-factor", 2, "--config", "ottla.encrypt=true",
              "--bootstrap-server", keyed.bootstrap)
        # No replica is placed on a broker without a key, but a replaced broker inherits its assignments.
        rootless.stop()
        shutil.rmtree(rootless.data)
        del rootless.settings[ROOT]
        rootless.start()
        until("the refusal", lambda: "ottla.encryption.root.key is not set" in rootless.log_tail())
        admin, batch = load.admin(cluster.bootstrap), wire.batch(secret, int(time.time() * 1000))
        assert append(keyed, "t", batch) == 0
        rootless.stop()
        assert not holders(secret, work)
        rootless.settings.update(key)
        rootless.start()
        until("both are in sync", lambda: len(admin.list_topics("t", LIMIT_S).topics["t"].partitions[0].isrs) == 2)
        send(producer(cluster.bootstrap), "t", numbered(secret, 1))
    assert not holders(secret, work)
    ottla("dump", rootless.data, "--records", *flags(key), says=secret.decode())


def test_unwritable_ring(work: Path) -> None:
    """A topic whose key cannot be stored takes no record until it can; the others go on."""
    secret = planted()
    batch = wire.batch(secret, int(time.time() * 1000))
    with keyed_broker(work, ENCRYPTED) as broker:
        load.create_topic(broker.bootstrap, "old", 1)
        assert append(broker, "old", batch) == 0
        (broker.data / "key-ring.tmp").mkdir()
        load.create_topic(broker.bootstrap, "new", 1)
        assert (append(broker, "new", batch), append(broker, "old", batch)) == (KAFKA_STORAGE_ERROR, 0)
        (broker.data / "key-ring.tmp").rmdir()
        until("the key is stored", lambda: append(broker, "new", batch) == 0)
    assert broker.log.read_text().count("cannot write the key ring") == 1 and not holders(secret, work)


def test_old_backup(work: Path) -> None:
    """With the current ring, only what a retired key has encrypted is unreadable, and the error says so."""
    broker, secret = keyed_broker(work, ENCRYPTED), planted()
    keys = flags({ROOT: broker.settings[ROOT], "ottla.encryption.key.ring": str(broker.data / "key-ring")})
    with broker:
        for topic in ("retired", "kept"):
            load.create_topic(broker.bootstrap, topic, 1)
            send(producer(broker.bootstrap), topic, numbered(secret, 3))
        ottla("backup", "--data-dir", broker.data, work / "backup")
        ottla("encryption", "retire", "--topic", "retired", "--yes", "--bootstrap-server", broker.bootstrap)
        assert len(read(broker.bootstrap, "retired")) == 3
        ottla("restore-topic", work / "backup", "--topic", "retired", "--as", "again", *keys, "--bootstrap-server",
              broker.bootstrap, code=1, says="which was retired")
    ottla("verify", work / "backup", *keys, says="retired keys")
    assert secret.decode() not in combined_output("dump", work / "backup", "--topic", "retired", "--records", *keys)
    ottla("restore", work / "backup", work / "restored")
    shutil.copy(broker.data / "key-ring", work / "restored")
    broker.data = work / "restored"
    with broker:
        assert fetch(broker, "retired") == (CORRUPT_MESSAGE, b"") and len(read(broker.bootstrap, "kept")) == 3
        assert append(broker, "retired", wire.batch(secret, int(time.time() * 1000))) == 0
    assert "which was retired" in broker.log.read_text()


def test_copies_before_an_erasure(work: Path) -> None:
    """Of two nodes with their own rings, the one with the records is copied before an order that the other knows."""
    erased, kept, key = planted(), planted(), root_key(work)
    cluster = Cluster(work, size=1, brokers=1, settings={**SMALL, **key, **ENCRYPTED, "min.insync.replicas": "1"})
    controller, holder = cluster.nodes
    backups, server = [work / "backup-1", work / "backup-2"], ("--bootstrap-server", cluster.bootstrap)
    rings = [word for node in cluster.nodes for word in ("--key-ring", node.data / "key-ring")]
    with cluster:
        admin = load.admin(cluster.bootstrap)
        admin.create_topics([NewTopic("t", 1, replica_assignment=[[holder.number]])])["t"].result(LIMIT_S)
        send(producer(cluster.bootstrap, linger_ms=50), "t", [(b"leaver", erased), (b"other", kept)])
        ottla("backup", "--data-dir", holder.data, backups[1])
        ottla("erase", "--topic", "t", "--key", "leaver", "--yes", *server)
        ottla("backup", "--data-dir", controller.data, backups[0])
        ottla("restore-topic", *backups, "--topic", "t", "--as", "again", "--no-groups", *flags(key), *rings, *server)
        assert read(cluster.bootstrap, "again") == [(1, b"other", kept)]
    ottla("export", *backups, *rings, *settings_of(cluster, controller), *flags({"log.dirs": str(work / "exported")}))
    assert holders(kept, work / "exported") and not holders(erased, work)


def settings_of(cluster: Cluster, node: Broker) -> list[str]:
    """The flags that a node starts with."""
    words: list[str] = cluster.target.command(node)
    return words[words.index(cluster.target.program) + 1:]


def test_offline_tools(work: Path) -> None:
    """Each works with the keys or says which it needs, and only an export writes anything in the clear."""
    cluster, secret = Cluster(work / "node", size=1, settings={**SMALL, **root_key(work), **ENCRYPTED}), planted()
    (node,) = cluster.nodes
    node.settings.update({name: "1" for name in node.settings if "replication.factor" in name or "insync" in name})
    key, backup, ring = flags({ROOT: node.settings[ROOT]}), work / "backup", work / "ring"
    cluster.format(node, "--add-scram", f"SCRAM-SHA-256=[name={secret.decode()},password=p]")
    assert not holders(secret, node.data)
    with cluster:
        load.create_topic(node.bootstrap, "t", 1)
        send(producer(node.bootstrap), "t", numbered(secret, 50))
        written = read(node.bootstrap, "t")
        ottla("backup", "--data-dir", node.data, backup)
        shutil.copy(node.data / "key-ring", ring)
        load.alter(node.bootstrap, load.ResourceType.BROKER, "1", {"ottla.encrypt": "false"})
        restore = ("restore-topic", backup, "--topic", "t", "--as", "again", "--bootstrap-server", node.bootstrap)
        ottla(*restore, code=1, says="ottla.encryption.root.key is not set")
        ottla(*restore, *key, "--key-ring", ring)
        assert read(node.bootstrap, "again") == written
    for command in ("verify", "dump"):
        ottla(command, backup, code=2, says="ottla.encryption.root.key is not set")
        ottla(command, backup, *key, code=2, says="is missing")
    ottla("verify", backup, "--without-keys", says="without keys")
    ottla("verify", backup, *key, "--key-ring", ring, says="sound")
    ottla("dump", backup, "--records", *key, "--key-ring", ring, says=secret.decode())
    settings = settings_of(cluster, node)
    rootless = flags({ROOT: "", "ottla.encrypt": "false"})
    ottla("recover", "--alone", "--yes", *settings, *rootless, code=1, says="ottla.encryption.root.key is not set")
    ottla("recover", "--alone", "--yes", *settings)
    assert not holders(secret, work), holders(secret, work)
    exported, imported = (flags({"log.dirs": str(work / name)}) for name in ("exported", "imported"))
    ottla("export", node.data, *settings, *exported, *rootless, code=1, says="ottla.encryption.root.key is not set")
    ottla("export", node.data, *settings, *exported, says="in plaintext")
    assert holders(secret, work / "exported" / "t-0")
    ottla("import", work / "exported", *settings, *imported)
    assert not holders(secret, work / "imported")
    node.data = work / "imported"
    with cluster:
        assert read(node.bootstrap, "t") == written
