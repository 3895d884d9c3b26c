"""Delay topics across a failover and a failback: their settings, their pause and their progress."""

from pathlib import Path

from mirror import Mirror, site, stage
from side import Commit, Side
from standby_cases import reverse

from harness.waiting import until

TARGET, GROUP = "ottla.delay.target", "__ottla_delay.later"


def start_delivery(mirror: Mirror, settings: dict[str, str] | None = None) -> None:
    """The source delivers from `later` to `orders`. Both are mirrored, with the first record and its cursor."""
    mirror.source.create("orders")
    mirror.source.create("later", 1, {TARGET: "orders", **(settings or {})})
    mirror.start()
    deliver(mirror.source, "first")
    until("the cursor", lambda: mirror.source.position(GROUP, "later") == mirror.target.position(GROUP, "later") == 1)
    mirror.await_level("later", "orders")


def deliver(side: Side, value: str) -> None:
    side.write("later", value=value)
    until(f"the delivery of {value}", lambda: value in side.values("orders"))


def test_cursor_beyond_the_copy(work: Path) -> None:
    """A forced cutover lowers the cursor below the first offset that its metadata describes."""
    with stage(work) as (source, target, mirror):
        start_delivery(mirror)
        mirror.pause("later")
        deliver(source, "second")
        source.alter("later", "ottla.delay.ms", "1")

        def first_span() -> int:
            deliver(source, str(source.ends("later")))
            return int(source.commits(GROUP)["later", 0].metadata.split(";")[3].split(",")[0])

        until("a cursor that starts after the copy", first_span, lambda offset: offset > 1)
        mirror.await_level("orders")
        mirror.await_notice("once the mirror reaches that offset", group=GROUP)
        await_round(mirror)
        before = source.values("orders")
        mirror.stop("--force")
        deliver(target, "last")
        assert target.values("orders") == [*before, "last"]


def await_round(mirror: Mirror) -> None:
    """Waits until the mirror has read the source's groups again."""
    for offset in (0, 1):
        mirror.source.commit("marker", "later", Commit(offset))
        until("the marker", lambda: mirror.target.position("marker", "later") == offset)  # noqa: B023
