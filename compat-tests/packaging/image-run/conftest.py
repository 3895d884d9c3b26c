"""Creates the network that the containers of all cases share."""

import os

import containers
import pytest
from harness.report import Unavailable


@pytest.fixture(scope="session", autouse=True)
def container_network() -> None:
    if os.getpid() != 1:
        raise Unavailable("the cases change the network, so they run only in the namespaces of suite.py")
    containers.make_network()
