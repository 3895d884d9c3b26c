"""What a receipt and `ottla verify --receipt` may claim.

`receipt-0.1.tar.xz` is from `928d2afa`: `OTTLA_BIN=… python test_proofs.py`, with compat-tests in PYTHONPATH.
"""

import http.client
import json
import shutil
import tarfile
import tempfile
from pathlib import Path

import pytest
from test_cluster import EAGER_TIER
from rig import KEY, PLANTED, QUIET, ErasureCluster, holders, ottla, root_key, send

from harness import buckets
from harness.broker import Broker, Target
from harness.cluster import Cluster
from harness.waiting import LIMIT_S, until

OLD_RECEIPT = Path(__file__).with_name("receipt-0.1.tar.xz")
VERIFY = ("verify", "--receipt", "receipt.json")
NAMESAKE = "of another topic with the same name"


def overrides(settings: dict[str, str]) -> list[str]:
    return [f"--override={name}={value}" for name, value in settings.items()]


def delete(site: ErasureCluster, topic: str) -> None:
    site.admin().delete_topics([topic])[topic].result(LIMIT_S)
    until(f"{topic} is deleted", lambda: topic not in site.admin().list_topics(timeout=LIMIT_S).topics)


def test_backup_of_an_earlier_topic(work: Path) -> None:
    """A topic is deleted and recreated. The backup of the first still has the key, beyond the end of the second."""
    key = root_key(work)
    with Broker(Target.from_env(), work, {**QUIET, **key}) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        for topic in ("t", "secret", "other"):
            site.create_topic(topic, 2, ottla_encrypt=str(topic == "secret").lower())
            send(site.producer(), topic, 28, 2)
        ottla(work, "backup", "--copy", "--data-dir", broker.data, work / "backup")
        for topic in ("t", "secret"):
            delete(site, topic)
            site.create_topic(topic, ottla_encrypt=str(topic == "secret").lower())
            send(site.producer(), topic, 2)
            site.erase(topic, "--receipt", f"{topic}.json")
    keys = ("--key-ring", broker.data / "key-ring", *overrides(key))
    for receipt in ("t.json", "secret.json"):
        proof = json.loads(ottla(work, "verify", "--receipt", receipt, "backup", *keys, "--json", code=1))
        assert len(proof["findings"]) == 2, proof
        assert all(NAMESAKE in it and "2 erased records" in it for it in proof["findings"]), proof
        ottla(work, "verify", "--receipt", receipt, broker.data, *keys, says="proved: nothing")


def test_later_topic(work: Path) -> None:
    """In a topic that gets the name after the erasure, new records with the key stay, and old ones are findings."""
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 8)
        given_ms = site.erase("t", "--receipt", "receipt.json")["given_ms"]
        delete(site, "t")
        site.create_topic("t")
        producer = site.producer()
        for timestamp, code in ((given_ms + 1, 0), (given_ms - 1, 1)):
            producer.produce("t", PLANTED, KEY, timestamp=timestamp)
            assert not producer.flush(LIMIT_S)
            ottla(work, "backup", "--copy", "--data-dir", broker.data, f"backup-{code}")
            ottla(work, *VERIFY, f"backup-{code}", code=code, says=NAMESAKE if code else "proved: nothing")


def test_nothing_found(work: Path) -> None:
    """A backup without the topic proves nothing, and one without metadata needs a controller's for the names."""
    cluster = Cluster(work, 1, {**QUIET, "min.insync.replicas": "1"}, brokers=1)
    cluster.node(1).settings["process.roles"] = "controller"
    with cluster:
        site = ErasureCluster(work, cluster.node(2).bootstrap)
        ottla(work, "backup", "--copy", "--data-dir", cluster.node(2).data, "empty")
        site.create_topic("t", replicas=1)
        send(site.producer(), "t", 8)
        ottla(work, "backup", "--copy", "--data-dir", cluster.node(2).data, "broker")
        ottla(work, "backup", "--copy", "--data-dir", cluster.node(1).data, "controller")
        delete(site, "t")
        for topic in ("t", "other"):
            site.create_topic(topic, replicas=1)
            send(site.producer(), topic, 8)
        site.erase("t", "--receipt", "receipt.json")
    assert "proved" not in ottla(work, *VERIFY, "empty", code=2, says="nothing was checked")
    assert not json.loads(ottla(work, *VERIFY, "empty", "--json", code=2))["proved"]
    ottla(work, *VERIFY, "broker", code=2, says="Its name is unknown")
    ottla(work, *VERIFY, "broker", "controller", code=1, says=NAMESAKE)
    ottla(work, *VERIFY, cluster.node(2).data, says="proved: nothing")


def test_tier_of_an_earlier_topic(work: Path) -> None:
    """An object with records of a deleted topic of that name is a finding; another topic's records are not."""
    (bucket := work / "bucket").mkdir()
    tier = {"ottla.tier.url": f"file://{bucket}"}
    with Broker(Target.from_env(), work, {**QUIET, **EAGER_TIER, **tier}) as broker:
        site = ErasureCluster(work, broker.bootstrap)

        def upload(topic: str) -> list[Path]:
            before = set(holders(PLANTED, *bucket.glob("*/packs")))
            site.create_topic(topic, cleanup_policy="compact")
            producer = site.producer()
            producer.produce(topic, PLANTED, KEY)
            assert not producer.flush(LIMIT_S)
            return until(f"{topic} is uploaded",
                         lambda: [it for it in holders(PLANTED, *bucket.glob("*/packs")) if it not in before])

        old = {path: path.read_bytes() for path in upload("t")}
        delete(site, "t")
        until("the objects of the deleted topic are gone", lambda: not holders(PLANTED, bucket))
        upload("t")
        upload("other")
        site.erase("t", "--receipt", "receipt.json")
    ottla(work, *VERIFY, broker.data, *overrides(tier), says="proved: nothing")
    for path, stored in old.items():
        path.write_bytes(stored)
    ottla(work, *VERIFY, *overrides(tier), code=1, says="1 erased record still readable")


def set_versioning(store: buckets.Store, status: str) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", store.port, timeout=LIMIT_S)
    connection.request("PUT", f"/{buckets.BUCKET}?versioning",
                       f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")
    assert connection.getresponse().status == 200
    connection.close()


def test_versioned_bucket(work: Path) -> None:
    """Nothing is proved for a bucket that keeps old versions, also if versioning began late or is suspended."""
    with buckets.store("moto", work) as store:
        verify = (*VERIFY, *overrides(store.settings()))
        with Broker(Target.from_env(), work, {**QUIET, **EAGER_TIER, **store.settings()}) as broker:
            site = ErasureCluster(work, broker.bootstrap)
            site.create_topic("t", cleanup_policy="compact")
            producer = site.producer()
            for key in (KEY, b"bob"):
                producer.produce("t", b"value", key)
            assert not producer.flush(LIMIT_S)
            until("the topic is uploaded", lambda: store.objects("packs"))
            site.erase("t", "--receipt", "receipt.json")
            ottla(work, *verify, says="proved: nothing")
            set_versioning(store, "Enabled")
            site.erase("t", "--receipt", "receipt.json")
            assert "proved" not in ottla(work, *verify, code=2, says="keeps old versions")
            set_versioning(store, "Suspended")
            site.erase("t", "--receipt", "receipt.json")
        assert "proved" not in ottla(work, *verify, code=2, says="keeps old versions")
        ottla(work, *verify, "--ignore-object-versions", says="Old versions of objects: not checked")


def test_keys_without_a_match(work: Path) -> None:
    """The receipt itself warns, as text and as JSON, and the exit code is 0."""
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 4)
        erase = ("erase", "--topic", "t", "--key")
        assert "WARNING: no key matched" in site.run(*erase, "typo", says="ottla: warning: no key matched").stdout
        assert json.loads((work / "erasure-t-1.json").read_text())["warnings"]
        assert "WARNING: at least 1 of 2 keys matched no record" in site.run(*erase, "typo", "--key", "key 2").stdout
        assert json.loads(site.run(*erase, KEY.decode(), "--json").stdout)["warnings"] == []


def test_receipt_of_version_0_1(work: Path) -> None:
    """It holds for the backup that the same release made after the erasure, and not for the one from before."""
    shutil.unpack_archive(OLD_RECEIPT, work)
    ottla(work, *VERIFY, "after", says="proved: nothing")
    ottla(work, *VERIFY, "before", code=1, says="2 erased records")


def write_old_receipt(work: Path) -> None:
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        send(site.producer(), "t", 8)
        ottla(work, "backup", "--copy", "--data-dir", broker.data, "before")
        site.erase("t", "--receipt", "receipt.json")
        ottla(work, "backup", "--copy", "--data-dir", broker.data, "after")
    with tarfile.open(OLD_RECEIPT, "w:xz") as archive:
        for name in ("receipt.json", "before", "after"):
            archive.add(work / name, name)


@pytest.mark.full
def test_many_large_jobs(work: Path) -> None:
    """After 200 jobs of 10,000 keys each, all are listed, and the first still gives its whole receipt."""
    (work / "keys").write_text("".join(f"key {number}\n" for number in range(10_000)))
    with Broker(Target.from_env(), work, QUIET) as broker:
        site = ErasureCluster(work, broker.bootstrap)
        site.create_topic("t")
        for _job in range(200):
            done = site.run("erase", "--topic", "t", "--keys-file", "keys", "--timeout", 0, "--receipt", "last",
                            code=None)
            assert done.returncode in (0, 3), done
        site.order("erase", "--order", 200)
        assert site.run("erase", "--list").stdout.count("erase 10,000 keys from topic t") == 200
        assert len(site.order("erase", "--order", 1)["hashes"]) == 10_000


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        write_old_receipt(Path(folder))
