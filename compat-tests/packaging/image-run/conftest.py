"""Creates the network that the containers of all cases share."""

import os

import pytest
from harness.bridge import make_network
from harness.report import Unavailable


@pytest.fixture(scope="session", autouse=True)
def container_network() -> None:
    if os.getpid() != 1:
        raise Unavailable("the cases change the network, so they run only in the namespaces of suite.py")
    make_network()
