"""Warnings about changes that delete records or name an unusable topic, and about schemas and a disabled registry."""

import json
import os
import pty
import select
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.broker import free_ports
from harness.waiting import LIMIT_S, until
from harness.web import Site

DAY_MS = 86_400_000
QUESTION = "Make this change anyway? [y/N]"
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
ENABLE = "errors.deadletterqueue.group.enable"
ENABLE_REGISTRY = "--override ottla.registry.listener=localhost:8081"
# Retention never runs, so that every count is exact.
NO_DELETION = {"log.retention.check.interval.ms": str(DAY_MS), "log.initial.task.delay.ms": str(DAY_MS)}


@dataclass(frozen=True)
class Commands:
    site: Site
    user: str = "admin"

    def words(self, line: str) -> list[str]:
        login = ["--bootstrap-server", self.site.bootstrap, "--command-config", self.site.client_properties(self.user)]
        return [os.environ["OTTLA_BIN"], *line.split(), *map(str, login)]

    def run(self, line: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Runs a command as a script does."""
        ended = subprocess.run(self.words(line), cwd=self.site.work, input="", capture_output=True, text=True,
                               timeout=LIMIT_S, check=False)
        assert ended.returncode == code, ended.stderr
        return ended

    def warns(self, line: str, *texts: str) -> str:
        """The command succeeds with a warning that has all the texts. Returns its output."""
        ended = self.run(line)
        assert "ottla: warning:" in ended.stderr and not [it for it in texts if it not in ended.stderr], ended.stderr
        return ended.stdout

    def is_quiet(self, line: str) -> None:
        assert self.run(line).stderr == ""

    def on_terminal(self, line: str, answer: str | None) -> tuple[int, str]:
        """The exit code and the screen. The command must ask exactly if there is an answer."""
        keyboard, terminal = pty.openpty()
        process = subprocess.Popen(self.words(line), stdin=terminal, stdout=terminal, stderr=terminal)
        screen = ""
        deadline = time.monotonic() + LIMIT_S
        try:
            while process.poll() is None or select.select([keyboard], [], [], 0)[0]:
                assert time.monotonic() < deadline, screen
                if select.select([keyboard], [], [], 0.05)[0]:
                    screen += os.read(keyboard, 4096).decode()
                    if screen.rstrip().endswith(QUESTION):
                        assert answer is not None, screen
                        os.write(keyboard, f"{answer}\n".encode())
                        screen += "<answered>"
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)
        assert (QUESTION in screen) == (answer is not None), screen
        return process.wait(), screen

    def setting(self, topic: str, key: str) -> str:
        return str(json.loads(self.run(f"configs get --topic {topic} {key} --json").stdout)[0]["value"])

    def fill(self, topic: str, ages_days: list[int], options: str = "") -> None:
        """Creates a topic with one record of each age."""
        self.run(f"topics create {topic} {options}")
        now_ms = int(time.time() * 1000)
        lines = [json.dumps({"key": f"k{place}", "value": "x" * 100, "timestamp": now_ms - days * DAY_MS - 1000})
                 for place, days in enumerate(ages_days)]
        self.site.ottla("produce", topic, "--json", given="\n".join(lines).encode())


@pytest.fixture
def cli(work: Path) -> Iterator[Commands]:
    with Site(work, settings={**NO_DELETION, "log.retention.hours": "48"}) as site:
        yield Commands(site)


def test_warning_before_retention_deletes_records(cli: Commands) -> None:
    cli.fill("orders", [0] * 1000, "-p 3")
    said = cli.warns("topics alter orders --config retention.ms=30", "topic orders", "1,000 of 1,000 records", "30d")
    assert said == "Altered topic orders.\n" and cli.setting("orders", "retention.ms") == "30"

    cli.fill("aged", [5, 4, 1, 0], "-c retention.ms=30d")
    cli.is_quiet("configs set --topic aged retention.ms=10d")
    cli.is_quiet("topics alter aged -c retention.ms=-1 -c retention.bytes=1GiB -c max.message.bytes=5000")
    said = cli.warns("configs set --topic aged retention.ms=12h --json", "topic aged", "up to 3 of 4 records")
    assert json.loads(said) == [{"key": "retention.ms", "outcome": "set"}]
    # The broker's default of 48 hours is not among the topic's synonyms.
    for removal in ("configs delete --topic aged retention.ms", "topics alter aged --delete-config retention.ms"):
        cli.is_quiet("configs set --topic aged retention.ms=-1")
        cli.warns(removal, "older than 2 d", "up to 2 of 4 records")
    cli.warns("configs set --topic aged retention.bytes=1", "exceeds 1 B", "from 1 partition", "up to 4 of 4 records")
    cli.warns("configs set --topic aged cleanup.policy=compact", "compaction", "topic aged", "4 records")
    cli.is_quiet("configs set --topic aged retention.ms=1h retention.bytes=-1")
    cli.is_quiet("configs set --topic aged min.compaction.lag.ms=30d delete.retention.ms=30d")
    cli.warns("configs delete --topic aged min.compaction.lag.ms", "compaction", "topic aged", "4 records")
    cli.warns("configs set --topic aged delete.retention.ms=2d", "tombstones older than 2 d", "up to 2 of 4 records")
    cli.warns("configs delete --topic aged cleanup.policy", "older than 1 h", "up to 3 of 4 records")

    cli.warns("topics create typo -c retention.ms=7", "topic typo will keep records for only 7 ms", "use 7d")
    cli.warns("topics create hour -c retention.ms=3600", "for only 3600 ms", "use 3600s (3600000)")
    cli.is_quiet("topics create brief -c retention.ms=30s")
    cli.warns("topics create zero -c retention.ms=0", "for only 0 ms", "use -1")
    cli.is_quiet("topics create typo -c retention.ms=7 --if-not-exists")
    assert "warning" not in cli.run("configs set --topic orders retention.ms=1 segment.ms=soon", code=1).stderr


def test_warning_about_broker_defaults(cli: Commands) -> None:
    cli.fill("inherits", [1, 1, 0])
    cli.fill("overrides", [1], "-c retention.ms=-1")
    for owner in ("--cluster", "--broker 1"):
        warning = cli.run(f"configs set {owner} log.retention.ms=1h").stderr
        assert "topic inherits" in warning and "up to 2 of 3 records" in warning and "overrides" not in warning, warning
        cli.is_quiet(f"configs delete {owner} log.retention.ms")
    cli.is_quiet("configs set --cluster log.retention.ms=30d")
    cli.fill("old", [3])
    cli.warns("configs delete --cluster log.retention.ms", "topic old", "older than 2 d")
    for number in range(22):
        cli.fill(f"many-{number}", [0])
    warning = cli.run("configs set --cluster log.cleanup.policy=compact").stderr
    assert warning.count("\n") == 21, warning
    assert "5 more warnings not shown, about the deletion of 5 records" in warning


def test_warning_asks_only_on_a_terminal(cli: Commands) -> None:
    cli.fill("orders", [1, 0], "-c retention.ms=7d")
    for line in ("topics alter orders -p 2 -c retention.ms=1h", "configs set --topic orders retention.ms=1h"):
        for answer in ("n", ""):
            code, screen = cli.on_terminal(line, answer)
            assert code == 1 and screen.index("up to 1 of 2 records") < screen.index(QUESTION), screen
    assert cli.setting("orders", "retention.ms") == str(7 * DAY_MS)
    assert len(json.loads(cli.run("topics describe orders --json").stdout)["partitions"]) == 1
    assert cli.on_terminal("topics create later -c ottla.delay.target=mial", "no")[0] == 1
    assert "later" not in cli.run("topics").stdout
    assert cli.on_terminal("configs set --topic orders retention.ms=3h", "y")[0] == 0
    assert cli.setting("orders", "retention.ms") == "10800000"

    cli.fill("aged", [3], "-c retention.ms=-1")
    for line in ("topics alter orders -c retention.ms=2h --yes", "configs set --topic orders retention.ms=1h --yes",
                 "configs delete --topic aged retention.ms --yes", "topics create typo -c retention.ms=7 --yes",
                 "kafka-configs --alter --topic orders --add-config retention.ms=60000",
                 "topics --create --topic later --config ottla.delay.target=mial"):
        code, screen = cli.on_terminal(line, None)
        assert code == 0 and "ottla: warning:" in screen, screen
    assert cli.on_terminal("topics alter orders -c retention.ms=9d", None) == (0, "Altered topic orders.\r\n")

    # A script that was started from a terminal, and that captures the errors, could not show the question.
    keyboard, terminal = pty.openpty()
    ended = subprocess.run(cli.words("topics alter orders -c retention.ms=1h"), stdin=terminal, capture_output=True,
                           text=True, timeout=LIMIT_S, check=True)
    os.close(keyboard)
    os.close(terminal)
    assert "warning" in ended.stderr and QUESTION not in ended.stderr


def test_warning_about_delay_targets(cli: Commands) -> None:
    cli.warns("topics create mail.later -p 2 --config ottla.delay.target=mial", "topic mial", "does not exist",
              "ottla topics create mial --partitions 2")
    cli.warns("topics create mial", "mail.later will have 2 partitions, but its target mial will have 1")
    cli.is_quiet("topics create mail -p 2")
    cli.is_quiet("configs set --topic mail.later ottla.delay.target=mail")
    cli.warns("topics alter mail -p 4", "its target mail will have 4", "ottla topics alter mail.later --partitions 4")
    for line in ("topics alter mail.later -p 4", "topics alter mail mail.later -p 5"):
        assert "delay topic" not in cli.run(line).stderr
    assert cli.warns("topics --alter --topic mail.later --partitions 6", "alter mail --partitions 6") == ""
    rejected = cli.run("topics create other -p 1 -c ottla.delay.target=mail", code=1).stderr
    assert "partition count" in rejected and "warning" not in rejected
    cli.warns("topics delete mail --yes", "topic mail is the target of delay topic mail.later")
    cli.is_quiet("topics delete mail.later mial --yes")


def test_warning_about_dead_letter_topics(cli: Commands) -> None:
    def naming(topic: str) -> str:
        return f"configs set --group workers {DEAD_LETTER_TOPIC}={topic}"

    cli.is_quiet("topics create dlq.jobs")
    cli.is_quiet(f"topics create jobs.dlq -c {ENABLE}=true")
    cli.warns(naming("dlq.jobs"), "group workers", f"ottla topics alter dlq.jobs --config {ENABLE}=true")
    cli.warns(naming("dlq.typo"), "topic dlq.typo", "does not exist", "ottla topics create dlq.typo")
    cli.warns(naming("jobs.dlq"), 'does not start with "dlq."')
    said = cli.warns(f"kafka-configs --alter --group workers --add-config {DEAD_LETTER_TOPIC}=dlq.typo", "dlq.typo")
    assert said == "Completed updating config for group workers.\n"
    cli.is_quiet(f"topics alter dlq.jobs --config {ENABLE}=true")
    cli.is_quiet(naming("dlq.jobs"))
    cli.warns("topics delete dlq.jobs --yes", "the dead-letter topic of group workers, will no longer exist")
    cli.warns("topics create dlq.jobs", f"the dead-letter topic of group workers, lacks {ENABLE}=true")
    cli.is_quiet(naming(""))
    cli.is_quiet(f"configs set --cluster {DEAD_LETTER_TOPIC}.prefix=jobs. "
                 "errors.deadletterqueue.auto.create.topics.enable=true")
    cli.is_quiet(naming("jobs.dlq"))
    cli.is_quiet(naming("jobs.new"))
    cli.is_quiet(naming(""))


def test_warning_without_the_permission_for_the_preview(work: Path) -> None:
    with Site(work, secured=True, settings=NO_DELETION) as site:
        admin, limited = Commands(site), Commands(site, "nobody")
        admin.fill("orders", [0])
        site.allow("nobody", "ALTER_CONFIGS", "TOPIC", "orders")
        site.allow("nobody", "ALTER_CONFIGS", "GROUP", "workers")
        limited.warns("configs set --topic orders retention.ms=1h", "topic orders", "could not be counted")
        assert admin.setting("orders", "retention.ms") == "3600000"
        limited.warns("configs delete --topic orders retention.ms", "cannot check whether the brokers' default")
        code, screen = limited.on_terminal(f"configs set --group workers {DEAD_LETTER_TOPIC}=dlq.jobs", None)
        assert code == 0 and "cannot check topic dlq.jobs" in screen, screen
        admin.fill("hidden", [1])
        site.allow("nobody", "ALTER_CONFIGS", "CLUSTER")
        limited.warns("configs set --cluster log.retention.ms=2h", "topics that you may not describe")


def test_warning_about_an_ignored_decimal(cli: Commands) -> None:
    def schema(precision: object, scale: object) -> str:
        amount = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        return json.dumps({"type": "record", "name": "Order", "fields": [{"name": "amount", "type": amount}]})

    cli.site.await_registry()
    (cli.site.work / "quoted.avsc").write_text(schema("9", "2"))
    (cli.site.work / "valid.avsc").write_text(schema(9, 2))
    cli.is_quiet("schemas register valid valid.avsc")
    for verb in ("register", "register", "check"):
        cli.warns(f"schemas {verb} quoted quoted.avsc", "quoted.avsc", "Order.amount", '"precision": 9, "scale": 2')
    responses = [cli.site.registry().post(f"/subjects/{subject}/versions", {"schema": text}).ok()
                 for subject, text in (("by-http", schema(9, "2")), ("valid-by-http", schema(8, 2)))]
    assert responses[0].keys() == responses[1].keys()
    log = until("the warnings", cli.site.node().log.read_text, lambda log: "by-http" in log)
    warnings = [line for line in log.splitlines() if "decimal type of field Order.amount is ignored" in line]
    assert len(warnings) == 2 and 'subject="quoted"' in warnings[0] and 'subject="by-http"' in warnings[1], warnings


def test_warning_says_how_to_enable_the_registry(work: Path) -> None:
    with Site(work, settings={"ottla.registry.listener": ""}) as site:
        cli, unused = Commands(site), f"http://127.0.0.1:{free_ports(1)[0]}"
        site.ottla("produce", "orders", given=b"\0\0\0\0\1\2")
        for line, code in (("schemas list", 2), (f"schemas list --url {unused}", 3),
                           (f"schemas compatibility --url {unused}", 1), ("produce orders --subject orders-value", 1),
                           (f"produce orders --subject orders-value --registry-url {unused}", 1),
                           ("consume orders --decode --until end", 1)):
            error = cli.run(line, code).stderr
            assert ENABLE_REGISTRY in error and "Connection refused" not in error, (line, error)
