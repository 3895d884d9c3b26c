"""A Kafka protocol client for what client libraries hide: it sends any version of any request to one chosen node.

    with RawClient(node.bootstrap) as client:
        topics = client.call("Metadata", 5, topics=None, allow_auto_topic_creation=False)["topics"]

Messages are dictionaries with the field names of the tables in src/wire. Tagged fields are never sent, and are skipped
in responses. The client never retries a request.
"""

import io
import re
import socket
import struct
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self

WIRE = Path(__file__).resolve().parents[2] / "src" / "wire"
LIMIT_S = 60
CLIENT_ID, CORRELATION_ID = "raw-client", 1
FIXED_SIZE = {"bool": ">?", "i8": ">b", "i16": ">h", "u16": ">H", "i32": ">i", "i64": ">q", "f64": ">d", "uuid": "16s"}
LENGTHS = {"str": "i16", "bytes": "i32", "records": "i32"}
NO_TAGGED_FIELDS = b"\0"
# A kind is the name of a type, a list with the kind of its elements, or a dictionary of the kinds of fields.
Kind = Any


class RawClient:
    """One connection, with one request at a time."""

    def __init__(self, address: str | socket.socket, timeout_s: float = LIMIT_S) -> None:
        """Connects to `host:port`, or uses a socket that is already connected and keeps its timeout."""
        if isinstance(address, str):
            host, port = address.rsplit(":", 1)
            with socket.create_connection((host, int(port)), timeout_s) as connection:
                self.stream = connection.makefile("rwb")
        else:
            self.stream = address.makefile("rwb")

    def call(self, api: str, version: int, /, **fields: Any) -> Any:
        """Sends a request. Returns the response, which must match the schema of its version to the last byte."""
        self.send(request(api, version, **fields))
        source, schema = io.BytesIO(self.receive()), SCHEMAS[api, "response", version]
        assert decode("i32", source) == CORRELATION_ID, f"{api} v{version}: wrong correlation ID"
        if schema.header_version == 1:
            _skip_tagged_fields(source)
        response = decode(schema.kind, source, schema.is_flexible)
        assert not source.read(), f"{api} v{version}: bytes are left over"
        return response

    def send(self, frame: bytes) -> None:
        """Sends a frame that includes its length."""
        self.stream.write(frame)
        self.stream.flush()

    def receive(self) -> bytes:
        """The next frame, without its length."""
        if len(prefix := self.stream.read(4)) < 4:
            raise ConnectionResetError("the connection was closed before the response")
        length = int.from_bytes(prefix, "big")
        if len(frame := self.stream.read(length)) < length:
            raise ConnectionResetError(f"the connection was closed after {len(frame)} of {length} bytes")
        return frame

    def authenticate(self, user: str, password: str) -> Self:
        """Authenticates with SASL/PLAIN."""
        assert not self.call("SaslHandshake", 1, mechanism="PLAIN")["error_code"]
        assert not self.call("SaslAuthenticate", 0, auth_bytes=f"\0{user}\0{password}")["error_code"]
        return self

    def create_topic(self, topic: str) -> None:
        """Creates a topic with one partition and one replica."""
        wanted = {"name": topic, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
        response = self.call("CreateTopics", 2, topics=[wanted], timeout_ms=30_000, validate_only=False)
        assert not response["topics"][0]["error_code"], response

    def reassign(self, topic: str, replicas: Mapping[int, list[int] | None], timeout_ms: int = 60_000) -> Any:
        """Starts reassignments, by partition; `None` cancels one. Returns the response, which may contain errors."""
        partitions = [{"partition_index": index, "replicas": brokers} for index, brokers in replicas.items()]
        return self.call("AlterPartitionReassignments", 0, timeout_ms=timeout_ms,
                         topics=[{"name": topic, "partitions": partitions}])

    def committed(self, group: str, topic: str) -> Any:
        """A group's OffsetFetch result for partition 0, or the whole response if it has an error."""
        self.call("FindCoordinator", 0, key=group)
        response = self.call("OffsetFetch", 2, group_id=group, topics=[{"name": topic, "partition_indexes": [0]}])
        return response if response["error_code"] else response["topics"][0]["partitions"][0]

    def end_offset(self, topic: str) -> int:
        """The end offset of partition 0, or -1 on an error."""
        partitions = [{"partition_index": 0, "timestamp": -1}]
        response = self.call("ListOffsets", 1, replica_id=-1, topics=[{"name": topic, "partitions": partitions}])
        return int(response["topics"][0]["partitions"][0]["offset"])

    def close(self) -> None:
        self.stream.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Schema(NamedTuple):
    """One version of a request or response. Flexible versions have compact lengths and tagged fields."""

    key: int
    header_version: int
    is_flexible: bool
    kind: Kind


def request(api: str, version: int, /, **fields: Any) -> bytes:
    """The frame of a request, with its length."""
    schema = SCHEMAS[api, "request", version]
    header = struct.pack(">hhi", schema.key, version, CORRELATION_ID) + encode("str", CLIENT_ID)
    tags = NO_TAGGED_FIELDS if schema.header_version == 2 else b""
    return encode("bytes", header + tags + encode(schema.kind, fields, schema.is_flexible))


def streams_join_fields(process: str, topic: str, timeout_ms: int, changelogs: Sequence[Any] = ()) -> dict[str, Any]:
    """The fields with which a member joins a streams group whose only subtopology reads `topic`."""
    subtopology = {"subtopology_id": "0", "source_topics": [topic], "source_topic_regex": [],
                   "state_changelog_topics": list(changelogs), "repartition_sink_topics": [],
                   "repartition_source_topics": [], "copartition_groups": []}
    return {"endpoint_information_epoch": 0, "rebalance_timeout_ms": timeout_ms, "process_id": process,
            "topology": {"epoch": 0, "subtopologies": [subtopology]}, "active_tasks": [], "standby_tasks": [],
            "warmup_tasks": [], "user_endpoint": None, "client_tags": [], "task_offsets": None,
            "task_end_offsets": None, "shutdown_application": False}


def encode(kind: Kind, value: Any, is_flexible: bool = False) -> bytes:
    """The bytes of a value. Fields that the version lacks are left out."""
    if isinstance(kind, dict):
        if "is_present" in kind and value is None:
            return encode("i8", -1)
        fields = {"is_present": 1, **value}
        tags = NO_TAGGED_FIELDS if is_flexible else b""
        return b"".join(encode(field, fields[name], is_flexible) for name, field in kind.items()) + tags
    if isinstance(kind, list):
        elements = b"".join(encode(kind[0], element, is_flexible) for element in value or [])
        return _encode_length("i32", value, is_flexible) + elements
    if kind in LENGTHS:
        data = value.encode() if isinstance(value, str) else value
        return _encode_length(LENGTHS[kind], data, is_flexible) + (data or b"")
    return struct.pack(FIXED_SIZE[kind], value)


def decode(kind: Kind, source: io.BytesIO, is_flexible: bool = False) -> Any:
    """Reads a value from `source`."""
    if isinstance(kind, dict):
        if "is_present" in kind and decode("i8", source) < 0:
            return None
        fields = {name: decode(field, source, is_flexible) for name, field in kind.items() if name != "is_present"}
        if is_flexible:
            _skip_tagged_fields(source)
        return fields
    if isinstance(kind, list):
        count = _decode_length("i32", source, is_flexible)
        return None if count < 0 else [decode(kind[0], source, is_flexible) for _ in range(count)]
    if kind in LENGTHS:
        length = _decode_length(LENGTHS[kind], source, is_flexible)
        if length < 0:
            return None
        return source.read(length).decode() if kind == "str" else source.read(length)
    return struct.unpack(FIXED_SIZE[kind], source.read(struct.calcsize(FIXED_SIZE[kind])))[0]


def encode_varint(number: int) -> bytes:
    """An unsigned varint."""
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + encode_varint(number >> 7)


def decode_varint(source: io.BytesIO) -> int:
    """Reads an unsigned varint."""
    byte: int = decode("i8", source)
    return byte if byte >= 0 else byte & 0x7F | decode_varint(source) << 7


def schemas(file: str) -> dict[tuple[str, str, int], Schema]:
    """The messages in a table of src/wire, by name, direction and version."""
    found = {}
    for line in (WIRE / file).read_text().splitlines():
        if not line.startswith("#"):
            key, name, direction, versions, header_version, *fields = line.split()
            first, last = map(int, versions.split("-"))
            schema = Schema(int(key), int(header_version), "{" in line, body_kind(fields))
            found.update({(name, direction, version): schema for version in range(first, last + 1)})
    return found


def body_kind(fields: list[str]) -> Kind:
    """The kind of a message, from the fields on its line of a table. Tagged fields are left out."""
    text = " ".join(fields)
    while "{" in text:
        text = re.sub(r"{[^{}]*}", "", text)
    return _kind(iter(re.findall(r"\w+|\)\??|[][(]", f"({text})")))


def _kind(words: Iterator[str]) -> Kind:
    word = next(words)
    if word == "[":
        element = _kind(words)
        next(words)
        return [element]
    if word != "(":
        return word
    fields = {}
    while not (name := next(words)).startswith(")"):
        fields[name] = _kind(words)
    # A structure that may be null starts with a byte that says whether it is.
    return {"is_present": "i8", **fields} if name == ")?" else fields


def _encode_length(kind: str, value: Any, is_flexible: bool) -> bytes:
    length = -1 if value is None else len(value)
    return encode_varint(length + 1) if is_flexible else encode(kind, length)


def _decode_length(kind: str, source: io.BytesIO, is_flexible: bool) -> int:
    return decode_varint(source) - 1 if is_flexible else decode(kind, source)


def _skip_tagged_fields(source: io.BytesIO) -> None:
    for _ in range(decode_varint(source)):
        decode_varint(source)  # the tag
        source.read(decode_varint(source))


SCHEMAS = {**schemas("schemas.txt"), **schemas("dropped.txt")}
