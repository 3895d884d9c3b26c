"""Selects pytest tests as cases, and reports each to run.py as one `check` line (see harness/report.py).

A test that does not apply raises `Skipped`. Every other skip counts as "could not run": `Unavailable`, `pytest.skip`,
`skipif`, `importorskip` and `xfail`.
"""

import os
import signal
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from harness.report import Report, Skipped, Unavailable

pytest.register_assert_rewrite("harness.operated")

# The result of a test is that of its worst phase: setup, call or teardown.
SEVERITY = ("ok", "skipped", "unavailable", "failed")
PHASES = pytest.StashKey[list[tuple[str, str]]]()
MARKERS = (
    "full: runs only with --full, or if --cases has its exact name",
    "on_request: runs only if --cases has its exact name",
    "case_name(name): the name for --cases and the check line; {} stands for the function's name without test_",
)


@pytest.fixture
def work(request: pytest.FixtureRequest) -> Path:
    """A new directory with the name of the case. Unlike `tmp_path`, its path is short enough for Unix sockets."""
    folder = Path(os.environ["OTTLA_WORK"]) / case_name(request.node)
    folder.mkdir(parents=True)
    return folder


@pytest.fixture
def report() -> Iterator[Report]:
    """For figures, and for checks inside a test. The test continues after a failed check, and fails at its end."""
    checks = Report()
    yield checks
    if checks.failed:
        pytest.fail(f"{checks.failed} of its checks failed", pytrace=False)


@pytest.fixture
def is_full(pytestconfig: pytest.Config) -> bool:
    """Whether to use the sizes of a release."""
    return pytestconfig.getoption("full")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cases", default="", help="run only these cases; a word that names none matches parts of names")
    parser.addoption("--full", action="store_true", help="use the sizes of a release, and run the tests marked full")


def pytest_configure(config: pytest.Config) -> None:
    for marker in MARKERS:
        config.addinivalue_line("markers", marker)
    # Pytest would treat SystemExit as one failed test. An interrupt tears down the fixtures and ends the run.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A shell starts background jobs with SIGINT ignored. The commands that tests interrupt must not inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    usual = [item for item in items if not item.get_closest_marker("on_request")
             and (config.getoption("full") or not item.get_closest_marker("full"))]
    matches = {word: [item for item in items if case_name(item) == word]
               or [item for item in usual if word in f"test_{case_name(item)}"]
               for word in config.getoption("cases").split()}
    if unknown := [word for word, found in matches.items() if not found]:
        raise pytest.UsageError(f"no such case: {' '.join(unknown)}; there are: {' '.join(map(case_name, items))}")
    chosen = [item for item in items if any(item in found for found in matches.values())] if matches else usual
    # The full cases come last, so that the others find shared nodes in the same state with and without --full.
    items[:] = sorted(chosen, key=lambda item: item.get_closest_marker("full") is not None)


def case_name(item: pytest.Item) -> str:
    """The name of a test in `--cases`, in its `check` line and of its `work` directory."""
    name = item.name.removeprefix("test_")
    marker = item.get_closest_marker("case_name")
    return marker.args[0].replace("{}", name.partition("[")[0]) if marker else name


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if not report.passed:
        result = "failed" if report.failed else "unavailable"
        print_check(report.nodeid or "collection", result, report.longreprtext.splitlines()[-1])


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None],
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    error = call.excinfo.value if call.excinfo else None
    if isinstance(error, (Skipped, Unavailable)):
        report.outcome, report.longrepr = "skipped", (str(item.path), 0, str(error))
    phases = item.stash.setdefault(PHASES, [])
    if report.failed:
        phases.append(("failed", f"{type(error).__name__}: {error}" if error else report.longreprtext))
    elif report.skipped:
        phases.append(("skipped" if isinstance(error, Skipped) else "unavailable", str(error)))
    elif call.when == "call":
        phases.append(("ok", f"{call.duration:.1f} s"))
    if call.when == "teardown":
        print_check(case_name(item), *max(phases, key=lambda phase: SEVERITY.index(phase[0])))
    return report


@pytest.hookimpl(wrapper=True)
def pytest_report_teststatus() -> Generator[None, tuple[str, str, object], tuple[str, str, object]]:
    """Drops the progress marks: run.py would not recognize a `check` or `figure` line that starts with one."""
    category, _, word = yield
    return category, "", word


def print_check(name: str, result: str, detail: str) -> None:
    # The test's own output may not have ended its line.
    print(f"\ncheck {'_'.join(name.split())} {result} {' '.join(detail.split())[:300]}", flush=True)
