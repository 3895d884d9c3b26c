"""The runbooks of docs/operate/operations.md as they are printed, and the faults that they guard against."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from machines import Site

from harness.report import Report


@pytest.fixture
def is_tiered() -> bool:
    """Whether the site has a tier and encryption. test_runbooks.py runs its cases both ways."""
    return False


@pytest.fixture
def site(work: Path, report: Report, is_tiered: bool) -> Iterator[Site]:
    with closing(Site(work, report)) as machines:
        if is_tiered:
            machines.use_tier()
        yield machines
