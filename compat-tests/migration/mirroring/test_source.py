"""A source that loses records, replaces a topic, is replaced itself, or changes in the middle of a stop."""

import shutil
import signal
from collections.abc import Callable
from pathlib import Path

from confluent_kafka.admin import NewTopic
from mirror import ONLY_ON_ORDERS, Mirror, site, stage
from proxy import LIST_CONFIG_RESOURCES, Hold, Proxy
from side import Commit

from harness.broker import Broker
from harness.stores import must
from harness.waiting import LIMIT_S, until


def test_lost_page_cache(work: Path) -> None:
    """The source comes back without its last records, and has written others there. One topic may follow it."""
    topics = ("strict", "lenient")
    with stage(work, target=site(work / "target", 3)) as (source, target, mirror):
        for topic in topics:
            source.create(topic)
            source.write(topic, 3, value="kept")
        mirror.start()
        target.replicate(*topics)
        target.alter_configs("lenient", {"mirror.unclean.leader.election.enable": "true"})
        (node,) = source.nodes
        node.signal(signal.SIGSTOP)
        shutil.copytree(node.data, work / "synced", ignore=shutil.ignore_patterns("*.sock"))
        node.signal(signal.SIGCONT)
        for topic in topics:
            source.write(topic, 4, value="lost")
            mirror.await_level(topic)
            mirror.pause(topic)
        swap_data(node, work / "synced", work / "newer")
        for topic in topics:
            for _batch in range(3):
                source.write(topic, 2, value="new")
        mirror.order("--resume")
        mirror.await_failure("strict", "lost offsets 3 to 6")
        mirror.await_same("lenient")
        assert target.values("strict") == ["kept"] * 3 + ["lost"] * 4
        assert "lost offsets 3 to 6" in mirror.order("--recover")
        mirror.await_same("strict")
        for topic in topics:
            target.hand_over(topic)
            mirror.await_same(topic)


def test_source_is_recovered(work: Path) -> None:
    """`ottla recover` raises the source's leader epochs by a million or more. The copy follows in one step."""
    with stage(work) as (source, target, mirror):
        (node,) = source.nodes
        source.create("orders", 20)
        source.write("orders", 3)
        mirror.start()
        mirror.await_level("orders")
        node.stop()
        program, *settings = node.target.command(node)
        must(program, "recover", "--yes", *settings)
        node.start()
        for partition in range(20):
            source.write("orders", 3, partition)
        mirror.await_same("orders")
        mirror.stop()
        target.nodes[0].kill()
        target.nodes[0].start()
        for theirs, ours in zip(source.layout("orders"), target.layout("orders"), strict=True):
            assert 1_000_000 <= theirs["leader_epoch"] < ours["leader_epoch"]


def test_topic_made_again(work: Path) -> None:
    """With Ottla as the source, which the mirror fetches from by topic id."""
    with stage(work) as (_source, _target, mirror):
        make_topics_again(mirror)


def make_topics_again(mirror: Mirror) -> None:
    """Two topics are replaced by longer ones: one while it is fetched, and one in a pause."""
    source, target, topics = mirror.source, mirror.target, ("fetched", "unseen")
    for topic in topics:
        source.create(topic)
        source.write(topic, 3, value="old")
        source.commit("billing", topic, Commit(1))
    mirror.define()
    mirror.order("--start", "--topics", ",".join(topics))
    mirror.await_level(*topics)
    until("the offsets", lambda: len(target.commits("billing")) == 2)
    mirror.pause("unseen")
    for topic in topics:
        source.delete(topic)
        # With ZooKeeper the name is taken for a little longer.
        until("the name", lambda: not source.admin().create_topics([NewTopic(topic, 1, 1)])[topic].exception(LIMIT_S))
        until("the new topic", lambda: source.ends(topic) == [0])
        for _batch in range(2):
            source.write(topic, 3, value="new")
        source.commit("billing", topic, Commit(2))
    mirror.order("--resume")
    for topic in topics:
        until("the failure", lambda: "recreated" in (mirror.partitions(topic)[0]["failure"] or ""))
    mirror.order("--recover")
    mirror.begin_stop("--topics", "fetched")
    mirror.await_obstacle("recreated")
    assert [(target.values(topic), target.position("billing", topic)) for topic in topics] == [(["old"] * 3, 1)] * 2
    mirror.stop("--topics", "fetched", "--force")
    target.write("fetched", value="own")
    assert target.values("fetched") == ["old"] * 3 + ["own"]
    target.delete("unseen")
    mirror.await_same("unseen")
    until("the offset in the new topic", lambda: target.position("billing", "unseen") == 2)


def test_another_cluster_at_the_address(work: Path) -> None:
    """It has the same topic, with more records, and a group. Nothing of it is copied, and no stop ends by it."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 3)
        mirror.start()
        mirror.await_level("orders")
        (work / "empty").mkdir()
        swap_data(source.nodes[0], work / "empty", work / "original")
        for topic in ("orders", "foreign"):
            source.create(topic)
            source.write(topic, 3)
            source.write(topic, 3)
        source.commit("foreign", "orders", Commit(2))
        mirror.await_error("orders", "the source address belongs to cluster")
        assert "the mirror copies" in mirror.define("--alter", code=1)
        assert "the mirror copies" in mirror.order("--start", code=1)
        mirror.begin_stop()
        mirror.await_obstacle("the source address belongs to cluster")
        assert (target.topics(), target.ends("orders"), target.commits("foreign")) == ({"orders"}, [3], {})
        mirror.order("--resume")
        swap_data(source.nodes[0], work / "original", work / "foreign")
        source.write("orders")
        mirror.stop()
        mirror.await_same("orders")


def test_changes_during_the_stop(work: Path) -> None:
    """Each comes when the stop has found the source drained, and has copied everything a last time."""
    proxy = Proxy()

    def hold_last_copy() -> Hold:
        return proxy.hold(lambda request: request.key == LIST_CONFIG_RESOURCES)

    with stage(work, target=site(work / "target", 1, ONLY_ON_ORDERS), proxy=proxy) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 3)
        source.commit("billing", "orders", Commit(1))
        mirror.start()
        changes: list[Callable[[], None]] = [
            # The first may still meet the round that the start has begun.
            lambda: source.write("orders"),
            lambda: source.write("orders"),
            lambda: source.grow("orders", 2),
            lambda: source.create("later"),
            lambda: source.write("later"),
            lambda: source.commit("billing", "orders", Commit(2)),
            lambda: source.commit("new", "orders", Commit(3)),
        ]
        hold = hold_last_copy()
        mirror.begin_stop()
        for number, change in enumerate(changes):
            until("the last copy", lambda: hold.held or "STOPPED" in mirror.states().values())
            assert hold.held, f"the stop has ended in spite of change {number - 1}"
            change()
            before, hold = hold, hold_last_copy()
            before.released.set()
        hold.released.set()
        mirror.stop()
        assert mirror.states() == {"orders": "STOPPED", "later": "STOPPED"}
        assert (target.ends("orders"), target.ends("later")) == ([5, 0], [1])
        assert [target.position(group, "orders") for group in ("billing", "new")] == [2, 3]


def swap_data(node: Broker, other: Path, aside: Path) -> None:
    """Kills a node, and starts it on other data."""
    node.kill()
    node.data.rename(aside)
    other.rename(node.data)
    node.start()
