"""The `bash`, `python` and `java` examples of docs/develop/queues.md, as printed."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness import toolchain
from harness.waiting import LIMIT_S, until
from harness.web import Site

TESTS = Path(__file__).resolve().parents[1]
PAGE = (TESTS.parent / "docs" / "develop" / "queues.md").read_text()
SETUP, JOBS, INSPECTION = re.findall(r"```bash\n(.*?)```", PAGE, re.DOTALL)
KAFKA = "4.4.0"
LANGUAGES = ["python", "java"]


def run(site: Site, script: str) -> str:
    env = {**os.environ, "OTTLA_PROFILE": str(site.client_properties())}
    command = ["bash", "-ec", f'ottla() {{ "$OTTLA_BIN" "$@"; }}\n{script}']
    return subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, timeout=LIMIT_S, check=True).stdout


def described(site: Site) -> Any:
    return json.loads(site.ottla("groups", "describe", "workers", "--json"))


def worker_command(site: Site, language: str, job_ms: int) -> list[str]:
    """Only the address differs from the page, and the duration of a job unless it is 500 ms."""
    (program,) = re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)
    sleep = {"python": ("sleep(0.5)", f"sleep({job_ms / 1000})"), "java": ("sleep(500)", f"sleep({job_ms})")}[language]
    assert sleep[0] in program
    program = program.replace("localhost:9092", site.bootstrap).replace(*sleep)
    if language == "python":
        return [sys.executable, "-uc", program]
    source = site.work / "Worker.java"
    source.write_text(program)
    return ["java", "-cp", toolchain.java_jars(TESTS / "share", KAFKA), str(source)]


@contextmanager
def workers(site: Site, language: str, count: int, job_ms: int = 500) -> Iterator[Callable[[], list[list[str]]]]:
    """Starts workers, and waits for their assignments. Yields a function that returns the lines of each."""
    command = worker_command(site, language, job_ms)
    logs = [site.work / f"worker-{number}.log" for number in range(count)]
    with ExitStack() as stack:
        for log in logs:
            process = stack.enter_context(subprocess.Popen(command, stdout=stack.enter_context(log.open("w"))))
            stack.callback(process.kill)
        until("the group", lambda: "workers" in site.ottla("groups"))
        until("the assignments", lambda: [it["assignment"] for it in described(site)["assignments"]],
              lambda assignments: len(assignments) == count and all(assignments))
        yield lambda: [log.read_text().splitlines() for log in logs]


def assert_each_job_runs_once(site: Site, language: str, jobs: int, job_ms: int) -> None:
    with workers(site, language, 2, job_ms) as output:
        run(site, f"seq {jobs} | ottla produce jobs")
        until("every job has run", output, lambda lines: sum(map(len, lines)) >= jobs)
        group = until("every job is acknowledged", lambda: described(site), lambda it: it["lag"]["offsets"] == 0)
    first, second = output()
    assert sorted(first + second) == sorted(f"done: {number + 1}" for number in range(jobs))
    assert first and second, "one worker ran every job"
    assert (group["retries"]["expired_locks"], group["retries"]["redeliveries"]) == (0, 0)
    assert [finding["sentence"] for finding in group["findings"]] == ["The group is caught up"]


@pytest.mark.parametrize("language", LANGUAGES)
def test_job_queue(site: Site, language: str) -> None:
    run(site, SETUP)
    with workers(site, language, 1) as output:
        run(site, JOBS)
        until("the worker has handled every job", lambda: len(output()[0]) == 5)
        shown = until("the dead letter", lambda: run(site, INSPECTION), lambda text: "broken" in text.splitlines())
    assert sorted(output()[0]) == [
        "done: remind", "done: welcome", *(f"failed: broken, attempt {attempt}" for attempt in (1, 2, 3))]
    assert "discarded 1 record" in shown and "Delivers to jobs" in shown


@pytest.mark.parametrize("language", LANGUAGES)
def test_two_workers_run_eighty_slow_jobs_once(site: Site, language: str) -> None:
    run(site, SETUP)
    assert_each_job_runs_once(site, language, 80, 500)


@pytest.mark.parametrize(("language", "jobs", "job_ms"), [("python", 6, 5000), ("java", 2, 18_000)])
def test_work_that_outlasts_the_lock_runs_once(site: Site, language: str, jobs: int, job_ms: int) -> None:
    """In Python, the batch of jobs takes longer than the lock; in Java, each job does."""
    run(site, SETUP)
    site.ottla("configs", "set", "--group", "workers", "share.record.lock.duration.ms=15000")
    assert_each_job_runs_once(site, language, jobs, job_ms)


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_worker_holds_one_job_across_three_brokers(work: Path, language: str) -> None:
    """A job that a worker acquired from another broker in advance would lose its lock."""
    with Site(work, nodes=3, settings={"group.share.min.record.lock.duration.ms": "1000"}) as site:
        run(site, SETUP.replace("--partitions 1", "--partitions 3").replace("=60000", "=7000"))
        for partition in range(3):
            run(site, f"echo {partition} | ottla produce jobs --partition {partition}")
        with workers(site, language, 1, 4000) as output:
            until("every job is acknowledged", lambda: len(output()[0]) >= 3 and described(site)["lag"]["offsets"] == 0)
        assert sorted(output()[0]) == ["done: 0", "done: 1", "done: 2"]
        assert described(site)["retries"]["expired_locks"] == 0
