"""What the registry costs. These cases run only by name or with --full.

They need an optimised build and a quiet machine. CPU time is the broker's, so the speed of the driver does not count.
Memory is resident memory, less that of a broker with the same data and both services off.
"""

import multiprocessing
import random
import re
import socket
import statistics
import sys
import time
from contextlib import ExitStack
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from common import Body, Registry, avro, json_schema, proto, same
from confluent_kafka import Producer
from test_stored import version, write

from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site

OFF = {"ottla.registry.listener": "", "ottla.rest.listener": ""}
LOOK_UP = b"GET /schemas/ids/%d HTTP/1.1\r\nHost: localhost\r\n\r\n"
CONNECTIONS, FLOODERS = 16, 4
# The least memory that starting the two services takes.
SERVICES_MB_MIN = 2
# Slightly above the idle memory in docs/BENCHMARKS.md, which includes both services.
IDLE_MB_MAX = 45


def sample(number: int, evolved: int = 0) -> Body:
    """A schema of 20 fields or more, about 1 KiB; the formats take turns."""
    names = [f"field_{at}_of_{number}" for at in range(20 + evolved)]
    if number % 3 == 0:
        return avro(*names)
    if number % 3 == 1:
        return json_schema({"properties": {name: {"type": "string"} for name in names}, "additionalProperties": False})
    return proto(f"message M {{ {' '.join(f'string {name} = {at};' for at, name in enumerate(names, 1))} }}")


def look_ups_per_cpu_second(site: Site, schemas: int, is_full: bool) -> int:
    """Asks for random ids, one request at a time on each of several connections."""
    address, chance, rounds = urlsplit(site.url("registry")), random.Random(1), 10_000 if is_full else 2000
    with ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection((address.hostname, address.port), LIMIT_S))
                       for _ in range(CONNECTIONS)]
        began = site.node().cpu_s()
        for _ in range(rounds):
            for connection in connections:
                connection.sendall(LOOK_UP % chance.randint(1, schemas))
            for connection in connections:
                head, _, body = connection.recv(65536).partition(b"\r\n\r\n")
                length = re.search(rb"(?i)content-length: (\d+)", head)
                assert head.startswith(b"HTTP/1.1 200") and length, head
                if missing := int(length[1]) - len(body):
                    connection.makefile("rb").read(missing)
        return round(rounds * CONNECTIONS / (site.node().cpu_s() - began))


def start_again(site: Site, settings: dict[str, str]) -> float:
    """Stops and starts the broker; when it began to start."""
    site.node().stop()
    site.node().settings.update(settings)
    began = time.monotonic()
    site.node().start()
    return began


@pytest.mark.full
def test_sizes(work: Path, report: Report, is_full: bool) -> None:
    """Look-ups, memory and load time, by the number of schemas."""
    for count in (1000, 10_000, 100_000):
        with Site(work / str(count)) as site:
            on = {name: site.node().settings[name] for name in OFF}
            if count == 1000:
                before, web = site.node().memory_bytes(), Registry(site)
                same([web.add(f"s{number}", sample(number)) for number in range(count)][-1], count)
                site.rest().get("/topics").ok()
                report.figure("growth-by-registering", round((site.node().memory_bytes() - before) / 1e6, 1), "MB")
            else:
                write(site, [version(f"s{number}", 1, number + 1, sample(number)) for number in range(count)])
            began = start_again(site, OFF)
            start_s, without = time.monotonic() - began, site.node().memory_bytes()
            began, web = start_again(site, on), Registry(site)
            until("the last schema", lambda: web.get(f"/schemas/ids/{count}").status == 200)
            report.figure(f"load-{count}", round((time.monotonic() - began) * 1000),
                          f"ms from the start; {start_s * 1000:.0f} ms when off")
            report.figure(f"look-ups-{count}", look_ups_per_cpu_second(site, count, is_full), "per CPU second")
            site.rest().get("/topics").ok()
            report.figure(f"memory-{count}", round((site.node().memory_bytes() - without) / 1e6, 1), "MB")


def register_for_ever(site: Site, first: int, done: "Synchronized[int]") -> None:
    """New subjects with ten versions each, as fast as they are taken."""
    web = Registry(site)
    for number in range(first, sys.maxsize):
        for evolved in range(10):
            web.add(f"s{number}", sample(number, evolved))
            with done.get_lock():
                done.value += 1


def p99_beside(producer: Producer, flooded: Site | None, is_full: bool) -> tuple[float, float]:
    """The 99th percentile of single records in ms, and the registrations per second beside them."""
    processes = multiprocessing.get_context("fork")
    done, took = processes.Value("q", 0), []
    flood = [processes.Process(target=register_for_ever, args=(flooded, time.time_ns() + at * 10**6, done), daemon=True)
             for at in range(FLOODERS if flooded else 0)]
    for process in flood:
        process.start()
    until("the flood", lambda: not flood or done.value)
    began, before = time.monotonic(), done.value
    while (sent := time.monotonic()) < began + (10 if is_full else 3):
        producer.produce("t", b"x" * 1024)
        same(producer.flush(LIMIT_S), 0)
        took.append(time.monotonic() - sent)
    rate = (done.value - before) / (time.monotonic() - began)
    assert all(process.is_alive() for process in flood), "a registration has failed"
    for process in flood:
        process.kill()
        process.join()
    return statistics.quantiles(took, n=100)[98] * 1000, rate


@pytest.mark.full
def test_flood(work: Path, report: Report, is_full: bool) -> None:
    """A producer alone, beside a flood on its own broker, and beside the same flood on another process."""
    with Site(work / "own") as own, Site(work / "other") as other:
        producer = Producer({**own.kafka(), "linger.ms": 0, "acks": "all"})
        p99_beside(producer, None, is_full)
        sites = {"alone": None, "own-broker": own, "other-process": other}
        rounds = [{name: p99_beside(producer, site, is_full) for name, site in sites.items()} for _ in range(5)]
    for name in sites:
        p99s, rates = zip(*(one[name] for one in rounds))
        report.figure(f"p99-{name}", round(statistics.median(p99s), 2),
                      f"ms ({min(p99s):.2f} to {max(p99s):.2f}), {statistics.median(rates):.0f} registrations/s")
    # Rounds differ, so the median of one is held against the spread of the other.
    assert statistics.median(one["own-broker"][0] for one in rounds) <= max(one["other-process"][0] for one in rounds)


@pytest.mark.full
@pytest.mark.case_name("switched-off")
def test_switched_off(work: Path, report: Report) -> None:
    """A broker without the two services runs none of their code, so less of the program is resident."""
    with Site(work) as site:
        turns = {"off": OFF, "on": {name: site.node().settings[name] for name in OFF}}
        found: dict[str, list[float]] = {name: [] for name in turns}
        for name, settings in list(turns.items()) * 11:
            start_again(site, settings)
            time.sleep(1)  # the time for which it is idle
            found[name].append(site.node().memory_bytes() / 1e6)
    off, on = (statistics.median(found[name]) for name in turns)
    report.figure("off-idle-memory", round(off, 1), f"MB; {on:.1f} with both services")
    assert off + SERVICES_MB_MIN < on and off < IDLE_MB_MAX, found
