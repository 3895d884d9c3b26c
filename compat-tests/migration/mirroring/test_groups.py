"""Group offsets that are beyond the copy, that move back, or whose group also reads at the target."""

import shutil
import signal
from pathlib import Path

from confluent_kafka import Consumer
from mirror import stage
from side import Commit, Side, done
from test_source import swap_data

from harness.waiting import until


def test_offsets_beyond_the_copy(work: Path) -> None:
    """One waits for its records. One beyond the source's own end gets none, and must not hold up the stop."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 5)
        source.commit("billing", "orders", Commit(2))
        source.commit("stale", "orders", Commit(1000))
        mirror.start()
        until("the offset", lambda: target.position("billing", "orders") == 2)
        mirror.await_level("orders")
        mirror.pause("orders")
        source.write("orders", 5)
        source.commit("billing", "orders", Commit(8))
        mirror.await_notice("will be copied once the mirror reaches that offset", group="billing")
        assert target.position("billing", "orders") == 2
        mirror.order("--resume")
        until("the offset", lambda: target.position("billing", "orders") == 8)
        mirror.stop()
        assert target.position("stale", "orders") == 1000


def test_group_on_both_sides(work: Path) -> None:
    """A group with a member here, and one that has read further here, hold up the stop until someone decides."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 10)
        mirror.start()
        mirror.await_level("orders")
        active, gone = _member(target, "active", 3), _member(target, "gone", 8)
        gone.close()
        theirs = _member(source, "active", 6)
        source.commit("gone", "orders", Commit(4))
        mirror.await_notice("has members in this cluster", group="active")
        theirs.close()
        mirror.await_notice("orders-0 is 8 in this cluster but 4 at the source", group="gone")
        mirror.await_unhealthy()
        mirror.begin_stop()
        mirror.await_obstacle("has members in this cluster")
        mirror.define("--alter", "groups.exclude=active")
        mirror.await_obstacle("is 8 in this cluster")
        done(target.admin().delete_consumer_groups(["gone"]))
        mirror.stop()
        assert [target.position(group, "orders") for group in ("active", "gone")] == [3, 4]
        assert until("the next record", lambda: active.poll(0.1)).offset() == 3
        active.close()


def test_offsets_move_back(work: Path) -> None:
    """By a reset, by a reset while the target is down, and in a group that is deleted and reads again."""
    groups = ("reset", "unseen", "deleted")
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 10)
        for group in groups:
            source.commit(group, "orders", Commit(9))
        mirror.start()
        until("the offsets", lambda: [target.position(group, "orders") for group in groups] == [9] * 3)
        source.commit("reset", "orders", Commit(1))
        until("the reset", lambda: target.position("reset", "orders") == 1)
        target.nodes[0].stop()
        source.commit("unseen", "orders", Commit(2))
        target.nodes[0].start()
        until("three groups", lambda: (mirror.describe()["sync"] or {}).get("groups") == 3)
        done(source.admin().delete_consumer_groups(["deleted"]))
        until("two groups", lambda: mirror.describe()["sync"]["groups"] == 2)
        source.commit("deleted", "orders", Commit(3))
        mirror.stop()
        assert (found := [target.position(group, "orders") for group in groups]) == [1, 2, 3], found


def test_offsets_of_a_restored_source(work: Path) -> None:
    """They look like a reset or a deletion. The copy keeps its records, so it must keep its offsets too."""
    topics, groups = ("failed", "paused", "regrown"), ("rewound", "deleted")
    with stage(work) as (source, target, mirror):
        (node,) = source.nodes
        for topic in topics:
            source.create(topic)
            source.write(topic, 10)
            source.commit("rewound", topic, Commit(5))
        node.signal(signal.SIGSTOP)
        shutil.copytree(node.data, work / "backup", ignore=shutil.ignore_patterns("*.sock"))
        node.signal(signal.SIGCONT)
        for topic in topics:
            source.write(topic, 90)
            for group in groups:
                source.commit(group, topic, Commit(60))
        mirror.start()
        copied = [dict.fromkeys(((topic, 0) for topic in topics), Commit(60))] * 2
        until("the offsets", lambda: [target.commits(group) for group in groups] == copied)
        mirror.pause("paused")
        swap_data(node, work / "backup", work / "newer")
        mirror.await_failure("regrown", "lost offsets 10 to 99")
        mirror.await_failure("failed", "lost offsets 10 to 99")
        source.write("regrown", 200, value="other")
        source.commit("ahead", "regrown", Commit(80))
        for group in (*groups, "ahead"):
            mirror.await_notice("is not updated until", group=group)
        mirror.order("--recover", "--topics", "failed")
        mirror.await_level("failed")
        until("the source's offsets", lambda: [target.position(group, "failed") for group in groups] == [5, -1])
        mirror.stop("--force")
        for topic in ("paused", "regrown"):
            assert [target.position(group, topic) for group in (*groups, "ahead")] == [60, 60, -1]
            assert target.ends(topic) == [100]


def test_offset_raised_in_another_log(work: Path) -> None:
    """The mirror never sees the restored source's lower offset. The higher one would skip records of the copy."""
    topics = ("running", "paused")
    with stage(work) as (source, target, mirror):
        (node,) = source.nodes
        for topic in topics:
            source.create(topic)
            source.write(topic, 10)
        node.signal(signal.SIGSTOP)
        shutil.copytree(node.data, work / "backup", ignore=shutil.ignore_patterns("*.sock"))
        node.signal(signal.SIGCONT)
        for topic in topics:
            source.write(topic, 90)
            source.commit("billing", topic, Commit(50))
        mirror.start()
        until("the offsets", lambda: [target.position("billing", topic) for topic in topics] == [50, 50])
        mirror.pause("paused")
        target.nodes[0].stop()
        swap_data(node, work / "backup", work / "newer")
        for topic in topics:
            source.write(topic, 70, value="other")
            source.commit("billing", topic, Commit(80))
        target.nodes[0].start()
        mirror.await_notice("is not updated until", group="billing")
        mirror.stop("--force")
        assert [target.position("billing", topic) for topic in topics] == [50, 50]


def test_offset_of_an_empty_partition(work: Path) -> None:
    """It has no batch to compare, which must delay neither the offset nor its deletion."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.commit("billing", "orders", Commit(0))
        mirror.start()
        until("the offset", lambda: target.position("billing", "orders") == 0)
        done(source.admin().delete_consumer_groups(["billing"]))
        mirror.stop()
        until("the deletion", lambda: target.position("billing", "orders") == -1)


def test_committed_epochs(work: Path) -> None:
    """An epoch of the source stays. One above the partition's is dropped, since a consumer would wait for it."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 5)
        epoch = source.layout("orders")[0]["leader_epoch"]
        source.commit("usual", "orders", Commit(2, epoch))
        source.commit("ahead", "orders", Commit(2, epoch + 1000))
        mirror.start()
        mirror.await_level("orders")
        for group, kept in (("usual", epoch), ("ahead", -1)):
            assert until("the offset", lambda: target.commits(group)) == {("orders", 0): Commit(2, kept)}
            assert [record.offset for record in target.read("orders", group)] == [2, 3, 4]
        mirror.stop()
        target.write("orders")
        for group in ("usual", "ahead"):
            assert [record.offset for record in target.read("orders", group)] == [2, 3, 4, 5]


def _member(side: Side, group: str, count: int) -> Consumer:
    """A member that has read so many records of `orders`, and has committed that."""
    member = Consumer({**side.kafka(), "group.id": group, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20,
                       "enable.auto.commit": False})
    member.subscribe(["orders"])
    for _ in range(count):
        assert not until("a record", lambda: member.poll(0.1)).error()
    member.commit(asynchronous=False)
    return member
