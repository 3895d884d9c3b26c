"""Erasure wherever records may be: a replica that is away, one that has moved, an older backup, the tier."""

import json
import threading
from pathlib import Path

from rig import KEPT, KEY, PLANTED, QUIET, ErasureCluster, holders, ottla, root_key, send, without_key

from harness.broker import Broker, Target
from harness.cluster import Cluster
from harness.waiting import LIMIT_S, until

EAGER_TIER = {"remote.log.manager.task.interval.ms": "100", "log.retention.check.interval.ms": "100",
              "ottla.tier.delete.delay.ms": "500", "ottla.tier.restore.point.interval.ms": "500"}
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.bytes": "1100000"}


def is_in_sync(site: ErasureCluster, topic: str, replicas: int) -> bool:
    return all(len(partition.isrs) == replicas for partition in site.partitions(topic))


def erase_while_away(cluster: Cluster, site: ErasureCluster, *options: str) -> None:
    """Node 3 is killed before the order, and is the only replica that is read in the end."""
    kept, away = without_key(site.read("t")), cluster.node(3)
    away.kill()
    until("node 3 is out", lambda: is_in_sync(site, "t", 2))
    order = site.erase("t", *options, code=3)
    assert order["awaited"] == [[3, True]] and order["completed_ms"] is None, order
    assert site.read("t") == kept
    site.order("erase", "--order", 1, code=3)
    away.start()
    order = site.order("erase", "--order", 1, "--timeout", 100, "--receipt", "receipt.json")
    assert [node for node, work in order["nodes"] if work["records_removed"]] == [1, 2, 3], order
    until("node 3 is back", lambda: is_in_sync(site, "t", 3))
    for partition in range(len(site.partitions("t"))):
        site.reassign("t", [3, 1, 2], partition)
    assert site.read("t") == kept


def dump(work: Path, folder: Path, node: Broker, says: str = "") -> str:
    """The records in a folder, as whoever has the root key and the ring that the node has now can read them."""
    return ottla(work, "dump", folder, "--topic", "t", "--records", "--key-ring", node.data / "key-ring", "--override",
                 f"ottla.encryption.root.key=file:{work / 'root.key'}", says=says)


def prove(work: Path, node: Broker, folder: Path) -> None:
    """`ottla verify` finds nothing of the receipt's records in a folder, nor in the node's tier."""
    named = [f"{name}={node.settings[name]}" for name in ("ottla.encryption.root.key", "ottla.tier.url")
             if name in node.settings]
    rings = ["--key-ring", ring] if (ring := node.data / "key-ring").exists() else []
    ottla(work, "verify", "--receipt", "receipt.json", folder, *rings, *(f"--override={one}" for one in named))


def test_retired_keys(work: Path) -> None:
    """With retired keys, no replica and no older backup gives the planted value, even with all keys that are left."""
    with Cluster(work, 3, {**QUIET, **root_key(work), "ottla.encrypt": "true"}) as cluster:
        site = ErasureCluster(work, cluster.bootstrap)
        site.create_topic("t", 2, 3)
        send(site.producer(), "t", 200, 2)
        send(site.producer(compression_type="zstd"), "t", 200, 2)
        backups = {node: work / f"backup-{node.number}" for node in (cluster.node(1), cluster.node(3))}
        for node, backup in backups.items():
            ottla(work, "backup", "--data-dir", node.data, backup)
            assert PLANTED.decode() in dump(work, backup, node)
        erase_while_away(cluster, site, "--retire-keys")
        for node, backup in backups.items():
            assert PLANTED.decode() not in dump(work, backup, node, says="which was retired")
        cluster.kill()
        for node in cluster.nodes:
            records = dump(work, node.data, node)
            assert KEPT.decode() in records and PLANTED.decode() not in records
            prove(work, node, node.data)
        for node, backup in backups.items():
            prove(work, node, backup)
        assert not any(holders(needle, work) for needle in (KEY, PLANTED, KEPT))


def tiered(work: Path, *options: str) -> None:
    bucket = work / "bucket"
    bucket.mkdir()
    encrypted = {**root_key(work), "ottla.encrypt": "true"} if options else {}
    with Cluster(work, 3, {**QUIET, **EAGER_TIER, **encrypted, "ottla.tier.url": f"file://{bucket}"}) as cluster:
        site = ErasureCluster(work, cluster.bootstrap)
        site.create_topic("t", 1, 3, TIERED)
        send(site.producer(), "t", 4000, padding=1000)
        until("the first records are only in the tier", lambda: site.local_start("t") > 1000)
        keys = set(bucket.rglob("keys/*"))
        assert options or holders(PLANTED, bucket)
        erase_while_away(cluster, site, *options)
        tier = site.order("erase", "--order", 1)["tier"]
        assert tier["records_removed"] >= 1000 // 7 and bool(tier["keys_destroyed"]) == bool(options), tier
        assert not holders(PLANTED, work) and not holders(KEY, work)
        assert not options or (keys and not any(key.exists() for key in keys))
        cluster.kill()
        prove(work, cluster.node(3), cluster.node(3).data)


def test_tier_without_encryption(work: Path) -> None:
    """The planted value leaves every file and every object."""
    tiered(work)


def test_tier_with_retired_keys(work: Path) -> None:
    """The tier's keys of the topic are destroyed, and all other records can still be read from it."""
    tiered(work, "--retire-keys")


def test_tier_given_up(work: Path) -> None:
    """Without ottla.tier.url an order still ends, and its receipt names the old bucket as not reached."""
    (bucket := work / "bucket").mkdir()
    with Broker(Target.from_env(), work, {**QUIET, **EAGER_TIER, "ottla.tier.url": f"file://{bucket}"}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 20)
        until("the tier is used", lambda: list(bucket.rglob("restore/*")))
        broker.stop()
        del broker.settings["ottla.tier.url"]
        broker.start()
        site.run("erase", "--topic", "t", "--key", KEY.decode(), code=3, says="delete the cluster's prefix")
        assert site.order("erase", "--order", 1, code=3)["completed_ms"] and not holders(PLANTED, broker.data)


def test_moved(work: Path) -> None:
    """A replica that has left a node, and one that has just been made, leave nothing either."""
    with Cluster(work, 1, {**QUIET, "min.insync.replicas": "1"}, brokers=1) as cluster:
        site = ErasureCluster(work, cluster.bootstrap)
        site.create_topic("t", replicas=1)
        send(site.producer(), "t", 200)
        kept, (old,) = without_key(site.read("t")), site.partitions("t")[0].replicas
        site.reassign("t", [3 - old])
        assert all(holders(PLANTED, node.data) for node in cluster.nodes)
        site.erase("t")
        assert not holders(PLANTED, work)
        site.reassign("t", [old])
        assert site.read("t") == kept and not holders(PLANTED, work)


def test_under_load(work: Path) -> None:
    """Keys are retired while a producer writes and the leader is killed: all else that was acknowledged is there."""
    with Cluster(work, 3, {**QUIET, **root_key(work), "ottla.encrypt": "true"}) as cluster:
        site = ErasureCluster(work, cluster.bootstrap)
        site.create_topic("t", 2, 3)
        producer = site.producer()
        send(producer, "t", 4000, 2, padding=1000)
        kept, written, stop = without_key(site.read("t")), list[bytes](), threading.Event()

        def write() -> None:
            while not stop.wait(0.002):
                written.append(f"later {len(written)}".encode())
                producer.produce("t", written[-1], b"bob", 0)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            site.erase("t", "--retire-keys", "--timeout", 0, code=3)
            leader = cluster.node(site.partitions("t")[0].leader)
            leader.kill()
            leader.start()
            site.order("erase", "--order", 1, "--timeout", 100)
        finally:
            stop.set()
            writer.join()
        assert not producer.flush(LIMIT_S)
        for first in ([1, 2, 3], [2, 3, 1], [3, 1, 2]):
            site.reassign("t", first)
            records = site.read("t")
            assert [record for record in records if record[2] != b"bob"] == kept
            assert [record[3] for record in records if record[2] == b"bob"] == written


def test_new_root_key(work: Path) -> None:
    """A broker and a node that is only a controller take it while they run, and then start without the old one."""
    cluster = Cluster(work, 1, {**QUIET, **root_key(work), "ottla.encrypt": "true", "min.insync.replicas": "1"},
                      brokers=1)
    cluster.node(1).settings["process.roles"] = "controller"
    with cluster:
        site = ErasureCluster(work, cluster.node(2).bootstrap)
        site.create_topic("t", replicas=1)
        send(site.producer(), "t", 20)
        old = json.loads(site.run("encryption", "status", "--json").stdout)["nodes"][0]["root"]
        key, new = work / "root.key", ottla(work, "encryption", "new-root-key")
        key.write_text(new + key.read_text())
        site.order("encryption", "rotate-root")
        until("the controller has reported", lambda: len(site.order("erase", "--order", 1)["nodes"]) == 2)
        (root,) = {done["root"] for _node, done in site.order("erase", "--order", 1)["nodes"]}
        cluster.kill()
        key.write_text(new)
        cluster.start()
        assert root != old and len(site.read("t")) == 20


def test_deleted_topic(work: Path) -> None:
    """Its backup can be read until the keys of deleted topics are retired; other topics keep theirs."""
    with Broker(Target.from_env(), work, {**QUIET, **root_key(work), "ottla.encrypt": "true"}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        for topic in ("t", "other"):
            site.create_topic(topic)
            send(site.producer(), topic, 20)
        ottla(work, "backup", "--data-dir", broker.data, work / "backup")
        site.admin().delete_topics(["t"])["t"].result()
        assert PLANTED.decode() in dump(work, work / "backup", broker)
        receipt = json.loads(site.run("encryption", "retire", "--deleted", "--json", "--yes").stdout)
        assert len(receipt["order"]["nodes"][0][1]["keys_destroyed"]) == 1
        assert "10,000 other topics have been deleted" in " ".join(receipt["out_of_reach"])
        assert PLANTED.decode() not in dump(work, work / "backup", broker, says="which was retired")
        broker.kill()
        broker.start()
        assert len(site.read("other")) == 20
