"""The incident of a consumer that exceeds max.poll.interval.ms, as the group's page and the command explain it."""

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

import pytest
from confluent_kafka import Consumer
from harness.site_groups import fill
from harness.waiting import until
from stage import Tab, site

# The shortest that librdkafka allows with the broker's shortest session.
INTERVAL_MS = 6000
EXPLAINED = "probably did not call poll() within max.poll.interval.ms (6 s)"
# A consumer by its group, its protocol and further settings.
Wanted = tuple[str, str, dict[str, Any]]


def rebalances(group: str) -> list[dict[str, Any]]:
    """The last rebalances of a group, newest first."""
    return json.loads(site().ottla("groups", "describe", group, "--json", user="reader"))["rebalances"]


def await_cause(group: str, cause: str, polling: Sequence[Any] = ()) -> None:
    """Waits until one of the group's rebalances has this cause. These consumers poll meanwhile."""
    def has_cause() -> bool:
        for consumer in polling:
            consumer.poll(0.1)
        return any(rebalance["cause"] == cause for rebalance in rebalances(group))

    until(f"{cause} in {group}", has_cause)


def reading(group: str, topic: str, protocol: str, more: dict[str, Any] | None = None) -> Any:
    """A consumer that has received a record and committed it."""
    session = {"session.timeout.ms": INTERVAL_MS, "heartbeat.interval.ms": 1000} if protocol == "classic" else {}
    consumer = Consumer({**site().kafka(), "group.id": group, "group.protocol": protocol, "client.id": "billing",
                         "max.poll.interval.ms": INTERVAL_MS, "auto.offset.reset": "earliest", "log_level": 0,
                         "enable.auto.commit": False, **session, **(more or {})})
    consumer.subscribe([topic])
    record = until(f"a record in {group}", lambda: (got := consumer.poll(0.1)) is not None and not got.error() and got)
    consumer.commit(record, asynchronous=False)
    return consumer


def all_reading(stack: ExitStack, topic: str, wanted: Sequence[Wanted]) -> list[Any]:
    """Consumers that start together, and close with the stack."""
    with ThreadPoolExecutor(len(wanted)) as threads:
        consumers = threads.map(lambda one: reading(one[0], topic, *one[1:]), wanted)
        return [stack.enter_context(closing(consumer)) for consumer in consumers]


def assert_explained(groups: Sequence[str], subject: str) -> None:
    """The command and the page of each group name the member, the setting and what to do."""
    with Tab("reader") as tab:
        for group in groups:
            said = site().ottla("groups", "describe", group, user="reader")
            assert f"{subject} at 127." in said and EXPLAINED in said and "fewer records" in said, said
            tab.go(f"groups/group?id={group}")
            tab.shows(subject, EXPLAINED, "fewer records")
        tab.audit("group-slow-consumer")


def test_slow_consumer() -> None:
    """Two consumers stop polling. Two others poll as long without progress and are closed, which is no fault."""
    fill(site(), "slow-orders", 1)
    protocols = ("classic", "consumer")
    wanted: list[Wanted] = [(f"{kind}-{it}", it, {}) for kind in ("slow", "closed") for it in protocols]
    with ExitStack() as stack:
        _, silent, *polling = all_reading(stack, "slow-orders", wanted)
        await_cause("slow-classic", "max_poll_interval", polling)
        for consumer in polling:
            consumer.close()
        # Under KIP-848 librdkafka says nothing until it polls again.
        await_cause("slow-consumer", "max_poll_interval", [silent])
        assert_explained([f"slow-{protocol}" for protocol in protocols], "Client billing")
    for protocol in protocols:
        left = rebalances(f"closed-{protocol}")[0]
        assert (left["sentence"].endswith(" left."), left["is_fault"], left["advice"]) == (True, False, None), left


@pytest.mark.full
def test_slow_static_member() -> None:
    """A static member only falls silent, and is explained when it comes back."""
    fill(site(), "slow-static-orders", 1)
    wanted = [(f"slow-static-{it}", it, {"group.instance.id": "pod-0"}) for it in ("classic", "consumer")]
    with ExitStack() as stack:
        members = all_reading(stack, "slow-static-orders", wanted)
        await_cause("slow-static-classic", "session_expired")
        for group, _, _ in wanted:
            await_cause(group, "max_poll_interval", members)
        assert_explained([group for group, _, _ in wanted], "Static member pod-0")


@pytest.mark.full
def test_stuck_consumer() -> None:
    """A consumer of KIP-848 that never polls again is explained when its session ends, after 45 seconds."""
    fill(site(), "stuck-orders", 1)
    with closing(reading("stuck-consumer", "stuck-orders", "consumer")):
        await_cause("stuck-consumer", "max_poll_interval")
        assert_explained(["stuck-consumer"], "Client billing")
