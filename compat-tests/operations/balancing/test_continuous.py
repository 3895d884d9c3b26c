"""What the controller does without an order: continuous balancing, and the return of leaders."""

import time

from test_drains import MB, await_empty, await_reported
from fleet import Fleet, expect
from test_growth import PAIRS, THREE
from layout import Layout, assignment, await_layout, current, held_by, is_in_sync, look, moving, uneven, watching
from traffic import BALLAST, TOPICS, ClientProcesses

from harness.waiting import until

CONTINUOUS = {"ottla.balance.enable": "true"}
FOUR = (1, 2, 3, 4)
REPLICATED = {name: shape for name, shape in TOPICS.items() if shape[1] > 1}
# Longer than the controller waits after a broker has joined.
JOINED_S = 15


def test_fills_a_new_broker(fleet: Fleet) -> None:
    """The setting is in every node's file. A topic that a user has reassigned meanwhile stays where it is."""
    fleet.configure(CONTINUOUS)
    fleet.start(*THREE)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast(PAIRS, MB)
        pinned = {(BALLAST, index): [1, 2] for index in range(len(PAIRS))}
        fleet.reassign("--execute", pinned)
        await_layout(fleet, "the user's moves end", lambda now: pinned == {at: now[at].replicas for at in pinned})
        with watching(fleet) as watch:
            fleet.start(4)
            layout = await_layout(fleet, "all other topics are even", lambda now: is_at_rest(now, watch.before) and
                                  list(uneven(now, FOUR)) == [BALLAST])
            expect(all(layout[place].replicas == [1, 2] for place in pinned), layout)
            expect(BALLAST in (said := fleet.ottla("balance --status")), said)


def test_rests_during_a_restart(fleet: Fleet) -> None:
    """While broker 2 is down, the new broker gets nothing, and nothing of broker 2 is replaced."""
    fleet.start(*THREE)
    with ClientProcesses(fleet, {"triple": TOPICS["triple"]}) as traffic:
        before = current(fleet)
        fleet.node(2).stop()
        fleet.start(4)
        fleet.alter("ottla.balance.enable=true")
        until("the status names the reason", lambda: "paused: broker 2" in fleet.ottla("balance --status"))
        end = time.monotonic() + JOINED_S
        while time.monotonic() < end:
            traffic.await_progress()
            expect(assignment(current(fleet)) == assignment(before), look(fleet))
        fleet.start(2)
        await_layout(fleet, "all topics are even", lambda now: is_at_rest(now, before) and not uneven(now, FOUR))


def test_replaces_a_gone_broker(fleet: Fleet) -> None:
    """Every partition gets its number of replicas back. When the broker returns after all, it is filled again."""
    fleet.configure({**CONTINUOUS, "ottla.balance.broker.gone.ms": "5000"})
    fleet.start(*FOUR)
    with ClientProcesses(fleet, REPLICATED):
        before = current(fleet)
        expect(held_by(before, 4), before)
        fleet.node(4).kill()
        await_empty(fleet, 4)
        await_layout(fleet, "even on three", lambda now: is_at_rest(now, before) and not uneven(now, THREE))
        fleet.start(4)
        await_layout(fleet, "even on four", lambda now: is_at_rest(now, before) and not uneven(now, FOUR))


def test_relieves_a_full_disk(fleet: Fleet) -> None:
    """Broker 4 has 24 MB of replicas when its disk shrinks to 48 MB, of which they may take 40 %."""
    fleet.give_small_disk(4, 500 * MB)
    fleet.start(*FOUR)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[1], [2], [3], [4]] * 6, 4 * MB)
        await_reported(fleet, 24 * 4 * MB)
        fleet.ottla("balance --wait")
        with watching(fleet) as watch:
            fleet.resize_disk(4, 48 * MB)
            fleet.alter("ottla.balance.enable=true", "ottla.balance.disk.percent.max=40")
            layout = await_layout(fleet, "broker 4 has at most 16 MB", lambda now: is_at_rest(now, watch.before) and
                                  sum(topic == BALLAST for topic, _ in held_by(now, 4)) <= 4)
            expect(any(topic == BALLAST for topic, _ in held_by(layout, 4)), "it has given up all of the ballast")


def test_leaders_return(fleet: Fleet) -> None:
    """After a stop and after a kill, with the timer for preferred leaders set to an hour."""
    fleet.start(*THREE)
    with ClientProcesses(fleet, {"triple": TOPICS["triple"]}):
        for name, node in (("stop", fleet.node(2)), ("kill", fleet.node(3))):
            getattr(node, name)()
            await_layout(fleet, "the others lead", lambda now: all(each.leader != node.number for each in now.values()))
            fleet.start(node.number)
            began = time.monotonic()
            await_layout(fleet, "the preferred replicas lead", is_in_sync)
            fleet.figure(f"after_a_{name}", time.monotonic() - began, "s")


def is_at_rest(layout: Layout, before: Layout) -> bool:
    """True if no partition moves, and all are in sync."""
    return not moving(layout, before) and is_in_sync(layout)
