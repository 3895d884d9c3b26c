"""The console in a real browser, against three real nodes.

With OTTLA_SCREENSHOTS set to a folder, every page that is audited is saved there: light, dark and narrow.
"""

from collections.abc import Iterator

import pytest
from stage import OPEN


@pytest.fixture(scope="session", autouse=True)
def shared_stage() -> Iterator[None]:
    """Closes the nodes, the proxy and the browser that the cases have started."""
    with OPEN:
        yield
