"""Rules for every command. The commands and their flags come from the binary's help, so a new one is checked too."""

import json
import os
import re
import select
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from command_tree import Command, commands
from harness import cli
from harness.waiting import until
from harness.web import Site

# These connect to no cluster. `fault` connects only to the fault injection port of `ottla dev`.
LOCAL = ("start", "dev", "config", "docs", "storage", "verify", "dump", "backup", "restore", "restore-cluster",
         "recover", "import", "export", "completion", "fault", "roles presets", "encryption new-root-key")
# The required arguments. SOURCE is a second cluster.
ARGUMENTS = {
    "topics create": "t --if-not-exists", "topics describe": "t", "topics alter": "t -p 1", "topics delete": "t",
    "topics delete-records": "t --before end", "produce": "t", "consume": "t --until end", "get": "t k", "keys": "t",
    "topics pause-delivery": "t", "topics resume-delivery": "t",
    "groups describe": "g", "groups seek": "g --topic t --to earliest", "groups delete": "g",
    "configs": "--topic t", "configs describe": "--topic t", "configs set": "--topic t retention.ms=-1",
    "configs delete": "--topic t segment.ms", "acls add": "--principal User:u --operation read --topic t",
    "acls remove": "--principal User:u --all", "users describe": "u", "users create": "u --password secret-1",
    "users set": "u --password secret-1", "users delete": "u", "roles describe": "r", "roles delete": "r",
    "roles create": "r --preset reader --topic t", "roles assign": "r u", "roles unassign": "r u",
    "transactions abort": "--producer-id 1", "balance": "--status", "skip-damaged": "t --partition 0",
    "cluster-mirrors": "list", "migrate check": "SOURCE", "migrate compare": "SOURCE", "erase": "--list",
    "encryption rotate": "t", "encryption retire": "t", "redrive": "t --dry-run",
    "restore-topic": "backup --topic t", "schemas show": "s", "schemas register": "s s.avsc",
    "schemas check": "s s.avsc", "schemas delete": "s",
    "policies describe": "p", "policies create": "p --topics policed", "policies set": "p --partitions ..5",
    "policies delete": "p", "apply": "seed", "export-config": "seed",
    "connect describe": "c", "connect pause": "c", "connect resume": "c", "connect restart": "c",
    "docs": "apis", "completion": "bash", "verify": "backup", "dump": "backup", "restore": "missing restored",
    "backup": "copy", "import": "missing", "export": "missing", "storage format": "-t AAAAAAAAAAAAAAAAAAAAAQ",
    "storage feature-dependencies": "-f metadata.version=7",
}
# The values with which flags are tried. Every other flag gets a name that no other command has created.
VALUES = {"--bootstrap-server": "missing:port", "--data-dir": "/dev/null/missing", "--timeout": "0"}
# These take effect only in a state that this test does not set up. Each row names the test that does.
ELSEWHERE = {
    r"encryption (rotate|retire|rotate-root) --(receipt|timeout)": "services/commands/test_shared_flags.py",
    r"schemas \w+ --token": "services/commands/test_shared_flags.py",
    r"migrate compare --(topics|exclude)": "migration/migrate/test_compare.py",
    r"storage format --data-dir": "services/commands/test_shared_flags.py",
    r"import --data-dir": "migration/import/test_import.py",
    r"export --data-dir": "operations/monitoring/test_tier.py",
}


def _words(command: Command, source: str) -> list[str]:
    return f"{command.name} {ARGUMENTS.get(command.name, '')}".replace("SOURCE", source).split()


def _is_local(command: Command) -> bool:
    return command.name in LOCAL or command.name.split()[0] in LOCAL


def _run(site: Site, words: list[str], **variables: str) -> tuple[int, str, str]:
    ended = cli.run(*words, code=None, env=variables, cwd=site.work)
    return ended.returncode, ended.stdout, ended.stderr


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A broker with the topic t, a backup of it, and a schema file."""
    with Site(tmp_path_factory.mktemp("tree"), settings={"offsets.topic.num.partitions": "1"}) as site:
        site.ottla("produce", "t", "--key", "k", given=b"v")
        assert _run(site, ["backup", "backup", "--data-dir", str(site.node().data)])[0] == 0
        site.await_registry()
        (site.work / "s.avsc").write_text('"string"')
        (site.work / "seed").mkdir()
        (site.work / "seed" / "t.properties").write_text("")
        yield site


def _connects(site: Site, listener: socket.socket, words: list[str], **variables: str) -> bool:
    """True if the command connects to the listener before it ends."""
    with subprocess.Popen([os.environ["OTTLA_BIN"], *words], env=variables, cwd=site.work, stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            until("a connection or the exit", lambda: process.poll() is not None or _is_waiting(listener))
            return _is_waiting(listener)
        finally:
            process.kill()


def _is_waiting(listener: socket.socket) -> bool:
    waiting = select.poll()
    waiting.register(listener, select.POLLIN)
    return bool(waiting.poll(50))


def test_every_client_honours_the_profile(site: Site) -> None:
    """Each way to select a cluster makes each command connect to it."""
    missed, profile = [], str(site.work / "elsewhere.properties")
    for command in (command for command in commands() if not _is_local(command)):
        words = _words(command, site.bootstrap)
        ways = {"--profile": [*words, "--profile", profile], "--profile first": ["--profile", profile, *words],
                "-B": [*words, "-B", "ADDRESS"], "OTTLA_PROFILE": words}
        # In `topics`, --config is a topic setting, and `restore-topic` reads a broker's keys from it.
        if "--config" in command.shared and words[0] not in ("topics", "restore-topic"):
            ways["--config"] = [*words, "--config", profile]
        for way, line in ways.items():
            with socket.create_server(("127.0.0.1", 0)) as listener:
                address = f"127.0.0.1:{listener.getsockname()[1]}"
                Path(profile).write_text(f"bootstrap.servers={address}\n")
                variables = {way: profile} if way == "OTTLA_PROFILE" else {}
                if (command.name, way) == ("migrate check", "OTTLA_PROFILE"):
                    # Its target is optional, so the variable must not change what it checks.
                    assert "use --profile" in _run(site, line, **variables)[2]
                elif not _connects(site, listener, [word.replace("ADDRESS", address) for word in line], **variables):
                    missed.append(f"{command.name}: {way}")
    assert not missed


def _is_json(text: str) -> bool:
    try:
        return bool([json.loads(line) for line in text.splitlines()])
    except ValueError:
        return False


def test_no_shared_flag_is_silently_ignored(site: Site) -> None:
    """A flag is named in a warning or an error, or it changes the outcome."""
    ignored, variables = [], {"OTTLA_PROFILE": str(site.client_properties())}
    for command in (it for it in commands() if it.name.split()[0] not in ("start", "dev", "fault")):
        words = _words(command, site.bootstrap)
        _run(site, words, **variables)
        plain = _run(site, words, **variables)
        assert "Usage:" not in plain[2], f"add the required arguments of `{command.name}` to ARGUMENTS"
        for flag in sorted(command.shared - set(words)):
            value = [VALUES.get(flag, "missing-" + command.name.replace(" ", "-"))] if command.flags[flag] else []
            _, out, err = outcome = _run(site, [*words, flag, *value], **variables)
            if flag in err and flag not in plain[2]:
                continue
            if file := next((ELSEWHERE[it] for it in ELSEWHERE if re.fullmatch(it, f"{command.name} {flag}")), None):
                assert f'"{flag}"' in (Path(__file__).parents[2] / file).read_text(), f"{file} does not use {flag}"
                continue
            # A command that fails, or waits for confirmation, prints no JSON.
            is_used = _is_json(out) or not out if flag == "--json" else outcome != plain
            if not is_used:
                ignored.append(f"{command.name} {flag}")
    assert not ignored


def test_clients_share_their_flags_and_verbs(site: Site) -> None:
    names = {command.name for command in commands()}
    assert ARGUMENTS.keys() <= names, "the help text was not understood"
    for command in (command for command in commands() if not _is_local(command)):
        assert "--json" in command.flags or command.name == "api-versions", command.name
    for verbs in (("list", "ls"), ("describe", "show"), ("create", "add"), ("delete", "remove", "rm")):
        for parent in {name.split()[0] for name in names if name.split()[-1] in verbs}:
            helps = {_run(site, [parent, verb, "-h"]) for verb in verbs}
            assert [code for code, _, _ in helps] == [0], (parent, verbs)


def test_help_starts_with_the_first_commands() -> None:
    program = os.environ["OTTLA_BIN"]
    completed = subprocess.check_output([program, "completion", "fish"], text=True)
    known = set(re.findall(r'needs_command" -f -a "([\w-]+)"', completed)) - {"help"}
    for flag in ("-h", "--help"):
        text = subprocess.check_output([program, flag], text=True)
        groups = re.findall(r"(?m)^(Commands.*):\n((?: .*\n)+)", text)
        listed = [name for _, lines in groups for name in re.findall(r"(?m)^ {2}([a-z-]+)", lines)]
        assert listed[:5] == ["dev", "start", "topics", "produce", "consume"]
        assert any(line.startswith("  ottla dev --demo") for line in text.splitlines()[:20])
        assert len(listed) > 60 and sorted(listed) == sorted(known)
        assert "Commands for other tasks" not in text, "add the new command to GROUPS in src/cli/help.rs"
    assert "KAFKA_CFG_*" in text
