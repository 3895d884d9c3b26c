"""The commands, flags, settings and metrics that the binary describes."""

import os
import re
import subprocess
from collections.abc import Iterator

# `--help` omits these, so each is probed by name.
HIDDEN_COMMANDS = ["text"]
HIDDEN_FLAGS = [
    "dev --topic", "dev --topics", "kafka-console-consumer --whitelist", "kafka-console-producer --broker-list",
]
# The sections of the configuration reference that are not about the broker.
RESOURCES = {"Topics": "topic", "Groups": "group", "Client metrics": "client-metrics"}


def environment() -> dict[str, str]:
    """Keeps the caller's profile and settings away from the binary."""
    return {name: os.environ[name] for name in ("PATH", "TMPDIR") if name in os.environ}


def described(binary: str) -> Iterator[str]:
    yield from _command(binary, [])
    for command in HIDDEN_COMMANDS:
        yield from _command(binary, [command])
    yield from (f"flag ottla {flag}" for flag in HIDDEN_FLAGS if _output(binary, *flag.split(), "value", "--help"))
    for section, (name, type, *_) in _rows(_output(binary, "docs", "configuration")):
        yield f"setting {RESOURCES.get(section, 'broker')} {name} {type}"
    for _, (name, kind, labels, *_) in _rows(_output(binary, "docs", "metrics")):
        yield f"metric {name} {kind}"
        yield from (f"metric {name} label {label}" for label in re.findall(r"\w+", labels))


def _command(binary: str, words: list[str]) -> Iterator[str]:
    text = _output(binary, *words, "-h")
    name = " ".join(["ottla", *words])
    if not text:
        return
    yield f"command {name}"
    for heading, body in re.findall(r"(?m)^(\S.*):\n((?:(?: .*)?\n)+)", text):
        for position, row in enumerate(re.split(r"\n(?= {2}\S| {6}--)", body), start=1):
            aliases, values = _listed(row, "alias(?:es)?"), _listed(row, "possible values")
            if heading.startswith("Commands"):
                for command in {row.split()[0], *aliases} - {"help"}:
                    yield from _command(binary, [*words, command])
            elif heading == "Arguments":
                yield from (f"argument {name} {position}{value}" for value in ["", *(f"={it}" for it in values)])
            elif not heading.startswith("Example") and (flag := re.match(r" +(?:(-\w), )?(--?[\w.-]*\w)( <)?", row)):
                if flag[2] != "--help":
                    spellings = filter(None, [flag[1], flag[2], *aliases])
                    yield from (f"flag {name} {it}{' VALUE' if flag[3] else ''}" for it in spellings)
                    yield from (f"flag {name} {flag[2]}={value}" for value in values)


def _listed(row: str, label: str) -> list[str]:
    found = re.search(rf"\[{label}: (.*?)\]", " ".join(row.split()))
    return found[1].split(", ") if found else []


def _rows(page: str) -> Iterator[tuple[str, list[str]]]:
    section = ""
    for line in page.splitlines():
        if line.startswith("## "):
            section = line[3:]
        elif line.startswith("| `"):
            yield section, [cell.strip(" `") for cell in line.split("|")[1:]]


def _output(binary: str, *arguments: str) -> str:
    """Empty if the binary rejects the arguments, so that what they describe is reported as removed."""
    command = [binary, *arguments]
    result = subprocess.run(command, input="", capture_output=True, text=True, env=environment(), timeout=60)
    return result.stdout if result.returncode == 0 else ""
