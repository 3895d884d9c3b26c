"""Creates the network that the containers of all cases share."""

import os
from pathlib import Path

import pytest
from harness.bridge import make_network
from harness.report import Unavailable


@pytest.fixture(scope="session", autouse=True)
def container_network() -> None:
    if os.getpid() != 1:
        raise Unavailable("the cases change the network, so they run only in the namespaces of suite.py")
    make_network()
    # The compose files publish 39092 and 49092. A client that gets one as its local port blocks it through TIME_WAIT.
    Path("/proc/sys/net/ipv4/ip_local_port_range").write_text("50000 60999")
