"""How a trial fails, and the wait for a condition that fails it."""

import time
from collections.abc import Callable
from typing import TypeVar

LIMIT_S = 90
POLL_S = 0.1
T = TypeVar("T")


class Violation(Exception):
    """A broken invariant. Shortening keeps only those step lists that fail with the same `kind`."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(message)
        self.kind = kind


class NotYet(Exception):
    """A condition that does not hold now but may hold later, such as a request that a client would retry."""


def eventually(kind: str, attempt: Callable[[], T], limit_s: float = LIMIT_S) -> T:
    """Repeats `attempt` while it raises `NotYet`. At the limit, the last reason becomes a violation."""
    deadline = time.monotonic() + limit_s
    while True:
        try:
            return attempt()
        except NotYet as reason:
            if time.monotonic() > deadline:
                raise Violation(kind, f"after {limit_s:.0f} s: {reason}") from None
        time.sleep(POLL_S)


def require(condition: object, reason: str) -> None:
    """Raises `NotYet` unless the condition holds."""
    if not condition:
        raise NotYet(reason)
