"""Expired locks, redeliveries and failed dead-letter writes are counted and diagnosed; share fetches are traffic."""

import json
import re
import shlex
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import NewTopic

from harness import admin_requests
from harness.site_groups import append
from harness.volume import ask
from harness.waiting import LIMIT_S, until
from harness.web import Site

ENABLE = "errors.deadletterqueue.group.enable=true"
SAFE_DOWNGRADE = 2


@contextmanager
def worker(site: Site, jobs: int, *settings: str) -> Iterator[Any]:
    """A member of the group `workers`, which has these settings. The topic `jobs` has one batch of jobs."""
    site.admin().create_topics([NewTopic("jobs", 1, replica_assignment=[[1]])])["jobs"].result(LIMIT_S)
    site.ottla("configs", "set", "--group", "workers", "share.auto.offset.reset=earliest", *settings)
    submit(site, jobs)
    options = {"group.id": "workers", "client.id": "worker", "share.acknowledgement.mode": "explicit", "log_level": 0}
    with closing(ShareConsumer({**site.kafka(), **options})) as consumer:
        consumer.subscribe(["jobs"])
        yield consumer


def submit(site: Site, jobs: int) -> None:
    site.ottla("produce", "jobs", given="".join(f"job-{number}\n" for number in range(jobs)).encode())


def poll(consumer: Any) -> list[Any]:
    return until("records", lambda: list(consumer.poll(0.1)))


def acknowledge(consumer: Any, messages: list[Any], kind: Any) -> None:
    for message in messages:
        consumer.acknowledge(message, kind)
    consumer.commit_sync()


def finish(consumer: Any, jobs: int, kind: Any) -> None:
    while jobs > 0:
        messages = poll(consumer)
        acknowledge(consumer, messages, kind)
        jobs -= len(messages)


def described(site: Site) -> Any:
    return json.loads(site.ottla("groups", "describe", "workers", "--json"))


def assert_reported(site: Site, problem: str, *texts: str) -> None:
    """The group has no lag, and no list or page leaves it at that."""
    until("no lag", lambda: described(site)["lag"]["offsets"] == 0)
    console = site.web("console")
    for shown in (site.ottla("groups", "describe", "workers"), console.get("/groups/group?id=workers").body.decode()):
        assert all(text in shown for text in texts) and "The group is caught up" not in shown, shown
    pages = [console.get(path).body.decode() for path in ("/", "/groups", "/topics/jobs/consumers")]
    for shown in (site.ottla("groups"), *pages):
        assert problem in shown and "caught up" not in shown, shown
    assert json.loads(site.ottla("groups", "--json"))["groups"][0]["problem"] == problem.replace(" ", "_")


def assert_dead_letters_fail(site: Site, topic: str, cause: str, *texts: str) -> Any:
    """Rejects 50 jobs, and returns the finding."""
    with worker(site, 50, f"errors.deadletterqueue.topic.name={topic}") as consumer:
        finish(consumer, 50, AcknowledgeType.REJECT)
        group = until("the failures", lambda: described(site), lambda it: it["retries"]["failed_dead_letters"] == 50)
        assert group["retries"]["last_dead_letter_failure"]["cause"] == cause
        assert_reported(site, "dead letters failing",
                        f"50 records could not be written to the dead-letter topic {topic}", *texts)
    return described(site)["findings"][0]


def test_expired_locks_are_diagnosed(work: Path) -> None:
    with Site(work, settings={"group.share.min.record.lock.duration.ms": "1000"}) as site:
        with worker(site, 8, "share.record.lock.duration.ms=3000") as consumer:
            late = poll(consumer)
            until("the locks expire", lambda: described(site)["retries"]["expired_locks"] == len(late))
            acknowledge(consumer, late, AcknowledgeType.ACCEPT)
            finish(consumer, 8, AcknowledgeType.ACCEPT)
            assert_reported(site, "locks expiring", f"{len(late)} locks expired", "ottla.share.max.poll.records=1")
        until("the member has left", lambda: described(site)["members"] == 0)
        assert described(site)["retries"]["redeliveries"] == len(late)
        assert "record locks expired" in site.node().log_tail()
        site.ottla("groups", "delete", "workers", "--yes")
        assert "locks expiring" not in site.web("console").get("/").body.decode()


def test_redeliveries_are_counted(site: Site) -> None:
    with worker(site, 1) as consumer:
        finish(consumer, 2, AcknowledgeType.RELEASE)
        finish(consumer, 1, AcknowledgeType.ACCEPT)
        assert "2 repeated delivery attempts" in site.ottla("groups", "describe", "workers")
        assert json.loads(site.ottla("groups", "--json"))["groups"][0]["problem"] is None


def test_one_waiting_job_among_finished_ones_is_no_stall(site: Site) -> None:
    """An old job holds the start offset, while later jobs finish."""
    with worker(site, 0, "ottla.share.backoff.ms=300000") as consumer:
        append(site, "jobs", 1, 1, int(time.time() * 1000) - 600_000)
        finish(consumer, 1, AcknowledgeType.RELEASE)

        def trend() -> str:
            submit(site, 1)
            finish(consumer, 1, AcknowledgeType.ACCEPT)
            return str(described(site)["lag"]["trend"])

        assert until("a trend", trend, lambda it: it != "unknown") != "stalled"


def test_a_record_limit_splits_batches(site: Site) -> None:
    with worker(site, 7, "ottla.share.max.poll.records=3") as consumer:
        for expected in ([0, 1, 2], [3, 4, 5], [6]):
            messages = poll(consumer)
            assert [message.offset() for message in messages] == expected
            acknowledge(consumer, messages, AcknowledgeType.ACCEPT)


@pytest.mark.parametrize("cause", ["missing_topic", "not_enabled"])
def test_the_printed_commands_fix_dead_letters(site: Site, cause: str) -> None:
    if cause == "not_enabled":
        site.ottla("topics", "create", "dlq.jobs")
    finding = assert_dead_letters_fail(site, "dlq.jobs", cause, ENABLE, "jobs-0 at offsets 0 to 49")
    fix, read = (shlex.split(command)[1:] for command in finding["commands"])
    site.ottla(*fix)
    site.ottla("produce", "jobs", "--json", given=site.ottla(*read, "--json").encode())
    with closing(ShareConsumer({**site.kafka(), "group.id": "workers", "share.acknowledgement.mode": "explicit",
                                "log_level": 0})) as consumer:
        consumer.subscribe(["jobs"])
        finish(consumer, 50, AcknowledgeType.REJECT)
    until("the dead letters", lambda: site.ottla("consume", "dlq.jobs", "--until", "end", "--json").count("\n") == 50)
    until("the fix is noticed", lambda: "Later writes have succeeded" in site.ottla("groups", "describe", "workers"))
    assert described(site)["retries"]["failed_dead_letters"] == 50


def test_dead_letters_with_the_wrong_prefix(site: Site) -> None:
    site.ottla("topics", "create", "jobs.dlq", "--config", ENABLE)
    assert_dead_letters_fail(site, "jobs.dlq", "wrong_prefix", "errors.deadletterqueue.topic.name.prefix")
    assert "offsets=[0..=" in site.node().log_tail()


def test_dead_letters_that_the_topic_rejects(site: Site) -> None:
    site.ottla("topics", "create", "dlq.jobs", "--config", ENABLE, "--config", "cleanup.policy=compact")
    assert_dead_letters_fail(site, "dlq.jobs", "rejected", "cleanup.policy")


def test_dead_letters_below_their_feature_level(site: Site) -> None:
    site.ottla("topics", "create", "dlq.jobs", "--config", ENABLE)
    admin_requests.update_feature(site.bootstrap, "share.version", 1, SAFE_DOWNGRADE)
    assert_dead_letters_fail(site, "dlq.jobs", "feature_disabled", "share.version=2")


def test_denied_dead_letters(work: Path) -> None:
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "allow.everyone.if.no.acl.found": "true"}
    with Site(work, settings=settings) as site:
        site.ottla("topics", "create", "dlq.jobs", "--config", ENABLE)
        site.allow("ANONYMOUS", "READ DESCRIBE_CONFIGS", "TOPIC", "dlq.jobs")
        assert_dead_letters_fail(site, "dlq.jobs", "denied", "Write permission")


def test_dead_letters_without_a_leader(work: Path) -> None:
    with Site(work, nodes=3) as site:
        topic = NewTopic("dlq.jobs", 1, replica_assignment=[[3]], config=dict([ENABLE.split("=")]))
        site.admin().create_topics([topic])["dlq.jobs"].result(LIMIT_S)
        with worker(site, 5, "errors.deadletterqueue.topic.name=dlq.jobs") as consumer:
            messages = poll(consumer)
            site.node(3).stop()
            acknowledge(consumer, messages, AcknowledgeType.REJECT)
            retries = until("the failures", lambda: described(site)["retries"], lambda it: it["failed_dead_letters"])
            assert retries["last_dead_letter_failure"]["cause"] == "unavailable"
            assert "have a leader" in site.ottla("groups", "describe", "workers")


def test_share_fetches_count_in_bytes_out(site: Site) -> None:
    with worker(site, 100) as consumer:
        finish(consumer, 100, AcknowledgeType.ACCEPT)
        # The sum of all series would also include the broker's total.
        found = re.search(r'bytesout_total\{topic="jobs"\} (\S+)', ask(site.node(), "/metrics"))
        assert found
        sent = float(found[1])
        assert sent >= 100 * len("job-00")
        clients = json.loads(site.ottla("clients", "--client-id", "worker", "--json"))["clients"]
        assert sum(client["read_bytes"] for client in clients) == sent
        until("the rate", lambda: json.loads(site.ottla("status", "--json"))["now"],
              lambda now: now and now["bytes_out"] > 0 and now["records_out"] > 0)
