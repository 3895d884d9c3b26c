"""What the tests of topic policies share."""

import json
from collections.abc import Mapping
from concurrent.futures import Future
from typing import Any

import pytest
from confluent_kafka import KafkaError, KafkaException

from harness import admin_requests, cli
from harness.waiting import LIMIT_S, until
from harness.web import Site

SETTING = "ottla.topic.policies"
DAY_MS = 86_400_000
Futures = Mapping[Any, Future[Any]]


def policy(name: str, pattern: str, **fields: Any) -> dict[str, Any]:
    return {"name": name, "topics": [pattern], **fields}


def enforce(site: Site, *policies: dict[str, Any]) -> None:
    """Replaces the policies as kafka-configs does. The controller enforces them when this returns."""
    admin_requests.alter_cluster(site.node().bootstrap, {SETTING: json.dumps(policies)})


def create(site: Site, topic: str, settings: dict[str, str] | None = None, replicas: int | list[int] = 1,
           partitions: int = 1) -> None:
    """Creates a topic, and waits until every node knows it."""
    admin_requests.create_topic(site.node().bootstrap, topic, replicas, settings or {}, partitions)
    until(f"{topic} is known", lambda: all(topic in admin_requests.partitions(it.bootstrap) for it in site.nodes))


def topics(site: Site) -> dict[str, int]:
    """The partition count of every topic that is not internal."""
    found = admin_requests.partitions(site.node().bootstrap)
    return {name: len(partitions) for name, partitions in found.items() if not name.startswith("_")}


def accepted(futures: Futures) -> None:
    """The one request of an AdminClient call must succeed."""
    (future,) = futures.values()
    future.result(LIMIT_S)


def violates(futures: Futures, *words: str) -> None:
    """The one request of an AdminClient call must fail with POLICY_VIOLATION, and its message must have these words."""
    with pytest.raises(KafkaException) as raised:
        accepted(futures)
    error = raised.value.args[0]
    assert error.code() == KafkaError.POLICY_VIOLATION and all(word in error.str() for word in words), error


def output(site: Site, *words: str) -> str:
    """The standard output of a command, whatever its exit code."""
    return cli.ottla(*words, "--bootstrap-server", site.bootstrap, code=None)
