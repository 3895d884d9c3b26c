"""No command silently ignores one of its own flags. test_tree.py checks the flags that commands share.

The flags come from the binary's help, so a new flag fails this test until it is listed in flag_examples.py.
"""

import itertools
import json
import os
import re
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from command_tree import commands
from flag_examples import ELSEWHERE, EXAMPLES, FILES, IGNORED, SETUP, Example
from harness import cli, data_incidents
from harness.waiting import until
from harness.web import Site

WARNING = r"^ottla: warning: --\S+ has no effect.*"
Outcome = tuple[int, str]


class Clusters:
    """The broker that commands use by default, and three nodes of `ottla dev` whose values end with 3."""

    def __init__(self, site: Site, dev: dict[str, str]) -> None:
        self.work, self.numbers = site.work, itertools.count()
        self.values = {"B": site.bootstrap, "DATA": str(site.node().data), "WORK": str(site.work),
                       "REGISTRY3": dev["registry_url"], "B3": dev["bootstrap_servers"].split(",")[0]}
        profile = f"bootstrap.servers={site.bootstrap}\nschema.registry.url={site.url('registry')}\n"
        files = {**FILES, "own.properties": profile, "source.properties": f"bootstrap.servers={self.values['B3']}\n"}
        for name, text in files.items():
            (self.work / name).write_text(text)
        # With these, no command falls back to a default address.
        self.variables = {"OTTLA_PROFILE": str(self.work / "own.properties"), "OTTLA_FAULTS_URL": dev["faults_url"]}

    def run(self, line: str) -> Outcome:
        """The exit code, and the standard output followed by the standard error."""
        words = [re.sub(r"\$(\w+)", lambda found: self.values[found[1]], word) for word in shlex.split(line)]
        ended = cli.run(*words, code=None, errors="backslashreplace", env=self.variables, cwd=self.work)
        text = ended.stdout + ended.stderr
        assert "For more information, try '--help'" not in text, f"invalid command line: {line}\n{text}"
        return ended.returncode, text

    def prepare(self, lines: str) -> None:
        for line in filter(None, lines.split("; ")):
            code, text = self.run(line)
            assert code == 0, f"{line}: {text}"

    def observe(self, example: Example, line: str) -> Outcome:
        """Runs a line with a new name. The outcome has no such name, timestamps, topic IDs or padding."""
        name = f"new{next(self.numbers):04}x"
        before, line, after = (re.sub(r"(?<!\d)@", name, it) for it in (example.before, line, example.after))
        self.prepare(before)
        outcomes = [self.run(it) for it in [line, *filter(None, after.split("; "))]]
        text = "".join(text for _, text in outcomes).replace(name, "@")
        text = re.sub(" +", " ", re.sub(r"\d{4}-\d\d-\d\d[T ][\d:.]+Z?|TopicId: \S+", "*", text))
        return outcomes[0][0], "\n".join(re.findall(example.only, text, re.MULTILINE))


@pytest.fixture(scope="module")
def clusters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    work = tmp_path_factory.mktemp("flags")
    settings = {**data_incidents.UNVERIFIED, "offsets.topic.num.partitions": "1",
                "transaction.state.log.num.partitions": "1", "group.initial.rebalance.delay.ms": "0",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "allow.everyone.if.no.acl.found": "true", "super.users": "User:ANONYMOUS"}
    start = [os.environ["OTTLA_BIN"], "dev", "--free-ports", "--json", "--exit-with-parent", "--nodes", "3"]
    with subprocess.Popen(start, env={"TMPDIR": str(work)}, stdout=subprocess.PIPE) as dev:
        try:
            with Site(work, settings=settings) as site:
                assert dev.stdout
                clusters = Clusters(site, json.loads(dev.stdout.readline()))
                site.await_registry()
                clusters.prepare(SETUP)
                assert clusters.run("produce small -f long")[0] == 1, "a rejected request for `refusals`"
                data_incidents.hanging_transaction(site, "hanging", "blocked")
                yield clusters
        finally:
            dev.terminate()


def _variants(example: Example) -> Iterator[tuple[str, str, bool]]:
    """The flag that each variant checks, its command line, and whether it may fail."""
    for variant in example.variants.split(" | "):
        old, _, new = variant.removesuffix(" !").rpartition(" => ")
        assert old in example.line, variant
        line = example.line.replace(old, new, 1) if old else f"{example.line} {new}"
        yield re.findall(r"--[\w-]+", new)[0], line, variant.endswith(" !")


def _command_of(line: str) -> str:
    return max((it.name for it in commands() if f"{line} ".startswith(f"{it.name} ")), key=len)


def _flags_of(row: str) -> set[tuple[str, str]]:
    return {(_command_of(row), flag) for flag in re.findall(r"--[\w-]+", row)}


def test_every_own_flag_is_listed_once() -> None:
    own = {(it.name, flag) for it in commands() for flag in it.flags.keys() - it.shared}
    listed = list({(_command_of(it.line), flag) for it in EXAMPLES for flag, _, _ in _variants(it)})
    listed += [flag for row in ELSEWHERE for flag in _flags_of(row)]
    assert not own - set(listed), f"add to EXAMPLES: {sorted(own - set(listed))}"
    assert not [it for it in listed if it not in own or listed.count(it) > 1]


def test_named_tests_use_their_flags() -> None:
    for row, file in ELSEWHERE.items():
        text = (Path(__file__).parents[2] / file).read_text()
        assert not [flag for _, flag in _flags_of(row) if not re.search(rf"{flag}(?![\w-])", text)], file


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda it: it.line)
def test_own_flags_have_an_effect(clusters: Clusters, example: Example) -> None:
    plain = clusters.observe(example, example.line)
    seen = [(line, may_fail, clusters.observe(example, line)) for _, line, may_fail in _variants(example)]
    assert clusters.observe(example, example.line) == plain, "the example is not reproducible"
    for line, may_fail, outcome in seen:
        assert outcome[0] == 0 or may_fail, f"{line}: {outcome[1]}"
        assert outcome != plain, f"no effect: {line}"


def test_follow_prints_later_records(clusters: Clusters) -> None:
    clusters.prepare("produce followed -f keys")
    line = [os.environ["OTTLA_BIN"], "consume", "followed", "--last", "1", "--follow", "-n", "2", "--timeout", "2m"]
    with subprocess.Popen(line, env=clusters.variables, stdout=subprocess.PIPE) as consumer:
        assert consumer.stdout and consumer.stdout.readline() == b"b\n"
        clusters.prepare("produce followed -f object")
        assert consumer.stdout.read() == b"{}\n"


def test_copy_makes_no_hard_links(clusters: Clusters) -> None:
    clusters.prepare("backup linked --data-dir $DATA; backup copied --data-dir $DATA --copy")
    for name, has_links in (("linked", True), ("copied", False)):
        assert any(it.is_file() and it.stat().st_nlink > 1 for it in (clusters.work / name).rglob("*")) == has_links


def test_rate_slows_a_redrive(clusters: Clusters) -> None:
    clusters.prepare("topics create paced paced-out; " + "produce paced -f dead.jsonl --json; " * 2)
    began = time.monotonic()
    clusters.prepare("redrive paced --to paced-out --rate 1")
    assert time.monotonic() - began >= 3
    assert len(clusters.run("consume paced-out --until end")[1].splitlines()) == 4


def test_check_asks_the_registry_to_normalize(clusters: Clusters) -> None:
    """Normalization changes no verdict of the built-in registry, but other registries validate more with it."""
    class Registry(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            verdict = json.dumps({"is_compatible": "normalize=true" not in self.path}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(verdict)))
            self.end_headers()
            self.wfile.write(verdict)

    with HTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        line = f"schemas check s string.avsc --url http://127.0.0.1:{server.server_port}"
        codes = [clusters.run(line + flag)[0] for flag in ("", " --normalize")]
        server.shutdown()
    assert codes == [0, 1]


def test_history_adds_metrics(clusters: Clusters) -> None:
    until("the first samples", lambda: json.loads(clusters.run("status --json --history")[1]).get("history"))
    assert "history" not in json.loads(clusters.run("status --json")[1])


@pytest.mark.parametrize("example", IGNORED, ids=lambda it: it.line)
def test_ignored_flags_cause_a_warning(clusters: Clusters, example: Example) -> None:
    """The warning is the only difference: the exit code and all other output stay the same."""
    plain = clusters.observe(example, example.line)
    with_warnings = replace(example, only=f"{WARNING}|{example.only}")
    silent = []
    for flag, line, _ in _variants(example):
        code, text = clusters.observe(with_warnings, line)
        assert (code, _without_warnings(text)) == (plain[0], _without_warnings(plain[1])), line
        if f"ottla: warning: {flag} has no effect" not in text:
            silent.append(flag)
    assert not silent, "no warning"


def _without_warnings(text: str) -> list[str]:
    return [line for line in text.splitlines() if not re.match(WARNING, line)]
