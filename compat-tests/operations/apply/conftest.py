"""The clusters of this suite."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.web import Site

pytest.register_assert_rewrite("applying")


@pytest.fixture
def site(work: Path) -> Iterator[Site]:
    """One node with SASL and an authorizer. `admin` is a super user, and `reader` may describe everything."""
    with Site(work, secured=True, settings={"offsets.topic.num.partitions": "1"}) as started:
        started.await_registry()
        yield started
