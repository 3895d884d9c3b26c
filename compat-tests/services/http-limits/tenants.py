"""What the tests of this folder share: small nodes, concurrent clients, streams, and an identity for each tenant."""

import base64
import http.client
import json
import socket
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from harness.waiting import LIMIT_S, until
from harness.web import Answer, Site, Web

MIB = 1 << 20
LIMIT_BYTES = 256 * MIB
SMALL_NODE = {"ottla.memory.bytes": str(LIMIT_BYTES)}
JSON_RECORDS = "application/vnd.kafka.json.v2+json"
V2 = "application/vnd.kafka.v2+json"
FORM = "application/x-www-form-urlencoded"


def create(site: Site, topic: str, **settings: Any) -> None:
    """Creates a topic with one partition. In `settings`, `_` stands for a dot."""
    site.create_topic(topic, **settings)
    until("the topic", lambda: site.rest().get(f"/topics/{topic}/partitions").status == 200)


def write(site: Site, topic: str, values: list[bytes | None], headers: Any = None, **settings: object) -> None:
    """Produces as the administrator. In `settings`, `_` stands for a dot."""
    records = [{"value": value, "headers": headers} for value in values]
    site.produce(topic, records, {"message.max.bytes": 100 * MIB}, **settings)


def end_offset(site: Site, topic: str) -> int:
    return int(site.rest().get(f"/topics/{topic}/partitions/0/offsets").ok()["end_offset"])


def records_path(site: Site, topic: str) -> str:
    """The route of version 3 that takes a stream of records."""
    return f"/v3/clusters/{site.rest().get('/v3/clusters').ok()['data'][0]['cluster_id']}/topics/{topic}/records"


def statuses(clients: int, request: Callable[[], Answer]) -> Counter[int]:
    """Sends a request from many clients at once. Every rejection for lack of memory must name the setting."""
    with ThreadPoolExecutor(clients) as pool:
        answers = list(pool.map(lambda _: request(), range(clients)))
    assert all(b"ottla.memory.bytes" in it.body for it in answers if it.status in (413, 429)), list(map(str, answers))
    return Counter(answer.status for answer in answers)


@contextmanager
def within_limit(site: Site, what: str = "") -> Iterator[None]:
    """Fails if the node's anonymous memory exceeds the limit during the block."""
    status, peak, done = Path(f"/proc/{site.node().pid}/status"), [0], threading.Event()

    def watch() -> None:
        while True:
            peak[0] = max(peak[0], int(status.read_text().split("RssAnon:")[1].split()[0]) << 10)
            if done.wait(0.005):
                return

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield
    finally:
        done.set()
        watcher.join()
    print(f"peak: {peak[0] // MIB} MiB {what}")
    assert 0 < peak[0] <= LIMIT_BYTES, f"the node took {peak[0] // MIB} MiB {what}"


def raw_request(web: Web, line: str, headers: dict[str, object], body: bytes = b"") -> socket.socket:
    """Sends the head of a request and the beginning of its body."""
    address = urlsplit(web.url)
    connection = socket.create_connection((address.hostname, address.port or 0), LIMIT_S)
    fields = {"Host": address.netloc, **({"Authorization": web.authorization} if web.authorization else {}), **headers}
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    connection.sendall(f"{line}\r\n{head}\r\n".encode() + body)
    return connection


def response_on(connection: socket.socket) -> http.client.HTTPResponse:
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response


class RecordStream:
    """An open produce stream of version 3."""

    def __init__(self, web: Web, path: str) -> None:
        headers: dict[str, object] = {"Content-Type": "application/json", "Transfer-Encoding": "chunked"}
        self.connection = raw_request(web, f"POST {path} HTTP/1.1", headers)
        self.response = response_on(self.connection)

    def send(self) -> int:
        """Sends one record, and returns its `error_code`."""
        record = json.dumps({"value": {"type": "BINARY", "data": base64.b64encode(b"x").decode()}}).encode()
        self.connection.sendall(b"%x\r\n%s\r\n" % (len(record), record))
        return int(json.loads(self.response.readline())["error_code"])
