"""A producer's p99 while a user floods an HTTP route of its node, beside the same flood aimed at another node.

The producer's topic validates records by RecordNameStrategy, so it needs the registry too. Ottla only.
"""

import json
import multiprocessing
import statistics
import struct
import time
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.synchronize import Event
from pathlib import Path

from bench import wire
from bench.load import LEADERS_LIMIT_S
from bench.results import Results
from bench.subject import Contestant
from bench.table import AtMost, Row
from harness.raw_client import RawClient
from harness.web import Site, Web

CLIENTS, SECONDS, PAUSE_S, FIELDS = 8, 4, 0.002, 4000
VALIDATED = {"confluent.value.schema.validation": "true",
             "confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy"}
SPARSE = json.dumps({"type": "record", "name": "Sparse",
                     "fields": [{"name": f"field_{number}", "type": ["null", "int"]} for number in range(FIELDS)]})
ROWS = [
    Row("own_p99_ms", "p99, flood at its node", "ms", 2),
    Row("other_p99_ms", "p99, flood at another node", "ms", 2),
    Row("factor", "their ratio", "times", 2, AtMost(1)),
]


@dataclass(frozen=True)
class Flood:
    title: str
    service: str
    path: str
    body: bytes | None = None
    kind: str = "application/json"


FLOODS = {
    "page": Flood("pages of Avro records", "console", "/topics/sparse/records"),
    "download": Flood("downloads", "console", "/topics/sparse/records/download"),
    "produce": Flood("REST produce requests", "rest", "/topics/json",
                     json.dumps({"records": [{"value": [{"a": 1}] * 100}] * 200}).encode(),
                     "application/vnd.kafka.json.v2+json"),
    "topics": Flood("lists of topics", "rest", "/topics"),
    "lookup": Flood("schema lookups", "registry", "/subjects/Sparse", json.dumps({"schema": SPARSE}).encode()),
    "small": Flood("small requests", "registry", "/subjects"),
}


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: rounds."""
    sites = [Site(work / f"flood-{name}", settings=contestants[0].settings) for name in ("own", "other")]
    with sites[0] as own, sites[1] as other:
        for site in sites:
            prepare(site)
        for name, flood in FLOODS.items():
            for _round in range(options.rounds):
                at_own, at_other = (p99_ms(own, flood, flooded) for flooded in (own, other))
                figures = {"own_p99_ms": at_own, "other_p99_ms": at_other, "factor": at_own / at_other}
                results.note(f"flood.{name}", "ottla", figures)


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    return [row.under(f"flood.{name}", f"a producer beside {flood.title}") for name, flood in FLOODS.items()
            for row in ROWS]


def prepare(site: Site) -> None:
    topics = [*wire.topic("steady", 1, VALIDATED), *wire.topic("sparse", 1), *wire.topic("json", 1)]
    wire.insist(site.node(), [wire.broker_ready(), *topics, *wire.topic("wide", 2000)], LEADERS_LIMIT_S)
    assert site.registry().post("/subjects/Sparse/versions", {"schema": SPARSE}).ok()["id"] == 1
    client = RawClient(site.bootstrap)
    for _record in range(100):
        produce(client, "sparse", record())


def record() -> bytes:
    return wire.batch(struct.pack(">bi", 0, 1) + bytes(FIELDS), int(time.time() * 1000))


def produce(client: RawClient, topic: str, batch: bytes) -> None:
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
    answer = client.call("Produce", 7, transactional_id=None, acks=-1, timeout_ms=30_000, topic_data=data)
    assert answer["responses"][0]["partition_responses"][0]["error_code"] == 0, answer


def p99_ms(site: Site, flood: Flood, flooded: Site) -> float:
    client, batch, times = RawClient(site.bootstrap), record(), []
    begun, done = multiprocessing.Event(), multiprocessing.Event()
    user = multiprocessing.Process(target=send, args=(flooded.url(flood.service), flood, begun, done))
    user.start()
    try:
        assert begun.wait(LEADERS_LIMIT_S), flood.title
        end = time.monotonic() + SECONDS
        while (started := time.monotonic()) < end:
            produce(client, "steady", batch)
            times.append(time.monotonic() - started)
            time.sleep(PAUSE_S)
    finally:
        done.set()
        user.join()
    assert user.exitcode == 0, flood.title
    return 1000 * (statistics.quantiles(times, n=100, method="inclusive")[98] if len(times) > 1 else times[0])


def send(url: str, flood: Flood, begun: Event, done: Event) -> None:
    def repeat(_client: int) -> None:
        web = Web(url)
        while not done.is_set():
            answer = web.call("POST" if flood.body else "GET", flood.path, flood.body, kind=flood.kind)
            assert answer.status in (200, 429), answer
            begun.set()

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(repeat, range(CLIENTS)))
