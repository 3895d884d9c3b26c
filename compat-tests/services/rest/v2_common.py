"""What the cases of version 2 share: producing, consumer instances, and the same topics through librdkafka."""

import base64
from typing import Any

from harness.waiting import until
from harness.web import Answer, Site, Web

PLAIN = "application/vnd.kafka.v2+json"
Body = dict[str, Any]


def same(found: object, expected: object) -> None:
    """Fails, with both values, unless they are equal."""
    assert found == expected, f"{str(found)[:1000]} instead of {str(expected)[:1000]}"


def kind(form: str) -> str:
    """The media type of a format."""
    return f"application/vnd.kafka.{form}.v2+json"


def b64(data: bytes) -> str:
    """Bytes in the binary format."""
    return base64.b64encode(data).decode()


def send(web: Web, topic: str, records: list[Body], form: str = "json", **more: object) -> Answer:
    """Posts records."""
    return web.post(f"/topics/{topic}", {"records": records, **more}, kind=kind(form))


def store(web: Web, topic: str, values: Any, partitions: int = 1) -> None:
    """Stores JSON values, in the partitions by turns."""
    records = [{"value": value, "partition": place % partitions} for place, value in enumerate(values)]
    same([one for one in send(web, topic, records).ok()["offsets"] if one["error"]], [])


def create(site: Site, topic: str, partitions: int = 1, **settings: Any) -> None:
    """Creates a topic, and waits until every node knows it. In `settings`, `_` stands for a dot."""
    site.create_topic(topic, partitions, **settings)
    for node in range(1, len(site.nodes) + 1):
        web = site.rest(node)
        until(f"{topic} on node {node}", lambda: web.get(f"/topics/{topic}/partitions").status == 200)


class Instance:
    """A consumer instance that begins at the earliest offset. In `settings`, `_` stands for a dot."""

    def __init__(self, web: Web, group: str, form: str = "json", **settings: object) -> None:
        wanted = {"format": form, "auto_offset_reset": "earliest", **settings}
        body = {name.replace("_", "."): value for name, value in wanted.items()}
        made = web.post(f"/consumers/{group}", body, kind=PLAIN).ok()
        assert made["base_uri"].startswith(f"{web.url}/consumers/{group}/instances/"), made
        self.web, self.form, self.path = web, form, made["base_uri"].removeprefix(web.url)

    def call(self, method: str, part: str = "", body: object = None) -> Answer:
        """A request without records."""
        return self.web.call(method, self.path + part, body, kind=PLAIN)

    def subscribe(self, *topics: str) -> "Instance":
        """Subscribes to a list of topics."""
        self.call("POST", "/subscription", {"topics": topics}).ok(204)
        return self

    def assign(self, topic: str, *partitions: int) -> "Instance":
        """Takes partitions outside of the group."""
        self.call("POST", "/assignments", named(topic, *partitions)).ok(204)
        return self

    def partitions(self) -> list[int]:
        """The numbers of the assigned partitions."""
        return [one["partition"] for one in self.call("GET", "/assignments").ok()["partitions"]]

    def ask(self, query: str = "timeout=200") -> Answer:
        """One read."""
        return self.web.get(f"{self.path}/records?{query}", headers={"Accept": kind(self.form)})

    def read(self, count: int, query: str = "timeout=200") -> list[Body]:
        """Reads until it has `count` records, and fails if it gets more."""
        found: list[Body] = []

        def has_all() -> bool:
            found.extend(self.ask(query).ok())
            return len(found) >= count

        until(f"{count} records", has_all)
        same(len(found), count)
        return found

    def values(self, count: int, query: str = "timeout=200") -> list[Any]:
        """The values of `read`."""
        return [record["value"] for record in self.read(count, query)]

    def refusal(self) -> Answer:
        """Reads until the answer is not the empty list."""
        return until("an error", lambda: None if (answer := self.ask()).json == [] else answer)

    def close(self) -> None:
        """Deletes the instance."""
        self.call("DELETE").ok(204)


def named(topic: str, *partitions: int) -> Body:
    """A body with partitions."""
    return {"partitions": [{"topic": topic, "partition": partition} for partition in partitions]}


def at(topic: str, offset: int, **more: object) -> Body:
    """A body with an offset of partition 0."""
    return {"offsets": [{"topic": topic, "partition": 0, "offset": offset, **more}]}
