"""SIGKILL for the nodes of either side, in every state of a topic and between any two steps of a stop."""

import itertools
from collections.abc import Callable
from pathlib import Path

import proxy as apis
from batches import of_producer
from mirror import NOT_ENOUGH_REPLICAS, ONLY_ON_ORDERS, Mirror, site, stage
from proxy import Hold, Proxy, Request
from side import Side, send
from traffic import TOPICS, MirrorClients

from harness.report import Report
from harness.waiting import LIMIT_S, until

OTHERS = ("paused", "stopping", "stopped", "failed")
# What a stop asks the source.
STEPS = {apis.LIST_OFFSETS, apis.DESCRIBE_CONFIGS, apis.DESCRIBE_ACLS, apis.DESCRIBE_QUOTAS, apis.LIST_GROUPS,
         apis.OFFSET_FETCH, apis.LIST_CONFIG_RESOURCES}


def test_target_nodes_killed(work: Path) -> None:
    """One after the other, which takes in every leader, the active controller and the broker that syncs."""
    with stage(work, target=site(work / "target", 3)) as (_source, target, mirror):
        _kill_in_every_state(mirror, target)


def test_source_nodes_killed(work: Path) -> None:
    """One after the other, which takes in every leader, the coordinators and the active controller."""
    with stage(work, site(work / "source", 3)) as (source, _target, mirror):
        _kill_in_every_state(mirror, source)


def _kill_in_every_state(mirror: Mirror, victim: Side) -> None:
    """Each state has a topic, so that every kill meets them all."""
    source, target = mirror.source, mirror.target
    for topic in OTHERS:
        source.create(topic)
        source.write(topic, 3)
    with MirrorClients(mirror) as traffic:
        mirror.await_level(*OTHERS)
        target.replicate(*TOPICS, *OTHERS)
        mirror.stop("--topics", "stopped")
        mirror.pause("paused")
        source.write("paused")
        source.delete("failed")
        mirror.await_failure("failed", "deleted at the source")
        transaction = source.transaction("open")
        send(transaction, "stopping", ["open"])
        mirror.begin_stop("--topics", "stopping")
        states = {**dict.fromkeys(TOPICS, "MIRRORING"), **{topic: topic.upper() for topic in OTHERS}}
        for node in victim.nodes:
            node.kill()
            traffic.await_progress()
            node.start()
            victim.await_in_sync(*TOPICS, "paused", "stopping", "stopped", "__consumer_offsets")
            mirror.await_obstacle("open transaction")
            assert mirror.states() == states, mirror.states()
            target.write("stopped")
        assert [target.ends(topic) for topic in OTHERS] == [[3], [4], [6], [3]]
        transaction.commit_transaction(LIMIT_S)
        until("the stop, without a command", lambda: mirror.states()["stopping"] == "STOPPED")
        traffic.stop()
        mirror.stop("--exclude", "failed")
        mirror.await_same("paused", "stopping")
        traffic.count()


def test_target_killed_at_each_step(work: Path, report: Report) -> None:
    """After each start the stop begins again, and gets one request further."""
    def nth_step(holds: list[Hold]) -> Callable[[Request], bool]:
        passed, allowed = itertools.count(), len(holds)
        return lambda request: request.is_mirror and request.key in STEPS and next(passed) >= allowed

    kills = _kill_during_a_stop(work, lambda mirror: mirror.target, nth_step)
    assert kills > len(STEPS), kills
    report.figure("kills_of_the_target_in_one_stop", kills, "kills")


def test_source_killed_at_each_step(work: Path) -> None:
    """Once while it owes the answer to each kind of request."""
    def new_kind(holds: list[Hold]) -> Callable[[Request], bool]:
        left = STEPS - {hold.held[0].key for hold in holds}
        return lambda request: request.is_mirror and request.key in left

    assert _kill_during_a_stop(work, lambda mirror: mirror.source, new_kind) == len(STEPS)


def _kill_during_a_stop(work: Path, victim: Callable[[Mirror], Side],
                        choose: Callable[[list[Hold]], Callable[[Request], bool]]) -> int:
    """Kills while a chosen request is held, until the stop ends. Only the stop can bring the last group offsets."""
    proxy, holds = Proxy(), list[Hold]()
    with (stage(work, target=site(work / "target", 1, ONLY_ON_ORDERS), proxy=proxy) as (_, target, mirror),
          MirrorClients(mirror) as traffic):
        traffic.stop()
        mirror.await_level(*TOPICS)
        (node,) = victim(mirror).nodes
        hold = proxy.hold(choose(holds))
        mirror.begin_stop()
        while True:
            until("the next step", lambda: hold.held or "STOPPED" in mirror.states().values())
            if (states := set(mirror.states().values())) == {"STOPPED"}:
                break
            assert states == {"STOPPING"}, states
            assert [target.deliver(topic, of_producer())[0] for topic in TOPICS] == [NOT_ENOUGH_REPLICAS] * 2
            node.kill()
            holds.append(hold)
            hold = proxy.hold(choose(holds))
            holds[-1].released.set()
            node.start()
        hold.released.set()
        node.kill()
        node.start()
        traffic.count()
        for topic in TOPICS:
            target.write(topic)
    return len(holds)
