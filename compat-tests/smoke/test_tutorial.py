"""Runs the `sh` blocks of docs/tutorial.md in one shell, as printed, and checks their output.

A `text` block directly after an `sh` block is its expected output, in any line order, because partitions are read
concurrently. Output in a block without a language is only an example. Free loopback ports replace the default ones.
"""

import json
import os
import re
import signal
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.broker import Target, free_ports
from harness.waiting import LIMIT_S

PAGE = Path(__file__).resolve().parents[2] / "docs" / "tutorial.md"
BLOCK = re.compile(r"```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.DOTALL)
DEFAULT_PORT = re.compile(r"\b(9092|9404|9480)\b")
SEPARATOR = "end-of-block"


@dataclass(frozen=True)
class Step:
    """One `sh` block, the output that the page shows for it (empty if none), and its standard output."""

    commands: str
    expected: str
    output: str


@pytest.fixture(scope="module")
def steps(tmp_path_factory: pytest.TempPathFactory) -> list[Step]:
    """Runs the whole tutorial. Every command must succeed."""
    work = tmp_path_factory.mktemp("tutorial")
    blocks = BLOCK.findall(PAGE.read_text())
    kafka, metrics, console = (f"127.0.0.1:{port}" for port in free_ports(3))
    script = "".join(f"{commands}echo {SEPARATOR}\n" for commands, _ in blocks)
    script = script.replace("127.0.0.1:9404", metrics).replace("127.0.0.1:9480", console)
    assert not DEFAULT_PORT.search(script), "the tutorial uses a default port in a form that this test does not replace"

    outputs = run_shell(script, work, environment(work, kafka, metrics, console)).split(f"{SEPARATOR}\n")[:-1]
    return [Step(commands, expected, output) for (commands, expected), output in zip(blocks, outputs, strict=True)]


def test_tutorial_prints_the_output_that_it_shows(steps: list[Step]) -> None:
    checked = [step for step in steps if step.expected]
    assert checked, "the tutorial shows no output"
    for step in checked:
        assert sorted(step.output.splitlines()) == sorted(step.expected.splitlines()), step.commands


def test_tutorial_group_lags_by_two_records(steps: list[Step]) -> None:
    (step,) = (step for step in steps if "groups describe billing --json" in step.commands)
    group = json.loads(step.output)
    assert group["lag"]["offsets"] == 2
    assert [(it["committed"], it["end"]) for it in group["partitions"]] == [(2, 3), (0, 1), (1, 1)]


def environment(work: Path, kafka: str, metrics: str, console: str) -> dict[str, str]:
    """Puts `ottla` on the PATH, and points both the broker and the client commands at these addresses."""
    (work / "bin").mkdir()
    (work / "bin" / "ottla").symlink_to(Path(Target.from_env("ottla").program).resolve())
    profile = work / "client.properties"
    profile.write_text(f"bootstrap.servers={kafka}\n")
    return {
        "PATH": f"{work / 'bin'}{os.pathsep}{os.environ['PATH']}",
        "HOME": str(work),
        "KAFKA_LISTENERS": f"PLAINTEXT://{kafka}",
        "KAFKA_OTTLA_METRICS_LISTENER": metrics,
        "KAFKA_OTTLA_CONSOLE_LISTENER": console,
        "OTTLA_PROFILE": str(profile),
    }


def run_shell(script: str, work: Path, env: dict[str, str]) -> str:
    """Returns the script's standard output. It has its own process group, so that a failure leaves no broker behind."""
    stdout, stderr = work / "stdout.log", work / "stderr.log"
    with stdout.open("w") as out, stderr.open("w") as err:
        shell = subprocess.Popen(["bash", "-euxo", "pipefail", "-c", script], cwd=work, env=env,
                                 stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True)
    try:
        code = shell.wait(LIMIT_S)
    finally:
        if shell.returncode != 0:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
    assert code == 0, stdout.read_text() + stderr.read_text()
    return stdout.read_text()
