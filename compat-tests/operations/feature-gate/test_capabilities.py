"""No replica of an encrypted or tiered topic is placed on a broker that has no root key or no tier."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness import admin_requests, gated, tiered
from harness.operated import ENCRYPTED, OperatedCluster, rejected
from harness.waiting import until

BROKER_3 = r"(?i)(broker|node) 3\b"
for_each_capability = pytest.mark.parametrize(
    ("settings", "missing"), [(ENCRYPTED, "ottla.encryption.root.key"), (tiered.TIERED, "ottla.tier.url")],
    ids=["root_key", "tier"])


@pytest.fixture
def cluster(tmp_path: Path, missing: str) -> Iterator[OperatedCluster]:
    """Three brokers, of which broker 3 lacks one setting."""
    cluster = OperatedCluster(tmp_path, 1, brokers=2, settings=gated.node_settings(tmp_path))
    del cluster.node(3).settings[missing]
    with cluster:
        yield cluster


@for_each_capability
def test_requests_avoid_the_broker(cluster: OperatedCluster, settings: dict[str, str], missing: str) -> None:
    address, both = cluster.entry.bootstrap, ["root-key", "tier"]
    declared = [node["capabilities"] for node in cluster.upgrade_status()["nodes"]]
    assert declared == [both, both, ["tier" if settings is ENCRYPTED else "root-key"]]

    cluster.create("placed", settings, replicas=2, partitions=3)
    admin_requests.create_partitions(address, "placed", 6)
    until("six partitions", lambda: len(admin_requests.partitions(address)["placed"]) == 6)
    cluster.create("ordinary", replicas=[1, 3])
    with rejected(BROKER_3, missing):
        cluster.create("too-wide", settings, replicas=3)
    with rejected(BROKER_3, missing):
        cluster.create("assigned", settings, replicas=[1, 3])
    with rejected(BROKER_3, missing):
        admin_requests.create_partitions(address, "placed", 7, [1, 3])
    with rejected(BROKER_3, missing):
        admin_requests.reassign(address, "placed", [1, 3])
    with rejected(BROKER_3, missing):
        admin_requests.alter_topic(address, "ordinary", settings)
    assert cluster.brokers_of("placed") == {1, 2}


@for_each_capability
def test_balancer_and_drain_avoid_the_broker(cluster: OperatedCluster, settings: dict[str, str], missing: str) -> None:
    cluster.create("restricted", settings, replicas=[1], partitions=3)
    cluster.create("ordinary", replicas=[1], partitions=3)
    cluster.ottla("balance --wait")
    assert (cluster.brokers_of("restricted"), cluster.brokers_of("ordinary")) == ({1, 2}, {1, 2, 3})

    cluster.create("wide", settings, replicas=[2, 1])
    cluster.write("wide")
    with rejected(BROKER_3, missing):
        cluster.ottla("drain 2 --wait")
    until("the drain has moved what it can", lambda: cluster.brokers_of("restricted") == {1})
    assert cluster.brokers_of("wide") == {1, 2}

    third = cluster.node(3)
    third.stop()
    third.settings[missing] = cluster.entry.settings[missing]
    third.start()
    until("the drain has completed", lambda: cluster.brokers_of("wide") == {1, 3})
    cluster.check_data()


def test_default_encryption_survives_a_drain(tmp_path: Path) -> None:
    cluster = OperatedCluster(tmp_path, 1, brokers=1, settings=tiered.root_key(tmp_path))
    cluster.entry.settings.update(ENCRYPTED)
    with cluster:
        cluster.create("secret", replicas=[1])
        cluster.create("public", {"ottla.encrypt": "false"}, replicas=[1])
        cluster.secrets += cluster.write("secret")
        public = cluster.write("public")
        cluster.ottla("drain 1 --wait")
        assert cluster.brokers_of("secret") == {2}
        cluster.secrets += cluster.write("secret")
        assert any(path.is_relative_to(cluster.node(2).data) for path in cluster.files_with(public))
        cluster.check_data()
        assert admin_requests.own_settings(cluster.node(2).bootstrap, "secret")["ottla.encrypt"] == "true"
