"""Runs the `ottla` binary. A `ClusterFixture` adds the flags that connect a command to its cluster."""

import os
import subprocess
from typing import Any

from harness.broker import Broker
from harness.waiting import LIMIT_S

Result = subprocess.CompletedProcess[str]


def run(*words: object, code: int | None = 0, says: str = "", given: str | bytes | None = None,
        program: str | None = None, errors: str = "strict", **options: Any) -> Result:
    """Runs a command, which must exit with `code`, unless that is `None`, and print `says` to either stream.

    `given` is its input. `errors` is passed to `bytes.decode`, and `options` to `subprocess.run`.
    """
    defaults = {"stdin": subprocess.DEVNULL if given is None else None, "stdout": subprocess.PIPE,
                "stderr": subprocess.PIPE, "timeout": LIMIT_S}
    command = [program or os.environ["OTTLA_BIN"], *map(str, words)]
    done = subprocess.run(command, input=given.encode() if isinstance(given, str) else given, check=False,
                          **{**defaults, **options})
    stdout, stderr = ((stream or b"").decode(errors=errors) for stream in (done.stdout, done.stderr))
    problem = f"ottla {' '.join(command[1:])[:300]}: exit code {done.returncode}: {stderr[-3000:]}{stdout[-3000:]}"
    assert code in (None, done.returncode), problem
    assert says in stdout + stderr, f"expected {says!r}: {problem}"
    return subprocess.CompletedProcess(command, done.returncode, stdout, stderr)


def ottla(*words: object, **options: Any) -> str:
    """Like `run`, but returns the standard output."""
    return run(*words, **options).stdout


def combined_output(*words: object, **options: Any) -> str:
    """Like `run`, but returns both streams as a terminal would show them."""
    return run(*words, stderr=subprocess.STDOUT, **options).stdout


def node_flags(node: Broker) -> list[str]:
    """The flags with which a node starts. They give its settings to an offline command."""
    command: list[str] = node.target.command(node)
    return command[command.index(node.target.program) + 1:]
