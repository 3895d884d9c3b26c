"""The controller's moves are ordinary reassignments: beside Kafka's tool, beside a user's own, and under a throttle."""

import re
import time

from test_drains import MB, STANDSTILL, await_empty
from fleet import Fleet, expect
from test_growth import FAST, PAIRS, THREE, THROTTLE
from layout import Place, await_layout, current, expect_even, held_by, look, moving, watching
from traffic import BALLAST, BALLAST_RECORD_BYTES, ClientProcesses

from harness.waiting import until

FIRST = (BALLAST, 0)


def test_kafkas_tool(fleet: Fleet) -> None:
    """It lists the moves and cancels them, which ends the run. The next run completes."""
    fleet.start(*THREE)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast(PAIRS * 2, 2 * MB)
        with watching(fleet) as watch:
            fleet.start(4)
            waiting = fleet.begin(f"balance --wait --throttle {STANDSTILL}")
            await_layout(fleet, "the ballast moves", lambda now: any(
                topic == BALLAST for topic, _ in moving(now, watch.before)))
            moves = {place: line for place, line in listed(fleet).items() if place[0] == BALLAST}
            expect(moves and all("adding: 4." in line and "removing: " in line for line in moves.values()), moves)
            fleet.reassign("--cancel", {place: watch.before[place].replicas for place in moves})
            expect("cancel" in (said := waiting.finish(1)), said)
            layout = current(fleet)
            expect(all({*layout[place].replicas} == {*watch.before[place].replicas} for place in moves), layout)
            fleet.ottla(f"balance --wait --throttle {FAST}")
            expect_even(fleet, (1, 2, 3, 4), watch.before)
            expect(not listed(fleet), "a move is left")


def test_users_reassignment(fleet: Fleet) -> None:
    """A drain waits for a user's move onto the very broker, and moves that replica when it has arrived."""
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[1, 2]], 5 * MB)
        with watching(fleet, users_moves=1):
            fleet.reassign(f"--execute --throttle {STANDSTILL}", {FIRST: [1, 4]})
            users = listed(fleet)
            expect(FIRST in users, users)
            waiting = fleet.begin("drain 4 --wait")
            await_layout(fleet, "broker 4 has nothing else", lambda now: held_by(now, 4) == {FIRST})
            expect(listed(fleet) == users and waiting.runs(), (users, listed(fleet)))
            for number in (1, 2, 4):
                rates = "leader.replication.throttled.rate follower.replication.throttled.rate"
                fleet.ottla(f"configs delete --broker {number} {rates}", user="admin")
            waiting.finish()
            expect(not held_by(current(fleet), 4), look(fleet))


def test_throttle_holds(fleet: Fleet) -> None:
    """One broker receives from three. A busy machine only makes the copies slower, so the least time is judged."""
    rate, partitions, size = MB, 6, 3 * MB
    fleet.start(*THREE)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[1, 2, 3], [2, 3, 1], [3, 1, 2]] * (partitions // 3), size)
        fleet.start(4)
        began = time.monotonic()
        fleet.ottla(f"drain 3 --wait --throttle {rate}")
        share = partitions * size / (time.monotonic() - began) / rate
        fleet.figure("rate_over_throttle", share, "times")
        expect(share <= 1.25, f"the copies ran at {share:.2f} times the throttle")
        settings = fleet.ottla(f"configs --topic {BALLAST} --changed", user="admin")
        expect("throttled" not in settings, settings)


def test_written_faster_than_the_throttle(fleet: Fleet) -> None:
    """A partition arrives although its producer writes on, as fast as it can, beside a throttle of 100 KB a second."""
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[1, 2, 4]], MB)
        with watching(fleet):
            began, waiting = time.monotonic(), fleet.begin("drain 4 --wait --throttle 100000")

            def write_on() -> bool:
                traffic.write_ballast(0, MB)
                return not waiting.runs()

            until("the drain ends", write_on)
            waiting.finish()
            written = len(traffic.ballast[*FIRST, BALLAST]) * BALLAST_RECORD_BYTES - MB
            fleet.figure("written_over_throttle", written / (time.monotonic() - began) / 100_000, "times")


def test_only_replica_takes_writes(fleet: Fleet) -> None:
    """With min.insync.replicas=2, a partition of one replica takes acks=all during its move as it did before."""
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[4]], 5 * MB)
        with watching(fleet) as watch:
            fleet.ottla(f"drain 4 --throttle {STANDSTILL}")
            await_layout(fleet, "the ballast moves", lambda now: FIRST in moving(now, watch.before))
            traffic.write_ballast(0, BALLAST_RECORD_BYTES)
            expect(current(fleet)[FIRST].isr == [4], look(fleet)[FIRST])
            fleet.alter(f"{THROTTLE}={FAST}")
            await_empty(fleet, 4)


def listed(fleet: Fleet) -> dict[Place, str]:
    """What Kafka's tool says of each reassignment under way."""
    lines = re.findall(r"^(\S+)-(\d+): (replicas: .*)$", fleet.reassign("--list"), re.MULTILINE)
    return {(topic, int(index)): line for topic, index, line in lines}
