"""The suite `connect-admin`: Kafka Connect in the CLI and the console. It uses the console suite's browser."""

from collections.abc import Iterator

import pytest
from stage import OPEN


@pytest.fixture(scope="session", autouse=True)
def shared_browser() -> Iterator[None]:
    """Closes the browser that the tests have started."""
    with OPEN:
        yield
