"""The broker that most tests of this suite use."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.web import Site

pytest.register_assert_rewrite("delayed")


@pytest.fixture
def site(work: Path) -> Iterator[Site]:
    """One node that applies retention often."""
    settings = {"log.retention.check.interval.ms": "100", "mirror.metadata.refresh.interval.ms": "100"}
    with Site(work, settings=settings) as started:
        yield started
