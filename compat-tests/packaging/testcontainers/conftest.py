"""Creates the network that all cases share, and an engine for each case."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

# The scratch root is that of the kubernetes suite.
sys.path.append(str(Path(__file__).resolve().parents[1] / "kubernetes"))

from engine import Engine
from harness.bridge import make_network
from harness.report import Unavailable


@pytest.fixture(scope="session", autouse=True)
def container_network() -> None:
    if os.getpid() != 1:
        raise Unavailable("the cases change the network, so they run only in the namespaces of suite.py")
    os.umask(0o022)  # containers do not run as root
    make_network()


@pytest.fixture
def engine(work: Path) -> Iterator[Engine]:
    with Engine(work) as running:
        yield running
