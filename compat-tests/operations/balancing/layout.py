"""Where the replicas are, as Metadata tells any client, and what must hold of that during and after moves."""

import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from uuid import uuid4

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic
from fleet import Fleet, expect

from harness.waiting import LIMIT_S, until

MARKER = "marker-"
MOVES_MAX = 10  # the default of ottla.balance.moves.max
Place = tuple[str, int]


@dataclass(frozen=True)
class Partition:
    """During a move, `replicas` has the old and the new ones."""

    leader: int
    replicas: list[int]
    isr: list[int]


Layout = dict[Place, Partition]


def look(fleet: Fleet, after: str = "") -> Layout:
    """Every partition, as some broker knows it. Empty if that does not answer, or does not know the topic `after`."""
    try:
        topics = fleet.admin.list_topics(timeout=5).topics
    except KafkaException:
        return {}
    if after and after not in topics:
        return {}
    return {(name, index): Partition(partition.leader, partition.replicas, partition.isrs)
            for name, topic in topics.items() if not name.startswith(MARKER)
            for index, partition in topic.partitions.items()}


def current(fleet: Fleet) -> Layout:
    """A layout with all that the controller had decided before this call: its broker knows a topic that is newer."""
    marker = until("a broker takes a new topic", lambda: create_marker(fleet))
    layout = until("a broker knows the newest topic", lambda: look(fleet, marker))
    fleet.admin.delete_topics([marker])[marker].result(LIMIT_S)
    return layout


def create_marker(fleet: Fleet) -> str | None:
    """The name of a new topic; None if librdkafka gave the request up, because its broker has left Metadata."""
    fleet.forget_admin()  # the broker that Metadata has named as the controller may have stopped, or been removed
    marker = f"{MARKER}{uuid4()}"
    try:
        fleet.admin.create_topics([NewTopic(marker, 1, 1)])[marker].result(LIMIT_S)
    except KafkaException as failure:
        if failure.args[0].name() != "_DESTROY_BROKER":
            raise
        return None
    return marker


def await_layout(fleet: Fleet, what: str, holds: Callable[[Layout], object]) -> Layout:
    """Waits for a layout of which this holds."""
    return until(what, lambda: layout if (layout := look(fleet)) and holds(layout) else None)


def assignment(layout: Layout) -> dict[Place, list[int]]:
    """The replicas of every partition."""
    return {place: partition.replicas for place, partition in layout.items()}


def held_by(layout: Layout, broker: int) -> set[Place]:
    """The partitions with a replica on this broker."""
    return {place for place, partition in layout.items() if broker in partition.replicas}


def moving(layout: Layout, before: Layout) -> set[Place]:
    """The partitions that have more replicas than before."""
    return {place for place, partition in layout.items() if len(partition.replicas) > len(before[place].replicas)}


def is_in_sync(layout: Layout) -> bool:
    """True if every replica is in the ISR, and the preferred one leads."""
    return all(set(each.isr) == set(each.replicas) and each.leader == each.replicas[0] for each in layout.values())


def uneven(layout: Layout, brokers: Collection[int]) -> dict[str, dict[int, int]]:
    """The topics with a replica elsewhere, or whose counts on two of these brokers differ by more than one."""
    counts = {topic: Counter(dict.fromkeys(brokers, 0)) for topic, _ in layout}
    for (topic, _), partition in layout.items():
        counts[topic].update(partition.replicas)
    return {topic: dict(count) for topic, count in counts.items()
            if len(count) > len(brokers) or max(count.values()) - min(count.values()) > 1}


def expect_even(fleet: Fleet, brokers: Collection[int], before: Layout) -> Layout:
    """Requires that all moves are done now, and have left every topic even. Waits for the preferred leaders."""
    layout = current(fleet)
    changed = [place for place in before if len(layout[place].replicas) != len(before[place].replicas)]
    expect(not changed, f"another number of replicas: {[(place, layout[place]) for place in changed]}")
    expect(not uneven(layout, brokers), f"not even on {brokers}: {uneven(layout, brokers)}")
    return await_layout(fleet, "all replicas are in sync, and the preferred ones lead", is_in_sync)


class Watch:
    """What was seen of the moves. `killed` are the brokers that may be missing from an ISR."""

    def __init__(self, before: Layout) -> None:
        self.before = before
        self.killed: set[int] = set()
        self.shrunk: dict[Place, Partition] = {}
        self.looks, self.most_moves = 0, 0

    def note(self, layout: Layout) -> None:
        """Compares one layout with the first."""
        self.looks += bool(layout)
        self.most_moves = max(self.most_moves, len(moving(layout, self.before)))
        for place, partition in layout.items():
            if len({*partition.isr, *self.killed.intersection(partition.replicas)}) < len(self.before[place].isr):
                self.shrunk[place] = partition


@contextmanager
def watching(fleet: Fleet, users_moves: int = 0) -> Iterator[Watch]:
    """Looks again and again while the block runs: no ISR gets smaller, and few partitions move at a time."""
    watch, ended = Watch(current(fleet)), threading.Event()

    def run() -> None:
        # A look at thousands of partitions is work for the broker.
        while not ended.wait(max(0.02, len(watch.before) / 5000)):
            watch.note(look(fleet))

    with ThreadPoolExecutor(1) as pool:
        looking = pool.submit(run)
        try:
            yield watch
        finally:
            ended.set()
        looking.result()
    expect(watch.looks, "no broker has answered")
    expect(not watch.shrunk, f"an ISR got smaller: {watch.shrunk}")
    expect(watch.most_moves <= MOVES_MAX + users_moves, f"{watch.most_moves} moves at a time")
