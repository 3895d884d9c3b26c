"""The wait for a condition."""

import time
from collections.abc import Callable
from typing import Any, TypeVar, overload

LIMIT_S = 120
T = TypeVar("T")


@overload
def until(what: str, look: Callable[[], T | None], *, limit_s: float = ...) -> T: ...
@overload
def until(what: str, look: Callable[[], T], holds: Callable[[T], object], *, limit_s: float = ...) -> T: ...
def until(what: str, look: Callable[[], Any], holds: Callable[[Any], object] = bool, *,
          limit_s: float = LIMIT_S) -> Any:
    """Repeats `look` until its result is true, or satisfies `holds`. Returns that result."""
    deadline = time.monotonic() + limit_s
    while not holds(seen := look()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {limit_s} s; last seen: {seen!r}")
        time.sleep(0.05)
    return seen
