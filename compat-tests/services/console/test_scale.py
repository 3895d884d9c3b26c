"""What the console costs on a large node, and what keeping its facts costs a producer. Figures only: no time is judged.

OTTLA_TOPICS, OTTLA_PARTITIONS (of each topic), OTTLA_GROUPS and OTTLA_CONNECTIONS raise the sizes. OTTLA_OLD_BIN is the
program to compare with.
"""

import os
import shutil
import struct
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import pytest
from bench import wire
from confluent_kafka.admin import AclBinding, NewTopic
from harness.broker import Broker, Target
from harness.report import Report, Unavailable
from harness.waiting import LIMIT_S, until
from harness.web import Site, Web, password
from hostile.frames import frame
from topic_data import producer

TOPICS, PARTITIONS, GROUPS, CONNECTIONS = (
    int(os.environ.get(f"OTTLA_{name}", usual))
    for name, usual in (("TOPICS", 10_000), ("PARTITIONS", 3), ("GROUPS", 10_000), ("CONNECTIONS", 10_000)))
SUBJECTS, REFUSALS, RECORDS = 1000, 1000, 3
FIND_COORDINATOR, SASL_HANDSHAKE, SASL_AUTHENTICATE = (10, 0), (17, 1), (36, 0)
# Each list is visited this often, unless that takes longer.
VISITS, VISITS_MS = 7, 5000
STEADY_PAUSE_S = 0.002
ROUNDS, ROUND_REQUESTS, PRODUCERS = 40, 3200, 16


class Client(wire.Connection):
    """A connection with a client id of its own, which logs in as `user`."""

    def __init__(self, port: int, user: str = "admin", client_id: str = "scale") -> None:
        super().__init__(port)
        self.head = struct.pack(">i", wire.CORRELATION) + wire.text(client_id)
        login = f"\0{user}\0{password(user)}".encode()
        self.call(SASL_HANDSHAKE, wire.text("PLAIN"))
        assert self.call(SASL_AUTHENTICATE, struct.pack(">i", len(login)) + login).take(">h") == (0,)

    def call(self, api: tuple[int, int], body: bytes) -> wire.Answer:
        """One request."""
        return self.ask(frame(struct.pack(">hh", *api) + self.head + body))

    def describe(self, topic: str) -> None:
        """Asks for the metadata of a topic."""
        self.call(wire.METADATA, struct.pack(">i", 1) + wire.text(topic) + b"\0")

    def insist(self, steps: Iterable[wire.Step]) -> None:
        """Sends the steps a hundred at a time, and repeats each that is refused."""
        left = list(steps)
        for start in range(0, len(left), 100):
            some = left[start:start + 100]
            self.socket.sendall(b"".join(step.request for step in some))
            for step in [step for step in some if step.refusal(self.ask(b""))]:
                until(step.name, partial(lambda it: not it.refusal(self.ask(it.request)), step))


class SteadyProducer(threading.Thread):
    """One record every 2 ms. A wait counts from the time when its record was due, so a stall counts in full."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.client, self.has_ended = Client(port), threading.Event()
        self.waits: list[float] = []

    def run(self) -> None:
        step, due = wire.produce("steady", int(time.time() * 1000)), 0.0
        while not self.has_ended.wait(max(0, due - time.monotonic())):
            # A measurement inherits no backlog from the one before.
            waits = self.waits
            due = due if waits else time.monotonic()
            assert not step.refusal(self.client.ask(step.request))
            waits.append(time.monotonic() - due)
            due += STEADY_PAUSE_S

    def report(self, report: Report, name: str) -> None:
        """States the p99 of the waits since the last call, once there are 500."""
        until("the producer's records", lambda: len(self.waits) >= 500)
        waits, self.waits = sorted(self.waits), []
        report.figure(f"{name}.produce_p99", round(waits[len(waits) * 99 // 100] * 1000, 1), "ms")


def fill(nodes: Site) -> list[str]:
    """Topics with records and an ACL each, groups that are behind, schemas and refusals. Returns the topics."""
    topics = [f"orders-{number:06}" + (".dlq" if number % 100 == 99 else "") for number in range(TOPICS)]
    port, admin = nodes.node().port, nodes.admin()
    for start in range(0, TOPICS, 500):
        some = topics[start:start + 500]
        made = admin.create_topics([NewTopic(topic, PARTITIONS, 1) for topic in some])
        rules = [AclBinding("TOPIC", it, "LITERAL", f"User:{it}", "*", "READ", "ALLOW") for it in some]
        allowed = admin.create_acls(rules)
        for outcome in [*made.values(), *allowed.values()]:
            outcome.result(LIMIT_S)
    nodes.allow("reader", "DESCRIBE", "TRANSACTIONAL_ID")
    with Client(port) as client:
        client.insist(wire.topic("steady", 1))
        client.call(FIND_COORDINATOR, wire.text("any"))
        client.insist([wire.produce(it, int(time.time() * 1000), range(PARTITIONS)) for it in topics] * RECORDS)
        client.insist(wire.commit(f"group-{it:06}", topics[it % TOPICS], PARTITIONS, it // TOPICS % 2)
                      for it in range(GROUPS))
    registry = nodes.registry()
    for topic in topics[:SUBJECTS]:
        registry.post(f"/subjects/{topic}-value/versions", {"schema": '"string"'}).ok()
    for start in range(0, REFUSALS, 50):
        with Client(port, "nobody") as client:
            for topic in topics[start:start + 50]:
                client.describe(topic)
    return topics


@pytest.mark.full
def test_lists_on_a_large_node(work: Path, report: Report) -> None:
    """Measures each list, as a user whose ACLs are looked up, and the waits of a producer meanwhile."""
    with Site(work, secured=True) as nodes, ExitStack() as ending:
        broker, topics = nodes.node(), fill(nodes)
        for number in range(CONNECTIONS):
            ending.enter_context(Client(broker.port, client_id=f"client-{number}")).describe("steady")
        unended = producer({"transactional.id": "unended", "transaction.timeout.ms": 900_000}, nodes)
        unended.init_transactions(LIMIT_S)
        unended.begin_transaction()
        unended.produce(topics[0], b"x", partition=0)
        assert unended.flush(LIMIT_S) == 0
        steady = SteadyProducer(broker.port)
        steady.start()
        ending.callback(steady.join)
        ending.callback(steady.has_ended.set)

        def measure(name: str, fetch: Callable[[], str], expected: str) -> None:
            times: list[int] = []
            while len(times) < VISITS and sum(times) < VISITS_MS:
                began = time.monotonic()
                text = fetch()
                times.append(round((time.monotonic() - began) * 1000))
                assert expected in text, f"{name} lacks {expected!r}: {text[:3000]}"
            report.figure(f"{name}.first", times[0], "ms")
            report.figure(f"{name}.median", median(times), "ms")
            steady.report(report, name)
            report.figure(f"{name}.memory", broker.memory_bytes() >> 20, "MiB")

        def page(web: Web, path: str) -> str:
            return web.get(path).body.decode()

        until("the producer's records", lambda: len(steady.waits) >= 2500)
        steady.report(report, "alone")
        report.figure("alone.memory", broker.memory_bytes() >> 20, "MiB")
        console = nodes.web("console", user="reader")
        for path, expected in {
            "/": "Nodes up", "/topics": topics[0], "/groups": f"{GROUPS:,} groups", "/clients": "client-0",
            "/refusals": "User:nobody", "/transactions": "unended", "/dead-letters": ".dlq", "/acls": topics[0],
            "/schemas": f"{topics[0]}-value", f"/topics/{topics[0]}/consumers": "group-000000",
        }.items():
            measure("page-" + (path.rpartition("/")[2] or "overview"), partial(page, console, path), expected)
        for command, expected in {"groups": f"group-{GROUPS - 1:06}", "topics": topics[-1], "status": "1"}.items():
            measure(f"ottla-{command}", partial(nodes.ottla, command, user="reader"), expected)
        metrics = Web(f"http://{broker.host}:{broker.second_port}")
        measure("metrics", partial(page, metrics, "/metrics"), f"group-{GROUPS - 1:06}")


def produce_cpu_us(broker: Broker, producers: list[wire.Connection]) -> float:
    """The broker's CPU time for a request of one record, while each producer has one in flight."""
    step, before = wire.produce("steady", int(time.time() * 1000)), broker.cpu_s()
    for _ in range(ROUND_REQUESTS // len(producers)):
        for connection in producers:
            connection.socket.sendall(step.request)
        assert not any([step.refusal(connection.ask(b"")) for connection in producers])
    return (broker.cpu_s() - before) / ROUND_REQUESTS * 1e6


@pytest.mark.full
def test_cost_of_facts(work: Path, report: Report) -> None:
    """Measures start, idle memory and the CPU time of a small produce request, in turns with another program."""
    if "OTTLA_OLD_BIN" not in os.environ:
        raise Unavailable("OTTLA_OLD_BIN is not set")
    # A copy has other pages in the cache than a file that a linker wrote, so both programs are copied.
    brokers = {name: Broker(Target("ottla", shutil.copy(os.environ[variable], work / name)), work, name=name)
               for name, variable in (("old", "OTTLA_OLD_BIN"), ("new", "OTTLA_BIN"))}
    found: dict[tuple[str, str], dict[str, list[float]]] = {}

    def note(what: str, unit: str, name: str, value: float) -> None:
        found.setdefault((what, unit), {}).setdefault(name, []).append(value)

    turns = [sorted(brokers.items(), reverse=number % 2 == 1) for number in range(ROUNDS)]
    for name, broker in [turn for both in turns[:ROUNDS // 2] for turn in both]:
        note("start", "ms", name, broker.start() * 1000)
        note("idle_memory", "MB", name, broker.memory_bytes() / 1e6)
        broker.stop()
    with ExitStack() as running:
        producers = {}
        for name, broker in brokers.items():
            wire.insist(running.enter_context(broker), wire.topic("steady", 1), LIMIT_S)
            producers[name] = [running.enter_context(wire.Connection(broker.port)) for _ in range(PRODUCERS)]
        for name, broker in [turn for both in turns for turn in both]:
            note("produce_cpu", "µs", name, produce_cpu_us(broker, producers[name]))
    for (what, unit), values in found.items():
        for name in brokers:
            report.figure(f"{what}.{name}", round(median(values[name]), 1), unit)
        ratio = median(new / old for old, new in zip(values["old"], values["new"]))
        report.figure(f"{what}.ratio", round(ratio, 3), "times")
