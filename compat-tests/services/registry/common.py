"""What the cases share: bodies of requests, a client that knows the routes, and records on Kafka's side."""

import hashlib
import json
import uuid
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Message

from harness.fixture import try_produce
from harness.report import Report
from harness.waiting import LIMIT_S
from harness.web import Answer, Site, Web, segment

Body = dict[str, Any]
TOPIC = "_schemas"


def compact(value: object) -> str:
    """JSON without white space, as registries print it."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def record(*fields: str | Body, name: str = "R") -> Body:
    """An Avro record. A field is `name` (an int with a default), `name:type` (no default), or written out."""
    def field(text: str) -> Body:
        own, _, kind = text.partition(":")
        return {"name": own, "type": kind} if kind else {"name": own, "type": "int", "default": 0}
    return {"type": "record", "name": name, "fields": [field(one) if isinstance(one, str) else one for one in fields]}


def avro(*fields: str | Body, name: str = "R") -> Body:
    """The body for such a record, in the form in which it is stored."""
    return {"schema": compact(record(*fields, name=name))}


def json_schema(schema: object) -> Body:
    """The body for a JSON Schema."""
    return {"schemaType": "JSON", "schema": compact(schema)}


def proto(text: str) -> Body:
    """The body for a file of proto3."""
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3";\n{text}'}


def using(name: str, subject: str, version: int = 1) -> Body:
    """The part of a body with one reference."""
    return {"references": [{"name": name, "subject": subject, "version": version}]}


def guid(*parts: str | bytes) -> str:
    """The guid over these parts."""
    data = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return str(uuid.UUID(bytes=hashlib.md5(data).digest()))


def same(found: object, expected: object) -> None:
    """Fails, with both values, unless they are equal."""
    assert found == expected, f"expected {expected!r:.600}, found {found!r:.600}"


class Registry(Web):
    """A client of one node's registry."""

    def __init__(self, site: Site, node: int = 1, user: str | None = "admin", login: str = "basic") -> None:
        web = site.registry(node, user, login)
        self.url, self.authorization, self.connection = web.url, web.authorization, web.connection
        self.site = site

    def offer(self, subject: str, body: Body, query: str = "") -> Answer:
        """Asks to register a schema."""
        return self.post(f"/subjects/{segment(subject)}/versions{query}", body)

    def add(self, subject: str, body: Body, query: str = "") -> int:
        """Registers a schema; its id."""
        return self.offer(subject, body, query).ok()["id"]

    def find(self, subject: str, body: Body, query: str = "") -> Answer:
        """Looks a schema up."""
        return self.post(f"/subjects/{segment(subject)}{query}", body)

    def read(self, path: str) -> Any:
        """The body of a GET that must succeed."""
        return self.get(path).ok()

    def purge(self, path: str) -> None:
        """Deletes a subject or version softly, and then for good."""
        same(self.delete(path).ok(), self.delete(f"{path}?permanent=true").ok())

    def level(self, subject: str, level: str) -> None:
        """Sets the compatibility level of a subject; the global one for an empty name."""
        self.put(f"/config/{segment(subject)}", {"compatibility": level}).ok()

    def mode(self, subject: str, mode: str, query: str = "") -> Answer:
        """Asks to set the mode of a subject; the global one for an empty name."""
        return self.put(f"/mode/{segment(subject)}{query}", {"mode": mode})

    def expect(self, answers: Mapping[str, object]) -> None:
        """Checks GETs. A number is an error code, a dict has some fields of the answer (None: absent)."""
        wrong = []
        for path, expected in answers.items():
            answer = self.get(path)
            found = answer.code if answer.status != 200 else answer.json
            if isinstance(expected, dict) and isinstance(found, dict):
                found = {name: found.get(name) for name in expected}
            if found != expected:
                wrong.append(f"expected {expected!r}: {answer}")
        assert not wrong, "\n".join(wrong)


def check_each(work: Path, report: Report, *checks: Callable[[Registry], None],
               settings: Mapping[str, str] | None = None) -> None:
    """Runs each check on a new broker."""
    for check in checks:
        with report.check(f"{work.name}/{check.__name__}"), Site(work / check.__name__, 1, settings) as site:
            check(Registry(site))


def restart(web: Registry, settings: Mapping[str, str] | None = None) -> None:
    """Kills the only broker and starts it again, perhaps with other settings."""
    web.site.node().kill()
    web.site.node().settings.update(settings or {})
    web.site.node().start()
    web.close()


def produce(site: Site, topic: str, records: Iterable[Body], settings: Body | None = None) -> list[KafkaError | None]:
    """Sends records, given as the arguments of `produce`, to partition 0. Returns the error of each."""
    producer = site.producer({"linger.ms": 1000, "queue.buffering.max.messages": 0, **(settings or {})})
    producer.list_topics(topic, timeout=LIMIT_S)
    return [report.error() for report in try_produce(producer, topic, ({"partition": 0, **one} for one in records))]


def consume(site: Site, topic: str) -> list[Message]:
    """All records of partition 0."""
    return site.consume(topic, 1, start=0, auto_offset_reset="earliest")
