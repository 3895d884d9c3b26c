"""The requests of the checks. Unlike a client library, they can address any replica, and never retry or reset.

Every error that a client could retry is raised as `NotYet`.
"""

import io
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from failures import NotYet, require
from model import PARTITIONS, Record

from harness.raw_client import RawClient, decode_varint

TIMEOUT_S = 5
FETCH_BYTES = 8 << 20
OFFSET_OUT_OF_RANGE = 1
READ_COMMITTED = 1
EARLIEST = -2
# The replica id with which a follower responds to ListOffsets.
DEBUGGING_REPLICA = -2
# Base offset, length, attributes, last offset delta, base timestamp, producer id, record count.
BATCH_HEADER = struct.Struct(">qi9xhiq8xq6xi")
TRANSACTIONAL, CONTROL = 0x10, 0x20


@dataclass(frozen=True)
class Placement:
    leader: int
    replicas: list[int]
    isr: list[int]


@dataclass(frozen=True)
class Log:
    """A replica as a read_committed consumer sees it."""

    start: int
    last_stable_offset: int
    high_watermark: int
    records: dict[int, Record]


class Reader:
    def __init__(self, addresses: Callable[[], dict[int, str]]) -> None:
        """`addresses` returns the running nodes by their id."""
        self.addresses = addresses
        self.turn = 0

    def switch_node(self) -> None:
        """Takes metadata from the next node from now on. A node with a hung disk may have stale metadata."""
        self.turn += 1

    def call(self, node: int, api: str, version: int, /, **fields: Any) -> Any:
        require(node in self.addresses(), f"{api}: node {node} is not running")
        try:
            with RawClient(self.addresses()[node], TIMEOUT_S) as connection:
                return connection.call(api, version, **fields)
        except (OSError, struct.error) as error:
            raise NotYet(f"{api} to node {node}: {error!r}") from None

    def placements(self, node: int | None = None) -> dict[str, list[Placement]]:
        """The partitions of all topics, in the metadata of this node or of the current one."""
        response = self.call(node or self._entry_node(), "Metadata", 5, topics=None, allow_auto_topic_creation=False)
        return {topic["name"]: [Placement(it["leader_id"], it["replica_nodes"], it["isr_nodes"])
                                for it in sorted(topic["partitions"], key=lambda it: it["partition_index"])]
                for topic in response["topics"]}

    def placement(self, topic: str, index: int) -> Placement:
        partitions = self.placements().get(topic, [])
        require(index < len(partitions), f"{topic}-{index} is not in the metadata")
        require(partitions[index].leader >= 0, f"{topic}-{index} has no leader")
        return partitions[index]

    def read(self, node: int, topic: str, index: int) -> Log:
        """Reads one replica from its log start to its last stable offset."""
        records: dict[int, Record] = {}
        position = 0
        while True:
            response = self._fetch(node, topic, index, position)
            if response["error_code"] == OFFSET_OUT_OF_RANGE and position < (start := self._start(node, topic, index)):
                position = start
                continue
            place = f"fetch of {topic}-{index} at offset {position} from node {node}"
            require(not response["error_code"], f"{place}: error {response['error_code']}")
            found, end = committed_records(response["records"] or b"", response["aborted_transactions"] or [])
            records.update({offset: record for offset, record in found.items() if offset >= position})
            if max(position, end) >= response["last_stable_offset"]:
                return Log(response["log_start_offset"], response["last_stable_offset"], response["high_watermark"],
                           records)
            require(end > position, f"{place}: no records below the last stable offset")
            position = end

    def committed(self, group: str, topic: str) -> list[int]:
        """The offsets of a group, by partition."""
        found = self.call(self._entry_node(), "FindCoordinator", 0, key=group)
        require(not found["error_code"], f"coordinator of group {group}: error {found['error_code']}")
        wanted = [{"name": topic, "partition_indexes": list(range(PARTITIONS))}]
        response = self.call(found["node_id"], "OffsetFetch", 2, group_id=group, topics=wanted)
        partitions = [partition for it in response["topics"] for partition in it["partitions"]]
        errors = [it["error_code"] for it in (response, *partitions) if it["error_code"]]
        require(not errors, f"offsets of group {group} from node {found['node_id']}: errors {errors}")
        return [it["committed_offset"] for it in sorted(partitions, key=lambda it: it["partition_index"])]

    def _fetch(self, node: int, topic: str, index: int, position: int) -> Any:
        # Version 11 is the first in which a follower serves consumers.
        partition = {"partition": index, "current_leader_epoch": -1, "fetch_offset": position, "log_start_offset": -1,
                     "partition_max_bytes": FETCH_BYTES}
        response = self.call(node, "Fetch", 11, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=FETCH_BYTES,
                             isolation_level=READ_COMMITTED, session_id=0, session_epoch=-1, rack_id="",
                             topics=[{"topic": topic, "partitions": [partition]}], forgotten_topics_data=[])
        require(response["responses"], f"fetch from node {node}: error {response['error_code']}")
        return response["responses"][0]["partitions"][0]

    def _start(self, node: int, topic: str, index: int) -> int:
        wanted = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": EARLIEST}]}]
        response = self.call(node, "ListOffsets", 1, replica_id=DEBUGGING_REPLICA, topics=wanted)
        return int(response["topics"][0]["partitions"][0]["offset"])

    def _entry_node(self) -> int:
        nodes = list(self.addresses())
        require(nodes, "no node is running")
        return nodes[self.turn % len(nodes)]


def committed_records(data: bytes, aborted: list[dict[str, int]]) -> tuple[dict[int, Record], int]:
    """The visible records of uncompressed batches by their offset, and the offset after the last complete batch."""
    pending = sorted(((it["first_offset"], it["producer_id"]) for it in aborted), reverse=True)
    aborting: set[int] = set()
    records: dict[int, Record] = {}
    at = end = 0
    while at + BATCH_HEADER.size <= len(data):
        base, length, attributes, last_delta, timestamp_ms, producer, count = BATCH_HEADER.unpack_from(data, at)
        body = io.BytesIO(data[at + BATCH_HEADER.size:at + 12 + length])
        at += 12 + length
        if at > len(data):
            break
        end = base + last_delta + 1
        while pending and pending[-1][0] < end:
            aborting.add(pending.pop()[1])
        if attributes & CONTROL:
            aborting.discard(producer)
        elif not (attributes & TRANSACTIONAL and producer in aborting):
            records.update(_records(body, count, base, timestamp_ms))
    return records, end


def _records(body: io.BytesIO, count: int, base: int, base_timestamp_ms: int) -> Iterator[tuple[int, Record]]:
    for _ in range(count):
        _varint(body)  # length
        body.read(1)  # attributes
        timestamp_ms = base_timestamp_ms + _varint(body)
        offset = base + _varint(body)
        key = _bytes(body)
        value = _bytes(body)
        headers = {_bytes(body): _bytes(body) for _ in range(_varint(body))}
        yield offset, Record(int(headers.get(b"serial") or -1), key or b"", value, timestamp_ms)


def _bytes(body: io.BytesIO) -> bytes | None:
    length = _varint(body)
    return None if length < 0 else body.read(length)


def _varint(body: io.BytesIO) -> int:
    value = decode_varint(body)
    return value >> 1 ^ -(value & 1)
