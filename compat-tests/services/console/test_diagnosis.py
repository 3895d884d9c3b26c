"""The diagnosis of a hot key, a stuck partition and a failing queue, in the console and in `ottla groups describe`."""

import shlex
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AclBinding
from harness.site_groups import fill
from harness.waiting import LIMIT_S, until
from playwright.sync_api import expect
from stage import MARKUP, WIDE, Tab, site

PHONE = {"width": 390, "height": 844}
STEP_S = 0.2


@contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    """Runs a step of a workload again and again, in another thread."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(STEP_S):
            step()

    with ThreadPoolExecutor(1) as threads:
        running = threads.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            running.result()


def member(stack: ExitStack, group: str, topic: str, name: str) -> Any:
    options = {"group.id": group, "client.id": name, "group.protocol": "consumer", "auto.offset.reset": "earliest",
               "enable.auto.commit": False, "log_level": 0}
    consumer = stack.enter_context(closing(Consumer({**site().kafka(), **options})))
    consumer.subscribe([topic])
    return consumer


def diagnosis(group: str, text: str) -> str:
    """What `describe` prints, once it has this text."""
    until(f"the group {group}", lambda: group in site().ottla("groups"))
    return until(text, lambda: site().ottla("groups", "describe", group, user="reader"), lambda it: text in it)


def assert_fits_a_phone(tab: Tab, group: str, lag: str, problem: str) -> None:
    """The list shows the group's lag and its diagnosis without scrolling."""
    tab.page.set_viewport_size(PHONE)
    tab.go(f"groups?q={group}")
    for text in (lag, problem):
        expect(tab.row(group).get_by_text(text, exact=True).first).to_be_in_viewport(ratio=1)
    tab.page.set_viewport_size(WIDE)
    tab.audit(f"groups-{problem.replace(' ', '-')}")


def test_a_hot_key_with_idle_consumers() -> None:
    """Six consumers read four partitions, and one key has 70 % of the records."""
    fill(site(), "hot-clicks", 4, 0)
    producer = Producer({**site().kafka(), "log_level": 0})
    with ExitStack() as stack:
        consumers = [member(stack, "hot-group", "hot-clicks", f"worker-{number}") for number in range(6)]

        def step() -> None:
            # A lag of a few seconds counts as steady, so the records are older.
            written_ms = int(time.time() * 1000) - 16_000
            for number in range(20):
                key, partition = (MARKUP, 2) if number < 14 else (f"key-{number}", number % 4)
                producer.produce("hot-clicks", b"x", key, partition, timestamp=written_ms)
            producer.flush(LIMIT_S)
            for consumer in consumers:
                if records := consumer.consume(3, 0):
                    consumer.commit(records[-1], asynchronous=True)

        stack.enter_context(repeating(step))
        shown = diagnosis("hot-group", "2 of 6 members are idle")
        owner = next(line.split()[-1] for line in shown.splitlines() if line.split()[:2] == ["hot-clicks", "2"])
        expected = ("Partition hot-clicks-2 is", f"assigned to {owner} at 127.", f'The key "{MARKUP}" is hot')
        assert all(text in shown for text in expected) and "Add consumers" not in shown, shown
        with Tab("reader") as tab:
            tab.go("groups/group?id=hot-group")
            tab.shows(*expected, "More consumers will not help")
            tab.audit("group-hot-key")
        denial = [AclBinding("TOPIC", "hot-clicks", "LITERAL", "User:reader", "*", "READ", "DENY")]
        for created in site().admin().create_acls(denial).values():
            created.result(LIMIT_S)
        assert MARKUP not in diagnosis("hot-group", "you need Read permission")


def test_one_stuck_partition_among_moving_ones() -> None:
    group = "stuck-order-fulfilment-service-production-eu-west-1"
    fill(site(), "stuck-parcels", 6)
    producer = Producer({**site().kafka(), "log_level": 0})
    with ExitStack() as stack, Tab("reader") as tab:
        consumer = member(stack, group, "stuck-parcels", "shipping")

        def step() -> None:
            records = consumer.consume(100, 0)
            ends = {it.partition(): it.offset() + 1 for it in records if it.partition() != 3 or it.offset() < 4}
            if ends:
                consumer.commit(offsets=[TopicPartition("stuck-parcels", *end) for end in ends.items()])
            for partition in (0, 1, 2, 4, 5):
                producer.produce("stuck-parcels", b"x", partition=partition)
            producer.flush(LIMIT_S)

        stuck = "stalled in 1 of 6 partitions: stuck-parcels-3 is stuck at offset 4"
        with repeating(step):
            shown = diagnosis(group, stuck)
        assert "assigned to shipping at 127." in shown and "not advancing" not in shown, shown
        read = next(shlex.split(line)[1:] for line in shown.splitlines() if line.startswith("  ottla consume"))
        assert '"offset":4' in site().ottla(*read, "--json")
        moving = [TopicPartition("stuck-parcels", partition) for partition in (0, 1, 2, 4, 5)]
        for partition in moving:
            partition.offset = consumer.get_watermark_offsets(partition)[1]
        consumer.commit(offsets=moving, asynchronous=False)
        assert_fits_a_phone(tab, group, "6", "stalled")
        tab.go("")
        tab.shows("stalled group", f"{group}: 6 offsets behind")
        tab.audit("overview-stalled")
        tab.press(group)
        tab.shows(stuck, "The group keeps up in 5 partitions")
        tab.audit("group-stuck")
        tab.press("View the records from offset 4")
        expect(tab.page.locator("tr.record").first.get_by_role("link", name="4", exact=True)).to_be_visible()


def test_a_queue_that_loses_its_dead_letters() -> None:
    fill(site(), "failing-jobs", 1)
    site().ottla("configs", "set", "--group", "failing-queue", "share.auto.offset.reset=earliest",
                 "errors.deadletterqueue.topic.name=dlq.failing-typo")
    options = {"group.id": "failing-queue", "share.acknowledgement.mode": "explicit", "log_level": 0}
    with closing(ShareConsumer({**site().kafka(), **options})) as consumer:
        consumer.subscribe(["failing-jobs"])
        rejected = 0
        while rejected < 10:
            for message in until("jobs", lambda: list(consumer.poll(0.1))):
                consumer.acknowledge(message, AcknowledgeType.REJECT)
                rejected += 1
            consumer.commit_sync()
    with Tab("reader") as tab:
        tab.go("")
        tab.shows("failing-queue: dead letters failing")
        tab.press("failing-queue")
        tab.shows("10 records could not be written to the dead-letter topic dlq.failing-typo", "does not exist",
                  "ottla topics create dlq.failing-typo", "failing-jobs-0 at offsets 0 to 9")
        tab.audit("group-dead-letters")
        assert_fits_a_phone(tab, "failing-queue", "0", "dead letters failing")
    assert "failing-queue" not in site().web("console", user="nobody").get("/").body.decode()
    diagnosis("failing-queue", "share group, Empty")
    site().ottla("groups", "delete", "failing-queue", "--yes")
