"""`ottla drain` and `ottla balance`: what they refuse, and how they end. The suite `balancing` runs them under load."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness.waiting import LIMIT_S, until
from harness.web import Site

WRONG_LINES = {
    "drain -1": "-1 is not in 0..",
    "drain --remove": "<ID>",
    "drain 1 --cancel --wait": "cannot be used with",
    "drain 1 --throttle 20Mbit": "such as 500KB, 20MB",
    "balance --throttle 0": "the rate is too low",
    "balance --replication-factor 0": "0 is not in 1..",
    "balance --status --dry-run": "cannot be used with",
}


def _draining(site: Site) -> list[int]:
    return [broker["id"] for broker in json.loads(site.ottla("drain", "--json"))["brokers"] if broker["is_draining"]]


def _waiting(site: Site, entry: int, *words: str) -> "subprocess.Popen[str]":
    """A command that knows only the node `entry`, once it has given its order."""
    command = [os.environ["OTTLA_BIN"], *words, "--bootstrap-server", site.node(entry).bootstrap]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert process.stdout and any(line.endswith((" draining.\n", " started.\n")) for line in process.stdout), words
    return process


def _ends(process: "subprocess.Popen[str]", code: int, text: str) -> None:
    try:
        said = process.communicate(timeout=LIMIT_S)[0]
    finally:
        process.kill()
    assert process.returncode == code and text in said, (process.returncode, said)


def test_drain_refusals(work: Path) -> None:
    """On one secured node, which has nowhere to drain to."""
    with Site(work, secured=True) as site:
        site.ottla("topics", "create", "orders")
        for line, text in WRONG_LINES.items():
            assert text in site.ottla(*line.split(), code=2), line
        refusals = {
            "drain 1 7": "Broker 7 is not in this cluster, which has broker 1",
            "drain 1 --cancel": "Broker 1 is not draining",
            "drain 1 --remove": "Removing node 1 would leave the quorum without voters",
            "drain 1 --dry-run": "The drain cannot complete",
            "balance --cancel": "No balancing run is in progress",
            "balance --replication-factor 2": "the cluster has only 1 broker",
        }
        for line, text in refusals.items():
            assert text in site.ottla(*line.split(), code=1), line
        for user, line in (("nobody", "drain"), ("reader", "drain 1"), ("reader", "balance")):
            assert "cancelling require AlterConfigs" in site.ottla(*line.split(), user=user, code=1), (user, line)
        assert site.ottla("drain", "7", "--remove") == "Broker 7 is already removed.\n"
        assert _draining(site) == [] and "draining" not in site.ottla("status")

        said = site.ottla("drain", "1", "1", "--wait", "--throttle", "20MB", code=1)
        assert "off broker 1" in said and "It stays active" in said, said
        assert "Broker 1 is draining" in site.ottla("status", user="reader")
        assert json.loads(site.ottla("status", "--json", user="nobody"))["balancing"] is None
        assert json.loads(site.ottla("drain", "--json"))["throttle_bytes_per_second"] == 20_000_000
        site.ottla("drain", "1", "--cancel")
        assert _draining(site) == []
        assert site.ottla("balance", "--wait").endswith("The cluster is balanced.\n")


@pytest.mark.full
def test_drain_endings(work: Path) -> None:
    """A wait is interrupted, is cancelled, and outlasts its bootstrap broker; the active controller removes itself."""
    site = Site(work, 3)
    assert site.cluster
    site.cluster.dynamic = True
    for node in site.nodes:
        node.settings["ottla.initial.controllers"] = site.cluster.voters
    with site:
        site.ottla("topics", "--create", "--topic", "orders", "--replica-assignment", "1:2,2:3,3:1")
        for partition in range(3):
            site.ottla("produce", "orders", "--partition", str(partition), given=(b"x" * 999 + b"\n") * 5000)
        run = _waiting(site, 1, "balance", "--wait", "--replication-factor", "3", "--throttle", "1KiB")
        site.ottla("balance", "--cancel")
        _ends(run, 1, "it was cancelled")
        drain = _waiting(site, 3, "drain", "3", "--wait")
        drain.send_signal(signal.SIGINT)
        _ends(drain, 130, "The drain continues")
        drain = _waiting(site, 3, "drain", "3", "--wait")
        site.ottla("drain", "3", "--cancel")
        _ends(drain, 1, "The drain of broker 3 was cancelled")

        drain = _waiting(site, 3, "drain", "3", "--wait")
        site.node(3).kill()
        site.ottla("drain", "3", "--throttle", "1GB")
        _ends(drain, 0, "Broker 3 is empty")
        site.node(3).start()
        site.ottla("drain", "3", "--cancel")
        site.ottla("balance", "--wait")

        leader = until("the quorum", lambda: json.loads(site.ottla("status", "--json"))["quorum"])["leader"]
        _ends(_waiting(site, leader, "drain", str(leader), "--remove"), 0, f"Broker {leader} was removed")
        again = [os.environ["OTTLA_BIN"], "drain", str(leader), "--remove", "--bootstrap-server"]
        ended = subprocess.run([*again, site.node(leader).bootstrap], capture_output=True, timeout=LIMIT_S, check=True)
        assert ended.stdout.decode() == f"Broker {leader} is already removed.\n", ended
