"""The load under which a runbook is followed, and the count of its records."""

from machines import Site, expect

from harness import load
from harness.fixture import ClusterFixture

TOPIC = "orders"
PARTITIONS = 3
EXACTLY_ONCE = {"acks": "all", "enable.idempotence": True}


class SteadyProducer:
    """An idempotent producer with acks=all on a new topic."""

    def __init__(self, site: Site, topic: str = TOPIC, replicas: int = 3, bootstrap: str = "") -> None:
        self.site = site
        load.create_topic(site.bootstrap, topic, PARTITIONS, site.topic_settings, replicas)
        self.ledger = load.Ledger(bootstrap or site.bootstrap, topic, PARTITIONS, 200, EXACTLY_ONCE, pause_s=0.004)
        self.ledger.start()
        self.ledger.await_acks(300)

    def acknowledged(self) -> list[int]:
        """How many records of each partition have been acknowledged so far."""
        with self.ledger.changed:
            return [len(acked) for acked in self.ledger.acked]

    def finish(self) -> int:
        """Requires that writes go on, stops them, and finds every acknowledged record once, at its offset."""
        self.ledger.await_every_partition()
        self.ledger.stop()
        return self.count()

    def count(self, bootstrap: str = "") -> int:
        """Finds every acknowledged record once, at its offset."""
        return sum(map(len, load.verify(bootstrap or self.site.bootstrap, self.ledger, exactly_once=True)))


def expect_records(bootstrap: str, least: list[int], topic: str = TOPIC) -> int:
    """Requires that each partition has at least so many records, the first ones that were sent, in order."""
    ranges = load.watermarks(bootstrap, topic, PARTITIONS)
    found = [0] * PARTITIONS
    for partition, offset, data in load.scan(bootstrap, topic, ranges):
        expect(offset == found[partition] and data == load.value(partition, offset, 200), f"{partition}@{offset}")
        found[partition] += 1
    expect(all(has >= needs for has, needs in zip(found, least, strict=True)), f"{found} records of {least}")
    return sum(found)


def commit(bootstrap: str, offset: int) -> None:
    """Commits this offset of partition 0 for the group `readers`."""
    ClusterFixture(bootstrap).commit_offsets("readers", TOPIC, {0: offset})


def committed(bootstrap: str) -> int:
    """The offset of partition 0 that the group `readers` has committed."""
    return ClusterFixture(bootstrap).committed_offsets("readers", TOPIC)[0]


def await_full_strength(site: Site) -> None:
    """Waits until every node is in sync and votes, so that any of them may stop."""
    site.await_health("caught-up")
    site.await_health("may-stop")


def survives_the_loss_of_node_1(site: Site, traffic: SteadyProducer) -> int:
    """The other two are a quorum and hold every record: the runbook has left a whole cluster."""
    await_full_strength(site)
    site.roles[1].kill()
    others = ",".join(node.address() for node in site.nodes if node.runs())
    traffic.ledger.await_every_partition()
    load.create_topic(others, "afterwards", 1, replicas=2)
    return traffic.finish()
