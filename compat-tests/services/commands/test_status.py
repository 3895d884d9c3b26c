"""`ottla status`, `ottla keys` and `ottla transactions`."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness import cli, data_incidents
from harness.cluster import Cluster
from harness.waiting import until
from harness.web import Site


def status_until(bootstrap: str, code: int, sentence: str) -> str:
    """Repeats `ottla status` until its first line has this sentence, with this exit code. Returns its output."""
    def look() -> str | None:
        ended = cli.run("status", "--bootstrap-server", bootstrap, code=None)
        return ended.stdout if ended.returncode == code and sentence in ended.stdout.partition("\n")[0] else None
    return until(sentence, look)


def test_status_of_three_dev_nodes(work: Path) -> None:
    """Only the first node of `ottla dev` has a metrics listener, but every node checks its health."""
    command = [os.environ["OTTLA_BIN"], "dev", "--nodes", "3", "--free-ports", "--json", "--exit-with-parent"]
    with subprocess.Popen(command, env={**os.environ, "TMPDIR": str(work)}, stdout=subprocess.PIPE, text=True) as dev:
        try:
            assert dev.stdout
            bootstrap = json.loads(dev.stdout.readline())["bootstrap_servers"]
            output = until("every node is safe to restart", lambda: status_until(bootstrap, 0, "all 3 nodes are up"),
                           lambda output: output.count(" safe\n") == 3, limit_s=30)
            assert "no active controller" not in output and "\nLast backup: none recorded\n" in output
        finally:
            dev.terminate()


def check_keys(site: Site) -> None:
    """The hot key is named with its share and its partition, and cannot command the terminal."""
    partition = data_incidents.hot_key(site, "clicks", "big\x1b[2J")
    said = site.ottla("keys", "clicks")
    sentence = ('The key "big\\u{1b}[2J" is hot: it accounts for about 60 % of the records, '
                f"all in partition {partition}.")
    assert said.startswith(sentence) and "\x1b" not in said, said
    assert "Based on a sample of 3,000 records from the 3,000 offsets written in the last 5 min" in said, said
    found = json.loads(site.ottla("keys", "clicks", "--json"))
    assert [key["key"] for key in found["keys"] if key["is_hot"]] == ["big\x1b[2J"], found
    assert found["skew"]["partition"] == partition and found["skew"]["is_skewed"], found
    assert "topic missing does not exist" in site.ottla("keys", "missing", code=1)


def check_abort(site: Site) -> None:
    """A transaction that hangs is aborted only with --yes, and then its group goes on."""
    producer = str(data_incidents.hanging_transaction(site, "orders", "shipping"))
    said = site.ottla("transactions")
    assert said.startswith(f'The transaction of producer {producer} is hanging and is blocking group "shipping"'), said
    assert f"ottla transactions abort --producer-id {producer}" in said, said
    status_until(site.bootstrap, 4, "Node 1 reports: a transaction is hanging.")
    assert "nothing was changed" in site.ottla("transactions", "abort", "--producer-id", producer, code=1)
    said = site.ottla("transactions", "abort", "--producer-id", producer, "--yes")
    assert "Aborted the transaction in 1 partition" in said
    assert data_incidents.read_committed(site, "orders", "shipping", 1) == [b"held"]


def test_status_keys_and_transactions(work: Path) -> None:
    """One node is well; a hot key and a transaction that is left open are each explained by one command."""
    with Site(work, 1, data_incidents.UNVERIFIED) as site:
        assert site.ottla("transactions") == "No open transactions.\n"
        with data_incidents.open_transaction(site, "payments", "pay-1", "billing"):
            check_keys(site)
            check_abort(site)
            status_until(site.bootstrap, 0, "The cluster is healthy: its node is up, and all 6 partitions are in sync.")
            status = json.loads(site.ottla("status", "--json"))
            (node,) = status["nodes"]
            assert (status["grade"], status["topics"], status["quorum"]["leader"]) == ("well", 3, node["id"]), status
            assert node["disks"][0]["log_bytes"] > 0 and node["facts"]["connections"] > 0, node

            until("the group that waits", lambda: "billing" in site.ottla("transactions", "list"))
            said = site.ottla("transactions", "--topic", "payments")
            assert said.startswith('Transaction "pay-1" has been open for'), said
            assert 'is blocking group "billing" in payments-0.' in said and "Its client is checkout" in said, said
            (found,) = json.loads(site.ottla("transactions", "--json"))["transactions"]
            assert (found["timeout_ms"], found["partitions"][0]["first_offset"]) == (600_000, 2), found
            abort = ["transactions", "abort", "--producer-id", str(found["producer_id"]), "--yes"]
            assert 'Transaction "pay-1" is not hanging' in site.ottla(*abort, code=1)
        assert data_incidents.read_committed(site, "payments", "billing", 2) == [b"pending", b"held"]


@pytest.mark.full
def test_status_with_a_dedicated_controller(work: Path) -> None:
    """The exit code follows the state: well, a broker down, and no quorum."""
    cluster = Cluster(work, 1, brokers=3)
    cluster.node(1).settings["process.roles"] = "controller"
    with cluster:
        entry = cluster.node(2).bootstrap
        status_until(entry, 0, "The cluster is healthy: all 4 nodes are up")
        cli.run("topics", "create", "orders", "--partitions", "3", "--bootstrap-server", entry)
        rows = [line.split() for line in status_until(entry, 0, "all 3 partitions are in sync").splitlines()]
        assert any(row[:1] == ["1"] and row[2:4] == ["controller", "up"] for row in rows), rows
        assert [row[1] for row in rows[-4:]] == ["leader", "observer", "observer", "observer"], rows
        cluster.node(4).kill()
        said = status_until(entry, 3, "3 partitions are under-replicated because node 4 is down.")
        assert "orders-0: 2 of 3 replicas in sync" in said and "not now" in said, said
        cluster.node(1).signal(signal.SIGSTOP)
        status_until(entry, 4, "The quorum is lost")
