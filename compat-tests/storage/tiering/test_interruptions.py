"""Bugs that other brokers had when uploads, deletions or starts were interrupted. Each case names its reports."""

import shutil
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from bed import EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, OUT_OF_RANGE, TIERED, Bed, tiered
from harness.buckets import SLOW_DOWN, Fault, Request
from harness.cluster import Node
from harness.report import log
from harness.waiting import LIMIT_S, until

LAG = "kafka_server_brokertopicmetrics_remotecopylagbytes"
PUT_TIMEOUT_S = 16
COPY_ERRORS = "kafka_server_brokertopicmetrics_remotecopyerrors_total"


class Gate:
    """Holds the next request of a kind for a pack, until it is opened."""

    def __init__(self, bed: Bed, method: str, topic: str, then: Fault = None) -> None:
        self.bed, self.method, self.mark, self.then = bed, method, f"<{topic}>".encode(), then
        self.first, self.reached, self.opened = threading.Lock(), threading.Event(), threading.Event()
        self.path = ""
        bed.proxy.fault = self.decide

    def decide(self, request: Request) -> Fault:
        """In the proxy's thread."""
        is_meant = request.is_for(self.method) and (self.method != "PUT" or self.mark in request.body)
        if not is_meant or not self.first.acquire(blocking=False):
            return None
        self.path = request.path
        self.reached.set()
        self.opened.wait()
        return self.then

    def await_request(self) -> None:
        """Waits until a request is held."""
        assert self.reached.wait(LIMIT_S), f"no {self.method} of a pack"

    def open(self) -> None:
        """Lets the request go, and waits until the store has it, if it is to get there."""
        self.opened.set()
        if self.then in (None, "lost"):
            until("the late request is carried out", lambda: (self.method, self.path) in self.bed.proxy.done)


def assert_nothing_leaks(bed: Bed, topic: str) -> None:
    """No object was changed, and all records leave the bucket with their topic. A retry repeats the same bytes."""
    puts = Counter(path for path, _ in list(bed.proxy.written) if "/packs/" in path)
    assert max(puts.values()) == 1, f"written with different contents: {puts.most_common(1)}"
    bed.delete(topic)
    bed.await_gone(topic)


def test_retention_bytes_just_above_the_size(work: Path) -> None:
    """KAFKA-20732: a new leader counted what is in both tiers twice, and deleted it in both."""
    with tiered(work, "folder", 3) as bed:
        bed.create("t", {**TIERED, "local.retention.bytes": "1500000"})
        bed.write("t")
        bed.await_uploaded("t")
        size = int(until("a size", lambda: bed.metric("kafka_server_brokertopicmetrics_remotelogsizebytes")))
        assert 2_000_000 < size < 2_200_000, size
        bed.alter("t", {"retention.bytes": str(size + 1)})
        for node in (*bed.nodes[1:], bed.nodes[0]):
            bed.lead("t", node)
            bed.await_rounds()
            assert bed.offset("t", EARLIEST) == 0
        bed.restart()
        bed.await_rounds()
        bed.check("t")


def change_leader(bed: Bed) -> None:
    """The next node leads."""
    bed.lead("t", bed.nodes[bed.leader("t").number % len(bed.nodes)])


def change_directory(bed: Bed) -> None:
    """The leader moves the log to its other directory."""
    node = bed.leader("t")

    def places() -> list[str]:
        results = bed.call("DescribeLogDirs", 1, node, topics=[{"topic": "t", "partitions": [0]}])["results"]
        return [one["log_dir"] for one in results if any(topic["partitions"] for topic in one["topics"])]

    (other,) = set(node.settings["log.dirs"].split(",")) - set(places())
    bed.call("AlterReplicaLogDirs", 1, node, dirs=[{"path": other, "topics": [{"name": "t", "partitions": [0]}]}])
    until("the log has moved", lambda: places() == [other])


def test_interrupted_between_any_two_steps(work: Path) -> None:
    """KAFKA-15351, 15352, 16711, 16890, 16511, 17062: log starts fell, and objects leaked."""
    interruptions: list[Callable[[Bed], None]] = [change_leader, change_directory, Bed.restart]
    with tiered(work, size=3, starts=False) as bed:
        for node in bed.nodes:
            node.settings["log.dirs"] = f"{node.data}/a,{node.data}/b"
        bed.cluster.start()
        bed.fill("t")
        # The request never arrives, or it does and its answer is lost, or it is answered late.
        for interrupt, then in ((one, then) for one in interruptions for then in ("away", "lost", None)):
            log(f"{interrupt.__name__}, {then}")
            for method in ("PUT", "DELETE"):
                gate = Gate(bed, method, "t", then)
                if method == "PUT":
                    bed.write("t", 1000)
                else:
                    bed.delete_records("t", bed.books["t", 0][-990].offset)
                gate.await_request()
                interrupt(bed)
                gate.open()
                assert bed.offset("t", EARLIEST) == bed.books["t", 0][0].offset
                bed.await_tiered("t")
            bed.check("t")
        assert_nothing_leaks(bed, "t")


def test_put_never_returns_and_bucket_is_away(work: Path) -> None:
    """Aiven's plugin #820 and #596, KAFKA-19530: uploads stopped for good, and no metric said so."""
    with tiered(work) as bed:
        bed.fill("t")
        gate = Gate(bed, "PUT", "t", "away")
        bed.write("t", 500)
        gate.await_request()
        until("lag", lambda: bed.metric(LAG) >= 500_000)
        until("an alarm about the lag", lambda: bed.has("tier_uploads_lag"))
        bed.await_tiered("t")
        gate.open()
        faults: list[Fault] = ["away", SLOW_DOWN]
        for fault in faults:
            def spoil(_: Request, fault: Fault = fault) -> Fault:
                return fault

            bed.proxy.fault, end = spoil, bed.offset("t", LATEST_TIERED) + 1
            errors = bed.metric(COPY_ERRORS)
            bed.write("t", 1000)
            until("an alarm", lambda: bed.has("tier_fails") and bed.metric(LAG) >= 1_000_000)
            until("an upload fails after its retries", lambda: bed.metric(COPY_ERRORS) > errors)  # noqa: B023
            assert bed.offset("t", EARLIEST_LOCAL) <= end
            bed.check("t", end)
            bed.proxy.heal()
            bed.await_tiered("t")
            until("the alarms end", lambda: not (bed.has("tier_fails") or bed.has("tier_uploads_lag")))
        assert bed.metric(LAG) == 0
        bed.check("t")
        assert_nothing_leaks(bed, "t")


def test_slow_start_without_the_manifest(work: Path) -> None:
    """KAFKA-19425, 19523: a node that did not know the tier yet answered as if there were none."""
    def watch(node: Node) -> None:
        while not has_ended.wait(0.005):
            try:
                fetched, first = bed.fetch("t", 0, node), bed.ask_offset("t", EARLIEST, node)
            except OSError:
                continue
            answers.append((fetched["error_code"], 0 if first.error else first.offset))

    answers: list[tuple[int, int]] = []
    has_ended = threading.Event()
    with tiered(work, size=3) as bed:
        bed.fill("t")
        bed.cluster.kill()
        bed.proxy.fault = lambda _: "away"
        for node in bed.nodes:
            threading.Thread(target=watch, args=(node,), daemon=True).start()
        # The leader is alone at first, without a quorum that could tell it the newest manifest.
        alone = threading.Thread(target=bed.nodes[0].start)
        alone.start()
        time.sleep(2)
        bed.cluster.start_missing()
        alone.join()
        bed.await_in_sync("t")
        bed.replace(bed.nodes[2])
        bed.write("t", 100)
        with bed.reading("t") as reader:
            until("a fetch fails", lambda: reader.poll() or bed.metric("ottla_tier_failed_requests_total") > 5)
            bed.proxy.heal()
        has_ended.set()
        assert answers and not [one for one in answers if one[0] == OUT_OF_RANGE or one[1] != 0], set(answers)


def test_paused_uploader_wakes_after_its_successor(work: Path) -> None:
    """kafka-connect-storage-cloud#800: it overwrote its successor's object."""
    with tiered(work, size=3) as bed:
        bed.fill("t")
        sleeper, gate = bed.leader("t"), Gate(bed, "PUT", "t")
        bed.write("t", 500)
        gate.await_request()
        sleeper.signal(signal.SIGSTOP)
        bed.paused.append(sleeper)
        wakes = time.monotonic() + PUT_TIMEOUT_S + 1
        bed.leader("t")
        bed.write("t")
        bed.await_tiered("t")
        # Its pack has been given up and deleted by now, and only then arrives.
        until("its pack is deleted", lambda: ("DELETE", gate.path) in bed.proxy.done)
        gate.open()
        # Its own deadline has passed, so it never hears that the PUT was carried out.
        time.sleep(max(0, wakes - time.monotonic()))
        sleeper.signal(signal.SIGCONT)
        bed.paused.clear()
        bed.lead("t", sleeper)
        bed.write("t", 500)
        bed.await_tiered("t")
        bed.check("t")
        assert_nothing_leaks(bed, "t")


def test_topic_made_again_under_its_name(work: Path) -> None:
    """redpanda#4466. An upload of the old topic is still on its way."""
    with tiered(work) as bed:
        bed.fill("t")
        bed.check("t")
        gate = Gate(bed, "PUT", "t")
        bed.write("t", 100)
        gate.await_request()
        old = {*bed.packs_with("t"), gate.path.split("/", 3)[3]}
        bed.delete("t")
        bed.create("t")
        assert (bed.offset("t", EARLIEST), bed.offset("t", LATEST_TIERED)) == (0, -1)
        gate.open()
        bed.write("t")
        bed.await_tiered("t")
        until("the old objects go", lambda: not old & set(bed.packs_with("t")))
        bed.check("t")


def test_second_cluster_on_the_prefix(work: Path) -> None:
    """redpanda#4466. A clone of the machine deletes its topic, and the first cluster must not lose it."""
    with tiered(work, "folder") as bed:
        bed.fill("t")
        bed.cluster.stop()
        clone = Bed(work / "clone", bed.store, bed.proxy, 1, bed.store.settings())
        shutil.copytree(bed.nodes[0].data, clone.nodes[0].data, ignore=shutil.ignore_patterns("*.sock"))
        bed.cluster.start()
        bed.await_rounds()
        with clone.cluster:
            until("an alarm", lambda: clone.has("tier_other_owner"))
            clone.delete("t")
            clone.create("u")
            clone.write("u")
            for _round in range(3):
                bed.await_rounds()
            clone.await_said("ottla.tier.take.over")
            assert not bed.packs_with("u") and not bed.has("tier_other_owner")
            clone.check("u")
        bed.restart()
        bed.check("t")
