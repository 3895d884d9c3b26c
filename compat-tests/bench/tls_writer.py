"""Producers that write over TLS as fast as Python's `ssl` encrypts. The minimal client has no TLS."""

import itertools
import socket
import ssl
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from bench import wire
from bench.tls_reader import receive

RECORD_BYTES, RECORDS, IN_FLIGHT = 1024, 15, 5


def write(address: str, authority: Path, topic: str, shares: Sequence[range], seconds: float) -> dict[str, float]:
    """One producer for each of `shares` writes 16 KB batches to those partitions. Reports as `replay` does."""
    batch = wire.batch(b"x" * RECORD_BYTES, int(time.time() * 1000), RECORDS)
    with ProcessPoolExecutor(len(shares)) as processes:
        started = [processes.submit(produce, address, authority, (topic, share, batch), seconds) for share in shares]
        total = sum(producer.result() for producer in started) * RECORDS * RECORD_BYTES
    return {"bytes": total, "mb_per_s": total / 1e6 / seconds}


def produce(address: str, authority: Path, load: tuple[str, range, bytes], seconds: float) -> int:
    """Writes one batch again and again to some partitions of a topic. Returns how often it was acknowledged."""
    topic, partitions, batch = load
    steps = [wire.produce_batch(topic, batch, [partition]) for partition in partitions]
    context = ssl.create_default_context(cafile=authority)
    host, port = address.rsplit(":", 1)
    with context.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host) as stream:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return write_until(stream, steps, time.monotonic() + seconds)


def write_until(stream: ssl.SSLSocket, steps: list[wire.Step], end: float) -> int:
    """Sends the requests in turn. Returns how many were acknowledged."""
    buffer = memoryview(bytearray(1024))
    requests = itertools.cycle(step.request for step in steps)
    sent = 0
    acknowledged = 0
    while True:
        while sent < acknowledged + IN_FLIGHT and time.monotonic() < end:
            stream.sendall(next(requests))
            sent += 1
        if sent == acknowledged:
            return acknowledged
        size = int.from_bytes(receive(stream, buffer[:4]))
        if refusal := steps[0].refusal(wire.Answer(bytes(receive(stream, buffer[:size])[4:]))):
            raise RuntimeError(f"produce over TLS: {refusal}")
        acknowledged += 1
