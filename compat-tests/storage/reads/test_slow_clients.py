"""A slow or stalled client delays only itself. The broker may disconnect it, and it then connects again."""

import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest
from reads_kit import (MIB, SMALL_MEMORY, ReadsCluster, batch_of, fetch, fetch_fields, fetch_request, produce,
                       produce_fields, receive, response_size)

from harness.operated import ENCRYPTED
from harness.raw_client import RawClient, request
from harness.report import Report
from harness.waiting import until

ALLOWED_MS, ATTEMPTS, RECORDS = 100, 3, 2
PERIOD_S, BASELINE_S, MEASURED_S = 0.025, 1, 3
TICK_S, BACKOFF_S = 0.1, 0.5
# A delay of this length is not caused by a busy machine, and fails the test at once.
HOPELESS_S = 4
FEW_REQUESTS = {**SMALL_MEMORY, "queued.max.request.bytes": str(16 * MIB), "socket.request.max.bytes": str(16 * MIB)}
SHARE_GROUPS = {"share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
                "share.coordinator.state.topic.num.partitions": "1"}
# Names that make a request about 1 MB long.
PADDING = [f"{number:0240}" for number in range(4000)]


@dataclass
class Kind:
    """`count` clients that repeat a request. A rate is in bytes per second: 0 stalls, and None has no limit."""

    count: int
    record_bytes: int
    request: Callable[[ReadsCluster, int], bytes] = lambda *_: fetch_request("slow")
    read_rate: int | None = None
    send_rate: int | None = None
    pipelines: bool = False
    tls: bool = False
    topic: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=lambda: SMALL_MEMORY)


def large_produce(_: ReadsCluster, record_bytes: int) -> bytes:
    """The broker must receive all of it before it can tell that the batch is invalid."""
    return request("Produce", 3, **produce_fields("slow", bytes(record_bytes)))


def fetch_and_produce(_: ReadsCluster, record_bytes: int) -> bytes:
    """The Produce response is queued behind one that does not fit the socket."""
    return fetch_request("slow") + request("Produce", 3, **produce_fields("slow", batch_of(record_bytes)))


def large_metadata(_: ReadsCluster, __: int) -> bytes:
    return request("Metadata", 4, topics=[{"name": name} for name in PADDING], allow_auto_topic_creation=False)


def large_waiting_fetch(_: ReadsCluster, __: int) -> bytes:
    forgotten = [{"topic": name, "partitions": [0]} for name in PADDING]
    fields = {**fetch_fields("slow", RECORDS), "max_wait_ms": 600_000, "forgotten_topics_data": forgotten}
    return request("Fetch", 7, **fields)


def share_fetch(site: ReadsCluster, _: int) -> bytes:
    """Joins a new share group, and waits for the assignment. Returns a request that opens a share session."""
    group, epoch, client = uuid.uuid4().hex, 0, RawClient(site.connect())
    member = {"group_id": group, "member_id": group[:22]}

    def assigned_topic() -> bytes:
        nonlocal epoch
        response = client.call("ShareGroupHeartbeat", 1, **member, member_epoch=epoch, rack_id=None,
                               subscribed_topic_names=["slow"])
        if response["error_code"]:
            return b""
        epoch, assignment = response["member_epoch"], response["assignment"]
        return assignment["topic_partitions"][0]["topic_id"] if assignment and assignment["topic_partitions"] else b""

    earliest = {"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}
    client.call("IncrementalAlterConfigs", 0, validate_only=False,
                resources=[{"resource_type": 32, "resource_name": group, "configs": [earliest]}])
    client.call("FindCoordinator", 0, key=group)
    topics = [{"topic_id": until("the assignment", assigned_topic),
               "partitions": [{"partition_index": 0, "acknowledgement_batches": []}]}]
    return request("ShareFetch", 1, **member, share_session_epoch=0, max_wait_ms=500, min_bytes=1, max_bytes=MIB,
                   max_records=1, batch_size=1, topics=topics, forgotten_topics_data=[])


KINDS = {
    "readers_of_15_mb": Kind(12, 15_000_000, read_rate=1_000_000, settings={}),
    "readers_of_950_kb": Kind(110, 950_000, read_rate=100_000),
    "tls_readers_15_mb": Kind(12, 15_000_000, read_rate=1_000_000, tls=True, settings={}),
    "tls_readers_950_kb": Kind(110, 950_000, read_rate=100_000, tls=True),
    "encrypted_readers_15_mb": Kind(12, 15_000_000, read_rate=1_000_000, topic=ENCRYPTED, settings={}),
    "encrypted_readers_950_kb": Kind(110, 950_000, read_rate=100_000, topic=ENCRYPTED),
    "share_consumers": Kind(12, 5_000_000, share_fetch, read_rate=500_000, settings={**SMALL_MEMORY, **SHARE_GROUPS}),
    "stalled_readers": Kind(110, 950_000, read_rate=0),
    "slow_senders": Kind(40, 950_000, large_produce, send_rate=300_000, settings=FEW_REQUESTS),
    "stalled_senders": Kind(40, 950_000, large_produce, send_rate=0, settings=FEW_REQUESTS),
    "stalled_15_mb_senders": Kind(4, 15_000_000, large_produce, send_rate=0, settings=FEW_REQUESTS),
    "unread_produce": Kind(24, 950_000, fetch_and_produce, pipelines=True, settings=FEW_REQUESTS),
    "unread_metadata": Kind(24, 1000, large_metadata, pipelines=True, settings=FEW_REQUESTS),
    "waiting_fetches": Kind(110, 1000, large_waiting_fetch, settings=FEW_REQUESTS),
}


class Crowd:
    """The slow clients of one attempt."""

    def __init__(self, site: ReadsCluster, kind: Kind) -> None:
        self.site, self.kind, self.done = site, kind, threading.Event()
        self.links: dict[int, socket.socket] = {}
        self.largest_response = self.disconnects = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(self.kind.count) as pool:
            make = partial(self.kind.request, self.site, self.kind.record_bytes)
            # Each share consumer has a group of its own, so that all of them get records.
            is_shared = self.kind.request is share_fetch
            frames = [make() for _ in range(self.kind.count)] if is_shared else [make()] * self.kind.count
            clients = [pool.submit(self._run, number, frame) for number, frame in enumerate(frames)]
            try:
                until("the slow clients have connected", lambda: len(self.links) == self.kind.count)
                yield
            finally:
                self.done.set()
                until("the slow clients have ended", self._interrupt, lambda _: all(it.done() for it in clients))
            for client in clients:
                client.result()

    def _interrupt(self) -> None:
        for link in list(self.links.values()):
            with suppress(OSError):
                socket.socket.shutdown(link, socket.SHUT_RDWR)

    def _run(self, number: int, frame: bytes) -> None:
        # The clients start one after another, because a burst of work would delay others on any broker.
        pause_s = number * BACKOFF_S / self.kind.count
        while not self.done.wait(pause_s):
            pause_s = BACKOFF_S
            with suppress(OSError), self.site.connect(self.kind.tls, narrow=True) as link:
                self.links[number] = link
                self._exchange(link, frame)
                while not self.done.wait(BACKOFF_S if self.kind.pipelines or not self.kind.read_rate else 0):
                    self._exchange(link, frame)
            self.disconnects += not self.done.is_set()

    def _exchange(self, link: socket.socket, frame: bytes) -> None:
        if self.kind.send_rate == 0:
            link.sendall(memoryview(frame)[:-1000])
            response_size(link)  # waits until the connection is closed
        for start, end in self._paced(len(frame), self.kind.send_rate):
            link.sendall(memoryview(frame)[start:end])
        if self.kind.pipelines:
            return
        size = response_size(link)
        self.largest_response = max(self.largest_response, size)
        if self.kind.read_rate == 0:
            self.done.wait()
        for start, end in self._paced(size, self.kind.read_rate):
            if len(receive(link, end - start)) < end - start:
                raise ConnectionResetError

    def _paced(self, size: int, rate: int | None) -> Iterator[tuple[int, int]]:
        step = int(rate * TICK_S) if rate else size
        for start in range(0, size, step):
            if self.done.wait(TICK_S if rate else 0):
                return
            yield start, min(start + step, size)


def p99_ms(client: RawClient, batches: list[bytes], seconds: float) -> int:
    """Produces and consumes at a fixed rate. A round counts with its slowest request."""
    def timed(call: Callable[[], object]) -> float:
        began = time.monotonic()
        call()
        return time.monotonic() - began

    def write(batch: bytes) -> None:
        offsets.append(produce(client, "victim", batch))

    def read(index: int) -> None:
        assert fetch(client, "victim", offsets[index])["records"], "the fetch has no records"

    offsets, samples, end = [0], [], time.monotonic() + seconds
    calls = [call for batch in batches for call in (partial(write, batch), partial(read, -1))] + [partial(read, 0)]
    while (began := time.monotonic()) < end:
        slowest = max(map(timed, calls))
        # A long delay also counts for the rounds that should have started meanwhile (coordinated omission).
        samples += [slowest - missed * PERIOD_S for missed in range(int(slowest / PERIOD_S) + 1)]
        time.sleep(max(0, began + PERIOD_S - time.monotonic()))
    return round(sorted(samples)[int(0.99 * (len(samples) - 1))] * 1000)


@pytest.mark.parametrize("name", KINDS)
def test_p99_beside(work: Path, report: Report, name: str) -> None:
    kind, batches = KINDS[name], [batch_of(30_000), batch_of(500_000)]
    with ReadsCluster(work, kind.settings) as site:
        site.create("slow", kind.topic)
        site.create("victim")
        site.fill("slow", RECORDS, kind.record_bytes)
        link = site.connect(kind.tls)
        link.settimeout(HOPELESS_S)
        victim, attempts = RawClient(link), []
        # A busy machine spoils some attempts. Each has new slow clients, so a fault of the broker spoils all.
        for _ in range(ATTEMPTS):
            alone, crowd = p99_ms(victim, batches, BASELINE_S), Crowd(site, kind)
            with crowd.running():
                try:
                    beside = p99_ms(victim, batches, MEASURED_S)
                except TimeoutError:
                    pytest.fail(f"a request took more than {HOPELESS_S} s; the p99 alone is {alone} ms", pytrace=False)
            report.figure(f"p99-{name}", beside, f"ms ({alone} ms alone, {crowd.disconnects} disconnects)")
            assert kind.read_rate is None or crowd.largest_response > kind.record_bytes, "no slow client got records"
            attempts.append((alone, beside))
            if beside <= alone + ALLOWED_MS:
                return
        pytest.fail(f"p99 in ms, alone and beside the slow clients: {attempts}")
