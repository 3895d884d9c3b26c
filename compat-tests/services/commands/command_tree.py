"""Ottla's own commands and their flags, read from the binary's help."""

import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache


@dataclass(frozen=True)
class Command:
    name: str
    # Each flag, and whether it takes a value.
    flags: dict[str, bool]
    # The flags that it shares with its parent or with all clients. A command can accept these without reading them.
    shared: set[str]


@cache
def commands() -> list[Command]:
    """Every command that can be run, except the kafka-* commands."""
    return list(_tree([], set()))


def _tree(words: list[str], inherited: set[str]) -> Iterator[Command]:
    text = subprocess.check_output([os.environ["OTTLA_BIN"], *words, "-h"], text=True)
    flags = {flag: bool(value) for flag, value in re.findall(r"(?m)^ {2}(?:-\w, | {4})(--[\w-]+)( <)?", text)}
    flags = {flag: has_value for flag, has_value in flags.items() if flag not in ("--help", "--version")}
    if words and not re.search(r"(?m)^Usage:.* <COMMAND>", text):
        everywhere = {"--bootstrap-server", "--command-config", "--profile", "--json"}
        yield Command(" ".join(words), flags, flags.keys() & (inherited | everywhere))
    for section in re.findall(r"(?m)^Commands.*:\n((?: .*\n)+)", text):
        for name in re.findall(r"(?m)^ {2}([a-z-]+)", section):
            if name != "help" and not name.startswith("kafka-"):
                is_client = "--data-dir" not in subprocess.check_output([os.environ["OTTLA_BIN"], *words, name, "-h"],
                                                                        text=True)
                yield from _tree([*words, name], set() if is_client and not words else set(flags))
