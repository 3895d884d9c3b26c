"""What the cases of API v3 share: a client below the cluster's path, expected objects, a stream, and group members."""

import http.client
import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from harness import nginx
from harness.waiting import LIMIT_S, until
from harness.web import Answer, Site, Web


class Api:
    """A client whose paths begin below `/v3/clusters/{id}`."""

    def __init__(self, web: Web, cluster_id: str | None = None) -> None:
        self.web = web
        self.id = cluster_id or web.get("/v3/clusters").ok()["data"][0]["cluster_id"]
        self.base = f"/v3/clusters/{self.id}"

    def call(self, method: str, path: str, body: object = None, **options: Any) -> Answer:
        """One request."""
        return self.web.call(method, self.base + path, body, **options)

    def get(self, path: str) -> Any:
        """The object at a path."""
        return self.call("GET", path).ok()

    def listed(self, kind: str, path: str, own: str | None = None) -> list[Any]:
        """The objects of a list, whose link to itself is `own` if it is not its path."""
        found = self.get(path)
        data = found.pop("data")
        assert found == {"kind": f"{kind}List", "metadata": {"self": self.url(own or path), "next": None}}, found
        return data

    def create(self, topic: str, partitions: int = 1, **more: object) -> None:
        """Creates a topic."""
        self.call("POST", "/topics", {"topic_name": topic, "partitions_count": partitions, **more}).ok(201)

    def produce(self, topic: str, *records: object) -> list[Any]:
        """The answers to records that are sent in one piece."""
        answer = self.call("POST", f"/topics/{topic}/records", "".join(map(json.dumps, records)).encode())
        assert answer.status == 200 and answer.body.endswith(b"\r\n"), answer
        return [json.loads(line) for line in answer.body.splitlines()]

    def url(self, path: str) -> str:
        """The whole URL of a path."""
        return self.web.url + self.base + path

    def link(self, path: str) -> dict[str, str]:
        """A link to a path."""
        return {"related": self.url(path)}

    def resource(self, kind: str, path: str, crn: str, **fields: object) -> dict[str, Any]:
        """An object as it is expected."""
        metadata = {"self": self.url(path), "resource_name": f"crn:///kafka={self.id}{crn}"}
        return {"kind": kind, "metadata": metadata, "cluster_id": self.id, **fields}


class Stream:
    """A chunked request for records on a socket of its own, whose answers are read while it is open."""

    def __init__(self, api: Api, topic: str, expect: bool = False) -> None:
        # nginx does not pass a request on once its response has begun.
        address = urlsplit(nginx.upstream_of(api.web.url))
        self.socket = socket.create_connection((address.hostname, address.port), LIMIT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        head = [f"POST {api.base}/topics/{topic}/records HTTP/1.1", f"Host: {address.netloc}",
                "Content-Type: application/json", "Transfer-Encoding: chunked", *["Expect: 100-continue"] * expect]
        self.socket.sendall("\r\n".join([*head, "", ""]).encode())
        if expect:
            consent = b"HTTP/1.1 100 Continue\r\n\r\n"
            assert self.socket.recv(len(consent), socket.MSG_PEEK).startswith(b"HTTP/1.1 100")
            self.send(b" ")
        self.response = http.client.HTTPResponse(self.socket, method="POST")
        self.response.begin()
        assert self.response.status == 200, self.response.read()

    def send(self, piece: bytes) -> None:
        """Sends one chunk; an empty one ends the request."""
        self.socket.sendall(b"%x\r\n%s\r\n" % (len(piece), piece))

    def answer(self) -> Any:
        """The next answer; None at the end."""
        line = self.response.readline()
        assert not line or line.endswith(b"\r\n"), line
        return json.loads(line) if line else None

    def __enter__(self) -> "Stream":
        return self

    def __exit__(self, *_: object) -> None:
        self.response.close()
        self.socket.close()


def same(found: object, expected: object) -> None:
    """Shows both if they differ."""
    assert found == expected, f"found {found}\nexpected {expected}"


def text(data: str, **more: object) -> dict[str, Any]:
    """A record whose value is a string."""
    return {"value": {"type": "STRING", "data": data}, **more}


def stored(site: Site, topic: str, count: int, partition: int = 0) -> list[Any]:
    """The first records of a partition, as librdkafka reads them."""
    consumer = Consumer({**site.kafka(), "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
    found = consumer.consume(count, LIMIT_S)
    consumer.close()
    assert len(found) == count and not any(record.error() for record in found)
    return found


@contextmanager
def member(site: Site, group: str, topic: str, **settings: object) -> Iterator[None]:
    """A member of a group that has its partitions, and commits nothing."""
    more: dict[str, Any] = {name.replace("_", "."): value for name, value in settings.items()}
    consumer = Consumer({**site.kafka(), "group.id": group, "enable.auto.commit": False, **more})
    assigned, ended = threading.Event(), threading.Event()
    consumer.subscribe([topic], on_assign=lambda _, partitions: assigned.set() if partitions else None)

    def poll() -> None:
        while not ended.is_set():
            consumer.poll(0.1)

    thread = threading.Thread(target=poll)
    thread.start()
    try:
        until(f"an assignment in {group}", assigned.is_set)
        yield
    finally:
        ended.set()
        thread.join()
        consumer.close()
