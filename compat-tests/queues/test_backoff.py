"""The back-off of share groups, with librdkafka's share consumer."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from delayed import create, produce, record

from harness import admin_requests
from harness.gauges import metrics
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site


class Worker:
    """Accepts the records that `succeeds`, and releases the others."""

    def __init__(self, consumer: Any, succeeds: Callable[[int], bool]) -> None:
        self.consumer, self.succeeds = consumer, succeeds
        self.accepted: set[int] = set()
        self.failures: list[tuple[int, float]] = []

    def work(self) -> int:
        """Returns the number of accepted records."""
        for message in self.consumer.poll(0.01):
            if is_done := self.succeeds(message.offset()):
                self.accepted.add(message.offset())
            else:
                self.failures.append((message.offset(), time.monotonic()))
            self.consumer.acknowledge(message, AcknowledgeType.ACCEPT if is_done else AcknowledgeType.RELEASE)
        self.consumer.commit_async()
        return len(self.accepted)

    def work_until(self, is_done: Callable[[], bool], limit_s: float = LIMIT_S) -> None:
        deadline = time.monotonic() + limit_s
        while not is_done():
            self.work()
            assert time.monotonic() < deadline, f"{len(self.accepted)} accepted, {len(self.failures)} released"


@contextmanager
def worker(site: Site, succeeds: Callable[[int], bool], *settings: str) -> Iterator[Worker]:
    """A member of the group `workers`, which has these settings, on the new topic `jobs`."""
    create(site, "jobs")
    site.ottla("configs", "set", "--group", "workers", "share.auto.offset.reset=earliest", *settings)
    with joined(site, succeeds) as member:
        yield member


@contextmanager
def joined(site: Site, succeeds: Callable[[int], bool]) -> Iterator[Worker]:
    """A further member of that group."""
    options = {"group.id": "workers", "share.acknowledgement.mode": "explicit", "log_level": 0}
    with closing(ShareConsumer({**site.kafka(), **options})) as consumer:
        consumer.subscribe(["jobs"])
        yield Worker(consumer, succeeds)


def retries(site: Site) -> Any:
    return json.loads(site.ottla("groups", "describe", "workers", "--json"))["retries"]


def test_an_outage_discards_nothing(site: Site, report: Report) -> None:
    """100 records a second for ten seconds, during which every record fails."""
    ends = [0.0]
    with worker(site, lambda _: time.monotonic() > ends[0], "ottla.share.backoff.ms=1000") as member:
        assert produce(site, [record("ready")], "jobs") == []
        member.work_until(lambda: len(member.accepted) == 1)
        producer, began = Producer({**site.kafka(), "log_level": 0}), time.monotonic()
        ends[0] = began + 10
        for number in range(1000):
            producer.produce("jobs", "job")
            member.work_until(lambda: time.monotonic() >= began + number / 100)  # noqa: B023
        member.work_until(lambda: len(member.accepted) == 1001)
        report.figure("outage_releases", len(member.failures), "records")
    assert retries(site)["discarded"] == 0


def test_records_pass_one_that_keeps_failing(site: Site) -> None:
    admin_requests.alter_cluster(site.bootstrap, {"ottla.share.backoff.ms": "600000"})
    with worker(site, lambda offset: offset != 0) as member:
        assert produce(site, (record(number) for number in range(100_001)), "jobs") == []
        member.work_until(lambda: len(member.accepted) == 100_000, 3 * LIMIT_S)
        assert len(member.failures) == 1 and retries(site)["waiting"] == 1
        assert "1 record waiting for a retry" in site.ottla("groups", "describe", "workers")
        assert metrics(site.node())["ottla_share_waiting_records"] == 1
        until("the acknowledgements are stored", lambda: (member.work(), site.ottla("groups", "--json"))[1],
              lambda listed: '"offsets":1,' in listed.replace(" ", ""))
        site.node().kill()
        site.node().start()
        assert produce(site, [record("after the restart")], "jobs") == []
        member.work_until(lambda: len(member.accepted) == 100_001)
        assert len(member.failures) == 1 and retries(site)["waiting"] == 1


def test_a_wait_outlasts_the_members(site: Site) -> None:
    """Each worker leaves after three quarters of the back-off at most, and the group is empty in between."""
    with worker(site, lambda _: False, "ottla.share.backoff.ms=8000") as first:
        assert produce(site, [record("fails once")], "jobs") == []
        first.work_until(lambda: bool(first.failures))
        until("the wait", lambda: (first.work(), retries(site)["waiting"])[1] == 1)
    for _worker in range(4):
        with joined(site, lambda _: True) as member:
            leaves_at = time.monotonic() + 6
            member.work_until(lambda: bool(member.accepted) or time.monotonic() > leaves_at)  # noqa: B023
        if member.accepted:
            break
    assert member.accepted and time.monotonic() - first.failures[0][1] >= 8


def test_discarded_records_are_reported(site: Site) -> None:
    with worker(site, lambda _: False, "ottla.share.backoff.ms=100", "ottla.share.backoff.max.ms=400") as member:
        assert produce(site, [record("poison")], "jobs") == []
        member.work_until(lambda: len(member.failures) == 5)
        times = [at for _, at in member.failures]
        assert all(later - earlier >= wait for earlier, later, wait in zip(times, times[1:], (0.1, 0.2, 0.4, 0.4)))
        until("the record is discarded", lambda: (member.work(), retries(site)["discarded"])[1] == 1)
    described = site.ottla("groups", "describe", "workers")
    assert "discarded 1 record that reached share.delivery.count.limit" in described
    assert "discarded 1 record" in site.web("console").get("/groups/group?id=workers").body.decode()
    assert metrics(site.node())["ottla_share_discarded_records_total"] == 1
    assert "ottla.share.backoff.ms" in site.node().log_tail()
