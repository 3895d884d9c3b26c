"""Starts the Kubernetes cluster that all cases share."""

import os
import threading
import traceback

import pytest
import release
from harness.report import Unavailable


@pytest.fixture(scope="session", autouse=True)
def kubernetes() -> None:
    if os.getpid() != 1:
        raise Unavailable("the cases change the network, so they run only in the namespaces of suite.py")
    threading.excepthook = end_at_once
    os.umask(0o022)  # pods are not root
    release.cluster()


def end_at_once(failure: threading.ExceptHookArgs) -> None:
    """Without one of its threads the stand-in is broken, and every case would only wait for its limit."""
    traceback.print_exception(failure.exc_value)
    print(f"check stand-in failed {failure.exc_value!r}", flush=True)
    os._exit(1)
