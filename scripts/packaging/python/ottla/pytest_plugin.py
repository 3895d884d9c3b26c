"""The fixtures for pytest, which finds this module through the wheel's entry point."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from ._broker import Broker, start
from ._error import OttlaError
from ._seed import resolve

LOG_LINES_MAX = 200


@pytest.fixture
def ottla_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new broker for each test. `@pytest.mark.ottla("orders:3", nodes=3)` takes the arguments of `ottla.start`."""
    marker = request.node.get_closest_marker("ottla") or pytest.mark.ottla.mark
    paths = {name: resolve(path, request.path) for name in ("seed", "config") if (path := marker.kwargs.get(name))}
    with _start_or_fail(*marker.args, **{**marker.kwargs, **paths}) as broker:
        yield broker


@pytest.fixture(scope="session")
def ottla_session_broker() -> Iterator[Broker]:
    """The broker behind `ottla_shared_broker`. To change its options, override this fixture in conftest.py."""
    with _start_or_fail() as broker:
        yield broker


@pytest.fixture
def ottla_shared_broker(request: pytest.FixtureRequest, ottla_session_broker: Broker) -> Iterator[Broker]:
    """One broker for the whole session. Topics and groups persist; faults are cleared after each test."""
    if request.node.get_closest_marker("ottla") and "ottla_broker" not in request.fixturenames:
        pytest.fail("the ottla marker applies only to ottla_broker; to configure ottla_shared_broker, override "
                    "ottla_session_broker in conftest.py", pytrace=False)
    yield ottla_session_broker
    ottla_session_broker.faults.clear()


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(*topics, **options): the arguments of ottla.start for ottla_broker")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Shows with a failed test the log of every broker that a fixture gave it."""
    report = (yield).get_result()
    if not report.failed:
        return
    values = (getattr(item, "funcargs", None) or {}).values()
    for broker in dict.fromkeys(value for value in values if isinstance(value, Broker)):
        lines = broker.log().splitlines()[-LOG_LINES_MAX:]
        report.sections.append((f"Captured log of ottla at {broker.bootstrap_servers}", "\n".join(lines) or "(empty)"))


def _start_or_fail(*topics: str, **options: Any) -> Broker:
    """A failed start is reported by the broker's sentence alone: a traceback through this package would hide it."""
    try:
        return start(*topics, **options)
    except OttlaError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
