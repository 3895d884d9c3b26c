"""A source broker that is isolated from its controller, and keeps serving a partition that it no longer leads."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

from mirror import QUIET, Mirror, copy_of, site
from proxy import Proxy
from side import Side

from harness.waiting import until


@contextmanager
def isolated_broker(work: Path, replicas: list[int], quiet_ms: int = 200) -> Iterator[Mirror]:
    """Yields a mirror that has copied three records of `orders`, and requests metadata from the isolated broker 1."""
    source = site(work / "source", 2, {"min.insync.replicas": "1"})
    isolated, controller = source.nodes
    isolated.settings["process.roles"] = "broker"
    with closing(Proxy()) as proxy:
        address = proxy.forward_to(lambda: (controller.controller_host, controller.controller_port))
        isolated.cluster = controller.cluster = SimpleNamespace(dynamic=False, voters=f"2@{address}")
        controller.settings["advertised.listeners"] = f"PLAINTEXT://{controller.bootstrap},CONTROLLER://{address}"
        target = site(work / "target", settings={QUIET: str(quiet_ms)})
        with (source, closing(Side([controller])) as side,
              copy_of(side, target, f"bootstrap.servers={isolated.bootstrap}") as mirror):
            side.create("orders", replicas=[replicas])
            side.write("orders", 3)
            mirror.start()
            mirror.await_level("orders")
            proxy.hold(lambda _: True)
            until("broker 1 to be fenced", lambda: len(side.connect().call("Metadata", 1, topics=[])["brokers"]) == 1)
            yield mirror


@contextmanager
def deposed_leader(work: Path, quiet_ms: int = 200) -> Iterator[Mirror]:
    """As `isolated_broker`, but broker 2 has replaced broker 1 as the leader of `orders`, and has seven records."""
    with isolated_broker(work, [1, 2], quiet_ms) as mirror:
        until("broker 2 to lead", lambda: mirror.source.layout("orders")[0]["leader_id"] == 2)
        mirror.source.write("orders", 4)
        yield mirror


def restart_on_isolated_broker(mirror: Mirror) -> None:
    """Restarts the mirror with broker 1 as its bootstrap server, and waits until it has switched to broker 2."""
    mirror.define("--alter")
    mirror.site.node().stop()
    mirror.source.create("last", replicas=[[2]])
    mirror.site.node().start()
    until("a topic that only broker 2 knows", lambda: "last" in mirror.target.topics())


def test_deposed_leader_lacks_copied_records(work: Path) -> None:
    """The source has lost nothing, so the mirror finds the current leader and continues."""
    with deposed_leader(work) as mirror:
        mirror.define("--alter", f"bootstrap.servers={mirror.source.nodes[0].bootstrap}")
        mirror.await_level("orders")
        mirror.define("--alter")
        mirror.site.node().stop()
        mirror.source.write("orders", 2)
        mirror.site.node().start()
        mirror.await_same("orders")


def test_deposed_leader_cannot_complete_a_cutover(work: Path) -> None:
    """The copy ends where the deposed leader's log does, but the source has more records and another topic."""
    with deposed_leader(work) as mirror:
        mirror.source.create("later", replicas=[[2]])
        mirror.source.write("later", 2)
        mirror.stop()
        assert [len(mirror.target.values(topic)) for topic in ("orders", "later")] == [7, 2]


def test_cutover_leaves_a_deposed_leader_that_the_copy_has_overtaken(work: Path) -> None:
    """The copy grows to seven records during the quiet time, while the deposed leader keeps reporting three."""
    with deposed_leader(work, quiet_ms=3000) as mirror:
        mirror.stop()
        assert len(mirror.target.values("orders")) == 7


def test_cutover_needs_a_second_broker(work: Path) -> None:
    """The isolated broker has the only replica of `orders`. The broker that knows another topic is unavailable."""
    with isolated_broker(work, [1]) as mirror:
        mirror.source.create("later", replicas=[[2]])
        mirror.source.write("later", 2)
        unavailable = mirror.source.nodes[0]
        unavailable.kill()
        mirror.begin_stop()
        mirror.await_obstacle(unavailable.bootstrap)
        assert mirror.states() == {"orders": "STOPPING"}


def test_isolated_broker_lacks_a_new_topic(work: Path) -> None:
    """A topic that was created after the isolation began is not reported as deleted."""
    with deposed_leader(work) as mirror:
        mirror.define("--alter", f"bootstrap.servers={mirror.source.nodes[0].bootstrap}")
        mirror.source.create("later", replicas=[[2]])
        until("the new topic", lambda: "later" in mirror.target.topics())
        restart_on_isolated_broker(mirror)
        assert mirror.states()["later"] != "FAILED"


def test_isolated_broker_has_the_predecessor_of_a_topic(work: Path) -> None:
    """A topic that was recreated after the isolation began is not mistaken for a replacement of its own copy."""
    with deposed_leader(work) as mirror:
        mirror.define("--alter", f"bootstrap.servers={mirror.source.nodes[0].bootstrap}")
        mirror.source.delete("orders")
        mirror.await_failure("orders", "deleted")
        mirror.target.delete("orders")
        mirror.source.create("orders", replicas=[[2]])
        until("the new copy", lambda: mirror.states().get("orders", "FAILED") != "FAILED")
        restart_on_isolated_broker(mirror)
        assert mirror.states()["orders"] != "FAILED"
