"""Producers other than librdkafka. Each writes pairs of a value and its due time to the topic `later`."""

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

from delayed import HEADER

from harness import toolchain
from harness.waiting import LIMIT_S
from harness.web import Site

SUITES = Path(__file__).resolve().parents[1]


def produce_with_java(site: Site, dues: Iterable[tuple[int, int]]) -> None:
    command = [str(SUITES / "kafka" / "tool"), "kafka-console-producer", "--bootstrap-server", site.bootstrap,
               "--topic", "later", "--reader-property", "parse.headers=true", "--reader-property", "parse.key=true"]
    lines = "".join(f"{HEADER}:{due_ms}\t{number}\t{number}\n" for number, due_ms in dues)
    subprocess.run(command, input=lines, text=True, timeout=10 * LIMIT_S, check=True)


def produce_with_franz_go(site: Site, dues: Iterable[tuple[int, int]]) -> None:
    program = toolchain.go_program(SUITES / "franz-go", SUITES / "harness" / "go")
    lines = "".join(f"{number} {due_ms}\n" for number, due_ms in dues)
    subprocess.run([str(program), "delay"], input=lines, text=True, timeout=5 * LIMIT_S, check=True,
                   env={**os.environ, "OTTLA_BOOTSTRAP": site.node().bootstrap})
