"""Delay topics across a failover and a failback: their settings, their pause and their progress."""

from pathlib import Path

from mirror import Mirror, site, stage
from side import Commit, Side
from test_standby import reverse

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


def test_removed_settings(work: Path) -> None:
    """A delivery that was ended starts again neither at the standby nor after the failback."""
    removed = {TARGET: "orders", "ottla.delay.ms": "1", "ottla.ack.from.memory": "true"}
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        start_delivery(mirror, removed)
        assert removed.items() <= target.configs("later").items()
        theirs.ottla("configs", "delete", "--topic", "later", *removed)
        source.write("later", value="not for the target")
        mirror.stop()
        assert not removed.items() & target.configs("later").items()
        back = reverse(mirror, theirs)
        back.order("--failback")
        back.stop()
        assert not removed.items() & source.configs("later").items()
        assert source.values("orders") == ["first"]


def test_delivery_ended_before_the_failure(work: Path) -> None:
    """The standby has missed the removal of the target."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        start_delivery(mirror)
        mirror.stop("--force")
        source.alter_configs("later", {TARGET: None})
        back = reverse(mirror, theirs)
        back.order("--failback")
        back.begin_stop()
        back.await_obstacle("is not copied back")
        assert not source.configs("later").get(TARGET)
        target.alter_configs("later", {TARGET: None})
        back.stop()


def test_switchover_with_a_paused_delivery(work: Path) -> None:
    """The pause is not copied, and ends with the failback. Retention stays as it is."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        start_delivery(mirror, {"retention.ms": "86400000"})
        theirs.ottla("topics", "pause-delivery", "later")
        source.write("later", value="during the first pause")
        mirror.stop()
        deliver(target, "at the standby")
        back = reverse(mirror, theirs)
        back.order("--failback")
        mirror.site.ottla("topics", "pause-delivery", "later")
        target.write("later", value="during the second pause")
        back.stop()
        deliver(source, "last")
        assert source.values("orders") == source.values("later")
        assert source.configs("later")["retention.ms"] == "86400000"


def test_cursor_beyond_the_copy(work: Path) -> None:
    """A forced cutover lowers the cursor below the first offset that its metadata describes."""
    with stage(work) as (source, target, mirror):
        start_delivery(mirror)
        mirror.pause("later")
        deliver(source, "second")
        source.alter_configs("later", {"ottla.delay.ms": "1"})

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


def test_target_lags_behind_its_delay_topic(work: Path) -> None:
    """The standby delivers what the source had delivered, because those copies have not reached it."""
    with stage(work) as (source, target, mirror):
        start_delivery(mirror)
        mirror.pause("orders")
        deliver(source, "second")
        until("the source's cursor", lambda: source.position(GROUP, "later") == 2)
        mirror.await_level("later")
        await_round(mirror)
        mirror.stop("--force")
        deliver(target, "last")
        assert target.values("orders") == ["first", "second", "last"]


def test_standby_is_lost_during_the_failback(work: Path) -> None:
    """The failback has truncated the target, and has rewound the cursor. The primary delivers again."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        start_delivery(mirror)
        mirror.stop("--force")
        deliver(source, "diverged")
        until("the source's cursor", lambda: source.position(GROUP, "later") == 2)
        # The standby's cursor stays ahead of the primary's copy, so it is never copied.
        target.write("later", value="x" * 100_000)
        for _batch in range(5):
            deliver(target, str(target.ends("later")) + "x" * 100_000)
        theirs.ottla("configs", "set", "--cluster", "mirror.replication.throttled.rate=1")
        back = reverse(mirror, theirs)
        back.define("--alter", "fetch.max.bytes=1")
        back.order("--failback", "--save", work / "diverged.jsonl")
        mirror.site.node().kill()
        theirs.node().stop()
        theirs.node().start()
        back.stop("--force")
        mirror.site.node().start()
        deliver(source, "last")
        assert source.values("orders").count("first") == 1


def await_round(mirror: Mirror) -> None:
    """Waits until the mirror has read the source's groups again."""
    for offset in (0, 1):
        mirror.source.commit("marker", "later", Commit(offset))
        until("the marker", lambda: mirror.target.position("marker", "later") == offset)  # noqa: B023
