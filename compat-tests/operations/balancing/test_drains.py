"""Drains that are stuck, are cancelled, or remove a dead broker or a voter."""

import json

from confluent_kafka.admin import NewTopic
from fleet import Fleet, expect
from test_growth import FAST, PAIRS, THREE
from layout import Layout, assignment, await_layout, current, expect_even, held_by, look, moving, watching
from traffic import BALLAST, TOPICS, ClientProcesses, create
from variants import plain_only, secured_only

from harness.gauges import metrics
from harness.volume import ask
from harness.waiting import LIMIT_S, until

MB = 1_000_000
# With it, a partition of 1 MB does not arrive while a case runs.
STANDSTILL = 1024


def test_too_few_brokers(fleet: Fleet) -> None:
    """Three replicas cannot be on two brokers. The drain goes on by itself when a fourth joins."""
    fleet.start(*THREE)
    with ClientProcesses(fleet), watching(fleet) as watch:
        expect_stuck(fleet, "drain 3 --dry-run", "too few brokers")
        expect(assignment(current(fleet)) == assignment(watch.before), "a dry run has moved replicas")
        expect_stuck(fleet, "drain 3 --wait", "too few brokers", "stays active")
        await_layout(fleet, "broker 3 leads nothing, and keeps only what must have three replicas", lambda now: all(
            each.leader != 3 and (3 in each.replicas) == (len(each.replicas) == 3) for each in now.values()))
        fleet.start(4)
        await_empty(fleet, 3)


def test_racks(fleet: Fleet) -> None:
    """The only free broker is in a rack that has a replica already. The drain goes on when one joins the same rack."""
    for number, rack in enumerate("abcac", 1):
        fleet.node(number).settings["broker.rack"] = rack
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet), watching(fleet):
        expect_stuck(fleet, "drain 3 --wait", "fewer racks")
        fleet.start(5)
        for place, partition in await_empty(fleet, 3).items():
            used = {fleet.node(number).settings["broker.rack"] for number in partition.replicas}
            expect(len(used) == len(partition.replicas), f"{place} has two replicas in one rack: {partition}")


def test_room(fleet: Fleet) -> None:
    """The only free broker has a disk for a part of the replicas. The drain goes on when that has grown."""
    fleet.give_small_disk(4, 32 * MB)
    fleet.start(*THREE)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[1, 2, 3]] * 10, 4 * MB)
        fleet.start(4)
        await_reported(fleet, 3 * 10 * 4 * MB)
        with watching(fleet):
            expect_stuck(fleet, "drain 3 --wait", "stay below 85% disk usage")
            traffic.await_progress()
            expect(not metrics(fleet.node(4))["ottla_full_log_directory_count"], "the drain has filled the disk")
            fleet.resize_disk(4, 500 * MB)
            await_empty(fleet, 3)


def test_cancelled(fleet: Fleet) -> None:
    """The moves under way are undone, a command that waits is told, and the broker takes new replicas again."""
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet) as traffic:
        traffic.add_ballast([[4, 1], [2, 4]], 2 * MB)
        with watching(fleet) as watch:
            waiting = fleet.begin(f"drain 4 --remove --throttle {STANDSTILL}")
            await_layout(fleet, "the ballast moves", lambda now: (BALLAST, 0) in moving(now, watch.before))
            fleet.ottla("drain 4 --cancel")
            expect("cancel" in (said := waiting.finish(1)), said)
            layout = await_layout(fleet, "no move is left", lambda now: not moving(now, watch.before))
            expect({(BALLAST, 0), (BALLAST, 1)} <= held_by(layout, 4), layout)
        expect(4 in fleet.registered(), "the broker was removed")
        create(fleet, [NewTopic("later", 4, 1)])
        expect(any(topic == "later" for topic, _ in held_by(current(fleet), 4)), "broker 4 takes no new replica")


def test_dead_broker(fleet: Fleet) -> None:
    """Its replicas are copied from the others. A partition that it alone had holds the drain up until it is deleted."""
    fleet.start(1, 2, 3, 4)
    with ClientProcesses(fleet, {name: shape for name, shape in TOPICS.items() if name != "single"}):
        before = current(fleet)
        create(fleet, [NewTopic("lone", 1, replica_assignment=[[4]])])
        fleet.node(4).kill()
        expect_stuck(fleet, "drain 4 --remove", "no leader to copy from", "lone-0")
        expect(4 in fleet.registered(), "the broker was removed with its partition")
        fleet.forget_admin()  # librdkafka keeps waiting for broker 4 if Metadata named it as the controller
        fleet.admin.delete_topics(["lone"])["lone"].result(LIMIT_S)
        fleet.ottla("drain 4 --remove")
        expect_even(fleet, THREE, before)
        expect(fleet.registered() == set(THREE), fleet.registered())
        fleet.ottla("drain 4 --remove")  # a script may run it again


@plain_only
def test_voters_removed(fleet: Fleet) -> None:
    """Of five voters, the active controller and another leave. With auto-join on, they do not come back."""
    fleet.cluster.dynamic = True
    founders = fleet.cluster.voters
    fleet.configure({"process.roles": "broker,controller", "controller.quorum.auto.join.enable": "true",
                     "ottla.initial.controllers": founders})
    fleet.start(*THREE)
    with ClientProcesses(fleet, with_java=True) as traffic, watching(fleet) as watch:
        fleet.start(4, 5)
        until("five voters", lambda: len(fleet.voters()) == 5)
        fleet.ottla("balance --wait")
        active = fleet.active_controller()
        leaving = {active, 4 if active == 5 else 5}
        staying = {1, 2, 3, 4, 5} - leaving
        fleet.ottla(f"drain {' '.join(map(str, leaving))} --remove")
        expect_even(fleet, staying, watch.before)
        for _ in range(5):  # time for the removed nodes to try
            traffic.await_progress()
            expect(fleet.voters() == staying and fleet.registered() == staying, (fleet.voters(), fleet.registered()))
        for node in map(fleet.node, leaving):
            expect(not ask(node, "/health/ready").startswith("ready"), f"node {node.number} says that it is ready")
            expect(node.stop() == 0, node.log_tail(5))


@plain_only
def test_static_voter_refused(fleet: Fleet) -> None:
    """A voter of a static quorum cannot be removed, so nothing is moved for it."""
    fleet.start(1, 2, 3, 4)
    create(fleet, [NewTopic("orders", 3, replica_assignment=PAIRS)])
    before = current(fleet)
    expect("static" in (said := fleet.ottla("drain 3 --remove", code=1)), said)
    expect("9" in (said := fleet.ottla("drain 9", code=1)), said)
    expect(assignment(current(fleet)) == assignment(before), look(fleet))


@secured_only
def test_rights(fleet: Fleet) -> None:
    """A user without rights on the cluster sees no plan, and gives no order."""
    fleet.start(*THREE)
    create(fleet, [NewTopic("orders", 3, replica_assignment=PAIRS)])
    before = current(fleet)
    fleet.start(4)
    for line in ("balance --dry-run", "balance", "drain 3", "drain 3 --remove", f"drain 3 --throttle {FAST}"):
        expect("orders" not in (said := fleet.ottla(line, code=1, user="app")), said)
    expect(assignment(current(fleet)) == assignment(before), look(fleet))
    expect("ottla." not in (said := fleet.ottla("configs --cluster --changed", user="admin")), said)
    expect("orders" in (said := fleet.ottla("balance --dry-run")), said)


def expect_stuck(fleet: Fleet, line: str, *words: str) -> None:
    """Requires that the command fails, and says this."""
    said = fleet.ottla(line, code=1)
    expect(all(word in said for word in words), said)


def await_reported(fleet: Fleet, log_bytes: int) -> None:
    """Waits until the controller knows every broker's disk, and of so many bytes on them."""
    def has_heard() -> bool:
        (line,) = (line for line in fleet.ottla("balance --status --json").splitlines() if line.startswith("{"))
        sizes = [broker["log_bytes"] for broker in json.loads(line)["brokers"]]
        return None not in sizes and sum(sizes) >= log_bytes

    until("the brokers report their disks", has_heard)


def await_empty(fleet: Fleet, broker: int) -> Layout:
    """Waits until a broker has no replica."""
    return await_layout(fleet, f"broker {broker} is empty", lambda now: not held_by(now, broker))
