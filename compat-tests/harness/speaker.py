"""A client that speaks any version without tagged fields, by the tables of src/wire. Messages are dictionaries."""

import io
import re
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

WIRE = Path(__file__).resolve().parents[2] / "src" / "wire"
LIMIT_S = 60
NUMBERS = {"bool": ">?", "i8": ">b", "i16": ">h", "i32": ">i", "i64": ">q"}
LENGTHS = {"str": "i16", "bytes": "i32", "records": "i32"}
# A kind is the name of a type, a list with the kind of its elements, or a dictionary of the kinds of fields.
Kind = Any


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


def body_kind(fields: list[str]) -> Kind:
    """The kind of a message, from the fields on its line of a table. Tagged fields are left out."""
    text = " ".join(fields)
    while "{" in text:
        text = re.sub(r"{[^{}]*}", "", text)
    return _kind(iter(re.findall(r"\w+|\)\??|[][(]", f"({text})")))


def shapes(file: str) -> dict[tuple[str, str, int], tuple[int, Kind]]:
    """The key and the fields of the messages in a table, by name, direction and version."""
    found = {}
    for line in (WIRE / file).read_text().splitlines():
        if not line.startswith("#") and "{" not in line:
            key, name, direction, versions, _, *fields = line.split()
            first, last = map(int, versions.split("-"))
            kind = body_kind(fields)
            found.update({(name, direction, version): (int(key), kind) for version in range(first, last + 1)})
    return found


SHAPES = {**shapes("schemas.txt"), **shapes("dropped.txt")}


def encode(kind: Kind, value: Any) -> bytes:
    """The bytes of a value. Fields that the version lacks are left out."""
    if isinstance(kind, dict):
        return b"".join(encode(field, value[name]) for name, field in kind.items())
    if isinstance(kind, list):
        elements = b"".join(encode(kind[0], element) for element in value or [])
        return encode("i32", -1 if value is None else len(value)) + elements
    if kind in LENGTHS:
        data = value.encode() if isinstance(value, str) else value
        return encode(LENGTHS[kind], -1 if data is None else len(data)) + (data or b"")
    return struct.pack(NUMBERS[kind], value)


def decode(kind: Kind, source: io.BytesIO) -> Any:
    """Takes a value from `source`."""
    if isinstance(kind, dict):
        return {name: decode(field, source) for name, field in kind.items()}
    if isinstance(kind, list):
        count = decode("i32", source)
        return None if count < 0 else [decode(kind[0], source) for _ in range(count)]
    if kind in LENGTHS:
        length = decode(LENGTHS[kind], source)
        if length < 0:
            return None
        return source.read(length).decode() if kind == "str" else source.read(length)
    return struct.unpack(NUMBERS[kind], source.read(struct.calcsize(NUMBERS[kind])))[0]


def request(api: str, version: int, /, **fields: Any) -> bytes:
    """The frame of a request, with its length."""
    key, shape = SHAPES[api, "request", version]
    return encode("bytes", struct.pack(">hhi", key, version, 1) + encode("str", "speaker") + encode(shape, fields))


class Speaker:
    """One connection, with one request at a time."""

    def __init__(self, address: str | socket.socket) -> None:
        """Connects to `host:port`, or uses a socket that is already connected."""
        if isinstance(address, str):
            host, port = address.split(":")
            address = socket.create_connection((host, int(port)), LIMIT_S)
        self.stream = address.makefile("rwb")

    def call(self, api: str, version: int, /, **fields: Any) -> Any:
        """Sends a request. Returns the answer, which must have the shape of its version to the last byte."""
        self.stream.write(request(api, version, **fields))
        self.stream.flush()
        if not (size := self.stream.read(4)):
            raise ConnectionResetError(f"{api} v{version} is not answered")
        length = int.from_bytes(size, "big")
        if len(frame := self.stream.read(length)) < length:
            raise ConnectionResetError(f"{api} v{version}: closed after {len(frame)} of {length} bytes")
        source = io.BytesIO(frame[4:])
        answer = decode(SHAPES[api, "response", version][1], source)
        assert not source.read(), f"{api} v{version}: bytes are left over"
        return answer

    def log_in(self, user: str, password: str) -> "Speaker":
        """Logs in by PLAIN."""
        assert not self.call("SaslHandshake", 1, mechanism="PLAIN")["error_code"]
        assert not self.call("SaslAuthenticate", 0, auth_bytes=f"\0{user}\0{password}")["error_code"]
        return self

    def create(self, topic: str) -> None:
        """Creates a topic of one partition."""
        wanted = {"name": topic, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
        answer = self.call("CreateTopics", 2, topics=[wanted], timeout_ms=30_000, validate_only=False)
        assert not answer["topics"][0]["error_code"], answer

    def committed(self, group: str, topic: str) -> Any:
        """What a group has committed of partition 0, or the error."""
        self.call("FindCoordinator", 0, key=group)
        answer = self.call("OffsetFetch", 2, group_id=group, topics=[{"name": topic, "partition_indexes": [0]}])
        return answer if answer["error_code"] else answer["topics"][0]["partitions"][0]

    def end(self, topic: str) -> int:
        """The end offset of partition 0; -1 with an error."""
        partitions = [{"partition_index": 0, "timestamp": -1}]
        answer = self.call("ListOffsets", 1, replica_id=-1, topics=[{"name": topic, "partitions": partitions}])
        return int(answer["topics"][0]["partitions"][0]["offset"])
