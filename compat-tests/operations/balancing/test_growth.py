"""Clusters grow and shrink under load, with one command each."""

import pytest
from fleet import Command, Fleet, expect
from layout import Layout, Watch, await_layout, current, expect_even, held_by, is_in_sync, moving, watching
from traffic import BALLAST, TOPICS, ClientProcesses
from variants import always_both, plain_only

THREE, FIVE = (1, 2, 3), (1, 2, 3, 4, 5)
KAFKAS_INTERNAL_TOPICS = {"offsets.topic.num.partitions": "50", "transaction.state.log.num.partitions": "50"}
THROTTLE = "ottla.balance.throttle.bytes.per.second"
SLOW, FAST = 150_000, 50_000_000
PAIRS = [[1, 2], [2, 3], [3, 1]]


def test_one_more_and_one_less(fleet: Fleet) -> None:
    """The quick case: a fourth broker is filled, drained and removed."""
    fleet.start(*THREE)
    with ClientProcesses(fleet), watching(fleet) as watch:
        fleet.start(4)
        fleet.ottla("balance --wait")
        expect_even(fleet, (1, 2, 3, 4), watch.before)
        fleet.ottla("drain 4 --remove")
        expect_removed(fleet, watch.before, 4)


@always_both
def test_three_five_three(fleet: Fleet) -> None:
    """Both libraries, and internal topics of Kafka's size."""
    grow_and_shrink(fleet, TOPICS)


def grow_and_shrink(fleet: Fleet, topics: dict[str, tuple[int, int]]) -> None:
    fleet.configure(KAFKAS_INTERNAL_TOPICS)
    fleet.start(*THREE)
    with ClientProcesses(fleet, topics, with_java=True) as traffic:
        traffic.add_ballast(PAIRS * 3, 1_000_000)
        with watching(fleet) as watch:
            expect({"__consumer_offsets", "__transaction_state"} <= {topic for topic, _ in watch.before}, watch.before)
            fleet.start(4, 5)
            fleet.ottla("balance --wait")
            grown = expect_even(fleet, FIVE, watch.before)
            copied = sum(len({*grown[place].replicas} - {*old.replicas}) for place, old in watch.before.items())
            fleet.figure("copied_over_fewest", copied / (len(held_by(grown, 4)) + len(held_by(grown, 5))), "times")
            traffic.await_progress()
            fleet.ottla("drain 4 5 --remove")
            expect_removed(fleet, watch.before, 4, 5)


@always_both
def test_with_kills(fleet: Fleet) -> None:
    """The same; half-way through each command, the active controller and a moving broker are killed."""
    fleet.configure(KAFKAS_INTERNAL_TOPICS)
    fleet.start(*THREE)
    with ClientProcesses(fleet, with_java=True) as traffic:
        traffic.add_ballast(PAIRS * 3, 3_000_000)
        fleet.start(4, 5)
        with watching(fleet) as watch:
            kill_half_way(fleet, watch, fleet.begin(f"balance --wait --throttle {SLOW}"))
            expect_even(fleet, FIVE, watch.before)
        traffic.await_progress()
        with watching(fleet) as watch:
            kill_half_way(fleet, watch, fleet.begin(f"drain 4 5 --remove --throttle {SLOW}"))
            expect_removed(fleet, watch.before, 4, 5)


@plain_only
def test_one_into_three(fleet: Fleet) -> None:
    """Every partition of a single node gets three replicas, internal ones too."""
    fleet.cluster.voting = [fleet.node(1)]
    for number in (2, 3):
        fleet.node(number).settings["process.roles"] = "broker"
    fleet.configure(dict.fromkeys(["offsets.topic.replication.factor", "transaction.state.log.replication.factor",
                                   "transaction.state.log.min.isr", "min.insync.replicas"], "1"))
    fleet.start(1)
    with ClientProcesses(fleet, {"orders": (7, 1), "clicks": (3, 1)}, with_java=True):
        fleet.start(2, 3)
        fleet.ottla("balance --replication-factor 3 --wait")
        lacking = {place: each for place, each in current(fleet).items() if sorted(each.isr) != [1, 2, 3]}
        expect(not lacking, lacking)
        layout = await_layout(fleet, "the preferred replicas lead", is_in_sync)
        led = [sum(each.leader == broker for each in layout.values()) for broker in THREE]
        expect(max(led) - min(led) <= 1, f"leaders: {led}")


@pytest.mark.on_request
@plain_only
def test_ten_times_the_size(fleet: Fleet) -> None:
    """3,120 partitions in 36 topics."""
    grow_and_shrink(fleet, {f"{name}-{copy}": (partitions * 10, replicas)
                            for name, (partitions, replicas) in TOPICS.items() for copy in range(12)})


def kill_half_way(fleet: Fleet, watch: Watch, command: Command) -> None:
    """Kills and restarts the active controller, then broker 4 or 5 while it copies. Then lets the command end."""
    def copying(layout: Layout) -> set[int]:
        places = [place for place in moving(layout, watch.before) if place[0] == BALLAST]
        return {broker for place in places for broker in layout[place].replicas} & {4, 5}

    def has_moved_some(layout: Layout) -> bool:
        return any(len(each.replicas) == len(watch.before[place].replicas) and
                   set(each.replicas) != set(watch.before[place].replicas) for place, each in layout.items())

    def kill_and_start(number: int) -> None:
        expect(command.runs(), f"the command has ended, see {command.output}")
        watch.killed.add(number)
        fleet.node(number).kill()
        fleet.active_controller()
        await_layout(fleet, "others lead", lambda now: all(each.leader != number for each in now.values()))
        fleet.start(number)

    await_layout(fleet, "some moves are done, and others under way", lambda now: has_moved_some(now) and copying(now))
    kill_and_start(fleet.active_controller())
    kill_and_start(min(copying(await_layout(fleet, "a new or draining broker has a move", copying))))
    fleet.alter(f"{THROTTLE}={FAST}")
    command.finish()


def expect_removed(fleet: Fleet, before: Layout, *numbers: int) -> None:
    """Requires that the first three brokers hold all, evenly, and that these are unregistered and end when told to."""
    expect_even(fleet, THREE, before)
    expect(fleet.registered() == set(THREE), fleet.registered())
    for number in numbers:
        expect(fleet.node(number).alive(), f"broker {number} has ended by itself")
        expect(fleet.node(number).stop() == 0, fleet.node(number).log_tail(5))
