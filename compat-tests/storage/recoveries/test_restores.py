"""Records come back together with their retention, schemas and permissions, and no ID is given out twice."""

import json
import os
import shutil
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from recovery_nodes import (
    DAY_MS,
    EAGER,
    TIERED,
    SingleNode,
    await_restore_point,
    call,
    create,
    offline,
    online,
    restorable_ends,
    setting,
    shown,
    values,
    write,
)
from state_probes import erase, next_producer_id

from harness import admin_requests
from harness.broker import Broker, Target
from harness.cli import combined_output
from harness.cluster import Cluster
from harness.tiered import local_starts, root_key, tier_settings
from harness.waiting import until

NewNode = Callable[..., SingleNode]
YEAR = {"log.retention.hours": "8760"}


def await_retention(node: Broker) -> None:
    """Waits until retention has run twice in the tier, which it shows on other topics."""
    for _ in range(2):
        topic = f"expiring-{os.urandom(4).hex()}"
        admin_requests.create_topic(node.bootstrap, topic, [1], {**TIERED, "retention.ms": str(DAY_MS)}, 1)
        write(node, topic, 1, 2 * DAY_MS)
        until(f"{topic} expires", partial(shown, node, "kafka-get-offsets", "--topic", topic, "--time", "-2"),
              lambda start: start.strip().endswith(":1"))


def await_full_isr(node: Broker, topic: str) -> None:
    until("a full ISR", lambda: len(admin_requests.partitions(node.bootstrap)[topic][0]["isr_nodes"]) == 3)


def with_old_records(node: SingleNode) -> SingleNode:
    """The node's configuration keeps records for a year, and topic `old` has some that are a month old."""
    node.settings.update(YEAR)
    node.start()
    create(node, "old", TIERED)
    write(node, "old", 10, 30 * DAY_MS)
    await_restore_point(node)
    return node


@pytest.mark.parametrize("new_settings", [{}, {"log.retention.hours": "168"}], ids=["unset", "week"])
def test_restore_cluster_keeps_the_default_retention(new_node: NewNode, new_settings: dict[str, str]) -> None:
    """Afterwards, a change of the default still reaches the topic."""
    node = with_old_records(new_node())
    node.lose_disk()
    del node.settings["log.retention.hours"]
    node.settings.update(new_settings)
    said = offline(node, "restore-cluster", "--yes")
    for _start in range(2):
        node.start()
        await_retention(node)
        assert len(values(node, "old")) == 10
        assert setting(node, "old", "retention.ms") == str(365 * DAY_MS)
        node.kill()
    assert "default retention of tiered topics is 365 d" in said
    node.settings["log.retention.hours"] = "240"
    node.start()
    until("the records expire", lambda: not values(node, "old"))


def test_dynamic_default_reaches_tiered_topics(new_node: NewNode) -> None:
    node = with_old_records(new_node())
    online(node, "configs", "set", "--cluster", f"log.retention.ms={DAY_MS}")
    until("the records expire", lambda: not values(node, "old"))


def test_new_broker_does_not_apply_its_default(work: Path) -> None:
    """It has no replica, but gets a share of the indexes in the bucket."""
    settings = {**EAGER, **tier_settings(work), "ottla.tier.metadata.runs": "8", "min.insync.replicas": "1",
                "offsets.topic.replication.factor": "1"}
    cluster = Cluster(work, 1, settings, brokers=1)
    first, second = cluster.nodes
    first.settings.update(YEAR)
    with first:
        # A topic's first index is the share of the broker with the same remainder.
        topics = [f"old-{number}" for number in range(3)]
        for topic in topics:
            small_runs = {**TIERED, "segment.index.bytes": "12", "index.interval.bytes": "1"}
            admin_requests.create_topic(first.bootstrap, topic, [1], small_runs, 1)
            write(first, topic, 70, 30 * DAY_MS)
            until("the records leave the disk", partial(local_starts, first.bootstrap, topic), [70].__eq__)
        with second:
            for _ in range(3):
                await_retention(first)
            assert [len(values(first, topic)) for topic in topics] == [70] * 3


def test_adopted_records_keep_their_schemas(new_node: NewNode) -> None:
    """A subject that was deleted after the backup comes back, and its successor keeps its ID."""
    node = new_node()
    node.start()
    ids = {"first": node.register("reused", "first")}
    create(node, "payments", TIERED)
    await_restore_point(node)
    backup = node.back_up()
    ids["cents"] = node.register("payments-value", "cents")
    online(node, "produce", "payments", "--encode", "--registry-url", url_of(node), given='{"cents": 1250}\n')
    node.registry.delete("/subjects/reused").ok()
    node.registry.delete("/subjects/reused?permanent=true").ok()
    ids["second"] = node.register("reused", "second")
    reference = {"name": "Event", "subject": "reused", "version": 1}
    node.registry.post("/subjects/outer/versions", {"schema": '["null", "Event"]', "references": [reference]}).ok()
    await_restore_point(node)
    for attempt in range(2):
        highest = max(ids.values())
        node.restore(backup)
        ids[f"celsius{attempt}"] = node.register("temperatures-value", f"celsius{attempt}")
        assert ids[f"celsius{attempt}"] > highest + 100_000
        (meant,) = node.registry.get("/subjects/outer/versions/1").ok()["references"]
        assert node.registry.get(f"/subjects/reused/versions/{meant['version']}").ok()["id"] == ids["second"]
        assert {name: node.schema(number) for name, number in ids.items()} == {name: name for name in ids}
        decoded = online(node, "consume", "payments", "--until", "end", "--decode", "--registry-url", url_of(node))
        assert json.loads(decoded) == {"cents": 1250}
        await_restore_point(node)


def url_of(node: SingleNode) -> str:
    return f"http://admin:pw@{node.settings['ottla.registry.listener']}"


@pytest.mark.parametrize("was_restored", [False, True], ids=["first", "again"])
def test_restored_single_node_gives_out_new_ids(new_node: NewNode, was_restored: bool) -> None:
    """The backup is restored twice, and has neither a tier nor the registry's topic."""
    node = new_node(tier=False)
    node.start()
    create(node, "t")
    if was_restored:
        node.restore(node.back_up())
    backup = node.back_up()
    taken = []
    for attempt in range(3):
        taken.append((next_producer_id(node), erase(node, "t"), node.register("s", f"field{attempt}")))
        node.restore(backup)
    assert [len(set(counter)) for counter in zip(*taken, strict=True)] == [3, 3, 3], taken
    first = node.register("s", "one")
    node.kill()
    node.start()
    assert node.register("s", "two") == first + 1


def test_adopted_topic_has_its_acls_and_revocations_hold(new_node: NewNode) -> None:
    node = new_node()
    node.start()
    for user in ("alice", "bob", "leaver"):
        online(node, "users", "set", user, "--password", "old")
    online(node, "roles", "create", "analyst", "--preset", "reader", "--prefix", "sales-")
    online(node, "roles", "assign", "analyst", "alice", "bob")
    await_restore_point(node)
    backup = node.back_up()
    create(node, "sales-salaries", TIERED)
    write(node, "sales-salaries")
    online(node, "acls", "add", "--principal", "User:bob", "--deny", "--operation", "all", "--topic", "sales-salaries")
    online(node, "acls", "add", "--principal", "User:bob", "--operation", "all", "--topic", "unrelated")
    online(node, "users", "set", "alice", "--password", "new")
    online(node, "users", "delete", "leaver", "--yes")
    await_restore_point(node)
    # While the bucket is unavailable, the operator creates a user that the restore point lacks.
    node.kill()
    aside = node.bucket.rename(node.work / "aside")
    node.restore(backup)
    online(node, "users", "set", "newcomer", "--password", "new")
    aside.rename(node.bucket)
    node.await_adoption("sales-salaries")
    read = ("consume", "sales-salaries", "--until", "end")
    code, output, _ = node.as_user("bob", "old", *read)
    assert code and not output
    assert len(node.as_user("alice", "new", *read)[1].splitlines()) == 3
    logins = [node.can_log_in(*it) for it in (("alice", "old"), ("leaver", "old"), ("newcomer", "new"))]
    assert logins == [False, False, True]
    assert "unrelated" not in online(node, "acls", "list")


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_adopted_topic_gets_another_name_if_its_own_is_taken(new_node: NewNode, encrypted: bool) -> None:
    """The name is taken while the bucket is unavailable. Restoring the same backup again keeps both topics."""
    node = new_node(encrypted=encrypted)
    node.start()
    online(node, "users", "set", "bob", "--password", "pw")
    online(node, "acls", "add", "--principal", "User:bob", "--operation", "all", "--topic", "*")
    await_restore_point(node)
    backup = node.back_up()
    create(node, "new", {**TIERED, "retention.ms": str(30 * DAY_MS), "ottla.encrypt": str(encrypted).lower()})
    write(node, "new", 3)
    await_restore_point(node)
    node.kill()
    aside = node.bucket.rename(node.work / "aside")
    node.restore(backup)
    create(node, "new", TIERED)
    aside.rename(node.bucket)
    write(node, "new", 1)
    (renamed,) = (name for name in admin_requests.partitions(node.bootstrap) if name.startswith("new.recovered-"))

    def check() -> None:
        node.await_adoption(renamed)
        assert [len(values(node, topic)) for topic in (renamed, "new")] == [3, 1]
        assert setting(node, renamed, "retention.ms") == str(30 * DAY_MS) != setting(node, "new", "retention.ms")
        reads = [node.as_user("bob", "pw", "consume", topic, "--until", "end") for topic in (renamed, "new")]
        assert [(code == 0, len(output.splitlines())) for code, output, _ in reads] == [(False, 0), (True, 1)]

    check()
    await_restore_point(node)
    node.restore(backup)
    check()


def test_recreated_topic_is_recovered_beside_its_predecessor(new_node: NewNode) -> None:
    """Its erasures follow it. An erasure of the original name is not verified while the key remains in it."""
    node = new_node()
    node.start()
    create(node, "t")
    write(node, "t", 2)
    await_restore_point(node)
    backup = node.back_up()
    online(node, "topics", "delete", "t", "--yes")
    create(node, "t", TIERED)
    write(node, "t", 5)
    online(node, "erase", "--topic", "t", "--key", "key-4", "--yes", "--receipt", node.work / "before.json")
    await_restore_point(node)
    node.restore(backup)
    receipt = node.work / "after.json"
    online(node, "erase", "--topic", "t", "--key", "key-3", "--yes", "--receipt", receipt)
    (renamed,) = (name for name in admin_requests.partitions(node.bootstrap) if name.startswith("t.recovered-"))
    assert values(node, renamed) == [f"value-{number}" for number in range(4)]
    assert renamed in online(node, "erase", "--list")
    assert node.stop() == 0
    offline(node, "verify", "--receipt", receipt, node.data, code=1)
    node.start()
    online(node, "erase", "--topic", renamed, "--key", "key-3", "--yes", "--receipt", node.work / "renamed.json")
    assert node.stop() == 0
    offline(node, "verify", "--receipt", receipt, node.data)


@pytest.mark.parametrize("replicas", [[2], [1, 2]], ids=["one", "two"])
@pytest.mark.parametrize("fate", ["running", "late", "lost"])
def test_adopted_partition_keeps_the_records_of_its_broker(work: Path, fate: str, replicas: list[int]) -> None:
    """The only controller is restored. Broker 2 has a topic that is newer than the backup, and was partly uploaded.

    Meanwhile, a client asks for the topic to be created automatically. A revocation does not wait for the broker.
    """
    (work / "bucket").mkdir(parents=True)
    settings = {**EAGER, "ottla.tier.url": f"file://{work / 'bucket'}", "default.replication.factor": "1",
                "min.insync.replicas": "1", "broker.session.timeout.ms": "6000"}
    with Cluster(work, 1, settings, brokers=1) as cluster:
        controller, broker = cluster.nodes
        online(controller, "users", "set", "leaver", "--password", "old")
        await_restore_point(controller)
        offline(controller, "backup", work / "backup")
        online(controller, "users", "delete", "leaver", "--yes")
        tiered = {"remote.storage.enable": "true", "segment.ms": "100"}
        admin_requests.create_topic(controller.bootstrap, "new", replicas, tiered, 1)
        write(controller, "new", 3)
        await_restore_point(controller)
        admin_requests.alter_topic(controller.bootstrap, "new", {"segment.ms": str(DAY_MS)})
        until("the setting", lambda: {setting(node, "new", "segment.ms") for node in cluster.nodes} == {str(DAY_MS)})
        write(controller, "new", 2)
        controller.kill()
        assert restorable_ends(controller)["new"] == 3
        if fate == "late":
            broker.signal(signal.SIGSTOP)
        elif fate == "lost":
            broker.kill()
        shutil.rmtree(controller.data)
        combined_output("restore", work / "backup", controller.data)
        controller.start()
        call(controller, "Metadata", 4, topics=[{"name": "new"}], allow_auto_topic_creation=True)
        if fate == "late":
            until("the adoption waits", lambda: "waiting for brokers that may hold" in controller.log.read_text())
            assert "leaver" not in online(controller, "users", "list")
            broker.signal(signal.SIGCONT)
        assert len(until("the adoption", lambda: values(controller, "new"))) == (3 if fate == "lost" else 5)
        assert ('not been uploaded are lost topic="new"' in controller.log.read_text()) == (fate == "lost")


def test_replica_with_an_outdated_key_ring_is_repaired(work: Path) -> None:
    """Nobody reads from it before the others lose their disks."""
    with Cluster(work, 3, {**root_key(work), "ottla.console.listener": ""}) as cluster:
        first = cluster.nodes[0]
        ring = first.data / "key-ring"
        shutil.copy(ring, work / "old.ring")
        admin_requests.create_topic(first.bootstrap, "t", [1, 2, 3], {"ottla.encrypt": "true"}, 1)
        write(first, "t", 200)
        assert first.stop() == 0
        shutil.copy(work / "old.ring", ring)
        first.settings["ottla.unclean.start.enable"] = "true"
        first.start()
        until("the repair", lambda: "replica repaired" in first.log.read_text(), limit_s=30)
        await_full_isr(first, "t")
        assert first.stop() == 0
        offline(first, "verify", first.data)


def test_broker_without_a_root_key_stays_out_of_the_isr(work: Path) -> None:
    """It can catch up, because the topic is empty."""
    with Cluster(work, 3, {**root_key(work), "ottla.console.listener": ""}) as cluster:
        first, _, third = cluster.nodes
        for topic, settings in (("secret", {"ottla.encrypt": "true"}), ("plain", {})):
            admin_requests.create_topic(first.bootstrap, topic, [1, 2, 3], settings, 1)
        assert third.stop() == 0
        shutil.rmtree(third.data)
        del third.settings["ottla.encryption.root.key"]
        cluster.format(third)
        third.start()
        admin_requests.create_topic(first.bootstrap, "later", [1, 2, 3], {}, 1)
        for topic in ("plain", "later"):
            await_full_isr(first, topic)
            write(first, topic)
        assert sorted(admin_requests.partitions(first.bootstrap)["secret"][0]["isr_nodes"]) == [1, 2]


def test_keys_of_forgotten_topics_are_destroyed(new_node: NewNode) -> None:
    """The cluster remembers only the latest 10,000 deletions."""
    node = new_node(tier=False, encrypted=True)
    node.start()
    for topic in ("secret", "kept"):
        create(node, topic, {"ottla.encrypt": "true"})
        write(node, topic)
    online(node, "topics", "delete", "secret", "--yes")
    for start in range(0, 10_000, 1000):
        names = [f"t{number}" for number in range(start, start + 1000)]
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
                  for name in names]
        call(node, "CreateTopics", 2, topics=topics, timeout_ms=60_000, validate_only=False)
        deleted = call(node, "DeleteTopics", 1, topic_names=names, timeout_ms=60_000)["responses"]
        assert not any(it["error_code"] for it in deleted)
    assert "1 encryption key destroyed" in online(node, "encryption", "retire", "--deleted", "--yes")
    assert len(values(node, "kept")) == 3


def test_previous_release(new_node: NewNode) -> None:
    """Its backup and its bucket are restored. They do not record the default retention."""
    node = new_node(encrypted=True)
    current = node.target
    node.target = Target("ottla", os.environ["OTTLA_LEVEL_7_BIN"])
    with_old_records(node)
    backup = node.back_up()
    create(node, "secret", {**TIERED, "ottla.encrypt": "true"})
    write(node, "secret")
    number = node.register("secret-value", "cents")
    await_restore_point(node)
    node.kill()
    node.target = current
    shutil.copytree(node.bucket, node.work / "earlier")
    node.restore(backup)
    node.await_adoption("secret")
    assert (len(values(node, "old")), node.schema(number)) == (10, "cents")
    node.lose_disk()
    shutil.rmtree(node.bucket)
    (node.work / "earlier").rename(node.bucket)
    del node.settings["log.retention.hours"]
    assert "default retention of tiered topics is unlimited" in offline(node, "restore-cluster", "--yes")
    node.start()
    await_retention(node)
    assert (len(values(node, "old")), len(values(node, "secret"))) == (10, 3)
    assert node.register("other", "celsius") > number + 100_000
