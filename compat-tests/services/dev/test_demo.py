"""`ottla dev --demo`: its schemas, its lagging group and its queue, on three nodes and in a kept directory."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

from test_daily_use import command, kept, seeded
from running import PROGRAM, Dev, dev, http, ottla

from harness.waiting import LIMIT_S, until


def records(broker: Dev, topic: str, *words: str) -> list[Any]:
    lines = command(broker, "consume", topic, "--until", "end", "--json", *words).splitlines()
    return [json.loads(line) for line in lines]


def offsets(broker: Dev, group: str) -> tuple[int, int]:
    """The sum of the committed offsets, and the lag."""
    partitions = json.loads(command(broker, "groups", "describe", group, "--json"))["partitions"]
    return sum(it["committed"] or 0 for it in partitions), sum(it["lag"]["offsets"] or 0 for it in partitions)


def await_activity(broker: Dev) -> None:
    """Every part of the shop makes progress, in less than the session timeout of an earlier member."""
    until("the groups", lambda: command(broker, "groups"), lambda listed: listed.count("shop-") == 3)
    dead_letters = len(records(broker, "dlq.shop.emails"))
    for group in ("shop-billing", "shop-analytics"):
        before, _ = offsets(broker, group)
        until(f"a commit of {group}", lambda: offsets(broker, group)[0] > before, limit_s=25)
    until("a dead letter", lambda: len(records(broker, "dlq.shop.emails")) > dead_letters, limit_s=25)


def test_demo_shop(work: Path) -> None:
    with dev(work, "--demo", "--nodes", "3") as broker:
        orders = records(broker, "shop.orders", "--decode")
        assert len(orders) >= 600 and orders[0]["value"]["amount"] > 0 and orders[0]["value"]["placed_at"].endswith("Z")
        assert records(broker, "shop.payments", "--decode")[0]["value"]["cents"] > 0
        assert records(broker, "shop.stock", "--decode")[0]["value"]["available"] > 0
        await_activity(broker)
        until("billing to keep up", lambda: offsets(broker, "shop-billing")[1] < 20)
        assert offsets(broker, "shop-analytics")[1] > 500
        assert all("no-such-host" in str(it["value"]) for it in records(broker, "dlq.shop.emails"))
        until("a retry", lambda: command(broker, "groups", "describe", "shop-mailers"),
              lambda said: re.search(r"[1-9]\d* records? .*retry", said))
        command(broker, "status")
        for topic in json.loads(command(broker, "topics", "--json")):
            limits = command(broker, "configs", "get", "--topic", topic["topic"], "retention.ms", "retention.bytes")
            assert "(1 h)" in limits and "(16.0 MiB)" in limits and topic["replication_factor"] == 3, topic

        broker.fault("stop-node", "2", "--abrupt")
        await_activity(broker)
        broker.fault("start-node", "2")
        bootstrap = broker.addresses["bootstrap_servers"]
        for words, why in ((["alter", "--delete-config", "errors.deadletterqueue.group.enable"], "lacks"),
                           (["delete", "--yes"], "will no longer exist")):
            warning = ottla(work, "topics", *words, "dlq.shop.emails", "-B", bootstrap).stderr
            assert f"the dead-letter topic of group shop-mailers, {why}" in warning, warning


def test_demo_continues_in_a_kept_directory(work: Path) -> None:
    with kept(work, "--demo", "shop.orders:2", ending=signal.SIGKILL) as broker:
        await_activity(broker)
        assert "(1 h)" in command(broker, "configs", "get", "--topic", "shop.orders", "retention.ms")
        command(broker, "configs", "set", "--topic", "shop.orders", "retention.ms=2h")
        first = {it["value"]["id"] for it in records(broker, "shop.orders", "--decode")}
    with kept(work, "--demo") as broker:
        await_activity(broker)
        ids = [it["value"]["id"] for it in records(broker, "shop.orders", "--decode")]
        assert first < set(ids) and len(ids) == len(set(ids))
        assert "(2 h)" in command(broker, "configs", "get", "--topic", "shop.orders", "retention.ms")
        assert command(broker, "schemas", "list", "shop.orders-value") == "1\n"


def test_demo_leaves_a_topic_of_the_user_alone(work: Path) -> None:
    seed = seeded(work, {"shop.stock.txt": "mine"})
    ended = ottla(work, "dev", "--demo", "--free-ports", "--seed", seed, "--data-dir", str(work / "data"))
    assert ended.returncode == 1 and "topic shop.stock already has records" in ended.stderr, ended.stderr
    with kept(work) as broker:
        assert [it["topic"] for it in json.loads(command(broker, "topics", "--json"))] == ["shop.stock"]
        assert "compact" not in command(broker, "configs", "get", "--topic", "shop.stock", "cleanup.policy")


def test_demo_prints_links_and_commands_that_work(work: Path) -> None:
    words = [PROGRAM, "dev", "--demo", "--free-ports", "--exit-with-parent"]
    with subprocess.Popen(words, env={**os.environ, "TMPDIR": str(work)}, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            tour = ""
            while (line := process.stdout.readline()) and not line.startswith("Ready."):
                tour += line
            links, lines = re.findall(r"(?m)^  \w.* (http://\S+)$", tour), re.findall(r"(?m)^  ottla (.*)$", tour)
            assert len(links) == len(lines) == 4, tour
            for link in links:
                until(link, lambda: http("GET", link), lambda page: page[0] == 200 and "shop" in page[1])
            for line in lines:
                until(line, lambda: ottla(work, *line.split()), lambda ended: ended.returncode == 0 and ended.stdout)
        finally:
            process.terminate()
        assert process.communicate(timeout=LIMIT_S)[1] == "" and process.returncode == 0
