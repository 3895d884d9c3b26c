"""The faults of a running broker: one method for each route of its `faults_url`."""

from __future__ import annotations

import json
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any, Literal
from urllib.parse import urlsplit

from ._error import OttlaError

REQUEST_TIMEOUT_S = 120


@dataclass(frozen=True)
class Fault:
    """An error, a delay or a drop, as it was when the broker answered. It has met `hits` requests; `left` remain."""

    id: int
    kind: Literal["error", "delay", "drop"]
    api: str
    error: str | None
    ms: int | None
    topic: str | None
    node: int | None
    client_id: str | None
    left: int | None
    hits: int


@dataclass(frozen=True)
class NodeState:
    """Whether a node runs, and whether its disk is full."""

    id: int
    address: str
    running: bool
    disk_full: bool


@dataclass(frozen=True)
class State:
    """All faults since the last `clear`, spent ones too, and all nodes."""

    faults: list[Fault]
    nodes: list[NodeState]


class Faults:
    """Makes a broker misbehave. Each method returns when its effect holds, or raises `OttlaError`.

    `api` is Kafka's name of a request, such as "Produce". A fault meets the next `count` such requests; with None, all
    until `clear`. `topic`, `node` and `client_id` narrow it down.
    """

    def __init__(self, url: str) -> None:
        self._url = url

    def error(self, api: str, error: str | int, *, count: int | None = 1, topic: str | None = None,
              node: int | None = None, client_id: str | None = None) -> Fault:
        """Answers requests with an error, given by its name or number, and does not carry them out."""
        return Fault(**self._post("error", api=api, error=error, count=count, topic=topic, node=node,
                                  client_id=client_id))

    def delay(self, api: str, ms: int, *, count: int | None = 1, node: int | None = None,
              client_id: str | None = None) -> Fault:
        """Carries requests out, and answers them `ms` milliseconds late."""
        return Fault(**self._post("delay", api=api, ms=ms, count=count, node=node, client_id=client_id))

    def drop(self, api: str, *, count: int | None = 1, node: int | None = None, client_id: str | None = None) -> Fault:
        """Carries requests out, and closes their connection without an answer."""
        return Fault(**self._post("drop", api=api, count=count, node=node, client_id=client_id))

    def move_leader(self, topic: str, partition: int = 0, *, node: int | None = None) -> int:
        """Makes `node`, or else another in-sync replica, the leader of a partition. Returns the new leader."""
        return int(self._post("move-leader", topic=topic, partition=partition, node=node)["leader"])

    def stop_node(self, node: int, *, abrupt: bool = False) -> State:
        """Stops a node: with a controlled shutdown, or if `abrupt` as a crash does."""
        return _state(self._post("stop-node", node=node, abrupt=abrupt))

    def start_node(self, node: int) -> State:
        """Starts a stopped node, with its data and at its address."""
        return _state(self._post("start-node", node=node))

    def fill_disk(self, node: int | None = None) -> State:
        """Lets a node, or all of them, act as with a full disk."""
        return _state(self._post("fill-disk", node=node))

    def free_disk(self, node: int | None = None) -> State:
        """Undoes `fill_disk` for a node, or for all of them."""
        return _state(self._post("free-disk", node=node))

    def state(self) -> State:
        """The faults and the nodes as they are now."""
        return _state(self._request("GET", "/faults"))

    def hits(self, fault: Fault) -> int:
        """How many requests a fault has met by now."""
        for current in self.state().faults:
            if current.id == fault.id:
                return current.hits
        raise OttlaError(f"fault {fault.id} was cleared; ask for its hits before clear()")

    def clear(self) -> State:
        """Removes all faults, frees all disks and starts all nodes."""
        return _state(self._request("DELETE", "/faults"))

    def _post(self, route: str, **fields: object) -> Any:
        return self._request("POST", f"/faults/{route}", json.dumps(fields).encode())

    def _request(self, method: str, path: str, body: bytes | None = None) -> Any:
        # Unlike urllib, http.client ignores http_proxy.
        try:
            with closing(HTTPConnection(urlsplit(self._url).netloc, timeout=REQUEST_TIMEOUT_S)) as connection:
                connection.request(method, path, body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                answer = json.load(response)
        except (OSError, HTTPException, ValueError) as error:
            raise OttlaError(f"ottla dev does not answer at {self._url}: {error}") from None
        if response.status >= 300:
            raise OttlaError(answer["message"])
        return answer


def _state(answer: Any) -> State:
    return State([Fault(**fault) for fault in answer["faults"]], [NodeState(**node) for node in answer["nodes"]])
