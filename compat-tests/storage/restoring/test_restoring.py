"""`ottla restore-cluster` after all disks are lost, and `ottla verify --receipt`, with librdkafka."""

import json
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType,
                                   ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion)

from harness import buckets
from harness.broker import Broker, Target
from harness.cli import node_flags, ottla, run
from harness.cluster import Cluster
from harness.waiting import LIMIT_S, until
from restoring_kit import (COMPACTED, PLANTED, SETTINGS, TIERED, Clients, encrypted, files_with, folder_tier, restore,
                           send)


def fill(clients: Clients) -> list[Producer]:
    """Users, groups, and records of every kind. Returns the producer whose transaction is still open."""
    for name, partitions, replicas, settings in [("events", 2, 3, TIERED), ("single", 3, 1, TIERED),
                                                 ("table", 2, 3, COMPACTED), ("local", 1, 3, {"retention.ms": "-1"})]:
        clients.create_topic(name, partitions, replicas, settings)
        producer = clients.producer()
        for index in range(partitions):
            send(producer, name, index, [f"key {n}" for n in range(20)])
    user = UserScramCredentialUpsertion("alice", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
    clients.admin().alter_user_scram_credentials([user])["alice"].result(LIMIT_S)
    acl = AclBinding(ResourceType.TOPIC, "events", ResourcePatternType.LITERAL, "User:alice", "*", AclOperation.READ,
                     AclPermissionType.ALLOW)
    clients.admin().create_acls([acl])[acl].result(LIMIT_S)
    clients.commit("readers", {("events", 0): 7, ("events", 1): 20, ("local", 0): 15})
    # The open transaction begins before the markers of the other two, so their records reach the tier without them.
    committing, aborting, unfinished = producers = list(map(clients.begin_transaction, ("commits", "aborts", "open")))
    for producer, key in zip(producers, ["committed", "aborted", "open"], strict=True):
        send(producer, "events", 0, [key])
        send(producer, "table", 0, [key])
    member = clients.consumer("copiers")
    committing.send_offsets_to_transaction([TopicPartition("events", 0, 24), TopicPartition("events", 1, 3)],
                                           member.consumer_group_metadata(), LIMIT_S)
    member.close()
    committing.commit_transaction(LIMIT_S)
    aborting.abort_transaction(LIMIT_S)
    return [unfinished]


def await_tier(node: Any, ends: dict[str, list[int]]) -> None:
    """Waits until a restore would bring the topics back with these ends."""
    def has_them() -> bool:
        done = run("restore-cluster", "--dry-run", "--json", *node_flags(node), code=None)
        topics = json.loads(done.stdout)["topics"] if done.returncode == 0 else []
        found = {topic["name"]: [it["end"] for it in topic["partitions"]] for topic in topics}
        return all(found.get(name) == wanted for name, wanted in ends.items())

    until(f"the tier has {ends}", has_them)


def lose_everything(work: Path, settings: dict[str, str]) -> tuple[Any, ...]:
    """Fills three nodes, and deletes their disks. Returns what must come back."""
    with Cluster(work / "old", settings=settings) as cluster:
        clients = Clients(cluster.bootstrap)
        unfinished = fill(clients)
        until("the markers are written", lambda: clients.ends("table")[1] == 20 and len(clients.read("table")) == 41)
        until("the group's marker is written", lambda: len(clients.committed("copiers")) == 2)
        before = clients.metadata(), {name: clients.read(name) for name in ("events", "single", "table")}
        await_tier(cluster.node(1), {"events": [22, 20], "single": [20] * 3, "table": [22, 20],
                                     "__consumer_offsets": clients.ends("__consumer_offsets"),
                                     "__transaction_state": clients.ends("__transaction_state")})
        restore(cluster.node(1), "--yes", code=1, says="is not empty")
    unfinished.clear()
    shutil.rmtree(work / "old")
    return before


def check_restored(cluster: Cluster, before: tuple[Any, ...]) -> None:
    """All is back, no transaction hangs, and the cluster takes new records."""
    brokers = [node for node in cluster.nodes if "broker" in node.settings["process.roles"]]
    clients, (metadata, records) = Clients(",".join(node.bootstrap for node in brokers)), before
    names = [*records, "local", "__consumer_offsets", "__transaction_state"]
    until("all replicas are in sync",
          lambda: all(len(it.isrs) == len(it.replicas) for name in names for it in clients.partitions(name)))
    assert clients.metadata() == metadata
    assert [len(it.replicas) for it in clients.partitions("events")] == [len(brokers)] * 2
    assert {name: clients.read(name) for name in records} == records and clients.read("local") == []
    assert clients.committed("readers") == {("events", 0): 7, ("events", 1): 20, ("local", 0): 0}
    assert clients.committed("copiers") == {("events", 0): 22, ("events", 1): 3}

    def has_new(topic: str) -> bool:
        new = [it[2] for it in clients.read(topic) if it not in records.get(topic, [])]
        return new == [b"new of aborts", b"new of open"]

    for name in ("aborts", "open"):
        producer = clients.begin_transaction(name)
        for topic in ("events", "table", "local"):
            send(producer, topic, 0, [f"new of {name}"])
        producer.commit_transaction(LIMIT_S)
    for topic in ("events", "table", "local"):
        until(f"{topic} has the new records", partial(has_new, topic))
    assert clients.read("events", "readers") == [it for it in clients.read("events") if it[1] >= (7, 20)[it[0]]]
    until("all controllers vote", lambda: len(cluster.voting) == len(re.findall(
        r"^\d+ +(voter|leader) ", ottla("status", "--bootstrap-server", clients.bootstrap, code=None), re.MULTILINE)))
    await_tier(cluster.nodes[0], {name: clients.ends(name) for name in ("events", "table")})


def check_stopped(cluster: Cluster) -> None:
    """Stops the nodes, and verifies their directories."""
    cluster.stop()
    for node in cluster.nodes:
        assert not node.panics, node.log_tail()
        ottla("verify", *node.settings.get("log.dirs", str(node.data)).split(","), *node_flags(node))


def three_nodes(work: Path, tier: dict[str, str]) -> None:
    """Two nodes are restored and serve; the third comes later."""
    settings = {**SETTINGS, **tier}
    before = lose_everything(work, settings)
    with_late = Cluster(work / "new", settings=settings)
    first, second, late = with_late.nodes
    restore(first, code=1, says="Add --yes")
    assert not first.data.exists()
    statement = restore(first, "--yes")
    assert "local" in statement.split("are restored empty")[1], statement
    assert "parts of committed transactions" in statement, statement
    restore(first, "--yes", code=1, says="is not empty")
    restore(second, "--yes", "--brokers", "1,2", code=1, says="start a new restore")
    restore(second, says=statement.splitlines()[1])
    try:
        with ThreadPoolExecutor() as pool:
            list(pool.map(Broker.start, [first, second]))
        send(Clients(first.bootstrap).producer(), "events", 1, ["early"])
        before[1]["events"].append((1, 20, b"early", PLANTED + b"early"))
        await_tier(first, {"events": [22, 21]})
        assert restore(late).splitlines()[:-1] == statement.splitlines()[:-1]
        late.start()
        check_restored(with_late, before)
        check_stopped(with_late)
    finally:
        with_late.kill()


def test_folder(work: Path) -> None:
    """Three nodes come back from a folder."""
    three_nodes(work, folder_tier(work))
    assert not list((work / "bucket").glob("*/restoring/*"))


def test_s3(work: Path) -> None:
    """Three nodes come back from an S3 server."""
    with buckets.store("versitygw", work) as store:
        three_nodes(work, store.settings())


def test_encrypted_on_other_nodes(work: Path) -> None:
    """Two nodes with other ids take the place of three, and write nothing in the clear."""
    settings = {**SETTINGS, **folder_tier(work), **encrypted(work)}
    before = lose_everything(work, settings)
    cluster = Cluster(work / "new", size=2, settings=settings)
    for node in cluster.nodes:
        node.number += 10
        node.settings["node.id"] = str(node.number)
    (work / "other.key").write_text(ottla("encryption", "new-root-key"))
    ottla("restore-cluster", "--yes", "--brokers", "11,12", *node_flags(cluster.nodes[0]), "--override",
          f"ottla.encryption.root.key=file:{work}/other.key", code=1, says="requires the root key with fingerprint")
    restore(cluster.nodes[0], "--yes", code=1, says="--brokers")
    with ThreadPoolExecutor() as pool:
        statements = pool.map(lambda node: restore(node, "--yes", "--json", "--brokers", "11,12"), cluster.nodes)
        assert len(set(statements)) == 1
    assert not files_with(PLANTED, work) and not files_with(b"alice", work) and not files_with(b"copiers", work)
    with cluster:
        check_restored(cluster, before)
        check_stopped(cluster)
    assert not files_with(PLANTED, work)


def test_separate_roles(work: Path) -> None:
    """A dynamic quorum of one controller, and two brokers with two directories each. They fetch the tier back."""
    settings = {**SETTINGS, **folder_tier(work)}
    before = lose_everything(work, settings)
    cluster = Cluster(work / "new", size=1, brokers=2, settings=settings)
    cluster.dynamic = True
    controller, *brokers = cluster.nodes
    controller.settings["process.roles"] = "controller"
    restore(brokers[0], "--yes", "--brokers", "2,3", code=1, says="Restore a controller first")
    restore(controller, "--yes", code=1, says="node 1, which is not a broker")
    restore(controller, "--yes", "--brokers", "2,3")
    for node in brokers:
        node.settings["log.dirs"] = f"{node.data},{node.data}-more"
        restore(node)
    with cluster:
        check_restored(cluster, before)
        clients = Clients(brokers[0].bootstrap)
        records = clients.read("events")
        change = ("configs", "set", "--topic", "events", "--bootstrap-server", clients.bootstrap)
        ottla(*change, "ottla.tier.fetch.back=true")
        until("the tier is fetched back", lambda: not run(*change, "remote.storage.enable=false", code=None).returncode)
        assert clients.read("events") == records, "transactions without their markers stay as they ended"
        cluster.stop()
        cluster.start()
        until("the records are the same after a restart", lambda: clients.read("events") == records)
        check_stopped(cluster)


def test_compacted_while_copied(work: Path) -> None:
    """A quota makes each fresh copy take seconds, in which a key's last value is overwritten and removed."""
    slow = {"remote.log.manager.copy.max.bytes.per.second": "500000", "log.cleaner.backoff.ms": "50"}
    broker = Broker(Target.from_env(), work, {**SETTINGS, **folder_tier(work), **slow})
    with broker:
        clients, cold = Clients(broker.bootstrap), [f"{number:01000}" for number in range(600)]
        clients.create_topic("table", 1, 1, {**COMPACTED, "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1"})
        producer = clients.producer()
        for first in range(0, len(cold), 50):
            send(producer, "table", 0, cold[first:first + 50])
        send(producer, "table", 0, ["gone", "hot"])
        await_tier(broker, {"table": [len(cold) + 2]})
        producer.produce("table", None, b"gone", 0)

        def overwrite() -> bool:
            send(producer, "table", 0, ["hot"])
            try:
                return len(files_with(cold[0].encode(), *(work / "bucket").glob("*/packs"))) >= 5
            except FileNotFoundError:  # a pack has got its final name since the listing
                return False

        until("the fifth copy has begun", overwrite)
        broker.kill()
    shutil.rmtree(broker.data)
    restore(broker, "--yes")
    with broker:
        table = {key.decode(): value for _, _, key, value in Clients(broker.bootstrap).read("table")}
    wrong = {key for key, value in table.items() if value} ^ {*cold, "hot"}
    assert not wrong, f"these keys are lost, or are back: {wrong}"


def test_unfinished_erasure(work: Path) -> None:
    """The restore point has an order that the copy in the tier lacks."""
    broker = Broker(Target.from_env(), work, {**SETTINGS, **folder_tier(work)})
    with broker:
        clients = Clients(broker.bootstrap)
        clients.create_topic("table", 1, 1, COMPACTED)
        send(clients.producer(), "table", 0, ["alice", "bob"])
        await_tier(broker, {"table": [2]})
        (packs,) = (work / "bucket").glob("*/packs")
        packs.rename(work / "away")
        packs.touch()
        ottla("erase", "--topic", "table", "--key", "bob", "--timeout", 0, "--receipt", work / "receipt",
              "--bootstrap-server", broker.bootstrap, code=3, says="tiered storage has not finished")
        until("the order is in the bucket",
              lambda: json.loads(restore(broker, "--dry-run", "--json", code=None) or "{}").get("orders"))
    packs.unlink()
    (work / "away").rename(packs)
    shutil.rmtree(broker.data)
    restore(broker, "--yes")
    assert files_with(PLANTED + b"alice", broker.data) and not files_with(PLANTED + b"bob", broker.data)
    with broker:
        ottla("erase", "--order", 1, "--receipt", work / "receipt", "--bootstrap-server", broker.bootstrap)
    assert not files_with(PLANTED + b"bob", work)


def test_packs_behind_the_restore_point(work: Path) -> None:
    """The restored cluster does not know them, so an erasure waits until they are deleted."""
    broker = Broker(Target.from_env(), work, {**SETTINGS, **folder_tier(work)})
    with broker:
        clients = Clients(broker.bootstrap)
        clients.create_topic("table", 1, 1, COMPACTED)
        send(clients.producer(), "table", 0, ["alice"])
        await_tier(broker, {"table": [1]})
    shutil.copytree(work / "bucket", work / "earlier")
    with broker:
        send(Clients(broker.bootstrap).producer(), "table", 0, ["bob"])
        await_tier(broker, {"table": [2]})
    late = {path: path.read_bytes() for path in files_with(PLANTED + b"bob", work / "bucket")}
    for lost in (broker.data, work / "bucket"):
        shutil.rmtree(lost)
    (work / "earlier").rename(work / "bucket")
    for path, stored in late.items():
        path.write_bytes(stored)
    restore(broker, "--yes")
    with broker:
        at = ("--receipt", work / "receipt", "--bootstrap-server", broker.bootstrap)
        ottla("erase", "--topic", "table", "--key", "bob", "--timeout", 0, *at, code=3)
        until("the keeper names the pack", lambda: any(f"packs/{it.name}" in broker.log.read_text() for it in late))
        order = json.loads((work / "receipt").read_text())["order"]["id"]
        assert order > 1000, "the id of an order that the restore has lost may be used again"
        ottla("erase", "--order", order, "--timeout", 0, *at, code=3, says="tiered storage has not finished")
        for path in late:
            path.unlink()
        ottla("erase", "--order", order, *at)
    assert not files_with(PLANTED + b"bob", work)


def test_interrupted(work: Path) -> None:
    """A restore that is killed or lacks an object leaves nothing to start on, and can be repeated."""
    broker = Broker(Target.from_env(), work, {**SETTINGS, **folder_tier(work)})
    restore(broker, "--yes", code=1, says="no restore point")
    with broker:
        clients = Clients(broker.bootstrap)
        clients.create_topic("table", 1, 1, COMPACTED)
        send(clients.producer(), "table", 0, [f"key {n}" for n in range(5000)])
        await_tier(broker, {"table": [5000]})
        before = clients.read("table")
    shutil.rmtree(broker.data)
    objects = sorted((work / "bucket").rglob("*"))
    restore(broker, "--dry-run", says="Nothing was changed")
    assert objects == sorted((work / "bucket").rglob("*")) and not broker.data.exists()
    packs = {path: path.read_bytes() for path in (work / "bucket").glob("*/packs/*")}
    for path, stored in packs.items():
        path.write_bytes(stored.replace(b"key 77", b"key 78"))
    restore(broker, "--yes", code=1, says="table-0")
    ottla(*node_flags(broker), code=1, says="restore-cluster")
    for path, stored in packs.items():
        path.write_bytes(stored)
    with subprocess.Popen([os.environ["OTTLA_BIN"], "restore-cluster", *node_flags(broker)],
                          stdout=subprocess.DEVNULL) as killed:
        mark = broker.data / "unfinished-import"
        old = mark.read_text()
        until("the directory is taken again", lambda: not mark.exists() or mark.read_text() != old)
        killed.kill()
    if mark.exists():
        restore(broker)
    with broker:
        assert Clients(broker.bootstrap).read("table") == before
    shutil.rmtree(broker.data)
    for path in files_with(b"key 77", work / "bucket"):
        path.unlink()
    restore(broker, "--dry-run", code=1, says="with records of table")
    restore(broker, "--yes", "--skip-topic", "table", says="are restored empty")
    with broker:
        assert Clients(broker.bootstrap).read("table") == []


def test_several_clusters_and_attempts(work: Path) -> None:
    """--cluster-id chooses between the clusters of a bucket, and --generation between the attempts of a restore."""
    settings, ids = {**SETTINGS, **folder_tier(work)}, {}
    for name in ("first", "second"):
        (work / name).mkdir()
        with Broker(Target.from_env(), work / name, settings) as broker:
            clients = Clients(broker.bootstrap)
            clients.create_topic(name, 1, 1, COMPACTED)
            ids[name] = clients.admin().list_topics(timeout=LIMIT_S).cluster_id
            until("a restore point", partial(has_topic, broker, ids[name], name))
        shutil.rmtree(broker.data)
    restore(broker, "--yes", code=1, says="Select one with --cluster-id")
    assert not has_topic(broker, ids["first"], "second") and not has_topic(broker, ids["second"], "first")

    chosen = ("--yes", f"--cluster-id={ids['first']}")
    restore(broker, *chosen, "--generation", 9, code=1, says="no restore with this ID is in progress")
    restore(broker, *chosen, "--brokers", "1,2")
    shutil.rmtree(broker.data)
    restore(broker, *chosen, "--brokers", "1", code=1, says="To start a new restore, use --generation 3")
    restore(broker, *chosen, "--brokers", "1", "--generation", 3)
    with broker:
        assert Clients(broker.bootstrap).admin().list_topics(timeout=LIMIT_S).cluster_id == ids["first"]


def has_topic(node: Any, cluster_id: str, topic: str) -> bool:
    statement = json.loads(restore(node, "--dry-run", "--json", f"--cluster-id={cluster_id}", code=None) or "{}")
    return any(it["name"] == topic for it in statement.get("topics", []))


def test_receipt(work: Path) -> None:
    """`verify --receipt` finds erased records in an old backup and an old tier, unless their keys are retired."""
    keys = encrypted(work) | {"ottla.encrypt": "false"}
    broker = Broker(Target.from_env(), work, {**SETTINGS, **folder_tier(work), **keys,
                                              "ottla.tier.delete.delay.ms": "0"})
    with broker:
        clients, at = Clients(broker.bootstrap), ("--bootstrap-server", broker.bootstrap)
        for name in ("plain", "secret"):
            clients.create_topic(name, 1, 1, {**COMPACTED, "ottla.encrypt": str(name == "secret").lower()})
            send(clients.producer(), name, 0, ["alice", "bob", "carol", "dave"])
        await_tier(broker, {"plain": [4], "secret": [4]})
        ottla("backup", "--copy", "--data-dir", broker.data, work / "backup")
        old_packs = {path: path.read_bytes() for path in (work / "bucket").glob("*/packs/*")}
        (work / "keys").write_text("alice\rbob \r")
        ottla("erase", "--topic", "plain", "--keys-file", work / "keys", *at, code=1,
              says="line 2 has surrounding whitespace")
        (work / "keys").write_text(f"{b'alice'.hex()}\r\n{b'bob'.hex()}\r\n")
        ottla("erase", "--topic", "plain", "--hex", "--keys-file", work / "keys", "--receipt", work / "plain.json", *at,
              says="node 1, at")
        retire = ("erase", "--topic", "secret", "--key", "bob", "--retire-keys", "--receipt", work / "lost.json", *at)
        ottla(*retire, code=1, says="older backup")
        ottla(*retire, "--yes")
        ottla("erase", "--order", 2, "--receipt", work / "secret.json", *at, says="erase 1 key from topic secret")
        assert [it[2] for it in clients.read("plain")] == [b"carol", b"dave"]
        ottla("erase", "--topic", "plain", "--key", "eve", "--receipt", work / "none", *at, says="no record was")
        ottla("encryption", "rotate-root", *at, code=1, says="has not changed")
        ottla("restore-topic", work / "backup", "--topic", "plain", "--as", "again", "--no-groups", "--key-ring",
              broker.data / "key-ring", *at, *node_flags(broker))
        assert clients.read("again") == clients.read("plain")
        assert "secret" in ottla("encryption", "status", *at) and "plain" in ottla("erase", "--list", *at)
    plain, secret = (("verify", "--receipt", work / f"{it}.json", *node_flags(broker)) for it in ("plain", "secret"))
    ottla(*plain, broker.data, says="proved")
    ottla(*secret, broker.data, says="proved")
    backup = (work / "backup", "--key-ring", broker.data / "key-ring")
    ottla(*plain, *backup, code=1, says="partition 0: 2 erased records")
    assert json.loads(ottla(*secret, *backup, "--json"))["directories"]["closed"] > 0
    ottla("verify", "--receipt", work / "secret.json", work / "backup", code=2, says="ottla.encryption.root.key")
    for path, stored in old_packs.items():
        path.write_bytes(stored)
    ottla(*plain, broker.data, code=1, says="packs/")
    assert json.loads(ottla(*secret, "--json"))["tier"]["closed"] > 0
    for number, path in enumerate((work / "backup").rglob("*")):
        if path.is_file() and PLANTED + b"alice" in path.read_bytes():
            shutil.copy(path, broker.data / "records" / f"left-{number}")
    ottla(*plain, broker.data, code=1, says="(not part of a current partition): 2 erased records")
