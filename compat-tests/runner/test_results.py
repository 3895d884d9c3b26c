"""What run.py counts as passed, for plain programs and for pytest."""

import io
import os
import subprocess
import sys
import tempfile
from argparse import Namespace
from contextlib import redirect_stdout
from pathlib import Path
from unittest.mock import patch

import pytest

import run
from harness.report import Unavailable
from runner.outcome import Outcome
from runner.preparation import pytest_command, with_releases
from runner.suite import Prepare, Program, Suite

PYTEST_CASES = """
import pytest
from harness.report import Skipped, Unavailable

@pytest.fixture
def bad_teardown():
    yield
    raise OSError

def test_passes(): pass
def test_fails(): assert False
def test_teardown(bad_teardown): pass
def test_inapplicable(): raise Skipped("reason")
def test_no_tool(): raise Unavailable("reason")
def test_skip(): pytest.skip("reason")
@pytest.mark.skipif(True, reason="reason")
def test_skipif(): pass
@pytest.mark.xfail
def test_xfail(): assert False
"""
NAMED_CASES = """
import pytest

@pytest.mark.full
def test_copy_large(): pass
def test_copy(): pass
def test_copy_twice(): pass
@pytest.mark.on_request
def test_copy_by_hand(): pass
@pytest.mark.case_name("deleted-topic")
def test_deleted_topic(work): assert work.name == "deleted-topic" and work.is_dir()
@pytest.mark.parametrize("tls", [pytest.param(True, marks=pytest.mark.case_name("secured_{}"))])
def test_login(tls): pass
"""
INNER_CHECKS = """
def test_first(): pass
def test_steps(report):
    report.figure("size", 3, "MB")
    with report.check("step"):
        assert 1 + 1 == int("3")
"""


def shell(script: str) -> Prepare:
    return lambda _: [Program(f"sh-{hash(script)}", ["sh", "-c", script])]


def missing_toolchain(_: Namespace) -> list[Program]:
    raise Unavailable("no compiler")


def exit_code(work: Path, prepare: Prepare, arguments: str) -> int:
    """Runs run.py with a catalog of the suite `tried` and one that passes."""
    suites = [Suite("tried", "", prepare, "src", plain=True), Suite("good", "", shell("echo check g ok"), "src", True)]
    files = {"OTTLA_NOT_RUN": str(work / "not-run"), "OTTLA_TOTALS": str(work / "totals")}
    run.ENDING.clear()
    with (patch.object(run, "SUITES", suites), patch.object(sys, "argv", ["run.py", *arguments.split()]),
          patch.object(tempfile, "tempdir", str(work)), patch.dict(os.environ, files)):
        # Its `check` lines would count as results of this suite.
        with redirect_stdout(io.StringIO()):
            return run.main()


@pytest.mark.parametrize(("prepare", "plain", "strict"), [
    pytest.param(shell("echo check a ok; echo check b skipped"), 0, 0, id="does_not_apply"),
    pytest.param(shell("echo check a ok; echo check b unavailable"), 0, 1, id="case_could_not_run"),
    pytest.param(missing_toolchain, 0, 1, id="suite_could_not_run"),
    pytest.param(shell("echo check a skipped"), 0, 1, id="nothing_applies"),
    pytest.param(shell("echo check a ok; echo check b failed"), 1, 1, id="failed"),
    pytest.param(shell("echo check a ok; exit 3"), 1, 1, id="crashed"),
    pytest.param(shell("true"), 1, 1, id="no_checks"),
    pytest.param(lambda _: [], 1, 1, id="no_programs"),
])
def test_exit_code(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, prepare: Prepare, plain: int, strict: int) -> None:
    monkeypatch.chdir(run.HERE.parent)
    assert exit_code(tmp_path, prepare, "--short") == plain
    assert bool((tmp_path / "not-run").read_text()) == (plain != strict)
    for arguments in ("", "--full", "tried", "--short tried good", "--short --for src/tier"):
        assert exit_code(tmp_path, prepare, arguments) == strict, arguments


def test_totals_count_passed_failed_and_skipped_checks(tmp_path: Path) -> None:
    checks = shell("echo check a ok; echo check b ok; echo check c failed; echo check d skipped")
    assert exit_code(tmp_path, checks, "--short") == 1
    assert (tmp_path / "totals").read_text() == "2 1 1\n1 0 0\n"


def test_prepare_runs_no_program(tmp_path: Path) -> None:
    assert exit_code(tmp_path, shell("echo check a failed"), "--short --prepare") == 0
    assert exit_code(tmp_path, missing_toolchain, "--short --prepare") == 1


def test_uncovered_path_fails(tmp_path: Path) -> None:
    assert exit_code(tmp_path, shell("echo check a ok"), "--for LICENSE") == 1


def test_seed_reaches_programs(tmp_path: Path) -> None:
    assert exit_code(tmp_path, shell('[ "$OTTLA_TEST_SEED" = 77 ] && echo check a ok'), "--seed 77") == 0


def test_old_release_only_for_cases_that_need_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTTLA_OLD_BIN", "/old")
    prepare = with_releases(shell("true"), cases="mixed", full=True)
    for cases, full, is_set in ((None, False, False), (None, True, True), ("a mixed", False, True), ("a", True, False)):
        (program,) = prepare(Namespace(cases=cases, full=full, against="ottla"))
        assert program.env == ({"OTTLA_OLD_BIN": "/old"} if is_set else {})


@pytest.mark.parametrize(("cases", "expected"), [
    ("", ["passes", "fails teardown", "inapplicable", "test_module.py no_tool skip skipif xfail"]),
    ("passes inapplicable", ["passes", "", "inapplicable", "test_module.py"]),
    ("passes misspelled", ["", "exit", "", "test_module.py"]),
], ids=["all", "selected", "unknown_case"])
def test_pytest_results(tmp_path: Path, cases: str, expected: list[str]) -> None:
    (tmp_path / "test_cases.py").write_text(PYTEST_CASES)
    (tmp_path / "test_module.py").write_text("import pytest\npytest.importorskip('no_such_module')\n")
    outcome, _ = run_pytest(tmp_path, cases)
    results = (outcome.ok, outcome.failed, outcome.skipped, outcome.unavailable)
    assert [" ".join(name for name, _ in checks) for checks in results] == expected


@pytest.mark.parametrize(("cases", "full", "expected"), [
    pytest.param("", False, "copy copy_twice deleted-topic secured_login", id="default"),
    pytest.param("", True, "copy copy_twice deleted-topic secured_login copy_large", id="full"),
    pytest.param("copy deleted-topic", True, "copy deleted-topic", id="exact_names"),
    pytest.param("cop", False, "copy copy_twice", id="part_of_a_name"),
    pytest.param("copy_by_hand copy_large", False, "copy_by_hand copy_large", id="marked_cases"),
])
def test_case_selection(tmp_path: Path, cases: str, full: bool, expected: str) -> None:
    (tmp_path / "test_named.py").write_text(NAMED_CASES)
    outcome, code = run_pytest(tmp_path, cases, full)
    assert (" ".join(name for name, _ in outcome.ok), code) == (expected, 0)


def test_failed_inner_check_fails_its_test(tmp_path: Path) -> None:
    (tmp_path / "test_inner.py").write_text(INNER_CHECKS)
    outcome, code = run_pytest(tmp_path, "")
    assert ([name for name, _ in outcome.failed], outcome.figures, code) == (["step", "steps"], ["size 3 MB"], 1)
    assert "(1 + 1) == 3" in dict(outcome.failed)["step"]


def run_pytest(folder: Path, cases: str, full: bool = False) -> tuple[Outcome, int]:
    """What run.py makes of the tests in a folder, and pytest's exit code."""
    done = subprocess.run(pytest_command(folder, cases, full=full), cwd=folder, capture_output=True, text=True,
                          env={**os.environ, "OTTLA_WORK": str(folder)}, check=False)
    outcome = Outcome("pytest")
    for line in done.stdout.splitlines():
        outcome.take(line)
    outcome.finish(done.returncode)
    return outcome, done.returncode
