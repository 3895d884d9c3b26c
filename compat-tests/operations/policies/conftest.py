"""The broker that most tests of this suite use."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.web import Site

pytest.register_assert_rewrite("governed")


@pytest.fixture
def site(work: Path) -> Iterator[Site]:
    """One node without policies."""
    with Site(work, settings={"mirror.metadata.refresh.interval.ms": "100"}) as started:
        yield started
