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
    """A snapshot of an error, delay or drop fault. It has affected `hits` requests; `left` remain."""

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
    """Whether a node is running, and whether its disk is full."""

    id: int
    address: str
    running: bool
    disk_full: bool


@dataclass(frozen=True)
class State:
    """All faults since the last `clear`, including exhausted ones, and all nodes."""

    faults: list[Fault]
    nodes: list[NodeState]


class Faults:
    """Injects faults into a broker. Each method returns once it has taken effect, or raises `OttlaError`.

    `api` is a Kafka API name, such as "Produce". A fault affects the next `count` matching requests; None means all
    until `clear`. `topic`, `node` and `client_id` restrict which requests match.
    """

    def __init__(self, url: str) -> None:
        self._url = url

    def error(self, api: str, error: str | int, *, count: int | None = 1, topic: str | None = None,
              node: int | None = None, client_id: str | None = None) -> Fault:
        """Fails requests with an error, given by name or code, without processing them."""
        return Fault(**self._post("error", api=api, error=error, count=count, topic=topic, node=node,
                                  client_id=client_id))

    def delay(self, api: str, ms: int, *, count: int | None = 1, node: int | None = None,
              client_id: str | None = None) -> Fault:
        """Processes requests, but delays the response by `ms` milliseconds."""
        return Fault(**self._post("delay", api=api, ms=ms, count=count, node=node, client_id=client_id))

    def drop(self, api: str, *, count: int | None = 1, node: int | None = None, client_id: str | None = None) -> Fault:
        """Processes requests, then closes the connection without responding."""
        return Fault(**self._post("drop", api=api, count=count, node=node, client_id=client_id))

    def move_leader(self, topic: str, partition: int = 0, *, node: int | None = None) -> int:
        """Moves leadership of a partition to `node`, or else to another in-sync replica. Returns the new leader."""
        return int(self._post("move-leader", topic=topic, partition=partition, node=node)["leader"])

    def stop_node(self, node: int, *, abrupt: bool = False) -> State:
        """Stops a node with a controlled shutdown, or simulates a crash if `abrupt` is set."""
        return _state(self._post("stop-node", node=node, abrupt=abrupt))

    def start_node(self, node: int) -> State:
        """Restarts a stopped node with the same data and address."""
        return _state(self._post("start-node", node=node))

    def fill_disk(self, node: int | None = None) -> State:
        """Simulates a full disk on one node, or on all nodes."""
        return _state(self._post("fill-disk", node=node))

    def free_disk(self, node: int | None = None) -> State:
        """Undoes `fill_disk` on one node, or on all nodes."""
        return _state(self._post("free-disk", node=node))

    def state(self) -> State:
        """The current state of all faults and nodes."""
        return _state(self._request("GET", "/faults"))

    def hits(self, fault: Fault) -> int:
        """The number of requests that a fault has affected so far."""
        for current in self.state().faults:
            if current.id == fault.id:
                return current.hits
        raise OttlaError(f"fault {fault.id} was cleared; call hits() before clear()")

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
            raise OttlaError(f"ottla dev is not responding at {self._url}: {error}") from None
        if response.status >= 300:
            raise OttlaError(answer["message"])
        return answer


def _state(answer: Any) -> State:
    return State([Fault(**fault) for fault in answer["faults"]], [NodeState(**node) for node in answer["nodes"]])
