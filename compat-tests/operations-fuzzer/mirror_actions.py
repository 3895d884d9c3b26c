"""Actions with a second cluster: a mirror starts, pauses, stops in part, is tried again, fails over and fails back.

They use topics of their own, which move between the two clusters while the other actions disturb the first one.

Invariant: after a stop that exits with 0, both clusters have the same records and group offsets. After a failback,
every acknowledged record is in the live cluster, in a saved file, or erased.
"""

import itertools
import json
import re
from collections.abc import Iterable
from random import Random

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from deployment import Deployment, Need
from failures import LIMIT_S, NotYet, Violation, eventually, require
from harness.cluster import Cluster
from model import PARTITIONS
from side import GROUP, Contents, Side
from state_books import secure
from workload import SETTINGS as CLIENT

PATTERN, KEYS = "mirrored-.*", 4


class Pair:
    """`books` has what clients were told at `live`, and `other` copies it unless `stale` is set."""

    def __init__(self, first: Deployment) -> None:
        (first.work / "second").mkdir()
        second = Cluster(first.work / "second", len(first.voting), first.settings)
        for node in second.nodes if Need.STATE in first.needs else ():
            secure(node)
        first.cleanup.callback(second.kill)
        second.start()
        self.work, self.live, self.other = first.work, first.side, Side(second)
        first.sides.append(self.other)
        first.on_incomplete_mirror = self._follow_description
        self.books: dict[str, Contents] = {}
        self.serials = itertools.count()
        self.stopped: set[str] = set()
        self.paused: set[str] = set()
        # After a failover, the values that `other` has acknowledged and `live` never got.
        self.stale: set[bytes] | None = None
        # The partitions whose first commit a forced cutover has left behind. A failback keeps such an offset.
        self.stale_commits: set[tuple[str, int]] = set()

    def define(self) -> None:
        if not self.other.has_mirror:
            file = self.work / "mirror.properties"
            file.write_text(f"bootstrap.servers={self.live.cluster.bootstrap}\ntopics.include={PATTERN}\n")
            self.other.order("--create", "--mirror-config", file)
            self.other.has_mirror = True

    def write(self, topics: Iterable[str], chance: Random) -> None:
        """Adds records at the live cluster, and commits their end for the group."""
        settings = {**CLIENT, "bootstrap.servers": self.live.cluster.bootstrap}
        producer = Producer({**settings, "enable.idempotence": True, "linger.ms": 1})
        ends: dict[tuple[str, int], int] = {}
        failures = []

        def on_delivery(error, message):  # type: ignore[no-untyped-def]
            if error:
                return failures.append(error)
            self.books[message.topic()][message.partition(), message.offset()] = (message.key(), message.value())
            ends[message.topic(), message.partition()] = message.offset() + 1

        for topic in topics:
            producer.list_topics(topic, LIMIT_S)
            for _ in range(chance.choice([1, 5, 50])):
                producer.produce(topic, b"value-%d" % next(self.serials), b"key-%d" % chance.randrange(KEYS),
                                 chance.randrange(PARTITIONS), on_delivery=on_delivery)
        if producer.flush(LIMIT_S) or failures:
            raise Violation("unserved", f"the live cluster takes no records: {failures[:1]}")
        consumer = Consumer({**settings, "group.id": GROUP})

        def commit() -> None:
            try:
                consumer.commit(offsets=[TopicPartition(*at, end) for at, end in ends.items()], asynchronous=False)
            except KafkaException as error:
                raise NotYet(str(error)) from None

        if ends:
            eventually("unserved", commit)
        consumer.close()

    def stop(self, *words: object, kill: Random | None = None) -> None:
        """Cuts over. As the manual says, the operator removes each difference in access that the command names."""
        kills = iter([kill])

        def run() -> None:
            command = ("cluster-mirrors", "--mirror", "other", *words, "--timeout", "4s")
            code, said = self.other.attempt(*command, kill=next(kills, None))
            if code != 0:
                self._remove_differences(said)
            require(code == 0, f"{words}: exit code {code}: {said}")

        eventually("command", run)

    def _follow_description(self) -> None:
        """A standby is rightly unhealthy while it differs in access or protection. Only an operator can end that."""
        self._remove_differences(self.other.attempt("cluster-mirrors", "--mirror", "other", "--describe")[1])

    def _remove_differences(self, said: str) -> None:
        for side in (side for side in (self.live, self.other) if side.reader.addresses()):
            for user in set(re.findall(r"\b(alice|bob|root)\b", said)):
                side.delete_user(user)
            for principal in set(re.findall(r"User:reader-\d+", said)):
                side.delete_grant(principal)
        if "deletion protection" in said:
            self.other.protect()

    def require_equal(self, topics: Iterable[str]) -> None:
        """Right after a stop, without waiting for the copy."""
        for topic in topics:
            for side in (self.live, self.other):
                if (found := side.contents(topic)) != self.books[topic]:
                    differing = sorted(found.items() ^ self.books[topic].items())
                    raise Violation("stop-lost-data", f"{topic} differs after a stop that succeeded: {differing[:3]}")
            ours, theirs = self.other.offsets(topic), self.live.offsets(topic)
            compared = [index for index, at in enumerate(theirs) if at >= 0 or (topic, index) not in self.stale_commits]
            if any(ours[index] != theirs[index] for index in compared):
                raise Violation("stop-lost-data", f"{topic}: the group is at {ours} in the copy, not at {theirs}")

    def running(self) -> list[str]:
        return sorted(self.books.keys() - self.stopped)


def pair_of(cluster: Deployment, chance: Random) -> Pair:
    """The two clusters, with a mirror that runs."""
    if not isinstance(cluster.pair, Pair):
        cluster.pair = Pair(cluster)
        _add_topics(cluster.pair, 2, chance)
    if cluster.pair.stale is not None:
        _fail_back(cluster.pair, chance)
    return cluster.pair


def start(cluster: Deployment, chance: Random) -> str:
    """The source gets a further topic."""
    pair = pair_of(cluster, chance)
    _add_topics(pair, 1, chance)
    return f"{len(pair.books)} topics"


def pause(cluster: Deployment, chance: Random) -> str:
    """A topic is paused, or resumed. The pause outlasts the step."""
    pair = pair_of(cluster, chance)
    topic = chance.choice(pair.running())
    pair.paused ^= {topic}
    pair.other.order("--pause" if topic in pair.paused else "--resume", "--topics", topic)
    pair.write(pair.running(), chance)
    return f"{topic}; paused are {sorted(pair.paused)}"


def stop_one(cluster: Deployment, chance: Random) -> str | None:
    pair = pair_of(cluster, chance)
    if len(pair.running()) < 2:
        return None
    pair.write(pair.running(), chance)
    topic = chance.choice(pair.running())
    pair.stop("--stop", "--topics", topic, kill=chance)
    pair.stopped.add(topic)
    pair.paused.discard(topic)
    pair.require_equal([topic])
    return topic


def retry(cluster: Deployment, chance: Random) -> str | None:
    """The application of a stopped topic goes back to the source, and the topic is copied a second time."""
    pair = pair_of(cluster, chance)
    return copy_again(pair, chance) if pair.stopped else None


def fail_over(cluster: Deployment, chance: Random, *, may_force: bool = True) -> str:
    """By a stop of everything, or by force while the source is dead. The next action on the mirror fails back."""
    pair = pair_of(cluster, chance)
    if pair.stopped:
        copy_again(pair, chance)
    if chance.random() < 0.5:
        pair.other.order("--pause", "--topics", chance.choice(pair.running()))
    pair.write(pair.books, chance)
    before = {value for book in pair.books.values() for _, value in book.values()}
    if is_forced := may_force and chance.random() < 0.7:
        pair.live.cluster.kill()
        pair.other.order("--stop", "--force", "--timeout", "30s", kill=chance)
        for topic, book in pair.books.items():
            pair.books[topic] = pair.other.contents(topic)
            if not pair.books[topic].items() <= book.items():
                raise Violation("stop-lost-data", f"the copy of {topic} has records that its source never had")
        pair.live.cluster.start_missing()
        for topic in pair.books:
            offsets = enumerate(zip(pair.live.offsets(topic), pair.other.offsets(topic), strict=True))
            pair.stale_commits |= {(topic, index) for index, (old, new) in offsets if new < 0 <= old}
    else:
        pair.stop("--stop", kill=chance)
        pair.require_equal(pair.books)
    pair.stale = before - {value for book in pair.books.values() for _, value in book.values()}
    pair.other.estate.books.take_over(pair.live.estate.books, is_complete=not is_forced)
    pair.live, pair.other, pair.paused = pair.other, pair.live, set()
    cluster.live = pair.live
    pair.write(pair.books, chance)
    return f"{'by force' if is_forced else 'with all records'}; {len(pair.stale)} records stay behind"


def fail_back(cluster: Deployment, chance: Random) -> str | None:
    is_due = isinstance(cluster.pair, Pair) and cluster.pair.stale is not None
    return f"{len(pair_of(cluster, chance).books)} topics" if is_due else None


def _add_topics(pair: Pair, count: int, chance: Random) -> None:
    for _ in range(count):
        topic = f"mirrored-{len(pair.books)}"
        pair.live.must("topics", "create", topic, f"--partitions={PARTITIONS}", "--if-not-exists")
        pair.books[topic] = {}
        pair.write([topic], chance)
        pair.define()
        pair.other.order("--start", "--topics", PATTERN if len(pair.books) == 1 else topic)


def copy_again(pair: Pair, chance: Random) -> str:
    topics, pair.stopped, pair.paused = sorted(pair.stopped), set(), set()
    pair.write(topics, chance)
    deleted_first = chance.random() < 0.5
    pair.other.unprotect()
    for topic in topics if deleted_first else ():
        pair.other.must("topics", "delete", topic, "--yes")
    code, said = pair.other.attempt("cluster-mirrors", "--mirror", "other", "--stop", "--timeout", "2s")
    if code == 0:
        raise Violation("stop-lost-data", f"a stop succeeds without the new records of {topics}: {said}")
    pair.other.order("--resume")
    for topic in () if deleted_first else topics:
        pair.other.must("topics", "delete", topic, "--yes")
    pair.other.order("--start", "--topics", PATTERN)
    return " ".join(topics)


def _fail_back(pair: Pair, chance: Random) -> None:
    """Sometimes a key is erased first, which must then be neither in the former cluster nor in a file."""
    stale, pair.stale = pair.stale or set(), None
    erased: set[bytes] = set()
    if chance.random() < 0.5:
        topic, key = chance.choice(sorted(pair.books)), b"key-%d" % chance.randrange(KEYS)
        pair.live.erase(topic, key)
        erased = {value for of_key, value in pair.other.contents(topic).values() if of_key == key}
        pair.books[topic] = {at: record for at, record in pair.books[topic].items() if record[0] != key}
    pair.define()
    folder, kills = pair.work / f"saved-{next(pair.serials)}", iter([chance])
    folder.mkdir()

    def run() -> None:
        words = ("--failback", "--save", folder / f"{next(pair.serials)}.jsonl", "--timeout", "30s")
        code, said = pair.other.attempt("cluster-mirrors", "--mirror", "other", *words, kill=next(kills, None))
        require(code == 0, said)

    eventually("command", run)
    lines = [line for file in folder.glob("*.jsonl") for line in file.read_text().splitlines()]
    saved = {json.loads(line)["value"].encode() for line in lines}
    if lost := stale - saved - erased:
        raise Violation("failback-lost-data", f"{len(lost)} diverged records are not saved: {sorted(lost)[:3]}")
    if saved & erased:
        raise Violation("erased-record", f"the failback has saved {sorted(saved & erased)[:3]}")
    for topic, book in pair.books.items():
        await_copy(pair.other, topic, book, "failback-lost-data")


def await_copy(side: Side, topic: str, book: Contents, kind: str) -> None:
    eventually(kind, lambda: require(side.contents(topic) == book, f"the copy of {topic} differs"))
