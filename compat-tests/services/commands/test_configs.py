"""What all commands share: help, completion, profiles. And `ottla topics` and `ottla configs`, with Kafka too."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness import cli
from harness.broker import Broker, Target, free_ports
from harness.waiting import until
from harness.web import Site

COMMANDS = ("topics produce consume groups configs acls users roles status clients refusals api-versions cluster-id "
            "schemas redrive start backup completion kafka-console-consumer kafka-avro-console-producer").split()


def _ottla(*words: str, code: int = 0, **variables: str) -> str:
    """The output of a command, or its errors if `code` is not 0. It has only these variables."""
    ended = cli.run(*words, code=code, env=variables)
    return ended.stderr if code else ended.stdout


@contextmanager
def _broker(work: Path) -> Iterator[dict[str, str]]:
    """Runs a broker; gives the variables with which commands find it."""
    broker = Broker(Target.from_env(), work)
    broker.start()
    try:
        (work / "profile").write_text(f"bootstrap.servers={broker.bootstrap}\n")
        yield {"OTTLA_PROFILE": str(work / "profile")}
    finally:
        broker.kill()


def _completed(line: str) -> list[str]:
    script = 'source <("$0" completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); '
    script += '_ottla ottla "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[@]}"'
    return subprocess.check_output(["bash", "-c", script, os.environ["OTTLA_BIN"], *line.split()], text=True).split()


def test_help_and_completion() -> None:
    """Every command is listed and explained; bash completes commands and flags; lost output is a failure."""
    listed = re.findall(r"^  ([a-z-]+)  +[A-Z]", _ottla("--help"), re.MULTILINE)
    assert set(COMMANDS) <= set(listed), listed
    for name in listed:
        assert f"Usage: ottla {name}" in _ottla("help", name), name
    assert "--data-dir" not in _ottla("help", "configs", "set")
    assert "'configs'" in _ottla("confgs", code=2)
    assert "the broker's flags" in _ottla("--config", "missing.properties", "topics", code=2)
    assert "--zookeeper" in _ottla("kafka-configs", "--zookeeper", "x", code=1)
    assert _completed("ottla top") == ["topics"]
    assert _completed("ottla configs set --bo") == ["--bootstrap-server"]
    assert (_completed("ottla backup --data"), _completed("ottla topics --data")) == (["--data-dir"], [])
    assert all("bootstrap-server" in _ottla("completion", shell) for shell in ("zsh", "fish"))
    for words in (["completion", "bash"], ["docs", "apis"], ["--help"]):
        with open("/dev/full", "w") as full:
            ended = subprocess.run([os.environ["OTTLA_BIN"], *words], stdout=full, stderr=subprocess.PIPE, check=False)
        assert ended.returncode == 1 and b"cannot write the output" in ended.stderr, ended


def test_profiles(work: Path) -> None:
    """A profile names the cluster and the login, however it was saved. A flag wins over it."""
    folder, home = work / ".config/ottla/profiles", str(work)
    assert f"{folder}/prod.properties does not exist" in _ottla("topics", "--profile", "prod", code=1, HOME=home)
    folder.mkdir(parents=True)
    with Site(work / "site", secured=True) as site:
        text = site.client_properties().read_text()
        saved = {"prod": text.encode(), "crlf": text.replace("\n", " \r\n\r\n").encode("utf-8-sig"),
                 "wide": text.strip().encode("utf-16")}
        for name, content in saved.items():
            (folder / f"{name}.properties").write_bytes(content)
            assert f"Created topic {name}" in _ottla("topics", "create", name, "--profile", name, HOME=home)
        said = _ottla("topics", code=1, HOME=home, OTTLA_PROFILE="prd")
        assert "OTTLA_PROFILE=prd" in said and "crlf, prod, wide" in said, said
        assert "wide" in _ottla("topics", "--list", XDG_CONFIG_HOME=f"{home}/.config", OTTLA_PROFILE="prod")
        assert "wide" in _ottla("topics", "--command-config", f"{folder}/prod.properties", OTTLA_PROFILE="prd")
        assert "wide" not in _ottla("topics", "--profile", str(site.client_properties("nobody")), OTTLA_PROFILE="prd")
        assert "cannot be used with" in _ottla("topics", "--profile", "prod", "list", "--command-config", "x", code=1)
        assert "Cluster ID" in _ottla("cluster-id", "--profile", "prod", HOME=home)
        closed = f"127.0.0.1:{free_ports(1)[0]}"
        assert closed in _ottla("api-versions", "--bootstrap-server", closed, code=1, HOME=home, OTTLA_PROFILE="prod")
        shown = site.ottla("configs", "--broker", "1") + site.ottla("configs", "--broker", "1", "--json")
        assert "(hidden)" in shown and "admin-secret" not in shown


@pytest.mark.full
def test_unreachable_cluster(work: Path) -> None:
    """A command says soon that nothing listens, or that the listener may need a login."""
    closed = f"127.0.0.1:{free_ports(1)[0]}"
    assert f"no broker is reachable: {closed}" in _ottla("topics", "--bootstrap-server", closed, code=1)
    with Site(work, secured=True) as site:
        assert "security.protocol" in _ottla("topics", "--bootstrap-server", site.bootstrap, code=1)


def test_topic_commands(work: Path) -> None:
    """Topics are created, listed, described and deleted without Kafka's flags."""
    with _broker(work) as profile:
        def topics(*words: str, code: int = 0) -> str:
            return _ottla("topics", *words, code=code, **profile)

        assert topics("create", "orders", "-p", "2", "--config", "retention.ms=5000") == "Created topic orders.\n"
        assert "already exists" in topics("create", "orders", code=1)
        assert json.loads(topics("create", "orders", "--if-not-exists", "--json"))["created"] is False
        topics("create", "_hidden")
        until("both topics", lambda: topics("list", "--internal").count("healthy") == 2)
        assert [line.split()[:4] for line in topics().splitlines()[1:]] == [["orders", "2", "1", "healthy"]]
        assert ("SIZE" in topics()) == (os.environ["OTTLA_TARGET"] == "ottla")
        assert json.loads(topics("--json"))[0]["partitions"] == 2
        assert topics("describe", "orders").splitlines()[2].split()[:6] == ["1", "1", "1", "1", "0", "0"]
        assert "does not exist" in topics("describe", "order", code=1)
        assert "cannot be used with a subcommand" in topics("--topic", "x", "delete", "orders", "--yes", code=1)
        assert "--list" in topics("--topic", "orders", code=1)
        # The question names the cluster of a profile that can be read only once.
        line = ["bash", "-c", '"$0" topics delete orders --profile <(cat "$OTTLA_PROFILE")', os.environ["OTTLA_BIN"]]
        asked = subprocess.run(line, env={**os.environ, **profile}, input="y\n", capture_output=True, text=True,
                               check=False).stderr
        assert "--yes" in asked and "the cluster at 127.0.0.1" in asked, asked
        assert topics("delete", "orders", "--yes") == "Deleted topic orders.\n"
        until("the deletion", lambda: topics("--json") == "[]\n")


def test_config_commands(work: Path) -> None:
    """Settings of every owner are set, shown with their source, and deleted; so are quotas."""
    with _broker(work) as profile:
        def configs(line: str, code: int = 0) -> str:
            return _ottla("configs", *line.split(), code=code, **profile)

        def becomes(line: str, *rows: str) -> None:
            until(line, lambda: [" ".join(row.split()) for row in configs(line).splitlines()[1:]] == list(rows))

        _ottla("topics", "create", "orders", code=0, **profile)
        until("the topic", lambda: "orders" in _ottla("topics", code=0, **profile))
        size = "get --topic orders max.message.bytes"
        becomes(size, "max.message.bytes default 1048588 (1.0 MiB)")
        configs("set --cluster message.max.bytes=2097152")
        becomes(size, "max.message.bytes cluster 2097152 (2.0 MiB)")
        configs("--broker 1 set message.max.bytes=3145728")
        becomes(size, "max.message.bytes broker 3145728 (3.0 MiB)")
        configs("set --topic orders max.message.bytes=1000 cleanup.policy=compact,delete")
        becomes(f"{size} cleanup.policy", "cleanup.policy topic compact,delete", "max.message.bytes topic 1000")
        sources = [it["source"] for it in json.loads(configs(f"{size} --json"))[0]["synonyms"]]
        assert sources == ["topic", "broker", "cluster", "default"], sources
        assert configs("delete --topic orders max.message.bytes retention.ms").splitlines() == [
            "Deleted max.message.bytes for topic orders.", "retention.ms was not set for topic orders."]
        becomes(size, "max.message.bytes broker 3145728 (3.0 MiB)")
        configs("set --group billing consumer.session.timeout.ms=50000")
        becomes("get --group billing consumer.session.timeout.ms", "consumer.session.timeout.ms group 50000 (50 s)")
        configs("set --user alice --default-client-id producer_byte_rate=1024 request_percentage=1.5")
        configs("set --ip 127.0.0.9 connection_creation_rate=7")
        configs("delete --user alice --default-client-id request_percentage")
        becomes("--quotas", "user alice with the default client ID producer_byte_rate 1024",
                "IP address 127.0.0.9 connection_creation_rate 7")
        assert json.loads(configs("--user alice --json")) == []
        for line, code, why in (("", 2, "--topic"), ("--topic orders set --cluster a=1", 2, "only one"),
                                ("set --topic orders retention.ms", 2, "KEY=VALUE"),
                                ("set --quotas producer_byte_rate=1", 2, "--user"),
                                ("set --topic order retention.ms=1", 1, "topic order does not exist"),
                                ("set --topic orders retention.ms=soon", 1, "Invalid value soon"),
                                ("set --cluster message.max.byte=1", 1, "unknown setting message.max.byte"),
                                ("delete --topic orders retention", 1, "unknown setting retention"),
                                ("get --topic orders retention", 1, "no setting retention"),
                                ("--broker 7", 1, "broker 7"), ("set --user a rate=1", 1, "producer_byte_rate")):
            assert why in configs(line, code), line
