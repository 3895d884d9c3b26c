"""Consumers that read a topic over TLS as fast as Python's `ssl` decrypts. The minimal client has no TLS."""

import socket
import ssl
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PARTITION_BYTES, RESPONSE_BYTES = 1 << 20, 50 << 20


def read(address: str, authority: Path, topic: str, shares: list[list[int]]) -> dict[str, float]:
    """One consumer for each of `shares` reads those partitions to their ends. Returns what `replay` would report."""
    context = ssl.create_default_context(cafile=authority)
    host, port = address.rsplit(":", 1)

    def consume(partitions: list[int]) -> int:
        with context.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host) as stream:
            return read_to_end(stream, topic, dict.fromkeys(partitions, 0))

    began = time.monotonic()
    with ThreadPoolExecutor(len(shares)) as threads:
        total = sum(threads.map(consume, shares))
    return {"bytes": total, "mb_per_s": total / 1e6 / (time.monotonic() - began)}


def read_to_end(stream: ssl.SSLSocket, topic: str, offsets: dict[int, int]) -> int:
    """Fetches with version 4, which has no sessions. Returns the bytes of the batches."""
    name, total = struct.pack(">h", len(topic)) + topic.encode(), 0
    buffer = memoryview(bytearray(len(offsets) * PARTITION_BYTES + (1 << 20)))
    while offsets:
        request = struct.pack(">hhihiiiibi", 1, 4, 0, -1, -1, 500, 1, RESPONSE_BYTES, 0, 1) + name
        request += struct.pack(">i", len(offsets))
        request += b"".join(struct.pack(">iqi", *position, PARTITION_BYTES) for position in offsets.items())
        stream.sendall(struct.pack(">i", len(request)) + request)
        response = receive(stream, buffer[:struct.unpack(">i", receive(stream, buffer[:4]))[0]])
        at = 12 + len(name) + 4
        while at < len(response):
            partition, error, end, _, _, length = struct.unpack_from(">ihqqii", response, at)
            if error:
                raise RuntimeError(f"fetch of partition {partition}: error {error}")
            offsets[partition] = next_offset(response[at + 30:at + 30 + length], offsets[partition])
            if offsets[partition] >= end:
                del offsets[partition]
            at += 30 + length
            total += length
    return total


def receive(stream: ssl.SSLSocket, buffer: memoryview) -> memoryview:
    filled = 0
    while filled < len(buffer):
        if not (count := stream.recv_into(buffer[filled:])):
            raise RuntimeError("the broker closed the connection")
        filled += count
    return buffer


def next_offset(batches: memoryview, offset: int) -> int:
    """The offset after the last whole batch. Kafka may cut the last one off."""
    at = 0
    while at + 27 <= len(batches):
        base, length, last_delta = struct.unpack_from(">qi11xi", batches, at)
        at += 12 + length
        offset = base + last_delta + 1 if at <= len(batches) else offset
    return offset
