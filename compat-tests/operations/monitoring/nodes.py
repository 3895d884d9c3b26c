"""What an operator sees of a node: its pages, its metrics and its log. Every wait ends with its condition."""

import base64
import contextlib
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator

from harness.broker import Broker
from harness.cluster import Cluster, Node
from harness.waiting import LIMIT_S, until


def page(node: Broker, path: str) -> tuple[int, str]:
    """Status and text of a page; status 0 while the port is closed."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.second_port}{path}", timeout=LIMIT_S) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()
    except OSError as failure:
        return 0, str(failure)


def metric(node: Broker, series: str) -> float | None:
    """The value of a series, which is written with its labels as on the page."""
    lines = [line for line in page(node, "/metrics")[1].splitlines() if line.startswith(f"{series} ")]
    return float(lines[0].rsplit(" ", 1)[1]) if lines else None


def logged(node: Broker, *words: str) -> list[str]:
    """The lines of the log that have all these words."""
    lines = node.log.read_text(errors="replace").splitlines() if node.log.exists() else []
    return [line for line in lines if all(word in line for word in words)]


def expect(what: str, holds: object, seen: object) -> None:
    """Fails with what was seen."""
    if not holds:
        raise AssertionError(f"{what}: {seen}")


def await_page(node: Broker, path: str, status: int, *words: str) -> str:
    """Waits until a page has this status and these words; returns its text."""
    return until(f"{node.log.stem}: {path} is {status} with {words}", lambda: page(node, path),
                 lambda seen: seen[0] == status and all(word in seen[1] for word in words))[1]


def expect_page(node: Broker, path: str, status: int, *words: str) -> None:
    """Fails unless a page has this status and these words now."""
    seen = page(node, path)
    expect(f"{node.log.stem}: {path}", seen[0] == status and all(word in seen[1] for word in words), seen)


def await_condition(node: Broker, name: str, status: int, *words: str) -> None:
    """Waits for the warning, which must come without a look at any page; then for the page and the metric."""
    until(f"{node.log.stem} warns of {name} with {words}", lambda: logged(node, "WARN", f'condition="{name}"', *words))
    await_page(node, "/health/ready", status, *words)
    until(f"the metric of {name}", lambda: metric(node, f'ottla_health_condition{{condition="{name}"}}') == 1)


def await_healthy(nodes: list[Node]) -> None:
    """Waits until every node is ready without a remark, has caught up, and may be stopped."""
    def pages(node: Node) -> list[object]:
        return [page(node, "/health/ready"), page(node, "/health/caught-up"), page(node, "/health/may-stop")[0]]

    healthy = [[(200, "ready\n"), (200, "caught up\n"), 200]] * len(nodes)
    until("all nodes are healthy", lambda: [pages(node) for node in nodes], lambda seen: seen == healthy)


def controller(cluster: Cluster) -> Node:
    """The active controller."""
    name = "kafka_controller_kafkacontroller_activecontrollercount"
    return until("one active controller", lambda: [node for node in cluster.nodes if metric(node, name) == 1],
                 lambda active: len(active) == 1)[0]


def format_dynamic(cluster: Cluster) -> None:
    """Formats the nodes for a quorum whose voters can change."""
    cluster.dynamic = True
    voters = ",".join(f"{node.number}@{node.controller_host}:{node.controller_port}:{directory(node)}"
                      for node in cluster.voting)
    for node in cluster.voting:
        cluster.format(node, "--initial-controllers", voters)


def directory(node: Node) -> str:
    """The id that `format_dynamic` gives to the directory of a node."""
    return base64.urlsafe_b64encode(bytes([7] * 15 + [node.number])).decode().rstrip("=")


@contextlib.contextmanager
def starting(cluster: Cluster) -> Iterator[None]:
    """Runs nodes that are not expected to become ready."""
    def start() -> None:
        with contextlib.suppress(RuntimeError, AttributeError):  # they are killed while they start
            cluster.start()

    thread = threading.Thread(target=start)
    thread.start()
    try:
        for node in cluster.nodes:
            await_page(node, "/health/live", 200)
        yield
    finally:
        cluster.kill()
        thread.join()
