"""Every route of the tables in `src` gets its largest input and a larger one, from one client and from fifty."""

import json
import re
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from tenants import FORM, JSON_RECORDS, MIB, SMALL_NODE, V2, create, within_limit, write

from harness import load
from harness.web import Site

ROOT = Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "compat-tests" / "public-api"))
from source_surface import declared  # noqa: E402

SERVICES = ("console", "registry", "rest")
ROUTE_LIMIT_S = 30
TOO_LARGE = (413, 414)
# The longest address that the HTTP library parses.
ADDRESS_BYTES = 65_534
# What stands for a parameter, by the segment before it.
NAMES = {"topics": "t", "lags": "t", "assignments": "t", "partitions": "0", "records": "0", "{}": "0", "brokers": "1",
         "replicas": "1", "ids": "1", "versions": "1", "configs": "retention.ms", "settings": "retention.ms"}


@dataclass(frozen=True)
class Body:
    """The limit of a body, and its densest content: `item` is repeated in place of the `*` in `frame`."""

    bytes_max: int
    frame: str
    item: object = ""
    items_max: int = sys.maxsize
    kind: str = "application/json"

    def of(self, size: int) -> bytes:
        if self.kind == FORM:
            return self.frame.replace("*", "a" * (size - len(self.frame) + 1)).encode()
        item = json.dumps(self.item, separators=(",", ":"))
        count = min(self.items_max, (size - len(self.frame)) // (len(item) + 1))
        return self.frame.replace("*", ",".join([item] * count)).encode().ljust(size)


def form(field: str, bytes_max: int = 4 * MIB) -> Body:
    return Body(bytes_max, f"{field}=*", kind=FORM)


def consumer(field: str, item: object) -> Body:
    return Body(MIB, f'{{"{field}":[*]}}', item, 150_000, V2)


PARTITION, VALUE = {"topic": "t", "partition": 0}, [{"a": 1}] * 10
ACL = {"resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL", "principal": "User:u", "host": "*",
       "operation": "READ", "permission": "ALLOW"}
SCHEMA = Body(8 * MIB, '{"schema":"\\"int\\"","metadata":{"sensitive":[*]}}', "a", 200_000)
CONFIG = Body(8 * MIB, '{"compatibility":"NONE","defaultMetadata":{"sensitive":[*]}}', "a", 1000)
MODE = Body(8 * MIB, '{"mode":"READWRITE","unknown":[*]}', 1, 1000)
RECORDS = Body(64 * MIB, '{"records":[*]}', {"value": VALUE}, 100_000, JSON_RECORDS)
ALTERATIONS = Body(4 * MIB, '{"data":[*]}', {"name": "retention.ms", "value": "1"})
SETTING = Body(4 * MIB, '{"value":"3600000"}')
UNREAD = Body(0, "")
INSTANCE, CLUSTER = "/consumers/{}/instances/{}", "/v3/clusters/{}"
# A row for each route that takes a body. The largest input of any other is its address.
BODIES = {
    **{f"console POST /{path}": form(field) for field, paths in {
        "principal": "acls/new acls/remove", "broker": "balancing/drain balancing/drain/cancel",
        "topic": "balancing/run balancing/run/cancel dead-letters/redrive transactions/abort",
        "group": "groups/delete groups/reset", "user": "quotas/new quotas/quota",
        "role": "roles/assign roles/delete roles/new roles/unassign",
        "name": "new-topic topics/{}/delete users/delete users/new users/password "
                "connect/pause connect/restart connect/resume",
        "partitions": "topics/{}/add-partitions topics/{}/delete-records", "value": "topics/{}/settings/{}",
        "schema": "schemas/edit", "level": "schemas/compatibility", "version": "schemas/delete",
        "text": "topics/{}/records/proto",
    }.items() for path in paths.split()},
    "console POST /topics/{}/records/new": form("value", 32 * MIB),
    "console POST /login": form("username", 64 << 10),
    "console POST /logout": UNREAD,
    **{f"registry POST {path}": SCHEMA for path in (
        "/", "/subjects/{}", "/subjects/{}/versions", "/compatibility/subjects/{}/versions",
        "/compatibility/subjects/{}/versions/{}")},
    **{f"registry PUT /config{subject}": CONFIG for subject in ("", "/{}")},
    **{f"registry PUT /mode{subject}": MODE for subject in ("", "/{}")},
    "rest POST /": UNREAD,
    "rest POST /topics/{}": RECORDS,
    "rest POST /topics/{}/partitions/{}": RECORDS,
    "rest POST /consumers/{}": Body(MIB, "{}", kind=V2),
    f"rest POST {INSTANCE}/subscription": consumer("topics", "t"),
    **{f"rest {route}": consumer("partitions", PARTITION) for route in (
        f"POST {INSTANCE}/assignments", f"GET {INSTANCE}/offsets", f"POST {INSTANCE}/positions/beginning",
        f"POST {INSTANCE}/positions/end")},
    **{f"rest POST {INSTANCE}/{path}": consumer("offsets", {**PARTITION, "offset": 0})
       for path in ("offsets", "positions")},
    f"rest POST {CLUSTER}/acls": Body(4 * MIB, json.dumps({**ACL, "host": "127.0.0.1"})),
    f"rest POST {CLUSTER}/acls:batch": Body(4 * MIB, '{"data":[*]}', ACL, 10_000),
    f"rest POST {CLUSTER}/topics": Body(4 * MIB, '{"topic_name":"new","configs":[*]}', {"name": "a", "value": "1"}),
    f"rest PATCH {CLUSTER}/topics/{{}}": Body(4 * MIB, '{"partitions_count":2}'),
    **{f"rest POST {CLUSTER}/{path}:alter": ALTERATIONS
       for path in ("broker-configs", "brokers/{}/configs", "topics/{}/configs")},
    **{f"rest PUT {CLUSTER}/{path}/{{}}": SETTING
       for path in ("broker-configs", "brokers/{}/configs", "topics/{}/configs")},
    f"rest POST {CLUSTER}/topics/{{}}/records:batch":
        Body(64 * MIB, '{"entries":[*]}', {"id": "a", "value": {"type": "JSON", "data": VALUE}}, 10_000),
    # A stream has no size. It reports an oversized record in its body, which the suite `rest` checks.
    f"rest POST {CLUSTER}/topics/{{}}/records": Body(-1, '{"value":{"type":"JSON","data":[*]}}', {"a": 1}),
}


def routes(service: str) -> list[str]:
    """Deletions come last."""
    found = {line.removeprefix("route ") for line in declared(ROOT) if line.startswith(f"route {service} ")}
    return sorted(found, key=lambda route: (" DELETE " in route, route))


def test_every_route_with_a_body_has_a_row() -> None:
    known = {route for service in SERVICES for route in routes(service)}
    assert len(known) > 150
    assert {route for route in known if re.search(" (POST|PUT|PATCH) ", route)} - set(BODIES) == set()
    assert set(BODIES) - known == set()


class Sender:
    """Sends the inputs of a route to a node that has a topic with records, a schema and a consumer instance."""

    def __init__(self, site: Site) -> None:
        self.site, self.cluster = site, site.rest().get("/v3/clusters").ok()["data"][0]["cluster_id"]
        create(site, "t")
        write(site, "t", [b'"%s"' % (b"a" * 900_000)] * 4)
        site.registry().post("/subjects/x/versions", {"schema": '"int"'}).ok()
        site.rest().post("/consumers/x", {"name": "x"}, kind=V2).ok()

    def send(self, route: str, clients: int, is_beyond: bool) -> dict[int, bytes]:
        """Returns each status, with the beginning of a response that has it."""
        service, method, pattern = route.split()
        parts, names = pattern.split("/"), {**NAMES, "clusters": self.cluster}
        path = "/".join(names.get(before, "x") if it == "{}" else it for before, it in zip(["", *parts], parts))
        row, body = BODIES.get(route, UNREAD), None
        if row.bytes_max > 0:
            body = row.of(row.bytes_max + is_beyond)
        elif row.bytes_max < 0 and not is_beyond:
            body = row.of(8 * MIB)
        else:
            path = f"{path}?q=".ljust(ADDRESS_BYTES + is_beyond, "a")
        started = time.monotonic()
        with ThreadPoolExecutor(clients) as pool:
            answers = list(pool.map(lambda _: self.site.web(service).call(method, path, body, kind=row.kind),
                                    range(clients)))
        assert time.monotonic() - started < ROUTE_LIMIT_S, route
        return {answer.status: re.sub(rb"(?s).*<main|<[^>]*>", b"", answer.body[:20_000])[:200] for answer in answers}


@contextmanager
def steady_producer(site: Site) -> Iterator[None]:
    """Fails unless every record of a producer on another topic is acknowledged within five seconds."""
    create(site, "steady")
    ledger = load.Ledger(site.bootstrap, "steady", 1, 1, {**site.kafka(), "message.timeout.ms": 5000}, pause_s=0.02)
    ledger.start()
    try:
        yield
    finally:
        ledger.stopping.set()
    ledger.finish(exactly_once=False, login=site.kafka(), ordered=False)
    assert 0 < ledger.acked_total == sum(ledger.sent)


def among(responses: dict[int, bytes], statuses: set[int]) -> dict[int, bytes]:
    """The responses with one of these statuses, and all server errors."""
    return {status: text for status, text in responses.items() if status in statuses or status >= 500}


def check_all(service: str, check: Callable[[str], object]) -> None:
    if faults := [f"{route}: {fault}" for route in routes(service) if (fault := check(route))]:
        pytest.fail("\n".join(faults), pytrace=False)


@pytest.mark.parametrize("service", SERVICES)
def test_largest_inputs_on_a_small_node(tmp_path: Path, service: str) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site:
        sender = Sender(site)

        def check(route: str) -> object:
            with within_limit(site, route):
                beyond = sender.send(route, 1, True) | sender.send(route, 50, True)
                alone, many = sender.send(route, 1, False), sender.send(route, 50, False)
            accepted = {status: text for status, text in beyond.items() if status not in TOO_LARGE}
            return accepted or among(alone, {429}) or among(many, set())

        with steady_producer(site):
            check_all(service, check)
        assert site.node().stop() == 0
        site.node().start()
        with within_limit(site):
            site.await_registry()
            write(site, "steady", [b"v"])


@pytest.mark.parametrize("service", SERVICES)
def test_largest_inputs_fit_a_large_node(tmp_path: Path, service: str) -> None:
    with Site(tmp_path, settings={"ottla.memory.bytes": str(8 << 30)}) as site:
        sender = Sender(site)
        check_all(service, lambda route: among(sender.send(route, 1, False), {*TOO_LARGE, 429}))
