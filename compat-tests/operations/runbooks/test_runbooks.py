"""One case for each runbook of docs/operate/operations.md. Each reports the number of records that it has counted."""

import pytest
from confluent_kafka import Producer
from machines import LIMIT_S, Machine, Site, expect
from traffic import (
    PARTITIONS,
    TOPIC,
    SteadyProducer,
    await_full_strength,
    commit,
    committed,
    expect_records,
    survives_the_loss_of_node_1,
)

from harness import load
from harness.waiting import until

# Every runbook is followed a second time, with a tier and encryption.
pytestmark = pytest.mark.parametrize("is_tiered", [
    pytest.param(False, id="local", marks=pytest.mark.case_name("{}")),
    pytest.param(True, id="tiered", marks=pytest.mark.case_name("tiered_{}")),
])


def test_lost_disk_static(site: Site) -> None:
    """Node 3 gets a new disk."""
    site.found()
    traffic = SteadyProducer(site)
    site.nodes[2].lose_disk()
    site.follow("Lost disk, static quorum")
    site.report_records(survives_the_loss_of_node_1(site, traffic))


def test_lost_disk_dynamic(site: Site) -> None:
    """Node 3 gets a new disk, and with it is a new voter."""
    site.found(dynamic=True)
    traffic = SteadyProducer(site)
    site.nodes[2].lose_disk()
    traffic.ledger.await_every_partition()
    site.follow("Lost disk, dynamic quorum")
    site.report_records(survives_the_loss_of_node_1(site, traffic))


def lose_majority(site: Site, dynamic: bool) -> SteadyProducer:
    """Nodes 2 and 3 are lost in the middle of writes. Node 1 alone serves all that was acknowledged."""
    site.found(dynamic)
    traffic = SteadyProducer(site)
    commit(site.bootstrap, 7)
    await_full_strength(site)
    for node in site.nodes[1:]:
        node.kill()
    for node in site.nodes[1:]:
        node.lose_disk()
    site.follow("Lost majority")
    site.nodes[0].await_ready()
    expect_records(site.nodes[0].address(), traffic.acknowledged())
    return traffic


def test_lost_majority_static(site: Site) -> None:
    """The new nodes become voters by themselves."""
    traffic = lose_majority(site, dynamic=False)
    site.follow("Lost disk, static quorum", on=(2, 3))
    expect(committed(site.bootstrap) == 7, "the group has lost its offset")
    site.report_records(survives_the_loss_of_node_1(site, traffic))


def test_lost_majority_dynamic(site: Site) -> None:
    """The new nodes are added."""
    traffic = lose_majority(site, dynamic=True)
    site.follow("Expand from one node to three", block=1)
    site.report_records(survives_the_loss_of_node_1(site, traffic))


def test_new_addresses(site: Site) -> None:
    """Every port of every node changes. A topic with one replica on each node shows that no partition is lost."""
    site.found(dynamic=True)
    moved = [Machine.new_ports() for _ in site.nodes]
    both = ",".join([site.bootstrap, *(f"127.0.0.1:{ports[9092]}" for ports in moved)])
    traffic, single = SteadyProducer(site, bootstrap=both), SteadyProducer(site, "single", replicas=1, bootstrap=both)
    for node, ports in zip(site.nodes, moved, strict=True):
        node.ports = ports
    for node in site.nodes:
        node.configure(site.settings(dynamic=True))
    site.choose_newest(site.follow("Change controller addresses"))
    site.follow("Change controller addresses", block=1)
    site.report_records(single.finish() + survives_the_loss_of_node_1(site, traffic))


def test_grown_into_three(site: Site) -> None:
    """A single node with Kafka's usual settings for one, and a group."""
    first = site.nodes[0]
    first.configure({"controller.quorum.voters": f"1@{first.address(9093)}", "offsets.topic.num.partitions": "6",
                     "offsets.topic.replication.factor": "1", "broker.session.timeout.ms": "3000",
                     "broker.heartbeat.interval.ms": "500"})
    first.format()
    site.start(first)
    traffic = SteadyProducer(site, replicas=1)
    commit(site.bootstrap, 7)
    for node in site.nodes[1:]:
        node.configure(site.settings(dynamic=True))
    for block in range(3):
        site.follow("Expand from one node to three", block)
    counted = survives_the_loss_of_node_1(site, traffic)
    expect(committed(site.bootstrap) == 7, "the group has lost its offset")
    site.report_records(counted)


def test_made_dynamic(site: Site) -> None:
    """Afterwards every voter has a directory id, by which Kafka's tool can remove it."""
    site.found()
    traffic = SteadyProducer(site)
    site.follow("Convert a static quorum to dynamic")
    await_full_strength(site)
    shown = site.shell(site.nodes[0], "kafka-metadata-quorum --bootstrap-server host-1:9092 describe --replication\n")
    voters = {line.split()[1] for line in shown.splitlines() if line.split()[-1:] in (["Leader"], ["Follower"])}
    directories = {(node.data / "meta.properties").read_text().split("directory.id=")[1].strip() for node in site.nodes}
    expect(voters == directories, shown)
    site.report_records(survives_the_loss_of_node_1(site, traffic))


def test_deleted_topic(site: Site) -> None:
    """The topic comes back from a backup that was made under load, while another is written to."""
    site.topic_settings.pop("local.retention.ms", None)  # A backup holds only what is on the disks.
    site.found()
    traffic, other = SteadyProducer(site), SteadyProducer(site, "other")
    commit(site.bootstrap, 7)
    before = traffic.acknowledged()
    traffic.ledger.await_every_partition()
    site.follow("Restore an entire cluster", on=(1,))
    traffic.finish()
    admin = load.admin(site.bootstrap)
    admin.delete_topics([TOPIC])[TOPIC].result(LIMIT_S)
    until("the offsets go with the topic", lambda: committed(site.bootstrap) < 0)
    site.follow("Restore a deleted topic")
    expect(committed(site.bootstrap) == 7, "the group has lost its offset")
    site.report_records(expect_records(site.bootstrap, before) + other.finish())


def test_whole_cluster(site: Site) -> None:
    """Backups of different ages, made under load. What came after them is gone."""
    site.found()
    traffic, single = SteadyProducer(site), SteadyProducer(site, "single", replicas=1)
    commit(site.bootstrap, 7)
    before, single_before = traffic.acknowledged(), single.acknowledged()
    for role in (2, 1, 3):
        site.follow("Restore an entire cluster", on=(role,))
        load.create_topic(site.bootstrap, f"after-{role}", 1, replicas=3)
        traffic.ledger.await_every_partition()
    traffic.finish()
    single.finish()
    site.choose_newest(site.follow("Restore an entire cluster", block=1))
    site.follow("Restore an entire cluster", block=2)
    topics = set(load.admin(site.bootstrap).list_topics(timeout=LIMIT_S).topics)
    expect("after-2" in topics and "after-3" not in topics, topics)
    expect(committed(site.bootstrap) == 7, "the group has lost its offset")
    counted = expect_records(site.bootstrap, single_before, "single")
    counted += survives_the_loss_of_node_1(site, SteadyProducer(site, "new"))
    site.report_records(counted + expect_records(site.bootstrap, before))


def test_only_disk_gone(site: Site) -> None:
    """Partition 2 of a topic with one replica begins anew; the others keep their records."""
    site.found()
    other = SteadyProducer(site, "other")
    site.shell(site.nodes[0], f"kafka-topics --bootstrap-server host-1:9092 --create --topic {TOPIC} "
                              "--replica-assignment 1,2,3\n")
    each = load.fill(site.bootstrap, TOPIC, PARTITIONS, 60_000, 200)
    site.nodes[2].lose_disk()
    site.follow("Lost disk, static quorum")
    expect("Partition: 2" in site.follow("Lost disk, no other replica"), "the partition was not offline")
    producer = Producer({"bootstrap.servers": site.bootstrap})
    producer.produce(TOPIC, load.value(2, 0, 200), partition=2)
    expect(producer.flush(LIMIT_S) == 0, "the partition takes no record")
    expect(expect_records(site.bootstrap, [each, each, 1]) == 2 * each + 1, "the partition is not new")
    site.report_records(2 * each + 1 + other.finish())
