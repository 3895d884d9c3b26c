"""The verbs that change topics, the shared spellings and units, and errors that say what to do."""

import json
import os
import signal
import subprocess
from pathlib import Path
from typing import Any

from harness import cli
from harness.waiting import LIMIT_S, until
from harness.web import Site
from test_records import ends, line_of, send


def _json(site: Site, *words: str) -> Any:
    return json.loads(site.ottla(*words, "--json"))


def _setting(site: Site, topic: str, key: str) -> str:
    return str(_json(site, "configs", "get", "--topic", topic, key)[0]["value"])


def test_several_topics_and_alter(work: Path) -> None:
    """Nothing is changed unless every topic exists and the whole change is valid."""
    with Site(work) as site:
        said = site.ottla("topics", "add", "a", "b", "-t", "c", "-c", "retention.ms=3 d", "-c", "segment.bytes=2MiB")
        assert said == "Created topic a.\nCreated topic b.\nCreated topic c.\n"
        assert [_setting(site, "c", key) for key in ("retention.ms", "segment.bytes")] == ["259200000", "2097152"]
        assert site.ottla("topics", "create", "a", code=1).count("exists;") == 1
        for line, code, why in (("a missing -p 3", 1, "topic missing does not exist"), ("a", 2, "--partitions"),
                                ("a -p 3 -c retention.ms=soon", 1, "Invalid value soon"),
                                ("a -p 3 --delete-config retention", 1, "unknown setting retention")):
            assert why in site.ottla("topics", "alter", *line.split(), code=code)
        assert len(_json(site, "topics", "show", "-t", "a")["partitions"]) == 1
        site.ottla("topics", "alter", "a,b", "-p", "2", "--delete-config", "retention.ms")
        until("the change", lambda: [it["partitions"] for it in _json(site, "topics", "ls")] == [2, 2, 1])
        assert _setting(site, "b", "retention.ms") == "604800000"
        assert "cannot be removed" in site.ottla("topics", "alter", "a", "-p", "1", code=1)
        for topic in "ab":
            site.ottla("produce", "--topic", topic, "--key", "k", given=topic.encode())
        assert sorted(site.ottla("consume", "a", "-t", "b", "--until", "end").split()) == ["a", "b"]
        assert site.ottla("get", "-t", "a", "k") == site.ottla("get", "a", "--raw", "k") == "a\n"
        assert "use -B" in site.ottla("consume", "-b", site.bootstrap, "-t", "a", code=1)
        site.ottla("groups", "reset", "g", "--topic", "a", "--to", "earliest", "--yes")
        assert _json(site, "cluster-mirrors", "ls") == _json(site, "cluster-mirrors", "--list")
        assert "mirror name" in site.ottla("cluster-mirrors", "stop", code=2)
        assert [f"{it['host']}:{it['port']}" for it in _json(site, "brokers")] == [site.bootstrap]
        assert "does not exist" in site.ottla("topics", "rm", "a", "missing", "--yes", code=1)
        assert "a (2 partitions), b (2 partitions)" in site.ottla("topics", "rm", "a", "b", code=1)
        site.ottla("topics", "rm", "a", "b", "--yes")
        until("the deletion", lambda: [it["topic"] for it in _json(site, "topics")] == ["c"])


def test_delete_records(work: Path) -> None:
    with Site(work) as site:
        site.ottla("topics", "create", "t", "-p", "2", "-c", "retention.ms=no limit")
        lines = [json.dumps({"value": f"{partition}-{day}", "partition": partition,
                             "timestamp": f"2020-01-0{day}T00:00:00Z"}) for partition in (0, 1) for day in (1, 2, 3)]
        site.ottla("produce", "t", "--json", given="\n".join(lines).encode())

        def left_after(*words: str, code: int = 0) -> str:
            site.ottla("topics", "delete-records", "t", *words, code=code)
            return " ".join(sorted(site.ottla("consume", "t", "--until", "end").split()))

        everything = "0-1 0-2 0-3 1-1 1-2 1-3"
        assert left_after("--before", "end", code=1) == left_after("--before", "end", "--dry-run") == everything
        assert left_after("--before", "soon", "--yes", code=2) == left_after("--yes", code=2) == everything
        assert left_after("--before", "1577836800000", "--yes", code=1) == everything
        assert left_after("--before", "2020-01-02 00:00:00", "--yes") == "0-2 0-3 1-2 1-3"
        assert left_after("--before", "2", "--partition", "1", "--yes") == "0-2 0-3 1-3"
        assert left_after("--before", "end", "--yes") == "" and ends(site, "t") == [3, 3]
        site.ottla("topics", "create", "keyed", "-c", "cleanup.policy=compact")
        site.ottla("produce", "keyed", "--key", "k", given=b"v")
        assert "cleanup.policy" in site.ottla("topics", "delete-records", "keyed", "--before", "end", "--dry-run",
                                              code=1)


def test_a_denial_is_explained(work: Path) -> None:
    with Site(work, secured=True) as site:
        site.ottla("produce", "payments", given=b"v")
        for line, user, reason in (("consume payments", "nobody", "Describe"),
                                   ("topics delete payments -y", "reader", "Delete"),
                                   ("groups describe billing", "nobody", "billing"), ("acls", "nobody", "Describe")):
            explanation = site.ottla(*line.split(), user=user, given=b"v", code=1).split("\n", 1)[1]
            assert reason in explanation and f"ottla acls add --principal User:{user}" in explanation, explanation
        said = site.ottla("topics", "delete", "payments", "-y", user="nobody", code=1)
        assert "requires Delete on the topic" in said and "producing" not in said, said
        assert "No ACL grants User:nobody Describe" in site.ottla("redrive", "payments", user="nobody", code=1)
        assert "No ACL grants User:reader Write" in site.ottla("produce", "payments", user="reader", given=b"v", code=1)
        assert site.ottla("consume", "missing", user="reader", code=1).count("\n") == 1
        assert "ottla acls" not in site.ottla("kafka-console-consumer", "--topic", "payments", user="nobody", code=1)


def test_ports_of_other_services(work: Path) -> None:
    with Site(work, nodes=2) as site:
        controller = site.node().settings["listeners"].split("CONTROLLER://")[1].split(",")[0]
        for address, why in ((site.listener("registry"), "serves HTTP"), (controller, "is a controller listener")):
            ended = cli.run("-B", address, "topics", code=1, env={})
            assert why in ended.stderr and "TLS" not in ended.stderr, ended.stderr


def test_produce_on_a_full_disk(work: Path) -> None:
    """It names the disk. After a signal, it reports the broker's error rather than waiting for its grace period."""
    start = [os.environ["OTTLA_BIN"], "dev", "t", "--free-ports", "--json", "--exit-with-parent"]
    with subprocess.Popen(start, env={"TMPDIR": str(work)}, stdout=subprocess.PIPE, bufsize=0) as dev:
        try:
            addresses = json.loads(line_of(dev.stdout))
            subprocess.run([start[0], "fault", "fill-disk", "--url", addresses["faults_url"]], check=True)
            command = [start[0], "produce", "t", "-B", addresses["bootstrap_servers"]]
            with subprocess.Popen(command, env={}, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as produce:
                try:
                    send(produce, b"a\n")
                    said = line_of(produce.stderr).decode()
                    assert "waiting for" in said and "is full" in said and str(work) in said, said
                    produce.send_signal(signal.SIGINT)
                    assert b"line 1: t-0: KAFKA_STORAGE_ERROR" in line_of(produce.stderr)
                    assert produce.wait(LIMIT_S) == 130
                finally:
                    produce.kill()
        finally:
            dev.terminate()
