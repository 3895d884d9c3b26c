"""Draining and balancing, with real processes under the load of unmodified clients."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import variants
from fleet import Fleet

from harness.report import Report


@pytest.fixture(params=variants.DEFAULT)
def is_secured(request: pytest.FixtureRequest) -> bool:
    return request.param


@pytest.fixture
def fleet(work: Path, report: Report, is_secured: bool) -> Iterator[Fleet]:
    with closing(Fleet(work, report, is_secured)) as nodes:
        yield nodes
