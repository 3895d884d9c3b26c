"""Reports each pytest test to run.py as one `check` line (see harness/report.py).

A test that does not apply raises `Skipped`. Every other skip counts as "could not run": `Unavailable`, `pytest.skip`,
`skipif`, `importorskip` and `xfail`.
"""

import signal
from collections.abc import Generator

import pytest

from harness.report import Skipped, Unavailable

pytest.register_assert_rewrite("harness.operated")

# The result of a test is that of its worst phase: setup, call or teardown.
SEVERITY = ("ok", "skipped", "unavailable", "failed")
PHASES = pytest.StashKey[list[tuple[str, str]]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cases", default="", help="run only the tests whose names contain one of these words")


def pytest_configure() -> None:
    # Pytest would treat SystemExit as one failed test. An interrupt tears down the fixtures and ends the run.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    words = config.getoption("cases").split()
    if unknown := [word for word in words if not any(word in item.name for item in items)]:
        raise pytest.UsageError(f"no such case: {' '.join(unknown)}; there are: {' '.join(it.name for it in items)}")
    items[:] = [item for item in items if not words or any(word in item.name for word in words)]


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
        print_check(item.name.removeprefix("test_"), *max(phases, key=lambda phase: SEVERITY.index(phase[0])))
    return report


def print_check(name: str, result: str, detail: str) -> None:
    # Pytest's progress marks do not end their line.
    print(f"\ncheck {'_'.join(name.split())} {result} {' '.join(detail.split())[:300]}", flush=True)
